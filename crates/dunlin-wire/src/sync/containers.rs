//! Serializers for lists, maps, structs and variants.

use serde::ser::{self, Error as _, Serialize, SerializeMap as _, Serializer as _};

use super::buffer::Buffer;
use super::encoded::SerializeError;
use super::format::RAW_VALUE;
use super::keys;
use super::layout::{self, RECORD};
use super::serialize::Slot;
use super::writer::{Failure, Writer, Written};

/// Like [`RAW_VALUE`], for a `Number` when the `arbitrary_precision` feature is enabled.
const RAW_NUMBER: &str = "$serde_json::private::Number";

/// An open list.
#[derive(Debug)]
pub(super) struct List<'a>(pub(super) Writer<'a>);

macro_rules! lists {
    ($($kind:ident: $method:ident),*) => {$(
        impl ser::$kind for List<'_> {
            type Ok = usize;
            type Error = Failure;

            #[inline(always)]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Failure> {
                self.0.check_len()?;
                self.0.child::<false>(value)
            }

            #[inline(always)]
            fn end(mut self) -> Written {
                Ok(self.0.close())
            }
        }
    )*};
}

lists!(SerializeSeq: serialize_element, SerializeTuple: serialize_element, SerializeTupleStruct: serialize_field);

/// An open map.
#[derive(Debug)]
pub(super) struct Map<'a> {
    writer: Writer<'a>,
    /// Offset and rank of the last key.
    last_key: usize,
    last_rank: u64,
    /// Whether each key was greater than the one before it.
    is_sorted: bool,
}

impl<'a> Map<'a> {
    #[inline(always)]
    pub(super) const fn new(writer: Writer<'a>) -> Self {
        Self { writer, last_key: 0, last_rank: 0, is_sorted: true }
    }
}

impl ser::SerializeMap for Map<'_> {
    type Ok = usize;
    type Error = Failure;

    #[inline(always)]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Failure> {
        let start = self.writer.buffer.len;
        self.writer.check_len()?;
        self.writer.child::<true>(key)?;
        let rank = match keys::rank_if_final(self.writer.buffer.window(start)) {
            Some(rank) => rank,
            None => self.writer.buffer.detached(|buffer| keys::normalize(buffer, start))?,
        };
        if rank <= self.last_rank {
            let last_key = self.last_key;
            let is_sorted = self.is_sorted;
            self.is_sorted =
                self.writer.buffer.detached(|buffer| keys::stays_sorted(buffer, is_sorted, last_key, start));
        }
        self.last_key = start;
        self.last_rank = rank;
        Ok(())
    }

    #[inline(always)]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Failure> {
        self.writer.child::<false>(value)
    }

    #[inline(always)]
    fn serialize_entry<K: Serialize + ?Sized, V: Serialize + ?Sized>(
        &mut self,
        key: &K,
        value: &V,
    ) -> Result<(), Failure> {
        self.serialize_key(key)?;
        self.serialize_value(value)
    }

    #[inline(always)]
    fn end(mut self) -> Written {
        if !self.is_sorted {
            let start = self.writer.start;
            self.writer.buffer.detached(|buffer| keys::sort(buffer, start))?;
        }
        Ok(self.writer.close())
    }
}

/// Writes whole maps, so that the compiler inlines the values' `Serialize` into the loop. That saves 10% of a
/// round's time.
///
/// The compiler inlines a large function if it has a single caller in the same codegen unit. A trait method
/// lands in its type's unit, as `Serialize` does, and the slot's type gives each key type its own copy of
/// `Serialize`. Don't use the iterator's type for this: its closures can depend on the slot's type, so
/// instantiation would never terminate for a tree.
pub(super) trait MapValue: Serialize + Sized {
    #[inline(never)]
    fn write_map<K: Serialize>(entries: impl Iterator<Item = (K, Self)>, slot: Slot<'_, false>) -> Written {
        let mut map = slot.serialize_map(None)?;
        for (key, value) in entries {
            map.serialize_key(&key)?;
            let Writer { buffer, depth, .. } = &mut map.writer;
            buffer.len = value.serialize(Slot::<false, K>::new(buffer.bytes, buffer.len, *depth))?;
        }
        map.end()
    }
}

impl<V: Serialize> MapValue for V {}

/// An open struct.
#[derive(Debug)]
pub(super) struct Record<'a> {
    writer: Writer<'a>,
    /// The hash of the names so far, computed at compile time.
    shape: u64,
    /// Whether this is one of `serde_json`'s wrapper structs for raw JSON.
    is_json: bool,
}

impl<'a> Record<'a> {
    #[inline(always)]
    pub(super) fn open(buffer: Buffer<'a>, depth: u8, name: &str) -> Result<Self, Failure> {
        let is_json = name == RAW_VALUE || name == RAW_NUMBER;
        let writer = if is_json {
            Writer { start: buffer.len, buffer, depth }
        } else {
            Writer::open(buffer, depth, RECORD)?
        };
        Ok(Self { writer, shape: 0, is_json })
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn close(&mut self) -> Written {
        if self.is_json { replace_json(&mut self.writer) } else { self.writer.close_record(self.shape) }
    }
}

impl ser::SerializeStruct for Record<'_> {
    type Ok = usize;
    type Error = Failure;

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        name: &'static str,
        value: &T,
    ) -> Result<(), Failure> {
        self.shape = hash(self.shape, name);
        self.writer.buffer.name(name);
        self.writer.child::<false>(value)
    }

    #[inline(always)]
    fn end(mut self) -> Written {
        self.close()
    }
}

/// Adds a name to an FNV-1a hash. The separator never occurs in UTF-8.
#[inline(always)]
fn hash(shape: u64, name: &str) -> u64 {
    let mut shape = shape ^ 0xff;
    for byte in name.bytes() {
        shape = shape.wrapping_mul(0x100_0000_01b3) ^ u64::from(byte);
    }
    shape.wrapping_mul(0x100_0000_01b3)
}

/// Replaces the writer's only entry, which holds raw JSON, with the parsed value.
fn replace_json(writer: &mut Writer<'_>) -> Written {
    let entry = writer.buffer.since(writer.start).ok_or(SerializeError::TooLong)?.to_vec();
    let slot = Slot::<false>::new(writer.buffer.bytes, writer.start, writer.depth);
    let name = layout::text(&entry);
    let json = layout::text(layout::after(&entry, layout::value_len(&entry)));
    if name == RAW_VALUE.as_bytes() {
        return serde_json::from_slice::<serde_json::Value>(json).map_err(Failure::custom)?.serialize(slot);
    }
    let number = str::from_utf8(json).map_err(Failure::custom)?;
    match number.parse::<i128>() {
        Ok(int) => int.serialize(slot),
        Err(_) => number.parse::<f64>().map_err(Failure::custom)?.serialize(slot),
    }
}

/// An open list or struct inside the object that names its variant.
#[derive(Debug)]
pub(super) struct Variant<Content> {
    pub(super) start: usize,
    pub(super) content: Content,
}

impl ser::SerializeTupleVariant for Variant<List<'_>> {
    type Ok = usize;
    type Error = Failure;

    #[inline(always)]
    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Failure> {
        ser::SerializeSeq::serialize_element(&mut self.content, value)
    }

    #[inline(always)]
    fn end(mut self) -> Written {
        self.content.0.close();
        Ok(self.content.0.buffer.close(self.start))
    }
}

impl ser::SerializeStructVariant for Variant<Record<'_>> {
    type Ok = usize;
    type Error = Failure;

    #[inline(always)]
    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        name: &'static str,
        value: &T,
    ) -> Result<(), Failure> {
        ser::SerializeStruct::serialize_field(&mut self.content, name, value)
    }

    #[inline(always)]
    fn end(mut self) -> Written {
        self.content.writer.buffer.len = self.content.close()?;
        Ok(self.content.writer.buffer.close(self.start))
    }
}
