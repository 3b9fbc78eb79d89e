//! The serializer that writes marks, and passes everything else on.
//!
//! For a value without marks, it can write [blocks](crate::codec::blocks) instead. That yields the bytes that
//! rmp-serde would write one by one. It never does both, because programs compile each mode for all their
//! types.

use rmp_serde::MSGPACK_EXT_STRUCT_NAME;
use serde::ser::{self, Serialize, Serializer};

use super::NAME;
use crate::codec::blocks::{collect_block, is_block};

/// The mode that writes marks.
pub(in crate::codec) const MARKS: bool = true;
/// The mode that writes blocks.
pub(in crate::codec) const BLOCKS: bool = false;

/// A value that is serialized in one of these modes.
pub(in crate::codec) struct Adapted<T, const MODE: bool>(pub(in crate::codec) T);

impl<T: Serialize, const MODE: bool> Serialize for Adapted<T, MODE> {
    fn serialize<S: Serializer>(&self, inner: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(Adapter::<_, MODE> { inner, depth: 0 })
    }
}

/// A value with `depth` `Some`s directly around it.
///
/// The inner serializer must see those, and newtypes. Otherwise it would take a `Vec<Option<u8>>` for bytes.
struct Nested<T, const MODE: bool> {
    value: T,
    depth: i8,
}

impl<T: Serialize, const MODE: bool> Serialize for Nested<T, MODE> {
    fn serialize<S: Serializer>(&self, inner: S) -> Result<S::Ok, S::Error> {
        self.value.serialize(Adapter::<_, MODE> { inner, depth: self.depth })
    }
}

/// The data of a mark, as bytes.
struct Name;

impl Serialize for Name {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&NAME)
    }
}

struct Adapter<S, const MODE: bool> {
    inner: S,
    /// The number of `Some`s directly around the value.
    depth: i8,
}

/// Passes on the methods for values without parts.
macro_rules! leaves {
    ($($method:ident($($name:ident: $type:ty),+);)+) => {$(
        fn $method(self, $($name: $type),+) -> Result<S::Ok, S::Error> {
            self.inner.$method($($name),+)
        }
    )+};
}

/// Passes on the methods that begin a container.
macro_rules! containers {
    ($($method:ident($($name:ident: $type:ty),+) -> $container:ident;)+) => {$(
        type $container = Container<S::$container, MODE>;

        fn $method(self, $($name: $type),+) -> Result<Self::$container, S::Error> {
            self.inner.$method($($name),+).map(Container)
        }
    )+};
}

impl<S: Serializer, const MODE: bool> Serializer for Adapter<S, MODE> {
    type Ok = S::Ok;
    type Error = S::Error;

    leaves! {
        serialize_bool(value: bool);
        serialize_i8(value: i8);
        serialize_i16(value: i16);
        serialize_i32(value: i32);
        serialize_i64(value: i64);
        serialize_i128(value: i128);
        serialize_u8(value: u8);
        serialize_u16(value: u16);
        serialize_u32(value: u32);
        serialize_u64(value: u64);
        serialize_u128(value: u128);
        serialize_f32(value: f32);
        serialize_f64(value: f64);
        serialize_char(value: char);
        serialize_str(value: &str);
        serialize_bytes(value: &[u8]);
        serialize_unit_struct(name: &'static str);
        serialize_unit_variant(name: &'static str, index: u32, variant: &'static str);
    }

    containers! {
        serialize_seq(len: Option<usize>) -> SerializeSeq;
        serialize_tuple(len: usize) -> SerializeTuple;
        serialize_tuple_struct(name: &'static str, len: usize) -> SerializeTupleStruct;
        serialize_tuple_variant(name: &'static str, index: u32, variant: &'static str, len: usize)
            -> SerializeTupleVariant;
        serialize_map(len: Option<usize>) -> SerializeMap;
        serialize_struct(name: &'static str, len: usize) -> SerializeStruct;
        serialize_struct_variant(name: &'static str, index: u32, variant: &'static str, len: usize)
            -> SerializeStructVariant;
    }

    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        if self.depth == 0 || MODE != MARKS {
            return self.inner.serialize_unit();
        }
        self.inner.serialize_newtype_struct(MSGPACK_EXT_STRUCT_NAME, &(self.depth, Name))
    }

    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        let depth = self.depth.checked_add(1).ok_or_else(|| ser::Error::custom("too many nested options"))?;
        self.inner.serialize_some(&Nested::<_, MODE> { value, depth })
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        if name == MSGPACK_EXT_STRUCT_NAME {
            return self.inner.serialize_newtype_struct(name, value);
        }
        self.inner.serialize_newtype_struct(name, &Nested::<_, MODE> { value, depth: self.depth })
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.inner.serialize_newtype_variant(name, index, variant, &Adapted::<_, MODE>(value))
    }

    /// rmp-serde only recognizes bytes in this method.
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<S::Ok, S::Error> {
        if MODE == BLOCKS && is_block::<I>() {
            let block = collect_block(items);
            // rmp-serde can't tell that an empty sequence has bytes, and writes an array.
            return if block.is_empty() {
                self.inner.collect_seq(block)
            } else {
                self.inner.serialize_bytes(&block)
            };
        }
        self.inner.collect_seq(items.into_iter().map(Adapted::<_, MODE>))
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

/// A collection, a tuple or a struct whose parts are serialized in the same mode.
struct Container<C, const MODE: bool>(C);

macro_rules! parts {
    ($($container:ident { $($method:ident($($name:ident: $type:ty)?)),+ })+) => {$(
        impl<C: ser::$container, const MODE: bool> ser::$container for Container<C, MODE> {
            type Ok = C::Ok;
            type Error = C::Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($name: $type,)? value: &T) -> Result<(), C::Error> {
                self.0.$method($($name,)? &Adapted::<_, MODE>(value))
            })+

            fn end(self) -> Result<C::Ok, C::Error> {
                self.0.end()
            }
        }
    )+};
}

parts! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key(), serialize_value() }
    SerializeStruct { serialize_field(name: &'static str) }
    SerializeStructVariant { serialize_field(name: &'static str) }
}
