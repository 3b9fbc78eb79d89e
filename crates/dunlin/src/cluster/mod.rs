//! Cluster support: forwards calls to services on other nodes, and handles the calls that they forward here.
//!
//! - `host.rs` defines [`ClusterHost`], this node's cluster state. Start reading there.
//! - `health.rs` checks the node's health, `isolation.rs` sends its clients away, and `stop.rs` shuts it
//!   down.
//! - `threads.rs` runs the link threads, which application code can't block.
//! - `calls/` handles calls between nodes, and the session copies that they create.
//! - Subsystems own their state and plug in through `subsystem.rs`. `handover/` moves sessions between gates,
//!   `rooms/` distributes rooms, `keys/` ties call keys to nodes, and `logins/` enforces one login per user.
//!   `balance.rs` evens out load, and `kicks.rs` retries kicks that a gate missed.
//! - `owners.rs` maintains the owner lists for rooms, keys and logins, and `lease.rs` passes on the lease.
//! - `operators.rs` handles operator requests, and `downgrade.rs` has what older nodes need.
//!
//! `dunlin-cluster` implements the links between nodes, and tracks cluster membership.
//!
//! Invariants: a forwarded call gets exactly one response. A session's calls to one service are handled in
//! arrival order. Every node with a copy of a session learns of its end once, and also closes the copy when
//! the session's gate leaves the cluster.

mod balance;
mod calls;
mod downgrade;
mod handover;
mod health;
mod host;
mod isolation;
mod keys;
mod kicks;
mod lease;
mod logins;
mod operators;
mod owners;
mod rooms;
mod stop;
mod subsystem;
mod threads;

pub(crate) use balance::BALANCE_FEATURE;
pub use balance::LoadShare;
pub(crate) use calls::dispatch::Dispatch;
pub(crate) use downgrade::VERSIONS_FEATURE;
pub(crate) use handover::{
    Arrival, ClaimDecision, ClaimOutcome, Departure, GROUPS_FEATURE, GateClaim, OFFERS_FEATURE, Reclaimed,
    SessionGate, can_hand_over, claim, has_taker, offer,
};
pub use handover::{Audience, ClusterPush};
pub(crate) use health::{other_peers, unreached_services};
pub(crate) use host::ClusterHost;
pub(crate) use isolation::leave_when_isolated;
pub(crate) use keys::distributes_by_key;
pub(crate) use kicks::KICKS_FEATURE;
pub use operators::{MovedRooms, Operator, RunningRoom};
pub(crate) use rooms::{FOLLOWERS_FEATURE, logout_feature, order_feature, stored_feature};
pub(crate) use threads::LinkThreads;
