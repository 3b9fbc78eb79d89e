//! Calls between nodes, and the copies of sessions that they create.
//!
//! - On the gate of a client: `forward.rs` sends calls to other nodes, and handles what those nodes send back. `dispatch.rs` and `target.rs` select the node.
//!   `copied_sessions.rs` has the sessions of which other nodes have copies. `delivery.rs` reports lost
//!   notifications, and `reroutes.rs` keeps the order of calls whose link is lost.
//! - On a node that answers: `gate_link.rs` has the gate and its sessions here. `incoming.rs` handles its frames.
//!   `remote_calls.rs` runs their calls in order.
//! - `own.rs`: calls that a node makes itself. `requests.rs`: requests that have no answer yet. `convert.rs`: answers, pushes and reasons as frames.

pub(super) mod convert;
pub(super) mod copied_sessions;
pub(super) mod delivery;
pub(super) mod dispatch;
pub(super) mod forward;
pub(super) mod gate_link;
pub(super) mod incoming;
pub(super) mod own;
pub(super) mod remote_calls;
pub(super) mod requests;
mod reroutes;
pub(super) mod target;
