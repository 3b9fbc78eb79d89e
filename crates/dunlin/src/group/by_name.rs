//! The registry of an application's named groups.

use std::sync::{Arc, Weak};

use super::{Group, GroupInner, Origin};
use crate::context::AppContext;
use crate::opaque_cell::OpaqueCell;
use crate::service::CallOrigin;
use crate::striped_map::StripedMap;

/// An application's named groups. A group is created when you first request it, and removed once it has no
/// handles and no members.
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
pub struct Groups(Arc<Registry>, Origin);

#[derive(Default)]
pub(crate) struct Registry {
    app: OpaqueCell<Weak<AppContext>>,
    by_name: StripedMap<Weak<GroupInner>>,
}

impl Groups {
    pub(crate) fn new() -> Self {
        Self(Arc::default(), Origin::Other)
    }

    /// Returns a handle for a call's handler.
    pub(crate) fn for_call_from(&self, origin: CallOrigin) -> Self {
        Self(self.0.clone(), if origin == CallOrigin::Server { Origin::Other } else { Origin::ClientCall })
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
        // Declared before the guard so that it's dropped after the guard: dropping a closed group's last
        // handle takes this lock.
        let closed;
        let mut by_name = self.0.by_name.lock(name);
        if let Some(group) = by_name.get(name).and_then(Weak::upgrade) {
            if !group.members.lock().is_closed {
                return Group(group, self.1);
            }
            closed = group;
            tracing::trace!(group = %closed.name, "a closed group is replaced");
        }
        let name: Arc<str> = name.into();
        let group = Group::named(name.clone(), self.app(), self.1);
        by_name.insert(name, Arc::downgrade(&group.0));
        group
    }

    /// Returns the group with this name, if it exists.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<Group> {
        self.0.by_name.lock(name).get(name).and_then(Weak::upgrade).map(|group| Group(group, self.1))
    }

    /// Returns the number of named groups.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.by_name.len()
    }

    /// Returns up to `limit` named groups, largest first. This is meant for tools: it visits every group, a
    /// few thousand at a time so that other threads can use groups in between.
    #[must_use]
    pub fn largest(&self, limit: usize) -> Vec<Group> {
        let order = |(one, a): &(usize, Group), (other, b): &(usize, Group)| {
            other.cmp(one).then_with(|| a.name().cmp(b.name()))
        };
        let mut largest: Vec<(usize, Group)> = Vec::new();
        for by_name in self.0.by_name.stripes() {
            let groups: Vec<Group> =
                by_name.values().filter_map(Weak::upgrade).map(|group| Group(group, self.1)).collect();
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
        write!(f, "Groups({})", self.count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
