//! Reads both formats of `exact.rs`, and records stored fields that the target type can't represent.
//!
//! Invariant: format 1 text yields the same value as with `serde_json`.

use std::collections::BTreeSet;

use serde::de::{self, DeserializeSeed, Deserializer, Error as _, IgnoredAny, Visitor};
use serde::{Deserialize, forward_to_deserialize_any};
use serde_json::Number;
use serde_json::de::SliceRead;

use super::part::{PART, Part, first_container};
use super::{ExactError, Format, MARK, RAW_TYPES, Result};

/// How many fields of each kind [`Unread`] lists, which is enough for one log line.
const UNREAD_MAX: usize = 16;

/// The text of one value.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Document<'de> {
    pub(crate) text: &'de str,
    pub(crate) format: Format,
    depth_max: usize,
}

/// The dotted paths of fields whose stored values weren't read.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Unread {
    /// Fields that the type does not have.
    pub(crate) unknown: BTreeSet<String>,
    /// Non-finite floats that release `b0d6e39` stored as `null`. They are read as NaN.
    pub(crate) null_floats: BTreeSet<String>,
}

impl<'de> Document<'de> {
    /// Wraps text in either format, nested up to `depth_max` levels.
    pub(crate) fn new(text: &'de [u8], depth_max: usize) -> Result<Self> {
        let text = std::str::from_utf8(text).map_err(ExactError::custom)?;
        let Some(rest) = text.strip_prefix(MARK) else {
            return Ok(Self { text, format: Format::Plain, depth_max });
        };
        let text = rest.trim().strip_prefix(',').and_then(|rest| rest.strip_suffix(']'));
        let text = text.ok_or_else(|| ExactError::custom("the text is incomplete"))?;
        Ok(Self { text, format: Format::Tagged, depth_max })
    }

    /// Wraps the output of `write_field`.
    pub(crate) const fn of_field(text: &'de str, format: Format, depth_max: usize) -> Self {
        Self { text, format, depth_max }
    }

    /// Wraps a raw part of this document, which inherits its format.
    pub(crate) fn part(self, part: Part<'de>) -> Self {
        Self { text: part.0, ..self }
    }

    /// Reads the value. An error names the field.
    pub(crate) fn read<T: Deserialize<'de>>(self, unread: &mut Unread) -> Result<T> {
        let Self { text: rest, format, depth_max } = self;
        let mut reader =
            Reader { rest, format, depth: 0, depth_max, is_key: false, path: Vec::new(), unread };
        match T::deserialize(&mut reader) {
            Ok(value) if reader.peek().is_none() => Ok(value),
            outcome => Err(reader.failure(outcome.err())),
        }
    }
}

/// Generic methods are compiled for each application type, so they delegate to non-generic ones.
struct Reader<'a, 'de> {
    rest: &'de str,
    format: Format,
    depth: usize,
    depth_max: usize,
    /// Whether the next value is a map key.
    is_key: bool,
    /// The names of the open fields. Map keys are left out, because they are user data.
    path: Vec<&'de str>,
    unread: &'a mut Unread,
}

/// The rest of an open array or object.
struct Items<'r, 'a, 'de> {
    reader: &'r mut Reader<'a, 'de>,
    end: char,
    is_first: bool,
    /// Whether the keys are field names.
    is_struct: bool,
}

/// The kind of the next value. A scalar has been read; the others are still to be opened.
enum Token<'de> {
    Map,
    Seq,
    Some,
    Null,
    Bool(bool),
    Number(Number),
    NotFinite(f64),
    Str(&'de str),
    Unescaped(String),
}

/// Parses a whole text with `serde_json`. Uses the byte parser, which applications compile anyway for
/// payloads.
fn parse<'de, T>(
    text: &'de str,
    read: impl FnOnce(&mut serde_json::Deserializer<SliceRead<'de>>) -> serde_json::Result<T>,
) -> Result<T> {
    let mut json = serde_json::Deserializer::from_slice(text.as_bytes());
    let value = read(&mut json)?;
    json.end()?;
    Ok(value)
}

/// Splits a string off the text if it escapes only quotes and backslashes, as JSON inside a string does.
/// Channel histories consist of those, and `serde_json` would grow a buffer several times for each.
fn split_quoted_json(text: &str) -> Option<(String, &str)> {
    let content = text.strip_prefix('"')?;
    let bytes = content.as_bytes();
    let mut end = 0;
    let mut escapes = 0;
    loop {
        match *bytes.get(end)? {
            b'"' => break,
            b'\\' if matches!(bytes.get(end + 1)?, b'"' | b'\\') => {
                escapes += 1;
                end += 2;
            }
            b'\\' | ..b' ' => return None,
            _ => end += 1,
        }
    }

    let mut string = String::with_capacity(end - escapes);
    let mut rest = content.get(..end)?;
    while let Some(at) = rest.bytes().position(|byte| byte == b'\\') {
        string.push_str(rest.get(..at)?);
        string.push_str(rest.get(at + 1..at + 2)?);
        rest = rest.get(at + 2..)?;
    }
    string.push_str(rest);
    Some((string, content.get(end + 1..)?))
}

fn note(fields: &mut BTreeSet<String>, path: &[&str]) {
    if fields.len() < UNREAD_MAX && !path.is_empty() {
        fields.insert(path.join("."));
    }
}

impl<'a, 'de> Reader<'a, 'de> {
    /// Adds the current field's path to an error. `None` means that text follows the value.
    fn failure(&self, error: Option<ExactError>) -> ExactError {
        match error {
            None => ExactError::custom("text follows the value"),
            Some(ExactError::Invalid(message)) if !self.path.is_empty() => {
                ExactError::Invalid(format!("field `{}`: {message}", self.path.join(".")))
            }
            Some(error) => error,
        }
    }

    fn peek(&mut self) -> Option<char> {
        self.rest = self.rest.trim_ascii_start();
        self.rest.chars().next()
    }

    fn skip(&mut self, text: &str) -> bool {
        let rest = self.rest.trim_ascii_start().strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn expect(&mut self, mark: char) -> Result<()> {
        let rest = self.rest.trim_ascii_start().strip_prefix(mark);
        self.rest = rest.ok_or_else(|| ExactError::custom(format_args!("expected `{mark}`")))?;
        Ok(())
    }

    /// Returns the next value, with its quotes, if it's a string without escapes. Most strings, such as field
    /// names, take this fast path.
    fn peek_simple_string(&self) -> Option<&'de str> {
        let content = self.rest.strip_prefix('"')?.as_bytes();
        let len = content.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?;
        if content.get(len) == Some(&b'"') { self.rest.get(..len + 2) } else { None }
    }

    /// The text of the next value, of any depth.
    fn peek_value(&mut self) -> Result<&'de str> {
        if matches!(self.peek(), Some('{' | '[')) {
            return first_container(self.rest).ok_or_else(|| ExactError::custom("the text is incomplete"));
        }
        if let Some(string) = self.peek_simple_string() {
            return Ok(string);
        }
        let mut values = serde_json::Deserializer::from_str(self.rest).into_iter::<IgnoredAny>();
        values.next().transpose()?;
        let value = self.rest.get(..values.byte_offset()).filter(|value| !value.is_empty());
        value.ok_or_else(|| ExactError::custom("the text is incomplete"))
    }

    fn take_value(&mut self) -> Result<&'de str> {
        let value = self.peek_value()?;
        self.rest = self.rest.get(value.len()..).unwrap_or_default();
        Ok(value)
    }

    /// Parses the next value with `serde_json`. Unlike `take_value` and [`parse`], it reads the text only once.
    fn parse_next<T>(
        &mut self,
        read: impl FnOnce(&mut serde_json::Deserializer<SliceRead<'de>>) -> serde_json::Result<T>,
    ) -> Result<T> {
        let mut json = serde_json::Deserializer::from_slice(self.rest.as_bytes());
        let value = read(&mut json)?;
        let len = json.into_iter::<IgnoredAny>().byte_offset();
        self.rest = self.rest.get(len..).unwrap_or_default();
        Ok(value)
    }

    fn take_escaped_string(&mut self) -> Result<String> {
        let Some((string, rest)) = split_quoted_json(self.rest) else {
            return self.parse_next(|json| String::deserialize(json));
        };
        self.rest = rest;
        Ok(string)
    }

    /// Takes the text of a number or Boolean, and strips the quotes that it has as an object key.
    fn take_number(&mut self) -> Result<&'de str> {
        let value = self.take_value()?;
        Ok(if self.is_key { value.trim_matches('"') } else { value })
    }

    /// The tag of the next value, with its quotes.
    fn peek_tag(&self) -> Option<&'de str> {
        if self.format != Format::Tagged {
            return None;
        }
        let array = self.rest.trim_ascii_start().strip_prefix('[')?.trim_ascii_start();
        array.get(..array.strip_prefix("\"$")?.find('"')? + 3)
    }

    /// Opens an array or object and skips its tag.
    fn open(&mut self, is_struct: bool) -> Result<Items<'_, 'a, 'de>> {
        if self.depth >= self.depth_max {
            return Err(ExactError::TooDeep(self.depth_max));
        }
        let tag = self.peek_tag();
        let (start, end) = if self.peek() == Some('[') { ('[', ']') } else { ('{', '}') };
        self.expect(start)?;
        let is_first = !tag.is_some_and(|tag| self.skip(tag));
        self.depth += 1;
        self.is_key = false;
        Ok(Items { reader: self, end, is_first, is_struct })
    }

    fn close(&mut self, end: char) -> Result<()> {
        self.depth -= 1;
        self.expect(end)
    }

    fn token(&mut self) -> Result<Token<'de>> {
        Ok(match (self.peek(), self.peek_tag()) {
            (Some('{'), _) | (_, Some(r#""$map""#)) => Token::Map,
            (Some('['), None | Some(r#""$array""#)) => Token::Seq,
            (_, Some(r#""$some""#)) => Token::Some,
            (_, Some(r#""$float""#)) => {
                let (_, name): (IgnoredAny, &str) = serde_json::from_str(self.take_value()?)?;
                Token::NotFinite(name.parse().map_err(ExactError::custom)?)
            }
            (_, Some(_)) => return Err(ExactError::custom("unknown tag")),
            (Some('"'), None) => match self.peek_simple_string() {
                Some(string) => {
                    self.rest = self.rest.get(string.len()..).unwrap_or_default();
                    Token::Str(string.trim_matches('"'))
                }
                None => Token::Unescaped(self.take_escaped_string()?),
            },
            (_, None) => match self.take_value()? {
                "null" => Token::Null,
                "true" => Token::Bool(true),
                "false" => Token::Bool(false),
                number => Token::Number(serde_json::from_str(number)?),
            },
        })
    }

    /// Passes the next value to the visitor method for its actual type.
    fn visit<V: Visitor<'de>>(&mut self, is_struct: bool, visitor: V) -> Result<V::Value> {
        let scalar = match self.token()? {
            Token::Null => visitor.visit_unit(),
            Token::Bool(value) => visitor.visit_bool(value),
            Token::Number(number) => number.deserialize_any(visitor),
            Token::NotFinite(number) => visitor.visit_f64(number),
            Token::Str(text) => visitor.visit_borrowed_str(text),
            Token::Unescaped(text) => visitor.visit_string(text),
            token @ (Token::Map | Token::Seq | Token::Some) => {
                let items = self.open(is_struct)?;
                let end = items.end;
                let value = match token {
                    Token::Map => visitor.visit_map(items),
                    Token::Seq => visitor.visit_seq(items),
                    _ => {
                        self.expect(',')?;
                        visitor.visit_some(&mut *self)
                    }
                };

                if value.is_ok() {
                    self.close(end)?;
                }
                return value;
            }
        };
        scalar.map_err(ExactError::from)
    }

    /// Skips the `null` that release `b0d6e39` stored for a non-finite float.
    fn skip_null_float(&mut self) -> bool {
        let is_null = self.format == Format::Plain && self.skip("null");
        if is_null {
            note(&mut self.unread.null_floats, &self.path);
        }
        is_null
    }
}

macro_rules! scalars {
    ($take:ident: $($method:ident $(or $repair:ident)?),*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            $(if self.$repair() {
                return visitor.visit_f64(f64::NAN);
            })?
            match self.peek() {
                Some('[' | '{') => self.visit(false, visitor),
                _ => parse(self.$take()?, |json| json.$method(visitor)),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'_, 'de> {
    type Error = ExactError;

    scalars! { take_number:
        deserialize_i8, deserialize_i16, deserialize_i32, deserialize_i64, deserialize_i128,
        deserialize_u8, deserialize_u16, deserialize_u32, deserialize_u64, deserialize_u128,
        deserialize_bool, deserialize_f32 or skip_null_float, deserialize_f64 or skip_null_float
    }

    scalars! { take_value: deserialize_bytes, deserialize_byte_buf }

    forward_to_deserialize_any! { char unit unit_struct seq tuple tuple_struct map identifier }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.visit(false, visitor)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        // Pass non-string keys as text, so that a `serde_json::Value` can represent any map.
        if self.is_key && self.peek() != Some('"') {
            return visitor.visit_borrowed_str(self.take_value()?);
        }
        self.visit(false, visitor)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.skip("null") {
            visitor.visit_none()
        } else if self.peek_tag() == Some(r#""$some""#) {
            self.visit(false, visitor)
        } else {
            visitor.visit_some(self)
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value> {
        if name == PART {
            return visitor.visit_borrowed_str(self.take_value()?);
        }
        if name.starts_with(RAW_TYPES) {
            return self.parse_next(|json| json.deserialize_newtype_struct(name, visitor));
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.visit(true, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match self.peek() {
            Some('{') => {
                let value = visitor.visit_enum(self.open(false)?)?;
                self.close('}')?;
                Ok(value)
            }
            _ => parse(self.take_value()?, |json| json.deserialize_enum(name, variants, visitor)),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.take_value()?;
        note(&mut self.unread.unknown, &self.path);
        visitor.visit_unit()
    }
}

impl Items<'_, '_, '_> {
    /// Moves to the next item, if there is one.
    fn advance(&mut self) -> Result<bool> {
        if self.reader.peek() == Some(self.end) {
            return Ok(false);
        }
        if !std::mem::take(&mut self.is_first) {
            self.reader.expect(',')?;
        }
        Ok(true)
    }

    fn advance_to_key(&mut self) -> Result<bool> {
        if !self.advance()? {
            return Ok(false);
        }
        if self.is_struct {
            let name = self.reader.peek_value()?;
            self.reader.path.push(name.trim_matches('"'));
        }
        self.reader.is_key = true;
        Ok(true)
    }
}

impl<'de> de::SeqAccess<'de> for Items<'_, '_, 'de> {
    type Error = ExactError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        if self.advance()? { seed.deserialize(&mut *self.reader).map(Some) } else { Ok(None) }
    }
}

impl<'de> de::MapAccess<'de> for Items<'_, '_, 'de> {
    type Error = ExactError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        if !self.advance_to_key()? {
            return Ok(None);
        }
        let key = seed.deserialize(&mut *self.reader);
        self.reader.is_key = false;
        key.map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        self.reader.expect(if self.end == '}' { ':' } else { ',' })?;
        let value = seed.deserialize(&mut *self.reader)?;
        if self.is_struct {
            self.reader.path.pop();
        }
        Ok(value)
    }
}

impl<'de> de::EnumAccess<'de> for Items<'_, '_, 'de> {
    type Error = ExactError;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self)> {
        let variant = seed.deserialize(&mut *self.reader)?;
        self.reader.expect(':')?;
        Ok((variant, self))
    }
}

impl<'de> de::VariantAccess<'de> for Items<'_, '_, 'de> {
    type Error = ExactError;

    fn unit_variant(self) -> Result<()> {
        Deserialize::deserialize(self.reader)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value> {
        seed.deserialize(self.reader)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.reader.visit(false, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &'static [&'static str], visitor: V) -> Result<V::Value> {
        self.reader.visit(true, visitor)
    }
}
