//! The replicated registry: a key-value store on Raft.
#![doc = ""]
#![doc = include_str!("../README.md")]
//!
//! # Source files
//!
//! State machines without a clock, disk or socket:
//!
//! - [`store`]: keys, leases, members and command results.
//! - [`lease_clock`]: decides when leases have expired.
//!
//! A running member:
//!
//! - `node.rs` and its folder: puts the store on the Raft host, [`dunlin_rafthost`], and restores a group.
//! - `apply.rs`: makes the store one of that host's state machines.
//!
//! The application interface:
//!
//! - `registry.rs`: the trait [`Registry`], implemented in `local.rs` (a member in the same process),
//!   [`grpc`] (remote members, and their service), [`shared_log`] (a log in a database) and `memory.rs` (a
//!   single process). [`http`]: a service with four routes.
//! - `watch.rs` and its folder: watches. `lock.rs`: locks. [`nodes`]: a cluster's node records. `numbers.rs`:
//!   adapts [`dunlin_rafthost::numbers`], which numbers commands so that each is applied only once.
//! - [`relay`]: reaches a registry through another node while the direct connection is down.
//! - `error.rs`: [`RegistryError`]. [`limits`]: all limits with their reasons.
//! - `conformance.rs` and its folder: tests for implementations of the trait, behind the `conformance`
//!   feature.
#![cfg_attr(not(test), warn(clippy::indexing_slicing, clippy::string_slice))]

mod apply;
#[cfg(feature = "conformance")]
pub mod conformance;
mod error;
pub mod grpc;
pub mod http;
pub mod lease_clock;
pub mod limits;
mod local;
mod lock;
mod memory;
mod node;
pub mod nodes;
mod numbers;
mod registry;
pub mod relay;
pub mod shared_log;
pub mod store;
mod watch;

pub use apply::{AppliedEntry, apply_entry};
pub use dunlin_rafthost::driver::ChangeError;
pub use dunlin_rafthost::guard::GuardError;
pub use dunlin_rafthost::node::{Begin, FoundVoter, Health, NodeConfig, StartError, State};
pub use dunlin_rafthost::{DirectoryIdentity, IdentityError, Origin};
pub use error::RegistryError;
pub use local::LocalRegistry;
pub use lock::{Held, Lock};
pub use memory::MemoryRegistry;
pub use node::{Node, Restore, RestoreError, Restored};
pub use registry::{Consistency, Registry, RegistryExt};
pub use shared_log::registry::LogRegistry;
pub use watch::{Watch, WatchSource};
