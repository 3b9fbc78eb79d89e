//! Save scheduling for one room: a state machine without a store or clock, driven by `life.rs`.
//!
//! Invariants: a room's saves never overlap; at most one starts per interval, unless it is urgent or
//! hastened; while the store works, each change is saved within one interval; a failed save is retried after
//! a delay.
//!
//! Rooms in one [group](SaveGroups) align their intervals, so a database can commit their saves together.

use std::time::Duration;

use tokio::time::Instant;

use crate::room::limits::{RETRY_PAUSE_MAX, RETRY_PAUSE_MIN, SAVE_PAUSE_MAX, SAVE_RATE};
use crate::service::following;

/// Rooms that are saved together: enough to share the cost of a transaction, and few enough that serializing
/// them delays no tick for long.
const GROUP_LEN: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum Saved {
    Ok,
    Failed,
    /// The store has a newer room with this key.
    Rejected,
}

/// Assigns a node's rooms to save groups, in the order in which they start.
#[derive(Debug, Default)]
pub(in crate::room) struct SaveGroups {
    /// When the newest group began, and how many rooms have joined it.
    newest: Option<(Instant, usize)>,
}

impl SaveGroups {
    /// Adds a room, and returns the instant that its group's intervals are aligned to.
    pub(in crate::room) fn join(&mut self, now: Instant) -> Instant {
        let (origin, len) = match self.newest {
            Some((origin, len)) if len < GROUP_LEN => (origin, len),
            _ => (now, 0),
        };
        self.newest = Some((origin, len + 1));
        origin
    }
}

#[derive(Debug, Clone, Hash)]
pub(in crate::room) struct Saves {
    interval: Duration,
    /// The instant that the group's intervals are aligned to. If `None`, each save starts an interval.
    origin: Option<Instant>,
    /// Whether the store has the current value.
    is_stored: bool,
    /// Whether the store may have any value of the room.
    may_be_stored: bool,
    /// Whether there are changes since the last save began.
    has_changes: bool,
    /// Whether the next save must reach the store, even if the room is just as it was at the last one.
    must_write: bool,
    /// Whether the running save may be left out in that case.
    pub(super) is_optional: bool,
    /// Whether the next save is urgent, because of `Room::save` or a deadline.
    pub(super) is_requested: bool,
    is_saving: bool,
    /// Whether the store has a newer room with this key, in which case this one must end.
    is_rejected: bool,
    /// The earliest start of the next regular save.
    next: Instant,
    /// The earliest start of an urgent save. It is in the past unless a save has just failed.
    retry: Instant,
    /// The end of the [pause](pause_after) that follows the last save.
    rested: Instant,
}

impl Saves {
    /// Creates the schedule for a new room or, if `is_stored`, for one that was just loaded.
    pub(in crate::room) fn new(interval: Duration, is_stored: bool, now: Instant) -> Self {
        Self {
            interval,
            origin: None,
            is_stored,
            may_be_stored: is_stored,
            has_changes: false,
            must_write: false,
            is_optional: false,
            is_requested: false,
            is_saving: false,
            is_rejected: false,
            next: now + interval,
            retry: now,
            rested: now,
        }
    }

    /// Continues the schedule of a room that moved here, whose next save was due in `wait`.
    pub(in crate::room) fn resume(interval: Duration, wait: Option<Duration>, now: Instant) -> Self {
        let next = now + wait.map_or(interval, |wait| wait.min(interval));
        Self { may_be_stored: true, has_changes: true, next, ..Self::new(interval, false, now) }
    }

    /// Aligns the intervals to `origin`. This never delays a save.
    pub(in crate::room) fn align(&mut self, origin: Instant, now: Instant) {
        self.origin = Some(origin);
        self.next = self.next.min(self.end_of_interval(now));
    }

    fn end_of_interval(&self, now: Instant) -> Instant {
        following(self.origin.unwrap_or(now), self.interval, now)
    }

    pub(in crate::room) fn wait(&self, now: Instant) -> Duration {
        self.next.saturating_duration_since(now)
    }

    pub(in crate::room) fn handle_change(&mut self) {
        self.has_changes = true;
        self.is_stored = false;
    }

    /// A client that has made a call takes it for undone unless the stored clock is later.
    pub(super) fn handle_call(&mut self) {
        self.handle_change();
        self.must_write = true;
    }

    pub(super) fn handle_request(&mut self) {
        self.handle_call();
        self.is_requested = true;
    }

    /// Brings the next regular save forward, because the stored value has become harmful. Unlike an urgent
    /// save, it lets a large room rest.
    pub(super) fn hasten(&mut self, now: Instant) {
        self.handle_change();
        if self.may_be_stored {
            self.next = self.next.min(now.max(self.retry).max(self.rested));
        }
    }

    /// Forgets the running save and any retry delay, because a final state replaces the value.
    pub(super) fn restart(&mut self, now: Instant) {
        self.handle_change();
        self.is_saving = false;
        self.retry = now;
        self.interval = RETRY_PAUSE_MAX;
    }

    /// Records that the store may have lost all saves so far, including the running one.
    pub(in crate::room) fn handle_loss(&mut self, now: Instant) {
        if self.is_stored || self.is_saving {
            self.handle_change();
        }
        self.must_write = true;
        self.next = self.next.min(now.max(self.retry));
    }

    /// Returns when the next save is due, or `None` if there is nothing to save, a save is running or the
    /// room was superseded. An urgent save is due now, unless a save has just failed.
    pub(in crate::room) fn due(&self, is_urgent: bool, now: Instant) -> Option<Instant> {
        let at = if is_urgent || self.is_requested { now.max(self.retry) } else { self.next };
        if self.has_changes && !self.is_saving && !self.is_rejected { Some(at) } else { None }
    }

    pub(in crate::room) fn begin(&mut self, now: Instant) {
        assert!(!self.is_saving, "two saves of a room at the same time");
        self.is_optional = !std::mem::take(&mut self.must_write);
        self.is_requested = false;
        self.has_changes = false;
        self.is_saving = true;
        self.may_be_stored = true;
        self.next = self.end_of_interval(now);
    }

    /// Begins the pause after a save of `len` bytes. If it `may_postpone`, it can outlast the interval.
    pub(super) fn rest(&mut self, len: usize, may_postpone: bool, now: Instant) {
        let pause = pause_after(len);
        self.rested = now + pause;
        if may_postpone {
            // Only whole seconds postpone a regular save, so that a small room stays in its group.
            self.next = self.next.max(now + Duration::from_secs(pause.as_secs()));
        }
    }

    /// Abandons a save whose value can't be serialized. The next change triggers another attempt.
    pub(in crate::room) fn skip(&mut self) {
        self.must_write = true;
        self.is_saving = false;
    }

    pub(in crate::room) fn handle_result(&mut self, result: Saved, now: Instant) {
        self.is_saving = false;
        match result {
            Saved::Ok => self.is_stored = !self.has_changes,
            Saved::Rejected => self.is_rejected = true,
            Saved::Failed => {
                self.has_changes = true;
                self.must_write = true;
                self.retry = now + self.interval.clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
                self.next = self.retry;
            }
        }
    }

    pub(in crate::room) const fn is_stored(&self) -> bool {
        self.is_stored
    }

    pub(super) const fn is_saving(&self) -> bool {
        self.is_saving
    }

    /// Whether the room has to wait for a save before it may end.
    pub(in crate::room) const fn is_unsaved(&self) -> bool {
        self.has_changes || self.is_saving
    }

    pub(in crate::room) const fn is_rejected(&self) -> bool {
        self.is_rejected
    }
}

/// How long a room rests after it has serialized `len` bytes, so that this takes a small share of its time.
pub(in crate::room) fn pause_after(len: usize) -> Duration {
    let pause_ms = len.saturating_mul(1_000) / SAVE_RATE;
    Duration::from_millis(u64::try_from(pause_ms).unwrap_or(u64::MAX)).min(SAVE_PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use fastrand::Rng;

    use super::*;

    const INTERVAL: Duration = Duration::from_secs(10);

    #[test]
    fn changes_are_saved_after_the_interval_and_once_for_all() {
        let start = Instant::now();
        let mut saves = Saves::new(INTERVAL, false, start);
        assert_eq!(saves.due(true, start), None, "a new room has nothing to save");
        saves.handle_change();
        assert_eq!(saves.due(false, start), Some(start + INTERVAL));
        saves.begin(start + INTERVAL);
        saves.handle_change();
        assert_eq!(saves.due(false, start + INTERVAL), None, "a save is running");
        saves.handle_result(Saved::Ok, start + INTERVAL);
        assert!(!saves.is_stored() && saves.is_unsaved(), "there was a change meanwhile");
        assert_eq!(saves.due(false, start + INTERVAL), Some(start + 2 * INTERVAL));
        assert_eq!(saves.due(true, start + INTERVAL), Some(start + INTERVAL), "it is urgent");
        saves.begin(start + 2 * INTERVAL);
        saves.handle_result(Saved::Ok, start + 2 * INTERVAL);
        assert!(saves.is_stored() && !saves.is_unsaved());
        // After a quiet time the next change is saved at once.
        saves.handle_change();
        assert_eq!(saves.due(false, start + 9 * INTERVAL), Some(start + 3 * INTERVAL));
    }

    #[test]
    fn a_hastened_save_waits_only_for_a_large_rooms_pause_and_needs_an_earlier_save() {
        let start = Instant::now();
        let mut saves = Saves::new(INTERVAL, false, start);
        saves.hasten(start);
        assert_eq!(saves.due(false, start), Some(start + INTERVAL), "the store has nothing");

        for (len, pause) in [(100, Duration::ZERO), (SAVE_RATE / 2, Duration::from_millis(500))] {
            saves.begin(start);
            saves.rest(len, false, start);
            saves.handle_result(Saved::Ok, start);
            saves.hasten(start);
            assert_eq!(saves.due(false, start), Some(start + pause));
        }
    }

    #[test]
    fn a_failed_save_is_repeated_after_a_pause_and_a_rejected_one_is_not() {
        let start = Instant::now();
        let hour = Duration::from_secs(3_600);
        let mut saves = Saves::new(hour, true, start);
        saves.handle_change();
        saves.begin(start);
        saves.handle_result(Saved::Failed, start);
        for is_urgent in [false, true] {
            assert_eq!(saves.due(is_urgent, start), Some(start + RETRY_PAUSE_MAX));
        }
        saves.begin(start + RETRY_PAUSE_MAX);
        saves.handle_change();
        saves.handle_result(Saved::Rejected, start + RETRY_PAUSE_MAX);
        assert!(saves.is_rejected());
        assert_eq!(saves.due(true, start + hour), None);
    }

    #[test]
    fn a_stored_room_is_saved_at_once_after_a_loss_of_the_store_and_a_new_one_is_not() {
        let start = Instant::now();
        for (is_stored, due) in [(true, Some(start)), (false, None)] {
            let mut saves = Saves::new(INTERVAL, is_stored, start);
            saves.handle_loss(start);
            assert_eq!((saves.due(false, start), saves.is_stored()), (due, false));
        }
    }

    #[test]
    fn rooms_that_begin_at_any_time_are_saved_in_groups_and_never_later_than_alone() {
        let (start, mut groups) = (Instant::now(), SaveGroups::default());
        let mut rooms_by_phase = BTreeMap::new();
        for room in 0..10 * GROUP_LEN {
            let now = start + Duration::from_millis(room as u64 * 7_919);
            let mut saves = Saves::new(INTERVAL, false, now);
            saves.align(groups.join(now), now);
            saves.handle_change();
            let due = saves.due(false, now).unwrap();
            assert!(now < due && due <= now + INTERVAL, "room {room}");
            *rooms_by_phase.entry((due - start).as_millis() % INTERVAL.as_millis()).or_insert(0) += 1;
        }
        assert_eq!(rooms_by_phase.into_values().collect::<Vec<usize>>(), [GROUP_LEN; 10]);
    }

    #[test]
    fn a_room_returns_to_its_group_after_late_urgent_and_failed_saves() {
        let start = Instant::now();
        for seed in 0..200 {
            let mut rng = Rng::with_seed(seed);
            let (mut now, mut saves) = (start, Saves::new(INTERVAL, false, start));
            saves.align(start, now);
            saves.handle_change();
            for _ in 0..100 {
                now = saves.due(rng.u8(..5) == 0, now).unwrap() + Duration::from_millis(rng.u64(..3_000));
                let result = if rng.u8(..5) == 0 { Saved::Failed } else { Saved::Ok };
                saves.begin(now);
                saves.handle_result(result, now);
                saves.handle_change();
                let due = saves.due(false, now).unwrap();
                assert!(now < due && due <= now + INTERVAL, "seed {seed}");
                let is_aligned = (due - start).as_millis().is_multiple_of(INTERVAL.as_millis());
                assert!(is_aligned || result == Saved::Failed, "seed {seed}");
            }
        }
    }

    /// A room with a store that needs time and may fail.
    #[test]
    fn a_crash_at_any_time_loses_at_most_the_interval_and_the_duration_of_a_save() {
        let start = Instant::now();
        for seed in 0..200 {
            let mut rng = Rng::with_seed(seed);
            let (mut now, mut saves) = (start, Saves::new(INTERVAL, false, start));
            // When the oldest unstored change was made, and the oldest that the running save lacks too.
            let (mut unstored, mut unsaved) = (None, None);
            let (mut running, mut last_begin) = (None, start);
            for _ in 0..2_000 {
                now += Duration::from_millis(rng.u64(..500));
                if running.is_some_and(|until| until <= now) {
                    running = None;
                    saves.handle_result(Saved::Ok, now);
                    unstored = unsaved;
                }
                if rng.u8(..10) == 0 {
                    saves.handle_change();
                    unsaved = unsaved.or(Some(now));
                    unstored = unstored.or(Some(now));
                }
                if saves.due(false, now).is_some_and(|due| due <= now) {
                    assert!(now >= last_begin + INTERVAL, "seed {seed}: saved too often");
                    saves.begin(now);
                    (last_begin, unsaved, running) = (now, None, Some(now + Duration::from_millis(300)));
                }
                let lost = unstored.map_or(Duration::ZERO, |at| now - at);
                assert!(
                    lost < INTERVAL + Duration::from_millis(1_300),
                    "seed {seed}: {lost:?} would be lost"
                );
            }
        }
    }
}
