//! Encodes errors in the format that each kind of client expects.
//!
//! Pitaya clients read `{"code":"PIT-404","msg":"...","metadata":{...}}` after a response's error flag, or
//! the protobuf message `Error { string code = 1; string msg = 2; map<string, string> metadata = 3; }`. All
//! others receive `{"code":404,"message":"...","details":...}`. Clients in the pomelo family rely on this
//! body to tell failure from success.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::Serialize;
use serde_json::Value;

use super::Error;
use crate::serializer::SerializerKind;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientForm {
    /// `{"code":404,"message":"..","details":..}`.
    Standard,
    /// `{"code":"PIT-404","msg":"..","metadata":{..}}`.
    Pitaya,
}

type BodyFn = dyn Fn(&Error) -> Value + Send + Sync;
type BytesFn = dyn Fn(&Error) -> Vec<u8> + Send + Sync;

/// Encodes errors for clients. An application can customize the body, except for pitaya clients.
#[derive(Clone, Default)]
pub(crate) struct ErrorEncoder {
    custom: Option<Arc<BodyFn>>,
    bytes: Option<Arc<BytesFn>>,
}

impl ErrorEncoder {
    pub(crate) fn set_custom(&mut self, body: impl Fn(&Error) -> Value + Send + Sync + 'static) {
        self.custom = Some(Arc::new(body));
    }

    pub(crate) fn set_bytes(&mut self, bytes: impl Fn(&Error) -> Vec<u8> + Send + Sync + 'static) {
        self.bytes = Some(Arc::new(bytes));
    }

    /// Returns the application's own encoding of an error, for a client without an error flag.
    pub(crate) fn custom_bytes(&self, error: &Error) -> Option<Vec<u8>> {
        self.bytes.as_ref().map(|encode| encode(error))
    }

    /// Whether a client without an error flag could decode the body from [`Self::encode`] as a successful
    /// response. That is so if the format has no field names, unless the application has chosen the body.
    pub(crate) fn is_ambiguous(&self, serializer: &SerializerKind) -> bool {
        match serializer {
            SerializerKind::Json => false,
            SerializerKind::Protobuf => true,
            SerializerKind::Custom(custom) => !custom.is_self_describing() && self.custom.is_none(),
        }
    }

    /// Appends the body of `error` to `out` and returns whether it is JSON text. Falls back to a generic JSON
    /// error if the application's serializer fails.
    pub(crate) fn encode(
        &self,
        error: &Error,
        form: ClientForm,
        serializer: &SerializerKind,
        out: &mut Vec<u8>,
    ) -> bool {
        if serializer.is_protobuf() {
            encode_protobuf(error, form, out);
            return false;
        }

        let start = out.len();
        let written = match (form, &self.custom) {
            (ClientForm::Pitaya, _) => serializer.serialize(&PitayaError::new(error), out),
            (ClientForm::Standard, Some(custom)) => serializer.serialize(&custom(error), out),
            (ClientForm::Standard, None) => serializer.serialize(&StandardError::new(error), out),
        };

        if let Err(failure) = written {
            tracing::error!(error = %dunlin_files::chain(&failure), "cannot serialize an error body");
            out.truncate(start);
            out.extend_from_slice(br#"{"code":500,"message":"internal error"}"#);
            return true;
        }
        serializer.is_text()
    }
}

impl fmt::Debug for ErrorEncoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ErrorEncoder").field("is_custom", &self.custom.is_some()).finish()
    }
}

#[derive(Serialize)]
struct StandardError<'a> {
    code: u32,
    message: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    details: Option<&'a Value>,
}

impl<'a> StandardError<'a> {
    fn new(error: &'a Error) -> Self {
        Self { code: error.code(), message: error.message(), details: error.details() }
    }
}

#[derive(Serialize)]
struct PitayaError<'a> {
    code: String,
    msg: &'a str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<String, String>,
}

impl<'a> PitayaError<'a> {
    fn new(error: &'a Error) -> Self {
        Self { code: pitaya_code(error.code()), msg: error.message(), metadata: metadata(error) }
    }
}

/// Appends the protobuf message `Error`. It is encoded manually so that errors don't depend on `prost`.
fn encode_protobuf(error: &Error, form: ClientForm, out: &mut Vec<u8>) {
    let code = match form {
        ClientForm::Standard => error.code().to_string(),
        ClientForm::Pitaya => pitaya_code(error.code()),
    };
    put_text(1, &code, out);
    put_text(2, error.message(), out);
    for (name, value) in metadata(error) {
        let mut entry = Vec::new();
        put_text(1, &name, &mut entry);
        put_text(2, &value, &mut entry);
        put_field(3, &entry, out);
    }
}

/// Appends a string field. Empty strings are omitted, like all default values in protobuf.
fn put_text(number: u8, text: &str, out: &mut Vec<u8>) {
    if !text.is_empty() {
        put_field(number, text.as_bytes(), out);
    }
}

/// Appends a length-delimited field: its number and wire type 2, the length as a varint, and the value.
fn put_field(number: u8, value: &[u8], out: &mut Vec<u8>) {
    out.push(number << 3 | 2);
    let mut len = value.len();
    while len > 0x7f {
        out.push((len & 0x7f) as u8 | 0x80);
        len >>= 7;
    }
    out.push(len as u8);
    out.extend_from_slice(value);
}

fn pitaya_code(code: u32) -> String {
    format!("PIT-{code:03}")
}

/// Flattens the details into pitaya's string map. An object's fields become entries, and any other value is
/// stored under `details`.
fn metadata(error: &Error) -> BTreeMap<String, String> {
    fn text(value: &Value) -> String {
        value.as_str().map_or_else(|| value.to_string(), str::to_owned)
    }
    match error.details() {
        None => BTreeMap::new(),
        Some(Value::Object(members)) => {
            members.iter().map(|(key, value)| (key.clone(), text(value))).collect()
        }
        Some(other) => BTreeMap::from([("details".to_owned(), text(other))]),
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use serde_json::json;

    use super::*;

    fn encode(encoder: &ErrorEncoder, form: ClientForm, serializer: &SerializerKind) -> Vec<u8> {
        let error = Error::not_found("no such table").with_details(json!({ "table": 7, "zone": "eu" }));
        let mut out = Vec::new();
        encoder.encode(&error, form, serializer, &mut out);
        out
    }

    #[test]
    fn standard_clients_get_a_numeric_code_and_the_details_as_they_are() {
        let body = encode(&ErrorEncoder::default(), ClientForm::Standard, &SerializerKind::Json);
        assert_eq!(
            serde_json::from_slice::<Value>(&body).unwrap(),
            json!({ "code": 404, "message": "no such table", "details": { "table": 7, "zone": "eu" } })
        );
    }

    #[test]
    fn pitaya_clients_get_their_code_and_flat_metadata() {
        let body = encode(&ErrorEncoder::default(), ClientForm::Pitaya, &SerializerKind::Json);
        assert_eq!(
            serde_json::from_slice::<Value>(&body).unwrap(),
            json!({ "code": "PIT-404", "msg": "no such table", "metadata": { "table": "7", "zone": "eu" } })
        );
    }

    #[derive(prost::Message)]
    struct ProtoError {
        #[prost(string, tag = "1")]
        code: String,
        #[prost(string, tag = "2")]
        msg: String,
        #[prost(btree_map = "string, string", tag = "3")]
        metadata: BTreeMap<String, String>,
    }

    #[test]
    fn protobuf_clients_get_the_message_with_fields_one_two_and_three() {
        let body = encode(&ErrorEncoder::default(), ClientForm::Pitaya, &SerializerKind::Protobuf);
        assert_eq!(&body[..9], b"\x0a\x07PIT-404");
        let decoded = ProtoError::decode(&*body).unwrap();
        assert_eq!((&*decoded.msg, &*decoded.metadata["zone"]), ("no such table", "eu"));
    }

    #[test]
    fn protobuf_errors_with_long_texts_can_be_decoded() {
        let mut body = Vec::new();
        let (message, detail) = ("é".repeat(100), "x".repeat(20_000));
        let error = Error::new(1001, message.clone()).with_details(json!({ "detail": detail }));
        ErrorEncoder::default().encode(&error, ClientForm::Standard, &SerializerKind::Protobuf, &mut body);
        let decoded = ProtoError::decode(&*body).unwrap();
        assert_eq!((&*decoded.code, decoded.msg, &decoded.metadata["detail"]), ("1001", message, &detail));
    }

    #[test]
    fn an_application_sets_the_body_for_all_clients_but_those_of_pitaya() {
        let mut encoder = ErrorEncoder::default();
        encoder.set_custom(|error| json!({ "errcode": error.code() }));
        assert_eq!(encode(&encoder, ClientForm::Standard, &SerializerKind::Json), br#"{"errcode":404}"#);
        assert!(
            encode(&encoder, ClientForm::Pitaya, &SerializerKind::Json).starts_with(br#"{"code":"PIT-404""#)
        );
    }
}
