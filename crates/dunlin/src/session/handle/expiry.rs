//! Login expiry: closes the session on time, and tells clients that can renew how much time is left.

use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin_wire::login::{EXPIRES_ROUTE, encode_expiry};
use tokio::time::Instant;

use super::{Session, TAKES_EXPIRY};
use crate::context::ms;
use crate::session::CloseReason;
use crate::timer::{Timer, TimerError};

pub(super) struct Expiry {
    since: Instant,
    delay: Duration,
    pub(super) timer: Timer,
}

impl Session {
    /// Closes the session at `time` with the code `expired`. Calling it again replaces the time, for example
    /// when a validator runs for a login renewal. Clients that can renew their login receive the time.
    ///
    /// Call it on the client's gate, for example in [`App::validate`](crate::App::validate).
    ///
    /// # Errors
    ///
    /// [`TimerError`] if the session is closed or has too many timers. Any previous expiry stays in effect.
    pub fn expires_at(&self, time: SystemTime) -> Result<(), TimerError> {
        if let Some(trial) = self.trial() {
            trial.staged.lock().expiry = Some(time);
            return Ok(());
        }
        let delay = time.duration_since(SystemTime::now()).unwrap_or_default();
        let session = self.clone();
        let timer = self.timers().after(delay, || async move {
            // The session may have ended in the meantime.
            session.end(CloseReason::Expired).ok();
        })?;
        self.replace_expiry(Some(Expiry { since: Instant::now(), delay, timer }));
        // A detached client receives the remaining time when it resumes.
        if !self.is_detached() {
            self.send_expiry();
        }
        Ok(())
    }

    pub(in crate::session) fn clear_expiry(&self) {
        if self.replace_expiry(None) {
            self.send_expiry();
        }
    }

    /// Sends the expiry time, if any, after the client completes a handshake.
    pub(crate) fn repeat_expiry(&self) {
        if self.expires_in().is_some() {
            self.send_expiry();
        }
    }

    fn send_expiry(&self) {
        if self.0.login_notices.load(Ordering::Relaxed) & TAKES_EXPIRY != 0 {
            // A client that misses this push is kicked with `expired`, and logs in again.
            self.without_call().push_raw(EXPIRES_ROUTE, encode_expiry(self.expires_in().map(ms))).ok();
        }
    }

    fn expires_in(&self) -> Option<Duration> {
        let state = self.state();
        let expiry = state.as_ref()?.expiry.as_ref()?;
        Some(expiry.delay.saturating_sub(expiry.since.elapsed()))
    }

    /// Returns whether an expiry was already set.
    fn replace_expiry(&self, expiry: Option<Expiry>) -> bool {
        let previous = std::mem::replace(&mut self.state().get_or_insert_default().expiry, expiry);
        let Some(previous) = previous else { return false };
        previous.timer.stop();
        true
    }

    /// Returns when the login expires, in Unix milliseconds, or 0 if it never does.
    pub(crate) fn expires_ms(&self) -> u64 {
        self.expires_in().map_or(0, |remaining| crate::context::unix_ms().saturating_add(ms(remaining)))
    }

    pub(crate) fn set_expires_ms(&self, ms: u64) {
        if ms > 0
            && let Some(at) = UNIX_EPOCH.checked_add(Duration::from_millis(ms))
        {
            // A session that has just ended needs no timer.
            self.expires_at(at).ok();
        }
    }

    /// Leaves the expiry to the new gate. A timer on this node would close the session despite a renewal
    /// there.
    pub(super) fn hand_over_expiry(&self) {
        self.0.login_notices.store(0, Ordering::Relaxed);
        self.clear_expiry();
    }
}
