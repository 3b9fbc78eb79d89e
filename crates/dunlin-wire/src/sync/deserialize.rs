//! The serde deserializer of a client's state. It accepts what `serde_json` accepts for the JSON of the state, and NaN and infinity as floats.

use serde::de::value::{BorrowedStrDeserializer, MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{Deserializer, IntoDeserializer, Visitor};
use serde::forward_to_deserialize_any;
use serde_json::Error;

use super::format::RAW_VALUE;
use super::state::{Entry, Node, widen};

impl<'de> Deserializer<'de> for &'de Node {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Node::Null => visitor.visit_unit(),
            Node::Bool(is_true) => visitor.visit_bool(*is_true),
            Node::Int(int @ ..0) => visitor.visit_i64(*int),
            Node::Int(int) => visitor.visit_u64(int.unsigned_abs()),
            Node::Uint(uint) => visitor.visit_u64(*uint),
            Node::F32(bits) => visitor.visit_f64(widen(f32::from_bits(*bits))),
            Node::F64(bits) => visitor.visit_f64(f64::from_bits(*bits)),
            Node::Text(text) => visitor.visit_borrowed_str(text),
            Node::List(children) => SeqDeserializer::new(children.iter()).deserialize_any(visitor),
            Node::Object(entries) => map(entries).deserialize_any(visitor),
        }
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Node::F32(bits) => visitor.visit_f32(f32::from_bits(*bits)),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Node::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match name {
            RAW_VALUE => serde_json::to_value(self)?.deserialize_newtype_struct(name, visitor),
            _ => visitor.visit_newtype_struct(self),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self {
            Node::Text(variant) => visitor.visit_enum(BorrowedStrDeserializer::new(variant)),
            Node::Object(entry) if entry.len() == 1 => {
                visitor.visit_enum(MapAccessDeserializer::new(map(entry)))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f64 char str string bytes byte_buf unit unit_struct seq tuple tuple_struct map struct identifier
    }
}

impl<'de> IntoDeserializer<'de, Error> for &'de Node {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

fn map(entries: &[Entry]) -> MapDeserializer<'_, impl Iterator<Item = (Key<'_>, &Node)>, Error> {
    MapDeserializer::new(entries.iter().map(|(key, value)| (Key(key), value)))
}

/// The key of an entry: a text, which is parsed if the map has numbers or booleans as keys.
struct Key<'de>(&'de str);

macro_rules! parsed {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            let mut json = serde_json::Deserializer::from_str(self.0);
            let key = json.$method(visitor)?;
            json.end().map(|()| key)
        }
    )*};
}

impl<'de> Deserializer<'de> for Key<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_borrowed_str(self.0)
    }

    parsed!(deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128);
    parsed!(deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128);
    parsed!(deserialize_bool deserialize_f32 deserialize_f64);

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(BorrowedStrDeserializer::new(self.0))
    }

    forward_to_deserialize_any! {
        char str string bytes byte_buf unit unit_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

impl<'de> IntoDeserializer<'de, Error> for Key<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
