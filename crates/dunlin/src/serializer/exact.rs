//! Lossless JSON, for room state, rooms' scheduled calls and info, and shared session values.
//!
//! Format 1 is what `serde_json` writes. It's used whenever it can represent the
//! value. Other values use format 2, `["$dunlin/2", value]`, in which an array is tagged if its first element
//! is a string that starts with `$`:
//!
//! | array | value |
//! |---|---|
//! | `["$float", "inf"]` | a non-finite float: `inf`, `-inf` or `NaN` |
//! | `["$some", null]` | a `Some` that could be mistaken for `None` |
//! | `["$map", key, value, ..]` | a map, with keys of any type |
//! | `["$array", "$5", ..]` | an array that could be mistaken for a tagged one |
//!
//! `exact/writer.rs` and `exact/reader.rs` handle both formats, and leave strings and numbers to
//! `serde_json`. They exist because `serde_json` silently loses these values, and has a fixed depth limit
//! when reading.

mod ignored;
mod part;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

use std::fmt::Display;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::ignored::ignored_fields;
pub(crate) use self::part::Part;
pub(crate) use self::reader::{Document, Unread};
pub(crate) use self::writer::{write_as, write_field};

/// The nesting depth that fits on any thread's stack. A client payload has up to 127 levels, and the
/// application may nest it in its own values.
pub(crate) const DEPTH_MAX: usize = 256;
/// The prefix of a format 2 document.
const MARK: &str = r#"["$dunlin/2""#;
/// The name prefix of types that `serde_json` writes verbatim, such as `RawValue`.
const RAW_TYPES: &str = "$serde_json::";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// Format 1.
    Plain,
    /// Format 2.
    Tagged,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ExactError {
    #[error("the value needs format 2")]
    NeedsTags,
    #[error("the value has more than {0} levels")]
    TooDeep(usize),
    #[error("the value is longer than its writer allows")]
    TooLong,
    /// An error message from the value's type or from the parser.
    #[error("{0}")]
    Invalid(String),
}

type Result<T> = std::result::Result<T, ExactError>;

/// Writes a value, in format 1 if possible.
pub(crate) fn write<T: Serialize + ?Sized>(value: &T) -> Result<String> {
    write_as(value, Format::Plain, DEPTH_MAX).or_else(|_| write_as(value, Format::Tagged, DEPTH_MAX))
}

/// Reads a value that [`write`] produced.
pub(crate) fn read<T: DeserializeOwned>(text: &[u8]) -> Result<T> {
    if !is_tagged(text) {
        return Ok(serde_json::from_slice(text)?);
    }
    Document::new(text, DEPTH_MAX)?.read(&mut Unread::default())
}

/// Whether the text is in format 2.
pub(crate) fn is_tagged(text: &[u8]) -> bool {
    text.starts_with(MARK.as_bytes())
}

impl From<serde_json::Error> for ExactError {
    fn from(error: serde_json::Error) -> Self {
        // The position is relative to a single string or number, so it would be misleading.
        let message = error.to_string();
        let position = format!(" at line {} column {}", error.line(), error.column());
        Self::Invalid(message.strip_suffix(&position).unwrap_or(&message).to_owned())
    }
}

impl serde::ser::Error for ExactError {
    fn custom<T: Display>(message: T) -> Self {
        Self::Invalid(message.to_string())
    }
}

impl serde::de::Error for ExactError {
    fn custom<T: Display>(message: T) -> Self {
        Self::Invalid(message.to_string())
    }
}
