//! The bytes inside an `Encoded`, and how to walk them. They never leave the process, so the layout can
//! change at any time.
//!
//! - Scalars are as on the wire, except a [`SHORT_INT`].
//! - A container is its tag, a four-byte content length, and the content, so it can be skipped in one step.
//! - An entry is two values: the key, which is a string or a small non-negative integer, and the value.
//! - The entries of an `OBJECT` are sorted by [`Key`]. Those of a [`RECORD`] are in the order of the struct's
//!   fields. No key occurs twice.
//!
//! Names are always written in full: a constant costs the writer no more than an index would, and equal
//! values have equal bytes without a shared table.

use std::ops::Range;

use super::format::{tag, unzigzag};
use crate::message::split_id;

/// Tag of a struct. On the wire it is an object.
pub(super) const RECORD: u8 = 10;

/// The tag of a four-byte integer in [`SHORT_INTS`]. A fixed length is faster to write and skip than a uint.
pub(super) const SHORT_INT: u8 = 11;

/// The integers that have at most four bytes on the wire.
pub(super) const SHORT_INTS: Range<i64> = -(1 << 27)..1 << 27;

/// Length of a tag and four bytes: the start of a container, or a whole `F32` or [`SHORT_INT`].
pub(super) const HEADER_LEN: usize = 5;

/// The length of a 64-bit float, with its tag.
pub(super) const F64_LEN: usize = 1 + size_of::<f64>();

/// An entry's key, ordered as in maps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key<'a> {
    Integer(u64),
    Name(&'a [u8]),
}

impl<'a> Key<'a> {
    /// The key at the start of `bytes`.
    #[inline(always)]
    pub(super) fn of(bytes: &'a [u8]) -> Self {
        int(bytes).map_or_else(|| Self::Name(text(bytes)), |integer| Self::Integer(integer.unsigned_abs()))
    }
}

#[cfg(test)]
thread_local! {
    /// The values that this thread has passed, the blocks that it has compared, and similar small steps.
    pub(super) static STEP_COUNT: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Lets this crate's tests bound the work of a diff. Other builds count nothing.
#[inline(always)]
#[cfg_attr(not(test), expect(unused_variables, reason = "only tests count"))]
pub(super) fn count_steps(count: usize) {
    #[cfg(test)]
    STEP_COUNT.set(STEP_COUNT.get() + count);
}

#[inline(always)]
pub(super) const fn is_container(value: &[u8]) -> bool {
    matches!(value, [tag::LIST | tag::OBJECT | RECORD, ..])
}

/// The tag at `offset`, and the four bytes after it.
#[inline(always)]
pub(super) fn head(bytes: &[u8], offset: usize) -> Option<(u8, u32)> {
    count_steps(1);
    let (tag, word) = bytes.get(offset..)?.first_chunk::<HEADER_LEN>()?.split_first()?;
    Some((*tag, u32::from_le_bytes(*word.first_chunk()?)))
}

/// The end of the value at `offset`. It is always greater than `offset`, so every traversal terminates.
#[inline(always)]
pub(super) fn value_end(bytes: &[u8], offset: usize) -> usize {
    offset + head(bytes, offset).and_then(common_value_len).unwrap_or_else(|| other_len(after(bytes, offset)))
}

/// Returns the count of the values from `start` on that end by `end`, and the offset after them.
#[inline(always)]
pub(super) fn values_within(bytes: &[u8], mut start: usize, end: usize) -> (u64, usize) {
    /// The numbers that one branch passes in a grid.
    const GROUP: usize = 8;

    let mut count = 0;
    while let Some(group) = bytes.get(start..end).and_then(<[u8]>::first_chunk::<{ GROUP * HEADER_LEN }>)
        && group[0] == SHORT_INT
        && group.iter().step_by(HEADER_LEN).fold(0, |bits, tag| bits | (tag ^ SHORT_INT)) == 0
    {
        count_steps(1);
        (count, start) = (count + GROUP as u64, start + group.len());
    }

    let mut next = value_end(bytes, start);
    while next <= end {
        (count, start) = (count + 1, next);
        next = value_end(bytes, start);
    }
    (count, start)
}

/// Ends of the key and of the value of the entry at `offset`.
#[inline(always)]
pub(super) fn entry_ends(bytes: &[u8], offset: usize) -> (usize, usize) {
    if let Some((key_len, head)) = common_entry(bytes, offset)
        && let Some(len) = common_value_len(head)
    {
        return (offset + key_len, offset + key_len + len);
    }
    other_entry_ends(bytes, offset)
}

/// Length of the key and [`head`] of the value of the entry at `offset`, for the common kinds of keys.
#[inline(always)]
fn common_entry(bytes: &[u8], offset: usize) -> Option<(usize, (u8, u32))> {
    // One bounds check covers a short key and the head of its value.
    const NAME_LEN_MAX: u8 = 63;
    const WINDOW: usize = 2 + NAME_LEN_MAX as usize + HEADER_LEN;
    if offset > bytes.len().checked_sub(WINDOW)? {
        return None;
    }
    let window = bytes.get(offset..)?.first_chunk::<WINDOW>()?;
    let key_len = match *window {
        [tag::TEXT, len @ ..=NAME_LEN_MAX, ..] => 2 + usize::from(len),
        [SHORT_INT, ..] => HEADER_LEN,
        _ => return None,
    };
    Some((key_len, head(window, key_len)?))
}

#[inline(never)]
fn other_entry_ends(bytes: &[u8], offset: usize) -> (usize, usize) {
    let key_end = value_end(bytes, offset);
    (key_end, value_end(bytes, key_end))
}

/// Length of a value by its [`head`], for the common kinds.
#[inline(always)]
const fn common_value_len((kind, word): (u8, u32)) -> Option<usize> {
    if matches!(kind, tag::LIST | tag::OBJECT | RECORD) {
        Some(HEADER_LEN + word as usize)
    } else if kind == tag::F32 || kind == SHORT_INT {
        Some(HEADER_LEN)
    } else if kind == tag::TEXT && word & 0x80 == 0 {
        Some(2 + (word & 0x7f) as usize)
    } else if kind == tag::F64 {
        Some(F64_LEN)
    } else {
        None
    }
}

#[inline(always)]
pub(super) fn value_len(bytes: &[u8]) -> usize {
    value_end(bytes, 0)
}

#[inline(never)]
fn other_len(bytes: &[u8]) -> usize {
    match *bytes {
        [tag::INT | tag::UINT, ..] => bytes.len() - operand(bytes).1.len(),
        [tag::TEXT, ..] => bytes.len() - operand(bytes).1.len() + text(bytes).len(),
        _ => 1,
    }
}

/// Length of the entry at the start of `bytes`.
#[inline(always)]
pub(super) fn entry_len(bytes: &[u8]) -> usize {
    entry_ends(bytes, 0).1
}

/// The value at the start of `bytes`.
#[inline(always)]
pub(super) fn first(bytes: &[u8]) -> &[u8] {
    bytes.get(..value_len(bytes)).unwrap_or(bytes)
}

#[inline(always)]
pub(super) fn after(bytes: &[u8], len: usize) -> &[u8] {
    bytes.get(len..).unwrap_or_default()
}

/// The elements of a list.
pub(super) fn values(mut content: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let value = first(content);
        content = after(content, value.len());
        if value.is_empty() { None } else { Some(value) }
    })
}

/// The entries of an object, each with key and value.
pub(super) fn entries(mut content: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || content.split_off(..entry_len(content)))
}

/// The uint after a tag, and the remaining bytes.
#[inline(always)]
pub(super) fn operand(value: &[u8]) -> (u64, &[u8]) {
    split_id(after(value, 1)).unwrap_or_default()
}

/// The integer at the start of `bytes`, if it fits in an `i64`.
#[inline(always)]
pub(super) fn int(bytes: &[u8]) -> Option<i64> {
    match *bytes {
        [SHORT_INT, a, b, c, d, ..] => Some(i32::from_le_bytes([a, b, c, d]).into()),
        [tag::INT, ..] => Some(unzigzag(operand(bytes).0)),
        _ => None,
    }
}

#[inline(always)]
pub(super) fn text(value: &[u8]) -> &[u8] {
    let (len, rest) = operand(value);
    usize::try_from(len).ok().and_then(|len| rest.get(..len)).unwrap_or_default()
}

/// The length of the common prefix.
#[inline(always)]
pub(super) fn common_len(a: &[u8], b: &[u8]) -> usize {
    // Fields that change together are often adjacent.
    match (a.first_chunk(), b.first_chunk()) {
        (Some(a), Some(b)) if a != b => equal_bytes(*a, *b),
        _ => long_common_len(a, b),
    }
}

#[inline(never)]
fn long_common_len(a: &[u8], b: &[u8]) -> usize {
    // The compiler compares such blocks with vector instructions.
    const BLOCK: usize = 64;
    let mut len = 0;
    for (a, b) in a.as_chunks::<BLOCK>().0.iter().zip(b.as_chunks::<BLOCK>().0) {
        if a.iter().zip(b).fold(0, |bits, (a, b)| bits | (a ^ b)) != 0 {
            break;
        }
        len += BLOCK;
        count_steps(1);
    }

    let a = after(a, len);
    let b = after(b, len);
    if let (Some(a), Some(b)) = (a.first_chunk::<BLOCK>(), b.first_chunk::<BLOCK>()) {
        // This binary search is branchless, because its branches would be unpredictable.
        let start = pass_if_equal::<32>(a, b, 0);
        let start = pass_if_equal::<16>(a, b, start);
        let start = pass_if_equal::<8>(a, b, start);
        let word = |bytes: &[u8]| after(bytes, start).first_chunk().copied().unwrap_or_default();
        return len + start + equal_bytes(word(a), word(b));
    }

    let words = 8 * a.as_chunks::<8>().0.iter().zip(b.as_chunks::<8>().0).take_while(|(a, b)| a == b).count();
    len + words + after(a, words).iter().zip(after(b, words)).take_while(|(a, b)| a == b).count()
}

#[inline(always)]
fn pass_if_equal<const LEN: usize>(a: &[u8], b: &[u8], start: usize) -> usize {
    start + LEN * usize::from(after(a, start).first_chunk::<LEN>() == after(b, start).first_chunk::<LEN>())
}

/// Like [`common_len`], for a word.
#[inline(always)]
pub(super) const fn equal_bytes(a: [u8; 8], b: [u8; 8]) -> usize {
    (u64::from_le_bytes(a) ^ u64::from_le_bytes(b)).trailing_zeros() as usize / 8
}
