//! The registry over gRPC: a service for a member's [`LocalRegistry`](crate::LocalRegistry), and the client
//! [`RemoteRegistry`].
//!
//! A store rejection is reported in the response, since every member would reject the command. Other failures
//! map to status codes: `UNAVAILABLE` if there is no leader or the member has stopped, `RESOURCE_EXHAUSTED`
//! if it is overloaded, `DEADLINE_EXCEEDED` if the outcome is unknown, `INVALID_ARGUMENT` for an oversized
//! command, and `OUT_OF_RANGE` for a watch whose events have been compacted.
//!
//! - `grpc/messages.rs`: requests and responses, described in `crates/dunlin-registry/docs/protocol.md`.
//! - Server: `grpc/server.rs` implements the service, `grpc/served_watch.rs` streams watches,
//!   `grpc/full_disk.rs` ends requests on a full disk, and `grpc/waiting.rs` stands in while a voter has no
//!   registry yet.
//! - Client: `grpc/remote.rs` tries each member in turn, and `grpc/lanes.rs` owns the connections.
//!   `grpc/commands.rs`, `grpc/remote_watch.rs` and `grpc/members.rs` handle commands, watches and membership
//!   changes.
//! - Shared: `grpc/group.rs` tags requests with the group identity, `grpc/backup.rs` streams backups, and
//!   `grpc/late_flush.rs` coalesces small writes.

mod backup;
mod commands;
mod full_disk;
mod group;
mod lanes;
mod late_flush;
mod members;
pub mod messages;
mod remote;
mod remote_watch;
mod served_watch;
mod server;
mod waiting;

#[expect(
    unreachable_pub,
    unused_qualifications,
    clippy::allow_attributes_without_reason,
    clippy::pedantic,
    reason = "written by tonic"
)]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/dunlin.registry.v1.Registry.rs"));
}

pub use self::backup::{Backup, BackupError};
pub use self::lanes::Lane;
pub use self::late_flush::LateFlush;
pub use self::remote::{RemoteError, RemoteRegistry};
pub use self::server::service;
pub use self::waiting::waiting_service;

/// Maximum message size in either direction. Fits the largest range response plus framing.
const MESSAGE_LEN_MAX: usize = 16 * 1024 * 1024;

/// Status metadata key that carries the last compacted revision when a watch is rejected.
const COMPACTED_REVISION: &str = "compacted-revision";
