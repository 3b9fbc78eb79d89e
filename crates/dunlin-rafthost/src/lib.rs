//! The Raft host: runs a state machine as a member of a group, with a log on disk and peers over HTTP.
#![doc = ""]
#![doc = include_str!("../README.md")]
//!
//! # Source files
//!
//! Without a clock, disk or socket:
//!
//! - [`consensus`]: the interface to a Raft core. [`driver`]: the member logic between the core and I/O.
//! - [`machine`]: what a state machine implements. [`entry`]: how an entry reaches it. [`image`]: the format
//!   of its snapshots.
//! - [`roster`]: the members and identities of a group. [`report`]: what a member tells another one.
//! - [`clients`] and [`numbers`]: apply a retried command only once.
//!
//! A running member:
//!
//! - [`log`]: the log on disk. `identity.rs`: the file that identifies a member's directory.
//! - [`node`]: tasks, threads and snapshots. `handle.rs`: requests to them.
//! - [`guard`]: which directories may vote. `cures.rs`: what its errors tell an operator to do.
//! - [`limits`]: all limits with their reasons.
#![cfg_attr(not(test), warn(clippy::indexing_slicing, clippy::string_slice))]

pub mod clients;
pub mod consensus;
mod cures;
pub mod driver;
pub mod entry;
pub mod guard;
mod handle;
mod identity;
pub mod image;
pub mod limits;
pub mod log;
pub mod machine;
pub mod node;
pub mod numbers;
pub mod report;
pub mod roster;

pub use cures::Cures;
pub use handle::Handle;
pub use identity::{DirectoryIdentity, IdentityError, Origin};
pub use node::Node;
