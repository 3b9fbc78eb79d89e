//! Parses JSON as web frameworks write it. Use [`parse`] for a document, and the other functions with
//! `#[serde(default, deserialize_with = "…")]` for its fields.
//!
//! Go writes an unset field as `""` or `null`, FastAPI models write it as `null`, and PHP writes an empty
//! object as `[]`. Databases use numeric IDs. All of these are unambiguous. Any other type mismatch is an
//! error that names the field.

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

pub(crate) use self::id::Id;
use crate::base64::Base64;

/// An error parsing a document. The message includes the cause, because it is meant for the document's
/// author.
#[derive(Debug)]
pub(crate) struct ParseError {
    field: Option<String>,
    cause: serde_json::Error,
}

impl ParseError {
    /// Returns the invalid field's path, such as `push[2].group`, or `None` if the error concerns the whole
    /// document.
    #[must_use]
    pub(crate) fn field(&self) -> Option<&str> {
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

/// Parses a document as an [`object`]. Follows a byte order mark, and treats an empty document as an empty
/// object. A lone surrogate, which JavaScript can leave when it truncates a string, becomes U+FFFD.
///
/// # Errors
///
/// [`ParseError`] if the document is not JSON, or not a `T`.
pub(crate) fn parse<T: DeserializeOwned>(document: &[u8]) -> Result<T, ParseError> {
    #[derive(Deserialize)]
    #[serde(bound = "T: Deserialize<'de>")]
    struct Document<T>(#[serde(deserialize_with = "object")] T);

    // A replaced character could change a user ID, so the parser receives malformed text as it is.
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(document);
    let document = if is_malformed { document } else { text.as_bytes() };
    let document = if document.trim_ascii().is_empty() { b"{}" } else { document };
    dunlin_wire::parse_json(document).map(|Document(value)| value).or_else(|_| parse_with_path(document))
}

/// Reparses a document to locate the invalid field. This copies every field name, so valid documents skip it.
fn parse_with_path<T: DeserializeOwned>(document: &[u8]) -> Result<T, ParseError> {
    let mut json = serde_json::Deserializer::from_slice(document);
    let mut track = serde_path_to_error::Track::new();
    let read = object(serde_path_to_error::Deserializer::new(&mut json, &mut track));
    read.and_then(|value| json.end().map(|()| value)).map_err(|cause| {
        let path = track.path();
        let is_in_field = cause.is_data() && path.iter().next().is_some();
        ParseError { field: if is_in_field { Some(path.to_string()) } else { None }, cause }
    })
}

/// Deserializes an object, treating `null`, `""` and `[]` as an empty object.
///
/// # Errors
///
/// Fails on other values, such as a non-empty list, and on fields that `T` rejects.
pub(crate) fn object<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<T, D::Error> {
    deserializer.deserialize_any(ObjectVisitor(PhantomData))
}

/// Deserializes a list, treating `null`, `""` and `{}` as an empty list.
///
/// # Errors
///
/// Fails on other values, and on items that `T` rejects.
pub(crate) fn list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    deserializer.deserialize_any(ListVisitor(PhantomData))
}

/// Deserializes a value, such as a flag, treating `null` as the default.
///
/// # Errors
///
/// Fails on values that `T` rejects.
pub(crate) fn or_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// Deserializes a string, treating `null` and `""` as unset.
///
/// # Errors
///
/// Fails if the value is not a string.
pub(crate) fn text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<String>::deserialize(deserializer)?.filter(|text| !text.is_empty()))
}

/// Deserializes an [`Id`], treating `null` and `""` as unset.
///
/// # Errors
///
/// Fails if the value is neither a string nor an integer.
pub(crate) fn id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(id_or_empty(deserializer)?.filter(|id| !id.is_empty()))
}

/// Deserializes an [`Id`] but preserves `""`, for a recipient or filter that would select more if it were
/// unset.
///
/// # Errors
///
/// Same as [`id`].
pub(crate) fn id_or_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<Id>::deserialize(deserializer)?.map(String::from))
}

/// Deserializes a [`list`] of [`Id`]s in order, dropping unset items and duplicates.
///
/// # Errors
///
/// Same as [`list`] and [`id`].
pub(crate) fn ids<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let items: Vec<Option<Id>> = list(deserializer)?;
    let mut seen = HashSet::new();
    let ids = items.into_iter().flatten().map(String::from);
    Ok(ids.filter(|id| !id.is_empty() && seen.insert(id.clone())).collect())
}

/// Like [`ids`], but distinguishes an empty list from `null`.
///
/// # Errors
///
/// Same as [`ids`].
pub(crate) fn optional_ids<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Vec<String>>, D::Error> {
    #[derive(Deserialize)]
    struct Ids(#[serde(deserialize_with = "ids")] Vec<String>);

    Ok(Option::deserialize(deserializer)?.map(|Ids(ids)| ids))
}

/// Returns the `body_base64` field if it is set. An empty payload is valid, such as a Protobuf message
/// without fields, so it counts as unset only alongside a non-null `body`.
#[must_use]
pub(crate) fn body_base64(body: Option<&RawValue>, body_base64: Option<Base64>) -> Option<Base64> {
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
