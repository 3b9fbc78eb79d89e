//! Packets, the outer layer of the client protocol.
//!
//! Independent of sockets, time and sessions. The caller feeds received bytes to a [`PacketDecoder`], and
//! pulls packets until the decoder needs more input. Byte layout: `docs/protocol/packet.md` in the
//! repository. Next: [`crate::message`], the body of a data packet.
//!
//! Invariants: the same bytes yield the same packets, however they are split; a body is borrowed if the input
//! contains all of it, and copied once otherwise; a decoder holds no buffer between packets.

use std::borrow::Cow;

use crate::limits::{PACKET_BODY_LEN_MAX, PACKET_HEADER_LEN, PARTIAL_BODY_LEN_START};

#[cfg(test)]
mod tests;

/// Type of a packet: its first byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum PacketKind {
    /// The client's first packet, and the server's response; JSON.
    Handshake = 1,
    /// The client has processed the server's handshake; empty. Both sides can send data after it.
    HandshakeAck = 2,
    /// Shows that the sender is alive; empty. Both sides send it.
    Heartbeat = 3,
    /// One message, from either side.
    Data = 4,
    /// The server closes the connection; JSON with the reason, or empty.
    Kick = 5,
}

impl TryFrom<u8> for PacketKind {
    type Error = PacketError;

    #[inline]
    fn try_from(byte: u8) -> Result<Self, PacketError> {
        match byte {
            1 => Ok(Self::Handshake),
            2 => Ok(Self::HandshakeAck),
            3 => Ok(Self::Heartbeat),
            4 => Ok(Self::Data),
            5 => Ok(Self::Kick),
            kind => Err(PacketError::UnknownKind { kind }),
        }
    }
}

/// A complete packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Packet<'a> {
    /// Type of the packet.
    pub kind: PacketKind,
    /// Content; borrowed from the input if it arrived in one chunk.
    pub body: Cow<'a, [u8]>,
}

/// Why a packet cannot be decoded or encoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PacketError {
    /// The first byte is not one of the five types.
    #[error("unknown packet type {kind}")]
    UnknownKind {
        /// First byte of the packet.
        kind: u8,
    },
    /// The body exceeds the limit. Nothing was allocated for it.
    #[error("packet body of {body_len} bytes is over the limit of {body_len_max}")]
    BodyTooLong {
        /// Length in the header, or of the body to encode.
        body_len: usize,
        /// The caller's limit, or the packet format's.
        body_len_max: usize,
    },
}

/// An encoded heartbeat.
pub const HEARTBEAT_PACKET: [u8; PACKET_HEADER_LEN] = [PacketKind::Heartbeat as u8, 0, 0, 0];

/// An encoded handshake acknowledgment.
pub const ACK_PACKET: [u8; PACKET_HEADER_LEN] = [PacketKind::HandshakeAck as u8, 0, 0, 0];

/// Decodes packets from a byte stream that arrives in chunks of any size.
///
/// It is pointer-sized and holds no buffer between packets, so idle connections use little memory.
///
/// ```
/// use dunlin_wire::{PacketDecoder, PacketKind};
///
/// let mut decoder = PacketDecoder::new();
/// let mut input: &[u8] = &[3, 0, 0, 0, 4, 0, 0];
/// let packet = decoder.decode(&mut input, 1024)?.expect("a whole heartbeat is there");
/// assert_eq!(packet.kind, PacketKind::Heartbeat);
/// assert_eq!(decoder.decode(&mut input, 1024)?, None); // Three bytes of the next packet are buffered.
/// # Ok::<(), dunlin_wire::PacketError>(())
/// ```
#[derive(Debug, Default)]
pub struct PacketDecoder {
    partial: Option<Box<Partial>>,
}

const _: () = assert!(size_of::<PacketDecoder>() == 8 || size_of::<usize>() != 8);

/// The beginning of an incomplete packet.
#[derive(Debug, Default)]
struct Partial {
    header: [u8; PACKET_HEADER_LEN],
    header_len: u8,
    body: Vec<u8>,
}

impl PacketDecoder {
    /// A decoder at the start of a packet.
    #[must_use]
    pub const fn new() -> Self {
        Self { partial: None }
    }

    /// Decodes the next packet from the front of `input`, and advances `input`. `None` if all of `input` was
    /// consumed and the packet is still incomplete. The body is borrowed if it is complete in `input`;
    /// otherwise it is owned and was copied once.
    ///
    /// The length is checked against `body_len_max` as soon as the header is complete, before anything is
    /// allocated for the body.
    ///
    /// # Errors
    ///
    /// [`PacketError`] if the peer violated the protocol. Nothing after that can be decoded, so the
    /// connection has to end.
    #[inline]
    pub fn decode<'a>(
        &mut self,
        input: &mut &'a [u8],
        body_len_max: usize,
    ) -> Result<Option<Packet<'a>>, PacketError> {
        if self.partial.is_none() {
            if let Some((header, rest)) = input.split_first_chunk() {
                let (kind, body_len) = parse_header(*header, body_len_max)?;
                if let Some((body, rest)) = rest.split_at_checked(body_len) {
                    *input = rest;
                    let body = Cow::Borrowed(body);
                    return Ok(Some(Packet { kind, body }));
                }
            } else if input.is_empty() {
                return Ok(None);
            }
        }
        self.decode_in_pieces(input, body_len_max)
    }

    /// Number of buffered bytes of an incomplete packet; 0 between packets.
    #[must_use]
    pub fn buffered_len(&self) -> usize {
        self.partial.as_ref().map_or(0, |partial| usize::from(partial.header_len) + partial.body.len())
    }

    /// Whether the decoder is between two packets, where the stream may end without loss.
    #[must_use]
    pub const fn is_idle(&self) -> bool {
        self.partial.is_none()
    }

    #[cold]
    fn decode_in_pieces<'a>(
        &mut self,
        input: &mut &'a [u8],
        body_len_max: usize,
    ) -> Result<Option<Packet<'a>>, PacketError> {
        let partial = self.partial.get_or_insert_default();
        partial.take_header(input);
        // Reject an unknown kind at once, without waiting for the rest of the header.
        if let Some(&kind) = partial.header.first() {
            PacketKind::try_from(kind)?;
        }
        if usize::from(partial.header_len) < PACKET_HEADER_LEN {
            return Ok(None);
        }
        let (kind, body_len) = parse_header(partial.header, body_len_max)?;

        // If only the header arrived before, a complete body need not be copied.
        if partial.body.is_empty()
            && let Some((body, rest)) = input.split_at_checked(body_len)
        {
            *input = rest;
            self.partial = None;
            let body = Cow::Borrowed(body);
            return Ok(Some(Packet { kind, body }));
        }

        partial.take_body(input, body_len);
        if partial.body.len() < body_len {
            return Ok(None);
        }
        let body = Cow::Owned(std::mem::take(&mut partial.body));
        self.partial = None;
        Ok(Some(Packet { kind, body }))
    }
}

impl Partial {
    fn take_header(&mut self, input: &mut &[u8]) {
        let missing = self.header.iter_mut().skip(usize::from(self.header_len));
        for (slot, &byte) in missing.zip(*input) {
            *slot = byte;
            self.header_len += 1;
            *input = input.get(1..).unwrap_or_default();
        }
    }

    fn take_body(&mut self, input: &mut &[u8], body_len: usize) {
        let missing_len = body_len.saturating_sub(self.body.len());
        let (taken, rest) = input.split_at(missing_len.min(input.len()));
        let wanted = self.body.len() + taken.len();
        if wanted > self.body.capacity() {
            // Doubling keeps the cost of copying linear. The announced length can only make the buffer
            // smaller.
            let capacity = (self.body.capacity() * 2).max(PARTIAL_BODY_LEN_START);
            let capacity = capacity.max(wanted).min(body_len);
            self.body.reserve_exact(capacity - self.body.len());
        }
        self.body.extend_from_slice(taken);
        *input = rest;
    }
}

#[inline]
fn parse_header(
    header: [u8; PACKET_HEADER_LEN],
    body_len_max: usize,
) -> Result<(PacketKind, usize), PacketError> {
    let [kind, ..] = header;
    let kind = PacketKind::try_from(kind)?;
    let body_len = body_len(header);
    if body_len > body_len_max {
        return Err(PacketError::BodyTooLong { body_len, body_len_max });
    }
    Ok((kind, body_len))
}

/// The length of the body in a packet header: 24 bits, big-endian.
#[inline]
pub(crate) fn body_len([_, high, mid, low]: [u8; PACKET_HEADER_LEN]) -> usize {
    (usize::from(high) << 16) | (usize::from(mid) << 8) | usize::from(low)
}

/// The header of a packet with a body of `body_len` bytes.
///
/// # Errors
///
/// [`PacketError::BodyTooLong`] if the length exceeds 24 bits.
#[inline]
pub fn packet_header(kind: PacketKind, body_len: usize) -> Result<[u8; PACKET_HEADER_LEN], PacketError> {
    match u32::try_from(body_len) {
        Ok(len) if body_len <= PACKET_BODY_LEN_MAX => {
            let [_, high, mid, low] = len.to_be_bytes();
            Ok([kind as u8, high, mid, low])
        }
        _ => Err(PacketError::BodyTooLong { body_len, body_len_max: PACKET_BODY_LEN_MAX }),
    }
}

/// Appends a whole packet to `out`.
///
/// # Errors
///
/// [`PacketError::BodyTooLong`] if the length exceeds 24 bits. `out` is then unchanged.
pub fn encode_packet(kind: PacketKind, body: &[u8], out: &mut Vec<u8>) -> Result<(), PacketError> {
    let header = packet_header(kind, body.len())?;
    out.reserve(PACKET_HEADER_LEN + body.len());
    out.extend_from_slice(&header);
    out.extend_from_slice(body);
    Ok(())
}
