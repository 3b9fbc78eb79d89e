//! Logins on the wire: whether a handshake is a manual login, the messages by which a client renews a login
//! that expires, and the tags by which it tells users apart.
//!
//! Rules: `docs/protocol/handshake.md` in the repository.

use serde_json::{Value, json};

use crate::handshake::{ClientSys, ServerSys};

/// The client receives its session's [`user_tag`]. Like [`CAP_RENEW`](crate::CAP_RENEW), this is not part of
/// [`ClientAbilities`](crate::ClientAbilities).
pub const CAP_USER: &str = "user/1";

/// Route of the push that reports the login's remaining lifetime; see [`encode_expiry`]. Only sent to clients
/// with [`CAP_RENEW`](crate::CAP_RENEW).
pub const EXPIRES_ROUTE: &str = "$login.expires";

/// Route of the request that renews the login. Its payload has the handshake's format, `{"user": ..}`, and is
/// JSON regardless of the serializer.
pub const REFRESH_ROUTE: &str = "$login.refresh";

/// Route of the push that reports a new [`user_tag`]. Only sent for a renewal whose payload lists
/// [`CAP_USER`].
pub const USER_ROUTE: &str = "$login.user";

const MANUAL: &str = "manual";
const USER_TAG: &str = "user_tag";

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

/// Reads `sys.user_tag`, an opaque string that is the same in all of a user's sessions. It is empty unless a
/// validator bound the user, and `None` unless both ends support [`CAP_USER`].
#[must_use]
pub fn user_tag(sys: &ServerSys) -> Option<&str> {
    sys.other.get(USER_TAG)?.as_str()
}

/// Adds the field that [`user_tag`] reads to a handshake response.
pub fn put_user_tag(sys: &mut ServerSys, tag: &str) {
    sys.other.insert(USER_TAG.to_owned(), Value::from(tag));
}

/// Encodes the payload of a push on [`USER_ROUTE`], as JSON regardless of the serializer.
#[must_use]
pub fn encode_user_tag(tag: &str) -> Vec<u8> {
    json!({ USER_TAG: tag }).to_string().into_bytes()
}

/// The inverse of [`encode_user_tag`]. Returns `None` for a malformed payload.
#[must_use]
pub fn parse_user_tag(payload: &[u8]) -> Option<String> {
    serde_json::from_slice::<Value>(payload).ok()?.get(USER_TAG)?.as_str().map(str::to_owned)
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
    fn empty_user_tag_differs_from_a_missing_one() {
        let mut sys = ServerSys::default();
        assert_eq!(user_tag(&sys), None);
        assert_eq!(parse_user_tag(b"{}"), None);

        put_user_tag(&mut sys, "");
        assert_eq!(user_tag(&sys), Some(""));
        assert_eq!(parse_user_tag(&encode_user_tag("")).as_deref(), Some(""));
    }

    proptest! {
        #[test]
        fn expiry_round_trips(in_ms in any::<Option<u64>>()) {
            prop_assert_eq!(parse_expiry(encode_expiry(in_ms).as_bytes()), in_ms);
        }
    }
}
