//! Parses a web application's JSON reply, allowing for how frameworks serialize it. `effects.rs` applies it.
//! No I/O.

use std::time::Duration;

use dunlin_reach::Base64;
use dunlin_reach::lenient::{self, Id, ParseError};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use crate::event::Event;
use crate::request::Kind;

/// Maximum `expires_in`, about 31 years. Anything larger is a Unix timestamp.
const EXPIRES_IN_MAX: f64 = 1e9;

/// An application's reply. All fields are optional and are applied in declaration order. Unknown fields are
/// an error, because the most common mistake is not wrapping the response in `body`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Reply {
    /// Logs the session out.
    #[serde(deserialize_with = "lenient::or_default")]
    pub(crate) logout: bool,
    /// The user to log the session in as. The session rejects an empty ID.
    #[serde(deserialize_with = "optional_id")]
    pub(crate) uid: Option<String>,
    /// Time after which the session ends, unless its login is renewed.
    #[serde(deserialize_with = "seconds")]
    pub(crate) expires_in: Option<Duration>,
    /// Session attributes to set. A `null` value removes one.
    #[serde(deserialize_with = "lenient::object")]
    pub(crate) set: Map<String, Value>,
    /// Groups that the session leaves.
    #[serde(deserialize_with = "lenient::ids")]
    pub(crate) leave: Vec<String>,
    /// Groups that the session joins.
    #[serde(deserialize_with = "lenient::ids")]
    pub(crate) join: Vec<String>,
    /// Events for clients.
    #[serde(deserialize_with = "lenient::list")]
    pub(crate) push: Vec<Event>,
    /// The response to the client, which may be `null`.
    #[serde(deserialize_with = "present")]
    pub(crate) body: Option<Box<RawValue>>,
    /// Replaces `body` for a service with a non-JSON serializer.
    pub(crate) body_base64: Option<Base64>,
    /// Ends the session with this reason, after the response.
    pub(crate) kick: Option<String>,
    /// The user's presence data. Subscription replies allow only this field and the next two, which are
    /// invalid in other replies.
    #[serde(deserialize_with = "unless_empty")]
    pub(crate) info: Option<Value>,
    /// Hides the user from presence.
    #[serde(deserialize_with = "lenient::or_default")]
    pub(crate) hidden: bool,
    /// Whether the client may publish. If unset, the namespace's rules apply.
    pub(crate) may_send: Option<bool>,
}

/// An error parsing a reply.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplyError {
    #[error(transparent)]
    Json(#[from] ParseError),
    #[error("unknown field `{0}`: put the response for the client in `body`")]
    UnknownField(String),
    #[error("expected an object: put the response for the client in `body`")]
    NotAnObject,
    #[error("field `expires_in`: allowed only in a login reply")]
    Expiry,
    #[error("field `uid`: 0 often means no user; write the user 0 as \"0\", or omit the field")]
    ZeroUid,
    #[error("field `push[{0}]`: {1}")]
    Event(usize, &'static str),
    #[error(
        "to allow a subscription, return an object with any of `info`, `hidden` and `may_send`; to deny \
         it, return status 403"
    )]
    NotAPermission,
}

impl Reply {
    /// The field names, excluding those for subscriptions.
    const FIELDS: [&str; 10] =
        ["logout", "uid", "expires_in", "set", "leave", "join", "push", "body", "body_base64", "kick"];

    /// Parses a response body. An empty body is a reply with no fields.
    pub(crate) fn parse(body: &[u8], kind: Kind) -> Result<Self, ReplyError> {
        let mut reply: Self = lenient::parse(body).map_err(|error| Self::explain(body, kind, error))?;
        if kind == Kind::Subscribe {
            return if reply.has_effects() { Err(ReplyError::NotAPermission) } else { Ok(reply) };
        }
        let granted = [
            ("info", reply.info.is_some()),
            ("hidden", reply.hidden),
            ("may_send", reply.may_send == Some(true)),
        ];
        if let Some((field, _)) = granted.into_iter().find(|(_, is_set)| *is_set) {
            return Err(ReplyError::UnknownField(field.to_owned()));
        }
        for (index, event) in reply.push.iter_mut().enumerate() {
            event.check().map_err(|fault| ReplyError::Event(index, fault))?;
            event.resolve_empty();
        }
        if reply.expires_in.is_some() && kind != Kind::Login {
            return Err(ReplyError::Expiry);
        }
        // A login route that returns `null`, `[]` or the user 0 often means that it found no user.
        if body.trim_ascii_end().last().is_some_and(|last| *last != b'}') {
            return Err(ReplyError::NotAnObject);
        }
        if reply.uid.as_deref() == Some("0") && has_numeric_uid(body)? {
            return Err(ReplyError::ZeroUid);
        }
        reply.body_base64 = lenient::body_base64(reply.body.as_deref(), reply.body_base64);
        Ok(reply)
    }

    /// Whether any non-subscription field is set. An application may have meant `{"body": false}` as a
    /// rejection.
    fn has_effects(&self) -> bool {
        let Self { logout, uid, expires_in, set, leave, join, push, body, body_base64, kick, .. } = self;
        *logout
            || uid.as_ref().is_some_and(|uid| !uid.is_empty())
            || expires_in.is_some()
            || !(set.is_empty() && leave.is_empty() && join.is_empty() && push.is_empty())
            || body.as_ref().is_some_and(|body| body.get() != "null")
            || body_base64.as_ref().is_some_and(|Base64(bytes)| !bytes.is_empty())
            || kick.as_ref().is_some_and(|reason| !reason.is_empty())
    }

    /// Distinguishes a response that isn't wrapped in `body` from other errors.
    fn explain(body: &[u8], kind: Kind, error: ParseError) -> ReplyError {
        match error.field() {
            Some("hidden" | "may_send") if kind == Kind::Subscribe => error.into(),
            _ if kind == Kind::Subscribe => ReplyError::NotAPermission,
            Some(field)
                if !Self::FIELDS.iter().any(|known| field.split(['.', '[']).next() == Some(known)) =>
            {
                ReplyError::UnknownField(field.to_owned())
            }
            None if serde_json::from_slice::<Value>(body).is_ok_and(|json| !json.is_object()) => {
                ReplyError::NotAnObject
            }
            _ => error.into(),
        }
    }
}

/// Whether a reply's `uid` is a JSON number, rather than a string.
fn has_numeric_uid(body: &[u8]) -> Result<bool, ParseError> {
    #[derive(Deserialize)]
    struct RawUid {
        uid: Value,
    }

    Ok(lenient::parse::<RawUid>(body)?.uid.is_number())
}

/// Reads an ID. `null` is unset, but an empty ID is not.
fn optional_id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<Id>::deserialize(deserializer)?.map(String::from))
}

/// Distinguishes a `null` field from a missing one.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::deserialize(deserializer).map(Some)
}

/// Reads any value. `null`, `""`, `[]` and `{}` are unset.
fn unless_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    let value = Value::deserialize(deserializer)?;
    Ok((![json!(null), json!(""), json!([]), json!({})].contains(&value)).then_some(value))
}

/// Reads a duration in seconds. 0, Go's zero value, means unset, and a negative duration has already elapsed.
fn seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    let seconds: f64 = lenient::or_default(deserializer)?;
    if seconds > EXPIRES_IN_MAX {
        return Err(D::Error::custom("expected seconds from now, found a Unix time"));
    }
    Ok((seconds != 0.0).then(|| Duration::try_from_secs_f64(seconds).unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(body: &str) -> Result<Reply, ReplyError> {
        Reply::parse(body.as_bytes(), Kind::Request)
    }

    #[test]
    fn unset_fields_of_any_framework_are_no_fields() {
        let nulls =
            Reply::FIELDS.iter().filter(|name| **name != "body").map(|name| format!("\"{name}\":null"));
        let nulls = format!("{{{}}}", nulls.collect::<Vec<_>>().join(","));
        let go = r#"{"logout":false,"expires_in":0,"set":null,"join":null,"push":null}"#;
        let php = r#"{"set":[],"join":[],"leave":{},"push":[]}"#;
        for body in ["", "\n", "{}", "\u{feff}{}", &nulls, go, php] {
            assert_eq!(format!("{:?}", parse(body).unwrap()), format!("{:?}", Reply::default()), "{body}");
        }
    }

    #[test]
    fn whole_numbers_are_ids() {
        let reply = parse(r#"{"uid":42,"join":[17,"pond"]}"#).unwrap();
        assert_eq!(reply.uid.as_deref(), Some("42"));
        assert_eq!(reply.join, ["17", "pond"]);
    }

    #[test]
    fn fault_is_named_by_its_field() {
        for (body, expected) in [
            (r#"{"members":["ann"]}"#, "unknown field `members`"),
            (r#"["ann"]"#, "expected an object"),
            ("null", "expected an object"),
            ("[]", "expected an object"),
            (r#"{"uid":0}"#, "field `uid`: 0 often means no user"),
            (r#"{"uid":1.5}"#, "field `uid`"),
            (r#"{"expires_in":1800000000}"#, "field `expires_in`: expected seconds from now"),
            (r#"{"push":[{"event":"a","to":"ann"}]}"#, "field `push[0].to`"),
            (r#"{"info":{"name":"Ann"}}"#, "unknown field `info`"),
            (r#"{"push":[{"event":"a"},{"event":"b","id":7}]}"#, "field `push[1]`: `id` needs a `channel`"),
            (r#"{"push":[{"event":"a","passing":true}]}"#, "`passing` need a `channel`"),
            (
                r#"{"push":[{"event":"a","channel":"a:b","passing":true,"id":7}]}"#,
                "a passing (ephemeral) event cannot have",
            ),
            (
                r#"{"push":[{"event":"a","channels":["a:b"],"user":7}]}"#,
                "field `push[0]`: `channel` sends to all",
            ),
            (
                r#"{"push":[{"event":"a","channel":"a:b","user":7}]}"#,
                "field `push[0]`: `channel` sends to all",
            ),
            (
                r#"{"push":[{"event":"a","channel":"a:b","except_caller":true}]}"#,
                "field `push[0]`: `channel` sends to all",
            ),
        ] {
            let error = parse(body).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        assert!(matches!(parse(r#"{"expires_in":60}"#), Err(ReplyError::Expiry)));
    }
}
