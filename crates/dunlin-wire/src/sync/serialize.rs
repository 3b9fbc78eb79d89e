//! The serde serializer. It gives each type of serde's data model the shape that `serde_json` gives it.

use serde::ser::{self, Serialize};

use super::containers::{List, Map, Record, Variant, open_variant};
use super::format::{SMALL_INT_END, tag};
use super::keys;
use super::layout::Key;
use super::writer::{Failure, Writer, Written};

macro_rules! narrow_ints {
    ($($method:ident: $int:ty),*) => {$(
        #[inline(always)]
        fn $method(self, int: $int) -> Written {
            self.serialize_i64(int.into())
        }
    )*};
}

/// The place of one value, or of the key of a map. A key is written like a value; unless that sets its rank, `keys` then rewrites it.
#[derive(Debug)]
pub(super) struct Slot<'a, 'b, const IS_KEY: bool>(pub(super) &'a mut Writer<'b>);

impl<'a, 'b, const IS_KEY: bool> ser::Serializer for Slot<'a, 'b, IS_KEY> {
    type Ok = ();
    type Error = Failure;
    type SerializeSeq = List<'a, 'b>;
    type SerializeTuple = List<'a, 'b>;
    type SerializeTupleStruct = List<'a, 'b>;
    type SerializeTupleVariant = Variant<List<'a, 'b>>;
    type SerializeMap = Map<'a, 'b>;
    type SerializeStruct = Record<'a, 'b>;
    type SerializeStructVariant = Variant<Record<'a, 'b>>;

    narrow_ints!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32);
    narrow_ints!(serialize_u8: u8, serialize_u16: u16, serialize_u32: u32);

    #[inline(always)]
    fn serialize_i64(self, int: i64) -> Written {
        self.0.buffer.int(int);
        if IS_KEY && int.cast_unsigned() < SMALL_INT_END {
            self.0.key_rank = keys::rank(Key::Integer(int.cast_unsigned()));
        }
        Ok(())
    }

    #[inline(always)]
    fn serialize_u64(self, uint: u64) -> Written {
        if let Ok(int) = i64::try_from(uint) {
            return self.serialize_i64(int);
        }
        self.0.buffer.detached(|buffer| buffer.uint(tag::UINT, uint));
        Ok(())
    }

    /// Beyond 64 bits a value becomes the float that a JSON parser reads, while a key keeps its digits.
    fn serialize_i128(self, int: i128) -> Written {
        match (u128::try_from(int), i64::try_from(int)) {
            (Ok(uint), _) => self.serialize_u128(uint),
            (_, Ok(int)) => self.serialize_i64(int),
            _ if IS_KEY => self.collect_str(&int),
            _ => self.serialize_f64(int as f64),
        }
    }

    fn serialize_u128(self, uint: u128) -> Written {
        match u64::try_from(uint) {
            Ok(uint) => self.serialize_u64(uint),
            Err(_) if IS_KEY => self.collect_str(&uint),
            Err(_) => self.serialize_f64(uint as f64),
        }
    }

    #[inline(always)]
    fn serialize_bool(self, is_true: bool) -> Written {
        self.0.buffer.array([if is_true { tag::TRUE } else { tag::FALSE }]);
        Ok(())
    }

    #[inline(always)]
    fn serialize_f32(self, float: f32) -> Written {
        self.0.buffer.word(tag::F32, float.to_bits());
        Ok(())
    }

    #[inline(always)]
    fn serialize_f64(self, float: f64) -> Written {
        self.0.buffer.array([tag::F64]);
        self.0.buffer.array(float.to_le_bytes());
        Ok(())
    }

    fn serialize_char(self, character: char) -> Written {
        self.serialize_str(character.encode_utf8(&mut [0; 4]))
    }

    #[inline(always)]
    fn serialize_str(self, text: &str) -> Written {
        self.0.buffer.text(text.as_bytes());
        if IS_KEY {
            self.0.key_rank = keys::rank_of_text(text.as_bytes());
        }
        Ok(())
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Written {
        self.collect_seq(bytes)
    }

    #[inline(always)]
    fn serialize_none(self) -> Written {
        self.serialize_unit()
    }

    #[inline(always)]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        value.serialize(self)
    }

    #[inline(always)]
    fn serialize_unit(self) -> Written {
        self.0.buffer.array([tag::NULL]);
        Ok(())
    }

    #[inline(always)]
    fn serialize_unit_struct(self, _: &'static str) -> Written {
        self.serialize_unit()
    }

    #[inline(always)]
    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Written {
        self.serialize_str(variant)
    }

    #[inline(always)]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Written {
        value.serialize(self)
    }

    #[inline(always)]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Written {
        let start = open_variant(self.0, variant)?;
        value.serialize(Slot::<false>(self.0))?;
        self.0.close(start);
        Ok(())
    }

    #[inline(always)]
    fn serialize_seq(self, _: Option<usize>) -> Result<List<'a, 'b>, Failure> {
        List::open(self.0)
    }

    #[inline(always)]
    fn serialize_tuple(self, _: usize) -> Result<List<'a, 'b>, Failure> {
        self.serialize_seq(None)
    }

    #[inline(always)]
    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<List<'a, 'b>, Failure> {
        self.serialize_seq(None)
    }

    #[inline(always)]
    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Variant<List<'a, 'b>>, Failure> {
        Ok(Variant { start: open_variant(self.0, variant)?, content: self.serialize_seq(None)? })
    }

    #[inline(always)]
    fn serialize_map(self, _: Option<usize>) -> Result<Map<'a, 'b>, Failure> {
        Map::open(self.0)
    }

    #[inline(always)]
    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Record<'a, 'b>, Failure> {
        Record::open(self.0, name)
    }

    #[inline(always)]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Variant<Record<'a, 'b>>, Failure> {
        Ok(Variant { start: open_variant(self.0, variant)?, content: self.serialize_struct(name, len)? })
    }
}
