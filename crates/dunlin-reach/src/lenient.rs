//! Reads JSON as web frameworks write it: [`parse`] for a document, and functions for `#[serde(default, deserialize_with = "…")]` for its fields.
//!
//! Go writes an unset field as `""` or `null`, a model of FastAPI as `null`, and PHP writes an empty object as `[]`. Databases have numbers as IDs. Each
//! of these has one evident meaning. All other values of a wrong type are errors that name the field.
//!
//! ```
//! use dunlin_reach::lenient;
//!
//! #[derive(serde::Deserialize, Default)]
//! #[serde(default)]
//! struct Invitation {
//!     #[serde(deserialize_with = "lenient::id")]
//!     user: Option<String>,
//!     #[serde(deserialize_with = "lenient::ids")]
//!     groups: Vec<String>,
//! }
//!
//! let invitation: Invitation = lenient::parse(br#"{"user": 42, "groups": null}"#)?;
//! assert_eq!(invitation.user.as_deref(), Some("42"));
//! assert!(invitation.groups.is_empty());
//! # Ok::<(), lenient::ParseError>(())
//! ```

mod id;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::fmt;
use std::marker::PhantomData;

use serde::de::value::{MapAccessDeserializer, MapDeserializer, SeqAccessDeserializer};
use serde::de::{DeserializeOwned, Error, IgnoredAny, MapAccess, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

pub use self::id::Id;
use crate::Base64;

/// Why a document was refused. The text includes the cause, because it is meant for the author of the document.
#[derive(Debug)]
pub struct ParseError {
    field: Option<String>,
    cause: serde_json::Error,
}

impl ParseError {
    /// Path of the field with the fault, such as `push[2].group`. `None` for a fault of the whole document.
    #[must_use]
    pub fn field(&self) -> Option<&str> {
        self.field.as_deref()
    }
}

impl fmt::Display for ParseError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.field {
            Some(field) => write!(formatter, "field `{}`: {}", field.escape_debug(), self.cause),
            None => self.cause.fmt(formatter),
        }
    }
}

impl std::error::Error for ParseError {}

/// Reads a document that is an [`object`]. A byte order mark is skipped, and an empty document is an object without fields.
/// Half of a surrogate pair, which JavaScript leaves when it truncates a text, becomes U+FFFD.
///
/// # Errors
///
/// [`ParseError`] if the document is not JSON, or not a `T`.
pub fn parse<T: DeserializeOwned>(document: &[u8]) -> Result<T, ParseError> {
    #[derive(Deserialize)]
    #[serde(bound = "T: Deserialize<'de>")]
    struct Document<T>(#[serde(deserialize_with = "object")] T);

    let document = document.strip_prefix("\u{feff}".as_bytes()).unwrap_or(document);
    let document = if document.trim_ascii().is_empty() { b"{}" } else { document };
    dunlin_wire::parse_json(document).map(|Document(value)| value).or_else(|_| parse_with_path(document))
}

/// Reads a document again to find the field with the fault. That copies the name of each field, which valid documents do not need.
fn parse_with_path<T: DeserializeOwned>(document: &[u8]) -> Result<T, ParseError> {
    let mut json = serde_json::Deserializer::from_slice(document);
    let mut track = serde_path_to_error::Track::new();
    let read = object(serde_path_to_error::Deserializer::new(&mut json, &mut track));
    read.and_then(|value| json.end().map(|()| value)).map_err(|cause| {
        let path = track.path();
        let is_in_field = cause.is_data() && path.iter().next().is_some();
        ParseError { field: is_in_field.then(|| path.to_string()), cause }
    })
}

/// Reads an object. `null`, `""` and `[]` are an object without fields.
///
/// # Errors
///
/// For other values, such as a list with items, and for fields that `T` refuses.
pub fn object<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<T, D::Error> {
    deserializer.deserialize_any(ObjectVisitor(PhantomData))
}

/// Reads a list. `null`, `""` and `{}` are an empty list.
///
/// # Errors
///
/// For other values, and for items that `T` refuses.
pub fn list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
    deserializer.deserialize_any(ListVisitor(PhantomData))
}

/// Reads a value for which `null` means the default, such as a flag.
///
/// # Errors
///
/// For values that `T` refuses.
pub fn or_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// Reads a text. `null` and `""` are unset.
///
/// # Errors
///
/// For values that are not text.
pub fn text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<String>::deserialize(deserializer)?.filter(|text| !text.is_empty()))
}

/// Reads an [`Id`]. `null` and `""` are unset.
///
/// # Errors
///
/// For values that are neither text nor a whole number.
pub fn id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(id_or_empty(deserializer)?.filter(|id| !id.is_empty()))
}

/// Reads an [`Id`] that may be `""`, for a receiver or filter that would select more if it were unset.
///
/// # Errors
///
/// As for [`id`].
pub fn id_or_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<Id>::deserialize(deserializer)?.map(String::from))
}

/// Reads a [`list`] of [`Id`]s in its order, without unset items and repetitions.
///
/// # Errors
///
/// As for [`list`] and [`id`].
pub fn ids<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let items: Vec<Option<Id>> = list(deserializer)?;
    let mut seen = HashSet::new();
    let ids = items.into_iter().flatten().map(String::from);
    Ok(ids.filter(|id| !id.is_empty() && seen.insert(id.clone())).collect())
}

/// Reads [`ids`] that differ from `null` when there are none.
///
/// # Errors
///
/// As for [`ids`].
pub fn optional_ids<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<String>>, D::Error> {
    #[derive(Deserialize)]
    struct Ids(#[serde(deserialize_with = "ids")] Vec<String>);

    Ok(Option::deserialize(deserializer)?.map(|Ids(ids)| ids))
}

/// The field `body_base64`, unless it is unset. Empty bytes are a valid payload, such as a Protobuf message without fields, so they are unset only
/// beside a `body` that is not `null`.
#[must_use]
pub fn body_base64(body: Option<&RawValue>, body_base64: Option<Base64>) -> Option<Base64> {
    let has_body = body.is_some_and(|body| body.get() != "null");
    body_base64.filter(|Base64(bytes)| !(has_body && bytes.is_empty()))
}

struct ObjectVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ObjectVisitor<T> {
    type Value = T;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<T, A::Error> {
        T::deserialize(MapAccessDeserializer::new(fields))
    }

    fn visit_unit<E: Error>(self) -> Result<T, E> {
        T::deserialize(MapDeserializer::new(std::iter::empty::<(&str, ())>()))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        if text.is_empty() {
            self.visit_unit()
        } else {
            Err(E::invalid_type(Unexpected::Other("text"), &self))
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<T, A::Error> {
        match items.next_element::<IgnoredAny>()? {
            None => self.visit_unit(),
            Some(_) => Err(Error::invalid_type(Unexpected::Other("list"), &self)),
        }
    }
}

struct ListVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
    type Value = Vec<T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Vec<T>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(items))
    }

    fn visit_unit<E: Error>(self) -> Result<Vec<T>, E> {
        Ok(Vec::new())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Vec<T>, E> {
        if text.is_empty() {
            self.visit_unit()
        } else {
            Err(E::invalid_type(Unexpected::Other("text"), &self))
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Vec<T>, A::Error> {
        match fields.next_key::<IgnoredAny>()? {
            None => self.visit_unit(),
            Some(_) => Err(Error::invalid_type(Unexpected::Other("object"), &self)),
        }
    }
}
