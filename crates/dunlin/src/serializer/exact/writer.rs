//! Writes a value in one of the two formats of `exact.rs`.
//!
//! Invariant: format 1 is byte-identical to `serde_json`'s output, or the value is rejected.

use serde::Serialize;
use serde::ser::{self, Error as _, Serializer};

use super::{ExactError, Format, MARK, RAW_TYPES, Result, is_tagged};

/// The deepest nesting of arrays and objects that `serde_json` reads.
const PLAIN_NESTING_MAX: usize = 127;
/// Such a field is a room's value. Most fit in this many bytes, so the buffer rarely grows.
const FIELD_CAPACITY: usize = 4 << 10;
/// Start of a tagged `Some`.
const SOME: &[u8] = br#"["$some","#;

/// Writes a value of up to `depth_max` levels.
pub(crate) fn write_as<T: Serialize + ?Sized>(value: &T, format: Format, depth_max: usize) -> Result<String> {
    let mut writer = Writer::new(format, 0, depth_max);
    value.serialize(&mut writer)?;
    writer.into_document()
}

/// Returns the text that [`write_as`] produces for a value in a top-level field. Fails with
/// [`ExactError::TooLong`] soon after `len_max` bytes.
pub(crate) fn write_field<T: Serialize>(
    value: &T,
    format: Format,
    depth_max: usize,
    len_max: usize,
) -> Result<String> {
    let mut writer = Writer::new(format, 1, depth_max);
    writer.len_max = len_max;
    writer.out.reserve(FIELD_CAPACITY);
    let written = value.serialize(&mut writer);

    // The value's type may have replaced or ignored the error.
    if writer.is_too_long {
        return Err(ExactError::TooLong);
    }
    written?;
    writer.into_text()
}

/// Generic methods are compiled for each application type, so they delegate to non-generic ones.
struct Writer {
    out: Vec<u8>,
    format: Format,
    /// Open arrays and objects.
    nesting: usize,
    /// Open `Some` values, which use stack space too.
    options: usize,
    depth_max: usize,
    /// Whether a type of [`RAW_TYPES`] is open. Its only field is a string with its JSON.
    is_raw: bool,
    len_max: usize,
    is_too_long: bool,
}

/// An open array or object.
struct Items<'a> {
    writer: &'a mut Writer,
    is_empty: bool,
    /// Its closing brackets, one for each level.
    end: &'static str,
}

impl Writer {
    fn new(format: Format, nesting: usize, depth_max: usize) -> Self {
        Self {
            out: Vec::with_capacity(128),
            format,
            nesting,
            options: 0,
            depth_max,
            is_raw: false,
            len_max: usize::MAX,
            is_too_long: false,
        }
    }

    fn into_text(self) -> Result<String> {
        String::from_utf8(self.out).map_err(ExactError::custom)
    }

    fn into_document(self) -> Result<String> {
        match self.format {
            Format::Plain if is_tagged(&self.out) => Err(ExactError::NeedsTags),
            Format::Plain => self.into_text(),
            Format::Tagged => Ok([MARK, ",", &self.into_text()?, "]"].concat()),
        }
    }

    fn push(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }

    fn insert(&mut self, at: usize, text: &[u8]) {
        self.out.splice(at..at, text.iter().copied());
    }

    fn since(&self, start: usize) -> &[u8] {
        self.out.get(start..).unwrap_or_default()
    }

    fn scalar<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.check_len(0)?;
        Ok(serde_json::to_writer(&mut self.out, value)?)
    }

    fn check_len(&mut self, added_len: usize) -> Result<()> {
        if self.out.len() + added_len > self.len_max {
            self.is_too_long = true;
            return Err(ExactError::TooLong);
        }
        Ok(())
    }

    fn check_tagged(&self) -> Result<()> {
        if self.format == Format::Tagged { Ok(()) } else { Err(ExactError::NeedsTags) }
    }

    fn check_depth(&self) -> Result<()> {
        if self.nesting + self.options > self.depth_max {
            return Err(ExactError::TooDeep(self.depth_max));
        }
        if self.nesting > PLAIN_NESTING_MAX { self.check_tagged() } else { Ok(()) }
    }

    fn not_finite(&mut self, value: f64) -> Result<()> {
        self.check_tagged()?;
        self.push(&format!(r#"["$float","{value}"]"#));
        Ok(())
    }

    /// Tags a `Some` whose value could be mistaken for `None`.
    fn close_some(&mut self, start: usize) -> Result<()> {
        self.options -= 1;
        let written = self.since(start);
        if written == b"null"
            || (self.format == Format::Tagged && written.trim_ascii_start().starts_with(SOME))
        {
            self.check_tagged()?;
            self.insert(start, SOME);
            self.push("]");
        }
        Ok(())
    }

    fn open(&mut self, start: &str, end: &'static str) -> Result<Items<'_>> {
        self.nesting += end.len();
        self.check_depth()?;
        self.push(start);
        Ok(Items { writer: self, is_empty: true, end })
    }

    fn open_variant(&mut self, variant: &str, start: &str, end: &'static str) -> Result<Items<'_>> {
        self.push("{");
        self.scalar(variant)?;
        self.push(":");
        self.open(start, end)
    }
}

macro_rules! scalars {
    ($($method:ident($type:ty))*) => {$(
        fn $method(self, value: $type) -> Result<()> {
            self.scalar(&value)
        }
    )*};
}

impl<'a> Serializer for &'a mut Writer {
    type Ok = ();
    type Error = ExactError;
    type SerializeSeq = Items<'a>;
    type SerializeTuple = Items<'a>;
    type SerializeTupleStruct = Items<'a>;
    type SerializeTupleVariant = Items<'a>;
    type SerializeMap = Items<'a>;
    type SerializeStruct = Items<'a>;
    type SerializeStructVariant = Items<'a>;

    scalars! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_bool(bool) serialize_char(char)
    }

    fn serialize_str(self, value: &str) -> Result<()> {
        self.check_len(value.len())?;
        if !self.is_raw {
            return self.scalar(value);
        }
        // The space tells `downgrade.rs` that the arrays in this text aren't tagged.
        if self.format == Format::Tagged && value.contains("[\"$") {
            self.push(" ");
        }
        self.push(value);
        Ok(())
    }

    fn serialize_f32(self, value: f32) -> Result<()> {
        if value.is_finite() { self.scalar(&value) } else { self.not_finite(value.into()) }
    }

    fn serialize_f64(self, value: f64) -> Result<()> {
        if value.is_finite() { self.scalar(&value) } else { self.not_finite(value) }
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<()> {
        self.collect_seq(value)
    }

    fn serialize_none(self) -> Result<()> {
        self.scalar(&())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        let start = self.out.len();
        self.options += 1;
        self.check_depth()?;
        value.serialize(&mut *self)?;
        self.close_some(start)
    }

    fn serialize_unit(self) -> Result<()> {
        self.scalar(&())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<()> {
        self.scalar(&())
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, variant: &'static str) -> Result<()> {
        self.scalar(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result<()> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<()> {
        let mut object = self.open("{", "}")?;
        object.field(variant, value)?;
        object.close()
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Items<'a>> {
        self.open("[", "]")
    }

    fn serialize_tuple(self, _: usize) -> Result<Items<'a>> {
        self.open("[", "]")
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Items<'a>> {
        self.open("[", "]")
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Items<'a>> {
        self.open_variant(variant, "[", "]}")
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Items<'a>> {
        match self.format {
            Format::Plain => self.open("{", "}"),
            Format::Tagged => Ok(Items { is_empty: false, ..self.open(r#"["$map""#, "]")? }),
        }
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Items<'a>> {
        if name.starts_with(RAW_TYPES) {
            self.is_raw = true;
            return self.open("", "");
        }
        self.open("{", "}")
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Items<'a>> {
        self.open_variant(variant, "{", "}}")
    }
}

impl Items<'_> {
    /// Starts the next item, and returns its offset.
    fn open_item(&mut self) -> usize {
        if !std::mem::take(&mut self.is_empty) {
            self.writer.push(",");
        }
        self.writer.out.len()
    }

    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        let is_first = self.is_empty;
        let start = self.open_item();
        value.serialize(&mut *self.writer)?;
        if is_first {
            self.close_first_element(start);
        }
        Ok(())
    }

    fn close_first_element(&mut self, start: usize) {
        if self.writer.format == Format::Tagged && self.writer.since(start).starts_with(b"\"$") {
            self.writer.insert(start, br#""$array","#);
        }
    }

    fn field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<()> {
        self.open_field(name)?;
        value.serialize(&mut *self.writer)
    }

    fn open_field(&mut self, name: &str) -> Result<()> {
        if !self.writer.is_raw {
            self.open_item();
            self.writer.scalar(name)?;
            self.writer.push(":");
        }
        Ok(())
    }

    fn close_key(&mut self, start: usize) -> Result<()> {
        match (self.writer.format, self.writer.since(start).first()) {
            (Format::Tagged, _) | (Format::Plain, Some(b'"')) => {}
            (Format::Plain, Some(b'[' | b'{' | b'n') | None) => return Err(ExactError::NeedsTags),
            // A number or a Boolean.
            (Format::Plain, Some(_)) => {
                self.writer.insert(start, b"\"");
                self.writer.push("\"");
            }
        }
        Ok(())
    }

    fn close(self) -> Result<()> {
        self.writer.is_raw = false;
        self.writer.nesting -= self.end.len();
        self.writer.push(self.end);
        Ok(())
    }
}

impl ser::SerializeMap for Items<'_> {
    type Ok = ();
    type Error = ExactError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        let start = self.open_item();
        key.serialize(&mut *self.writer)?;
        self.close_key(start)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.writer.push(if self.writer.format == Format::Plain { ":" } else { "," });
        value.serialize(&mut *self.writer)
    }

    fn end(self) -> Result<()> {
        self.close()
    }
}

macro_rules! items {
    ($($trait:ident::$method:ident($($name:ident)?) => $write:ident)*) => {$(
        impl ser::$trait for Items<'_> {
            type Ok = ();
            type Error = ExactError;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<()> {
                self.$write($($name,)? value)
            }

            fn end(self) -> Result<()> {
                self.close()
            }
        }
    )*};
}

items! {
    SerializeSeq::serialize_element() => element
    SerializeTuple::serialize_element() => element
    SerializeTupleStruct::serialize_field() => element
    SerializeTupleVariant::serialize_field() => element
    SerializeStruct::serialize_field(name) => field
    SerializeStructVariant::serialize_field(name) => field
}
