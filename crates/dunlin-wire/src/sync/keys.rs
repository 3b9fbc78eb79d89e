//! Gives the keys of an object their one form and order, so that equal values have equal bytes.

use super::buffer::Buffer;
use super::encoded::SerializeError;
use super::format::{SMALL_INT_END, tag};
use super::layout::{self, Key, SHORT_INT, after};
use super::writer::Failure;

/// Turns the value at `start` into a key. Keys with the same text in JSON get the same bytes. Returns its [`rank`].
pub(super) fn normalize(buffer: &mut Buffer<'_>, start: usize) -> Result<u64, Failure> {
    let value = buffer.since(start).ok_or(SerializeError::TooLong)?;
    let text = text_of(value).ok_or(SerializeError::InvalidKey)?;
    buffer.truncate(start);
    let key = integer_of(text.as_bytes()).map_or(Key::Name(text.as_bytes()), Key::Integer);
    match key {
        Key::Integer(integer) => buffer.int(integer.cast_signed()),
        Key::Name(name) => buffer.text(name),
    }
    Ok(rank(key))
}

/// The text that `serde_json` writes for a value as a key, if it accepts the value.
fn text_of(value: &[u8]) -> Option<String> {
    match *value {
        [tag::FALSE] => Some("false".to_owned()),
        [tag::TRUE] => Some("true".to_owned()),
        [tag::INT | SHORT_INT, ..] => layout::int(value).map(|int| int.to_string()),
        [tag::UINT, ..] => Some(layout::operand(value).0.to_string()),
        [tag::F32, ref bytes @ ..] => float_text(f32::from_le_bytes(*bytes.first_chunk()?)),
        [tag::F64, ref bytes @ ..] => float_text(f64::from_le_bytes(*bytes.first_chunk()?)),
        [tag::TEXT, ..] => String::from_utf8(layout::text(value).to_vec()).ok(),
        _ => None,
    }
}

fn float_text(float: impl serde::Serialize) -> Option<String> {
    serde_json::to_string(&float).ok().filter(|text| text != "null")
}

/// The integer key that has exactly this decimal text.
#[inline(never)]
fn integer_of(text: &[u8]) -> Option<u64> {
    if !matches!(text, [b'0'] | [b'1'..=b'9', ..]) || text.len() > 16 {
        return None;
    }
    let add = |sum: u64, digit: &u8| digit.is_ascii_digit().then(|| sum * 10 + u64::from(digit - b'0'));
    text.iter().try_fold(0, add).filter(|integer| *integer < SMALL_INT_END)
}

/// The [`rank`] of a text as a key, or 0 if it has to become an integer.
#[inline(always)]
pub(super) fn rank_of_text(text: &[u8]) -> u64 {
    let is_integer = text.first().is_some_and(u8::is_ascii_digit) && integer_of(text).is_some();
    if is_integer { 0 } else { rank(Key::Name(text)) }
}

/// A number above 0 that orders keys, except names that start with the same eight bytes.
#[inline(always)]
pub(super) fn rank(key: Key<'_>) -> u64 {
    match key {
        Key::Integer(integer) => integer + 1,
        Key::Name(name) => {
            1 << 63 | name.first_chunk().map_or_else(|| padded(name), |start| u64::from_be_bytes(*start)) >> 1
        }
    }
}

#[inline(never)]
fn padded(name: &[u8]) -> u64 {
    name.iter().rev().fold(0, |word, byte| word >> 8 | u64::from(*byte) << 56)
}

/// Whether the key at offset `a` comes before the key at the later offset `b`.
pub(super) fn is_ascending(buffer: &Buffer<'_>, a: usize, b: usize) -> bool {
    buffer.since(a).is_some_and(|bytes| Key::of(bytes) < Key::of(after(bytes, b - a)))
}

/// Sorts the entries from `start` on. Of entries with the same key the last one stays, as when JSON is parsed.
pub(super) fn sort(buffer: &mut Buffer<'_>, start: usize) {
    let Some(content) = buffer.since(start).map(<[u8]>::to_vec) else { return };
    let mut entries: Vec<_> = layout::entries(&content).map(|entry| (rank(Key::of(entry)), entry)).collect();
    let order =
        |a: &(u64, &[u8]), b: &(u64, &[u8])| a.0.cmp(&b.0).then_with(|| Key::of(a.1).cmp(&Key::of(b.1)));
    entries.sort_by(order);
    buffer.truncate(start);
    for (_, entry) in entries.chunk_by(|a, b| order(a, b).is_eq()).filter_map(<[_]>::last) {
        buffer.append(entry);
    }
}

/// Whether the struct whose fields start at `start` has a name twice, such as an enum's tag and a field of the same name.
pub(super) fn has_repeated_field(buffer: &Buffer<'_>, start: usize) -> bool {
    let names: Vec<_> = layout::entries(buffer.since(start).unwrap_or_default()).map(layout::first).collect();
    names.iter().enumerate().any(|(index, name)| names.iter().take(index).any(|earlier| earlier == name))
}
