//! The serde serializer. It gives each type of serde's data model the shape that `serde_json` gives it.

use serde::ser::{self, Error as _, Serialize};

use super::format::{RAW_VALUE, tag};
use super::layout::{self, RECORD};
use super::writer::{Failure, Writer};

/// Like [`RAW_VALUE`], for a `Number` if the program has the feature `arbitrary_precision`.
const RAW_NUMBER: &str = "$serde_json::private::Number";

type Written = Result<(), Failure>;

macro_rules! narrow_ints {
    ($($method:ident: $int:ty),*) => {$(
        #[inline]
        fn $method(self, int: $int) -> Written {
            self.int(int.into());
            Ok(())
        }
    )*};
}

impl<'a> ser::Serializer for &'a mut Writer {
    type Ok = ();
    type Error = Failure;
    type SerializeSeq = List<'a>;
    type SerializeTuple = List<'a>;
    type SerializeTupleStruct = List<'a>;
    type SerializeTupleVariant = Variant<List<'a>>;
    type SerializeMap = Map<'a>;
    type SerializeStruct = Record<'a>;
    type SerializeStructVariant = Variant<Record<'a>>;

    narrow_ints!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64);
    narrow_ints!(serialize_u8: u8, serialize_u16: u16, serialize_u32: u32);

    #[inline]
    fn serialize_u64(self, uint: u64) -> Written {
        match i64::try_from(uint) {
            Ok(int) => self.int(int),
            Err(_) => self.tagged_uint(tag::UINT, uint),
        }
        Ok(())
    }

    /// Beyond 64 bits a value becomes the float that a JSON parser reads, while a key keeps its digits.
    fn serialize_i128(self, int: i128) -> Written {
        match (u128::try_from(int), i64::try_from(int)) {
            (Ok(uint), _) => self.serialize_u128(uint),
            (_, Ok(int)) => self.serialize_i64(int),
            _ if self.is_in_key => self.collect_str(&int),
            _ => self.serialize_f64(int as f64),
        }
    }

    fn serialize_u128(self, uint: u128) -> Written {
        match u64::try_from(uint) {
            Ok(uint) => self.serialize_u64(uint),
            Err(_) if self.is_in_key => self.collect_str(&uint),
            Err(_) => self.serialize_f64(uint as f64),
        }
    }

    #[inline]
    fn serialize_bool(self, is_true: bool) -> Written {
        self.array([if is_true { tag::TRUE } else { tag::FALSE }]);
        Ok(())
    }

    #[inline]
    fn serialize_f32(self, float: f32) -> Written {
        let [a, b, c, d] = float.to_le_bytes();
        self.array([tag::F32, a, b, c, d]);
        Ok(())
    }

    #[inline]
    fn serialize_f64(self, float: f64) -> Written {
        let [a, b, c, d, e, f, g, h] = float.to_le_bytes();
        self.array([tag::F64, a, b, c, d, e, f, g, h]);
        Ok(())
    }

    fn serialize_char(self, character: char) -> Written {
        self.text(character.encode_utf8(&mut [0; 4]))
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Written {
        self.text(text)
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Written {
        self.collect_seq(bytes)
    }

    #[inline]
    fn serialize_none(self) -> Written {
        self.serialize_unit()
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        value.serialize(self)
    }

    #[inline]
    fn serialize_unit(self) -> Written {
        self.array([tag::NULL]);
        Ok(())
    }

    #[inline]
    fn serialize_unit_struct(self, _: &'static str) -> Written {
        self.serialize_unit()
    }

    #[inline]
    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Written {
        self.name(variant);
        Ok(())
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Written {
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Written {
        let start = open_variant(self, variant)?;
        value.serialize(&mut *self)?;
        self.close(start);
        Ok(())
    }

    #[inline]
    fn serialize_seq(self, _: Option<usize>) -> Result<List<'a>, Failure> {
        Ok(List { start: self.open(tag::LIST)?, writer: self })
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<List<'a>, Failure> {
        self.serialize_seq(None)
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<List<'a>, Failure> {
        self.serialize_seq(None)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Variant<List<'a>>, Failure> {
        Ok(Variant { start: open_variant(self, variant)?, content: self.serialize_seq(None)? })
    }

    #[inline]
    fn serialize_map(self, _: Option<usize>) -> Result<Map<'a>, Failure> {
        Ok(Map { start: self.open(tag::OBJECT)?, writer: self, last_key: None, is_sorted: true })
    }

    #[inline]
    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Record<'a>, Failure> {
        let is_json = name == RAW_VALUE || name == RAW_NUMBER;
        let start = if is_json { self.len() } else { self.open(RECORD)? };
        Ok(Record { writer: self, start, shape: 0, is_json })
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Variant<Record<'a>>, Failure> {
        Ok(Variant { start: open_variant(self, variant)?, content: self.serialize_struct(name, len)? })
    }
}

/// Starts the object `{"variant": …}`.
#[inline]
fn open_variant(writer: &mut Writer, variant: &str) -> Result<usize, Failure> {
    let start = writer.open(RECORD)?;
    writer.name(variant);
    Ok(start)
}

/// An open list.
#[derive(Debug)]
pub(super) struct List<'a> {
    writer: &'a mut Writer,
    start: usize,
}

macro_rules! lists {
    ($($kind:ident: $method:ident),*) => {$(
        impl ser::$kind for List<'_> {
            type Ok = ();
            type Error = Failure;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
                self.writer.reserve(1)?;
                value.serialize(&mut *self.writer)
            }

            #[inline]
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
pub(super) struct Map<'a> {
    writer: &'a mut Writer,
    start: usize,
    /// Offset of the last key.
    last_key: Option<usize>,
    /// Whether each key was greater than the one before it.
    is_sorted: bool,
}

impl ser::SerializeMap for Map<'_> {
    type Ok = ();
    type Error = Failure;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Written {
        self.writer.reserve(1)?;
        let start = self.writer.len();
        self.writer.is_in_key = true;
        key.serialize(&mut *self.writer)?;
        self.writer.is_in_key = false;
        self.writer.end_key(start)?;
        if let Some(previous) = self.last_key.replace(start) {
            self.is_sorted = self.is_sorted && self.writer.is_ascending(previous, start);
        }
        Ok(())
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        value.serialize(&mut *self.writer)
    }

    #[inline]
    fn end(self) -> Written {
        if !self.is_sorted {
            self.writer.sort(self.start);
        }
        self.writer.close(self.start);
        Ok(())
    }
}

/// An open struct.
#[derive(Debug)]
pub(super) struct Record<'a> {
    writer: &'a mut Writer,
    start: usize,
    /// Hash of the addresses and lengths of the names so far.
    shape: u64,
    /// Whether this is one of the structs of `serde_json` that stand for JSON text.
    is_json: bool,
}

impl Record<'_> {
    #[inline]
    fn close(&mut self) -> Written {
        if self.is_json {
            return replace_json(self.writer, self.start);
        }
        self.writer.remove_repeated_fields(self.start, self.shape);
        self.writer.close(self.start);
        Ok(())
    }
}

impl ser::SerializeStruct for Record<'_> {
    type Ok = ();
    type Error = Failure;

    #[inline]
    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Written {
        let id = name.as_ptr().addr() as u64 ^ (name.len() as u64) << 48;
        self.shape = (self.shape.rotate_left(26) ^ id).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.writer.name(name);
        value.serialize(&mut *self.writer)
    }

    #[inline]
    fn end(mut self) -> Written {
        self.close()
    }
}

/// Replaces the entry at `start`, whose value is JSON text, with the value that the text stands for.
fn replace_json(writer: &mut Writer, start: usize) -> Written {
    let entry = writer.take(start);
    let (name, json) = (layout::text(&entry), layout::text(layout::after(&entry, layout::value_len(&entry))));
    if name == RAW_VALUE.as_bytes() {
        return serde_json::from_slice::<serde_json::Value>(json).map_err(Failure::custom)?.serialize(writer);
    }
    let number = str::from_utf8(json).map_err(Failure::custom)?;
    match number.parse::<i128>() {
        Ok(int) => int.serialize(writer),
        Err(_) => number.parse::<f64>().map_err(Failure::custom)?.serialize(writer),
    }
}

/// An open list or struct inside the object that names its variant.
#[derive(Debug)]
pub(super) struct Variant<Content> {
    start: usize,
    content: Content,
}

impl ser::SerializeTupleVariant for Variant<List<'_>> {
    type Ok = ();
    type Error = Failure;

    #[inline]
    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        ser::SerializeSeq::serialize_element(&mut self.content, value)
    }

    #[inline]
    fn end(self) -> Written {
        self.content.writer.close(self.content.start);
        self.content.writer.close(self.start);
        Ok(())
    }
}

impl ser::SerializeStructVariant for Variant<Record<'_>> {
    type Ok = ();
    type Error = Failure;

    #[inline]
    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Written {
        ser::SerializeStruct::serialize_field(&mut self.content, name, value)
    }

    #[inline]
    fn end(mut self) -> Written {
        self.content.close()?;
        self.content.writer.close(self.start);
        Ok(())
    }
}
