//! Frames batches within a segment, and distinguishes corrupt frames from torn ones.
//!
//! Payloads are opaque here. See `crates/dunlin-rafthost/docs/log-format.md` for the byte layout.
//!
//! Invariants: a header never crosses a sector boundary, and every sector of a written frame contains a
//! header or a [`MARK`], so it is nonzero regardless of the payload. An all-zero sector was therefore never
//! written, and can't result from a bit flip. Lengths are checked against the file before use.

use super::error::Damage;
use super::name::SegmentName;

/// The disk's atomic write size, in bytes.
pub(super) const SECTOR_LEN: usize = 512;
/// Length of the segment header.
pub(super) const SEGMENT_HEADER_LEN: usize = 16;
/// Length of a frame header, which is also the frame alignment.
pub(super) const FRAME_HEADER_LEN: usize = 16;

const MAGIC: [u8; 8] = *b"dunlog\x1a\n";
const VERSION: u32 = 1;

/// First byte of every sector that begins within a payload. It has several bits set, so that one flipped bit
/// does not make it zero.
const MARK: u8 = 0xa5;

/// Seeds a segment's header checksums, so that frames from other segments are invalid in it.
pub(super) fn seed(name: SegmentName) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&MAGIC);
    hasher.update(&VERSION.to_le_bytes());
    hasher.update(&name.sequence.to_le_bytes());
    hasher.update(&name.first_index.to_le_bytes());
    hasher.finalize()
}

/// Appends the header of a segment.
pub(super) fn encode_segment_header(name: SegmentName, out: &mut Vec<u8>) {
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&VERSION.to_le_bytes());
    out.extend_from_slice(&seed(name).to_le_bytes());
}

/// Position of a frame.
#[derive(Debug, Clone, Copy)]
pub(super) struct FramePosition {
    /// The [`seed`] of its segment.
    pub(super) seed: u32,
    /// Offset in the file, a multiple of [`FRAME_HEADER_LEN`].
    pub(super) offset: usize,
    /// Number of frames before it, modulo 2^32.
    pub(super) number: u32,
}

/// Appends a frame for `position` to `out`. The payload must not be empty, and its length including marks
/// must fit in a `u32`.
pub(super) fn encode_frame(payload: &[u8], position: FramePosition, out: &mut Vec<u8>) {
    debug_assert!(position.offset.is_multiple_of(FRAME_HEADER_LEN), "headers never cross a sector boundary");
    let header_at = out.len();
    out.extend_from_slice(&[0; FRAME_HEADER_LEN]);
    put_marked(payload, position.offset + FRAME_HEADER_LEN, out);
    let mut header = [0; FRAME_HEADER_LEN];
    if let Some(marked) = out.get(header_at + FRAME_HEADER_LEN..) {
        let len = u32::try_from(marked.len()).unwrap_or(u32::MAX);
        header = encode_header(len, position, crc32fast::hash(marked));
    }
    if let Some(space) = out.get_mut(header_at..header_at + FRAME_HEADER_LEN) {
        space.copy_from_slice(&header);
    }
    let frame_len = out.len() - header_at;
    out.resize(header_at + frame_len.next_multiple_of(FRAME_HEADER_LEN), 0);
}

fn encode_header(len: u32, position: FramePosition, payload_crc: u32) -> [u8; FRAME_HEADER_LEN] {
    let mut header = [0; FRAME_HEADER_LEN];
    let (fields, crc) = header.split_at_mut(12);
    for (space, field) in fields.as_chunks_mut().0.iter_mut().zip([len, position.number, payload_crc]) {
        *space = field.to_le_bytes();
    }
    crc.copy_from_slice(&header_crc(position.seed, fields).to_le_bytes());
    header
}

fn header_crc(seed: u32, fields: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(seed);
    hasher.update(fields);
    hasher.finalize()
}

/// Appends a payload that begins at `offset`, with a mark at the beginning of every sector.
fn put_marked(mut payload: &[u8], mut offset: usize, out: &mut Vec<u8>) {
    while !payload.is_empty() {
        if offset.is_multiple_of(SECTOR_LEN) {
            out.push(MARK);
            offset += 1;
        }
        let room = SECTOR_LEN - offset % SECTOR_LEN;
        let (piece, rest) = payload.split_at(room.min(payload.len()));
        out.extend_from_slice(piece);
        offset += piece.len();
        payload = rest;
    }
}

/// Removes the marks from a payload that begins at `offset`.
pub(super) fn without_marks(mut marked: &[u8], mut offset: usize) -> Vec<u8> {
    let mut payload = Vec::with_capacity(marked.len());
    while !marked.is_empty() {
        let room = SECTOR_LEN - offset % SECTOR_LEN;
        let (piece, rest) = marked.split_at(room.min(marked.len()));
        let is_sector_start = offset.is_multiple_of(SECTOR_LEN);
        payload.extend_from_slice(piece.get(usize::from(is_sector_start)..).unwrap_or_default());
        offset += piece.len();
        marked = rest;
    }
    payload
}

/// What was found at a position in a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum FrameContent<'a> {
    /// The end of the file.
    End,
    /// A complete frame.
    Frame {
        /// Payload with marks.
        marked: &'a [u8],
        /// Offset of its end.
        end: usize,
    },
    /// An incomplete frame, as left by a crash. Only valid at the end of the log.
    Torn {
        /// No other frame may appear at or after this offset.
        rest: usize,
    },
    /// Corruption that a crash can't explain.
    Damaged(Damage),
}

/// Checks the header of a segment.
pub(super) fn read_segment_header(file: &[u8], name: SegmentName) -> FrameContent<'_> {
    let mut expected = Vec::with_capacity(SEGMENT_HEADER_LEN);
    encode_segment_header(name, &mut expected);
    match file.split_at_checked(SEGMENT_HEADER_LEN) {
        None => FrameContent::Torn { rest: file.len() },
        Some((header, _)) if header == expected => {
            FrameContent::Frame { marked: header, end: SEGMENT_HEADER_LEN }
        }
        Some((header, _)) if is_zero(header) => FrameContent::Torn { rest: SEGMENT_HEADER_LEN },
        Some(_) => FrameContent::Damaged(Damage::SegmentHeader),
    }
}

/// Checks the frame at a position.
pub(super) fn read_frame(file: &[u8], position: FramePosition) -> FrameContent<'_> {
    let rest = file.get(position.offset..).unwrap_or_default();
    if rest.is_empty() {
        return FrameContent::End;
    }

    let Some((header, body)) = rest.split_at_checked(FRAME_HEADER_LEN) else {
        return FrameContent::Torn { rest: file.len() };
    };
    if is_zero(header) {
        return FrameContent::Torn { rest: position.offset + FRAME_HEADER_LEN };
    }
    let Some(header) = Header::decode(header, position.seed) else {
        return FrameContent::Damaged(Damage::HeaderChecksum);
    };

    if header.number != position.number {
        let number = header.number;
        let expected = position.number;
        return FrameContent::Damaged(Damage::FrameNumber { number, expected });
    }

    let padded_len = header.len.checked_next_multiple_of(FRAME_HEADER_LEN).unwrap_or(usize::MAX);
    let (Some(padded), Some((marked, padding))) = (body.get(..padded_len), body.split_at_checked(header.len))
    else {
        return FrameContent::Torn { rest: file.len() };
    };

    let end = position.offset + FRAME_HEADER_LEN + padded_len;
    if crc32fast::hash(marked) != header.payload_crc {
        if has_zero_sector(padded, position.offset + FRAME_HEADER_LEN) {
            return FrameContent::Torn { rest: end };
        }
        return FrameContent::Damaged(Damage::PayloadChecksum);
    }

    match padding.get(..padded_len - header.len) {
        Some(padding) if is_zero(padding) => FrameContent::Frame { marked, end },
        _ => FrameContent::Damaged(Damage::Padding),
    }
}

/// Finds the first valid frame header at or after `position` that has this frame's number or a later one.
///
/// The header alone is enough, regardless of its payload, because a frame is only written after the previous
/// one was synced. A header whose number or length is impossible for the file is ignored as a coincidence.
pub(super) fn find_header(file: &[u8], position: FramePosition) -> Option<(usize, u32)> {
    let mut offset = position.offset.next_multiple_of(FRAME_HEADER_LEN);
    while let Some(rest) = file.get(offset..)
        && let Some((header, body)) = rest.split_at_checked(FRAME_HEADER_LEN)
    {
        if let Some(header) = Header::decode(header, position.seed) {
            let frames_between =
                usize::try_from(header.number.wrapping_sub(position.number)).unwrap_or(usize::MAX);
            if frames_between <= offset / FRAME_HEADER_LEN && header.len <= body.len() {
                return Some((offset, header.number));
            }
        }
        offset += FRAME_HEADER_LEN;
    }
    None
}

struct Header {
    len: usize,
    number: u32,
    payload_crc: u32,
}

impl Header {
    /// Decodes a header. Returns `None` if the checksum is wrong or the payload is empty, since empty
    /// payloads are never written.
    fn decode(bytes: &[u8], seed: u32) -> Option<Self> {
        let (fields, crc) = bytes.split_at_checked(12)?;
        if u32::from_le_bytes(*crc.first_chunk()?) != header_crc(seed, fields) {
            return None;
        }
        let mut fields = fields.as_chunks().0.iter().copied();
        let mut field = || fields.next().map(u32::from_le_bytes);
        let len = field()?;
        let number = field()?;
        let payload_crc = field()?;
        (len > 0).then_some(Self { len: usize::try_from(len).ok()?, number, payload_crc })
    }
}

/// Whether `bytes`, which begin at `offset`, contain a sector of zeros. The first and last sector may be
/// partial.
fn has_zero_sector(mut bytes: &[u8], offset: usize) -> bool {
    let mut room = SECTOR_LEN - offset % SECTOR_LEN;
    // The first sector contains the header, which is not zero.
    let mut is_first = !offset.is_multiple_of(SECTOR_LEN);
    while !bytes.is_empty() {
        let (sector, rest) = bytes.split_at(room.min(bytes.len()));
        if !is_first && is_zero(sector) {
            return true;
        }
        room = SECTOR_LEN;
        is_first = false;
        bytes = rest;
    }
    false
}

/// Whether all bytes are zeros.
pub(super) fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}
