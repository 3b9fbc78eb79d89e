//! The claims of a login: the one value of [`Session::set`] that goes with a session to other nodes.

use std::any::{Any, TypeId};
use std::fmt;
use std::sync::Arc;

use serde::{Serialize, Serializer};
use serde_json::{Map, Value};

use super::{Session, SessionChange};

/// The claims of a login, such as those of a token that `dunlin-jwt` has accepted. A validator keeps them with [`Session::set`], and handlers read them with
/// [`Session::get`].
///
/// Unlike other values, they move with the session to another gate, and every node that answers its calls has them. [`Session::unbind`] removes them.
#[derive(Clone, PartialEq)]
pub struct Claims(Arc<Map<String, Value>>);

impl Claims {
    /// One claim.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }
}

/// Claims as nodes send them: a JSON object, or no bytes for a session without claims.
#[cfg(feature = "cluster")]
impl Claims {
    pub(crate) fn encode(claims: Option<&Self>) -> bytes::Bytes {
        claims.and_then(|claims| serde_json::to_vec(&*claims.0).ok()).unwrap_or_default().into()
    }

    pub(super) fn decode(encoded: &[u8]) -> Option<Self> {
        serde_json::from_slice::<Map<String, Value>>(encoded).ok().map(Self::from)
    }
}

/// As a JSON object.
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
    /// Sends the session's value of type `T` to the other nodes that have the session, if that type is [`Claims`].
    #[inline]
    pub(super) fn announce_value<T: Any>(&self) {
        if TypeId::of::<T>() == TypeId::of::<Claims>() {
            self.announce(SessionChange::Claims);
        }
    }
}
