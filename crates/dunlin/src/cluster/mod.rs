//! Cluster support: forwards calls to services on other nodes, and handles the calls that they forward here.
//!
//! Start with `hub.rs`, which builds the features. Each module imports only those below it in this list:
//!
//! - `stop.rs` shuts the node down, `hub/` passes events on, and `operators.rs` serves operators.
//! - `calls/` routes calls, `logins/` enforces one login per user, and `balance/` evens out load.
//! - `handover/` moves sessions between gates, `gaps.rs` reports lost pushes, and `rooms/` distributes rooms.
//! - `endings.rs` ends session copies, `keys/` ties call keys to nodes, and `gather.rs` invites room members.
//!   `reach/` serves groups and users on all nodes, and `kicks/` retries the kicks that a gate has missed.
//! - `health.rs` checks the node's health, and `isolation.rs` sends its clients away. `lease.rs` passes on
//!   the lease, `owners.rs` maintains the owner lists, and `subsystem.rs` defines the shared events.
//! - `mesh/` has the links and the session copies.
//! - `threads.rs` runs the link threads, which application code can't block.
//!
//! `dunlin-links` implements the links between nodes, and tracks cluster membership.
//!
//! Invariants: a forwarded call gets exactly one response. A session's calls to one service are handled in
//! arrival order. Every node with a copy of a session learns of its end once, and also closes the copy when
//! the session's gate leaves the cluster.

mod balance;
mod calls;
mod endings;
mod gaps;
mod gather;
mod handover;
mod health;
mod hub;
mod isolation;
mod keys;
mod kicks;
mod lease;
mod logins;
mod mesh;
mod operators;
mod owners;
mod reach;
mod revocations;
mod rooms;
mod stop;
mod subsystem;
mod threads;

pub use balance::LoadShare;
pub(crate) use calls::ordered_routes::ordered_features;
pub(crate) use health::{other_peers, unreached_services};
pub(crate) use hub::{ClusterHub, HubSettings, LinkEvents};
pub(crate) use isolation::{isolation_rule, leave_when_isolated};
pub(crate) use mesh::{dispatch::Dispatch, serializers::serializer_features};
pub use operators::{MovedRooms, Operator, RoomMember, RoomRoster, RunningRoom};
pub(crate) use rooms::{logout_feature, order_feature, stored_feature};
pub(crate) use threads::LinkThreads;
