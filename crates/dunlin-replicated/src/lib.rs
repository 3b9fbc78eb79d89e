//! Replicates your own state machine with Raft.
#![doc = ""]
#![doc = include_str!("../README.md")]
//!
//! # Source files
//!
//! - `state_machine.rs`, `store.rs`: the two traits that you can implement. `backend.rs` and its folder: how
//!   a member keeps each kind. `codec.rs`: how their types are stored and compared.
//! - `replicated.rs` and its folder: your state with the members, the clients and the time, as a state
//!   machine of the Raft host, `dunlin-rafthost`.
//! - Pure: `versions.rs` decides whether all members can read a command, and `audit.rs` whether their states
//!   agree. `observer.rs` feeds both, and `duties.rs` proposes this member's part.
//! - `events.rs`: from `apply` to the subscribers.
//! - `builder.rs` and `tls.rs`: a member's settings. `supervisor.rs`: starts it, reports on it, and stops it.
//! - `group.rs` and its folder: commands, reads, backups and membership changes.
//! - `status.rs`, `error.rs`: what those return.
#![cfg_attr(not(test), warn(clippy::indexing_slicing, clippy::string_slice))]

mod audit;
mod backend;
mod builder;
mod codec;
mod duties;
mod error;
mod events;
mod group;
mod observer;
mod replicated;
mod state_machine;
mod status;
mod store;
mod supervisor;
mod tls;
mod versions;

pub use backend::Replicable;
pub use builder::Builder;
pub use dunlin_rafthttp::PeerTls;
pub use error::{Error, Result};
pub use events::{Event, Subscription, emitted_by};
pub use group::Group;
pub use state_machine::{Entry, StateMachine};
pub use status::{Health, Member, Role, Status};
pub use store::{OnDisk, Store, StoreResult};

/// The state machine as the Raft host sees it. Not part of the public API.
#[doc(hidden)] // Hidden because only the simulation applies entries without a group.
pub mod internals {
    pub use crate::replicated::{Envelope, Outcome, Proposed, Replicated, Snapshot};
}
