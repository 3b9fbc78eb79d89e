//! A deserializer without any data. It leads a type's `Deserialize` to one part of that type, notes what is
//! expected there, and fails.

use std::any::type_name;
use std::cell::Cell;
use std::fmt::Display;
use std::iter::once;

use serde::de::value::{SeqDeserializer, StrDeserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, Visitor};

use super::Kind;

/// How deeply a probe enters a type, which may contain itself.
const DEPTH_MAX: usize = 96;
/// How many elements of a tuple are explored. A longer one is an array, whose elements are alike.
const ELEMENTS_MAX: usize = 32;
/// No variant has this name, so a tagged enum lists its variants when it reads it.
const UNKNOWN_TAG: &str = "\0";

/// What a type expects at one place.
#[derive(Debug)]
pub(crate) struct Finding {
    /// Identifies the type. The variants of an enum have none, because their visitors share a name.
    pub(super) visitor: Option<&'static str>,
    pub(super) kind: Kind,
    /// The names of its parts, including aliases.
    pub(super) names: Vec<String>,
}

pub(super) fn run<T: DeserializeOwned>(path: &[usize]) -> Option<Finding> {
    let finding = Cell::new(None);
    drop(T::deserialize(Probe { path: Some(path), depth: 0, is_variant: false, finding: &finding }));
    finding.take()
}

#[derive(Debug, thiserror::Error)]
enum Stop {
    #[error("the probe has ended")]
    Ended,
    #[error("the tag is unknown")]
    UnknownTag(&'static [&'static str]),
}

impl de::Error for Stop {
    fn custom<T: Display>(_: T) -> Self {
        Self::Ended
    }

    fn unknown_variant(_: &str, variants: &'static [&'static str]) -> Self {
        Self::UnknownTag(variants)
    }
}

type Result<T> = std::result::Result<T, Stop>;

#[derive(Clone, Copy)]
struct Probe<'a> {
    /// The numbers of the parts to enter. Without a path, the probe makes up a value, which is the only way
    /// past an element of a tuple.
    path: Option<&'a [usize]>,
    depth: usize,
    /// Whether the next value is the content of a variant.
    is_variant: bool,
    finding: &'a Cell<Option<Finding>>,
}

/// Leads a visitor to one part of its type.
struct Part<'a> {
    /// The part's own probe.
    probe: Probe<'a>,
    /// Its position in a tuple. In a map, the key is 0 and the value is 1.
    number: usize,
    /// Its name in a struct or an enum.
    name: &'static str,
}

impl<'a> Probe<'a> {
    fn deeper(self) -> Result<Self> {
        if self.depth == DEPTH_MAX {
            return Err(Stop::Ended);
        }
        Ok(Self { depth: self.depth + 1, is_variant: false, ..self })
    }

    fn has_arrived(self) -> bool {
        self.path.is_some_and(<[usize]>::is_empty)
    }

    fn note(self, visitor: &'static str, kind: Kind, names: Vec<String>) -> Stop {
        let visitor = if self.is_variant { None } else { Some(visitor) };
        self.finding.set(Some(Finding { visitor, kind, names }));
        Stop::Ended
    }

    /// Returns the next part on the path, or the first part of a made-up value.
    fn enter(self, names: &'static [&'static str]) -> Result<Part<'a>> {
        let (number, path) = match self.path {
            Some([number, rest @ ..]) => (*number, Some(rest)),
            Some([]) | None => (0, None),
        };
        let name = names.get(number).copied().unwrap_or_default();
        Ok(Part { probe: Self { path, ..self.deeper()? }, number, name })
    }

    fn enter_named(
        self,
        visitor: &'static str,
        kind: Kind,
        names: &'static [&'static str],
    ) -> Result<Part<'a>> {
        if self.has_arrived() {
            return Err(self.note(visitor, kind, owned(names)));
        }
        self.enter(names)
    }

    fn enter_numbered(self, visitor: &'static str, kind: Kind, len: usize) -> Result<Part<'a>> {
        if self.has_arrived() {
            return Err(self.note(visitor, kind, (0..len).map(|number| number.to_string()).collect()));
        }
        self.enter(&[])
    }

    /// A path ends at a scalar, so only a made-up value continues past one.
    const fn pass_scalar(self) -> Result<()> {
        if self.path.is_some() { Err(Stop::Ended) } else { Ok(()) }
    }
}

fn owned(names: &[&str]) -> Vec<String> {
    names.iter().copied().map(str::to_owned).collect()
}

macro_rules! scalars {
    ($($($method:ident)|+ => $visit:ident($($value:expr)?)),* $(,)?) => {$(
        scalars!(@each $visit($($value)?): $($method)+);
    )*};
    (@each $visit:ident $arguments:tt: $($method:ident)+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            self.pass_scalar()?;
            visitor.$visit $arguments
        }
    )+};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Stop;

    // Many IDs are numbers other than zero, or such numbers as text.
    scalars! {
        deserialize_u8 | deserialize_u16 | deserialize_u32 | deserialize_u64 | deserialize_u128 => visit_u8(1),
        deserialize_i8 | deserialize_i16 | deserialize_i32 | deserialize_i64 | deserialize_i128 => visit_u8(1),
        deserialize_f32 | deserialize_f64 => visit_u8(1),
        deserialize_char | deserialize_str | deserialize_string => visit_str("1"),
        deserialize_bytes | deserialize_byte_buf => visit_bytes(&[]),
        deserialize_bool => visit_bool(false),
        deserialize_unit | deserialize_ignored_any => visit_unit(),
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if !self.has_arrived() {
            self.pass_scalar()?;
            return visitor.visit_u8(1);
        }

        // A tagged enum takes the first element of a sequence for its tag.
        let variants = match visitor.visit_seq(SeqDeserializer::<_, Stop>::new(once(UNKNOWN_TAG))) {
            Err(Stop::UnknownTag(variants)) => owned(variants),
            _ => Vec::new(),
        };
        Err(self.note(type_name::<V>(), Kind::Buffered, variants))
    }

    /// Only a struct with `flatten` reads a map's keys as identifiers.
    fn deserialize_identifier<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
        if self.has_arrived() {
            return Err(self.note(type_name::<V>(), Kind::Buffered, Vec::new()));
        }
        Err(Stop::Ended)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.path.is_some() { visitor.visit_some(self.deeper()?) } else { visitor.visit_none() }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self.deeper()?)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let part = self.enter_numbered(type_name::<V>(), Kind::List, 1)?;
        visitor.visit_seq(Elements { len: usize::from(self.path.is_some()), next: 0, part })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value> {
        let part = self.enter_numbered(type_name::<V>(), Kind::List, len.min(ELEMENTS_MAX))?;
        visitor.visit_seq(Elements { len, next: 0, part })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_map(self.enter_numbered(type_name::<V>(), Kind::Map, 2)?)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let part = self.enter_named(type_name::<V>(), Kind::Struct, fields)?;
        if self.path.is_some() {
            visitor.visit_map(part)
        } else {
            visitor.visit_seq(Elements { len: fields.len(), next: 0, part })
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_enum(self.enter_named(type_name::<V>(), Kind::Enum, variants)?)
    }
}

/// The elements of a list. All but `part` are made up.
struct Elements<'a> {
    len: usize,
    next: usize,
    part: Part<'a>,
}

impl<'de> de::SeqAccess<'de> for Elements<'_> {
    type Error = Stop;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        if self.next == self.len {
            return Ok(None);
        }

        let path = if self.next == self.part.number { self.part.probe.path } else { None };
        self.next += 1;
        seed.deserialize(Probe { path, ..self.part.probe }).map(Some)
    }
}

/// A made-up map is empty. Any other has one entry, in which the probe ends.
impl<'de> de::MapAccess<'de> for Part<'_> {
    type Error = Stop;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        if self.probe.path.is_none() {
            Ok(None)
        } else if !self.name.is_empty() {
            seed.deserialize(StrDeserializer::<Stop>::new(self.name)).map(Some)
        } else if self.number == 0 {
            seed.deserialize(self.probe).and(Err(Stop::Ended))
        } else {
            Err(Stop::Ended)
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        seed.deserialize(self.probe).and(Err(Stop::Ended))
    }

    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: V,
    ) -> Result<Option<(K::Value, V::Value)>> {
        // The value needs no key, which might be impossible to make up.
        if self.number == 0 && self.next_key_seed(key)?.is_none() {
            return Ok(None);
        }
        self.next_value_seed(value).and(Err(Stop::Ended))
    }
}

impl<'de, 'a> de::EnumAccess<'de> for Part<'a> {
    type Error = Stop;
    type Variant = Probe<'a>;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Probe<'a>)> {
        Ok((seed.deserialize(StrDeserializer::<Stop>::new(self.name))?, self.probe))
    }
}

impl<'de> de::VariantAccess<'de> for Probe<'_> {
    type Error = Stop;

    fn unit_variant(self) -> Result<()> {
        self.pass_scalar()
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value> {
        Self { is_variant: true, ..self }.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        Self { is_variant: true, ..self }.deserialize_struct("", fields, visitor)
    }
}
