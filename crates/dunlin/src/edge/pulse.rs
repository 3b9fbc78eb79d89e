//! [`Pulse`] is a watchdog that tells other threads whether a shard is blocked, and for how long.
//!
//! The shard beats on its timer tick, and the observer in `app/blocked.rs` counts its own checks since the
//! last beat. Messages therefore pay nothing, and pausing the whole process doesn't make a shard look
//! blocked.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// A shard's heartbeat: 0 while it isn't running, otherwise 1 plus the number of checks since its last beat.
#[derive(Debug, Default)]
pub(crate) struct Pulse(AtomicU32);

impl Pulse {
    /// The time between two checks. A healthy shard beats at least twice per interval.
    pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
    /// A shard counts as blocked after this long without a beat. Other gates wait no longer for a session.
    const BLOCKED_TIME: Duration = Duration::from_secs(1);

    pub(crate) fn beat(&self) {
        self.0.store(1, Ordering::Relaxed);
    }

    /// Marks a clean shutdown. A shard that fails never calls this, so it counts as blocked from then on.
    pub(super) fn stop(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    /// Counts one check by the observer.
    pub(crate) fn check(&self) {
        let next = |count: u32| (count > 0).then(|| count.saturating_add(1));
        // The error means that the shard is not running.
        self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next).ok();
    }

    /// Returns a lower bound on the time since the last beat. The first check may directly follow a beat.
    pub(crate) fn silence(&self) -> Duration {
        Self::CHECK_INTERVAL * self.0.load(Ordering::Relaxed).saturating_sub(2)
    }

    /// Whether the shard has missed a beat. That's enough to send new work to another shard, because a false
    /// alarm costs nothing.
    pub(crate) fn is_late(&self) -> bool {
        !self.silence().is_zero()
    }

    /// Whether the shard has been silent long enough that clients should not wait for it.
    pub(crate) fn is_blocked(&self) -> bool {
        self.silence() >= Self::BLOCKED_TIME
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_checks(pulse: &Pulse, count: u32) -> (bool, bool) {
        (0..count).for_each(|_| pulse.check());
        (pulse.is_late(), pulse.is_blocked())
    }

    #[test]
    fn a_shard_is_late_after_one_whole_interval_and_blocked_after_a_second_until_it_beats() {
        let pulse = Pulse::default();
        pulse.beat();
        assert_eq!(after_checks(&pulse, 1), (false, false));
        assert_eq!(after_checks(&pulse, 1), (true, false));
        assert_eq!(after_checks(&pulse, 2), (true, false));
        assert_eq!(after_checks(&pulse, 1), (true, true));
        pulse.beat();
        assert_eq!(after_checks(&pulse, 0), (false, false));
    }

    #[test]
    fn a_shard_is_not_blocked_before_its_start_or_after_its_stop() {
        let pulse = Pulse::default();
        assert_eq!(after_checks(&pulse, 100), (false, false));
        pulse.beat();
        pulse.stop();
        assert_eq!(after_checks(&pulse, 100), (false, false));
    }
}
