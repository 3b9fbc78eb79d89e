//! The body of a `POST /raft/snapshot`: a length, a snapshot message, and the database until the end of the
//! body.
//!
//! See section "The snapshot" of `crates/dunlin-rafthttp/docs/protocol.md` in the repository for the wire
//! format. The body doesn't include the database's length, so a truncated database looks like a short one.
//! The sender must therefore never finish an incomplete body: it counts the bytes with a [`SnapshotBody`] and
//! aborts the connection on a mismatch. The receiver only accepts the snapshot if HTTP reports a complete
//! body.
//!
//! Invariants: the database is streamed without buffering, and the message length is checked before
//! allocating.

use bytes::BytesMut;

use super::gather::Gather;
use super::{EncodeError, check_message, put_message};
use crate::limits::RaftLimits;
use crate::raftpb::{self, DecodeError, Message, MessageType};

#[cfg(test)]
mod tests;

/// A part of the body. See section "The snapshot".
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "the large variant occurs once per body")]
pub enum SnapshotEvent<'a> {
    /// The `Snap` message. Don't pass it to Raft until the database is durable.
    Head(Message),
    /// The next bytes of the database, never empty.
    Body(&'a [u8]),
}

/// Why a body is not a valid snapshot. The receiver must respond with an error and discard all received data.
/// See section "The snapshot".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The length of the message exceeds [`RaftLimits::snapshot_message_len_max`]. No memory was allocated
    /// for it.
    #[error("snapshot message of {message_len} bytes is over the limit of {message_len_max}")]
    MessageTooLong {
        /// Length of the message in bytes.
        message_len: u64,
        /// The limit in bytes.
        message_len_max: usize,
    },
    /// The body ended before the end of the message.
    #[error("incomplete snapshot message: the body ended after {received_len} bytes")]
    MessageCutShort {
        /// How many bytes of the incomplete part were received.
        received_len: usize,
    },
    /// The message is malformed.
    #[error("malformed snapshot message")]
    Message {
        /// The underlying error.
        source: DecodeError,
    },
    /// The message is not of type `Snap`.
    #[error("message of type {msg_type} instead of a snapshot")]
    NotSnapshot {
        /// Type of the message.
        msg_type: i32,
    },
}

/// An incremental decoder for a snapshot body. See section "The snapshot".
#[derive(Debug)]
pub struct SnapshotDecoder {
    message_len_max: usize,
    limits: RaftLimits,
    gather: Gather,
    step: SnapshotStep,
}

/// The part that the decoder expects next.
#[derive(Debug, Clone, Copy)]
enum SnapshotStep {
    MessageLen,
    Message { message_len: usize },
    Body { body_len: u64 },
}

impl SnapshotDecoder {
    /// Creates a decoder for a new body.
    #[must_use]
    pub fn new(limits: RaftLimits) -> Self {
        let message_len_max = message_len_max(&limits);
        Self { message_len_max, limits, gather: Gather::default(), step: SnapshotStep::MessageLen }
    }

    /// Decodes the next part and advances `input` past it. Returns `None` once all of `input` is consumed.
    /// More input is then needed, unless the body has ended.
    ///
    /// # Errors
    ///
    /// Returns [`SnapshotError`] if the peer violated the protocol or a limit. The rest of the body can't be
    /// parsed.
    pub fn decode<'a>(&mut self, input: &mut &'a [u8]) -> Result<Option<SnapshotEvent<'a>>, SnapshotError> {
        loop {
            match self.step {
                SnapshotStep::MessageLen => {
                    let Some(message_len) = self.gather.take_u64(input) else { return Ok(None) };
                    self.step = self.begin_message(message_len)?;
                }
                SnapshotStep::Message { message_len } => {
                    let Some(bytes) = self.gather.take(input, message_len) else { return Ok(None) };
                    let message = self.end_message(&bytes)?;
                    self.step = SnapshotStep::Body { body_len: 0 };
                    return Ok(Some(SnapshotEvent::Head(message)));
                }
                SnapshotStep::Body { body_len } => {
                    let bytes = std::mem::take(input);
                    self.step = SnapshotStep::Body { body_len: body_len.saturating_add(bytes.len() as u64) };
                    return Ok(if bytes.is_empty() { None } else { Some(SnapshotEvent::Body(bytes)) });
                }
            }
        }
    }

    /// Finishes decoding once HTTP has reported a complete body. Returns the database's length.
    ///
    /// # Errors
    ///
    /// Returns [`SnapshotError::MessageCutShort`] if the message is incomplete.
    pub fn handle_end(&self) -> Result<u64, SnapshotError> {
        match self.step {
            SnapshotStep::Body { body_len } => Ok(body_len),
            _ => Err(SnapshotError::MessageCutShort { received_len: self.gather.len() }),
        }
    }

    /// Returns how many bytes of a partial length prefix or message are buffered.
    #[must_use]
    pub fn buffered_len(&self) -> usize {
        self.gather.len()
    }

    fn begin_message(&self, message_len: u64) -> Result<SnapshotStep, SnapshotError> {
        let message_len_max = self.message_len_max;
        match usize::try_from(message_len) {
            Ok(message_len) if message_len <= message_len_max => Ok(SnapshotStep::Message { message_len }),
            _ => Err(SnapshotError::MessageTooLong { message_len, message_len_max }),
        }
    }

    fn end_message(&self, bytes: &[u8]) -> Result<Message, SnapshotError> {
        let message: Message =
            raftpb::decode(bytes, &self.limits).map_err(|source| SnapshotError::Message { source })?;
        if message.is(MessageType::Snap) {
            Ok(message)
        } else {
            Err(SnapshotError::NotSnapshot { msg_type: message.msg_type })
        }
    }
}

/// Appends the head of a snapshot body. The database must follow. See section "The snapshot".
///
/// # Errors
///
/// Returns [`EncodeError`] if the message is not a snapshot or exceeds a limit, leaving `out` unchanged.
pub fn encode_snapshot_head(
    message: &Message,
    limits: &RaftLimits,
    out: &mut BytesMut,
) -> Result<(), EncodeError> {
    if !message.is(MessageType::Snap) {
        return Err(EncodeError::NotSnapshot { msg_type: message.msg_type });
    }
    let message_len = check_message(message, message_len_max(limits), limits)?;
    put_message(message, message_len, out);
    Ok(())
}

fn message_len_max(limits: &RaftLimits) -> usize {
    limits.snapshot_message_len_max.min(limits.message_len_max)
}

/// A database doesn't match its declared length. The connection must be aborted, since the receiver would
/// accept a body that ends normally. See section "The snapshot".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotBodyError {
    /// The database is longer than declared. The excess bytes must not be sent.
    #[error("database has more than the {body_len} bytes announced")]
    TooLong {
        /// Declared length in bytes.
        body_len: u64,
    },
    /// The database is shorter than declared.
    #[error("database ended {missing_len} bytes before the {body_len} announced")]
    TooShort {
        /// Declared length in bytes.
        body_len: u64,
        /// Number of missing bytes.
        missing_len: u64,
    },
}

/// Counts a database's bytes as they are sent. See section "The snapshot".
#[derive(Debug)]
pub struct SnapshotBody {
    body_len: u64,
    missing_len: u64,
}

impl SnapshotBody {
    /// Creates a counter for a database of `body_len` bytes.
    #[must_use]
    pub const fn new(body_len: u64) -> Self {
        Self { body_len, missing_len: body_len }
    }

    /// Counts bytes that are about to be sent.
    ///
    /// # Errors
    ///
    /// Returns [`SnapshotBodyError::TooLong`] if they exceed the declared length.
    pub fn handle_bytes(&mut self, bytes: &[u8]) -> Result<(), SnapshotBodyError> {
        let too_long = SnapshotBodyError::TooLong { body_len: self.body_len };
        self.missing_len = self.missing_len.checked_sub(bytes.len() as u64).ok_or(too_long)?;
        Ok(())
    }

    /// Checks that the whole database was sent. If so, the body may end normally.
    ///
    /// # Errors
    ///
    /// Returns [`SnapshotBodyError::TooShort`] if bytes are missing.
    pub const fn handle_end(&self) -> Result<(), SnapshotBodyError> {
        let Self { body_len, missing_len } = *self;
        if missing_len == 0 { Ok(()) } else { Err(SnapshotBodyError::TooShort { body_len, missing_len }) }
    }
}
