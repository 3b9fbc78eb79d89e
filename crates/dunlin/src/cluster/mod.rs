//! This node in a cluster: calls to services of other nodes are forwarded, and calls that other nodes forward are answered.
//!
//! - `app.rs`: the settings of [`App`](crate::App) for clusters, and how a node joins. `node.rs`: the cluster as a running
//!   [`Node`](crate::Node) shows it. `stop.rs`: how a node leaves.
//! - `host.rs`: [`ClusterHost`], this node as the others see it.
//!
//! On the gate of a client:
//!
//! - `forward.rs` sends calls to other nodes, and handles what those nodes send back. `copied_sessions.rs` has the sessions of which they have copies.
//!
//! On a node that answers calls of another gate's clients:
//!
//! - `gate_link.rs`: the gate and its sessions here. `remote_calls.rs` runs their calls in order. `binds.rs` asks the gate to log a session in.
//!
//! On both:
//!
//! - `handover.rs`: sessions that move from gate to gate.
//! - `calls.rs`: calls that a node makes itself. `users.rs`: users on any gate.
//! - `logins.rs`: messages about logins as frames. `rooms.rs` and its folder: rooms on several nodes. `keys.rs` and its folder: keys of calls that stay on their nodes.
//!   `owners.rs`: the lists of nodes that decide on these three. `lease.rs`: the lease of strict rooms and logins.
//! - `operators.rs`: requests of operators.
//! - `convert.rs`: errors, reasons and changes of sessions as frames.
//! - `target.rs`: the node to which a call goes.
//! - `requests.rs`: requests to other nodes that have no answer yet.
//! - `testing.rs`: several nodes in one process, for tests.
//!
//! `dunlin-cluster` has the links between nodes, and knows which nodes are in the cluster.
//!
//! Invariants: a forwarded call has exactly one answer; calls of one session to one service are handled in the order in which they came; every node
//! with a copy of a session learns of its end once, and a session also ends there when its gate leaves the cluster.

mod app;
mod binds;
mod calls;
mod convert;
mod copied_sessions;
mod forward;
mod gate_link;
mod handover;
mod host;
mod keys;
mod lease;
mod logins;
mod node;
mod operators;
mod owners;
mod remote_calls;
mod requests;
mod rooms;
mod stop;
mod target;
mod testing;
mod users;

pub(crate) use app::ClusterSettings;
pub(crate) use convert::altered;
pub(crate) use handover::{
    Arrival, ClaimDecision, ClaimOutcome, Departure, GateClaim, Reclaimed, SessionGate,
};
pub use handover::{Audience, ClusterPush};
pub(crate) use host::ClusterHost;
pub(crate) use logins::{login_of, token_bytes};
pub use node::LinkState;
pub use operators::{MovedRooms, Operator, RunningRoom};
pub use testing::TestCluster;
