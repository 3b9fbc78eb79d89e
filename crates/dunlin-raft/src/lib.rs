//! Raft with the semantics of etcd's library, as a state machine without I/O, clock or randomness.
#![doc = ""]
#![doc = include_str!("../README.md")]
//!
//! # Source files
//!
//! [`Raft`] in `raft.rs` holds the state. Each topic has a file with one `impl Raft` block:
//!
//! - `step.rs`: message dispatch and term handling. `roles.rs`: role transitions.
//! - `election.rs`: campaigns and votes. `transfer.rs`: leadership transfer.
//! - `replication.rs`: the leader's side of replication. `follower.rs`: the follower's side.
//! - `proposal.rs`: proposals. `read_index.rs`: linearizable reads.
//! - `snapshots.rs`: snapshots and compaction. `reconfigure.rs`: configuration changes.
//! - `ready.rs`: the outputs. `status.rs`: a summary of the state for observers.
//!
//! [`Replica`] in `replica.rs` passes those outputs to an [`Application`].
//!
//! These parts own their state and do not depend on [`Raft`]:
//!
//! - `log.rs`: the log. `applying.rs`: limits on committed entries that are not applied yet.
//! - `members.rs`, `progress.rs`: the leader's view of the other members. `configuration.rs`, `quorum.rs`:
//!   voters and learners.
//! - `config.rs`, `recovered.rs`, `check.rs`: the settings, the state after a restart, and their validation.
//! - `random.rs`: election timeouts. `error.rs`: the errors. [`limits`]: the limits with their reasons.
//! - `invariants.rs`: [`GroupCheck`], which tests use to check group-wide invariants.
#![cfg_attr(not(test), warn(clippy::indexing_slicing, clippy::string_slice))]

mod applying;
mod check;
mod config;
mod configuration;
mod election;
mod error;
mod follower;
mod invariants;
pub mod limits;
mod log;
mod members;
mod progress;
mod proposal;
mod quorum;
mod raft;
mod random;
mod read_index;
mod ready;
mod reconfigure;
mod recovered;
mod replica;
mod replication;
mod roles;
mod snapshots;
mod status;
mod step;
mod transfer;

pub use config::{Config, ConfigError, ReadMode};
pub use configuration::ChangeError;
pub use error::{StartError, StepError};
pub use invariants::{GroupCheck, Violation};
pub use log::EntryId;
pub use progress::ProgressState;
pub use proposal::change_in;
pub use raft::Raft;
pub use read_index::ReadState;
pub use ready::{Ready, Write};
pub use recovered::Recovered;
pub use replica::{Application, Replica};
pub use roles::Role;
pub use status::{MemberProgress, Status};
