//! A session's values, one per type: the application's, and the framework's *scratch* values.

use std::any::{Any, TypeId};

use super::Session;
use crate::context::UpgradeHeaders;
use crate::session::Claims;

impl Session {
    /// Stores one value per type in the session, and returns the previous one. Values are dropped at a
    /// logout, and after the session has ended and its callbacks and hooks have run. From then on, `value` is
    /// dropped immediately. A value that a validator sets lasts until the validators run again.
    pub fn set<T: Any + Send + Sync>(&self, value: T) -> Option<T> {
        if ![TypeId::of::<Claims>(), TypeId::of::<UpgradeHeaders>()].contains(&TypeId::of::<T>()) {
            self.note_grant(|grants| _ = grants.types.insert(TypeId::of::<T>()));
        }
        if let Some(trial) = self.trial() {
            return trial.staged.lock().values.set(value);
        }

        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        if state.is_forgotten || self.is_call_outdated_in(state) {
            return None;
        }

        let replaced = state.attributes.set(value);
        self.note_held(state);
        drop(guard);
        self.announce_value::<T>();
        replaced
    }

    /// Returns a clone of the session's value of type `T`.
    #[must_use]
    pub fn get<T: Any + Clone>(&self) -> Option<T> {
        if let Some(trial) = self.trial() {
            let staged = trial.staged.lock().values.get::<T>().cloned();
            if staged.is_some() || trial.replaces(TypeId::of::<T>()) {
                return staged;
            }
        }
        self.state().as_ref()?.attributes.get::<T>().cloned()
    }

    /// Removes and returns the session's value of type `T`.
    pub fn take<T: Any>(&self) -> Option<T> {
        if let Some(staged) = self.trial().and_then(|trial| trial.staged.lock().values.remove()) {
            return Some(staged);
        }

        let mut guard = self.state();
        let state = guard.as_mut()?;
        let taken = state.attributes.remove()?;
        self.review_holding(state);
        drop(guard);
        self.announce_value::<T>();
        Some(taken)
    }

    /// Runs `work` on the session's value of type `T`, creating it with `make` if needed. Returns `None` if
    /// the session has ended and dropped its values, or the user of this handle's call has logged out.
    ///
    /// The session's state is locked while `work` runs, so keep it short and don't use the session inside it.
    pub fn with_or_insert<T: Any + Send + Sync, R>(
        &self,
        make: impl FnOnce() -> T,
        work: impl FnOnce(&mut T) -> R,
    ) -> Option<R> {
        if let Some(trial) = self.trial() {
            let is_kept = !trial.replaces(TypeId::of::<T>())
                && self.state().as_ref().is_some_and(|state| state.attributes.get::<T>().is_some());
            let values = &mut trial.staged.lock().values;
            if !is_kept || values.get::<T>().is_some() {
                return values.get_or_insert_with(make).map(work);
            }
        }
        if self.is_call_outdated() {
            return None;
        }

        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        if state.is_forgotten {
            return None;
        }
        let result = state.attributes.get_or_insert_with(make).map(work);
        self.note_held(state);
        drop(guard);
        self.refresh_private_parts();
        result
    }

    /// Same as [`with_or_insert`](Self::with_or_insert), for a value that doesn't prevent a move, because the
    /// next gate receives it some other way or recreates it.
    pub(crate) fn with_scratch<T: Any + Send + Sync, R>(
        &self,
        make: impl FnOnce() -> T,
        work: impl FnOnce(&mut T) -> R,
    ) -> Option<R> {
        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        if state.is_forgotten {
            return None;
        }
        state.scratch.get_or_insert_with(make).map(work)
    }

    pub(crate) fn read_scratch<T: Any, R>(&self, read: impl FnOnce(&T) -> R) -> Option<R> {
        self.state().as_ref()?.scratch.get().map(read)
    }

    pub(crate) fn take_scratch<T: Any>(&self) -> Option<T> {
        self.state().as_mut()?.scratch.remove()
    }
}
