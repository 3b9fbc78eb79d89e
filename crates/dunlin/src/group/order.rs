//! Pages of a group's members, by session ID or by user.
//!
//! Most groups are never paged, so the first page builds the index. Later pages only apply the changes since
//! the previous one.
//!
//! Lock order: the index, then a session, then the group's members.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use super::{GroupInner, LocalGroup, Members};
use crate::session::{Session, SessionId};

/// A group's members as of its last page.
#[derive(Default)]
pub(super) struct Order {
    by_id: BTreeMap<u64, Option<Arc<str>>>,
    by_uid: BTreeSet<(Arc<str>, u64)>,
}

impl Order {
    fn insert(&mut self, id: u64, uid: Option<Arc<str>>) {
        if let Some(uid) = &uid {
            self.by_uid.insert((uid.clone(), id));
        }
        self.by_id.insert(id, uid);
    }

    fn remove(&mut self, id: u64) {
        if let Some(Some(uid)) = self.by_id.remove(&id) {
            self.by_uid.remove(&(uid, id));
        }
    }
}

impl Members {
    /// Records that a session has joined or left, or that its user has changed.
    pub(super) fn note_change(&mut self, id: SessionId) {
        let Some(changed) = &mut self.changed else { return };
        if changed.len() < self.by_id.len() {
            changed.push(id);
        } else {
            // Rebuilding the index is now cheaper, and the list stays bounded.
            self.changed = None;
        }
    }
}

impl GroupInner {
    /// Records that a member has logged in or out.
    pub(crate) fn handle_user_change(&self, member: SessionId) {
        if self.is_named() {
            self.members.lock().note_change(member);
        }
    }
}

impl LocalGroup {
    /// Returns the first `limit` members after a session ID, sorted by ID.
    pub(crate) fn members_after(&self, after: u64, limit: usize) -> Vec<Session> {
        self.with_order(limit, |order| {
            let ids = order.by_id.range((Bound::Excluded(after), Bound::Unbounded));
            ids.filter_map(|(id, _)| self.member(SessionId::of(*id))).take(limit).collect()
        })
    }

    /// Returns the first `limit` users after a user ID that have an open session in the group.
    pub(crate) fn uids_after(&self, after: &str, limit: usize) -> BTreeSet<String> {
        let is_open = |id: u64| self.member(SessionId::of(id)).is_some_and(|member| !member.is_closed());

        self.with_order(limit, |order| {
            let mut uids = BTreeSet::new();
            let mut last: Arc<str> = after.into();
            while uids.len() < limit {
                // Seeking skips the previous user's other sessions, however many they are.
                let mut later = order.by_uid.range((Bound::Excluded((last, u64::MAX)), Bound::Unbounded));
                let Some((uid, _)) = later.find(|(_, id)| is_open(*id)) else { break };
                uids.insert(uid.to_string());
                last = uid.clone();
            }
            uids
        })
    }

    /// Updates the index, and reads it. It isn't kept for a group that fits on a page of `page_len` members.
    fn with_order<T>(&self, page_len: usize, read: impl FnOnce(&Order) -> T) -> T {
        let mut kept = self.0.order.lock();
        let mut members = self.0.members.lock();
        let is_kept = members.by_id.len() > page_len || (kept.is_some() && members.changed.is_some());
        let changed = std::mem::replace(&mut members.changed, is_kept.then(Vec::new));
        let (mut order, outdated) = match (kept.take(), changed) {
            (Some(order), Some(changed)) => (order, changed),
            _ => (Box::default(), members.by_id.keys().copied().collect()),
        };
        drop(members);

        for id in outdated {
            order.remove(id.get());
            if let Some(member) = self.member(id) {
                order.insert(id.get(), member.bound_uid());
            }
        }

        let page = read(&order);
        if is_kept {
            *kept = Some(order);
        }
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::App;
    use crate::session::CloseReason;

    fn outdated_count(group: &LocalGroup) -> usize {
        let members = group.0.members.lock();
        members.changed.as_ref().map_or(members.by_id.len(), Vec::len)
    }

    #[tokio::test]
    async fn pages_follow_all_changes_and_visit_only_the_changed_members() {
        let app = App::new().into_shard().app.clone();
        let group = app.groups.local("all");
        let mut random = fastrand::Rng::with_seed(7);
        let mut members: Vec<Session> = Vec::new();

        for step in 0..2_000 {
            let index = random.usize(..members.len().max(1));
            match if step < 200 { 0 } else { random.u8(..4) } {
                0 | 1 => {
                    members.push(Session::unconnected(app.clone()));
                    group.admit(members.last().unwrap()).unwrap();
                }
                2 => members.remove(index).finish(&CloseReason::ByClient, || {}),
                // A session that has a user rejects another one.
                _ => _ = members[index].bind_to(&format!("u{}", random.u8(..)).into(), None),
            }
            assert!(step < 200 || outdated_count(&group) <= 1, "step {step}");

            let after = format!("u{}", random.u8(..));
            let uids: BTreeSet<_> = members.iter().filter_map(Session::uid).collect();
            let later = uids.iter().map(ToString::to_string).filter(|uid| *uid > after);
            assert_eq!(group.uids_after(&after, 5), later.take(5).collect());

            let after = members[index / 2].id().get();
            let later = members.iter().filter(|member| member.id().get() > after);
            assert_eq!(group.members_after(after, 5), later.take(5).cloned().collect::<Vec<_>>());
        }
    }
}
