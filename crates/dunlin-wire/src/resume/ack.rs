//! Packet kind 6: the number of data packets that one side has received.

use crate::limits::PACKET_HEADER_LEN;
use crate::message::{MessageError, append_id, split_id};
use crate::packet::{PacketDecoder, body_len};

/// The first byte of an acknowledgment. These packets only appear on connections that negotiated them.
pub(crate) const ACK_KIND: u8 = 6;

/// The maximum encoded length of a count: 64 bits, seven per byte.
const COUNT_LEN_MAX: usize = 10;

/// Why an acknowledgment is a protocol error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AckError {
    /// The body is too short or too long for a count.
    #[error("invalid acknowledgement length {body_len}")]
    BodyLen {
        /// Length in the header.
        body_len: usize,
    },
    /// The body is not exactly one number.
    #[error("malformed count in an acknowledgement")]
    NotANumber {
        /// The decoder's error; `None` if the number has trailing bytes.
        #[source]
        source: Option<MessageError>,
    },
    /// The count is lower than that of an earlier acknowledgment.
    #[error("acknowledgement of {count} packets after one of {acked}")]
    Backwards {
        /// The count.
        count: u64,
        /// Count of the earlier acknowledgment.
        acked: u64,
    },
    /// The count is higher than the number of packets sent.
    #[error("acknowledgement of {count} packets, but only {sent} were sent")]
    AboveSent {
        /// The count.
        count: u64,
        /// Number of packets sent.
        sent: u64,
    },
}

/// Appends a whole acknowledgment of `count` data packets.
pub fn encode_ack(count: u64, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[ACK_KIND, 0, 0, 0]);
    append_id(count, out);
    let body_len = out.len() - start - PACKET_HEADER_LEN;
    if let Some(len) = out.get_mut(start + PACKET_HEADER_LEN - 1) {
        // At most ten.
        *len = u8::try_from(body_len).unwrap_or(u8::MAX);
    }
}

/// Extracts acknowledgments from a packet stream, alongside the [`PacketDecoder`] that handles all other
/// packets.
///
/// ```
/// use dunlin_wire::PacketDecoder;
/// use dunlin_wire::resume::AckDecoder;
///
/// let (packets, mut acks) = (PacketDecoder::new(), AckDecoder::default());
/// let mut input: &[u8] = &[6, 0, 0, 2, 0xac, 2, 3, 0, 0, 0];
/// assert!(acks.is_next(&packets, input));
/// assert_eq!(acks.decode(&mut input)?, Some(300));
/// assert!(!acks.is_next(&packets, input), "a heartbeat follows");
/// # Ok::<(), dunlin_wire::resume::AckError>(())
/// ```
#[derive(Debug, Clone, Default)]
pub struct AckDecoder {
    partial: [u8; PACKET_HEADER_LEN + COUNT_LEN_MAX],
    partial_len: u8,
}

impl AckDecoder {
    /// Whether `input` continues or begins an acknowledgment.
    #[inline]
    #[must_use]
    pub fn is_next(&self, packets: &PacketDecoder, input: &[u8]) -> bool {
        let is_begun = self.partial_len > 0 && !input.is_empty();
        is_begun || (packets.is_idle() && input.first() == Some(&ACK_KIND))
    }

    /// Decodes an acknowledgment from the front of `input` and advances it. Returns `None` if all of `input`
    /// was consumed and more is needed.
    ///
    /// # Errors
    ///
    /// [`AckError`] when the body is not a valid count. The connection must be closed.
    pub fn decode(&mut self, input: &mut &[u8]) -> Result<Option<u64>, AckError> {
        while let Some((&byte, rest)) = input.split_first() {
            *input = rest;
            if let Some(place) = self.partial.get_mut(usize::from(self.partial_len)) {
                *place = byte;
            }
            self.partial_len += 1;

            let partial = self.partial.get(..usize::from(self.partial_len)).unwrap_or_default();
            let Some((header, body)) = partial.split_first_chunk() else { continue };
            let body_len = body_len(*header);
            if body_len == 0 || body_len > COUNT_LEN_MAX {
                return Err(AckError::BodyLen { body_len });
            }

            if body.len() == body_len {
                let (count, rest) =
                    split_id(body).map_err(|source| AckError::NotANumber { source: Some(source) })?;
                if !rest.is_empty() {
                    return Err(AckError::NotANumber { source: None });
                }
                self.partial_len = 0;
                return Ok(Some(count));
            }
        }
        Ok(None)
    }
}
