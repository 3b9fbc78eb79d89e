//! Login claims: the only [`Session::set`] value that is replicated to other nodes.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Serialize, Serializer};
use serde_json::{Map, Value};

use super::{Session, SessionChange};

/// Claims that describe a token instead of its user, and so change with each renewal: those of JWT and OpenID
/// Connect, then Amazon Cognito's, Clerk's and Microsoft Entra's.
const TOKEN_CLAIMS: [&str; 14] = [
    "iat",
    "nbf",
    "exp",
    "jti",
    "auth_time",
    "nonce",
    "at_hash",
    "c_hash",
    "origin_jti",
    "event_id",
    "fva",
    "aio",
    "rh",
    "uti",
];

/// A login's claims, such as those of a token that `dunlin-jwt` accepted. A validator stores them with
/// [`Session::set`], handlers read them with [`Session::get`], and [`Session::unbind`] removes them. Each
/// validation replaces them, and rooms check their members again if they have changed.
///
/// Unlike other values, claims follow the session to another gate and to every node that handles its calls.
///
/// A room also checks a member again if a validation changes its groups or shared values, and after a recheck
/// if the validators `set` values. It doesn't for claims that only describe the token, such as `iat`, `exp`,
/// `jti` and `nonce`, or for the first claims that a guest's handler sets within a second of `bind`. The
/// check needs the entering call's payload. A room keeps payloads of up to 4 KiB, moves 96 KiB of them and
/// never stores them, and a member without one enters again instead.
///
/// # Examples
///
/// ```
/// use dunlin::{Claims, Session};
///
/// fn is_admin(session: &Session) -> bool {
///     let Some(claims) = session.get::<Claims>() else { return false };
///     claims.get("role").is_some_and(|role| role == "admin")
/// }
/// ```
#[derive(Clone, PartialEq)]
pub struct Claims(Arc<Map<String, Value>>);

impl Claims {
    /// Returns the claim with this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    /// Returns the claims that a mere renewal doesn't change.
    pub(super) fn lasting(&self) -> BTreeMap<&str, &Value> {
        let claims = self.0.iter().map(|(name, value)| (name.as_str(), value));
        claims.filter(|(name, _)| !TOKEN_CLAIMS.contains(name)).collect()
    }
}

/// The wire format between nodes: a JSON object, or no bytes if the session has no claims.
impl Claims {
    pub(crate) fn encode(claims: Option<&Self>) -> bytes::Bytes {
        claims.and_then(|claims| serde_json::to_vec(&*claims.0).ok()).unwrap_or_default().into()
    }

    pub(super) fn decode(encoded: &[u8]) -> Option<Self> {
        serde_json::from_slice::<Map<String, Value>>(encoded).ok().map(Self::from)
    }
}

/// Serializes as a JSON object.
impl Serialize for Claims {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl From<Map<String, Value>> for Claims {
    fn from(claims: Map<String, Value>) -> Self {
        Self(Arc::new(claims))
    }
}

/// Shows only the names, because the values may be private.
impl fmt::Debug for Claims {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Session {
    /// If `T` is [`Claims`], sends the session's claims to its other nodes.
    #[inline]
    pub(super) fn announce_value<T: Any>(&self) {
        if TypeId::of::<T>() == TypeId::of::<Claims>() {
            self.announce(SessionChange::Claims);
        } else {
            self.refresh_private_parts();
        }
    }
}
