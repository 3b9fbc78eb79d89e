//! Writes the bytes that `layout` describes: scalars, containers, and keys in their one form and order. `serialize` drives it.

use std::fmt::Display;

use super::encoded::SerializeError;
use super::format::{SMALL_INT_END, short_uint, tag, zigzag};
use super::layout::{self, HEADER_LEN, Key, after};
use super::limits::{DEPTH_MAX, ENCODED_LEN_MAX};
use crate::append::append_front;
use crate::message::append_id;

/// A boxed error, so that the result of each field fits in a register.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(super) struct Failure(pub(super) Box<SerializeError>);

impl From<SerializeError> for Failure {
    #[cold]
    fn from(error: SerializeError) -> Self {
        Self(Box::new(error))
    }
}

impl serde::ser::Error for Failure {
    fn custom<T: Display>(message: T) -> Self {
        SerializeError::Custom(message.to_string()).into()
    }
}

/// The bytes of a value while it is serialized.
#[derive(Debug)]
pub(super) struct Writer {
    bytes: Vec<u8>,
    /// Number of open containers.
    depth: usize,
    /// Whether the value being written is the key of a map.
    pub(super) is_in_key: bool,
    /// Hashes of lists of fields that have no name twice, so that each kind of struct is checked once.
    checked_shapes: [u64; 16],
}

impl Writer {
    pub(super) fn new(expected_len: usize) -> Self {
        let bytes = Vec::with_capacity(expected_len + expected_len / 16 + 64);
        Self { bytes, depth: 0, is_in_key: false, checked_shapes: [0; 16] }
    }

    pub(super) fn finish(mut self) -> Result<Vec<u8>, Failure> {
        self.reserve(0)?;
        // Rooms count the memory of their bases by length.
        self.bytes.shrink_to(self.len() + self.len() / 8 + 128);
        Ok(self.bytes)
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Checks that `len` more bytes are within the limit.
    #[inline]
    pub(super) fn reserve(&self, len: usize) -> Result<(), Failure> {
        if self.len() + len > ENCODED_LEN_MAX { Err(SerializeError::TooLong.into()) } else { Ok(()) }
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self, bytes: [u8; N]) {
        self.bytes.extend_from_slice(&bytes);
    }

    #[inline]
    pub(super) fn tagged_uint(&mut self, tag: u8, uint: u64) {
        if let Some(([low, high], len)) = short_uint(uint) {
            append_front(&[tag, low, high, 0], 1 + len, &mut self.bytes);
        } else {
            self.bytes.push(tag);
            append_id(uint, &mut self.bytes);
        }
    }

    #[inline]
    pub(super) fn int(&mut self, int: i64) {
        self.tagged_uint(tag::INT, zigzag(int));
    }

    #[inline]
    pub(super) fn text(&mut self, text: &str) -> Result<(), Failure> {
        self.reserve(text.len())?;
        self.name(text);
        Ok(())
    }

    /// Writes a text of the program, which needs no check of its length.
    #[inline]
    pub(super) fn name(&mut self, name: &str) {
        self.tagged_uint(tag::TEXT, name.len() as u64);
        self.bytes.extend_from_slice(name.as_bytes());
    }

    /// Starts a container, and returns the offset of its content.
    #[inline]
    pub(super) fn open(&mut self, tag: u8) -> Result<usize, Failure> {
        if self.depth == DEPTH_MAX {
            return Err(SerializeError::TooDeep.into());
        }
        self.reserve(HEADER_LEN)?;
        self.depth += 1;
        self.array([tag, 0, 0, 0, 0]);
        Ok(self.len())
    }

    /// Ends the container whose content starts at `start`.
    #[inline]
    pub(super) fn close(&mut self, start: usize) {
        self.depth -= 1;
        let len = u32::try_from(self.len() - start).unwrap_or(u32::MAX);
        if let Some(field) = self.bytes.get_mut(..start).and_then(<[u8]>::last_chunk_mut) {
            *field = len.to_le_bytes();
        }
    }

    /// Removes and returns the bytes from `start` on.
    pub(super) fn take(&mut self, start: usize) -> Vec<u8> {
        self.bytes.split_off(start)
    }

    /// Turns the value at `start` into a key. Keys with the same text in JSON get the same bytes.
    #[inline]
    pub(super) fn end_key(&mut self, start: usize) -> Result<(), Failure> {
        let value = after(&self.bytes, start);
        let is_key = match value {
            [tag::TEXT, ..] => integer_of(layout::text(value)).is_none(),
            [tag::INT, ..] => layout::int(value).cast_unsigned() < SMALL_INT_END,
            _ => false,
        };
        if is_key { Ok(()) } else { self.rewrite_key(start) }
    }

    fn rewrite_key(&mut self, start: usize) -> Result<(), Failure> {
        let text = key_text(after(&self.bytes, start)).ok_or(SerializeError::InvalidKey)?;
        self.bytes.truncate(start);
        match integer_of(text.as_bytes()) {
            Some(integer) => self.int(integer.cast_signed()),
            None => self.name(&text),
        }
        Ok(())
    }

    /// Whether the key at offset `a` comes before the key at offset `b`.
    #[inline]
    pub(super) fn is_ascending(&self, a: usize, b: usize) -> bool {
        Key::of(after(&self.bytes, a)) < Key::of(after(&self.bytes, b))
    }

    /// Sorts the entries from `start` on. Of entries with the same key the last one stays, as when JSON is parsed.
    pub(super) fn sort(&mut self, start: usize) {
        let content = self.take(start);
        let mut entries: Vec<_> = layout::entries(&content).map(|entry| (Key::of(entry), entry)).collect();
        entries.sort_by_key(|(key, _)| *key);
        for (_, entry) in entries.chunk_by(|a, b| a.0 == b.0).filter_map(<[_]>::last) {
            self.bytes.extend_from_slice(entry);
        }
    }

    /// Removes repeated fields of the struct at `start`, such as an enum's tag and a field of the same name. `shape` is a hash of its names.
    #[inline]
    pub(super) fn remove_repeated_fields(&mut self, start: usize, shape: u64) {
        let slot = (shape >> 60) as usize;
        if self.checked_shapes.get(slot) != Some(&shape) {
            self.check_shape(start, shape, slot);
        }
    }

    fn check_shape(&mut self, start: usize, shape: u64, slot: usize) {
        let names = || layout::entries(after(&self.bytes, start)).map(layout::first);
        if names().enumerate().any(|(index, name)| names().take(index).any(|earlier| earlier == name)) {
            self.sort(start);
        } else if let Some(checked) = self.checked_shapes.get_mut(slot) {
            *checked = shape;
        }
    }
}

/// The text that `serde_json` writes for a value as a key, if it accepts the value.
fn key_text(value: &[u8]) -> Option<String> {
    match *value {
        [tag::FALSE] => Some("false".to_owned()),
        [tag::TRUE] => Some("true".to_owned()),
        [tag::INT, ..] => Some(layout::int(value).to_string()),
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
#[inline]
fn integer_of(text: &[u8]) -> Option<u64> {
    if !matches!(text, [b'0'] | [b'1'..=b'9', ..]) || text.len() > 16 {
        return None;
    }
    let add = |sum: u64, digit: &u8| digit.is_ascii_digit().then(|| sum * 10 + u64::from(digit - b'0'));
    text.iter().try_fold(0, add).filter(|integer| *integer < SMALL_INT_END)
}
