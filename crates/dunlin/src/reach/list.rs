//! Paginated lists of sessions, users, groups and members.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::change::Client;
use super::request::Request;
use crate::context::AppContext;
use crate::session::Session;

/// Finds each user's open sessions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Online(pub Vec<String>);

impl Request for Online {
    const KIND: &'static str = "online";
    type Response = BTreeMap<String, BTreeSet<u64>>;

    fn run(&self, app: &AppContext) -> Self::Response {
        let open_sessions = |uid: &String| {
            let sessions = Client::User(uid.clone()).sessions(app);
            sessions.iter().filter(|session| !session.is_closed()).map(|session| session.id().get()).collect()
        };
        self.0.iter().map(|uid| (uid.clone(), open_sessions(uid))).collect()
    }

    fn merge(&self, sum: &mut Self::Response, other: Self::Response) {
        for (uid, sessions) in other {
            sum.entry(uid).or_default().extend(sessions);
        }
    }
}

/// Counts each group's members, in the order the names are given.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct GroupCounts(pub Vec<String>);

impl Request for GroupCounts {
    const KIND: &'static str = "counts";
    type Response = Vec<usize>;

    fn run(&self, app: &AppContext) -> Vec<usize> {
        self.0.iter().map(|name| app.groups.find(name).map_or(0, |group| group.open_count())).collect()
    }

    fn merge(&self, sum: &mut Vec<usize>, other: Vec<usize>) {
        for (sum, other) in sum.iter_mut().zip(other) {
            *sum += other;
        }
    }
}

/// Lists non-empty groups and their member counts, sorted by name.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupList {
    /// The name prefix; empty for all groups.
    pub prefix: String,
    /// The list begins after this name.
    pub after: String,
    /// Maximum length of the list.
    pub limit: usize,
}

impl GroupList {
    /// Selects up to `limit` groups whose names start with `prefix` and sort after `after`.
    #[must_use]
    pub const fn new(prefix: String, after: String, limit: usize) -> Self {
        Self { prefix, after, limit }
    }
}

impl Request for GroupList {
    const KIND: &'static str = "groups";
    type Response = BTreeMap<String, usize>;

    fn run(&self, app: &AppContext) -> Self::Response {
        let groups = app.groups.sorted(&self.prefix, &self.after);
        let counts = groups.map(|group| (group.name().to_owned(), group.open_count()));
        counts.filter(|(_, count)| *count > 0).take(self.limit).collect()
    }

    fn merge(&self, sum: &mut Self::Response, other: Self::Response) {
        for (name, count) in other {
            *sum.entry(name).or_default() += count;
        }
        while sum.len() > self.limit {
            sum.pop_last();
        }
    }
}

/// Lists the users in a group, sorted by ID.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct GroupMembers {
    /// The group name.
    pub group: String,
    /// The list begins after this user.
    pub after: String,
    /// Maximum length of the list.
    pub limit: usize,
}

impl Request for GroupMembers {
    const KIND: &'static str = "members";
    type Response = BTreeSet<String>;

    fn run(&self, app: &AppContext) -> BTreeSet<String> {
        app.groups
            .find(&self.group)
            .map(|group| group.uids_after(&self.after, self.limit))
            .unwrap_or_default()
    }

    fn merge(&self, sum: &mut BTreeSet<String>, other: BTreeSet<String>) {
        sum.extend(other);
        while sum.len() > self.limit {
            sum.pop_last();
        }
    }
}

/// Lists sessions, sorted by ID.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SessionList {
    /// The sessions to list.
    pub filter: SessionFilter,
    /// The list begins after this ID.
    pub after: u64,
    /// Maximum length of the list.
    pub limit: usize,
}

/// Selects the sessions to list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionFilter {
    /// All sessions.
    All,
    /// A user's sessions.
    User(String),
    /// The members of a group.
    Group(String),
}

/// A session in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedSession {
    /// The session ID, as a string.
    pub session: String,
    /// The user ID, or `null` before login.
    pub uid: Option<String>,
    /// The ID of the node that the client is connected to.
    pub node: String,
    /// The client's IP address.
    pub address: Option<IpAddr>,
    /// Seconds since the client connected.
    pub age_s: u64,
}

impl Request for SessionList {
    const KIND: &'static str = "sessions";
    type Response = BTreeMap<u64, ListedSession>;

    fn run(&self, app: &AppContext) -> Self::Response {
        let mut sessions = match &self.filter {
            SessionFilter::All => app.open_sessions.after(self.after, self.limit),
            SessionFilter::User(uid) => Client::User(uid.clone()).sessions(app),
            SessionFilter::Group(name) => app
                .groups
                .find(name)
                .map(|group| group.members_after(self.after, self.limit))
                .unwrap_or_default(),
        };
        sessions.retain(|session| session.id().get() > self.after);
        sessions.sort_unstable_by_key(Session::id);
        sessions.truncate(self.limit);
        sessions.iter().map(|session| (session.id().get(), listed(session, app))).collect()
    }

    fn merge(&self, sum: &mut Self::Response, other: Self::Response) {
        sum.extend(other);
        while sum.len() > self.limit {
            sum.pop_last();
        }
    }
}

fn listed(session: &Session, app: &AppContext) -> ListedSession {
    ListedSession {
        session: session.id().to_string(),
        uid: session.uid().map(|uid| uid.to_string()),
        node: session.gate().unwrap_or_else(|| app.node_id()).to_string(),
        address: session.remote_addr().map(|addr| addr.ip()),
        age_s: session.age().as_secs(),
    }
}
