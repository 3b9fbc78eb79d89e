//! Finds NaN and infinity in a value, which `serde_json` silently writes as `null`.
//!
//! [`NullWatch`] notices at no cost whether JSON has any `null`. Only then does [`check`] have to look.

use std::fmt::Display;
use std::io;

use serde::Serialize;
use serde::ser::{self, Serializer};
use serde_json::ser::{CompactFormatter, Formatter};

/// Formats compact JSON, and sets its flag at a `null`.
pub(super) struct NullWatch<'a>(pub(super) &'a mut bool);

impl Formatter for NullWatch<'_> {
    fn write_null<W: io::Write + ?Sized>(&mut self, writer: &mut W) -> io::Result<()> {
        *self.0 = true;
        CompactFormatter.write_null(writer)
    }
}

/// Fails if a value that has been serialized has a float that isn't finite. The type is erased, so that this
/// isn't compiled for each one.
pub(super) fn check(value: &dyn erased_serde::Serialize) -> serde_json::Result<()> {
    let mut search = Search::default();
    // A value may be serializable only once, such as one that drains an iterator.
    value.serialize(&mut search).ok();
    let Some((field, float)) = search.found else { return Ok(()) };

    let place = field.map_or_else(|| "it contains".to_owned(), |field| format!("its field `{field}` has"));
    Err(ser::Error::custom(format_args!("{place} the float {float}, which JSON lacks: use an `Option`")))
}

/// A serializer that writes nothing.
#[derive(Default)]
struct Search {
    /// The innermost field around the current value.
    field: Option<&'static str>,
    /// The first float that isn't finite, with its field.
    found: Option<(Option<&'static str>, f64)>,
}

type Visited = serde_json::Result<()>;

impl Search {
    fn visit<T: Serialize + ?Sized>(&mut self, value: &T) -> Visited {
        value.serialize(self)
    }

    fn visit_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Visited {
        let outer = self.field.replace(name);
        self.visit(value)?;
        self.field = outer;
        Ok(())
    }
}

/// Defines methods for values that contain no float.
macro_rules! skipped {
    ($($method:ident($($type:ty),*))*) => {$(
        fn $method(self, $(_: $type),*) -> Visited {
            Ok(())
        }
    )*};
}

/// Defines methods that begin a value with several items.
macro_rules! entered {
    ($($method:ident($($type:ty),*))*) => {$(
        fn $method(self, $(_: $type),*) -> serde_json::Result<Self> {
            Ok(self)
        }
    )*};
}

impl Serializer for &mut Search {
    type Ok = ();
    type Error = serde_json::Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    skipped! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_none() serialize_unit() serialize_unit_struct(&'static str)
        serialize_unit_variant(&'static str, u32, &'static str)
    }

    entered! {
        serialize_seq(Option<usize>)
        serialize_tuple(usize)
        serialize_tuple_struct(&'static str, usize)
        serialize_tuple_variant(&'static str, u32, &'static str, usize)
        serialize_map(Option<usize>)
        serialize_struct(&'static str, usize)
        serialize_struct_variant(&'static str, u32, &'static str, usize)
    }

    fn serialize_f32(self, value: f32) -> Visited {
        self.serialize_f64(value.into())
    }

    fn serialize_f64(self, value: f64) -> Visited {
        if !value.is_finite() && self.found.is_none() {
            self.found = Some((self.field, value));
        }
        Ok(())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Visited {
        self.visit(value)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Visited {
        self.visit(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        value: &T,
    ) -> Visited {
        self.visit(value)
    }

    fn collect_str<T: Display + ?Sized>(self, _: &T) -> Visited {
        Ok(())
    }
}

impl ser::SerializeMap for &mut Search {
    type Ok = ();
    type Error = serde_json::Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Visited {
        self.visit(key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Visited {
        self.visit(value)
    }

    fn end(self) -> Visited {
        Ok(())
    }
}

macro_rules! items {
    ($($trait:ident::$method:ident($($name:ident)?) => $visit:ident)*) => {$(
        impl ser::$trait for &mut Search {
            type Ok = ();
            type Error = serde_json::Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Visited {
                self.$visit($($name,)? value)
            }

            fn end(self) -> Visited {
                Ok(())
            }
        }
    )*};
}

items! {
    SerializeSeq::serialize_element() => visit
    SerializeTuple::serialize_element() => visit
    SerializeTupleStruct::serialize_field() => visit
    SerializeTupleVariant::serialize_field() => visit
    SerializeStruct::serialize_field(name) => visit_field
    SerializeStructVariant::serialize_field(name) => visit_field
}
