//! Request IDs that are written with more bytes than their value needs.
//!
//! pomelo's browser client writes an ID's high bits first, so its 128 is `81 00`, which reads as 1 in two
//! bytes. It only recognizes a response with the same bytes.
//!
//! The decoder packs such an ID's length and value into one `u64`, and the encoder unpacks them. Everything
//! in between stores and compares plain numbers, and never confuses `81 00` with `01`.
//!
//! Invariant: an ID that decodes is encoded to the same bytes.

use super::MessageError;
use super::decode::split_id;
use super::encode::{ID_LEN_MAX, append_id, id_len};

/// Marks a packed ID. The value fills the low 32 bits, and the length follows.
const MARK: u64 = 1 << 63;
const LEN_SHIFT: u32 = 32;

#[derive(Clone, Copy)]
struct PaddedId {
    value: u32,
    len: usize,
}

impl PaddedId {
    /// Returns `None` for an ordinary ID.
    #[inline]
    fn unpack(id: u64) -> Option<Self> {
        let fields = id.checked_sub(MARK)?;
        let value = u32::try_from(fields & u64::from(u32::MAX)).ok()?;
        let len = usize::try_from(fields >> LEN_SHIFT).ok()?;
        let is_padded = len > id_len(value.into()) && len <= ID_LEN_MAX;
        if is_padded { Some(Self { value, len }) } else { None }
    }

    fn pack(self) -> u64 {
        MARK | ((self.len as u64) << LEN_SHIFT) | u64::from(self.value)
    }

    #[cold]
    fn append_to(self, out: &mut Vec<u8>) {
        let mut rest = self.value;
        for _ in 1..self.len {
            out.push((rest & 0x7f) as u8 | 0x80);
            rest >>= 7;
        }
        out.push(0);
    }
}

/// Splits off the ID of a request or response.
#[inline]
pub(super) fn split_request_id(bytes: &[u8]) -> Result<(u64, &[u8]), MessageError> {
    match bytes {
        [low @ 0..0x80, rest @ ..] => Ok((u64::from(*low), rest)),
        [low, high @ 1..0x80, rest @ ..] => Ok((u64::from(low & 0x7f) | (u64::from(*high) << 7), rest)),
        _ => split_long_id(bytes),
    }
}

fn split_long_id(bytes: &[u8]) -> Result<(u64, &[u8]), MessageError> {
    let (value, rest) = split_id(bytes)?;
    let len = bytes.len() - rest.len();
    if len > id_len(value) {
        let value = u32::try_from(value).map_err(|_over_32_bits| MessageError::IdUnsupported)?;
        return Ok((PaddedId { value, len }.pack(), rest));
    }

    // The response to this ID would have the bytes of a padded one.
    if PaddedId::unpack(value).is_some() {
        return Err(MessageError::IdUnsupported);
    }
    Ok((value, rest))
}

/// Appends the ID of a request or response.
#[inline]
pub(super) fn append_request_id(id: u64, out: &mut Vec<u8>) {
    match PaddedId::unpack(id) {
        None => append_id(id, out),
        Some(padded) => padded.append_to(out),
    }
}

/// The number of bytes that [`append_request_id`] writes.
#[inline]
pub(super) fn request_id_len(id: u64) -> usize {
    PaddedId::unpack(id).map_or_else(|| id_len(id), |padded| padded.len)
}
