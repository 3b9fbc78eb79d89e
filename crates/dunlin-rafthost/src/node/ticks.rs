//! When a member's ticks are due, and when it has to wake up for them.
//!
//! The leader's heartbeat wakes a follower once per tick anyway, and restarts its election timeout. So an
//! idle follower *defers* its ticks, and runs them before its next input.
//!
//! Invariants: each input is preceded by the same ticks as it would be without deferral; deferred ticks run
//! long before an election can be due; other missed ticks are skipped, so a paused process doesn't start an
//! election.

use std::time::Duration;

use tokio::time::Instant;

/// How late a deferred tick may run, in ticks. tokio wakes a thread up to 64 ms before a timer expires, and
/// the next heartbeat should arrive before that.
const DEFERRED_MAX: u32 = 2;

/// The schedule of a member's ticks.
#[derive(Debug)]
pub(super) struct Ticks {
    period: Duration,
    /// When the next tick is due.
    next: Instant,
    /// How late the next tick may run, in ticks.
    slack: u32,
}

impl Ticks {
    /// The first tick is due `now`.
    pub(super) const fn new(now: Instant, period: Duration) -> Self {
        Self { period, next: now, slack: 0 }
    }

    pub(super) const fn period(&self) -> Duration {
        self.period
    }

    /// Defers ticks until the next [`poll_due`](Self::poll_due).
    pub(super) const fn defer(&mut self) {
        self.slack = DEFERRED_MAX;
    }

    /// The deadline for calling [`poll_due`](Self::poll_due).
    pub(super) fn next_timeout(&self) -> Instant {
        self.next + self.period * self.slack
    }

    /// Returns the number of ticks to run now, and stops deferring.
    pub(super) fn poll_due(&mut self, now: Instant) -> u32 {
        let count_max = std::mem::take(&mut self.slack) + 1;
        let Some(late) = now.checked_duration_since(self.next) else { return 0 };
        let late = late.as_nanos();
        let period = self.period.as_nanos().max(1);
        let since_last = Duration::from_nanos(u64::try_from(late % period).unwrap_or_default());
        self.next = now + self.period.saturating_sub(since_last);
        u32::try_from(late / period + 1).unwrap_or(u32::MAX).min(count_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(100);

    #[test]
    fn a_follower_that_gets_heartbeats_runs_every_tick_without_a_wake_up_of_its_own() {
        for phase in 0..100 {
            let begin = Instant::now();
            let (mut ticks, mut count) = (Ticks::new(begin, TICK), 0);
            count += ticks.poll_due(begin);
            ticks.defer();
            for heartbeat in 0..100 {
                let ms = heartbeat * 100 + phase + heartbeat * 7 % 20;
                let now = begin + Duration::from_millis(ms);
                assert!(now + Duration::from_millis(64) < ticks.next_timeout(), "{phase} {heartbeat}");
                count += ticks.poll_due(now);
                assert_eq!(u64::from(count), ms / 100 + 1);
                ticks.defer();
            }
        }
    }

    #[test]
    fn the_tenth_tick_after_the_last_heartbeat_is_not_delayed() {
        let begin = Instant::now();
        let mut ticks = Ticks::new(begin, TICK);
        ticks.poll_due(begin + TICK / 2);
        ticks.defer();
        let (mut count, mut now) = (0, begin);
        while count < 10 {
            now = ticks.next_timeout();
            count += ticks.poll_due(now);
        }
        assert_eq!((count, now), (10, begin + TICK * 10));
    }

    #[test]
    fn ticks_during_a_pause_of_the_process_are_skipped() {
        let begin = Instant::now();
        let mut ticks = Ticks::new(begin, TICK);
        assert_eq!(ticks.poll_due(begin + TICK * 50), 1);
        ticks.defer();
        assert_eq!(ticks.poll_due(begin + TICK * 100 + TICK / 2), DEFERRED_MAX + 1);
        assert_eq!(ticks.next_timeout(), begin + TICK * 101);
    }
}
