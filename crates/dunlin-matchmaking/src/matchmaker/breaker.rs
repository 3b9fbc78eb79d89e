//! [`Breaker`]: a circuit breaker that keeps `find` from opening one failing room after the other. A state
//! machine that uses the room's clock.
//!
//! Each new room has a new key, so its own strikes never add up. The breaker counts those of all rooms that
//! have the same filter and cause. They prove nothing yet, because a hostile player may have caused them. So
//! they only make the filter's next room a **trial**, which runs without players for a moment. If that fails
//! too, the filter is **parked**. A user who varies the filter is stopped in the same way.
//!
//! Invariants: only a room that no player has entered can park anything; open rooms and other filters are
//! never affected; releasing the rooms' strikes resets the breaker, which stores no verdicts.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::time::Duration;

use crate::limits::{
    FAILED_TRIALS_MAX, FILTER_PARK_TIME, RECENT_ROOM_TIME, RECENT_ROOMS_MAX, SUSPECT_STRIKES, USER_PARK_TIME,
};
use crate::request::Request;

#[cfg(test)]
mod tests;

/// What a room is opened for. It stores hashes, because clients choose filters and their size.
#[derive(Debug, Clone, Copy)]
pub(super) struct Origin {
    filter: u64,
    users: u64,
}

/// The service's rooms with strikes, by key.
pub(super) type Failures = BTreeMap<String, Failure>;

#[derive(Debug)]
pub(super) struct Failure {
    /// Without digits, because a loop is interrupted on any of its lines, and a panic may quote an index.
    cause: String,
    strikes: u32,
    /// A trial appears in the service's list, so a player can enter it without an offer.
    pub(super) was_untouched: bool,
}

/// Whether a search may open a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Open,
    Trial,
    Parked,
}

#[derive(Debug, Default)]
pub(super) struct Breaker {
    /// Oldest first.
    rooms: VecDeque<RecentRoom>,
}

#[derive(Debug)]
struct RecentRoom {
    key: String,
    origin: Origin,
    opened_at: Duration,
    is_trial: bool,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Opening,
    /// Its search has failed.
    Abandoned,
    Offered,
}

impl Origin {
    pub(super) fn of(Request { open_route, wish, users, .. }: &Request) -> Self {
        Self { filter: hash((open_route, wish.to_string())), users: hash(users) }
    }
}

impl Failure {
    pub(super) fn new(cause: &str, strikes: u32, was_untouched: bool) -> Self {
        let cause = cause.chars().filter(|letter| !letter.is_ascii_digit()).collect();
        Self { cause, strikes, was_untouched }
    }
}

impl Breaker {
    pub(super) fn handle_opening(&mut self, now: Duration, key: String, origin: Origin, is_trial: bool) {
        while self.rooms.len() >= RECENT_ROOMS_MAX
            || self.rooms.front().is_some_and(|room| room.opened_at + RECENT_ROOM_TIME <= now)
        {
            self.rooms.pop_front();
        }
        self.rooms.push_back(RecentRoom { key, origin, opened_at: now, is_trial, stage: Stage::Opening });
    }

    pub(super) fn handle_outcome(&mut self, key: &str, is_offered: bool) {
        if let Some(room) = self.rooms.iter_mut().rfind(|room| room.key == key) {
            room.stage = if is_offered { Stage::Offered } else { Stage::Abandoned };
        }
    }

    pub(super) fn decide(&self, now: Duration, origin: Origin, failures: &Failures) -> Verdict {
        if failures.is_empty() {
            return Verdict::Open;
        }

        // A trial that has passed clears the rooms before it.
        let mut of_filter: Vec<_> =
            self.rooms.iter().filter(|room| room.origin.filter == origin.filter).collect();
        let has_worked = of_filter.iter().any(|room| room.stage == Stage::Offered);
        let cleared = of_filter.iter().rposition(|room| room.has_passed_trial(failures));
        of_filter.drain(..cleared.unwrap_or_default());

        // Users' own failures never keep them from a filter that has worked.
        let of_users: Vec<_> =
            self.rooms.iter().filter(|room| !has_worked && room.origin.users == origin.users).collect();

        let is_parked = |rooms: &[&RecentRoom], trials_max: usize, time: Duration| {
            let failed: Vec<_> = rooms.iter().filter(|room| room.has_failed_trial(failures)).collect();
            failed.len() >= trials_max && failed.last().is_some_and(|room| now < room.opened_at + time)
        };
        if is_parked(&of_filter, 1, FILTER_PARK_TIME)
            || is_parked(&of_users, FAILED_TRIALS_MAX, USER_PARK_TIME)
        {
            Verdict::Parked
        } else if is_suspect(&of_filter, failures) || is_suspect(&of_users, failures) {
            Verdict::Trial
        } else {
            Verdict::Open
        }
    }
}

impl RecentRoom {
    fn has_failed_trial(&self, failures: &Failures) -> bool {
        self.is_trial && failures.get(&self.key).is_some_and(|failure| failure.was_untouched)
    }

    /// A trial that has ended in another way counts too. A short idle timeout would end each one.
    fn has_passed_trial(&self, failures: &Failures) -> bool {
        self.is_trial && self.stage != Stage::Opening && !self.has_failed_trial(failures)
    }
}

/// Whether the rooms have enough strikes with one cause, or one of them has failed its trial.
fn is_suspect(rooms: &[&RecentRoom], failures: &Failures) -> bool {
    let mut by_cause = BTreeMap::<&str, u32>::new();
    for failure in rooms.iter().filter_map(|room| failures.get(&room.key)) {
        let strikes = by_cause.entry(&failure.cause).or_default();
        *strikes = strikes.saturating_add(failure.strikes);
    }

    by_cause.values().any(|strikes| *strikes >= SUSPECT_STRIKES)
        || rooms.iter().any(|room| room.has_failed_trial(failures))
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
