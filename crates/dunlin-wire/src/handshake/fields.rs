//! Reading and writing the fields of a JSON object. A field of an unexpected type stays in the object.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Map, Value};

use super::HandshakeError;
use crate::text::{escape_non_bmp, fold_cesu8, parse_json};

/// A JSON object from which fields are removed one by one.
pub(super) type Fields = Map<String, Value>;

/// Parses a body as an object. An empty body, white space and `null` are an empty object.
pub(super) fn parse_object(body: &[u8]) -> Result<Fields, HandshakeError> {
    let text = fold_cesu8(body).map_err(|source| HandshakeError::NotText { source })?;
    if text.trim().is_empty() {
        return Ok(Fields::new());
    }
    let value = parse_json(text.as_bytes()).map_err(|source| HandshakeError::NotJson { source })?;
    into_object(value, "")
}

pub(super) fn into_object(value: Value, field: &'static str) -> Result<Fields, HandshakeError> {
    match value {
        Value::Object(fields) => Ok(fields),
        Value::Null => Ok(Fields::new()),
        _ => Err(HandshakeError::NotAnObject { field }),
    }
}

/// Removes a field, unless it is `null`.
pub(super) fn take(fields: &mut Fields, name: &str) -> Option<Value> {
    match fields.remove(name)? {
        Value::Null => None,
        value => Some(value),
    }
}

/// Removes a string. A number is converted, because some clients send build numbers as numbers.
pub(super) fn take_text(fields: &mut Fields, name: &str) -> Option<String> {
    take_with(fields, name, |value| match value {
        Value::String(text) => Ok(text),
        Value::Number(number) => Ok(number.to_string()),
        other => Err(other),
    })
}

pub(super) fn take_bool(fields: &mut Fields, name: &str) -> Option<bool> {
    take_with(fields, name, |value| value.as_bool().ok_or(value))
}

/// Removes an array and returns its strings. Other elements are left out.
pub(super) fn take_texts(fields: &mut Fields, name: &str) -> Vec<String> {
    take_with(fields, name, |value| match value {
        Value::Array(items) => Ok(items),
        other => Err(other),
    })
    .unwrap_or_default()
    .into_iter()
    .filter_map(|item| match item {
        Value::String(text) => Some(text),
        _ => None,
    })
    .collect()
}

/// Removes a field and converts it. If that fails, the value is put back.
pub(super) fn take_with<T>(
    fields: &mut Fields,
    name: &str,
    convert: impl FnOnce(Value) -> Result<T, Value>,
) -> Option<T> {
    match convert(take(fields, name)?) {
        Ok(converted) => Some(converted),
        Err(value) => {
            fields.insert(name.to_owned(), value);
            None
        }
    }
}

/// Writes an object with its fields sorted by name, as Go does.
pub(super) struct ObjectWriter<'a>(BTreeMap<&'a str, Field<'a>>);

/// Value of a field.
enum Field<'a> {
    Value(Value),
    Object(ObjectWriter<'a>),
    /// Already encoded JSON.
    Encoded(&'a Bytes),
}

impl<'a> ObjectWriter<'a> {
    /// Starts with the untyped fields.
    pub(super) fn new(other: &'a Fields) -> Self {
        Self(other.iter().map(|(name, value)| (name.as_str(), Field::Value(value.clone()))).collect())
    }

    pub(super) fn put(&mut self, name: &'a str, value: Option<impl Into<Value>>) {
        if let Some(value) = value {
            self.0.insert(name, Field::Value(value.into()));
        }
    }

    pub(super) fn put_texts(&mut self, name: &'a str, texts: &[String]) {
        if !texts.is_empty() {
            self.put(name, Some(texts.to_vec()));
        }
    }

    pub(super) fn put_object(&mut self, name: &'a str, object: Option<Self>) {
        if let Some(object) = object {
            self.0.insert(name, Field::Object(object));
        }
    }

    /// Adds a field encoded by [`encode_fields`](Self::encode_fields), unless the object already has a field
    /// of this name.
    pub(super) fn put_encoded(&mut self, name: &'a str, json: &'a Bytes) {
        self.0.entry(name).or_insert(Field::Encoded(json));
    }

    /// Appends the object to `out`, escaped so that the oldest client can read it. `put` appends the fields
    /// that are already encoded.
    pub(super) fn write(&self, out: &mut Vec<u8>, put: &mut dyn FnMut(&mut Vec<u8>, &Bytes)) {
        out.push(b'{');
        for (index, (name, field)) in self.0.iter().enumerate() {
            if index > 0 {
                out.push(b',');
            }
            write_value(&Value::from(*name), out);
            out.push(b':');
            field.write(out, put);
        }
        out.push(b'}');
    }

    /// Encodes each field separately, as [`write`](Self::write) does.
    pub(super) fn encode_fields(&self) -> BTreeMap<Box<str>, Bytes> {
        let encode = |field: &Field<'_>| {
            let mut json = Vec::new();
            field.write(&mut json, &mut copy);
            json.into()
        };
        self.0.iter().map(|(name, field)| ((*name).into(), encode(field))).collect()
    }
}

impl Field<'_> {
    fn write(&self, out: &mut Vec<u8>, put: &mut dyn FnMut(&mut Vec<u8>, &Bytes)) {
        match self {
            Self::Value(value) => write_value(value, out),
            Self::Object(object) => object.write(out, put),
            Self::Encoded(json) => put(out, json),
        }
    }
}

/// Appends an encoded field verbatim.
pub(super) fn copy(out: &mut Vec<u8>, json: &Bytes) {
    out.extend_from_slice(json);
}

fn write_value(value: &Value, out: &mut Vec<u8>) {
    out.extend_from_slice(&escape_non_bmp(value.to_string().as_bytes()));
}
