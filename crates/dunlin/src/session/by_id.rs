//! Index of this gate's sessions by ID, for pushes, kicks and lists that name no user and no group.

use std::collections::BTreeMap;
use std::ops::Bound;

use parking_lot::{Mutex, MutexGuard};

use super::handle::WeakSession;
use super::{Session, SessionId};
use crate::opaque_cell::OpaqueCell;

/// The sessions whose clients have completed a handshake here. One that moves away stays until it ends here.
#[derive(Default)]
pub(crate) struct OpenSessions(OpaqueCell<Mutex<BTreeMap<u64, WeakSession>>>);

impl OpenSessions {
    pub(crate) fn insert(&self, session: &Session) {
        self.lock().insert(session.id().get(), WeakSession::of(session));
    }

    /// Removes a session, unless a newer copy has taken its place.
    pub(crate) fn remove(&self, session: &Session) {
        // Every server-side call ends a placeholder, and must not contend for the lock.
        if session.is_placeholder() {
            return;
        }

        let id = session.id().get();
        let mut sessions = self.lock();
        if sessions.get(&id).is_some_and(|known| known.is_same(session)) {
            sessions.remove(&id);
        }
    }

    pub(crate) fn get(&self, id: SessionId) -> Option<Session> {
        self.lock().get(&id.get())?.upgrade()
    }

    pub(crate) fn all(&self) -> Vec<Session> {
        self.lock().values().filter_map(WeakSession::upgrade).collect()
    }

    /// Returns the first sessions after an ID whose clients are connected here, sorted by ID.
    pub(crate) fn after(&self, id: u64, limit: usize) -> Vec<Session> {
        let sessions = self.lock();
        let later = sessions.range((Bound::Excluded(id), Bound::Unbounded));
        let open = later.filter_map(|(_, session)| session.upgrade());
        open.filter(|session| !session.is_remote()).take(limit).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, WeakSession>> {
        self.0.get_or_default().lock()
    }
}
