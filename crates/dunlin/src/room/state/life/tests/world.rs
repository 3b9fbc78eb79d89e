//! [`World`] plays a room's task, its store and one member around the real [`Life`] and [`RoomState`], and
//! checks the invariants at each step.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::take;

use super::*;
use crate::room::state::turns::TurnEffect;
use crate::room::state::{Left, RoomState};

const MEMBER: u64 = 7;
const INTERVAL: Duration = Duration::from_secs(10);
/// The idle timeout, and the time of `rejoin` and `lingers`.
const WAIT: Duration = Duration::from_secs(30);
/// A turn, and the time of `rejoin` in a room that has one. It is short, because each second takes two steps.
const TURN: Duration = Duration::from_secs(2);

/// The store's content, from oldest to newest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Stored {
    #[default]
    Nothing,
    Value(u8),
    FinalState,
    Removed,
}

/// What the application, the member, the store and the cluster have seen.
#[derive(Debug, Clone, Default, Hash)]
struct Seen {
    /// The effect in progress, or `None` during a handler.
    effect: Option<Effect>,
    has_call: bool,
    is_cut_off: bool,
    wants_move: bool,
    wants_save: bool,
    deadline: Option<Instant>,
    turn: Option<Instant>,
    is_turn_suspended: bool,
    gate_returns_at: Option<Instant>,
    /// The last time at which an outage kept the member from moving.
    hindered_at: Option<Instant>,
    /// Counts the changes of the value.
    version: u8,
    stored: Stored,
    saving: Option<Stored>,
    is_save_late: bool,
    is_fenced: bool,
    was_rejected: bool,
    has_reported_loss: bool,
    /// Whether the application has the member, and so expects `#[left]`.
    has_player: bool,
    is_seat_kept: bool,
    is_initialized: bool,
    /// Whether the application closed the room before any end but a shutdown had been decided.
    is_closed: bool,
    /// Whether the application aborted the room before closing it.
    is_aborted: bool,
    is_stopping: bool,
    is_superseded: bool,
    notified: Option<EndReason>,
    has_tried_commit: bool,
    has_shut_down: bool,
    has_moved: bool,
    is_dropped: bool,
}

impl Setup {
    /// Whether a room that ends for this reason must not stay in the store.
    fn is_final(self, why: EndReason) -> bool {
        why == EndReason::Closed || (why == EndReason::Idle && !self.rules.outlives_members)
    }
}

#[derive(Clone)]
pub(super) struct World {
    setup: Setup,
    now: Instant,
    life: Life,
    seats: RoomState<u64>,
    seen: Seen,
}

impl World {
    pub(super) fn new(setup: Setup) -> Self {
        let now = Instant::now();
        let seen = Seen { effect: Some(Effect::Load), has_call: true, ..Seen::default() };
        Self { setup, now, life: Life::new(setup.rules, WAIT, now), seats: RoomState::new(2), seen }
    }

    pub(super) const fn effect(&self) -> Option<Effect> {
        self.seen.effect
    }

    fn report(&mut self, event: Event) {
        self.life.handle(self.now, event);
    }

    fn is_waiting(&self) -> bool {
        matches!(self.seen.effect, Some(Effect::Serve { .. } | Effect::Wait(_) | Effect::RejectCalls { .. }))
    }

    pub(super) fn allows(&self, input: Input) -> bool {
        use Effect::{Carry, Dismiss, Load, Open, Save, Serve, StopForMove, Wait, Write};
        let Self { seen, setup, .. } = self;
        let has_value = seen.effect != Some(Load) && !self.life.has_ended() && !seen.is_dropped;
        let is_present = self.seats.contains(MEMBER) && !self.seats.is_expected(MEMBER);
        match input {
            Input::Proceed => true,
            Input::Fail => match seen.effect {
                Some(Load) => setup.beginning != Beginning::Moved,
                Some(Open(beginning)) => beginning != Beginning::Moved,
                Some(Serve { .. }) => seen.has_call,
                Some(Wait(_)) => seen.saving.is_some(),
                effect => {
                    matches!(effect, None | Some(Save | Effect::Commit | Write(_) | StopForMove | Carry(_)))
                }
            },
            Input::FailEarly => seen.effect == Some(Open(Beginning::New)),
            Input::FailSave => seen.saving.is_some(),
            Input::Call if self.life.has_ended() => self.is_waiting(),
            Input::Call => !seen.has_call && !self.life.is_ending(),
            Input::Leave => is_present,
            Input::LoseGate => {
                is_present && setup.rules.rejoins && !matches!(seen.effect, Some(Dismiss { .. }))
            }
            Input::CutGate => is_present && seen.effect == Some(Effect::Turns(TurnEffect::CheckGates)),
            Input::Freeze => is_present && seen.turn.is_some() && matches!(seen.effect, Some(Serve { .. })),
            // Once the value is on its way to another node, none of the room's own code runs.
            Input::Close | Input::Abort => has_value && !matches!(seen.effect, Some(Carry(_))),
            Input::Save => has_value && setup.is_saved && !seen.wants_save,
            Input::SetDeadline => seen.effect.is_none() && seen.deadline.is_none(),
            Input::Stop => !seen.is_stopping,
            Input::Supersede => !seen.is_superseded,
            Input::Fence => {
                setup.is_saved
                    && !seen.is_fenced
                    && (seen.saving.is_some()
                        || matches!(seen.effect, Some(Write(_) | Effect::Commit | Effect::CheckStore)))
            }
            Input::LoseLease => setup.rules.is_strict && !seen.is_cut_off && !seen.is_dropped,
            Input::ResetStore => setup.is_saved && self.is_waiting(),
            Input::Move => !seen.wants_move,
            Input::Evict => self.is_waiting(),
        }
    }

    pub(super) fn apply(&mut self, input: Input) {
        let seen = &mut self.seen;
        match input {
            Input::Proceed | Input::Fail => return self.perform(input == Input::Proceed),
            Input::FailEarly => {
                self.report(Event::NotOpened { is_initialized: false });
                return self.poll();
            }
            Input::FailSave => self.finish_save(false),
            Input::Call if self.life.has_ended() => self.report(Event::KeyWanted),
            Input::Call => seen.has_call = true,
            Input::Leave => assert!(self.seats.leave(MEMBER, Left::Closed)),
            Input::LoseGate => self.lose_member(),
            Input::CutGate => seen.gate_returns_at = Some(self.now + 2 * TURN),
            Input::Freeze => {
                self.now += WAIT;
                seen.hindered_at = Some(self.now);
            }
            Input::Close => {
                seen.is_closed |= !seen.is_superseded
                    && !seen.is_aborted
                    && (self.life.phase < Phase::Ending(Step::Prepare)
                        || (self.life.phase, self.life.end)
                            == (Phase::Ending(Step::Prepare), Some(EndReason::Stopped)));
                self.report(Event::End(EndReason::Closed));
            }
            Input::Abort => {
                seen.is_aborted |= !seen.is_closed;
                self.report(Event::End(EndReason::Aborted));
            }
            Input::Save => seen.wants_save = true,
            Input::SetDeadline => (seen.deadline, seen.wants_save) = (Some(self.now + 4 * WAIT), true),
            Input::Stop => {
                seen.is_stopping = true;
                self.report(Event::End(EndReason::Stopped));
            }
            Input::Supersede => {
                seen.is_superseded = true;
                self.report(Event::End(EndReason::Superseded));
            }
            Input::Fence => seen.is_fenced = true,
            Input::LoseLease => seen.is_cut_off = true,
            Input::ResetStore => {
                seen.stored = Stored::Nothing;
                self.report(Event::StoreReset);
            }
            Input::Move => seen.wants_move = true,
            Input::Evict => drop(self.life.evict(self.now, self.seats.is_empty(), seen.deadline)),
        }
        if self.is_waiting() {
            self.poll();
        }
    }

    fn lose_member(&mut self) {
        self.seats.expect(&MEMBER, self.now + if self.setup.has_turn { TURN } else { WAIT });
        self.note_hindrance();
        self.report(Event::Outage);
    }

    fn is_gate_cut(&self) -> bool {
        self.seats.contains(MEMBER) && self.seen.gate_returns_at.is_some_and(|at| self.now < at)
    }

    fn update_turn(&mut self, effect: TurnEffect) {
        if effect == TurnEffect::CheckGates {
            return self.report(Event::GatesChecked { are_reachable: !self.is_gate_cut() });
        }
        assert!(
            self.seen.hindered_at.is_some() || self.setup.rules.is_strict,
            "a turn restarts without an outage"
        );
        (self.seen.turn, self.seen.is_turn_suspended) =
            (Some(self.now + TURN), effect == TurnEffect::Suspend);
    }

    fn note_hindrance(&mut self) {
        if self.seen.turn.is_some() && (self.seats.is_expected(MEMBER) || self.is_gate_cut()) {
            self.seen.hindered_at = Some(self.now);
        }
    }

    /// Lets time pass, and runs the deadlines that are due.
    fn serve_until(&mut self, until: Instant, has_begun: bool) {
        self.now = self.now.max(until);
        self.note_hindrance();
        if self.seen.deadline.take_if(|due| *due <= until).is_some() {
            self.change(Event::Called { is_ok: true });
        }
        if has_begun && !self.seen.is_turn_suspended && self.seen.turn.take_if(|due| *due <= until).is_some()
        {
            assert!(self.seen.hindered_at.is_none_or(|at| at + TURN <= self.now), "an outage takes a turn");
            self.change(Event::Called { is_ok: true });
        }
    }

    /// Starts the next effect, and checks that it may start.
    fn poll(&mut self) {
        self.note_hindrance();
        let Self { seen, setup, now, .. } = self;
        let facts = Facts {
            is_external: false,
            seats: self.seats.occupancy(*now),
            has_calls: seen.has_call,
            is_cut_off: seen.is_cut_off,
            wants_move: seen.wants_move,
            wants_save: seen.wants_save,
            next_scheduled: seen
                .turn
                .filter(|_| !seen.is_turn_suspended)
                .into_iter()
                .chain(seen.deadline)
                .min(),
            next_deadline: seen.turn.into_iter().chain(seen.deadline).min(),
            has_turn: seen.turn.is_some(),
        };
        let effect = self.life.poll(*now, &facts);
        seen.effect = Some(effect);
        let is_replaced = setup.rules.is_strict && (seen.is_cut_off || seen.was_rejected);
        let is_over = seen.has_shut_down
            || seen.is_aborted
            || seen.has_moved
            || seen.is_dropped
            || !seen.is_initialized;
        match effect {
            Effect::Serve { .. } | Effect::Save | Effect::Carry(Content::Value) => {
                assert!(!is_over && seen.notified.is_none(), "the room runs after its end");
                assert!(!seen.is_closed && !seen.is_superseded, "a closed or superseded room continues");
                assert!(!is_replaced || !matches!(effect, Effect::Serve { .. }), "it runs without a lease");
            }
            Effect::RunLeft | Effect::BeforeShutdown | Effect::Shutdown(_) => {
                assert!(!is_over, "a hook runs after the end");
                assert!(
                    !((is_replaced || !setup.rules.is_built_in)
                        && seen.notified == Some(EndReason::Superseded)),
                    "a replaced room runs a hook"
                );
            }
            Effect::Write(Content::Value) => {
                assert!(
                    !is_over && seen.has_player == seen.is_seat_kept,
                    "the last save lacks `#[left]` or a seat"
                );
            }
            Effect::Write(_) => assert!(
                setup.is_finished
                    || (seen.notified.is_some_and(|why| setup.is_final(why)) && seen.has_shut_down),
                "a save is erased before the room has ended for good"
            ),
            // A room that failed to open has no state to send.
            Effect::Dismiss { why, .. } => assert!(
                !seen.is_aborted || matches!(why, EndReason::Aborted | EndReason::Rejected),
                "the members receive a broken value as their final state"
            ),
            Effect::Exit { releases } => self.check_exit(releases),
            _ => {}
        }
        if matches!(effect, Effect::Commit | Effect::Write(_) | Effect::Carry(Content::Value)) {
            assert!(self.seen.saving.is_none() || self.seen.is_save_late, "an older save can land later");
        }
    }

    fn check_exit(&self, releases: bool) {
        let Self { seen, setup, .. } = self;
        assert!(seen.is_dropped && releases != seen.has_moved);
        if seen.has_moved || !(seen.is_initialized || setup.is_finished) {
            return;
        }
        let Some(why) = seen.notified else {
            return assert!(setup.is_finished, "the members weren't notified");
        };
        let is_replaced = setup.rules.is_strict && (seen.is_cut_off || seen.was_rejected);
        if why == EndReason::Superseded && (is_replaced || !setup.rules.is_built_in) {
            return;
        }
        let is_kept = seen.stored == Stored::Value(seen.version);
        if seen.is_aborted {
            let is_lost = why == EndReason::Aborted
                || (why == EndReason::Stopped && !is_kept && !seen.has_shut_down && !seen.was_rejected);
            return assert!(!is_lost || seen.has_reported_loss, "an abort loses the room silently");
        }
        assert_eq!(
            seen.has_player,
            seen.is_seat_kept && !seen.has_shut_down,
            "`#[left]` runs unless the seat is stored"
        );
        assert!(seen.has_shut_down || is_kept, "the room has neither shut down nor been saved");
        if !self.life.is_used() {
            assert!(matches!(seen.stored, Stored::Nothing | Stored::Removed), "an unused room is stored");
        } else if setup.is_saved && !seen.has_reported_loss && !seen.is_superseded {
            let is_current = if setup.is_final(why) {
                seen.stored >= Stored::FinalState
            } else {
                is_kept && !seen.has_shut_down
            };
            assert!(is_current, "the store lacks the room's last state");
        }
    }

    /// Completes the current effect.
    fn perform(&mut self, is_ok: bool) {
        let Some(effect) = self.seen.effect else { return self.finish_call(is_ok) };
        match effect {
            Effect::Load if is_ok => self.load(),
            Effect::Load => self.report(Event::NotOpened { is_initialized: false }),
            Effect::Open(beginning) => {
                self.seen.is_initialized = true;
                self.seen.is_closed &= is_ok;
                self.report(if is_ok { Event::Opened } else { Event::NotOpened { is_initialized: true } });
                if beginning == Beginning::Moved {
                    self.report(Event::Began);
                }
            }
            Effect::Serve { .. } if !is_ok => self.seen.has_call = false,
            Effect::Serve { .. } if self.seen.has_call => {
                (self.seen.has_call, self.seen.effect) = (false, None);
                return self.report(Event::Began);
            }
            Effect::Serve { .. } | Effect::Wait(_) if is_ok && self.seen.saving.is_some() => {
                self.finish_save(true);
            }
            Effect::Serve { until: None, .. } => {
                assert!(
                    !self.seats.is_expected(MEMBER) && self.seats.leave(MEMBER, Left::Closed),
                    "the room stays forever"
                );
            }
            Effect::Serve { until: Some(until), has_begun, .. } => self.serve_until(until, has_begun),
            Effect::Turns(effect) => self.update_turn(effect),
            Effect::Wait(until) => (self.now, self.seen.is_save_late) = (until, self.seen.saving.is_some()),
            Effect::RejectCalls { .. } => {
                (self.seen.has_call, self.seen.is_cut_off) = (false, false);
                self.report(Event::Resumed);
            }
            Effect::CheckStore if self.seen.is_fenced => {
                let result = self.store(Stored::Nothing, true);
                self.seen.saving = None;
                self.report(Event::Saved(result));
            }
            Effect::DropOverdue | Effect::DropExpected => drop(self.seats.leave(MEMBER, Left::Closed)),
            Effect::RunLeft => {
                assert!(
                    self.seats.next_left().is_some() && take(&mut self.seen.has_player),
                    "`#[left]` ran twice"
                );
                self.change(Event::Left);
            }
            Effect::Save => self.save(is_ok),
            Effect::Commit => self.commit(is_ok),
            Effect::Write(content) => self.write(content, is_ok),
            Effect::StopForMove if is_ok => {
                self.report(Event::StoppedForMove { until: self.now + Duration::from_secs(1) });
            }
            Effect::Carry(Content::Value | Content::FinalState) if is_ok => {
                self.seen.has_moved = true;
                self.report(Event::Moved);
            }
            Effect::StopForMove | Effect::Carry(_) | Effect::DeclineMove => {
                assert!(take(&mut self.seen.wants_move));
            }
            Effect::Dismiss { why, keeps_seats, .. } => self.dismiss(why, keeps_seats),
            Effect::Shutdown(_) => self.seen.has_shut_down = true,
            Effect::ReportAbort => self.seen.has_reported_loss = true,
            Effect::Finish => self.report(Event::Finished { until: self.now + WAIT }),
            Effect::DropValue => (self.seen.is_dropped, self.seen.saving) = (true, None),
            Effect::CountEnd(why) => assert_eq!(self.seen.notified, Some(why)),
            Effect::CheckStore | Effect::Drain | Effect::BeforeShutdown | Effect::Exit { .. } => {}
        }
        self.poll();
    }

    fn load(&mut self) {
        let (Setup { beginning, is_saved, is_finished, rules, has_turn }, now) = (self.setup, self.now);
        // A stored turn has become overdue during the outage.
        self.seen.turn = has_turn.then(|| if beginning == Beginning::Loaded { now } else { now + TURN });
        if beginning != Beginning::New {
            self.report(Event::Restored);
        }
        if is_finished {
            self.report(Event::Finished { until: now + WAIT });
        } else if beginning == Beginning::Moved {
            self.seats.enter(MEMBER);
        } else if beginning == Beginning::Loaded {
            self.seen.stored = Stored::Value(0);
            if rules.rejoins {
                self.lose_member();
            }
        }
        self.seen.has_player = self.seats.contains(MEMBER);
        let saves = match beginning {
            Beginning::Moved => Saves::resume(INTERVAL, None, now),
            _ => Saves::new(INTERVAL, beginning == Beginning::Loaded, now),
        };
        self.report(Event::Loaded(beginning, is_saved.then(|| Box::new(saves))));
    }

    fn finish_call(&mut self, is_ok: bool) {
        if is_ok {
            self.seats.enter(MEMBER);
            self.seen.has_player = true;
        }
        self.change(Event::Called { is_ok });
        self.poll();
    }

    fn change(&mut self, event: Event) {
        self.seen.version += 1;
        self.report(event);
    }

    fn dismiss(&mut self, why: EndReason, keeps_seats: bool) {
        let seen = &mut self.seen;
        assert_eq!(seen.notified.replace(why), None, "the members are notified twice");
        assert!(!seen.is_closed || why == EndReason::Closed, "`Room::end` is undone by {why:?}");
        if why == EndReason::Idle {
            assert!(self.seats.is_empty(), "a room with a member ends as idle");
            assert!(seen.deadline.is_none() || self.setup.rules.can_wake, "a deadline is dropped");
        }
        let Setup { rules, is_saved, .. } = self.setup;
        if why == EndReason::Closed && is_saved && !rules.is_built_in && self.seats.contains(MEMBER) {
            assert!(seen.has_tried_commit, "a member learns a result that the store lacks");
        }
        let is_covered = is_saved && rules.rejoins;
        seen.is_seat_kept = is_covered && why == EndReason::Stopped && self.seats.contains(MEMBER);
        if keeps_seats && self.seats.contains(MEMBER) {
            self.seats.expect(&MEMBER, self.now + WAIT);
        } else {
            self.seats.leave(MEMBER, Left::Ended);
        }
    }

    fn save(&mut self, is_serializable: bool) {
        assert_eq!(self.seen.saving, None, "two saves overlap");
        (self.seen.wants_save, self.seen.is_save_late) = (false, false);
        if is_serializable {
            self.seen.saving = Some(Stored::Value(self.seen.version));
        } else {
            self.report(Event::SaveSkipped);
        }
    }

    fn finish_save(&mut self, is_ok: bool) {
        let saving = self.seen.saving.take().unwrap();
        let result = self.store(saving, is_ok);
        self.report(Event::Saved(result));
    }

    fn commit(&mut self, is_ok: bool) {
        let result = self.store(Stored::Value(self.seen.version), is_ok);
        self.seen.saving = None;
        self.seen.has_tried_commit = true;
        self.seen.is_closed &= result != Saved::Rejected;
        self.report(Event::Committed(result));
    }

    fn write(&mut self, content: Content, is_ok: bool) {
        let next = match content {
            Content::Value => Stored::Value(self.seen.version),
            Content::FinalState => Stored::FinalState,
            Content::Nothing => Stored::Removed,
        };
        let result = self.store(next, is_ok);
        (self.seen.saving, self.seen.wants_save, self.seen.has_reported_loss) = (None, false, !is_ok);
        self.report(Event::Written(result));
    }

    fn store(&mut self, next: Stored, is_ok: bool) -> Saved {
        if !is_ok {
            return Saved::Failed;
        }
        if self.seen.is_fenced {
            (self.seen.was_rejected, self.seen.is_superseded) = (true, true);
            return Saved::Rejected;
        }
        assert!(next >= self.seen.stored, "a confirmed save is undone");
        self.seen.stored = next;
        Saved::Ok
    }

    pub(super) fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        let seats = (self.seats.count(), self.seats.has_leavers(), self.seats.expected_until(MEMBER));
        (self.now, &self.life, &self.seen, seats).hash(&mut hasher);
        hasher.finish()
    }
}
