//! The serde serializer. It gives each type of serde's data model the shape that `serde_json` gives it.

use std::any::type_name;
use std::marker::PhantomData;

use serde::ser::{self, Serialize, SerializeSeq as _};

use super::buffer::{Buffer, Bytes};
use super::containers::{List, Map, MapValue, Record, Variant};
use super::encoded::SerializeError;
use super::format::tag;
use super::keys;
use super::layout::RECORD;
use super::writer::{Failure, Writer, Written};

macro_rules! narrow_ints {
    ($($method:ident: $int:ty),*) => {$(
        #[inline(always)]
        fn $method(self, int: $int) -> Written {
            self.serialize_i64(int.into())
        }
    )*};
}

/// The destination for one value or map key. A key is written like a value, and `keys` then canonicalizes it.
///
/// `Caller` only makes the type distinct; see [`MapValue`].
#[derive(Debug)]
pub(super) struct Slot<'a, const IS_KEY: bool, Caller = ()> {
    bytes: &'a mut Bytes,
    /// The offset, with the depth packed into the lowest byte. With a third field a slot would be passed in
    /// memory.
    position: usize,
    caller: PhantomData<Caller>,
}

impl<'a, const IS_KEY: bool, Caller> Slot<'a, IS_KEY, Caller> {
    #[inline(always)]
    pub(super) fn new(bytes: &'a mut Bytes, offset: usize, depth: u8) -> Self {
        Self { bytes, position: offset << u8::BITS | usize::from(depth), caller: PhantomData }
    }

    #[inline(always)]
    pub(super) fn into_parts(self) -> (Buffer<'a>, u8) {
        (Buffer { bytes: self.bytes, len: self.position >> u8::BITS }, self.position as u8)
    }

    #[inline(always)]
    fn scalar(self, write: impl FnOnce(&mut Buffer<'_>)) -> Written {
        let (mut buffer, _) = self.into_parts();
        write(&mut buffer);
        Ok(buffer.len)
    }

    #[inline(always)]
    fn open(self, tag: u8) -> Result<Writer<'a>, Failure> {
        let (buffer, depth) = self.into_parts();
        Writer::open(buffer, depth, tag)
    }

    /// Starts the object `{"variant": …}`. Returns its content offset and the value's slot.
    #[inline(always)]
    fn open_variant(self, variant: &str) -> Result<(usize, Slot<'a, false>), Failure> {
        let Writer { mut buffer, depth, start } = self.open(RECORD)?;
        buffer.name(variant);
        Ok((start, Slot::new(buffer.bytes, buffer.len, depth)))
    }
}

impl<'a, const IS_KEY: bool, Caller> ser::Serializer for Slot<'a, IS_KEY, Caller> {
    type Ok = usize;
    type Error = Failure;
    type SerializeSeq = List<'a>;
    type SerializeTuple = List<'a>;
    type SerializeTupleStruct = List<'a>;
    type SerializeTupleVariant = Variant<List<'a>>;
    type SerializeMap = Map<'a>;
    type SerializeStruct = Record<'a>;
    type SerializeStructVariant = Variant<Record<'a>>;

    narrow_ints!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32);
    narrow_ints!(serialize_u8: u8, serialize_u16: u16, serialize_u32: u32);

    #[inline(always)]
    fn serialize_i64(self, int: i64) -> Written {
        let (mut buffer, _) = self.into_parts();
        buffer.int(int);
        Ok(buffer.len)
    }

    #[inline(always)]
    fn serialize_u64(self, uint: u64) -> Written {
        if let Ok(int) = i64::try_from(uint) {
            return self.serialize_i64(int);
        }
        self.scalar(|buffer| buffer.detached(|buffer| buffer.uint(tag::UINT, uint)))
    }

    /// The format has no wider integers than 64 bits, but a key keeps its digits as a name.
    fn serialize_i128(self, int: i128) -> Written {
        match (u128::try_from(int), i64::try_from(int)) {
            (Ok(uint), _) => self.serialize_u128(uint),
            (_, Ok(int)) => self.serialize_i64(int),
            _ if IS_KEY => self.collect_str(&int),
            _ => Err(SerializeError::WideInteger.into()),
        }
    }

    fn serialize_u128(self, uint: u128) -> Written {
        match u64::try_from(uint) {
            Ok(uint) => self.serialize_u64(uint),
            Err(_) if IS_KEY => self.collect_str(&uint),
            Err(_) => Err(SerializeError::WideInteger.into()),
        }
    }

    #[inline(always)]
    fn serialize_bool(self, is_true: bool) -> Written {
        self.scalar(|buffer| buffer.array([if is_true { tag::TRUE } else { tag::FALSE }]))
    }

    #[inline(always)]
    fn serialize_f32(self, float: f32) -> Written {
        self.scalar(|buffer| buffer.word(tag::F32, float.to_bits()))
    }

    #[inline(always)]
    fn serialize_f64(self, float: f64) -> Written {
        self.scalar(|buffer| {
            buffer.array([tag::F64]);
            buffer.array(float.to_le_bytes());
        })
    }

    fn serialize_char(self, character: char) -> Written {
        self.serialize_str(character.encode_utf8(&mut [0; 4]))
    }

    #[inline(always)]
    fn serialize_str(self, text: &str) -> Written {
        let (mut buffer, _) = self.into_parts();
        buffer.text(text.as_bytes());
        Ok(buffer.len)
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
        self.scalar(|buffer| buffer.array([tag::NULL]))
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
        let mut writer = self.open(RECORD)?;
        writer.buffer.name(variant);
        writer.child::<false>(value)?;
        Ok(writer.close())
    }

    #[inline(always)]
    fn serialize_seq(self, _: Option<usize>) -> Result<List<'a>, Failure> {
        self.open(tag::LIST).map(List)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Written {
        let mut list = self.serialize_seq(None)?;
        elements.into_iter().try_for_each(|element| list.serialize_element(&element))?;
        if keys::is_of_hash_set(type_name::<I::IntoIter>()) {
            let start = list.0.start;
            list.0.buffer.detached(|buffer| keys::sort_elements(buffer, start));
        }
        list.end()
    }

    #[inline(always)]
    fn serialize_tuple(self, _: usize) -> Result<List<'a>, Failure> {
        self.serialize_seq(None)
    }

    #[inline(always)]
    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<List<'a>, Failure> {
        self.serialize_seq(None)
    }

    #[inline(always)]
    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Variant<List<'a>>, Failure> {
        let (start, slot) = self.open_variant(variant)?;
        Ok(Variant { start, content: slot.serialize_seq(None)? })
    }

    #[inline(always)]
    fn serialize_map(self, _: Option<usize>) -> Result<Map<'a>, Failure> {
        self.open(tag::OBJECT).map(Map::new)
    }

    #[inline(always)]
    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(self, entries: I) -> Written {
        V::write_map(
            entries.into_iter(),
            Slot { bytes: self.bytes, position: self.position, caller: PhantomData },
        )
    }

    #[inline(always)]
    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Record<'a>, Failure> {
        let (buffer, depth) = self.into_parts();
        Record::open(buffer, depth, name)
    }

    #[inline(always)]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Variant<Record<'a>>, Failure> {
        let (start, slot) = self.open_variant(variant)?;
        Ok(Variant { start, content: slot.serialize_struct(name, len)? })
    }
}
