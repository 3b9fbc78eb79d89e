//! The JSON object that a web application receives for each call, and its signed headers.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use dunlin::service::traceparent;
use dunlin::{Claims, Error, Result, Session, UpgradeHeaders};
use dunlin_http::RequestBody;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request};
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

use crate::base64::Base64;
use crate::http_services::secret::Secrets;
use crate::http_services::url::Url;

const JSON: HeaderValue = HeaderValue::from_static("application/json");
const ID: HeaderName = HeaderName::from_static("webhook-id");
const TIMESTAMP: HeaderName = HeaderName::from_static("webhook-timestamp");
const SIGNATURE: HeaderName = HeaderName::from_static("webhook-signature");
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// Number of headers in a typical request, including `host` and `content-length`.
const HEADERS: usize = 7;
/// Envelope size in bytes, excluding the route, attributes and payload.
const ENVELOPE_LEN: usize = 192;
/// Size of a timestamp, a signature and their separators, in bytes.
const SIGNATURE_LEN: usize = 64;

/// Why the application is called.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    /// The client expects a response.
    Request,
    /// The client expects no response.
    Notify,
    /// The client connects.
    Login,
    /// The client subscribes to a channel.
    Subscribe,
}

/// The body of a request.
#[derive(Debug, Serialize)]
pub(crate) struct Envelope<'a> {
    route: &'a str,
    kind: Kind,
    /// Serialized as a string, because JavaScript cannot represent the number.
    #[serde(serialize_with = "as_text")]
    session: u64,
    #[serde(serialize_with = "uid")]
    uid: Option<Arc<str>>,
    #[serde(serialize_with = "attributes")]
    attributes: &'a Session,
    #[serde(skip_serializing_if = "Option::is_none")]
    claims: Option<Claims>,
    address: Option<IpAddr>,
    /// The client's upgrade headers. Only set for logins with
    /// [`Login::headers`](crate::Login::headers).
    #[serde(skip_serializing_if = "Option::is_none")]
    headers: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<&'a RawValue>,
    /// Replaces `body` for a service with a non-JSON serializer.
    #[serde(skip_serializing_if = "Option::is_none")]
    body_base64: Option<&'a Base64>,
}

/// A payload: raw JSON or arbitrary bytes.
#[derive(Debug)]
pub(crate) enum Payload {
    Json(Box<RawValue>),
    Bytes(Base64),
}

impl<'a> Envelope<'a> {
    pub(crate) fn new(session: &'a Session, route: &'a str, kind: Kind, payload: &'a Payload) -> Self {
        let (body, body_base64) = match payload {
            Payload::Json(json) => (Some(&**json), None),
            Payload::Bytes(bytes) => (None, Some(bytes)),
        };
        Self {
            route,
            kind,
            session: session.id().get(),
            uid: session.uid(),
            attributes: session,
            claims: session.get(),
            address: session.remote_addr().map(|addr| addr.ip()),
            headers: None,
            body,
            body_base64,
        }
    }

    /// Adds the client's upgrade headers.
    pub(crate) fn with_headers(self, headers: &UpgradeHeaders) -> Self {
        let headers = headers.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { headers: Some(headers), ..self }
    }

    /// Encodes the envelope as JSON.
    pub(crate) fn encode(&self) -> Result<Bytes> {
        let payload_len = self.body.map_or(0, |json| json.get().len());
        let mut json = Vec::with_capacity(ENVELOPE_LEN + payload_len);
        serde_json::to_writer(&mut json, self).map_err(internal)?;
        Ok(json.into())
    }
}

fn as_text<S: Serializer>(id: &u64, serializer: S) -> std::result::Result<S::Ok, S::Error> {
    serializer.collect_str(id)
}

fn uid<S: Serializer>(uid: &Option<Arc<str>>, serializer: S) -> std::result::Result<S::Ok, S::Error> {
    uid.as_deref().serialize(serializer)
}

fn attributes<S: Serializer>(session: &&Session, serializer: S) -> std::result::Result<S::Ok, S::Error> {
    session.serialize_shared_values(serializer)
}

/// A client's payload as JSON text. An empty payload becomes `null`.
pub(crate) fn json_of(payload: &[u8]) -> Result<Box<RawValue>> {
    let malformed =
        |error: &dyn std::fmt::Display| Error::bad_request(format!("the payload is not JSON: {error}"));
    if payload.is_empty() {
        return Ok(RawValue::NULL.to_owned());
    }
    // Old JavaScript clients encode characters outside the Basic Multilingual Plane as CESU-8.
    let text = dunlin_wire::fold_cesu8(payload).map_err(|error| malformed(&error))?;
    RawValue::from_string(text.into_owned()).map_err(|error| malformed(&error))
}

/// An outgoing call, reused across retries.
#[derive(Debug)]
pub(crate) struct Attempt<'a> {
    pub(crate) url: &'a Url,
    /// The call ID, which stays the same across retries.
    pub(crate) id: &'a str,
    pub(crate) body: &'a Bytes,
    /// Whether the application may handle it twice.
    pub(crate) is_idempotent: bool,
}

/// Encodes and signs another protocol's webhook requests.
pub(crate) trait EventFormat: std::fmt::Debug + Send + Sync {
    /// Encodes these events as a request body. `None` stands for lost events.
    fn body(&self, events: &[Option<&str>]) -> String;

    /// What an event is about. If it fails, events about other subjects may overtake it.
    fn subject<'a>(&self, event: &'a str) -> &'a str;

    /// The headers that sign a body.
    fn signature(&self, body: &[u8]) -> Vec<(&'static str, String)>;
}

impl Attempt<'_> {
    /// Builds the HTTP request with another protocol's signature.
    pub(crate) fn request_in(
        &self,
        format: &dyn EventFormat,
        fixed: &HeaderMap,
    ) -> Result<Request<RequestBody>> {
        let mut request = self.unsigned(fixed);
        for (name, value) in format.signature(self.body) {
            request.headers_mut().insert(name, HeaderValue::try_from(value).map_err(internal)?);
        }
        Ok(request)
    }

    pub(crate) fn unsigned(&self, fixed: &HeaderMap) -> Request<RequestBody> {
        let mut headers = HeaderMap::with_capacity(HEADERS + fixed.len());
        headers.insert(ACCEPT, JSON);
        headers.insert(CONTENT_TYPE, JSON);
        for (name, value) in fixed {
            headers.insert(name, value.clone());
        }
        let mut request = Request::new(RequestBody::from(self.body.clone()));
        *request.method_mut() = Method::POST;
        request.uri_mut().clone_from(self.url.uri());
        *request.headers_mut() = headers;
        request
    }

    /// Builds the HTTP request, signed with the current time.
    pub(crate) fn request(&self, secrets: &Secrets, fixed: &HeaderMap) -> Result<Request<RequestBody>> {
        let timestamp = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());

        // The signed text starts with two of the header values, so all three values share one buffer.
        let mut text = String::with_capacity(self.id.len() + SIGNATURE_LEN);
        text.push_str(self.id);
        // Writing to a string cannot fail.
        write!(text, ".{timestamp}.").ok();
        let id_end = self.id.len();
        let signed = text.len();
        secrets.sign(&mut text, self.body);
        let text = Bytes::from(text);

        let value = |range: Range<usize>| HeaderValue::from_maybe_shared(text.slice(range)).map_err(internal);
        let mut request = self.unsigned(fixed);
        let headers = request.headers_mut();
        headers.insert(ID, value(0..id_end)?);
        headers.insert(TIMESTAMP, value(id_end + 1..signed - 1)?);
        headers.insert(SIGNATURE, value(signed..text.len())?);
        if self.is_idempotent {
            headers.insert(IDEMPOTENCY_KEY, value(0..id_end)?);
        }

        let trace = traceparent();
        if !trace.is_empty() {
            headers.insert(TRACEPARENT, HeaderValue::try_from(trace).map_err(internal)?);
        }
        Ok(request)
    }
}

/// The error for a request that can't be built, which is the gate's fault.
pub(crate) fn internal(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::internal("internal error").with_cause(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payload_is_passed_on_as_it_came_and_nothing_is_null() {
        assert_eq!(json_of(b"").unwrap().get(), "null");
        assert_eq!(
            json_of(b"{\"b\":1.0,\"a\":10000000000000000001}").unwrap().get(),
            "{\"b\":1.0,\"a\":10000000000000000001}"
        );
        assert_eq!(json_of(b"\"\xed\xa0\xbd\xed\xb0\xb8\"").unwrap().get(), "\"\u{1f438}\"");
    }

    #[test]
    fn payload_that_is_not_json_is_the_clients_error() {
        for payload in [&b"{"[..], b"hello", b"1 2", b"\xff"] {
            assert_eq!(json_of(payload).unwrap_err().code(), Error::BAD_REQUEST, "{payload:?}");
        }
    }
}
