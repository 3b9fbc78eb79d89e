//! Codecs for rafthttp's two long-lived streams and its snapshot body.
//!
//! They are independent of HTTP: the connection's owner feeds received bytes to a decoder, and pulls messages
//! until it needs more input. `crates/dunlin-rafthttp/docs/protocol.md` in the repository specifies the wire
//! format. The body of a `POST /raft` is a single message, so it only needs [`decode`](crate::raftpb::decode)
//! and [`encode`](crate::raftpb::encode).
//!
//! - `codec/message.rs`: the message stream. `codec/msgapp.rs` and its folder: the msgapp stream.
//! - `codec/snapshot.rs`: the body of a snapshot.
//! - `codec/gather.rs`: reassembles a part of known length from fragmented input. `codec/output.rs`: buffers
//!   that avoid copying large payloads.

mod gather;
mod message;
mod msgapp;
mod output;
mod snapshot;

use bytes::{BufMut, BytesMut};

pub use message::{MessageDecoder, MessageStreamError, encode_message};
pub use msgapp::{MsgAppDecoder, MsgAppEncoder, MsgAppError, StreamEnds};
pub use output::{Output, Pieces};
pub use snapshot::{
    SnapshotBody, SnapshotBodyError, SnapshotDecoder, SnapshotError, SnapshotEvent, encode_snapshot_head,
};

use crate::limits::RaftLimits;
use crate::raftpb::{self, Message};

/// An item decoded from a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "most items are the large variant, and none is stored")]
pub enum StreamEvent {
    /// A connection-level heartbeat, not a Raft one. See section "The link heartbeat" of
    /// `crates/dunlin-rafthttp/docs/protocol.md`.
    LinkHeartbeat,
    /// A Raft message. Its type, sender and recipient have not been validated.
    Message(Message),
}

impl From<Message> for StreamEvent {
    fn from(message: Message) -> Self {
        if message.is_link_heartbeat() { Self::LinkHeartbeat } else { Self::Message(message) }
    }
}

/// Why a message cannot be sent. Nothing was written. Don't retry: a peer with the same limits would reject
/// the message every time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodeError {
    /// The message is longer than its limit in [`RaftLimits`].
    #[error("message of {message_len} bytes is over the limit of {message_len_max}")]
    MessageTooLong {
        /// Length of the message, or of the entries of an append that is sent without its envelope.
        message_len: usize,
        /// The limit in bytes.
        message_len_max: usize,
    },
    /// The message has more entries than [`RaftLimits::entries_max`].
    #[error("message of {entries} entries is over the limit of {entries_max}")]
    TooManyEntries {
        /// Number of entries.
        entries: usize,
        /// The limit.
        entries_max: usize,
    },
    /// The configuration in the message has more members than [`RaftLimits::members_max`].
    #[error("configuration of {members} members is over the limit of {members_max}")]
    TooManyMembers {
        /// Total number of members across all lists.
        members: usize,
        /// The limit.
        members_max: usize,
    },
    /// The msgapp stream carries only appends and link heartbeats.
    #[error("cannot send a message of type {msg_type} on the msgapp stream, which is for appends")]
    NotAppend {
        /// Type of the message.
        msg_type: i32,
    },
    /// A database can follow only a snapshot message.
    #[error("cannot send a database with a message of type {msg_type} instead of a snapshot")]
    NotSnapshot {
        /// Type of the message.
        msg_type: i32,
    },
}

/// Checks a message against the limits and returns its length.
fn check_message(
    message: &Message,
    message_len_max: usize,
    limits: &RaftLimits,
) -> Result<usize, EncodeError> {
    let message_len = raftpb::encoded_len(message);
    check_lens(message_len, message_len_max, message.entries.len(), limits)?;
    let conf_state = &message.snapshot.metadata.conf_state;
    let lists =
        [&conf_state.voters, &conf_state.learners, &conf_state.voters_outgoing, &conf_state.learners_next];
    let members = lists.iter().map(|list| list.len()).sum();
    if members > limits.members_max {
        return Err(EncodeError::TooManyMembers { members, members_max: limits.members_max });
    }
    Ok(message_len)
}

fn check_lens(
    message_len: usize,
    message_len_max: usize,
    entries: usize,
    limits: &RaftLimits,
) -> Result<(), EncodeError> {
    if message_len > message_len_max {
        return Err(EncodeError::MessageTooLong { message_len, message_len_max });
    }
    if entries > limits.entries_max {
        return Err(EncodeError::TooManyEntries { entries, entries_max: limits.entries_max });
    }
    Ok(())
}

/// Appends a checked message with its length prefix.
fn put_message(message: &Message, message_len: usize, out: &mut BytesMut) {
    out.reserve(size_of::<u64>() + message_len);
    put_len(message_len, out);
    raftpb::encode(message, out);
}

/// Appends a length or count in the stream format: eight bytes, big-endian.
fn put_len(len: usize, out: &mut BytesMut) {
    out.put_u64(len as u64);
}
