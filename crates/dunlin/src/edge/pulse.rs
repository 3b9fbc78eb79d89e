//! [`Pulse`] is a watchdog that tells other threads whether a shard is blocked, and for how long.
//!
//! The shard beats on its timer tick and on its first turn after a check. The observer in `app/blocked.rs`
//! counts its own checks since the last beat. Messages therefore pay nothing, and pausing the whole process
//! doesn't make a shard look blocked. A shard without clients needs no tick, so the observer wakes it for
//! each beat.

use std::sync::atomic::{AtomicU32, Ordering};
use std::task::Waker;
use std::time::Duration;

use futures_util::task::AtomicWaker;

/// A shard's heartbeat.
#[derive(Debug, Default)]
pub(crate) struct Pulse {
    /// 0 while the shard isn't running, otherwise 1 plus the number of checks since its last beat.
    checks: AtomicU32,
    resting: AtomicWaker,
}

impl Pulse {
    /// The time between two checks. A healthy shard beats at least once per interval.
    pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
    /// Time is measured in checks, so that no code is blamed when the whole process is paused.
    pub(crate) const CHECKS_PER_SECOND: u32 = 1_000 / Self::CHECK_INTERVAL.subsec_millis();
    /// A shard counts as blocked after this long without a beat. Other gates wait no longer for a session.
    const BLOCKED_TIME: Duration = Duration::from_secs(1);

    pub(crate) fn beat(&self) {
        self.checks.store(1, Ordering::Relaxed);
    }

    /// Marks a clean shutdown. A shard that fails never calls this, so it counts as blocked from then on.
    pub(super) fn stop(&self) {
        self.checks.store(0, Ordering::Relaxed);
    }

    /// Counts one check by the observer.
    pub(crate) fn check(&self) {
        let next = |count: u32| if count > 0 { Some(count.saturating_add(1)) } else { None };
        // The error means that the shard is not running.
        self.checks.try_update(Ordering::Relaxed, Ordering::Relaxed, next).ok();
    }

    /// Registers a shard that has stopped its tick, and returns whether it was checked since its last beat.
    pub(super) fn poll_checked(&self, waker: &Waker) -> bool {
        self.resting.register(waker);
        self.is_checked()
    }

    /// Whether the shard was checked since its last beat.
    pub(super) fn is_checked(&self) -> bool {
        self.checks.load(Ordering::Relaxed) > 1
    }

    /// Wakes the shard if it has stopped its tick.
    pub(crate) fn wake_resting(&self) {
        self.resting.wake();
    }

    /// Returns a lower bound on the time since the last beat. The first check may directly follow a beat.
    pub(crate) fn silence(&self) -> Duration {
        Self::CHECK_INTERVAL * self.checks.load(Ordering::Relaxed).saturating_sub(2)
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

// The public `Shards` contains pulses, and must stay unwind safe. Only tokio's wakers are registered, and
// they don't panic.
impl std::panic::RefUnwindSafe for Pulse {}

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
    fn shards_can_cross_an_unwind_boundary() {
        let shards = crate::app::Shards::default();
        assert!(std::panic::catch_unwind(|| shards.clone()).is_ok());
    }

    #[test]
    fn a_resting_shard_owes_one_beat_per_check_and_is_never_late_if_it_responds() {
        let pulse = Pulse::default();
        for _ in 0..10 {
            pulse.beat();
            assert!(!pulse.poll_checked(Waker::noop()));
            assert_eq!(after_checks(&pulse, 1), (false, false));
            assert!(pulse.poll_checked(Waker::noop()));
        }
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
