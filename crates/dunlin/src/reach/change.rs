//! Requests that end sessions or change their attributes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::request::Request;
use crate::context::AppContext;
use crate::session::{Session, SessionId, ShareError};

/// The sessions that a change applies to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Client {
    /// All sessions of a user.
    User(String),
    /// One session, by ID.
    Session(u64),
}

impl Client {
    /// Returns the selected sessions that this node knows, even those that have just moved away.
    fn known_sessions(&self, app: &AppContext) -> Vec<Session> {
        match self {
            Self::User(uid) => app.sessions.of_uid(uid),
            Self::Session(id) => app.open_sessions.get(SessionId::of(*id)).into_iter().collect(),
        }
    }

    /// Returns the selected sessions whose clients this node serves.
    pub(super) fn sessions(&self, app: &AppContext) -> Vec<Session> {
        let mut sessions = self.known_sessions(app);
        sessions.retain(Session::is_served_here);
        sessions
    }
}

/// Ends sessions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Kick {
    /// The sessions.
    pub client: Client,
    /// The reason sent to the clients.
    pub reason: String,
}

impl Request for Kick {
    const KIND: &'static str = "kick";
    type Response = BTreeSet<u64>;

    /// Returns the IDs of the sessions that were still open. Kicking copies too covers a session whose next
    /// gate has already responded.
    fn run(&self, app: &AppContext) -> BTreeSet<u64> {
        let mut kicked = BTreeSet::new();
        for session in self.client.known_sessions(app) {
            if session.kick(self.reason.clone()).is_ok() {
                kicked.insert(session.id().get());
            }
        }
        kicked
    }

    fn merge(&self, sum: &mut BTreeSet<u64>, other: BTreeSet<u64>) {
        sum.extend(other);
    }
}

/// Sets session attributes, which are stored as [shared values](Session::share).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Attributes {
    /// The sessions.
    pub client: Client,
    /// Values by name; `null` removes one.
    pub values: Map<String, Value>,
}

/// The result of [`Attributes`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AttributesSet {
    /// Number of sessions updated.
    pub changed: usize,
    /// Number of sessions left unchanged because their combined values would be too long.
    pub too_long: usize,
}

impl Attributes {
    /// Sets all values, or none.
    fn set(&self, session: &Session) -> Result<(), ShareError> {
        let before = |name: &String| (name.clone(), session.shared(name).unwrap_or_default());
        let before: Map<String, Value> = self.values.keys().map(before).collect();

        let result = replace(session, &self.values);
        if result.is_err() {
            // The previous values fit, so the rollback fails only if the session has ended.
            replace(session, &before).ok();
        }
        result
    }
}

/// Updates shared values. Shrinking values go first, so that no step exceeds the limit unless the result
/// does.
fn replace(session: &Session, values: &Map<String, Value>) -> Result<(), ShareError> {
    let len = |value: &Value| value.to_string().len();
    let mut values: Vec<_> = values.iter().collect();
    values.sort_by_cached_key(|(name, value)| {
        !value.is_null() && session.shared(name).is_none_or(|present| len(value) > len(&present))
    });
    for (name, value) in values {
        if value.is_null() {
            session.unshare(name);
        } else {
            session.share(name, value)?;
        }
    }
    Ok(())
}

impl Request for Attributes {
    const KIND: &'static str = "attributes";
    type Response = AttributesSet;

    fn run(&self, app: &AppContext) -> AttributesSet {
        let mut set = AttributesSet::default();
        for session in self.client.sessions(app) {
            match self.set(&session) {
                Ok(()) => set.changed += 1,
                Err(ShareError::TooLong { .. }) => set.too_long += 1,
                // The session has ended in the meantime.
                Err(_) => {}
            }
        }
        set
    }

    fn merge(&self, sum: &mut AttributesSet, other: AttributesSet) {
        sum.changed += other.changed;
        sum.too_long += other.too_long;
    }
}
