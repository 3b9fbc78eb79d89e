//! Logins on the wire: whether a handshake is a manual login, the messages by which a client renews a login
//! that expires, and the tags by which it tells users apart.
//!
//! Rules: `docs/protocol/handshake.md` in the repository.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::handshake::{ClientSys, ServerSys};

/// The client receives its session's [user tag](put_user_tag). Like [`CAP_RENEW`](crate::CAP_RENEW), this is not part of
/// [`ClientAbilities`](crate::ClientAbilities).
pub const CAP_USER: &str = "user/1";

/// The client receives its session's [`LoginState`], and logs in again when the gate asks. It lists
/// [`CAP_USER`] too.
pub const CAP_IDENTITY: &str = "user/2";

/// The client confirms a logout when a [`LoginState`] asks for that. It lists [`CAP_IDENTITY`] too.
pub const CAP_CONFIRM: &str = "user/3";

/// Route of the notification that confirms a logout; see [`encode_confirmation`].
pub const CONFIRM_ROUTE: &str = "$login.confirm";

/// The `reason` in the details of a rejection, for a token that was issued before its user's last recheck.
pub const STALE_TOKEN: &str = "stale_token";

/// The `reason` in the details of an error, for a login in a session that has another user.
pub const ALREADY_BOUND: &str = "already_bound";

/// Route of the push that reports the login's remaining lifetime; see [`encode_expiry`]. Only sent to clients
/// with [`CAP_RENEW`](crate::CAP_RENEW).
pub const EXPIRES_ROUTE: &str = "$login.expires";

/// Route of the request that renews the login. Its payload has the handshake's format, `{"user": ..}`, and is
/// JSON regardless of the serializer.
pub const REFRESH_ROUTE: &str = "$login.refresh";

/// Route of the push that reports a new [`LoginState`]. Without [`CAP_IDENTITY`], it has only the
/// user tag, and is only sent for a renewal whose payload lists [`CAP_USER`].
pub const USER_ROUTE: &str = "$login.user";

const LOGIN: &str = "login";
const LOGOUT: &str = "logout";
const MANUAL: &str = "manual";
const USER_TAG: &str = "user_tag";

/// Who the session's user is: `sys.login` in a handshake response, or a push on [`USER_ROUTE`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LoginState {
    /// An opaque string that is the same in all of a user's sessions, and empty without a user.
    pub user_tag: String,
    /// Whether a call logged the user in. A new session then starts without the user.
    #[serde(rename = "by_handler", default)]
    pub is_by_handler: bool,
    /// Increases within a session. A push with a lower number than the handshake is a replay.
    pub serial: u64,
    /// How to renew the login. Only in a handshake, and only if the application has a validator.
    #[serde(rename = "renew", default, skip_serializing_if = "Option::is_none")]
    pub renewal: Option<Renewal>,
    /// The number of a logout that the client must confirm. The gate rejects the calls that precede that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirm: Option<u32>,
}

/// How a client presents its current credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Renewal {
    /// With a request to [`REFRESH_ROUTE`].
    Request,
    /// With that request on a new connection, because the validators read headers such as cookies.
    #[serde(other)]
    Reconnect,
}

impl LoginState {
    /// Reads `sys.login`. Returns `None` if it is missing or malformed.
    #[must_use]
    pub fn of(sys: &ServerSys) -> Option<Self> {
        Self::deserialize(sys.other.get(LOGIN)?).ok()
    }

    /// Adds `sys.login` to a handshake response.
    pub fn put_into(&self, sys: &mut ServerSys) {
        sys.other.insert(LOGIN.to_owned(), json!(self));
    }

    /// Reads a push's payload. Returns `None` if it is malformed, or has only a tag.
    #[must_use]
    pub fn parse(payload: &[u8]) -> Option<Self> {
        serde_json::from_slice(payload).ok()
    }

    /// Encodes a push's payload, as JSON regardless of the serializer.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        json!(self).to_string().into_bytes()
    }
}

/// The field `sys.manual`: `true` for a login that the user has asked for, `false` for an automatic
/// reconnect. `None` if the client does not send it.
#[must_use]
pub fn is_manual(sys: &ClientSys) -> Option<bool> {
    sys.other.get(MANUAL)?.as_bool()
}

/// Adds the field that [`is_manual`] reads to a handshake.
pub fn put_manual(sys: &mut ClientSys, is_manual: bool) {
    sys.other.insert(MANUAL.to_owned(), Value::from(is_manual));
}

/// Encodes the payload of a push on [`EXPIRES_ROUTE`], as JSON regardless of the serializer. `in_ms` is
/// `None` for a login that no longer expires.
#[must_use]
pub fn encode_expiry(in_ms: Option<u64>) -> String {
    json!({ "in_ms": in_ms }).to_string()
}

/// The inverse of [`encode_expiry`]. A malformed payload is treated as a login that does not expire.
#[must_use]
pub fn parse_expiry(payload: &[u8]) -> Option<u64> {
    serde_json::from_slice::<Value>(payload).ok()?.get("in_ms")?.as_u64()
}

/// Encodes the payload of a notification to [`CONFIRM_ROUTE`], as JSON regardless of the serializer.
#[must_use]
pub fn encode_confirmation(logout: u32) -> Vec<u8> {
    json!({ LOGOUT: logout }).to_string().into_bytes()
}

/// The inverse of [`encode_confirmation`]. Returns `None` if the payload is malformed.
#[must_use]
pub fn parse_confirmation(payload: &[u8]) -> Option<u32> {
    serde_json::from_slice::<Value>(payload).ok()?.get(LOGOUT)?.as_u64()?.try_into().ok()
}

/// Adds `sys.user_tag` to the handshake response for a client with [`CAP_USER`]. The tag is an opaque string
/// that is the same in all of a user's sessions, and empty unless a validator bound the user.
pub fn put_user_tag(sys: &mut ServerSys, tag: &str) {
    sys.other.insert(USER_TAG.to_owned(), Value::from(tag));
}

/// Encodes the payload of a push on [`USER_ROUTE`], as JSON regardless of the serializer.
#[must_use]
pub fn encode_user_tag(tag: &str) -> Vec<u8> {
    json!({ USER_TAG: tag }).to_string().into_bytes()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::HandshakeRequest;

    #[test]
    fn manual_is_only_read_from_a_boolean() {
        let read = |body: &str| is_manual(&HandshakeRequest::parse(body.as_bytes()).unwrap().sys);
        assert_eq!(read(r#"{"sys":{"manual":true}}"#), Some(true));
        assert_eq!(read(r#"{"sys":{"manual":false}}"#), Some(false));
        assert_eq!([read(r#"{"sys":{"manual":1}}"#), read("{}")], [None, None]);
    }

    #[test]
    fn cleared_expiry_is_null() {
        assert_eq!(encode_expiry(None), r#"{"in_ms":null}"#);
    }

    #[test]
    fn empty_user_tag_is_sent_rather_than_omitted() {
        let mut sys = ServerSys::default();
        put_user_tag(&mut sys, "");
        assert_eq!(sys.other.get("user_tag"), Some(&json!("")));
        assert_eq!(encode_user_tag(""), br#"{"user_tag":""}"#);
    }

    proptest! {
        #[test]
        fn login_state_round_trips(user_tag: String, is_by_handler: bool, serial: u64, confirm: Option<u32>) {
            let renewal = Some(Renewal::Request);
            let state = LoginState { user_tag, is_by_handler, serial, renewal, confirm };
            let mut sys = ServerSys::default();
            state.put_into(&mut sys);

            prop_assert_eq!(LoginState::of(&sys), Some(state.clone()));
            prop_assert_eq!(LoginState::parse(&state.encode()), Some(state));
        }

        #[test]
        fn confirmation_round_trips(logout: u32) {
            prop_assert_eq!(parse_confirmation(&encode_confirmation(logout)), Some(logout));
        }

        #[test]
        fn expiry_round_trips(in_ms in any::<Option<u64>>()) {
            prop_assert_eq!(parse_expiry(encode_expiry(in_ms).as_bytes()), in_ms);
        }
    }
}
