//! Paginated lists of sessions, users, groups and members.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use dunlin::Session;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Request;
use crate::local::LocalClients;

/// Counts each user's sessions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Online(pub Vec<String>);

impl Request for Online {
    const ROUTE: &'static str = "$http.online";
    type Answer = BTreeMap<String, usize>;

    fn run(&self, local: &LocalClients) -> Self::Answer {
        self.0.iter().map(|uid| (uid.clone(), local.of_user(uid).count())).collect()
    }

    fn add(&self, sum: &mut Self::Answer, other: Self::Answer) {
        for (uid, count) in other {
            *sum.entry(uid).or_default() += count;
        }
    }
}

/// Counts each group's members, in the order the names are given.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct GroupCounts(pub Vec<String>);

impl Request for GroupCounts {
    const ROUTE: &'static str = "$http.counts";
    type Answer = Vec<usize>;

    fn run(&self, local: &LocalClients) -> Vec<usize> {
        self.0.iter().map(|name| local.groups.get(name).map_or(0, |group| group.count())).collect()
    }

    fn add(&self, sum: &mut Vec<usize>, other: Vec<usize>) {
        sum.iter_mut().zip(other).for_each(|(sum, other)| *sum += other);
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
    const ROUTE: &'static str = "$http.groups";
    type Answer = BTreeMap<String, usize>;

    fn run(&self, local: &LocalClients) -> Self::Answer {
        let mut groups = local.groups.largest(usize::MAX);
        groups.retain(|group| group.name().starts_with(&self.prefix) && *group.name() > *self.after);
        groups.sort_unstable_by(|one, other| one.name().cmp(other.name()));
        let counts = groups.iter().map(|group| (group.name().to_owned(), group.count()));
        counts.filter(|(_, count)| *count > 0).take(self.limit).collect()
    }

    fn add(&self, sum: &mut Self::Answer, other: Self::Answer) {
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
    const ROUTE: &'static str = "$http.members";
    type Answer = BTreeSet<String>;

    fn run(&self, local: &LocalClients) -> BTreeSet<String> {
        let members = local.groups.get(&self.group).map(|group| group.uids()).unwrap_or_default();
        let members = members.iter().filter(|uid| ***uid > *self.after).map(ToString::to_string);
        first(members.collect(), self.limit)
    }

    fn add(&self, sum: &mut BTreeSet<String>, other: BTreeSet<String>) {
        sum.extend(other);
        *sum = first(std::mem::take(sum), self.limit);
    }
}

/// The first items of a set.
fn first<T: Ord>(mut items: BTreeSet<T>, limit: usize) -> BTreeSet<T> {
    while items.len() > limit {
        items.pop_last();
    }
    items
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
    const ROUTE: &'static str = "$http.sessions";
    type Answer = BTreeMap<u64, ListedSession>;

    fn run(&self, local: &LocalClients) -> Self::Answer {
        let mut sessions = match &self.filter {
            SessionFilter::All => local.sessions.after(self.after, self.limit),
            SessionFilter::User(uid) => local.of_user(uid).collect(),
            SessionFilter::Group(name) => {
                local.groups.get(name).map(|group| group.members()).unwrap_or_default()
            }
        };
        sessions.retain(|session| session.id().get() > self.after);
        sessions.sort_unstable_by_key(Session::id);
        sessions.truncate(self.limit);
        sessions.iter().map(|session| (session.id().get(), listed(session, local))).collect()
    }

    fn add(&self, sum: &mut Self::Answer, other: Self::Answer) {
        sum.extend(other);
        while sum.len() > self.limit {
            sum.pop_last();
        }
    }
}

fn listed(session: &Session, local: &LocalClients) -> ListedSession {
    ListedSession {
        session: session.id().to_string(),
        uid: session.uid().map(|uid| uid.to_string()),
        node: local.node_of(session).to_string(),
        address: session.remote_addr().map(|addr| addr.ip()),
        age_s: session.age().as_secs(),
    }
}
