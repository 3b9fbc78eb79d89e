//! Lists, maps, structs and variants while they are serialized.

use serde::ser::{self, Error as _, Serialize};

use super::encoded::SerializeError;
use super::format::{RAW_VALUE, tag};
use super::keys;
use super::layout::{self, RECORD};
use super::serialize::Slot;
use super::writer::{Failure, Writer, Written};

/// Like [`RAW_VALUE`], for a `Number` if the program has the feature `arbitrary_precision`.
const RAW_NUMBER: &str = "$serde_json::private::Number";

/// Starts the object `{"variant": …}`.
#[inline(always)]
pub(super) fn open_variant(writer: &mut Writer<'_>, variant: &str) -> Result<usize, Failure> {
    let start = writer.open(RECORD)?;
    writer.buffer.text(variant.as_bytes());
    Ok(start)
}

/// An open list.
#[derive(Debug)]
pub(super) struct List<'a, 'b> {
    writer: &'a mut Writer<'b>,
    start: usize,
}

impl<'a, 'b> List<'a, 'b> {
    #[inline(always)]
    pub(super) fn open(writer: &'a mut Writer<'b>) -> Result<Self, Failure> {
        Ok(Self { start: writer.open(tag::LIST)?, writer })
    }
}

macro_rules! lists {
    ($($kind:ident: $method:ident),*) => {$(
        impl ser::$kind for List<'_, '_> {
            type Ok = ();
            type Error = Failure;

            #[inline(always)]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
                self.writer.check_len()?;
                value.serialize(Slot::<false>(self.writer))
            }

            #[inline(always)]
            fn end(self) -> Written {
                self.writer.close(self.start);
                Ok(())
            }
        }
    )*};
}

lists!(SerializeSeq: serialize_element, SerializeTuple: serialize_element, SerializeTupleStruct: serialize_field);

/// An open map.
#[derive(Debug)]
pub(super) struct Map<'a, 'b> {
    writer: &'a mut Writer<'b>,
    start: usize,
    /// Offset and rank of the last key.
    last_key: usize,
    last_rank: u64,
    /// Whether each key was greater than the one before it.
    is_sorted: bool,
}

impl<'a, 'b> Map<'a, 'b> {
    #[inline(always)]
    pub(super) fn open(writer: &'a mut Writer<'b>) -> Result<Self, Failure> {
        Ok(Self { start: writer.open(tag::OBJECT)?, writer, last_key: 0, last_rank: 0, is_sorted: true })
    }
}

impl ser::SerializeMap for Map<'_, '_> {
    type Ok = ();
    type Error = Failure;

    #[inline(always)]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Written {
        let start = self.writer.buffer.len();
        self.writer.check_len()?;
        self.writer.key_rank = 0;
        key.serialize(Slot::<true>(self.writer))?;
        let rank = match self.writer.key_rank {
            0 => self.writer.buffer.detached(|buffer| keys::normalize(buffer, start))?,
            rank => rank,
        };
        if rank <= self.last_rank && self.is_sorted {
            self.is_sorted =
                self.writer.buffer.detached(|buffer| keys::is_ascending(buffer, self.last_key, start));
        }
        (self.last_key, self.last_rank) = (start, rank);
        Ok(())
    }

    #[inline(always)]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        value.serialize(Slot::<false>(self.writer))
    }

    #[inline(always)]
    fn serialize_entry<K: Serialize + ?Sized, V: Serialize + ?Sized>(
        &mut self,
        key: &K,
        value: &V,
    ) -> Written {
        self.serialize_key(key)?;
        self.serialize_value(value)
    }

    #[inline(always)]
    fn end(self) -> Written {
        // This map may itself be a key, and must not pass for its own last key.
        self.writer.key_rank = 0;
        if !self.is_sorted {
            self.writer.buffer.detached(|buffer| keys::sort(buffer, self.start));
        }
        self.writer.close(self.start);
        Ok(())
    }
}

/// An open struct.
#[derive(Debug)]
pub(super) struct Record<'a, 'b> {
    writer: &'a mut Writer<'b>,
    start: usize,
    /// Hash of the names so far. The compiler computes it.
    shape: u64,
    /// Whether this is one of the structs of `serde_json` that stand for JSON text.
    is_json: bool,
}

impl<'a, 'b> Record<'a, 'b> {
    #[inline(always)]
    pub(super) fn open(writer: &'a mut Writer<'b>, name: &str) -> Result<Self, Failure> {
        let is_json = name == RAW_VALUE || name == RAW_NUMBER;
        let start = if is_json { writer.buffer.len() } else { writer.open(RECORD)? };
        Ok(Self { writer, start, shape: 0, is_json })
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn close(&mut self) -> Written {
        if self.is_json {
            return replace_json(self.writer, self.start);
        }
        self.writer.remove_repeated_fields(self.start, self.shape);
        self.writer.close(self.start);
        Ok(())
    }
}

impl ser::SerializeStruct for Record<'_, '_> {
    type Ok = ();
    type Error = Failure;

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Written {
        self.shape = hash(self.shape, name);
        self.writer.buffer.text(name.as_bytes());
        value.serialize(Slot::<false>(self.writer))
    }

    #[inline(always)]
    fn end(mut self) -> Written {
        self.close()
    }
}

/// Adds a name to a hash (FNV-1a). No UTF-8 contains the separator.
#[inline(always)]
fn hash(shape: u64, name: &str) -> u64 {
    let mut shape = shape ^ 0xff;
    for byte in name.bytes() {
        shape = shape.wrapping_mul(0x100_0000_01b3) ^ u64::from(byte);
    }
    shape.wrapping_mul(0x100_0000_01b3)
}

/// Replaces the entry at `start`, whose value is JSON text, with the value that the text stands for.
fn replace_json(writer: &mut Writer<'_>, start: usize) -> Written {
    let entry = writer.buffer.since(start).ok_or(SerializeError::TooLong)?.to_vec();
    writer.buffer.truncate(start);
    let (name, json) = (layout::text(&entry), layout::text(layout::after(&entry, layout::value_len(&entry))));
    if name == RAW_VALUE.as_bytes() {
        return serde_json::from_slice::<serde_json::Value>(json)
            .map_err(Failure::custom)?
            .serialize(Slot::<false>(writer));
    }
    let number = str::from_utf8(json).map_err(Failure::custom)?;
    match number.parse::<i128>() {
        Ok(int) => int.serialize(Slot::<false>(writer)),
        Err(_) => number.parse::<f64>().map_err(Failure::custom)?.serialize(Slot::<false>(writer)),
    }
}

/// An open list or struct inside the object that names its variant.
#[derive(Debug)]
pub(super) struct Variant<Content> {
    pub(super) start: usize,
    pub(super) content: Content,
}

impl ser::SerializeTupleVariant for Variant<List<'_, '_>> {
    type Ok = ();
    type Error = Failure;

    #[inline(always)]
    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        ser::SerializeSeq::serialize_element(&mut self.content, value)
    }

    #[inline(always)]
    fn end(self) -> Written {
        self.content.writer.close(self.content.start);
        self.content.writer.close(self.start);
        Ok(())
    }
}

impl ser::SerializeStructVariant for Variant<Record<'_, '_>> {
    type Ok = ();
    type Error = Failure;

    #[inline(always)]
    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Written {
        ser::SerializeStruct::serialize_field(&mut self.content, name, value)
    }

    #[inline(always)]
    fn end(mut self) -> Written {
        self.content.close()?;
        self.content.writer.close(self.start);
        Ok(())
    }
}
