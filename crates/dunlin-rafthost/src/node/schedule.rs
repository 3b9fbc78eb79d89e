//! Decides when a snapshot is due: after enough entries or bytes, and after a backoff following a failure.
//!
//! Uses no clock or disk. Invariant: unless snapshots fail, the log since the last snapshot is bounded by a
//! minimum size or the state's size, whichever is larger, plus whatever is applied while a snapshot is being
//! written.

use std::time::Instant;

use dunlin_net::Backoff;

use crate::limits::{SNAPSHOT_PAUSE_MAX, SNAPSHOT_PAUSE_MIN};

/// Counts of applied entries, and the time of the next attempt.
#[derive(Debug)]
pub(super) struct Schedule {
    entries_max: u64,
    len_min: u64,
    /// Entries since the last snapshot.
    since: Applied,
    /// Entries that the snapshot in progress covers.
    in_work: Applied,
    /// Length of the state in bytes.
    state_len: u64,
    /// Earliest time of the next attempt after a failure.
    retry_at: Option<Instant>,
    /// Delays after failures.
    backoff: Backoff,
}

/// Count and total size of applied entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Applied {
    /// Number of entries.
    pub(super) count: u64,
    /// Bytes of data in the entries.
    pub(super) len: u64,
}

impl Schedule {
    /// A snapshot is due after `entries_max` entries, or once the entries' size reaches both `len_min` and
    /// the state's size.
    pub(super) fn new(entries_max: u64, len_min: u64) -> Self {
        let since = Applied::default();
        let in_work = Applied::default();
        let backoff = Backoff::new(SNAPSHOT_PAUSE_MIN, SNAPSHOT_PAUSE_MAX);
        Self { entries_max, len_min, since, in_work, state_len: 0, retry_at: None, backoff }
    }

    /// Adds applied entries. `state_len` is the length of the state after them.
    pub(super) const fn handle_applied(&mut self, applied: Applied, state_len: u64) {
        self.since.count += applied.count;
        self.since.len += applied.len;
        self.state_len = state_len;
    }

    /// Whether a snapshot is due.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        let len_max = if self.len_min > self.state_len { self.len_min } else { self.state_len };
        let is_long = self.since.count >= self.entries_max || self.since.len >= len_max;
        // Regardless of the limits, there must be something new to snapshot.
        self.since.count > 0 && is_long && self.may_try(now)
    }

    /// Whether a snapshot would free more log space than it uses. On a full disk, such a snapshot is taken
    /// early.
    pub(super) const fn makes_room(&self) -> bool {
        self.since.len > self.state_len
    }

    /// Whether any backoff from a failed snapshot has elapsed.
    pub(super) fn may_try(&self, now: Instant) -> bool {
        self.retry_at.is_none_or(|at| now >= at)
    }

    /// Records that a snapshot of the current state has started.
    pub(super) const fn handle_begun(&mut self) {
        self.in_work = self.since;
        self.since = Applied { count: 0, len: 0 };
    }

    /// Records that the snapshot is durable, or that a leader's snapshot has replaced the state.
    pub(super) const fn handle_written(&mut self) {
        self.retry_at = None;
        self.backoff.reset();
    }

    /// Records that writing the snapshot failed.
    pub(super) fn handle_failed(&mut self, now: Instant) {
        self.since.count += self.in_work.count;
        self.since.len += self.in_work.len;
        self.retry_at = Some(now + self.backoff.pause(0.0));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MIB: u64 = 1024 * 1024;

    fn applied(count: u64, len: u64) -> Applied {
        Applied { count, len }
    }

    #[test]
    fn a_snapshot_is_due_by_entries_or_by_bytes_but_at_most_once_per_length_of_the_state() {
        let now = Instant::now();
        let mut schedule = Schedule::new(1_000, 64 * MIB);
        schedule.handle_applied(applied(999, 63 * MIB), MIB);
        assert!(!schedule.is_due(now));
        schedule.handle_applied(applied(1, 0), MIB);
        assert!(schedule.is_due(now));
        schedule.handle_begun();
        schedule.handle_applied(applied(100, 64 * MIB), MIB);
        assert!(schedule.is_due(now));
        schedule.handle_applied(applied(100, 64 * MIB), 200 * MIB);
        assert!(!schedule.is_due(now), "the state is longer than that");
        schedule.handle_applied(applied(100, 72 * MIB), 200 * MIB);
        assert!(schedule.is_due(now));
    }

    #[test]
    fn without_new_entries_no_snapshot_is_due() {
        let mut schedule = Schedule::new(0, 0);
        assert!(!schedule.is_due(Instant::now()));
        schedule.handle_applied(applied(1, 0), 0);
        assert!(schedule.is_due(Instant::now()));
    }

    #[test]
    fn the_delay_after_failures_grows_and_the_count_of_entries_is_kept() {
        let now = Instant::now();
        let mut schedule = Schedule::new(10, MIB);
        schedule.handle_applied(applied(10, 0), 0);
        let mut waited = Duration::ZERO;
        for pause in [1, 2, 4, 8, 16, 32, 60, 60] {
            assert!(schedule.is_due(now + waited));
            schedule.handle_begun();
            schedule.handle_failed(now + waited);
            waited += Duration::from_secs(pause);
            assert!(!schedule.is_due(now + waited - Duration::from_millis(1)));
        }
        schedule.handle_begun();
        schedule.handle_written();
        assert!(!schedule.is_due(now + waited) && schedule.may_try(now));
    }
}
