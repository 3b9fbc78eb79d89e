//! Cluster support for groups: tracks whether a membership moves to another gate with its session, and
//! detects groups that are accidentally split across nodes.

use std::sync::Arc;

use super::{Group, GroupInner, Origin};
use crate::context::AppContext;
use crate::session::Session;

impl Group {
    pub(crate) const fn of(inner: Arc<GroupInner>) -> Self {
        Self(inner, Origin::Other)
    }

    /// Returns the current members, or none if the group is closed.
    pub(crate) fn snapshot(&self) -> Arc<[Session]> {
        self.0.snapshot().unwrap_or_default()
    }

    /// Runs the callbacks for the first member joining or the last one leaving.
    pub(crate) fn run_hooks(&self) {
        self.0.run_hooks();
    }

    /// Whether the calls that use this group are routed to this node by a key or a function. If so,
    /// memberships stay here, whichever gate the sessions move to.
    pub(crate) fn is_keyed(&self) -> bool {
        self.0.members.lock().is_keyed
    }

    pub(super) fn note_keyed_call(&self, session: &Session) {
        let cluster = session.app().cluster.get().filter(|_| self.0.is_named);
        if cluster.is_some_and(|cluster| cluster.is_in_keyed_call(session)) {
            self.0.members.lock().is_keyed = true;
        }
    }

    pub(super) fn note_removal(&self, session: &Session) {
        if let Some(cluster) =
            session.app().cluster.get().filter(|_| self.0.is_named && !self.contains(session))
        {
            cluster.handle_absent_member(session, self);
        }
    }

    pub(super) fn note_broadcast(&self, app: &AppContext) {
        if let Some(cluster) = app.cluster.get().filter(|_| self.1 == Origin::ClientCall && !self.is_keyed())
        {
            cluster.handle_broadcast(self);
        }
    }
}
