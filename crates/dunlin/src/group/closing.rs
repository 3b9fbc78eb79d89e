//! The sessions that are closed but still in their groups. With this list, counting a group's open members
//! doesn't visit the others.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Members;
use crate::session::{Session, SessionId};

/// Each ID has a count, because a node can have several copies of a session. The lock is a leaf.
#[derive(Clone, Default)]
pub(crate) struct ClosingSessions(Arc<Mutex<BTreeMap<SessionId, usize>>>);

/// Keeps a session in [`ClosingSessions`], from just before it closes until it has left its groups.
pub(crate) struct Closing {
    sessions: ClosingSessions,
    id: SessionId,
}

impl ClosingSessions {
    pub(crate) fn add(&self, id: SessionId) -> Closing {
        *self.0.lock().entry(id).or_default() += 1;
        Closing { sessions: self.clone(), id }
    }

    /// Counts the closed sessions among a group's members, by visiting the shorter of the two lists.
    pub(super) fn count_among(&self, members: &Members) -> usize {
        let closing = self.0.lock();
        let is_closed = |member: &&Session| member.is_closed();
        if closing.len() < members.by_id.len() {
            return closing.keys().filter_map(|id| members.by_id.get(id)).filter(is_closed).count();
        }

        drop(closing);
        members.by_id.values().filter(is_closed).count()
    }
}

impl Drop for Closing {
    fn drop(&mut self) {
        if let Entry::Occupied(mut copies) = self.sessions.0.lock().entry(self.id) {
            *copies.get_mut() -= 1;
            if *copies.get() == 0 {
                copies.remove();
            }
        }
    }
}
