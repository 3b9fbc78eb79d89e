//! The promises of a ranked match. They hold under all faults, with the exceptions that are named here.
//!
//! - **A confirmed step is never undone.** The store has it when the response arrives, and in each later
//!   save. A player is never notified that such a match is lost.
//! - **A deadline is kept.** It never runs early. If it was confirmed, the store has the end of the match
//!   after the faults. It may run in several histories.
//! - **A handle that ends with `closed` has the last state**, unless its user had no seat at the end.
//! - **A player learns how much was undone**, within a tick. The clients compare two times of the room's
//!   clock, so this is not checked if the room was loaded twice since the player's last state, or if that
//!   state came from a room that was opened after the save. The last state of a match comes without it.
//! - **A seat is kept for `rejoin`, and no longer**, after a load and after the loss of a gate. In each
//!   history `#[left]` runs once for each entry, at the latest when the match ends. The time restarts
//!   on an isolated node, because no member can return to it.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dunlin::{Left, RoomToken, SessionId};

use super::{MatchTotals, ensure};
use crate::application::bout::{REJOIN, TICK};
use crate::observation::{Change, InBout, Reopening};

/// How far the clock of a node may be from simulated time, with rounding to milliseconds.
const CLOCK_ERROR: Duration = Duration::from_millis(20);

/// How far the time of a patch may be from that of its change: `sync_every`, and a step of the machine.
const PATCH_ERROR: Duration = Duration::from_millis(100);

/// How long a moved room waits for its members.
const FOLLOW_TIME: Duration = Duration::from_secs(3);

/// How long a seat can outlast its node's isolation: the last restart of its time, and one more because the
/// node's links are younger than `rejoin`.
pub(super) const SEAT_AFTER_ISOLATION: Duration = REJOIN.saturating_add(TICK).saturating_mul(2);

struct Step {
    number: u64,
    at: Duration,
    change: Change,
    /// Whether it opens a room from the store.
    is_load: bool,
}

/// A seat in one history.
struct Seat {
    user: usize,
    /// Whether the room was loaded since the session has entered.
    was_loaded: bool,
}

/// All histories of one match.
#[derive(Default)]
pub(super) struct BoutHistory {
    /// Each step, with the number of the previous one.
    steps: BTreeMap<u64, (u64, Step)>,
    /// The tokens with which the store has returned the room.
    loads: BTreeSet<RoomToken>,
    stored: Option<u64>,
    confirmed: Vec<u64>,
}

impl BoutHistory {
    pub(super) fn handle(
        &mut self,
        now: Duration,
        seen: InBout,
        totals: &mut MatchTotals,
    ) -> Result<(), String> {
        match seen {
            InBout::Changed { step: number, after, change } => {
                check_change(&self.history(Some(after)), now, change, totals)?;
                let is_load = matches!(change, Change::Opened { token, .. } if self.loads.contains(&token));
                self.steps.insert(number, (after, Step { number, at: now, change, is_load }));
            }
            InBout::Absent { session, ticks, .. } => ensure!(
                TICK * ticks <= REJOIN + 2 * TICK,
                "the absent session {session} still has its seat after {ticks} ticks"
            ),
            InBout::Loaded { token } => {
                self.loads.insert(token);
            }
            InBout::Stored { step } => {
                self.stored = step;
                self.check_confirmed()?;
            }
            InBout::Finished { token } => {
                // A room that was loaded as finished saves the same end again.
                self.stored = self.end_of(token).or(self.stored);
                self.check_confirmed()?;
            }
            InBout::Confirmed { step } => {
                totals.confirmations += 1;
                totals.results += u64::from(has(&self.history(Some(step)), Change::Decided));
                self.confirmed.push(step);
                self.check_confirmed()?;
            }
            InBout::Reopened(reopening) => self.check_undone(now, reopening, totals)?,
            InBout::Closed { user, step } => self.check_last_state(user, step, totals)?,
            InBout::Lost => return Err("a player gets `no_room` although the match was saved".to_owned()),
        }
        Ok(())
    }

    /// Whether the store has the end of the match, if its deadline was confirmed.
    pub(super) fn has_ended(&self) -> Result<(), String> {
        let stored = self.history(self.stored);
        ensure!(
            self.confirmed.is_empty() || has(&stored, Change::Ended),
            "a confirmed deadline has not run: the store has step {:?}",
            self.stored
        );
        Ok(())
    }

    /// The steps that have led to this one, starting with the first.
    fn history(&self, mut last: Option<u64>) -> Vec<&Step> {
        let mut history = Vec::new();
        while let Some((after, step)) = last.and_then(|number| self.steps.get(&number)) {
            history.push(step);
            last = Some(*after);
        }
        history.reverse();
        history
    }

    /// The steps that have ended the match, each in another history.
    fn ends(&self) -> impl Iterator<Item = u64> {
        self.steps.iter().filter(|(_, (_, step))| step.change == Change::Ended).map(|(number, _)| *number)
    }

    /// The step at which the room with this token has ended the match.
    fn end_of(&self, token: RoomToken) -> Option<u64> {
        self.ends().find(|end| self.token_at(*end) == Some(token))
    }

    /// The token of the room that took this step.
    fn token_at(&self, number: u64) -> Option<RoomToken> {
        self.history(Some(number)).iter().rev().find_map(|step| match step.change {
            Change::Opened { token, .. } => Some(token),
            _ => None,
        })
    }

    fn check_confirmed(&self) -> Result<(), String> {
        let stored = self.history(self.stored);
        for number in &self.confirmed {
            ensure!(
                stored.iter().any(|step| step.number == *number),
                "the store lacks the confirmed step {number}: it has step {:?}",
                self.stored
            );
        }
        Ok(())
    }

    fn check_undone(
        &self,
        now: Duration,
        reopening: Reopening,
        totals: &mut MatchTotals,
    ) -> Result<(), String> {
        let Reopening { before, received_at, step, undone } = reopening;
        let old = self.history(Some(before.step));
        let new = self.history(Some(step));
        let shared = old.iter().zip(&new).take_while(|(old, new)| old.number == new.number).count();
        let is_opening_undone = old[shared..].iter().any(|step| matches!(step.change, Change::Opened { .. }));
        if is_opening_undone || has(&new, Change::Ended) {
            return Ok(());
        }

        let loads: Vec<Change> =
            new[shared..].iter().filter(|step| step.is_load).map(|step| step.change).collect();
        let saved_at = match loads.as_slice() {
            [] => {
                // If no player followed the room, they learn what was undone since its move, if anything.
                let has_forked = shared < old.len();
                let has_missed_move = now >= received_at + FOLLOW_TIME && undone <= Some(PATCH_ERROR);
                ensure!(
                    undone.is_none() || has_forked || has_missed_move,
                    "a move reports {undone:?} as undone"
                );
                return Ok(());
            }
            [Change::Opened { packed_at, .. }] => *packed_at,
            _ => return Ok(()),
        };

        // The last push is not older than its change. One without parts may follow before the next tick.
        let least = before.changed_at.saturating_sub(saved_at + PATCH_ERROR);
        // A request's receipt can be later still, because flow control holds back only patches.
        let is_lost_request = |step: &&Step| {
            step.change == Change::Scored
                && new.iter().all(|kept| kept.number != step.number)
                && self.token_at(step.number) == self.token_at(before.step)
        };
        let requests = self.steps.values().map(|(_, step)| step).filter(is_lost_request);
        let latest = requests.map(|step| step.at).fold(received_at + TICK, Duration::max);
        let most = (latest + PATCH_ERROR).saturating_sub(saved_at);

        ensure!(
            (least..=most).contains(&undone.unwrap_or_default()),
            "a crash reports {undone:?} as undone, but it has undone {least:?} to {most:?}"
        );
        totals.rollbacks += u64::from(!least.is_zero());
        Ok(())
    }

    fn check_last_state(
        &self,
        user: usize,
        step: Option<u64>,
        totals: &mut MatchTotals,
    ) -> Result<(), String> {
        // A crash can undo an end, and the handle does not tell which one it has seen.
        let has_seat = |end: u64| seats(&self.history(Some(end))).values().any(|seat| seat.user == user);
        let was_seated = self.ends().all(has_seat);
        let has_last_state = has(&self.history(step), Change::Ended);
        ensure!(
            has_last_state || !was_seated,
            "the handle of user {user} is closed at step {step:?}, before the last state"
        );
        totals.last_states += u64::from(has_last_state);
        Ok(())
    }
}

fn has(history: &[&Step], change: Change) -> bool {
    history.iter().any(|step| step.change == change)
}

fn seats(history: &[&Step]) -> BTreeMap<SessionId, Seat> {
    let mut seats: BTreeMap<SessionId, Seat> = BTreeMap::new();
    for step in history {
        match step.change {
            Change::Entered { session, user } => {
                seats.insert(session, Seat { user, was_loaded: false });
            }
            Change::Left { session, .. } => {
                seats.remove(&session);
            }
            _ => seats.values_mut().for_each(|seat| seat.was_loaded |= step.is_load),
        }
    }
    seats
}

/// Checks a change against the history that it continues.
fn check_change(
    history: &[&Step],
    now: Duration,
    change: Change,
    totals: &mut MatchTotals,
) -> Result<(), String> {
    let seats = seats(history);
    let has_ended = has(history, Change::Ended);

    match change {
        Change::Decided => {
            let due = history.iter().find_map(|step| match step.change {
                Change::Begun { length } => Some(step.at + length),
                _ => None,
            });
            let is_due = due.is_some_and(|due| due <= now + CLOCK_ERROR);
            ensure!(is_due, "the deadline for {due:?} runs before its time");
            totals.deadlines += 1;
            totals.wakes += u64::from(seats.is_empty() && history.last().is_some_and(|step| step.is_load));
        }
        Change::Entered { session, .. } => {
            totals.rejoins += u64::from(seats.get(&session).is_some_and(|seat| seat.was_loaded));
        }
        Change::Left { session, why, has_lost_gate, seen_at } => {
            let Some(seat) = seats.get(&session) else {
                return Err(format!("`#[left]` runs for the session {session} without a seat"));
            };
            let was_expected = (seat.was_loaded || has_lost_gate) && !has_ended;
            totals.rejoins += u64::from(was_expected && why == Left::Replaced);
            if was_expected && why == Left::Closed {
                let is_due = seen_at + REJOIN <= now + CLOCK_ERROR;
                ensure!(is_due, "the session {session} of {seen_at:?} loses its seat too early");
                totals.expiries += 1;
            }
        }
        Change::ShutDown => {
            let seated: Vec<&SessionId> = seats.keys().collect();
            ensure!(!has_ended || seated.is_empty(), "the match ends without `#[left]` for {seated:?}");
        }
        Change::Opened { .. } | Change::Begun { .. } | Change::Scored | Change::Ended => {}
    }
    Ok(())
}
