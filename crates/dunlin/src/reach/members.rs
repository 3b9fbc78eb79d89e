//! Requests that find or change a group's members on the nodes that hold them.

use serde::{Deserialize, Serialize};

use super::change::Client;
use super::request::Request;
use crate::context::AppContext;
use crate::group::LocalGroup;
use crate::session::{Session, SessionId};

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

impl Membership {
    /// Returns the selected members whose clients are connected to other nodes.
    fn remote_members(&self, app: &AppContext, group: &LocalGroup) -> Vec<Session> {
        let mut sessions = match &self.client {
            Client::User(uid) => app.sessions.of_uid(uid),
            Client::Session(id) => group.member(SessionId::of(*id)).into_iter().collect(),
        };
        sessions.retain(|session| session.is_remote() && group.contains(session));
        sessions
    }
}

impl Request for Membership {
    const KIND: &'static str = "membership";
    type Response = usize;

    fn run(&self, app: &AppContext) -> usize {
        let group = app.groups.group(&self.group);
        // A removal includes those that aren't members yet: a membership may be arriving from another gate.
        let mut sessions = self.client.sessions(app);
        if !self.is_member {
            sessions.extend(self.remote_members(app, group.local()));
        }

        let mut count = 0;
        for session in &sessions {
            let has_changed = if self.is_member {
                group.add(session).is_ok()
            } else {
                group.local().remove(session) == Ok(true)
            };
            count += usize::from(has_changed);
        }
        count
    }

    fn changed_sessions(&self, app: &AppContext) -> Vec<SessionId> {
        let added = if self.is_member { self.client.sessions(app) } else { Vec::new() };
        added.iter().map(Session::id).collect()
    }

    fn merge(&self, sum: &mut usize, other: usize) {
        *sum += other;
    }
}

/// Asks whether a session is a member.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HasMember {
    group: String,
    session: u64,
    alias: Option<SessionId>,
    /// A node may not know yet that the member's user has logged out.
    generation: u32,
}

impl HasMember {
    pub(crate) fn of(group: &str, session: &Session) -> Self {
        Self {
            group: group.to_owned(),
            session: session.id().get(),
            alias: session.open_alias(),
            generation: session.generation(),
        }
    }
}

impl Request for HasMember {
    const KIND: &'static str = "has_member";
    type Response = bool;

    fn run(&self, app: &AppContext) -> bool {
        let id = SessionId::of(self.session);
        let member = app.groups.find(&self.group).and_then(|group| group.member_or_twin(id, self.alias));
        // A twin counts its own generations.
        member.is_some_and(|member| member.id() != id || member.generation() == self.generation)
    }

    fn merge(&self, sum: &mut bool, other: bool) {
        *sum |= other;
    }
}

/// Removes one session from a group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Removal {
    group: String,
    session: u64,
    alias: Option<SessionId>,
    /// A late removal must spare the session's next user.
    generation: u32,
    /// Whether the receiver is the session's gate, and repeats the request on its own links.
    is_relayed: bool,
}

impl Removal {
    pub(crate) fn of(group: &str, session: &Session) -> Self {
        let generation = session.generation();
        let alias = session.open_alias();
        Self { group: group.to_owned(), session: session.id().get(), alias, generation, is_relayed: false }
    }

    pub(crate) fn through_gate(self) -> Self {
        Self { is_relayed: true, ..self }
    }
}

impl Request for Removal {
    const KIND: &'static str = "removal";
    type Response = ();

    fn run(&self, app: &AppContext) {
        let id = SessionId::of(self.session);
        let member = app.groups.find(&self.group).and_then(|group| group.member_or_twin(id, self.alias));
        // On the session's gate, the membership may still arrive from the previous gate.
        let session = member.or_else(|| app.open_sessions.get(id));
        let Some(session) = session else { return };
        // A twin counts its own generations.
        if session.id() == id && session.generation() > self.generation {
            return;
        }

        let group = app.groups.group(&self.group);
        if self.is_relayed && !session.is_remote() {
            group.remove_as_gate(&session);
        } else {
            // This fails only if the group has just closed.
            group.local().remove(&session).ok();
        }
    }

    fn changed_sessions(&self, _: &AppContext) -> Vec<SessionId> {
        if self.is_relayed { vec![SessionId::of(self.session)] } else { Vec::new() }
    }

    fn merge(&self, (): &mut (), (): ()) {}
}

/// Closes the group with this name.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CloseGroup(pub(crate) String);

impl Request for CloseGroup {
    const KIND: &'static str = "close_group";
    type Response = ();

    fn run(&self, app: &AppContext) {
        if let Some(group) = app.groups.find(&self.0) {
            // It may already be closed.
            group.close().ok();
        }
    }

    fn merge(&self, (): &mut (), (): ()) {}
}
