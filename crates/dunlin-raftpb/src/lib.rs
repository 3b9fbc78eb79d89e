//! The message types from etcd's `raftpb` package, with a decoder that enforces limits.
//!
//! - `message.rs`: [`Message`], which members of a Raft group send to each other.
//! - `entry.rs`: [`Entry`], a log entry.
//! - `snapshot.rs`: [`Snapshot`] and its position in the log.
//! - `state.rs`: [`HardState`], which a member stores, and [`ConfState`], the members of a configuration.
//! - `change.rs`: [`ConfChange`] and [`ConfChangeV2`], configuration changes.
//! - `decode.rs`: [`decode`], which checks input from peers against the limits.
//! - [`limits`]: the limits with their reasons. `error.rs`: the errors.
//!
//! Use [`decode`] for input from peers. The method of the same name that `prost` derives has no limits.
//!
//! Fields and numeric values match etcd's. The Rust `raft` crate numbers configuration changes differently,
//! and would misread a member update as a demotion to learner. Section references in these docs point to
//! `crates/dunlin-rafthttp/docs/protocol.md` in the repository.
//!
//! [`encode`] writes the dialect of etcd 3.4 and 3.5, which includes numbers and the snapshot even if they
//! are zero or empty; [`decode`] reads all dialects. Fields 13 to 16 of a message have different meanings in
//! different programs, so they are skipped and never written.
//!
//! Invariants:
//!
//! - Enums are stored as raw integers, so unknown values are preserved. The typed accessors return an error
//!   for them.
//! - Unknown fields are skipped.
//! - Payloads are copied out of the input, so that a short entry does not keep a large buffer alive.

mod change;
mod decode;
mod entry;
mod error;
pub mod limits;
mod message;
mod snapshot;
mod state;
#[cfg(test)]
mod tests;

use bytes::BytesMut;

pub use change::{ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2};
pub use decode::{Raftpb, decode};
pub use entry::{Entry, EntryType};
pub use error::{DecodeError, UnknownValue};
pub use limits::RaftLimits;
pub use message::{Message, MessageType};
pub use snapshot::{Snapshot, SnapshotMetadata};
pub use state::{ConfState, HardState};

/// A leader's term. Terms start at 1 and only increase.
pub type Term = u64;

/// Position of an entry in the log. Indexes begin at 1.
pub type LogIndex = u64;

/// Returns the number of bytes that [`encode`] appends.
#[must_use]
pub fn encoded_len(value: &impl Raftpb) -> usize {
    value.encoded_len()
}

/// Appends the encoded value in the dialect of etcd 3.4 and 3.5. See section "Dialects".
pub fn encode(value: &impl Raftpb, out: &mut BytesMut) {
    out.reserve(value.encoded_len());
    // The checked variant fails only if the buffer cannot grow, and this one can.
    value.encode_raw(out);
}
