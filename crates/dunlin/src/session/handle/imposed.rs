//! Logouts that are *imposed*: no running call of the client has made them, so they have no place in the
//! order of its calls. Whatever the client sent before it learned of one is still the previous user's.
//!
//! Any node can impose a logout, and the count travels with the session's state. The gate rejects the
//! client's calls until the client confirms that count (`edge/agent/logouts.rs`).
//!
//! Invariant: while a logout is unconfirmed, every login state for a client with `user/3` names the count.

use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::json;
use tokio::time::Instant;

use super::{Session, State};
use crate::error::Error;

/// How long a client has to confirm before it is asked again. Until then, its calls may have been in transit.
const CONFIRMATION_TIME: Duration = Duration::from_secs(1);

/// When a login state last asked the client to confirm.
pub(super) struct AskedAt(pub(super) Instant);

/// Counts a session's imposed logouts.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::session) struct ImposedLogouts {
    pub(in crate::session) count: u32,
    /// The count that the client has confirmed. Only the gate's is current.
    pub(in crate::session) confirmed: u32,
    /// How many calls had begun on this node when it learned of the latest one.
    #[cfg(feature = "cluster")]
    calls_begun: u64,
}

impl ImposedLogouts {
    /// Returns the count, unless the client has confirmed it.
    pub(super) const fn unconfirmed(self) -> Option<u32> {
        if self.count > self.confirmed { Some(self.count) } else { None }
    }
}

impl Session {
    /// Whether the calls that arrive now were sent before the client learned of a logout.
    #[inline]
    pub(crate) fn awaits_confirmation(&self) -> bool {
        self.0.awaits_confirmation.load(Ordering::Acquire)
    }

    /// Returns the count that the client has to confirm.
    pub(crate) fn unconfirmed_logout(&self) -> Option<u32> {
        self.state().as_ref()?.imposed.unconfirmed()
    }

    /// Asks an overdue client again, because a full queue may have dropped the login state.
    pub(crate) fn repeat_confirmation_request(&self) {
        if self.read_scratch(|asked: &AskedAt| asked.0.elapsed() >= CONFIRMATION_TIME) == Some(true) {
            self.push_login_state();
        }
    }

    /// Records that the client's next calls follow this many imposed logouts.
    pub(crate) fn confirm_logouts(&self, count: u32) {
        if let Some(state) = self.state().as_mut() {
            state.imposed.confirmed = count;
            self.publish_imposed(state);
        }
    }

    /// Records the number of imposed logouts, if it is news to this node.
    pub(in crate::session) fn raise_imposed(&self, state: &mut State, count: u32) {
        if count <= state.imposed.count {
            return;
        }

        state.imposed.count = count;
        #[cfg(feature = "cluster")]
        {
            state.imposed.calls_begun = self.0.calls_begun.load(Ordering::Relaxed);
        }
        self.publish_imposed(state);
    }

    fn publish_imposed(&self, state: &State) {
        self.0.awaits_confirmation.store(state.imposed.unconfirmed().is_some(), Ordering::Release);
    }

    /// Whether a logout has been imposed since this handle's call began.
    #[cfg(feature = "cluster")]
    pub(crate) fn precedes_imposed_logout(&self) -> bool {
        self.0.has_logged_out.load(Ordering::Acquire)
            && self.state().as_ref().is_some_and(|state| self.is_among_first_calls(state.imposed.calls_begun))
    }
}

/// With this reason, a client's `stay` ends instead of entering as the next user.
pub(crate) fn sent_before_logout() -> Error {
    Error::conflict("the user was logged out before the call started")
        .with_details(json!({ "reason": "logged_out" }))
}
