//! Cluster support for a node's part of a group: tracks whether a membership moves to another gate with its
//! session, and whether this node wants the group's broadcasts.

use std::sync::Arc;

use super::{GroupInner, LocalGroup};
use crate::session::{Session, SessionId};

/// Keeps this node subscribed to a group for a member that is about to be added.
pub(crate) struct ExpectedMember(LocalGroup);

impl LocalGroup {
    pub(crate) const fn of(inner: Arc<GroupInner>) -> Self {
        Self(inner)
    }

    /// Returns the current members, or none if the group is closed.
    pub(crate) fn snapshot(&self) -> Arc<[Session]> {
        self.0.snapshot().unwrap_or_default()
    }

    /// Returns the digest of the group's name, which only the first call computes.
    pub(crate) fn digest(&self, compute: fn(&str) -> u64) -> u64 {
        *self.0.digest.get_or_init(|| compute(self.name()))
    }

    /// Returns a membership's stamp, which becomes `unused` if it has none. It ends with the membership.
    pub(crate) fn stamp(&self, id: SessionId, unused: u64) -> Option<u64> {
        let mut members = self.0.members.lock();
        if !members.by_id.contains_key(&id) {
            return None;
        }
        Some(*members.stamps.entry(id).or_insert(unused))
    }

    /// Invalidates a membership's stamp. Returns whether the session is a member.
    pub(crate) fn clear_stamp(&self, id: SessionId) -> bool {
        let mut members = self.0.members.lock();
        members.stamps.remove(&id);
        members.by_id.contains_key(&id)
    }

    /// Reports that the first member has joined or the last one has left.
    pub(crate) fn report_change(&self) {
        self.0.report_change();
    }

    /// Whether this node needs the broadcasts that other nodes send to the group.
    pub(crate) fn wants_broadcasts(&self) -> bool {
        let members = self.0.members.lock();
        !members.by_id.is_empty() || members.expected > 0
    }

    /// Waits until the other nodes send the group's broadcasts here, so that adding a member needs no wait.
    pub(crate) async fn expect_member(&self) -> ExpectedMember {
        self.0.members.lock().expected += 1;
        let expected = ExpectedMember(self.clone());

        let joining = self.app().and_then(|app| app.cluster.get()?.handle_join(self));
        if let Some(joining) = joining {
            joining.await;
        }
        expected
    }

    /// Whether the calls that use this group are routed to this node by a key or a function. If so,
    /// memberships stay here, whichever gate the sessions move to.
    pub(crate) fn is_keyed(&self) -> bool {
        self.0.members.lock().is_keyed
    }

    pub(super) fn note_keyed_call(&self, session: &Session) {
        if self.0.is_named()
            && let Some(cluster) = session.app().cluster.get()
            && cluster.is_in_keyed_call(session)
        {
            self.0.members.lock().is_keyed = true;
        }
    }

    pub(super) fn note_removal(&self, session: &Session) {
        if let Some(cluster) = session.app().cluster.get()
            && self.0.is_named()
            && !self.contains(session)
        {
            cluster.handle_absent_member(session, self.name());
        }
    }
}

impl Drop for ExpectedMember {
    fn drop(&mut self) {
        let group = &self.0;
        group.0.members.lock().expected -= 1;

        if let Some(app) = group.app()
            && let Some(cluster) = app.cluster.get()
        {
            cluster.handle_group_changed(group.name());
        }
    }
}
