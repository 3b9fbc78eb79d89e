//! The registry of an application's named groups.

use std::ops::Bound;
use std::sync::{Arc, Weak};

use super::closing::ClosingSessions;
use super::pending::PendingChanges;
use super::receipts::Receipts;
use super::{Group, GroupInner, LocalGroup};
use crate::context::AppContext;
use crate::opaque_cell::OpaqueCell;
use crate::session::SessionId;
use crate::sorted_names::SortedNames;
use crate::striped_map::StripedMap;

/// An application's named groups. A name means the same group on every node of a cluster. A group is created
/// when you first request it, and removed once it has no handles and no members.
///
/// # Examples
///
/// ```
/// use dunlin::{Groups, Result, Session};
///
/// async fn follow_news(session: Session, groups: Groups) -> Result<()> {
///     groups.group("news").add(&session)?; // removed when the session closes
///     Ok(())
/// }
/// ```
#[derive(Clone)]
pub struct Groups(Arc<Registry>, Option<SessionId>);

#[derive(Default)]
pub(crate) struct Registry {
    app: OpaqueCell<Weak<AppContext>>,
    by_name: StripedMap<Weak<GroupInner>>,
    /// The names of the groups that have members on this node.
    occupied: SortedNames,
    closing: ClosingSessions,
    pending: PendingChanges,
    receipts: Receipts,
}

impl Groups {
    pub(crate) fn new() -> Self {
        Self(Arc::default(), None)
    }

    /// Returns a handle for a handler, whose response waits for the changes that it makes with it.
    pub(crate) fn for_call_of(&self, session: SessionId) -> Self {
        let caller = if session == SessionId::NONE { None } else { Some(session) };
        Self(self.0.clone(), caller)
    }

    #[inline]
    pub(crate) fn pending(&self) -> &PendingChanges {
        &self.0.pending
    }

    pub(crate) fn receipts(&self) -> &Receipts {
        &self.0.receipts
    }

    pub(super) fn occupied(&self) -> &SortedNames {
        &self.0.occupied
    }

    pub(crate) fn closing(&self) -> &ClosingSessions {
        &self.0.closing
    }

    /// Links the groups to their application. Called once, when the application is built.
    pub(crate) fn set_app(&self, app: Weak<AppContext>) {
        // Only the `AppContext` constructor calls this, so the value isn't set yet.
        self.0.app.set(app);
    }

    pub(crate) fn app(&self) -> Weak<AppContext> {
        self.0.app.get().cloned().unwrap_or_default()
    }

    /// Returns the group with this name, and creates it if needed. A closed group is replaced with a new one.
    #[must_use]
    pub fn group(&self, name: &str) -> Group {
        Group::new(self.local(name), self.1)
    }

    pub(crate) fn local(&self, name: &str) -> LocalGroup {
        // Declared before the guard so that it's dropped after the guard: dropping a closed group's last
        // handle takes this lock.
        let closed;
        let mut by_name = self.0.by_name.lock(name);
        if let Some(group) = by_name.get(name).and_then(Weak::upgrade) {
            if !group.members.lock().is_closed {
                return LocalGroup(group);
            }
            closed = group;
            tracing::trace!(group = %closed.name, "a closed group is replaced");
        }
        let name: Arc<str> = name.into();
        let group = LocalGroup::named(name.clone(), self.app());
        by_name.insert(name, Arc::downgrade(&group.0));
        group
    }

    /// Returns this node's part of a group, if it has one.
    pub(crate) fn find(&self, name: &str) -> Option<LocalGroup> {
        self.0.by_name.lock(name).get(name).and_then(Weak::upgrade).map(LocalGroup)
    }

    /// Returns the groups with members on this node whose names start with `prefix` and sort after `after`.
    pub(crate) fn sorted(&self, prefix: &str, after: &str) -> impl Iterator<Item = LocalGroup> {
        let start = if prefix > after { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let names = self.0.occupied.starting_at(start).take_while(move |name| name.starts_with(prefix));
        names.filter_map(move |name| self.find(&name))
    }

    /// Returns the number of groups that have members or handles on this node.
    #[must_use]
    pub fn local_count(&self) -> usize {
        self.0.by_name.len()
    }

    /// Returns up to `limit` of this node's groups, largest first. This is meant for tools: it visits every
    /// group, a few thousand at a time so that other threads can use groups in between.
    #[must_use]
    pub fn largest(&self, limit: usize) -> Vec<LocalGroup> {
        let order = |(one, a): &(usize, LocalGroup), (other, b): &(usize, LocalGroup)| {
            other.cmp(one).then_with(|| a.name().cmp(b.name()))
        };
        let mut largest: Vec<(usize, LocalGroup)> = Vec::new();
        for by_name in self.0.by_name.stripes() {
            let groups: Vec<LocalGroup> =
                by_name.values().filter_map(Weak::upgrade).map(LocalGroup).collect();
            // Unlock first, because dropping a group's last handle takes this lock.
            drop(by_name);
            largest.extend(groups.into_iter().map(|group| (group.count(), group)));
            if limit < largest.len() {
                largest.select_nth_unstable_by(limit, order);
                largest.truncate(limit);
            }
        }
        largest.sort_unstable_by(order);
        largest.into_iter().map(|(_, group)| group).collect()
    }

    /// Removes the name of a group that was dropped.
    pub(super) fn purge(&self, name: &str) {
        let mut by_name = self.0.by_name.lock(name);
        if by_name.get(name).is_some_and(|group| group.strong_count() == 0) {
            by_name.remove(name);
        }
    }
}

impl std::fmt::Debug for Groups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Groups({})", self.local_count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::App;
    use crate::session::Session;

    #[test]
    fn equally_large_groups_are_ordered_by_name() {
        let groups = Groups::new();
        let _held = ["e", "b", "d", "a", "c"].map(|name| groups.group(name));
        let names =
            |limit| groups.largest(limit).iter().map(|group| group.name().to_owned()).collect::<Vec<_>>();
        assert_eq!(names(0), [""; 0]);
        assert_eq!(names(2), ["a", "b"]);
        assert_eq!(names(5), ["a", "b", "c", "d", "e"]);
        assert_eq!(names(9).len(), 5);
    }

    #[tokio::test]
    async fn a_page_visits_only_groups_that_have_members_and_its_prefix() {
        let app = App::new().into_shard().app.clone();
        let session = Session::unconnected(app.clone());
        let [_a, _b, _b1, left, closed, _b4, _c] = ["a", "b", "b1", "b2", "b3", "b4", "c"].map(|name| {
            let group = app.groups.local(name);
            group.admit(&session).unwrap();
            group
        });
        let _empty = app.groups.local("b5");
        left.release(&session).unwrap();
        closed.close().unwrap();

        let visited = |prefix: &str, after: &str| {
            app.groups.sorted(prefix, after).map(|group| group.name().to_owned()).collect::<Vec<_>>()
        };
        assert_eq!(visited("b", ""), ["b", "b1", "b4"]);
        assert_eq!(visited("b", "b"), ["b1", "b4"]);
        assert_eq!(visited("", "b1"), ["b4", "c"]);

        app.groups.local("b3").admit(&session).unwrap();
        drop(closed);
        assert_eq!(visited("b", "b1"), ["b3", "b4"]);
    }
}
