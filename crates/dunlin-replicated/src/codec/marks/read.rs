//! The deserializer that reads marks, and passes everything else on.
//!
//! It shares its position in the input with rmp-serde, so that it can look at the next value first.

use std::cell::Cell;
use std::marker::PhantomData;
use std::{fmt, io};

use serde::de::{
    self, DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};

use super::NAME;

const NIL: u8 = 0xc0;
const EXTENSION_OF_4: u8 = 0xd6;

/// Decodes a value that may contain marks.
pub(in crate::codec) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, rmp_serde::decode::Error> {
    let input = Input { whole: bytes, rest: Cell::new(bytes) };
    let mut deserializer = rmp_serde::Deserializer::new(&input).with_human_readable();
    T::deserialize(input.wrap(&mut deserializer))
}

struct Input<'de> {
    whole: &'de [u8],
    rest: Cell<&'de [u8]>,
}

impl<'de> Input<'de> {
    const fn wrap<T>(&self, inner: T) -> Reading<'_, 'de, T> {
        Reading { input: self, inner }
    }

    /// Consumes the next value if it is a nil or a mark.
    fn take_nil<E>(&self) -> Option<Nil<E>> {
        let (depth, rest) = match self.rest.get() {
            [NIL, rest @ ..] => (0, rest),
            [EXTENSION_OF_4, depth, rest @ ..] => (*depth, rest.strip_prefix(&NAME)?),
            _ => return None,
        };
        self.rest.set(rest);
        Some(Nil { depth, error: PhantomData })
    }

    /// The `len` bytes that were read last.
    fn last(&self, len: usize) -> Option<&'de [u8]> {
        let end = self.whole.len() - self.rest.get().len();
        self.whole.get(end.checked_sub(len)?..end)
    }
}

impl io::Read for &Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut rest = self.rest.get();
        let len = rest.read(buffer)?;
        self.rest.set(rest);
        Ok(len)
    }
}

/// A nil inside `depth` `Some`s.
struct Nil<E> {
    depth: u8,
    error: PhantomData<E>,
}

impl<'de, E: de::Error> Deserializer<'de> for Nil<E> {
    type Error = E;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, E> {
        match self.depth.checked_sub(1) {
            Some(depth) => visitor.visit_some(Self { depth, ..self }),
            None => visitor.visit_unit(),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, E> {
        if self.depth == 0 { visitor.visit_none() } else { self.deserialize_any(visitor) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, E> {
        visitor.visit_newtype_struct(self)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct
        seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

/// Wraps each object that serde passes around, so that nested values are read with marks too.
struct Reading<'a, 'de, T> {
    input: &'a Input<'de>,
    inner: T,
}

/// Passes on methods that end with a visitor.
macro_rules! requests {
    ($($method:ident($($name:ident: $type:ty),*);)+) => {$(
        fn $method<V: Visitor<'de>>(self, $($name: $type,)* visitor: V) -> Result<V::Value, Self::Error> {
            self.inner.$method($($name,)* self.input.wrap(visitor))
        }
    )+};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Reading<'_, 'de, D> {
    type Error = D::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        match self.input.take_nil() {
            Some(nil) => nil.deserialize_any(visitor),
            None => self.inner.deserialize_any(self.input.wrap(visitor)),
        }
    }

    /// rmp-serde's own method would read ahead, and the position would no longer be that of a value.
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        match self.input.take_nil() {
            Some(nil) => nil.deserialize_option(visitor),
            None => visitor.visit_some(self),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.inner.deserialize_ignored_any(visitor)
    }

    requests! {
        deserialize_bool();
        deserialize_i8();
        deserialize_i16();
        deserialize_i32();
        deserialize_i64();
        deserialize_i128();
        deserialize_u8();
        deserialize_u16();
        deserialize_u32();
        deserialize_u64();
        deserialize_u128();
        deserialize_f32();
        deserialize_f64();
        deserialize_char();
        deserialize_str();
        deserialize_string();
        deserialize_bytes();
        deserialize_byte_buf();
        deserialize_unit();
        deserialize_seq();
        deserialize_map();
        deserialize_identifier();
        deserialize_unit_struct(name: &'static str);
        deserialize_newtype_struct(name: &'static str);
        deserialize_tuple(len: usize);
        deserialize_tuple_struct(name: &'static str, len: usize);
        deserialize_struct(name: &'static str, fields: &'static [&'static str]);
        deserialize_enum(name: &'static str, variants: &'static [&'static str]);
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

/// Passes on the visits of values without parts.
macro_rules! leaves {
    ($($method:ident($type:ty);)+) => {$(
        fn $method<E: de::Error>(self, value: $type) -> Result<V::Value, E> {
            self.inner.$method(value)
        }
    )+};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Reading<'_, 'de, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    leaves! {
        visit_bool(bool);
        visit_i8(i8);
        visit_i16(i16);
        visit_i32(i32);
        visit_i64(i64);
        visit_i128(i128);
        visit_u8(u8);
        visit_u16(u16);
        visit_u32(u32);
        visit_u64(u64);
        visit_u128(u128);
        visit_f32(f32);
        visit_f64(f64);
    }

    /// A type may ask for a `&str`, which it gets from a state without marks too.
    fn visit_str<E: de::Error>(self, text: &str) -> Result<V::Value, E> {
        match self.input.last(text.len()).and_then(|bytes| str::from_utf8(bytes).ok()) {
            Some(text) => self.inner.visit_borrowed_str(text),
            None => self.inner.visit_str(text),
        }
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<V::Value, E> {
        match self.input.last(bytes.len()) {
            Some(bytes) => self.inner.visit_borrowed_bytes(bytes),
            None => self.inner.visit_bytes(bytes),
        }
    }

    fn visit_unit<E: de::Error>(self) -> Result<V::Value, E> {
        self.inner.visit_unit()
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<V::Value, D::Error> {
        self.inner.visit_newtype_struct(self.input.wrap(deserializer))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<V::Value, A::Error> {
        self.inner.visit_seq(self.input.wrap(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<V::Value, A::Error> {
        self.inner.visit_map(self.input.wrap(entries))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        self.inner.visit_enum(self.input.wrap(variant))
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Reading<'_, 'de, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        self.inner.deserialize(self.input.wrap(deserializer))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Reading<'_, 'de, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_element_seed(self.input.wrap(seed))
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Reading<'_, 'de, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_key_seed(self.input.wrap(seed))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.inner.next_value_seed(self.input.wrap(seed))
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'a, 'de, A: EnumAccess<'de>> EnumAccess<'de> for Reading<'a, 'de, A> {
    type Error = A::Error;
    type Variant = Reading<'a, 'de, A::Variant>;

    /// A variant's name has no marks.
    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self::Variant), A::Error> {
        let (name, variant) = self.inner.variant_seed(seed)?;
        Ok((name, self.input.wrap(variant)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Reading<'_, 'de, A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.inner.newtype_variant_seed(self.input.wrap(seed))
    }

    requests! {
        tuple_variant(len: usize);
        struct_variant(fields: &'static [&'static str]);
    }
}
