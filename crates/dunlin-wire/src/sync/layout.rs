//! The bytes inside an `Encoded`, and how to walk them. They never leave the process, so the layout can change at any time.
//!
//! - Scalars are as on the wire.
//! - A container is its tag, the length of its content in four bytes, and the content. So it is passed in one step.
//! - An entry is two values: the key, which is a text or a small integer that is not negative, and the value.
//! - The entries of an `OBJECT` are sorted by [`Key`]. Those of a [`RECORD`] are in the order of the struct's fields. No key occurs twice.
//!
//! Names are spelled each time: a constant costs the writer no more than a number would, and equal values have equal bytes without a shared table.

use super::format::{tag, unzigzag};
use crate::message::split_id;

/// Tag of a struct. On the wire it is an object.
pub(super) const RECORD: u8 = 10;

/// Length of a container's tag and length.
pub(super) const HEADER_LEN: usize = 5;

/// The key of an entry, in the order of maps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key<'a> {
    Integer(u64),
    Name(&'a [u8]),
}

impl<'a> Key<'a> {
    /// The key at the start of `bytes`.
    #[inline]
    pub(super) fn of(bytes: &'a [u8]) -> Self {
        match bytes {
            [tag::INT, ..] => Self::Integer(int(bytes).unsigned_abs()),
            _ => Self::Name(text(bytes)),
        }
    }
}

/// Length of the value at the start of `bytes`. At least 1, so that every walk ends.
#[inline]
pub(super) fn value_len(bytes: &[u8]) -> usize {
    match *bytes {
        [tag::TEXT, len @ ..0x80, ..] => 2 + usize::from(len),
        [tag::LIST | tag::OBJECT | RECORD, a, b, c, d, ..] => {
            HEADER_LEN + u32::from_le_bytes([a, b, c, d]) as usize
        }
        [tag::F32, ..] => 5,
        [tag::F64, ..] => 9,
        [tag::INT | tag::UINT, ..] => bytes.len() - operand(bytes).1.len(),
        [tag::TEXT, ..] => bytes.len() - operand(bytes).1.len() + text(bytes).len(),
        _ => 1,
    }
}

/// Length of the entry at the start of `bytes`.
#[inline]
pub(super) fn entry_len(bytes: &[u8]) -> usize {
    let key_len = value_len(bytes);
    key_len + value_len(after(bytes, key_len))
}

/// The value at the start of `bytes`.
#[inline]
pub(super) fn first(bytes: &[u8]) -> &[u8] {
    bytes.get(..value_len(bytes)).unwrap_or(bytes)
}

#[inline]
pub(super) fn after(bytes: &[u8], len: usize) -> &[u8] {
    bytes.get(len..).unwrap_or_default()
}

/// The children of a list, or keys and values of an object in turn.
pub(super) fn values(mut content: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let value = first(content);
        content = after(content, value.len());
        (!value.is_empty()).then_some(value)
    })
}

/// The entries of an object, each with key and value.
pub(super) fn entries(mut content: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || content.split_off(..entry_len(content)))
}

/// The uint behind a tag, and the bytes behind that.
#[inline]
pub(super) fn operand(value: &[u8]) -> (u64, &[u8]) {
    split_id(after(value, 1)).unwrap_or_default()
}

#[inline]
pub(super) fn int(value: &[u8]) -> i64 {
    unzigzag(operand(value).0)
}

#[inline]
pub(super) fn text(value: &[u8]) -> &[u8] {
    let (len, rest) = operand(value);
    usize::try_from(len).ok().and_then(|len| rest.get(..len)).unwrap_or_default()
}

/// Number of equal bytes at the start of both.
#[inline]
pub(super) fn common_len(a: &[u8], b: &[u8]) -> usize {
    let mut len = 0;
    for (a, b) in a.as_chunks::<16>().0.iter().zip(b.as_chunks::<16>().0) {
        let bits = u128::from_le_bytes(*a) ^ u128::from_le_bytes(*b);
        if bits != 0 {
            return len + bits.trailing_zeros() as usize / 8;
        }
        len += 16;
    }
    len + after(a, len).iter().zip(after(b, len)).take_while(|(a, b)| a == b).count()
}
