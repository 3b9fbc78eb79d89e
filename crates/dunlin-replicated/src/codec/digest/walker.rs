//! The serializer that computes a [`Digest`]. Each value returns a [`Part`], which its container combines.

use std::any::type_name;

use rapidhash::v3::rapidhash_v3;
use rmp_serde::config::BytesMode;
use rmp_serde::encode::Error;
use serde::ser::{self, Serialize, Serializer};

use super::{Digest, mix};
use crate::codec::blocks::{collect_block, is_block};

/// The depth beyond which all places count as one, so that a recursive type has few features.
const DEPTH_MAX: u8 = 24;

/// Keeps the hashes of different kinds of values apart.
#[derive(Clone, Copy)]
enum Kind {
    Nil = 1,
    Bool,
    Unsigned,
    Negative,
    Float,
    Text,
    Bytes,
    Some,
    Unit,
    Variant,
    Item,
    Key,
    Fields,
    Tuple,
}

/// The summary of one value.
#[derive(Clone, Copy)]
pub(super) struct Part {
    pub(super) content: u64,
    pub(super) order: u64,
    fill: Fill,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fill {
    /// `None`.
    Nil,
    /// Zero, false, or without any content.
    Empty,
    Full,
    /// A variant without data.
    Variant,
}

impl Part {
    const fn new(content: u64, fill: Fill) -> Self {
        Self { content, order: content, fill }
    }

    const fn is_empty(self) -> bool {
        matches!(self.fill, Fill::Nil | Fill::Empty)
    }

    const fn inside(self, wrapper: u64) -> Self {
        Self { content: mix(wrapper, self.content), order: mix(wrapper, self.order), fill: Fill::Full }
    }
}

/// A hash of the fields and variants that lead to a value.
#[derive(Clone, Copy, Default)]
pub(super) struct Place {
    path: u64,
    depth: u8,
}

impl Place {
    const fn below(self, step: u64) -> Self {
        if self.depth == DEPTH_MAX {
            self
        } else {
            Self { path: mix(self.path, step), depth: self.depth + 1 }
        }
    }
}

fn hash(kind: Kind, bytes: &[u8]) -> u64 {
    mix(kind as u64, rapidhash_v3(bytes))
}

/// Whether `T` is `str`. serde's derived code passes only names that way, and data as `String` or `&str`.
const fn is_name<T: ?Sized>() -> bool {
    size_of::<&T>() > size_of::<usize>()
}

/// Whether a collection's order is part of its value. A list of references may have been collected from a
/// `HashMap` just to be stored.
fn is_ordered<I: IntoIterator>() -> bool {
    let lists = ["&alloc::vec::Vec<", "&[", "&alloc::collections::vec_deque::VecDeque<"];
    let is_list = lists.iter().any(|list| type_name::<I>().starts_with(list));
    is_list && type_name::<I::Item>().rfind('&') == Some(0)
}

/// Returns the bytes in their MessagePack encoding, so that all types for bytes have the same digest.
fn without_header(encoded: &[u8]) -> &[u8] {
    match encoded {
        [0x90, bytes @ ..]
        | [0xc4, _, bytes @ ..]
        | [0xc5, _, _, bytes @ ..]
        | [0xc6, _, _, _, _, bytes @ ..]
        | bytes => bytes,
    }
}

pub(super) struct Walker<'a> {
    pub(super) digest: &'a mut Digest,
    pub(super) place: Place,
}

impl<'a> Walker<'a> {
    /// Finishes a value without parts. `class` tells apart the values that an older type may not hold.
    fn leaf(self, content: u64, class: u64, is_empty: bool) -> Part {
        self.sized_leaf(content, (class, 0), is_empty)
    }

    fn sized_leaf(self, content: u64, (class, size): (u64, u64), is_empty: bool) -> Part {
        self.digest.len += 1;
        if self.digest.is_of_command || !is_empty {
            self.digest.add_sized_feature(mix(self.place.path, class), size);
        }
        Part::new(content, if is_empty { Fill::Empty } else { Fill::Full })
    }

    /// `declared` is the size of the number's type. The content doesn't depend on it.
    fn integer(self, kind: Kind, magnitude: u128, declared: usize) -> Part {
        let len = (u128::BITS - magnitude.leading_zeros()).div_ceil(8).next_power_of_two();
        self.digest.len += u64::from(len);

        let class = ((Kind::Unsigned as u64) << 16) | declared as u64;
        let size = len.ilog2() + if matches!(kind, Kind::Negative) { 8 } else { 1 };
        let content = hash(kind, &magnitude.to_le_bytes());
        self.sized_leaf(content, (class, size.into()), magnitude == 0)
    }

    fn unsigned(self, value: u128, declared: usize) -> Part {
        self.integer(Kind::Unsigned, value, declared)
    }

    fn signed(self, value: i128, declared: usize) -> Part {
        let kind = if value < 0 { Kind::Negative } else { Kind::Unsigned };
        // A signed type holds fewer positive numbers than the unsigned one of its size.
        self.integer(kind, value.unsigned_abs(), declared | 0x80)
    }

    fn float(self, value: f64, declared: usize) -> Part {
        self.digest.len += declared as u64;
        let class = ((Kind::Float as u64) << 16) | declared as u64;
        // Processors differ in the bits of a NaN.
        let bits = if value.is_nan() { u64::MAX } else { value.to_bits() };
        self.leaf(mix(Kind::Float as u64, bits), class, bits == 0)
    }

    fn block(self, kind: Kind, bytes: &[u8], is_empty: bool) -> Part {
        self.digest.len += bytes.len() as u64;
        self.leaf(hash(kind, bytes), kind as u64, is_empty)
    }

    /// Enters a variant, and returns its hash too.
    fn variant(self, name: &str) -> (Self, u64) {
        let variant = hash(Kind::Variant, name.as_bytes());
        let place = self.place.below(variant);
        self.digest.len += name.len() as u64 + 2;
        self.digest.add_feature(mix(place.path, variant));
        (Self { digest: self.digest, place }, variant)
    }

    const fn container(self, kind: Kind) -> Container<'a> {
        Container {
            digest: self.digest,
            place: self.place,
            kind,
            variant: None,
            is_ordered: false,
            sum: Part::new(0, Fill::Empty),
            count: 0,
            names: 0,
            key: None,
        }
    }

    fn variant_container(self, name: &str, kind: Kind) -> Container<'a> {
        let (walker, variant) = self.variant(name);
        Container { variant: Some(variant), ..walker.container(kind) }
    }
}

macro_rules! numbers {
    ($($method:ident($type:ty) => $kind:ident;)+) => {$(
        fn $method(self, value: $type) -> Result<Part, Error> {
            Ok(self.$kind(value.into(), size_of::<$type>()))
        }
    )+};
}

impl<'a> Serializer for Walker<'a> {
    type Ok = Part;
    type Error = Error;
    type SerializeSeq = Container<'a>;
    type SerializeTuple = Container<'a>;
    type SerializeTupleStruct = Container<'a>;
    type SerializeTupleVariant = Container<'a>;
    type SerializeMap = Container<'a>;
    type SerializeStruct = Container<'a>;
    type SerializeStructVariant = Container<'a>;

    numbers! {
        serialize_i8(i8) => signed;
        serialize_i16(i16) => signed;
        serialize_i32(i32) => signed;
        serialize_i64(i64) => signed;
        serialize_i128(i128) => signed;
        serialize_u8(u8) => unsigned;
        serialize_u16(u16) => unsigned;
        serialize_u32(u32) => unsigned;
        serialize_u64(u64) => unsigned;
        serialize_u128(u128) => unsigned;
        serialize_f32(f32) => float;
        serialize_f64(f64) => float;
    }

    fn serialize_bool(self, value: bool) -> Result<Part, Error> {
        Ok(self.leaf(mix(Kind::Bool as u64, value.into()), Kind::Bool as u64, !value))
    }

    fn serialize_char(self, value: char) -> Result<Part, Error> {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(self, value: &str) -> Result<Part, Error> {
        Ok(self.block(Kind::Text, value.as_bytes(), value.is_empty()))
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<Part, Error> {
        Ok(self.block(Kind::Bytes, value, value.is_empty()))
    }

    fn serialize_none(self) -> Result<Part, Error> {
        self.digest.len += 1;
        Ok(Part::new(Kind::Nil as u64, Fill::Nil))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Part, Error> {
        self.digest.add_feature(mix(self.place.path, Kind::Some as u64));
        let part = value.serialize(Walker { digest: self.digest, place: self.place })?;
        self.digest.has_empty_some |= part.content == Kind::Nil as u64 || part.content == Kind::Unit as u64;
        Ok(part.inside(Kind::Some as u64))
    }

    fn serialize_unit(self) -> Result<Part, Error> {
        Ok(self.leaf(Kind::Unit as u64, Kind::Unit as u64, true))
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<Part, Error> {
        self.serialize_unit()
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, name: &'static str) -> Result<Part, Error> {
        let (_, variant) = self.variant(name);
        Ok(Part::new(variant, Fill::Variant))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<Part, Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        value: &T,
    ) -> Result<Part, Error> {
        let (walker, variant) = self.variant(name);
        Ok(value.serialize(walker)?.inside(variant))
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<Part, Error> {
        let is_ordered = is_ordered::<I>();
        if type_name::<I::Item>() == type_name::<&u8>() {
            self.digest.has_bytes = true;
            if is_ordered && is_block::<I>() {
                return self.serialize_bytes(&collect_block(items));
            }
            if is_ordered {
                // The digest of a `VecDeque` is that of its encoding.
                let mut encoded = Vec::new();
                rmp_serde::Serializer::new(&mut encoded)
                    .with_bytes(BytesMode::ForceIterables)
                    .collect_seq(items)?;
                return self.serialize_bytes(without_header(&encoded));
            }
        }

        let mut container = Container { is_ordered, ..self.container(Kind::Item) };
        for item in items {
            container.add_item(&item)?;
        }
        Ok(container.finish())
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Container<'a>, Error> {
        Ok(self.container(Kind::Item))
    }

    fn serialize_tuple(self, _: usize) -> Result<Container<'a>, Error> {
        Ok(self.container(Kind::Tuple))
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Container<'a>, Error> {
        Ok(self.container(Kind::Tuple))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Result<Container<'a>, Error> {
        Ok(self.variant_container(name, Kind::Tuple))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Container<'a>, Error> {
        Ok(self.container(Kind::Fields))
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Container<'a>, Error> {
        Ok(self.container(Kind::Fields))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Result<Container<'a>, Error> {
        Ok(self.variant_container(name, Kind::Fields))
    }
}

/// Combines the parts of a collection, a tuple or a struct.
pub(super) struct Container<'a> {
    digest: &'a mut Digest,
    place: Place,
    kind: Kind,
    variant: Option<u64>,
    is_ordered: bool,
    sum: Part,
    count: u64,
    /// The sum of the names of its fields that aren't `None`, or of a tuple's positions.
    names: u64,
    /// The key whose value comes next.
    key: Option<Part>,
}

impl Container<'_> {
    fn visit<T: Serialize + ?Sized>(&mut self, step: u64, value: &T) -> Result<Part, Error> {
        value.serialize(Walker { digest: self.digest, place: self.place.below(step) })
    }

    /// Adds a part in a way that doesn't depend on the order of these calls.
    const fn include(&mut self, part: Part) {
        self.sum.content = self.sum.content.wrapping_add(part.content);
        self.sum.order = self.sum.order.wrapping_add(part.order);
        self.sum.fill = Fill::Full;
    }

    fn add_item<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let mut part = self.visit(Kind::Item as u64, value)?.inside(Kind::Item as u64);
        if self.is_ordered {
            part.order = mix(self.count, part.order);
        }
        self.count += 1;
        self.include(part);
        Ok(())
    }

    fn add_position<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.add_named(mix(Kind::Tuple as u64, self.count), value).map(drop)
    }

    fn add_field<T: Serialize + ?Sized>(&mut self, name: u64, value: &T) -> Result<(), Error> {
        let is_first = self.count == 0;
        let part = self.add_named(name, value)?;

        // serde writes an enum's tag as the first field, and the others then belong to that variant.
        if is_first && (part.fill == Fill::Variant || is_name::<T>()) {
            self.place = self.place.below(part.content);
            self.digest.add_feature(self.place.path);
        }
        Ok(())
    }

    fn add_named<T: Serialize + ?Sized>(&mut self, name: u64, value: &T) -> Result<Part, Error> {
        let part = self.visit(name, value)?;
        self.count += 1;
        if part.fill != Fill::Nil {
            self.names = self.names.wrapping_add(name);
        }
        if !part.is_empty() {
            self.include(part.inside(name));
        }
        Ok(part)
    }

    fn finish(self) -> Part {
        self.digest.len += 1;
        if self.digest.is_of_command {
            self.digest.add_feature(mix(mix(self.place.path, self.kind as u64), self.names));
        }

        let whole = Part { fill: self.sum.fill, ..self.sum.inside(self.kind as u64) };
        self.variant.map_or(whole, |variant| whole.inside(variant))
    }
}

macro_rules! sequences {
    ($($name:ident::$method:ident => $add:ident;)+) => {$(
        impl ser::$name for Container<'_> {
            type Ok = Part;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
                self.$add(value)
            }

            fn end(self) -> Result<Part, Error> {
                Ok(self.finish())
            }
        }
    )+};
}

sequences! {
    SerializeSeq::serialize_element => add_item;
    SerializeTuple::serialize_element => add_position;
    SerializeTupleStruct::serialize_field => add_position;
    SerializeTupleVariant::serialize_field => add_position;
}

macro_rules! structs {
    ($($name:ident),+) => {$(
        impl ser::$name for Container<'_> {
            type Ok = Part;
            type Error = Error;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), Error> {
                self.digest.len += name.len() as u64 + 1;
                self.add_field(hash(Kind::Text, name.as_bytes()), value)
            }

            fn end(self) -> Result<Part, Error> {
                Ok(self.finish())
            }
        }
    )+};
}

structs!(SerializeStruct, SerializeStructVariant);

impl ser::SerializeMap for Container<'_> {
    type Ok = Part;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.key = Some(self.visit(Kind::Key as u64, key)?);
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let key = self
            .key
            .take()
            .ok_or_else(|| <Error as ser::Error>::custom("a map has a value without a key"))?;
        let value = self.visit(Kind::Item as u64, value)?;
        self.count += 1;
        self.include(Part {
            content: mix(key.content, value.content),
            order: mix(key.order, value.order),
            ..value
        });
        Ok(())
    }

    /// A struct with a flattened field is written as a map whose keys are names.
    fn serialize_entry<K, V>(&mut self, key: &K, value: &V) -> Result<(), Error>
    where
        K: Serialize + ?Sized,
        V: Serialize + ?Sized,
    {
        if !is_name::<K>() {
            self.serialize_key(key)?;
            return self.serialize_value(value);
        }

        let name = key.serialize(Walker { digest: &mut Digest::new(), place: self.place })?;
        self.digest.len += size_of_val(key) as u64 + 1;
        self.add_field(name.content, value)
    }

    fn end(self) -> Result<Part, Error> {
        Ok(self.finish())
    }
}
