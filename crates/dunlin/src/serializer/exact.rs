//! JSON from which a value comes back as it was: for rooms, their scheduled calls and information, and the shared values of sessions.
//!
//! Format 1 is what `serde_json` writes, and all versions read it. It is used for each value that it can hold. Other values are written in format 2, as
//! `["$dunlin/2", value]`. There an array whose first element is a string with a leading `$` is tagged:
//!
//! | array | value |
//! |---|---|
//! | `["$float", "inf"]` | a float that is not finite: `inf`, `-inf` or `NaN` |
//! | `["$some", null]` | `Some` of a value that could be taken for `None` |
//! | `["$map", key, value, ..]` | a map, with keys of any type |
//! | `["$array", "$5", ..]` | an array that could be taken for a tagged one |
//!
//! `exact/writer.rs` and `exact/reader.rs` handle both formats, and leave strings and numbers to `serde_json`. They exist because `serde_json` drops these
//! values without an error, and has a fixed limit on the depth of those that it reads.
//! `exact/downgrade.rs` converts format 2 for nodes that lack it.

mod downgrade;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

use std::fmt::Display;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::downgrade::downgrade;
#[cfg(feature = "cluster")]
pub(crate) use self::downgrade::{UNREADABLE, downgrade_or_hide, reads_format_2};
pub(crate) use self::reader::{Document, Unread};
pub(crate) use self::writer::{write_as, write_field};

/// Levels of a value that fit on the stack of any thread: a payload of a client has up to 127, and the application puts it into values of its own.
pub(crate) const DEPTH_MAX: usize = 256;
/// Start of a text in format 2.
const MARK: &str = r#"["$dunlin/2""#;
/// Start of the names of the types that `serde_json` writes as they are, such as `RawValue`.
const RAW_TYPES: &str = "$serde_json::";

/// The format in which a value is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// Format 1.
    Plain,
    /// Format 2.
    Tagged,
}

/// Why a value cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExactError {
    #[error("the value needs format 2")]
    NeedsTags,
    #[error("the value has more than {0} levels")]
    TooDeep(usize),
    /// The message of the value's type, or of the parser.
    #[error("{0}")]
    Invalid(String),
}

type Result<T> = std::result::Result<T, ExactError>;

/// Writes a value, in format 1 if that can hold it.
pub(crate) fn write<T: Serialize + ?Sized>(value: &T) -> Result<String> {
    write_as(value, Format::Plain, DEPTH_MAX).or_else(|_| write_as(value, Format::Tagged, DEPTH_MAX))
}

/// Reads a value of [`write`].
pub(crate) fn read<T: DeserializeOwned>(text: &[u8]) -> Result<T> {
    if !is_tagged(text) {
        return Ok(serde_json::from_slice(text)?);
    }
    Document::new(text, DEPTH_MAX)?.read(&mut Unread::default())
}

/// Whether a text has format 2.
pub(crate) fn is_tagged(text: &[u8]) -> bool {
    text.starts_with(MARK.as_bytes())
}

impl From<serde_json::Error> for ExactError {
    fn from(error: serde_json::Error) -> Self {
        // The position counts from the start of a string or number, so it would mislead.
        let (message, position) =
            (error.to_string(), format!(" at line {} column {}", error.line(), error.column()));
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
