//! A session's teardown, and what ends with it: its timers, close callbacks and group memberships.
//!
//! Invariant: each of them is added under the lock that guards `is_over`, so the teardown misses none.

use std::sync::Arc;

use super::{CloseCallback, Inner, Session, SessionClosed};
use crate::group::{GroupInner, leave_all};
use crate::ordered_set::{Entry as _, OrderedSet};
use crate::session::{Claims, CloseReason};
use crate::timer::{TimerObserver, Timers};

/// What a teardown processes after unlocking the state, because hooks and callbacks may use the session.
struct Teardown {
    uid: Option<Arc<str>>,
    groups: OrderedSet<Arc<GroupInner>>,
    callbacks: Vec<(&'static str, CloseCallback)>,
}

impl Session {
    /// Returns timers that stop with the session. Each runs on the runtime that sets it: in a handler, the
    /// shard.
    #[must_use]
    pub fn timers(&self) -> Timers {
        if let Some(timers) = self.trial().and_then(|trial| trial.own_timers()) {
            return timers;
        }

        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        let timers = state.timers.timers().clone();
        timers.set_observer(Arc::<Inner>::downgrade(&self.0));
        if state.is_over {
            timers.end();
        }
        timers
    }

    /// Registers a callback that runs once, on the session's shard, when the session ends.
    ///
    /// # Errors
    ///
    /// [`SessionClosed`] if the session has already ended. The callback is then dropped without being called.
    pub fn on_close(
        &self,
        callback: impl FnOnce(&Self, &CloseReason) + Send + 'static,
    ) -> Result<(), SessionClosed> {
        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        if state.is_over {
            return Err(SessionClosed);
        }
        state.on_close.push((std::any::type_name_of_val(&callback), Box::new(callback)));
        self.note_held(state);
        Ok(())
    }

    /// Tears the session down: rejects further pushes, leaves groups and rooms, runs the close callbacks, and
    /// then runs `last`. Only the first call has an effect.
    pub(crate) fn finish(&self, reason: &CloseReason, last: impl FnOnce()) {
        // Close the queue first, so that nothing that the steps below push is queued for this session.
        self.close_queue(reason);
        let Some(Teardown { uid, groups, callbacks }) = self.begin_teardown() else { return };

        if let Some(uid) = uid {
            self.app().sessions.remove(&uid, self);
        }
        self.app().open_sessions.remove(self);
        if let Some(cluster) = self.app().cluster.get() {
            // This must follow `is_over`: `send_to` then adds no copy that would miss the end.
            cluster.handle_end(self, reason);
        }
        let closing = self.out().take_closing();
        leave_all(groups.into_vec(), self.id(), closing);
        self.leave_rooms();

        for (_, callback) in callbacks {
            crate::context::contain("close callback", || callback(self, reason));
        }
        last();

        // The values outlive the callbacks, which may read them.
        self.drop_values();

        // Release the login last, so that a login that replaces it waits for the callbacks and hooks above.
        if let Some(logins) = self.own_logins() {
            logins.log_out(self.id());
        }
    }

    fn close_queue(&self, reason: &CloseReason) {
        let mut out = self.out();
        self.begin_close(&mut out, reason.clone());
        out.clear();
    }

    /// Returns `None` if the teardown has already begun.
    fn begin_teardown(&self) -> Option<Teardown> {
        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        if state.is_over {
            return None;
        }

        // `join` and `on_close` check this flag under the same lock, so the lists taken here are final.
        state.is_over = true;
        Some(Teardown {
            uid: state.uid.clone(),
            groups: std::mem::take(&mut state.groups),
            callbacks: std::mem::take(&mut state.on_close),
        })
    }

    /// Drops the values and rejects new ones, because a value that holds this session would leak it. Also
    /// stops the timers, by dropping their set.
    fn drop_values(&self) {
        // After a logout, `#[left]` reads the claims of the user who has left.
        let claims = if self.is_ended_by_logout() { self.get::<Claims>() } else { None };

        let mut guard = self.state();
        let Some(state) = guard.as_mut() else { return };
        state.is_forgotten = true;
        let attributes = std::mem::take(&mut state.attributes);
        if let Some(claims) = claims {
            state.attributes.set(claims);
        }
        let scratch = std::mem::take(&mut state.scratch);
        let timers = std::mem::take(&mut state.timers);
        drop(guard);

        crate::context::contain("dropping a session's values", || drop((attributes, scratch, timers)));
    }

    /// Adds the session to `group` by calling `insert`, unless it has ended. `insert` runs under the
    /// session's lock, so a session that ends concurrently either isn't inserted or leaves the group
    /// afterward.
    pub(crate) fn join<R>(
        &self,
        group: &Arc<GroupInner>,
        insert: impl FnOnce() -> Option<R>,
    ) -> Result<Option<R>, SessionClosed> {
        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        // A room decides for itself whom it keeps after a logout.
        if state.is_over || (group.name().is_some() && self.is_call_outdated_in(state)) {
            return Err(SessionClosed);
        }

        let inserted = insert();
        if inserted.is_some() {
            state.groups.push(group.clone());
            if group.name().is_some() {
                self.note_held(state);
            }
        }
        Ok(inserted)
    }

    pub(crate) fn leave(&self, group: &Arc<GroupInner>) {
        if let Some(state) = self.state().as_mut() {
            state.groups.remove(group.key());
            if group.name().is_some() {
                self.review_holding(state);
            }
        }
    }
}

impl TimerObserver for Inner {
    fn handle_change(self: Arc<Self>) {
        let session = Session(self, None);
        if session.is_remote() {
            session.review_holding(session.state().get_or_insert_default());
        }
    }
}
