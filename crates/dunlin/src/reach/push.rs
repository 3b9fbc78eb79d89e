//! An event for clients that are addressed by name, and how a node finds its own among them.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;

use super::Reached;
use super::request::wait_for_cluster;
use crate::context::AppContext;
use crate::error::Result;
use crate::group::{BroadcastError, Delivery, deliver};
use crate::service::{BoxFuture, running_session};
use crate::session::{
    Outgoing, PushContent, PushError, Session, SessionId, UserAction, ask_directory, has_directory,
};

/// Stands in the list of missing nodes for one that owns a user's logins, and whose name is unknown.
const LOGIN_OWNER: &str = "(login directory)";

/// An encoded event for the clients that [`Recipients`] selects.
#[derive(Debug, Clone)]
pub struct Push {
    pub(crate) content: PushContent<'static>,
    pub(crate) to: Recipients,
    /// IDs or aliases of sessions to skip.
    pub(crate) except: BTreeSet<u64>,
}

/// The clients that receive an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recipients {
    /// All clients.
    All,
    /// All members of a group.
    Group(String),
    /// The members of these groups. A member of several receives the event once, but is counted by each node
    /// that has added it to any of them. Behind a Go gate, each of those nodes sends it, and logs a warning.
    Groups(Vec<String>),
    /// All sessions of these users.
    Users(Vec<String>),
    /// One session, by ID.
    Session(u64),
}

impl Recipients {
    /// Returns the names of the groups. There are none for a *direct* push, which goes to all gates.
    pub(crate) fn groups(&self) -> &[String] {
        match self {
            Self::Group(name) => std::slice::from_ref(name),
            Self::Groups(names) => names,
            Self::All | Self::Users(_) | Self::Session(_) => &[],
        }
    }
}

impl Push {
    /// Creates a push whose payload is sent unchanged. `except` has the IDs of sessions to skip.
    #[must_use]
    pub fn raw(route: String, body: Bytes, to: Recipients, except: BTreeSet<u64>) -> Self {
        let content = PushContent {
            route: route.into(),
            body,
            is_text: false,
            coalesce_key: None,
            dedup_id: None,
            room: None,
        };
        Self { content, to, except }
    }

    /// Fails if no packet can hold the event, because the nodes that find that out later can't report it.
    pub(crate) fn of(outgoing: &Outgoing<'_>, to: Recipients) -> Result<Self, PushError> {
        let content = outgoing.content();
        outgoing.check_len()?;
        Ok(Self { content: content.to_owned(), to, except: BTreeSet::new() })
    }

    /// Whether the push addresses a session with this ID and user, and these groups.
    pub(crate) fn is_for(&self, id: SessionId, uid: Option<&str>, is_in: impl Fn(&str) -> bool) -> bool {
        let is_named = match &self.to {
            Recipients::All => true,
            Recipients::Group(_) | Recipients::Groups(_) => self.to.groups().iter().any(|name| is_in(name)),
            Recipients::Users(uids) => uids.iter().any(|named| Some(named.as_str()) == uid),
            Recipients::Session(named) => *named == id.get(),
        };
        is_named && !self.except.contains(&id.get())
    }

    /// Whether `except` names a session, by its ID or its alias.
    pub(crate) fn skips(&self, session: &Session) -> bool {
        let is_named = |id: SessionId| self.except.contains(&id.get());
        // The alias is on a cache line that a push doesn't otherwise read.
        is_named(session.id()) || (session.id().is_bridged() && session.alias().is_some_and(is_named))
    }

    /// Finds the recipients on this node: the members that it has added, wherever their clients are, or
    /// else the addressed sessions for which `is_own` holds.
    pub(crate) fn recipients(&self, app: &AppContext, is_own: impl Fn(&Session) -> bool) -> Arc<[Session]> {
        let members = |name: &String| app.groups.find(name).map(|group| group.snapshot()).unwrap_or_default();
        let mut seen = HashSet::new();
        match &self.to {
            Recipients::Group(name) => members(name),
            Recipients::Groups(names) => {
                let all = names.iter().flat_map(|name| members(name).to_vec());
                all.filter(|member| seen.insert(member.id())).collect()
            }
            Recipients::Users(uids) => {
                let all = uids.iter().flat_map(|uid| app.sessions.of_uid(uid));
                all.filter(|session| is_own(session) && seen.insert(session.id())).collect()
            }
            Recipients::Session(id) => {
                app.open_sessions.get(SessionId::of(*id)).into_iter().filter(is_own).collect()
            }
            Recipients::All => app.open_sessions.all().into_iter().filter(is_own).collect(),
        }
    }

    /// Queues the push for these sessions, except the `skipped` ones.
    pub(crate) fn send(
        &self,
        app: &AppContext,
        sessions: &[Session],
        skipped: &HashSet<SessionId>,
    ) -> Result<Delivery, BroadcastError> {
        let is_recipient = |session: &Session| !self.skips(session) && !skipped.contains(&session.id());
        deliver(app, sessions, &mut Outgoing::new(app, self.content.clone()), is_recipient)
    }

    /// Same as [`send`](Self::send), but counts all sessions as `refused` if the packet is too long.
    pub(crate) fn send_counted(
        &self,
        app: &AppContext,
        sessions: &[Session],
        skipped: &HashSet<SessionId>,
    ) -> Delivery {
        self.send(app, sessions, skipped).unwrap_or(Delivery { queued: 0, refused: sessions.len() })
    }

    /// Sends the push on all nodes, without waiting for them.
    pub(super) fn broadcast(&self, app: &AppContext) -> Result<(), BroadcastError> {
        if !app.knows_all_nodes() {
            return Err(PushError::Unreachable.into());
        }
        match app.cluster.get() {
            Some(cluster) => cluster.broadcast(self, running_session()),
            None => self.send(app, &self.recipients(app, |_| true), &HashSet::new()).map(drop),
        }
    }

    /// Returns the users if the login directory can deliver the push. It can't skip sessions.
    pub(super) fn users_in_directory(&self, app: &AppContext) -> Option<&[String]> {
        match &self.to {
            Recipients::Users(uids) if self.except.is_empty() && has_directory(app) => Some(uids),
            _ => None,
        }
    }

    /// Fails only if nothing was queued. Otherwise each user whose owner is unreachable counts as `refused`.
    pub(super) async fn send_through_directory(
        &self,
        app: &AppContext,
        uids: &[String],
    ) -> Result<Reached<Delivery>> {
        let pushing = uids.iter().map(|uid| ask_directory(app, uid, UserAction::Push(&self.content)));
        let mut sum = Delivery::default();
        let mut missing = BTreeSet::new();
        let mut failure = None;
        for result in join_all(pushing).await {
            match result {
                Ok(Some(reached)) => {
                    sum.add(reached.delivery());
                    missing.extend(reached.missing);
                }
                Ok(None) => {}
                Err(error) => {
                    sum.refused += 1;
                    missing.insert(LOGIN_OWNER.to_owned());
                    failure = Some(error);
                }
            }
        }

        match failure {
            Some(error) if sum.queued == 0 => Err(error),
            _ => Ok(Reached { response: sum, missing: missing.into_iter().collect() }),
        }
    }
}

/// Sends a push on all nodes at the first poll, and waits until they have counted its recipients.
pub(crate) fn push_everywhere<'a>(
    app: &'a AppContext,
    push: &'a Push,
) -> BoxFuture<'a, Result<Reached<Delivery>>> {
    Box::pin(async move {
        wait_for_cluster(app).await?;
        if let Some(cluster) = app.cluster.get() {
            return Ok(cluster.push(push).await);
        }

        let sessions = push.recipients(app, |_| true);
        Ok(Reached::everywhere(push.send_counted(app, &sessions, &HashSet::new())))
    })
}
