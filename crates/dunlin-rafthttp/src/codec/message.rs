//! The message stream, `/raft/stream/message`, which carries length-prefixed messages.
//!
//! For the wire format, see section "The message stream" of `crates/dunlin-rafthttp/docs/protocol.md` in the
//! repository.
//!
//! Invariants: a length is checked before any memory is allocated for it; messages that are complete in the
//! input are decoded without a copy.

use bytes::BytesMut;

use super::gather::Gather;
use super::{EncodeError, StreamEvent, check_message, put_message};
use crate::limits::RaftLimits;
use crate::raftpb::{self, DecodeError, Message};

#[cfg(test)]
mod tests;

/// Why received bytes are not a valid message stream. The connection must be closed. See section "The message
/// stream".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MessageStreamError {
    /// The length of a message exceeds [`RaftLimits::message_len_max`]. No memory was allocated for it.
    #[error("message of {message_len} bytes is over the limit of {message_len_max}")]
    MessageTooLong {
        /// Length of the message in bytes.
        message_len: u64,
        /// The limit in bytes.
        message_len_max: usize,
    },
    /// The message is malformed.
    #[error("malformed message on the message stream")]
    Message {
        /// The underlying error.
        source: DecodeError,
    },
}

/// An incremental decoder for the message stream. See section "The message stream".
///
/// ```
/// use dunlin_rafthttp::{MessageDecoder, RaftLimits, StreamEvent};
///
/// let mut decoder = MessageDecoder::new(RaftLimits::DEFAULT);
/// let mut input: &[u8] = &[0, 0, 0, 0, 0, 0, 0, 2, 0x08, 0x08, 0, 0];
/// assert_eq!(decoder.decode(&mut input)?, Some(StreamEvent::LinkHeartbeat));
/// assert_eq!(decoder.decode(&mut input)?, None); // Two bytes of the next length are kept.
/// assert_eq!(decoder.buffered_len(), 2);
/// # Ok::<(), dunlin_rafthttp::MessageStreamError>(())
/// ```
#[derive(Debug)]
pub struct MessageDecoder {
    limits: RaftLimits,
    gather: Gather,
    /// Length of the incomplete message.
    message_len: Option<usize>,
}

impl MessageDecoder {
    /// Creates a decoder for a new stream.
    #[must_use]
    pub fn new(limits: RaftLimits) -> Self {
        Self { limits, gather: Gather::default(), message_len: None }
    }

    /// Decodes the next message and advances `input` past it. Returns `None` if it consumed all of `input`
    /// and needs more.
    ///
    /// # Errors
    ///
    /// Returns [`MessageStreamError`] if the peer violated the protocol or a limit. The rest of the stream
    /// can't be parsed, so discard the decoder and close the connection.
    pub fn decode(&mut self, input: &mut &[u8]) -> Result<Option<StreamEvent>, MessageStreamError> {
        let message_len = match self.message_len {
            Some(message_len) => message_len,
            None => {
                let Some(message_len) = self.gather.take_u64(input) else { return Ok(None) };
                *self.message_len.insert(self.check(message_len)?)
            }
        };
        let Some(bytes) = self.gather.take(input, message_len) else { return Ok(None) };
        let message: Message =
            raftpb::decode(&bytes, &self.limits).map_err(|source| MessageStreamError::Message { source })?;
        self.message_len = None;
        Ok(Some(message.into()))
    }

    /// Returns how many bytes of a partial length prefix or message are buffered. This is 0 between messages.
    #[must_use]
    pub fn buffered_len(&self) -> usize {
        self.gather.len()
    }

    /// Returns whether the stream is at a message boundary, where it can end without losing data.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.message_len.is_none() && self.gather.len() == 0
    }

    fn check(&self, message_len: u64) -> Result<usize, MessageStreamError> {
        let message_len_max = self.limits.message_len_max;
        match usize::try_from(message_len) {
            Ok(len) if len <= message_len_max => Ok(len),
            _ => Err(MessageStreamError::MessageTooLong { message_len, message_len_max }),
        }
    }
}

/// Appends a message in the message stream format. Pass [`Message::link_heartbeat`] to send a link heartbeat.
/// See section "The message stream".
///
/// # Errors
///
/// Returns [`EncodeError`] if the message exceeds a limit, leaving `out` unchanged.
pub fn encode_message(message: &Message, limits: &RaftLimits, out: &mut BytesMut) -> Result<(), EncodeError> {
    let message_len = check_message(message, limits.message_len_max, limits)?;
    put_message(message, message_len, out);
    Ok(())
}
