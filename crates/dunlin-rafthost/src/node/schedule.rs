//! Decides when a snapshot is due: after enough entries or bytes, and after a backoff following a failure.
//!
//! Uses no clock or disk. Invariant: unless snapshots fail, the log since the last snapshot is bounded by a
//! multiple of a minimum size or the state's size, whichever is larger, plus whatever is applied while a
//! snapshot is being written.

use std::time::Instant;

use dunlin_net::Backoff;

use crate::limits::{SNAPSHOT_DELAY_FACTOR, SNAPSHOT_PAUSE_MAX, SNAPSHOT_PAUSE_MIN, SNAPSHOT_STATE_UNIT};

/// The number of different rhythms. With consecutive IDs, no quorum of three or five voters shares one.
const STAGGER_COUNT: u64 = 3;

/// Counts of applied entries, and the time of the next attempt.
#[derive(Debug)]
pub(super) struct Schedule {
    entries_max: u64,
    len_min: u64,
    /// By how many eighths the log of a large state may be longer than on other members.
    stagger: u64,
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
    /// A snapshot is due after `entries_max` entries for each [`SNAPSHOT_STATE_UNIT`] of the state, or once
    /// the entries' size reaches both `len_min` and the state's size.
    pub(super) fn new(entries_max: u64, len_min: u64) -> Self {
        let since = Applied::default();
        let in_work = Applied::default();
        let backoff = Backoff::new(SNAPSHOT_PAUSE_MIN, SNAPSHOT_PAUSE_MAX);
        Self { entries_max, len_min, stagger: 0, since, in_work, state_len: 0, retry_at: None, backoff }
    }

    /// Gives a member its own rhythm for the snapshots of a large state. While one member writes its
    /// snapshot, the others then still form a quorum whose disks are free.
    pub(super) const fn staggered(self, member: u64) -> Self {
        Self { stagger: member % STAGGER_COUNT, ..self }
    }

    /// Adds applied entries. `state_len` is the length of the state after them.
    pub(super) const fn handle_applied(&mut self, applied: Applied, state_len: u64) {
        self.since.count += applied.count;
        self.since.len += applied.len;
        self.state_len = state_len;
    }

    /// Whether a snapshot is due.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        // Regardless of the limits, there must be something new to snapshot.
        self.since.count > 0 && self.is_long(1) && self.may_try(now)
    }

    /// Whether a snapshot may no longer wait for a follower that is catching up.
    pub(super) fn is_overdue(&self) -> bool {
        self.is_long(SNAPSHOT_DELAY_FACTOR)
    }

    /// Whether the log has reached this multiple of a limit.
    fn is_long(&self, factor: u64) -> bool {
        let count_max = self.entries_max.saturating_mul((self.state_len / SNAPSHOT_STATE_UNIT).max(1));
        let len_max = self.len_min.saturating_mul(factor).max(self.state_len);

        let stagger = if self.state_len >= SNAPSHOT_STATE_UNIT { self.stagger } else { 0 };
        let staggered = |limit: u64| limit.saturating_add(limit / 8 * stagger);
        self.since.count >= staggered(count_max.saturating_mul(factor))
            || self.since.len >= staggered(len_max)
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
    fn a_large_state_waits_for_more_entries() {
        let now = Instant::now();
        let mut schedule = Schedule::new(1_000, 64 * MIB);
        schedule.handle_applied(applied(9_999, MIB), 80 * MIB);
        assert!(!schedule.is_due(now));
        schedule.handle_applied(applied(1, 0), 80 * MIB);
        assert!(schedule.is_due(now) && !schedule.is_overdue());
        schedule.handle_applied(applied(70_000, 0), 80 * MIB);
        assert!(schedule.is_overdue());
    }

    #[test]
    fn three_members_snapshot_a_large_state_at_different_times() {
        let due_count = |len| {
            let is_due = |member: &u64| {
                let mut schedule = Schedule::new(1_000, 64 * MIB).staggered(*member);
                schedule.handle_applied(applied(1, len), 80 * MIB);
                schedule.is_due(Instant::now())
            };
            (1..=3).filter(is_due).count()
        };
        assert_eq!([79, 80, 90, 100].map(|len| due_count(len * MIB)), [0, 1, 2, 3]);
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
