//! Turns a `Vec<u8>`, which serde presents byte by byte, into one block. Writing, comparing or hashing that
//! is many times faster.

use std::any::type_name;
use std::fmt;

use serde::ser::{Impossible, Serialize, Serializer};

/// Whether a sequence is a slice of bytes. rmp-serde stores those as bytes, but not a `VecDeque` or a set,
/// and tells them apart by the size of the iterator too.
pub(super) fn is_block<I: IntoIterator>() -> bool {
    size_of::<I::IntoIter>() <= size_of::<&[u8]>() && type_name::<I::Item>() == type_name::<&u8>()
}

/// Returns the bytes of a sequence that [is a block](is_block). This compiles to a copy of memory.
pub(super) fn collect_block(items: impl IntoIterator<Item: Serialize>) -> Vec<u8> {
    items.into_iter().map(|item| item.serialize(Byte).expect("a block has only bytes")).collect()
}

/// Returns a `u8`, and rejects any other value.
struct Byte;

/// Rejects the kinds of values that aren't generic.
macro_rules! rejected {
    ($($method:ident($($type:ty),*) -> $output:ty;)+) => {$(
        fn $method(self, $(_: $type),*) -> Result<$output, fmt::Error> {
            Err(fmt::Error)
        }
    )+};
}

impl Serializer for Byte {
    type Ok = u8;
    type Error = fmt::Error;
    type SerializeSeq = Impossible<u8, fmt::Error>;
    type SerializeTuple = Impossible<u8, fmt::Error>;
    type SerializeTupleStruct = Impossible<u8, fmt::Error>;
    type SerializeTupleVariant = Impossible<u8, fmt::Error>;
    type SerializeMap = Impossible<u8, fmt::Error>;
    type SerializeStruct = Impossible<u8, fmt::Error>;
    type SerializeStructVariant = Impossible<u8, fmt::Error>;

    #[inline]
    fn serialize_u8(self, byte: u8) -> Result<u8, fmt::Error> {
        Ok(byte)
    }

    rejected! {
        serialize_bool(bool) -> u8;
        serialize_i8(i8) -> u8;
        serialize_i16(i16) -> u8;
        serialize_i32(i32) -> u8;
        serialize_i64(i64) -> u8;
        serialize_u16(u16) -> u8;
        serialize_u32(u32) -> u8;
        serialize_u64(u64) -> u8;
        serialize_f32(f32) -> u8;
        serialize_f64(f64) -> u8;
        serialize_char(char) -> u8;
        serialize_str(&str) -> u8;
        serialize_bytes(&[u8]) -> u8;
        serialize_none() -> u8;
        serialize_unit() -> u8;
        serialize_unit_struct(&'static str) -> u8;
        serialize_unit_variant(&'static str, u32, &'static str) -> u8;
        serialize_seq(Option<usize>) -> Self::SerializeSeq;
        serialize_tuple(usize) -> Self::SerializeTuple;
        serialize_tuple_struct(&'static str, usize) -> Self::SerializeTupleStruct;
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> Self::SerializeTupleVariant;
        serialize_map(Option<usize>) -> Self::SerializeMap;
        serialize_struct(&'static str, usize) -> Self::SerializeStruct;
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> Self::SerializeStructVariant;
    }

    fn serialize_some<T: Serialize + ?Sized>(self, _: &T) -> Result<u8, fmt::Error> {
        Err(fmt::Error)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: &T,
    ) -> Result<u8, fmt::Error> {
        Err(fmt::Error)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: &T,
    ) -> Result<u8, fmt::Error> {
        Err(fmt::Error)
    }
}
