//! Requests that end sessions or change their attributes or groups.

use std::collections::BTreeSet;

use dunlin::{GroupError, Session, SessionId, ShareError};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::Request;
use crate::local::LocalClients;

/// The sessions that a change applies to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Client {
    /// All sessions of a user.
    User(String),
    /// One session, by ID.
    Session(u64),
}

impl Client {
    /// Returns the selected members of this node's group, wherever their clients are connected.
    fn members(&self, local: &LocalClients, group: &str) -> Vec<Session> {
        let Some(group) = local.groups.get(group) else { return Vec::new() };
        match self {
            Self::User(uid) => {
                local.users.sessions(uid).into_iter().filter(|session| group.contains(session)).collect()
            }
            Self::Session(id) => group.member(SessionId::of(*id)).into_iter().collect(),
        }
    }

    /// Returns the selected sessions that are connected to this node.
    fn sessions(&self, local: &LocalClients) -> Vec<Session> {
        match self {
            Self::User(uid) => local.of_user(uid).collect(),
            Self::Session(id) => local.sessions.get(*id).into_iter().collect(),
        }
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
    const ROUTE: &'static str = "$http.kick";
    type Answer = usize;

    fn run(&self, local: &LocalClients) -> usize {
        let sessions = match self.client {
            Client::User(_) => self.client.sessions(local),
            // Include a session that just moved to a gate that has already responded.
            Client::Session(id) => local.sessions.find(id).into_iter().collect(),
        };
        sessions.iter().filter(|session| session.kick(self.reason.clone()).is_ok()).count()
    }

    /// Kicks by user are retried through a separate mechanism, which spares later logins.
    fn notice(&self) -> Option<Self> {
        matches!(self.client, Client::Session(_)).then(|| self.clone())
    }

    fn add(&self, sum: &mut usize, other: usize) {
        *sum = match self.client {
            Client::User(_) => *sum + other,
            Client::Session(_) => other.max(*sum),
        };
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
        // The previous values fit, so the rollback fails only if the session has ended.
        replace(session, &self.values).inspect_err(|_| drop(replace(session, &before)))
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
    const ROUTE: &'static str = "$http.set";
    type Answer = AttributesSet;

    fn run(&self, local: &LocalClients) -> AttributesSet {
        let mut set = AttributesSet::default();
        for session in self.client.sessions(local) {
            match self.set(&session) {
                Ok(()) => set.changed += 1,
                Err(ShareError::TooLong { .. }) => set.too_long += 1,
                // The session has ended in the meantime.
                Err(_) => {}
            }
        }
        set
    }

    fn add(&self, sum: &mut AttributesSet, other: AttributesSet) {
        sum.changed += other.changed;
        sum.too_long += other.too_long;
    }
}

/// Adds sessions to a group, or removes them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Membership {
    /// Name of the group.
    pub group: String,
    /// The sessions.
    pub client: Client,
    /// `true` to add the sessions, `false` to remove them.
    pub is_member: bool,
}

/// Finds the sessions that are members of a group. A backend service adds them to its own node's group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Memberships {
    pub(crate) group: String,
    pub(crate) client: Client,
}

impl Request for Memberships {
    const ROUTE: &'static str = "$http.memberships";
    const IS_FOR_GATES: bool = false;
    type Answer = BTreeSet<u64>;

    fn run(&self, local: &LocalClients) -> BTreeSet<u64> {
        self.client.members(local, &self.group).iter().map(|session| session.id().get()).collect()
    }

    fn add(&self, sum: &mut BTreeSet<u64>, other: BTreeSet<u64>) {
        sum.extend(other);
    }
}

/// The wire format of a [`Membership`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Change {
    #[serde(flatten)]
    pub(crate) membership: Membership,
    /// Sessions that are already members on some node.
    pub(crate) members: BTreeSet<u64>,
}

impl Request for Change {
    const ROUTE: &'static str = "$http.member";
    type Answer = usize;

    fn run(&self, local: &LocalClients) -> usize {
        let Membership { group: name, client, is_member } = &self.membership;
        let group = local.groups.group(name);
        let mut sessions = client.sessions(local);
        if *is_member {
            let joins = |session: &&Session| {
                self.members.contains(&session.id().get())
                    || matches!(group.add(session), Ok(()) | Err(GroupError::AlreadyMember))
            };
            return sessions.iter().filter(joins).count();
        }
        // Include this gate's sessions that aren't members yet: their membership may be about to arrive from
        // another gate.
        sessions.extend(client.members(local, name).into_iter().filter(Session::is_remote));
        sessions.iter().filter(|session| group.remove(session).is_ok()).count()
    }

    fn add(&self, sum: &mut usize, other: usize) {
        *sum += other;
    }
}
