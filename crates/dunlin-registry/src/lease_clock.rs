//! Tracks lease expiry on the leader's clock.
//!
//! The store keeps no timestamps for leases. The leader checks them periodically against a monotonic clock,
//! and proposes revoking any that weren't renewed within their TTL. That entry only revokes a lease that
//! hasn't been renewed in the meantime. A new leader doesn't know when leases were last renewed, so it resets
//! each to its full TTL.
//!
//! If a check comes much later than usual, the leader was suspended or couldn't apply renewals. Its
//! unprocessed messages may include renewals, so all leases are extended by the gap.
//!
//! Invariants: no lease expires before its TTL has elapsed on a single leader's clock; an expired lease is
//! reported repeatedly until it is revoked, but not on every check, which would fill the log with duplicates
//! when commits are slow.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crate::store::{LeaseId, LeaseStatus};

/// Interval after which an expired lease is reported again.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// A gap between checks is unusually long if it spans this many check intervals and is at least [`GAP_MIN`].
const UNUSUAL_TIMES: u32 = 5;

/// The shortest gap that counts as unusual. Delays on a busy machine are shorter than this.
const GAP_MIN: Duration = Duration::from_millis(500);

/// The leader's view of the leases and their expiry times.
#[derive(Debug)]
pub struct LeaseClock {
    known: HashMap<LeaseId, Known>,
    /// Longest normal gap between checks.
    gap_max: Duration,
    checked_at: Option<Instant>,
}

impl Default for LeaseClock {
    /// A clock that is checked every 100 ms.
    fn default() -> Self {
        Self::with_interval(Duration::from_millis(100))
    }
}

#[derive(Debug, Clone, Copy)]
struct Known {
    renewed_at: u64,
    ends_at: Instant,
    /// Time at which the lease was last reported as expired.
    reported_at: Option<Instant>,
    /// Whether the current check included the lease. Unseen leases have been revoked and are dropped.
    is_seen: bool,
}

impl LeaseClock {
    /// Creates a clock that will be checked at the given interval.
    #[must_use]
    pub(crate) fn with_interval(interval: Duration) -> Self {
        Self {
            known: HashMap::new(),
            gap_max: interval.saturating_mul(UNUSUAL_TIMES).max(GAP_MIN),
            checked_at: None,
        }
    }

    /// Forgets all leases when this member gains or loses leadership.
    pub fn forget(&mut self) {
        self.known.clear();
        self.checked_at = None;
    }

    /// Extends all leases by the time since the last check, if that was unusually long ago.
    fn skip_gap(&mut self, now: Instant) {
        let before = self.checked_at.replace(now).unwrap_or(now);
        let gap = now.saturating_duration_since(before);
        if gap > self.gap_max {
            self.known.values_mut().for_each(|known| known.ends_at += gap);
        }
    }

    /// Checks all existing leases, and returns those that have expired and were not reported recently.
    pub fn expired(
        &mut self,
        now: Instant,
        leases: impl IntoIterator<Item = LeaseStatus>,
    ) -> Vec<LeaseStatus> {
        self.skip_gap(now);

        let mut over = Vec::new();
        for status in leases {
            let LeaseStatus { ttl_ms, renewed_at, .. } = status;
            let ends_at = || now + Duration::from_millis(ttl_ms);
            let fresh = || Known { renewed_at, ends_at: ends_at(), reported_at: None, is_seen: true };
            let known = self.known.entry(status.id()).or_insert_with(fresh);
            if known.renewed_at != renewed_at {
                *known = fresh();
            }
            known.is_seen = true;

            let is_reported =
                known.reported_at.is_some_and(|reported_at| now < reported_at + REPORT_INTERVAL);
            if known.ends_at <= now && !is_reported {
                known.reported_at = Some(now);
                over.push(status);
            }
        }

        // Forget the leases that the store no longer has, and reset the flag for the next call.
        self.known.retain(|_, known| std::mem::take(&mut known.is_seen));
        over
    }

    /// Returns a lease's remaining time, or `None` if the last check didn't include it.
    #[must_use]
    pub fn left(&self, now: Instant, lease: impl Into<LeaseId>) -> Option<Duration> {
        self.known.get(&lease.into()).map(|known| known.ends_at.saturating_duration_since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tests check once a second at most.
    const SELDOM: Duration = Duration::from_secs(1);

    fn lease(lease: u64, renewed_at: u64) -> LeaseStatus {
        LeaseStatus { lease, ttl_ms: 1000, renewed_at }
    }

    fn ids(over: Vec<LeaseStatus>) -> Vec<u64> {
        over.into_iter().map(|expired| expired.lease).collect()
    }

    #[test]
    fn a_lease_expires_unless_it_is_kept_alive() {
        let (mut clock, begin) = (LeaseClock::with_interval(SELDOM), Instant::now());
        let at = |ms| begin + Duration::from_millis(ms);
        assert!(ids(clock.expired(at(0), [lease(1, 5), lease(2, 6)])).is_empty());
        assert!(ids(clock.expired(at(600), [lease(1, 7), lease(2, 6)])).is_empty());
        assert_eq!(clock.left(at(700), 1), Some(Duration::from_millis(900)));
        assert_eq!(ids(clock.expired(at(1000), [lease(1, 7), lease(2, 6)])), [2]);
        assert!(ids(clock.expired(at(1100), [lease(1, 7), lease(2, 6)])).is_empty(), "reported 100 ms ago");
        assert_eq!(ids(clock.expired(at(1600), [lease(1, 7), lease(2, 6)])), [1]);
        assert_eq!(
            ids(clock.expired(at(2000), [lease(1, 7), lease(2, 6)])),
            [2],
            "reported until it is revoked"
        );
        assert_eq!(ids(clock.expired(at(2600), [lease(1, 7)])), [1]);
        assert_eq!(clock.left(at(2600), 2), None);
    }

    #[test]
    fn a_lease_kept_alive_after_its_end_gets_its_full_time() {
        let (mut clock, begin) = (LeaseClock::with_interval(SELDOM), Instant::now());
        let at = |ms| begin + Duration::from_millis(ms);
        clock.expired(at(0), [lease(1, 5)]);
        assert_eq!(ids(clock.expired(at(1000), [lease(1, 5)])), [1]);
        assert!(ids(clock.expired(at(1100), [lease(1, 8)])).is_empty());
        assert_eq!(ids(clock.expired(at(2100), [lease(1, 8)])), [1]);
    }

    #[test]
    fn a_new_leader_gives_every_lease_its_full_time() {
        let (mut clock, begin) = (LeaseClock::with_interval(SELDOM), Instant::now());
        clock.expired(begin, [lease(1, 5)]);
        clock.forget();
        let later = begin + Duration::from_millis(1500);
        assert!(ids(clock.expired(later, [lease(1, 5)])).is_empty());
        assert_eq!(clock.left(later, 1), Some(Duration::from_secs(1)));
    }

    #[test]
    fn time_during_which_the_leader_was_suspended_does_not_count() {
        let (mut clock, begin) = (LeaseClock::default(), Instant::now());
        let at = |ms| begin + Duration::from_millis(ms);
        for ms in [0, 100, 300, 700] {
            assert!(ids(clock.expired(at(ms), [lease(1, 5)])).is_empty());
        }
        assert!(ids(clock.expired(at(7_700), [lease(1, 5)])).is_empty(), "it has 300 ms left");
        assert!(ids(clock.expired(at(7_900), [lease(1, 5)])).is_empty());
        assert_eq!(ids(clock.expired(at(8_000), [lease(1, 5)])), [1], "unless it is renewed");
    }
}
