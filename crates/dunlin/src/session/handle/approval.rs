//! When the application last approved a login. For a cookie, this takes the place of a token's `iat`.
//!
//! A renewal keeps the shared values that it doesn't mention, so it doesn't vouch for them.

use std::time::Duration;

use super::{Session, SessionChange, State};

#[derive(Debug, Clone, Default)]
pub(in crate::session) struct Approval {
    /// Unix milliseconds, or 0 if unknown.
    pub(in crate::session) at_ms: u64,
    /// Names of the shared values that this approval didn't write.
    pub(in crate::session) kept: Vec<String>,
    /// The time of the last approval that wrote all values.
    pub(in crate::session) kept_since_ms: u64,
}

impl Session {
    /// Returns the Unix time at which the application last approved the user, along with the shared values
    /// that `is_needed` selects by name. Only for `dunlin-channels`.
    #[doc(hidden)] // Hidden because only removals from channels compare with this time.
    #[must_use]
    pub fn approved_at(&self, is_needed: &dyn Fn(&str) -> bool) -> Option<Duration> {
        let Approval { at_ms, kept, kept_since_ms } = *self.state().as_ref()?.approval.clone()?;
        let time_ms = if kept.iter().any(|name| is_needed(name)) { kept_since_ms } else { at_ms };
        if time_ms > 0 { Some(Duration::from_millis(time_ms)) } else { None }
    }

    /// Records a validation that began at `at_ms`, and sends it to the session's other nodes.
    pub(super) fn approve(&self, state: &mut State, at_ms: u64, is_written: &dyn Fn(&str) -> bool) {
        if state.uid.is_some() {
            state.set_approval(at_ms, is_written);
            self.replicate(state, SessionChange::Approved);
        }
    }
}

impl State {
    pub(super) fn set_approval(&mut self, at_ms: u64, is_written: &dyn Fn(&str) -> bool) {
        let approval = self.approval.get_or_insert_default();
        approval.at_ms = at_ms;
        approval.kept = self.shared.keys().filter(|name| !is_written(name)).cloned().collect();
        if approval.kept.is_empty() {
            approval.kept_since_ms = at_ms;
        }
    }
}
