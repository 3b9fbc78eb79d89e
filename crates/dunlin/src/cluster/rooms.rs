//! Distributes rooms across nodes.
//!
//! - `rooms/node.rs` runs the directory that places rooms. `rooms/body.rs` names a room in a call.
//! - `rooms/subsystem.rs` connects links and local rooms to this module.
//! - `rooms/calls.rs` routes calls to each room's host, and `rooms/locations.rs` caches those hosts.
//! - `rooms/moves.rs` moves rooms. Members follow in `rooms/follow.rs`, and `rooms/followers.rs` tracks them.
//! - `rooms/evacuation.rs` moves all rooms at shutdown.
//! - `rooms/memberships.rs` tracks a session's remote rooms, and `rooms/leaves.rs` removes it from them.
//! - `rooms/instances.rs` keeps a session from hearing a superseded room once it has entered the successor.
//! - `rooms/posted.rs` waits for the notifications that a remote room has posted to another process.
//! - `rooms/reentry.rs` makes writes to a lost room fail with a transient error.
//! - `rooms/routing.rs` picks the gate for a moving session's calls. `rooms/orders.rs` shares call order.
//! - `rooms/unfit.rs` handles unhealthy hosts. `rooms/holder.rs` shares the ID that claims stored rooms.
//! - `rooms/readability.rs` checks that a joining node can read the cluster's rooms. `rooms/exchange.rs`
//!   transfers its samples.
//! - `rooms/strikes.rs` shares the strikes that park a failing room.
//! - `rooms/gates.rs` checks that members can reach a room before they lose a turn or a seat.
//!
//! A room's host knows its members, and a member's gate knows the room's address. The host sends the address
//! with the response to the entering call, and revokes it when the session leaves. So members' calls go
//! straight to the host.

mod body;
mod calls;
mod entries;
mod evacuation;
mod exchange;
mod follow;
mod followers;
mod gates;
mod holder;
mod instances;
mod leaves;
mod locations;
mod memberships;
mod moves;
mod node;
mod orders;
mod pauses;
mod posted;
mod readability;
mod reentry;
mod routing;
mod strikes;
mod subsystem;
mod unfit;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

pub(super) use self::calls::{TakesAddress, has_rooms};
pub(super) use self::evacuation::{Patience, Wave};
use self::exchange::Exchanges;
pub(super) use self::follow::FOLLOW;
use self::follow::NextAddresses;
use self::leaves::Leaves;
pub(crate) use self::leaves::logout_feature;
use self::locations::LocationCache;
pub(super) use self::memberships::{awaiting_rooms, enter_rooms, lose_rooms, rooms_of, send_rooms};
use self::node::RoomNode;
use self::orders::Orders;
pub(crate) use self::orders::order_feature;
use self::readability::Verdict;
pub(super) use self::routing::{MovingSessions, RoomsPin};
pub(crate) use self::unfit::stored_feature;
use super::gather::Gathering;
use super::mesh::Mesh;

pub(super) struct DistributedRooms {
    mesh: Arc<Mesh>,
    gathering: Arc<Gathering>,
    moving: Weak<dyn MovingSessions>,
    /// The room directory. `None` on a node without rooms.
    node: Option<Arc<RoomNode>>,
    locations: LocationCache,
    pub(super) leaves: Leaves,
    pub(super) orders: Orders,
    next_addresses: NextAddresses,
    /// What this node has found out about each service's rooms while joining.
    verdicts: Mutex<BTreeMap<String, Verdict>>,
    /// The requests of other nodes that are joining.
    sample_requests: Exchanges,
}

impl DistributedRooms {
    pub(super) fn new(mesh: Arc<Mesh>, gathering: Arc<Gathering>, moving: Weak<dyn MovingSessions>) -> Self {
        let node = if mesh.record.rooms.is_empty() { None } else { Some(RoomNode::new(mesh.clone())) };
        Self {
            mesh,
            gathering,
            moving,
            node,
            locations: LocationCache::default(),
            leaves: Leaves::default(),
            orders: Orders::default(),
            next_addresses: NextAddresses::default(),
            verdicts: Mutex::default(),
            sample_requests: Exchanges::default(),
        }
    }
}
