//! The interface from rooms to the cluster, implemented in `cluster/rooms`. `LocalService` is the reverse.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::directory::Raise;
use dunlin_cluster_proto::rooms::{FindMode, ListMessage, RoomId, RoomKey};
use dunlin_ids::{NodeId, SessionId};
use tokio::time::Instant;

use crate::error::Result;
use crate::room::handle::Room;
use crate::room::handle::membership::RemoteRoom;
use crate::room::state::Left;
use crate::service::{BoxFuture, CallOrigin, RoomOrder};
use crate::session::Session;

/// The cluster as seen by this node's rooms.
pub(crate) trait RoomCluster: Send + Sync {
    fn node(&self) -> NodeId;

    /// Whether a fault still keeps this node from taking on work.
    fn is_joining(&self) -> bool;

    /// The factor by which to scale timeouts that were chosen for the default link timing.
    fn slowness(&self) -> u32;

    /// Finds a room's host. Returns `None` if the room doesn't exist.
    fn find_room(&self, key: RoomKey, mode: FindMode) -> BoxFuture<'_, Result<Option<NodeId>>>;

    /// Whether the key's owner is currently reachable.
    fn reaches_owner(&self, key: &RoomKey) -> bool;

    /// A healthy node for the caller to use instead, if this node is cut off from the key's owner.
    fn detour(&self, key: &RoomKey, caller: &Session) -> Option<NodeId>;

    /// A less loaded node that should create the room instead of this one.
    fn better_creator(&self, key: &RoomKey) -> Option<NodeId>;

    /// Raises the tokens of future rooms.
    fn raise_tokens(&self, raise: Raise) -> BoxFuture<'_, Result<()>>;

    /// Reports a local room's first call.
    fn handle_called(&self, room: &RoomId);

    /// Reports that a local room may be missing from its store, which then can't detect a successor.
    fn handle_unstored(&self, room: &RoomId);

    /// Reports a save of such a room. Returns `false` if the room may already have been replaced, because
    /// this node was absent after `since`, or hasn't resolved an earlier absence.
    fn handle_stored(&self, room: &RoomId, since: Instant) -> bool;

    /// Reports that a local room has ended.
    fn handle_ended(&self, room: &RoomId);

    /// When a strict room's lease expires unless it is renewed. `None` if it must not start a handler now.
    fn leased_until(&self, room: &RoomId) -> Option<Instant>;

    /// Whether the other nodes may have given up on this one, now or a moment ago.
    fn is_in_doubt(&self) -> bool;

    /// Waits until a strict room's running handler must be canceled.
    fn lease_lost(&self, room: RoomId) -> BoxFuture<'_, ()>;

    /// Whether a gate is currently linked to this node.
    fn has_link_from(&self, gate: NodeId) -> bool;

    /// Waits until a gate responds, or long enough for `has_link_from` to report its silence.
    fn wait_for_gate(&self, gate: NodeId) -> BoxFuture<'_, ()>;

    /// Asks a gate to probe the connections of its sessions.
    fn probe_connections(&self, gate: NodeId, sessions: &[SessionId]);

    /// Whether clients have had a gate to this node for this long.
    fn has_had_gate(&self, time: Duration) -> bool;

    /// Drops the further pushes of older rooms with the key of a local one, which the session is entering.
    fn handle_entering(&self, session: &Session, room: &Room);

    /// Sends a session's gate the address of a local room that a handler has made the session enter.
    fn send_seated(&self, session: &Session, room: &Room);

    /// Notifies a gate that its session has left a local room.
    fn send_left(&self, gate: NodeId, session: &Session, room: &Room, why: Left);

    /// Asks a member to follow a local room to its next host.
    fn ask_to_follow(&self, session: &Session, room: &Room, next: &RemoteRoom);

    /// Invites a member to resume its session on this node.
    fn invite(&self, room: &Room, member: &Session);

    /// Tells a room's next host that a member has left and won't follow.
    fn send_absent(&self, session: SessionId, next: &RemoteRoom);

    /// Tells a room's next host that a member won't follow, but keeps its seat.
    fn send_cut_off(&self, session: SessionId, next: &RemoteRoom);

    /// Tells a room's next host to end it.
    fn end_moved_room(&self, next: &RemoteRoom);

    /// Removes one of this gate's sessions from a remote room.
    fn leave_room(&self, session: &Session, room: &RemoteRoom, why: Left);

    /// Runs [`Room::leave_and_wait`] on a remote room, as a call with this origin.
    fn leave_and_wait<'a>(
        &'a self,
        session: &'a Session,
        room: &'a RemoteRoom,
        why: Left,
        origin: CallOrigin,
    ) -> BoxFuture<'a, Result<()>>;

    /// Whether a remote room may post its members' notifications to another process.
    fn may_post(&self, room: &RemoteRoom) -> bool;

    /// Waits until a remote room's posted work has run, or the room is lost.
    fn await_posted<'a>(&'a self, session: &'a Session, room: &'a RemoteRoom) -> BoxFuture<'a, ()>;

    /// Whether this node routes the session's calls to its rooms, usually because it is its gate.
    fn tracks_rooms_of(&self, session: &Session) -> bool;

    /// Whether the session stays in a remote room when its user logs out.
    fn outlasts_logout(&self, session: &Session, room: &RemoteRoom) -> bool;

    /// Returns the order that a service declares, on whichever node it runs.
    fn room_order(&self, service: &str) -> Option<Arc<RoomOrder>>;

    /// The other nodes that host a service's rooms, each with the generation of the current link to it.
    fn room_hosts(&self, service: &str) -> BTreeMap<NodeId, u64>;

    /// Sends a room list message. Returns `false` if the receiver has lost its link, and with it the list.
    fn send_list_message(&self, to: NodeId, message: ListMessage) -> bool;
}
