//! Replicates your own state machine with Raft.
#![doc = ""]
#![doc = include_str!("../README.md")]
//!
//! # Source files
//!
//! - `state_machine.rs`: the trait that you implement. `codec.rs`: how its types are stored.
//! - `replicated.rs` and its folder: your state with the members, the clients and the time, as a state
//!   machine of the Raft host, `dunlin-rafthost`.
//! - `builder.rs` and `tls.rs`: a member's settings. `supervisor.rs`: starts it, reports on it, and stops it.
//! - `group.rs` and its folder: commands, reads and membership changes.
//! - `status.rs`, `error.rs`: what those return.
#![cfg_attr(not(test), warn(clippy::indexing_slicing, clippy::string_slice))]

mod builder;
mod codec;
mod error;
mod group;
mod replicated;
mod state_machine;
mod status;
mod supervisor;
mod tls;

pub use builder::Builder;
pub use dunlin_rafthttp::PeerTls;
pub use error::{Error, Result};
pub use group::Group;
pub use state_machine::{Entry, StateMachine};
pub use status::{Health, Member, Role, Status};

/// The state machine as the Raft host sees it. Not part of the public API.
#[doc(hidden)] // Hidden because only the simulation applies entries without a group.
pub mod internals {
    pub use crate::replicated::{Envelope, Outcome, Replicated, Snapshot};
}
