//! The login directory's methods that only a cluster node needs.

use std::sync::{Arc, Weak};

use dunlin_cluster_proto::logins::{Located, LoginKey};
use dunlin_ids::NodeId;

use super::{LoginDirectory, Machine, SessionEntry};
use crate::context::Directory as _;
use crate::login::LoginCluster;
use crate::session::{Session, SessionId};

impl LoginDirectory {
    pub(crate) fn join(&self, node: NodeId, cluster: Weak<dyn LoginCluster>) {
        self.with(|state, _| {
            state.directory = if self.is_strict() { Machine::strict(node) } else { Machine::new(node) };
            state.cluster = Some(cluster);
        });
    }

    pub(crate) const fn is_strict(&self) -> bool {
        self.settings.options.is_strict
    }

    /// Finds a user's sessions, or the node that has them.
    pub(crate) fn locate(&self, uid: &Arc<str>) -> Located {
        self.shell.read(|state, _| state.directory.locate(uid))
    }

    pub(crate) fn session(&self, id: SessionId) -> Option<Session> {
        self.shell.read(|state, _| state.session(id))
    }

    /// Returns the session if it is logged in, or is logging in, as this user.
    pub(crate) fn session_of_user(&self, id: SessionId, uid: &str) -> Option<Session> {
        self.shell.read(|state, _| {
            let entry = state.sessions.get(&id)?;
            if *entry.key.uid == *uid { Some(entry.session.clone()) } else { None }
        })
    }

    /// Drops the login of a session that has moved to another gate.
    pub(crate) fn forget(&self, session: SessionId) {
        let removed = self.with(|state, _| {
            state.directory.forget(session);
            state.sessions.remove(&session)
        });
        // Drop it outside the lock, as in `log_out`.
        drop(removed);
    }

    /// Starts the login of a session that was bound elsewhere: by a remote handler, or on its previous gate.
    pub(crate) fn adopt(&self, session: &Session, uid: Arc<str>) {
        let key = LoginKey::new(uid, self.settings.class_of(session));
        let entry = SessionEntry::new(session, key);
        self.with(|state, now| state.begin(now, entry, &self.settings));
    }
}
