//! Index of this node's sessions by uid. For users on other nodes, see `users.rs`.

use std::ops::Bound;
use std::sync::Arc;

use super::{Session, SessionId};
use crate::ordered_set::{Entry, OrderedSet};
use crate::sorted_names::SortedNames;
use crate::striped_map::StripedMap;

impl Entry for Session {
    type Key = SessionId;

    fn key(&self) -> SessionId {
        self.id()
    }
}

/// Looks up a user's sessions on this node. It contains only sessions that are bound to a uid.
#[derive(Default)]
pub struct Sessions {
    by_uid: StripedMap<OrderedSet<Session>>,
    /// The keys of `by_uid`. Each is changed under the lock of its stripe.
    uids: SortedNames,
}

impl Sessions {
    /// Returns the sessions bound to `uid`, in the order in which they were bound.
    #[must_use]
    pub fn of_uid(&self, uid: &str) -> Vec<Session> {
        self.by_uid.lock(uid).get(uid).map(OrderedSet::to_vec).unwrap_or_default()
    }

    /// Returns the number of users with a session on this node.
    #[must_use]
    pub fn uid_count(&self) -> usize {
        self.by_uid.len()
    }

    /// Returns up to `limit` of this gate's own sessions whose uid contains `part`, sorted by uid and
    /// starting after `after`. A rare `part` makes it scan every user, so use it only for tools.
    #[must_use]
    pub fn find(&self, part: &str, after: Option<&str>, limit: usize) -> Vec<Session> {
        let uids = self.uids.starting_at(after.map_or(Bound::Unbounded, Bound::Excluded));
        let sessions = uids.filter(|uid| uid.contains(part)).flat_map(|uid| self.of_uid(&uid));
        sessions.filter(|session| !session.is_remote()).take(limit).collect()
    }

    /// Replaces an earlier copy of the session, whose teardown may be waiting for a stalled shard.
    pub(crate) fn insert(&self, uid: Arc<str>, session: Session) {
        let mut users = self.by_uid.lock(&uid);
        if !users.contains_key(&uid) {
            self.uids.insert(uid.clone());
        }

        let sessions = users.entry(uid).or_default();
        let replaced = sessions.remove(session.id());
        sessions.push(session);
        drop(users);
        drop(replaced);
    }

    /// Removes a session, unless a newer copy has taken its place.
    pub(crate) fn remove(&self, uid: &str, session: &Session) {
        let mut users = self.by_uid.lock(uid);
        let Some(sessions) = users.get_mut(uid) else { return };
        let mut removed = sessions.remove(session.id());
        if let Some(newer) = removed.take_if(|removed| !removed.is_same(session)) {
            sessions.push(newer);
        }

        if sessions.is_empty() {
            users.remove(uid);
            self.uids.remove(uid);
        }
        drop(users);
        // Dropped outside the lock: this may be the session's last handle, which also drops its values.
        drop(removed);
    }
}

impl std::fmt::Debug for Sessions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sessions").field("uid_count", &self.uid_count()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::App;
    use crate::growth::growth;

    #[test]
    #[ignore = "measures: runs alone"]
    fn removing_a_session_takes_constant_time_in_the_sessions_of_its_uid() {
        let grown = growth([1_000, 50_000], |count| {
            let app = App::for_tests().into_shard().app.clone();
            let guests: Vec<Session> = (0..count).map(|_| Session::unconnected(app.clone())).collect();
            for guest in &guests {
                app.sessions.insert("guest".into(), guest.clone());
            }
            let begin = std::time::Instant::now();
            for guest in guests.iter().step_by(count / 1_000) {
                app.sessions.remove("guest", guest);
            }
            let taken = begin.elapsed();
            assert_eq!(app.sessions.of_uid("guest").len(), count - 1_000);
            taken
        });
        assert!(grown < 15.0, "{grown:.1} times as long");
    }

    #[test]
    fn a_new_copy_of_a_session_outlasts_the_late_teardown_of_the_previous_one() {
        let app = App::for_tests().into_shard().app.clone();
        let previous = Session::unconnected(app.clone());
        let next = Session::without_client(previous.id(), app.clone());
        app.sessions.insert("ann".into(), previous.clone());
        app.sessions.insert("ann".into(), next.clone());

        app.sessions.remove("ann", &previous);
        assert!(matches!(&app.sessions.of_uid("ann")[..], [only] if only.is_same(&next)));
        app.sessions.remove("ann", &next);
        assert_eq!(app.sessions.uid_count(), 0);
    }

    #[test]
    fn users_are_found_by_a_part_of_their_uid_in_order() {
        let app = App::for_tests().into_shard().app.clone();
        let uids = ["bea", "ada", "eve", "dan", "abe"];
        let sessions = uids.map(|_| Session::unconnected(app.clone()));
        for (uid, session) in uids.iter().zip(&sessions) {
            app.sessions.insert((*uid).into(), session.clone());
        }
        let found = |part, after, limit| {
            let ids = app.sessions.find(part, after, limit).into_iter().map(|session| session.id());
            ids.map(|id| uids[sessions.iter().position(|one| one.id() == id).unwrap()]).collect::<Vec<_>>()
        };
        assert_eq!(found("", None, 2), ["abe", "ada"]);
        assert_eq!(found("", Some("ada"), 9), ["bea", "dan", "eve"]);
        assert_eq!(found("e", None, 9), ["abe", "bea", "eve"]);
    }
}
