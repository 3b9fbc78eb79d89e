//! Canonicalizes the form and order of object keys, and the order of sets, so that equal values have equal
//! bytes.

use super::buffer::Buffer;
use super::encoded::SerializeError;
use super::format::{SMALL_INT_END, tag};
use super::json::Layout;
use super::layout::{self, Key, SHORT_INT, after};
use super::writer::Failure;

/// Turns the value at `start` into a key. Keys with the same text in JSON get the same bytes. Returns its
/// [`rank`].
#[inline(never)]
pub(super) fn normalize(buffer: &mut Buffer<'_>, start: usize) -> Result<u64, Failure> {
    let value = buffer.since(start).ok_or(SerializeError::TooLong)?;
    // Even most uncommon keys are already canonical, and need no copy.
    match (value, layout::int(value).map(i64::cast_unsigned)) {
        (_, Some(integer @ ..SMALL_INT_END)) => return Ok(rank(Key::Integer(integer))),
        ([tag::TEXT, ..], _) => {
            let Some(integer) = integer_of(layout::text(value)) else { return Ok(rank(Key::of(value))) };
            buffer.len = start;
            buffer.int(integer.cast_signed());
            return Ok(rank(Key::Integer(integer)));
        }
        _ => {}
    }

    let text = text_of(value).ok_or(SerializeError::InvalidKey)?;
    buffer.len = start;
    let key = integer_of(text.as_bytes()).map_or(Key::Name(text.as_bytes()), Key::Integer);
    match key {
        Key::Integer(integer) => buffer.int(integer.cast_signed()),
        Key::Name(name) => buffer.text(name),
    }
    Ok(rank(key))
}

/// The JSON of a key that is not a text. `null` is rejected, because `None` would have the same name as
/// `Some("null")`.
fn text_of(value: &[u8]) -> Option<String> {
    let text = serde_json::to_string(&Layout(value)).ok()?;
    if text == "null" { None } else { Some(text) }
}

/// The integer key that has exactly this decimal text.
fn integer_of(text: &[u8]) -> Option<u64> {
    if !matches!(text, [b'0'] | [b'1'..=b'9', ..]) || text.len() > 16 {
        return None;
    }

    let (head, words) = text.as_rchunks();
    let mut integer = 0;
    for digit in head {
        integer = integer * 10 + u64::from(char::from(*digit).to_digit(10)?);
    }
    for word in words {
        integer = integer * 100_000_000 + eight_digits(*word)?;
    }
    if integer < SMALL_INT_END { Some(integer) } else { None }
}

/// Parses eight decimal digits at once. Session IDs are common keys, and have fifteen or more.
fn eight_digits(text: [u8; 8]) -> Option<u64> {
    const BYTES: u64 = u64::from_ne_bytes([1; 8]);

    // A byte is below 10 if it's below 16, and stays there when 6 is added.
    let digits = u64::from_be_bytes(text) ^ (BYTES * u64::from(b'0'));
    if (digits | digits.wrapping_add(BYTES * 6)) & (BYTES * 0xf0) != 0 {
        return None;
    }

    // Each step joins neighboring numbers, in lanes of twice the width.
    let pairs = ((digits >> 8) * 10 + digits) & 0x00ff_00ff_00ff_00ff;
    let quads = ((pairs >> 16) * 100 + pairs) & 0x0000_ffff_0000_ffff;
    Some(((quads >> 32) * 10_000 + quads) & 0xffff_ffff)
}

/// The [`rank`] of the value at the start of `bytes`, if it is a common kind of key that needs no
/// [`normalize`].
#[inline(always)]
pub(super) fn rank_if_final(bytes: &[u8]) -> Option<u64> {
    // The high nibbles of eight ASCII digits. A few other characters match too.
    const HIGH_HALVES: u64 = u64::from_ne_bytes([0xf0; 8]);
    const DIGITS: u64 = u64::from_ne_bytes([b'0'; 8]);

    let start = u64::from_be_bytes(*bytes.get(2..)?.first_chunk()?);
    match *bytes {
        // A name that starts with a letter.
        [tag::TEXT, 8..0x80, b'A'..=u8::MAX, ..] => Some(rank_of_name(start)),
        [tag::TEXT, 8..0x80, ..] if start & HIGH_HALVES != DIGITS => Some(rank_of_name(start)),
        [tag::TEXT, len @ 1..8, ..] => {
            let used = !(u64::MAX >> (8 * len));
            let has_non_digit = (start ^ DIGITS) & HIGH_HALVES & used != 0;
            if has_non_digit { Some(rank_of_name(start & used)) } else { None }
        }
        [SHORT_INT, a, b, c, d @ ..0x80, ..] => {
            Some(rank(Key::Integer(u32::from_le_bytes([a, b, c, d]).into())))
        }
        _ => None,
    }
}

/// A nonzero sort key. Names that share their first eight bytes tie.
#[inline(always)]
pub(super) fn rank(key: Key<'_>) -> u64 {
    match key {
        Key::Integer(integer) => integer + 1,
        Key::Name(name) => {
            rank_of_name(name.first_chunk().map_or_else(|| padded(name), |start| u64::from_be_bytes(*start)))
        }
    }
}

/// `start` is the first eight bytes of a name, padded with zeros.
#[inline(always)]
const fn rank_of_name(start: u64) -> u64 {
    1 << 63 | start >> 1
}

#[inline(never)]
fn padded(name: &[u8]) -> u64 {
    name.iter().rev().fold(0, |word, byte| word >> 8 | u64::from(*byte) << 56)
}

/// Whether a map `is_sorted` so far, and its key at offset `a` comes before the key at the later offset `b`.
#[cold]
#[inline(never)]
pub(super) fn stays_sorted(buffer: &Buffer<'_>, is_sorted: bool, a: usize, b: usize) -> bool {
    is_sorted && buffer.since(a).is_some_and(|bytes| Key::of(bytes) < Key::of(after(bytes, b - a)))
}

/// Sorts the entries from `start` on. Fails if two of them have the same key.
pub(super) fn sort(buffer: &mut Buffer<'_>, start: usize) -> Result<(), Failure> {
    let content = buffer.since(start).ok_or(SerializeError::TooLong)?.to_vec();
    let mut entries: Vec<_> = layout::entries(&content).map(|entry| (rank(Key::of(entry)), entry)).collect();
    let order =
        |a: &(u64, &[u8]), b: &(u64, &[u8])| a.0.cmp(&b.0).then_with(|| Key::of(a.1).cmp(&Key::of(b.1)));
    entries.sort_by(order);
    buffer.len = start;
    for same_key in entries.chunk_by(|a, b| order(a, b).is_eq()) {
        match same_key {
            [(_, entry)] => buffer.append(entry),
            [(_, entry), ..] => return Err(repeated(entry)),
            [] => {}
        }
    }
    Ok(())
}

#[cold]
fn repeated(entry: &[u8]) -> Failure {
    let name = match Key::of(entry) {
        Key::Integer(integer) => integer.to_string(),
        Key::Name(name) => String::from_utf8_lossy(name).into_owned(),
    };
    SerializeError::RepeatedKey(name).into()
}

/// Whether `iterator` names the iterator of a hash set, whose order differs between equal sets.
///
/// serde presents a set as a list, so only its type shows the difference. The name is a constant, so
/// optimized builds eliminate this check.
#[inline(always)]
pub(super) fn is_of_hash_set(iterator: &str) -> bool {
    iterator.starts_with("std::collections::hash::set::") || iterator.starts_with("hashbrown::set::")
}

/// Sorts the elements from `start` on by their bytes.
#[inline(never)]
pub(super) fn sort_elements(buffer: &mut Buffer<'_>, start: usize) {
    let Some(content) = buffer.since(start).map(<[u8]>::to_vec) else { return };
    let mut elements: Vec<_> = layout::values(&content).collect();
    elements.sort_unstable();
    buffer.len = start;
    for element in elements {
        buffer.append(element);
    }
}

/// Fails if a struct has a duplicate field name, such as an enum's tag and a field of the same name.
pub(super) fn check_fields(fields: &[u8]) -> Result<(), Failure> {
    let mut names = Vec::new();
    for name in layout::entries(fields).map(layout::first) {
        if names.contains(&name) {
            return Err(repeated(name));
        }
        names.push(name);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_an_integer_only_if_it_is_that_integers_decimal_text() {
        for digits in [b"11258999068426230", b"99999999999999999"] {
            for (len, at) in (1..=digits.len()).flat_map(|len| (0..len).map(move |at| (len, at))) {
                for byte in 0..=u8::MAX {
                    let mut text = digits[..len].to_vec();
                    text[at] = byte;

                    let parsed = String::from_utf8_lossy(&text).parse::<u64>().ok();
                    let expected =
                        parsed.filter(|int| *int < SMALL_INT_END && int.to_string().as_bytes() == text);
                    assert_eq!(integer_of(&text), expected, "{text:?}");
                }
            }
        }
    }
}
