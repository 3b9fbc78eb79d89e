//! The msgapp stream, `/raft/stream/msgapp`: appends, most of them without their envelope.
//!
//! Both ends track the last log position sent on the connection. An append that starts exactly there uses a
//! short form with only its entries and the commit index. The other fields are inferred from the position and
//! the stream's endpoints. See section "The msgapp stream" of `crates/dunlin-rafthttp/docs/protocol.md` in
//! the repository for the wire format and the position rules.
//!
//! - `codec/msgapp/encode.rs`: [`MsgAppEncoder`]. `codec/msgapp/decode.rs`: [`MsgAppDecoder`].
//!
//! Invariants: the short form is lossless, since a message with any other content is sent in full. Both ends
//! always agree on the position.

use crate::raftpb::{DecodeError, LogIndex, Message, MessageType, Term};

mod decode;
mod encode;
#[cfg(test)]
mod tests;

pub use decode::MsgAppDecoder;
pub use encode::MsgAppEncoder;

/// First and only byte of a link heartbeat.
const LINK_HEARTBEAT: u8 = 0;

/// First byte of an append in the short form.
const APPEND: u8 = 1;

/// First byte of a full message.
const MESSAGE: u8 = 2;

/// Members at the ends of a stream. Both ends use the same values. See section "The msgapp stream".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamEnds {
    /// ID of the member that writes the stream.
    pub from: u64,
    /// ID of the member that reads it.
    pub to: u64,
}

/// Why received bytes are not a valid msgapp stream. The connection must be closed. See section "The msgapp
/// stream".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MsgAppError {
    /// An item starts with an unknown type byte.
    #[error("unknown item type {first_byte} on the msgapp stream")]
    UnknownItem {
        /// The byte.
        first_byte: u8,
    },
    /// The number of entries exceeds [`RaftLimits::entries_max`](crate::RaftLimits::entries_max).
    #[error("append of {entries} entries is over the limit of {entries_max}")]
    TooManyEntries {
        /// Number of entries.
        entries: u64,
        /// The limit.
        entries_max: usize,
    },
    /// The entry indexes would overflow.
    #[error("append of {entries} entries after index {index} exceeds the range of indexes")]
    IndexOverflow {
        /// Index before the first entry.
        index: LogIndex,
        /// Number of entries.
        entries: u64,
    },
    /// The entries' total length exceeds [`RaftLimits::message_len_max`](crate::RaftLimits::message_len_max).
    /// No memory was allocated for the last one.
    #[error("append with at least {entries_len} bytes of entries is over the limit of {entries_len_max}")]
    EntriesTooLong {
        /// Total length so far, including the last entry's declared length.
        entries_len: u64,
        /// The limit in bytes.
        entries_len_max: usize,
    },
    /// An entry is malformed.
    #[error("malformed entry {position} of an append")]
    Entry {
        /// Zero-based position of the entry in the append.
        position: usize,
        /// The underlying error.
        source: DecodeError,
    },
    /// The length of a message exceeds [`RaftLimits::message_len_max`](crate::RaftLimits::message_len_max).
    /// No memory was allocated for it.
    #[error("message of {message_len} bytes is over the limit of {message_len_max}")]
    MessageTooLong {
        /// Length of the message in bytes.
        message_len: u64,
        /// The limit in bytes.
        message_len_max: usize,
    },
    /// A full message is malformed.
    #[error("malformed message on the msgapp stream")]
    Message {
        /// The underlying error.
        source: DecodeError,
    },
}

/// The last log position sent on this connection. An append that starts there can use the short form.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Place {
    term: Term,
    index: LogIndex,
}

impl Place {
    /// Returns the position after a full message.
    fn after(message: &Message) -> Self {
        let index = message.entries.last().map_or(message.index, |entry| entry.index);
        Self { term: message.term, index }
    }

    /// Returns the position after `entries` short-form entries, or `None` if the index would overflow.
    fn plus(self, entries: u64) -> Option<Self> {
        Some(Self { index: self.index.checked_add(entries)?, ..self })
    }

    /// The append that a short form represents, without its entries.
    fn message(self, ends: StreamEnds, commit: u64) -> Message {
        Message {
            msg_type: MessageType::App.into(),
            to: ends.to,
            from: ends.from,
            term: self.term,
            log_term: self.term,
            index: self.index,
            commit,
            ..Message::default()
        }
    }
}
