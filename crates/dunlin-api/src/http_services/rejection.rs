//! Converts an application's 4xx response to the client's error, understanding the formats that frameworks
//! use. No I/O.
//!
//! Invariant: only messages, codes and details reach the client. Pages and other fields next to a message
//! don't, since frameworks put stack traces there.
//!
//! | error field | source in the JSON |
//! |---|---|
//! | `message` | the first string or list of strings in `MESSAGES`, also inside `error` or `detail` |
//! | `details` | a list or object in `DETAILS`, or a body that is a list or has only lists and objects |
//! | `code` | a valid `code`, or else the status. A string becomes `details.code` |
//!
//! Without a message, the client receives the status's standard phrase. If `details` is a list, neither
//! `code` nor `retry_after_s` is added to it.

use dunlin::Error;
use http::StatusCode;
use serde_json::{Map, Value};

/// Message fields, in order of preference. Problem documents (RFC 9457) use `detail` and `title`.
const MESSAGES: [&str; 5] = ["message", "detail", "error_description", "error", "title"];
/// Fields whose arrays and objects become details.
const DETAILS: [&str; 3] = ["details", "errors", "detail"];
/// Maximum length of a non-JSON body that is used as a message.
const TEXT_LEN_MAX: usize = 256;
/// A gate's message for an unknown route.
const UNKNOWN_ROUTE: &str = "unknown route";

/// An application may use HTTP error codes, or its own codes of 1000 and above.
const fn is_error_code(code: u64) -> bool {
    matches!(code, 400..=599 | 1000..=0xffff_ffff)
}

/// The error that a JSON body describes.
pub(crate) fn of_json(status: StatusCode, body: &Value) -> Error {
    // `{"error": {"message": …}}`, and FastAPI's `HTTPException(409, {"message": …})`.
    let inner = ["error", "detail"].into_iter().filter_map(|name| body.get(name));
    let levels: Vec<&Value> = [body].into_iter().chain(inner).collect();
    let mut messages = levels.iter().flat_map(|level| MESSAGES.map(|name| level.get(name)));
    let message = text_of(body).or_else(|| messages.find_map(|value| text_of(value?)));
    // The response is from a framework's router, such as FastAPI's with static files at `/`.
    if status == StatusCode::METHOD_NOT_ALLOWED
        && message.as_deref().is_none_or(|text| text.eq_ignore_ascii_case(phrase(status)))
    {
        return Error::not_found(UNKNOWN_ROUTE);
    }

    let code = levels.iter().find_map(|level| level.get("code"));
    let number = code.and_then(Value::as_u64).filter(|code| is_error_code(*code));
    let number = number.and_then(|code| u32::try_from(code).ok()).unwrap_or_else(|| status.as_u16().into());
    let error = Error::new(number, message.unwrap_or_else(|| phrase(status).to_owned()));

    let error = match details_of(body) {
        Some(details) => error.with_details(details),
        None => error,
    };
    match code.and_then(Value::as_str) {
        Some(code) if !code.is_empty() => with_detail(error, "code", code.into()),
        _ => error,
    }
}

/// The error for a non-JSON body. A single short line without markup, such as Go's `http.Error` writes,
/// becomes the message.
pub(crate) fn of_text(status: StatusCode, body: &str) -> Error {
    let is_plain = |char: char| !char.is_control() && !matches!(char, '<' | char::REPLACEMENT_CHARACTER);
    let is_message = (1..=TEXT_LEN_MAX).contains(&body.len()) && body.chars().all(is_plain);
    match status {
        StatusCode::NOT_FOUND if is_message => Error::not_found(body.to_owned()),
        StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => Error::not_found(UNKNOWN_ROUTE),
        _ => Error::new(status.as_u16().into(), if is_message { body } else { phrase(status) }.to_owned()),
    }
}

/// Adds a field to the details, unless it is already present or they aren't an object.
pub(crate) fn with_detail(error: Error, name: &str, value: Value) -> Error {
    let mut details = match error.details() {
        None => Map::new(),
        Some(Value::Object(details)) => details.clone(),
        Some(_) => return error,
    };
    details.entry(name).or_insert(value);
    error.with_details(details)
}

fn phrase(status: StatusCode) -> &'static str {
    status.canonical_reason().unwrap_or("the call was rejected")
}

/// Reads a string, or joins a list of strings into one line.
fn text_of(value: &Value) -> Option<String> {
    let text = match value {
        Value::Array(items) => items.iter().map(Value::as_str).collect::<Option<Vec<_>>>()?.join("; "),
        _ => value.as_str()?.to_owned(),
    };
    if text.is_empty() { None } else { Some(text) }
}

fn details_of(body: &Value) -> Option<Value> {
    let is_nested = |value: &&Value| value.is_array() || value.is_object();
    let fields = match body {
        Value::Object(fields) => fields,
        Value::Array(_) => return Some(body.clone()),
        _ => return None,
    };

    let named = DETAILS.into_iter().find_map(|name| match fields.get(name)? {
        Value::Array(items) if name == "detail" => Some(items.iter().map(without_input).collect()),
        value if name == "detail" && !value.is_object() => None,
        Value::Null => None,
        value => Some(value.clone()),
    });
    if named.is_some() {
        return named;
    }

    // Django REST framework lists errors by field name.
    let is_by_field = !fields.is_empty() && fields.values().all(|value| is_nested(&value));
    match fields.get("error").filter(is_nested) {
        Some(inner @ Value::Object(_)) => details_of(inner),
        _ if is_by_field => Some(body.clone()),
        other => other.or_else(|| fields.get("message").filter(is_nested)).cloned(),
    }
}

/// Strips `input` from a FastAPI validation error. It can hold the whole request, including session
/// attributes and login cookies.
fn without_input(item: &Value) -> Value {
    let mut item = item.clone();
    if let Some(fields) = item.as_object_mut() {
        fields.remove("input");
    }
    item
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Status and body; code, message and details.
    const SHAPES: &str = r#"[
        [422, {"message": "no", "errors": {"name": ["short"]}, "trace": [1]}, 422, "no", {"name": ["short"]}],
        [403, {"type": "about:blank", "title": "Forbidden", "detail": "not your turn"}, 403, "not your turn", null],
        [409, {"code": 1002, "message": "full", "details": {"seats": 4}}, 1002, "full", {"seats": 4}],
        [400, {"code": 200, "message": "no"}, 400, "no", null],
        [400, {"code": 999, "message": "no", "details": null}, 400, "no", null],
        [403, {"code": "not_member", "message": "no"}, 403, "no", {"code": "not_member"}],
        [422, {"detail": [{"loc": ["name"], "input": {"cookie": 1}}]}, 422, "Unprocessable Entity", [{"loc": ["name"]}]],
        [409, {"detail": {"seats": 4}}, 409, "Conflict", {"seats": 4}],
        [409, {"detail": {"code": 1002, "message": "full"}}, 1002, "full", {"code": 1002, "message": "full"}],
        [400, {"name": ["required"], "age": {"0": ["low"]}}, 400, "Bad Request", {"name": ["required"], "age": {"0": ["low"]}}],
        [400, ["too late", "too long"], 400, "too late; too long", ["too late", "too long"]],
        [403, {"error": "not your room"}, 403, "not your room", null],
        [403, {"error": {"code": "closed", "message": "no", "stack": "at"}}, 403, "no", {"code": "closed"}],
        [400, {"message": ["a", "b"], "error": "Bad Request", "statusCode": 400}, 400, "a; b", ["a", "b"]],
        [400, {"title": "Validation failed", "errors": {"Name": ["x"]}}, 400, "Validation failed", {"Name": ["x"]}],
        [403, {"title": "Banned"}, 403, "Banned", null],
        [422, {"errors": ["x"]}, 422, "Unprocessable Entity", ["x"]],
        [400, {"timestamp": "now", "status": 400, "error": "Bad Request", "path": "/a"}, 400, "Bad Request", null],
        [403, "not your room", 403, "not your room", null],
        [405, {"detail": "Method Not Allowed"}, 404, "unknown route", null],
        [405, {"message": "the table is closed"}, 405, "the table is closed", null],
        [429, {}, 429, "Too Many Requests", null],
        [401, null, 401, "Unauthorized", null]
    ]"#;

    #[test]
    fn errors_of_frameworks_reach_the_client_with_status_message_and_details() {
        let shapes: Vec<(u16, Value, u32, String, Value)> = serde_json::from_str(SHAPES).unwrap();
        for (status, body, code, message, details) in shapes {
            let error = of_json(StatusCode::from_u16(status).unwrap(), &body);
            let found = json!([error.code(), error.message(), error.details()]);
            assert_eq!(found, json!([code, message, details]), "{body}");
        }
    }

    #[test]
    fn one_plain_line_is_a_message_and_a_page_is_not() {
        for (status, body, expected) in [
            (403, "not your room", "not your room (code 403)"),
            (404, "no such room", "no such room (code 404)"),
            (403, "", "Forbidden (code 403)"),
            (413, "<html>nginx</html>", "Payload Too Large (code 413)"),
            (400, "DisallowedHost\nDB_PASSWORD=hunter2", "Bad Request (code 400)"),
            (404, "<html>", "unknown route (code 404)"),
            (405, "Method Not Allowed", "unknown route (code 404)"),
        ] {
            assert_eq!(of_text(StatusCode::from_u16(status).unwrap(), body).to_string(), expected);
        }
    }
}
