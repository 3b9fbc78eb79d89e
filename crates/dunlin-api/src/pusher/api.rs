//! The protocol adapter for one HTTP API request. [`ApiRequest`] validates the request and calls
//! `service.rs`.
//!
//! Invariant: no part of a body is buffered until the request's signature is verified.

use std::borrow::Cow;
use std::sync::Arc;

use base16ct::lower::encode_string as hex;
use dunlin::internal::adapter::{Action, Effects, ProtocolAdapter, Request};
use dunlin::{CloseReason, Error, Result};
use md5::{Digest as _, Md5};
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};

use super::Account;
use crate::adapter::http::{check_rejection, headers, query, with_headers, write_json};

pub(super) const PATH: &str = "/apps/";
/// Pusher's library for Python omits `/apps/ID` from this one path.
pub(super) const BARE_TERMINATE_PATH: &str = "/users/{id}/terminate_connections";
/// Maximum body length: a hundred of Pusher's largest events.
const BODY_LEN_MAX: usize = 1 << 20;
/// Maximum clock skew between a request and the gate, in seconds.
const CLOCK_SKEW_MAX: u64 = 600;

pub(super) struct ApiRequest {
    account: Arc<Account>,
    /// Set if the path has no app ID. The request's `auth_key` then selects `account` from these.
    candidates: Option<Arc<[Arc<Account>]>>,
    /// Set once the head is validated, until the body arrives.
    checked: Option<Checked>,
    keeps_connection: bool,
    has_response: bool,
}

struct Checked {
    /// The method to call on the application's service.
    operation: &'static str,
    /// The call's payload, or `None` to use the body.
    payload: Option<String>,
    /// The fields of an event that are in the query instead of the body.
    fields: Map<String, Value>,
    body_md5: Option<String>,
}

type Parameters<'a> = [(Cow<'a, str>, Cow<'a, str>)];

fn get<'a>(parameters: &'a Parameters<'_>, name: &str) -> Option<&'a str> {
    parameters.iter().find(|(known, _)| known == name).map(|(_, value)| &**value)
}

fn event_fields(parameters: &Parameters<'_>) -> Map<String, Value> {
    let mut fields = Map::new();
    let mut channels = Vec::new();
    for (name, value) in parameters {
        if name == "channels[]" {
            channels.push(json!(value));
        } else if matches!(&**name, "name" | "data" | "channel" | "socket_id") {
            fields.insert((**name).to_owned(), json!(value));
        }
    }

    if !channels.is_empty() {
        fields.insert("channels".to_owned(), Value::Array(channels));
    }
    fields
}

/// Adds missing fields to the body. A malformed body is left unchanged for the service to reject.
fn with_fields(body: &[u8], mut fields: Map<String, Value>) -> Vec<u8> {
    if fields.is_empty() {
        return body.to_vec();
    }
    match dunlin_wire::parse_json::<Map<String, Value>>(body) {
        Ok(own) => fields.extend(own),
        Err(_) if body.is_empty() => {}
        Err(_) => return body.to_vec(),
    }
    Value::Object(fields).to_string().into_bytes()
}

impl ApiRequest {
    pub(super) const fn new(account: Arc<Account>) -> Self {
        Self { account, candidates: None, checked: None, keeps_connection: false, has_response: false }
    }

    /// For a path without an app ID. The first application rejects an unknown key.
    pub(super) fn by_key(accounts: Arc<[Arc<Account>]>) -> Self {
        let first = accounts.first().expect("a node that serves the API has an application").clone();
        Self { candidates: Some(accounts), ..Self::new(first) }
    }

    /// Determines the request's application, and returns the part of the path that names the operation.
    fn select_account<'a>(&mut self, path: &'a str, parameters: &Parameters<'_>) -> Result<&'a str> {
        if let Some(candidates) = &self.candidates {
            let key = get(parameters, "auth_key");
            if let Some(account) = candidates.iter().find(|account| key == Some(&account.key)) {
                self.account = account.clone();
            }
            return Ok(path.trim_start_matches('/'));
        }

        let path = self.without_prefix(path).strip_prefix(PATH).unwrap_or_default();
        let (id, operation) = path.split_once('/').unwrap_or((path, ""));
        if percent_decode_str(id).decode_utf8_lossy() != self.account.app_id {
            return Err(Error::not_found("the app ID in the path does not match the setting pusher.app_id"));
        }
        Ok(operation)
    }

    /// Removes whatever precedes `/apps/ID/`.
    fn without_prefix<'a>(&self, path: &'a str) -> &'a str {
        let start = path.find(&format!("{PATH}{}/", self.account.app_id));
        start.and_then(|start| path.get(start..)).unwrap_or(path)
    }

    /// Returns the length of the body.
    fn check_head(&mut self, request: &Request<'_>) -> Result<usize> {
        check_rejection(request)?;
        let mut parameters: Vec<_> = query(request).collect();
        let path = self.select_account(request.head.path_only(), &parameters)?;
        let segments = path.trim_end_matches('/').splitn(4, '/');
        let segments: Vec<_> =
            segments.map(|segment| percent_decode_str(segment).decode_utf8_lossy()).collect();
        let segments: Vec<_> = segments.iter().map(|segment| &**segment).collect();

        parameters.sort_by(|one, other| one.0.cmp(&other.0));
        if let Err(error) = self.authenticate(request, &parameters) {
            // Pusher's reference signs lowercased names, but some libraries sign them as is.
            for (name, _) in parameters.iter_mut() {
                name.to_mut().make_ascii_lowercase();
            }
            parameters.sort_by(|one, other| one.0.cmp(&other.0));
            self.authenticate(request, &parameters).map_err(|_| error)?;
        }

        let info = get(&parameters, "info").unwrap_or_default();
        let (operation, payload) = match (request.head.method, segments.as_slice()) {
            ("POST", ["events"]) => ("events", None),
            ("POST", ["batch_events"]) => ("batch_events", None),
            ("POST", ["users", id, "terminate_connections"]) => ("terminate", Some(json!(id))),
            ("GET", ["channels"]) => {
                ("channels", Some(json!([get(&parameters, "filter_by_prefix").unwrap_or_default(), info])))
            }
            ("GET", ["connections"]) => ("connections", Some(json!({}))),
            ("GET", ["channels", name]) => ("channel", Some(json!([name, info]))),
            ("GET", ["channels", name, "users"]) => ("users", Some(json!(name))),
            _ => return Err(Error::not_found("unknown API method or path")),
        };
        let len = body_len(request)?;
        let body_md5 = get(&parameters, "body_md5").map(str::to_owned);
        if len > 0 && body_md5.is_none() {
            return Err(Error::unauthenticated("a request with a body needs the parameter body_md5"));
        }
        let fields = if operation == "events" { event_fields(&parameters) } else { Map::new() };
        let payload = payload.map(|payload| payload.to_string());
        self.checked = Some(Checked { operation, payload, fields, body_md5 });
        Ok(len)
    }

    /// The parameters must be sorted. The signature covers the decoded path and values.
    fn authenticate(&self, request: &Request<'_>, parameters: &Parameters<'_>) -> Result<()> {
        if get(parameters, "auth_key") != Some(&self.account.key) {
            let message =
                format!("auth_key is missing or does not match the setting {}.key", self.account.section());
            return Err(Error::unauthenticated(message));
        }

        let time = get(parameters, "auth_timestamp").and_then(|time| time.parse::<u64>().ok());
        if time.is_none_or(|time| time.abs_diff(request.unix_ms / 1_000) > CLOCK_SKEW_MAX) {
            let message =
                format!("auth_timestamp is missing, or not within {CLOCK_SKEW_MAX} s of the server's clock");
            return Err(Error::unauthenticated(message));
        }

        let path = percent_decode_str(request.head.path_only()).decode_utf8_lossy();
        let signature = get(parameters, "auth_signature").unwrap_or_default();
        let is_signed = |path: &str| {
            let mut signed = [request.head.method, "\n", path, "\n"].concat();
            for (name, value) in parameters.iter().filter(|(name, _)| name != "auth_signature") {
                signed.extend([name, "=", value, "&"]);
            }
            signed.pop();
            self.account.secrets.verify(signed.as_bytes(), signature)
        };

        // A library that treats the prefix as part of the host's URL doesn't sign it.
        if is_signed(&path) || is_signed(self.without_prefix(&path)) {
            return Ok(());
        }
        Err(Error::unauthenticated(
            "invalid auth_signature: the secret is wrong, or a proxy rewrote the path",
        ))
    }

    fn respond(&mut self, status: u32, body: &[u8], effects: &mut Effects<'_>) {
        self.has_response = true;
        write_json(
            status,
            if self.keeps_connection { "" } else { "connection: close\r\n" },
            body,
            effects.out,
        );
    }

    fn respond_error(&mut self, error: &Error, effects: &mut Effects<'_>) {
        self.respond(error.code(), json!({ "error": error.message() }).to_string().as_bytes(), effects);
    }

    /// Rejects a request and closes the connection, since the body may be unread.
    fn reject(&mut self, error: Error, effects: &mut Effects<'_>) {
        self.keeps_connection = false;
        self.respond_error(&error, effects);
        effects.actions.push(Action::Reject(error));
    }
}

/// The request's declared body length. Two parsers must never disagree on where the body ends.
fn body_len(request: &Request<'_>) -> Result<usize> {
    with_headers(request, |headers| {
        let named =
            |name: &'static str| headers.iter().filter(move |header| header.name.eq_ignore_ascii_case(name));
        if named("transfer-encoding").next().is_some() {
            return Err(Error::new(411, "send the body with content-length instead of transfer-encoding"));
        }

        let mut lengths = named("content-length");
        let Some(first) = lengths.next() else { return Ok(0) };
        let is_number = first.value.iter().all(u8::is_ascii_digit);
        let len = match str::from_utf8(first.value) {
            Ok(digits) if is_number && lengths.next().is_none() => digits.parse().ok(),
            _ => None,
        };

        match len {
            None => Err(Error::bad_request("malformed or repeated content-length")),
            Some(len) if len > BODY_LEN_MAX => {
                Err(Error::new(413, format!("the body is {len} bytes long; the limit is {BODY_LEN_MAX}")))
            }
            Some(len) => Ok(len),
        }
    })
}

impl ProtocolAdapter for ApiRequest {
    fn handle_request(&mut self, request: &Request<'_>, effects: &mut Effects<'_>) {
        let [connection, expect] = headers(request, ["connection", "expect"]);
        let closes =
            connection.unwrap_or_default().split(',').any(|token| token.trim().eq_ignore_ascii_case("close"));
        self.keeps_connection = request.head.is_http_1_1 && !closes;
        match self.check_head(request) {
            Err(error) => self.reject(error, effects),
            Ok(0) => self.handle_message(&[], effects),
            Ok(len) => {
                if request.head.is_http_1_1
                    && expect.is_some_and(|expect| expect.eq_ignore_ascii_case("100-continue"))
                {
                    effects.out.extend_from_slice(b"HTTP/1.1 100 Continue\r\n\r\n");
                }
                effects.actions.push(Action::ReadBody(len));
            }
        }
    }

    fn handle_message(&mut self, body: &[u8], effects: &mut Effects<'_>) {
        let Some(Checked { operation, payload, fields, body_md5 }) = self.checked.take() else { return };
        if body_md5.is_some_and(|signed| !signed.eq_ignore_ascii_case(&hex(&Md5::digest(body)))) {
            return self.reject(Error::unauthenticated("body_md5 does not match the body"), effects);
        }
        let payload = payload.map_or_else(|| with_fields(body, fields), String::into_bytes);
        effects.call(1, self.account.cached_route(operation), payload);
    }

    fn handle_response(&mut self, _id: u64, response: Result<&[u8]>, effects: &mut Effects<'_>) {
        match response {
            Ok(body) => self.respond(200, body, effects),
            Err(error) => self.respond_error(&error, effects),
        }
        effects.actions.push(if self.keeps_connection {
            Action::NextRequest
        } else {
            Action::Close(CloseReason::ByServer)
        });
    }

    fn handle_stop(&mut self, _effects: &mut Effects<'_>) {
        self.keeps_connection = false;
    }

    fn handle_close(&mut self, reason: &CloseReason, effects: &mut Effects<'_>) -> Option<u16> {
        if !self.has_response {
            self.keeps_connection = false;
            let error = match reason {
                CloseReason::HandshakeTimeout => Error::new(408, "timed out reading the request body"),
                _ => Error::unavailable(reason.to_string()),
            };
            self.respond_error(&error, effects);
        }
        None
    }
}
