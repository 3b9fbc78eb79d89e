//! [`Turns`]: decides when an outage suspends a room's turn deadlines, and when they start over. It is a part
//! of `life.rs`, and knows nothing of sessions, links or clocks.
//!
//! Invariant: once an outage is known, no turn deadline runs until every member is back or has lost its seat,
//! and a whole turn has passed since. A [`Blackout`] only pauses a turn, because players can stage one.

use tokio::time::Instant;

use super::Occupancy;
use super::blackout::{Attendance, Blackout};
use crate::room::limits::{TURN_CHECK_EVERY, TURN_STALL_MIN};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::room) enum TurnEffect {
    /// Checks the members' connections, for [`Turns::handle_gates`] and [`Turns::handle_attendance`].
    CheckGates,
    Suspend,
    /// Starts suspended turns over.
    Restart,
    Pause,
    /// Continues paused turns with the time that they had left.
    Resume,
}

/// Whether a room's turn deadlines are counting down.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(in crate::room) enum TurnClock {
    #[default]
    Running,
    Paused {
        since: Instant,
    },
    Suspended,
}

#[derive(Debug, Clone, Default, Hash)]
pub(super) struct Turns {
    /// The time of the next check, while the room is occupied and has a turn deadline.
    pub(super) check_at: Option<Instant>,
    /// A gate is unreachable for seconds before it counts as lost and its members become expected.
    has_unreachable_gate: bool,
    is_in_outage: bool,
    blackout: Blackout,
    clock: TurnClock,
}

impl Turns {
    pub(super) const fn handle_outage(&mut self) {
        self.is_in_outage = true;
    }

    pub(super) const fn handle_gates(&mut self, are_reachable: bool) {
        self.has_unreachable_gate = !are_reachable;
        self.is_in_outage |= !are_reachable;
    }

    pub(super) fn handle_attendance(&mut self, now: Instant, attendance: Attendance) {
        self.blackout.handle_attendance(now, attendance);
    }

    pub(super) fn poll(&mut self, now: Instant, has_turn: bool, seats: &Occupancy) -> Option<TurnEffect> {
        // A late check is the only sign that the room itself was frozen or paused.
        self.is_in_outage |= self.check_at.is_some_and(|at| at + TURN_STALL_MIN <= now);

        if !has_turn || !seats.is_occupied {
            self.check_at = None;
            self.has_unreachable_gate = false;
            self.blackout = Blackout::Unknown;
        } else if self.check_at.is_none_or(|at| at <= now) {
            self.check_at = Some(now + TURN_CHECK_EVERY);
            return Some(TurnEffect::CheckGates);
        }

        if self.is_in_outage && has_turn && self.clock != TurnClock::Suspended {
            self.clock = TurnClock::Suspended;
            return Some(TurnEffect::Suspend);
        }

        // Expected members only prolong an outage. If they began one, logging in again would restart a turn.
        self.is_in_outage &= self.has_unreachable_gate || seats.expected_until.is_some();

        match self.clock {
            TurnClock::Suspended if !self.is_in_outage => {
                self.clock = TurnClock::Running;
                // The last count is from the outage, when players were missing. It must not pause the turn.
                if self.blackout.is_active() {
                    self.check_at = Some(now);
                }
                Some(TurnEffect::Restart)
            }
            TurnClock::Running if self.blackout.is_active() => {
                self.clock = TurnClock::Paused { since: now };
                Some(TurnEffect::Pause)
            }
            TurnClock::Paused { .. } if !self.blackout.is_active() => {
                self.clock = TurnClock::Running;
                Some(TurnEffect::Resume)
            }
            TurnClock::Running | TurnClock::Paused { .. } | TurnClock::Suspended => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_that_restarts_after_a_crash_pauses_only_if_its_players_are_still_missing() {
        for (connected, expected) in [(2, None), (0, Some(TurnEffect::Pause))] {
            let began = Instant::now();
            let expected_until = Some(began + TURN_CHECK_EVERY * 30);
            let mut seats = Occupancy { is_occupied: true, expected_until, ..Occupancy::default() };
            let mut turns = Turns::default();

            turns.handle_outage();
            assert_eq!(turns.poll(began, true, &seats), Some(TurnEffect::CheckGates));
            turns.handle_attendance(began, Attendance { players: 2, connected: 0 });
            assert_eq!(turns.poll(began, true, &seats), Some(TurnEffect::Suspend));

            let now = began + TURN_CHECK_EVERY / 2;
            seats.expected_until = None;
            assert_eq!(turns.poll(now, true, &seats), Some(TurnEffect::Restart));
            assert_eq!(turns.poll(now, true, &seats), Some(TurnEffect::CheckGates));
            turns.handle_attendance(now, Attendance { players: 2, connected });
            assert_eq!(turns.poll(now, true, &seats), expected);
        }
    }
}
