//! Finds a Go gate's client in a named group, whichever of its sessions is the member. Read first:
//! `session/handle/origin.rs`.
//!
//! Invariant: a node's part of a named group has at most one member per alias.

use super::{LocalGroup, Members};
use crate::session::{Session, SessionId};

impl LocalGroup {
    /// Returns the member with this ID, or else the open one with this alias.
    pub(crate) fn member_or_twin(&self, id: SessionId, alias: Option<SessionId>) -> Option<Session> {
        self.0.members.lock().find(id, alias).cloned()
    }

    /// Returns the member that is another session of the same client.
    pub(super) fn twin_of(&self, session: &Session) -> Option<Session> {
        let alias = session.open_alias()?;
        self.member_or_twin(session.id(), Some(alias)).filter(|member| member != session)
    }
}

impl Members {
    pub(super) fn find(&self, id: SessionId, alias: Option<SessionId>) -> Option<&Session> {
        if let Some(member) = self.by_id.get(&id) {
            return Some(member);
        }
        let twin = self.by_alias.get(&alias?)?;
        self.by_id.get(twin).filter(|twin| !twin.is_closed())
    }

    /// Indexes a new member by its alias, and removes the member that had it.
    pub(super) fn replace_twin(&mut self, session: &Session) {
        let Some(alias) = session.alias() else { return };
        if let Some(twin) = self.by_alias.insert(alias, session.id()) {
            self.by_id.remove(&twin);
            self.stamps.remove(&twin);
            self.note_change(twin);
        }
    }
}
