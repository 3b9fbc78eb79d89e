//! Parses a web application's JSON reply, allowing for how frameworks serialize it. `effects.rs` applies it.
//! No I/O.
//!
//! - No body is a reply without fields, except to a login or a subscription, which needs an object.
//! - `"expires_in": 0` is unset, and an event whose recipients are all unset is for the caller.
//! - A byte order mark is skipped. An unpaired surrogate becomes U+FFFD, in errors too, but a `body` may keep
//!   it.
//! - Text before the JSON, or a compressed body, is malformed. The log then shows the field, the URL, the
//!   content type and the first 200 characters.

use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use crate::base64::Base64;
use crate::http_services::event::Event;
use crate::http_services::request::Kind;
use crate::lenient::{self, Id, ParseError};

/// Maximum `expires_in`, about 31 years. Anything larger is a Unix timestamp.
const EXPIRES_IN_MAX: f64 = 1e9;

/// Maximum length of `claims` as JSON, as for attributes. Every node that serves the session receives them.
const CLAIMS_LEN_MAX: usize = 16 * 1024;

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
    /// The user's claims, which rooms and channels read like those of a token.
    #[serde(deserialize_with = "claims")]
    pub(crate) claims: Option<Map<String, Value>>,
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
    #[error("field `claims`: allowed only together with `uid`")]
    ClaimsWithoutUser,
    #[error("field `claims`: longer than {CLAIMS_LEN_MAX} bytes")]
    LongClaims,
    #[error("field `uid`: 0 often means no user; write the user 0 as \"0\", or omit the field")]
    ZeroUid,
    #[error("field `push[{0}]`: {1}")]
    Event(usize, &'static str),
    #[error(
        "to allow a subscription, return `{{}}` or an object with any of `info`, `hidden` and `may_send`; \
         to deny it, return status 403"
    )]
    NotAPermission,
    #[error(
        "expected an object: return one with `uid` to admit a user, `{{}}` to admit a guest, or status 401 \
         to reject the client"
    )]
    NotALogin,
}

impl Reply {
    /// The field names, excluding those for subscriptions.
    const FIELDS: [&str; 11] = [
        "logout",
        "uid",
        "claims",
        "expires_in",
        "set",
        "leave",
        "join",
        "push",
        "body",
        "body_base64",
        "kick",
    ];

    /// Parses a response body. An empty body is a reply with no fields, unless that would admit a client.
    pub(crate) fn parse(body: &[u8], kind: Kind) -> Result<Self, ReplyError> {
        let mut reply: Self = lenient::parse(body).map_err(|error| Self::explain(body, kind, error))?;

        // `null`, `[]` or nothing often means that a route found no user, or forgot to return its rejection.
        let last = body.trim_ascii_end().last();
        let is_object = last == Some(&b'}');
        if kind == Kind::Subscribe {
            return if is_object && !reply.has_effects() {
                Ok(reply)
            } else {
                Err(ReplyError::NotAPermission)
            };
        }
        if kind == Kind::Login && !is_object {
            return Err(ReplyError::NotALogin);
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

        reply.check_claims()?;
        if reply.expires_in.is_some() && kind != Kind::Login {
            return Err(ReplyError::Expiry);
        }
        if last.is_some() && !is_object {
            return Err(ReplyError::NotAnObject);
        }
        if reply.uid.as_deref() == Some("0") && has_numeric_uid(body)? {
            return Err(ReplyError::ZeroUid);
        }

        reply.body_base64 = lenient::body_base64(reply.body.as_deref(), reply.body_base64);
        Ok(reply)
    }

    fn check_claims(&self) -> Result<(), ReplyError> {
        let Some(claims) = &self.claims else { return Ok(()) };
        if self.uid.is_none() {
            return Err(ReplyError::ClaimsWithoutUser);
        }

        let len = serde_json::to_vec(claims).map_or(usize::MAX, |json| json.len());
        if len > CLAIMS_LEN_MAX { Err(ReplyError::LongClaims) } else { Ok(()) }
    }

    /// Whether any non-subscription field is set. An application may have meant `{"body": false}` as a
    /// rejection.
    fn has_effects(&self) -> bool {
        let Self { logout, uid, expires_in, set, leave, join, push, body, body_base64, kick, .. } = self;
        *logout
            || uid.as_ref().is_some_and(|uid| !uid.is_empty())
            || self.claims.is_some()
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

/// Reads an object. An empty one is unset.
fn claims<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Map<String, Value>>, D::Error> {
    let claims: Map<String, Value> = lenient::object(deserializer)?;
    if claims.is_empty() { Ok(None) } else { Ok(Some(claims)) }
}

/// Distinguishes a `null` field from a missing one.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::deserialize(deserializer).map(Some)
}

/// Reads any value. `null`, `""`, `[]` and `{}` are unset.
fn unless_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    let value = Value::deserialize(deserializer)?;
    let is_empty = [json!(null), json!(""), json!([]), json!({})].contains(&value);
    if is_empty { Ok(None) } else { Ok(Some(value)) }
}

/// Reads a duration in seconds. 0, Go's zero value, means unset, and a negative duration has already elapsed.
fn seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    let seconds: f64 = lenient::or_default(deserializer)?;
    if seconds > EXPIRES_IN_MAX {
        return Err(D::Error::custom("expected seconds from now, found a Unix time"));
    }
    if seconds == 0.0 {
        return Ok(None);
    }
    Ok(Some(Duration::try_from_secs_f64(seconds).unwrap_or_default()))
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
    fn only_an_object_admits_a_client() {
        for kind in [Kind::Login, Kind::Subscribe] {
            for body in ["", "\n", "\u{feff}", "null", "[]", "[{}]", "\"\"", "\"{}\"", "false", "true", "0"] {
                assert!(Reply::parse(body.as_bytes(), kind).is_err(), "{kind:?}: {body}");
            }
            assert!(Reply::parse(b"{}\n", kind).is_ok(), "{kind:?}");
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
            (r#"{"claims":{"role":"admin"}}"#, "field `claims`: allowed only together with `uid`"),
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
