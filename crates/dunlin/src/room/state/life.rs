//! [`Life`]: the state machine that decides a room's life on one node. `ARCHITECTURE.md` has its diagram.
//!
//! Any thread reports [`Event`]s. Only the room's task (`actor/mod.rs`) polls, and it completes each
//! [`Effect`] before it polls again. Knows nothing of sessions, stores, tasks or clocks.
//!
//! Invariants: no hook runs after the end; `#[left]` runs once for each member, unless its seat is stored or
//! the room is aborted; no confirmed save is undone; an unused room doesn't stay forever; each member learns
//! how its room ended.

use std::mem::take;
use std::time::Duration;

use tokio::time::Instant;

use super::blackout::Attendance;
use super::saves::{Saved, Saves};
use super::turns::{TurnEffect, Turns};
use super::{EndReason, Occupancy};
use crate::room::limits::{CUT_OFF_WAIT, DEADLINE_NEAR, FIRST_CALL_TIME, IDLE_MAX, LAST_SAVE_PATIENCE};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Phase {
    Loading,
    Opening(Beginning),
    Running,
    /// A strict room lacks its lease.
    Paused(Pause),
    /// The room has stopped for a move, and waits for its saves. It may start only one more.
    Moving {
        until: Instant,
        may_save: bool,
    },
    /// The reason for ending is final once the members are dismissed.
    Ending(Step),
    /// The value is dropped next.
    Ended,
    /// Only the key and the members' final state remain.
    Finished {
        until: Instant,
    },
    Releasing,
    Gone,
}

/// What a paused room does with its calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Pause {
    Queuing { until: Instant },
    Rejecting,
}

/// The steps of an ending room, in order. Those with a time wait that long for a running save.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Step {
    Prepare,
    Dismiss,
    Leave,
    Save(Instant),
    Shutdown,
    AfterShutdown,
    Close(Instant),
    Done,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::room) enum Beginning {
    New,
    Loaded,
    Moved,
}

/// What the room's calls have achieved, including those before a move or load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Usage {
    /// No call has finished yet.
    Uncalled,
    /// Every call has failed or was rejected.
    Rejected,
    Used,
}

/// The options of the service and its store that affect a room's life.
#[derive(Debug, Clone, Copy, Default, Hash)]
pub(in crate::room) struct Rules {
    pub(in crate::room) is_strict: bool,
    pub(in crate::room) lingers: bool,
    pub(in crate::room) expires: bool,
    pub(in crate::room) can_wake: bool,
    pub(in crate::room) rejoins: bool,
    /// Whether `rejoin` also covers shutdowns in a room without a turn deadline.
    pub(in crate::room) rejoins_after_stop: bool,
}

/// The state of the room's seats, mailbox, lease and schedule at the time of a poll.
#[derive(Debug, Default)]
pub(in crate::room) struct Facts {
    pub(in crate::room) seats: Occupancy,
    pub(in crate::room) has_calls: bool,
    pub(in crate::room) is_cut_off: bool,
    pub(in crate::room) wants_move: bool,
    pub(in crate::room) wants_save: bool,
    pub(in crate::room) next_scheduled: Option<Instant>,
    pub(in crate::room) next_deadline: Option<Instant>,
    pub(in crate::room) has_turn: bool,
    /// Whether work may still be running that a handler has posted elsewhere.
    pub(in crate::room) is_external: bool,
}

#[derive(Debug)]
pub(in crate::room) enum Event {
    /// The room was in use before it was stored or moved, so it needs no successful first call here.
    Restored,
    /// The room has its value and, if it is saved, its save schedule.
    Loaded(Beginning, Option<Box<Saves>>),
    Opened,
    /// Opening failed. A value that was initialized needs a proper end.
    NotOpened {
        is_initialized: bool,
    },
    /// The first call is about to run, or a moved room has arrived.
    Began,
    /// A call has finished, successfully if `true`.
    Called(bool),
    /// A call was rejected before it reached the room. If it opened the room, another call must succeed.
    Rejected,
    /// A tick runs, or the schedule has changed.
    Changed,
    /// The value has changed outside any call, tick or hook.
    ChangedOutside,
    /// `#[left]` runs for a member.
    Left,
    /// A crash or a shutdown has disconnected a member.
    Outage,
    /// The result of [`TurnEffect::CheckGates`]: whether all gates are reachable.
    GatesChecked {
        are_reachable: bool,
    },
    PlayersCounted(Attendance),
    /// The directory has confirmed a paused strict room.
    Resumed,
    /// The result of [`Effect::Save`].
    Saved(Saved),
    /// [`Effect::Save`] couldn't serialize the value.
    SaveSkipped,
    /// The result of [`Effect::Write`].
    Written(Saved),
    /// The store may have lost all saves so far.
    StoreReset,
    /// The room is ready to move once its saves have settled, or at this time.
    Quiesced(Instant),
    Moved,
    /// The room must end after its current work.
    End(EndReason),
    /// The room is closed, and lingers until this time.
    Finished(Instant),
    /// The task has exited or was aborted, and the key is free.
    Gone,
}

/// What is written to the store or offered to another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::room) enum Content {
    Value,
    FinalState,
    /// Removes the room from the store, or keeps it from moving.
    Nothing,
}

/// The task's next action. The loop in `actor/mod.rs` names the method that performs each one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::room) enum Effect {
    Load,
    Open(Beginning),
    Serve { until: Option<Instant>, has_begun: bool, has_ticks: bool },
    Wait(Instant),
    RejectCalls { is_first: bool },
    CheckStore,
    DropOverdue,
    Turns(TurnEffect),
    RunLeft,
    Drain,
    Save,
    Write(Content),
    DeclineMove,
    Quiesce,
    Offer(Content),
    BeforeShutdown,
    Dismiss { why: EndReason, lingers: bool, keeps_seats: bool },
    ReportAbort,
    DropExpected,
    Shutdown(EndReason),
    Finish,
    CountEnd(EndReason),
    DropValue,
    Exit { releases: bool },
}

/// The next phase, and the effect to perform before the next step.
struct Transition {
    next: Phase,
    effect: Option<Effect>,
}

impl Transition {
    const fn to(next: Phase) -> Self {
        Self { next, effect: None }
    }

    const fn with(self, effect: Effect) -> Self {
        Self { effect: Some(effect), ..self }
    }
}

#[derive(Debug, Clone, Hash)]
pub(in crate::room) struct Life {
    phase: Phase,
    rules: Rules,
    saves: Option<Box<Saves>>,
    turns: Turns,
    /// Ticks and scheduled calls wait for this, so a room that opened too late for its caller does nothing.
    has_begun: bool,
    usage: Usage,
    pub(in crate::room) idle: Duration,
    idle_since: Instant,
    /// Whether the room ends as soon as it is unused, unless a call comes first.
    is_evicted: bool,
    must_check_store: bool,
    /// Whether the saves and rounds have yet to learn of an [`Event::ChangedOutside`].
    has_changed_outside: bool,
    end: Option<EndReason>,
    /// Whether a newer room has the key, even if this one was already ending for another reason.
    is_superseded: bool,
    /// Whether the value must not be used again, even if the room was already ending for another reason.
    is_aborted: bool,
    finished_until: Option<Instant>,
    /// Cleared once the room must release its key on this node, even if it is finished.
    may_linger: bool,
    has_moved: bool,
}

impl Life {
    pub(in crate::room) fn new(rules: Rules, idle: Duration, now: Instant) -> Self {
        Self {
            phase: Phase::Loading,
            rules,
            saves: None,
            turns: Turns::default(),
            has_begun: false,
            usage: Usage::Uncalled,
            idle,
            idle_since: now,
            is_evicted: false,
            must_check_store: false,
            has_changed_outside: false,
            end: None,
            is_superseded: false,
            is_aborted: false,
            finished_until: None,
            may_linger: true,
            has_moved: false,
        }
    }

    pub(in crate::room) fn handle(&mut self, now: Instant, event: Event) {
        match event {
            Event::Restored => {
                self.usage = Usage::Used;
                self.idle_since = now;
            }
            Event::Loaded(beginning, saves) => {
                self.saves = saves;
                self.enter(if self.has_ended() { Phase::Ended } else { Phase::Opening(beginning) });
            }
            Event::Opened => self.enter(Phase::Running),
            Event::NotOpened { is_initialized } => {
                self.end = Some(EndReason::Refused);
                self.enter(if is_initialized { Phase::Ending(Step::Dismiss) } else { Phase::Ended });
            }
            Event::Began => self.has_begun = true,
            Event::Called(is_ok) => {
                self.usage = if is_ok || self.is_used() { Usage::Used } else { Usage::Rejected };
                self.is_evicted = false;
                self.idle_since = now;
                self.with_saves(Saves::handle_change);
            }
            Event::Rejected if self.is_used() => {}
            Event::Rejected => self.usage = Usage::Rejected,
            Event::Changed => self.with_saves(Saves::handle_change),
            Event::ChangedOutside => self.has_changed_outside = true,
            Event::Left => {
                self.idle_since = now;
                self.with_saves(Saves::handle_change);
            }
            Event::Outage => self.turns.handle_outage(),
            Event::GatesChecked { are_reachable } => self.turns.handle_gates(are_reachable),
            Event::PlayersCounted(attendance) => self.turns.handle_attendance(now, attendance),
            Event::Resumed => self.must_check_store = self.rules.is_strict,
            Event::SaveSkipped => self.with_saves(Saves::skip),
            Event::Saved(result) => self.handle_saved(now, result),
            Event::Written(result) => self.handle_written(now, result),
            Event::StoreReset => self.with_saves(|saves| saves.handle_loss(now)),
            Event::Quiesced(until) => self.enter(Phase::Moving { until, may_save: true }),
            Event::Moved => {
                self.end(EndReason::Superseded);
                self.has_moved = true;
                self.enter(if self.has_ended() { Phase::Releasing } else { Phase::Ended });
            }
            Event::End(why) => self.end(why),
            Event::Finished(until) => {
                self.end(EndReason::Closed);
                self.finished_until = Some(until);
            }
            Event::Gone => self.enter(Phase::Gone),
        }
    }

    fn handle_saved(&mut self, now: Instant, result: Saved) {
        self.with_saves(|saves| saves.handle_result(result, now));
        if result == Saved::Refused {
            self.end(EndReason::Superseded);
        }
    }

    fn handle_written(&mut self, now: Instant, result: Saved) {
        self.handle_saved(now, result);
        self.enter(match self.phase {
            // A room that stays stored skips `#[shutdown]`.
            Phase::Ending(_) if result == Saved::Ok => Phase::Ending(Step::Done),
            Phase::Finished { .. } if !self.may_linger => Phase::Releasing,
            phase => phase,
        });
    }

    /// Decides what the room's task does next.
    pub(in crate::room) fn poll(&mut self, now: Instant, facts: &Facts) -> Effect {
        if facts.seats.was_vacated {
            self.idle_since = now;
        }

        if facts.wants_save {
            self.with_saves(Saves::handle_request);
        }

        loop {
            let Transition { next, effect } = match self.phase {
                Phase::Loading => return Effect::Load,
                Phase::Opening(beginning) => return Effect::Open(beginning),
                // Posted work can still close the room, which changes how it ends.
                Phase::Running if self.is_ending() => Transition {
                    next: Phase::Ending(Step::Prepare),
                    effect: facts.is_external.then_some(Effect::Drain),
                },
                Phase::Running if facts.is_cut_off => {
                    Transition::to(Phase::Paused(Pause::Queuing { until: now + CUT_OFF_WAIT }))
                }
                Phase::Running => Transition { next: Phase::Running, effect: self.run(now, facts) },
                Phase::Paused(pause) => self.await_lease(pause, now, facts),
                Phase::Moving { until, .. } => self.prepare_move(until, now, facts),
                Phase::Ending(step) => self.wind_down(step, now, facts),
                Phase::Ended => self.drop_value(now),
                Phase::Finished { until } => self.linger(until, now, facts),
                // Release last, so that another server can't load the room before its final write.
                Phase::Releasing => return Effect::Exit { releases: !self.has_moved },
                Phase::Gone => unreachable!("a room that is gone has no task"),
            };
            self.enter(next);
            if let Some(effect) = effect {
                return effect;
            }
        }
    }

    fn enter(&mut self, next: Phase) {
        use Phase::{Ended, Ending, Finished, Gone, Loading, Moving, Opening, Paused, Releasing, Running};
        let is_allowed = match (self.phase, next) {
            (Loading, Opening(_)) | (Opening(_) | Paused(_) | Moving { .. }, Running) | (_, Gone) => true,
            (Running | Moving { .. }, Moving { .. }) | (Ended, Finished { .. }) => true,
            (Ended | Finished { .. }, Releasing) => true,
            (Running | Paused(_), Paused(_)) => self.rules.is_strict,
            (Opening(_) | Running, Ending(_)) | (Loading | Opening(_) | Ending(Step::Done), Ended) => {
                self.is_ending()
            }
            (Running, Ended) => self.has_moved,
            (Ending(step), Ending(next)) => step <= next,
            (phase, next) => phase == next,
        };

        assert!(is_allowed, "a room cannot enter {next:?} from {self:?}");
        self.phase = next;
    }

    /// The first reason wins, with two exceptions. Closing overrides a shutdown, whose save would undo it.
    /// Aborting overrides any reason but closing, so that the members don't receive a broken final state.
    fn end(&mut self, why: EndReason) {
        if why == EndReason::Aborted && self.end == Some(EndReason::Closed) {
            return;
        }

        self.is_aborted |= why == EndReason::Aborted;
        let overrides = if why == EndReason::Closed {
            self.end == Some(EndReason::Stopped) && self.phase <= Phase::Ending(Step::Prepare)
        } else {
            why == EndReason::Aborted && self.phase <= Phase::Ending(Step::Dismiss)
        };

        if self.end.is_none() || overrides {
            self.end = Some(why);
        }

        self.is_superseded |= why == EndReason::Superseded;
        self.may_linger &= why == EndReason::Closed;
    }

    /// The work that precedes every call, move and end. `#[left]` is part of it, because it frees seats.
    fn upkeep(&mut self, now: Instant, facts: &Facts) -> Option<Effect> {
        if self.is_aborted {
            None
        } else if take(&mut self.must_check_store) {
            Some(Effect::CheckStore)
        } else if facts.seats.expected_until.is_some_and(|until| until <= now) {
            Some(Effect::DropOverdue)
        } else {
            (facts.seats.has_leavers && !self.may_be_replaced(facts.is_cut_off)).then_some(Effect::RunLeft)
        }
    }

    /// Returns `None` after ending a room that is no longer needed.
    fn run(&mut self, now: Instant, facts: &Facts) -> Option<Effect> {
        if let Some(effect) = self.upkeep(now, facts) {
            return Some(effect);
        }

        if let Some(effect) = self.turns.poll(now, facts.has_turn, &facts.seats) {
            return Some(Effect::Turns(effect));
        }

        let idle_until = self.idle_until(now, facts);
        let is_idle = idle_until.is_some_and(|until| until <= now);
        if is_idle && !self.is_unsaved() {
            self.end(if self.usage == Usage::Rejected { EndReason::Refused } else { EndReason::Idle });
            return None;
        }

        // An idle room leaves such changes to its last save. Otherwise, they could keep it open forever.
        // Nor may a stream of them starve a move or a call.
        if !is_idle && !facts.wants_move && !facts.has_calls && self.take_outside_change() {
            return Some(Effect::Drain);
        }

        let save_due = self.saves().and_then(|saves| saves.due(is_idle, now));
        if self.begin_save(save_due, now) {
            return Some(Effect::Save);
        }

        if facts.wants_move {
            return Some(Effect::Quiesce);
        }

        let times = [
            save_due,
            idle_until,
            facts.next_scheduled.filter(|_| self.has_begun),
            facts.seats.reserved_until,
            facts.seats.expected_until,
            self.turns.check_at,
        ];

        // An idle room only waits for its save. Ticks and timers would change the value again.
        let until = if is_idle { save_due } else { times.into_iter().flatten().min() };
        Some(Effect::Serve { until, has_begun: self.has_begun, has_ticks: !is_idle })
    }

    /// When the room's idle timeout expires, or `None` while the room is needed.
    fn idle_until(&self, now: Instant, facts: &Facts) -> Option<Instant> {
        if facts.has_calls
            || facts.seats.is_occupied
            || (self.has_begun && self.awaits(facts.next_deadline, now))
        {
            return None;
        }

        let timeout = match self.usage {
            _ if self.is_evicted => Duration::ZERO,
            Usage::Uncalled => self.idle.min(FIRST_CALL_TIME),
            Usage::Rejected => Duration::ZERO,
            Usage::Used => self.idle.min(IDLE_MAX),
        };
        Some(self.idle_since + timeout)
    }

    fn await_lease(&self, pause: Pause, now: Instant, facts: &Facts) -> Transition {
        if self.is_ending() || !facts.is_cut_off {
            return Transition::to(Phase::Running);
        }

        if facts.wants_move {
            return self.stay(Effect::DeclineMove);
        }

        match pause {
            Pause::Queuing { until } if now < until => self.stay(Effect::Wait(until)),
            Pause::Queuing { .. } => {
                Transition::to(Phase::Paused(Pause::Rejecting)).with(Effect::RejectCalls { is_first: true })
            }
            Pause::Rejecting => self.stay(Effect::RejectCalls { is_first: false }),
        }
    }

    /// Ends with the offer, after which the room keeps running unless [`Event::Moved`] is reported.
    fn prepare_move(&mut self, until: Instant, now: Instant, facts: &Facts) -> Transition {
        // A late save from this node must not land after the next node has removed the room.
        if self.is_saving() && now < until {
            return self.stay(Effect::Wait(until));
        }

        let may_save =
            matches!(self.phase, Phase::Moving { may_save: true, .. }) && now < until && !self.is_ending();
        let requested = self.saves().filter(|saves| may_save && saves.is_requested);
        if self.begin_save(requested.and_then(|saves| saves.due(true, now)), now) {
            return Transition::to(Phase::Moving { until, may_save: false }).with(Effect::Save);
        }

        if let Some(effect) = self.upkeep(now, facts) {
            return self.stay(effect);
        }

        // A room that was closed or superseded in the meantime would come back to life on the next node.
        let may_move =
            self.has_begun && !self.is_superseded && !self.is_aborted && self.end != Some(EndReason::Closed);
        let content = if may_move { Content::Value } else { Content::Nothing };
        Transition::to(Phase::Running).with(Effect::Offer(content))
    }

    fn wind_down(&mut self, step: Step, now: Instant, facts: &Facts) -> Transition {
        use EndReason::{Aborted, Closed, Stopped, Superseded};
        let why = self.end.expect("`enter` has checked that the room has a reason to end");
        let lingers = self.rules.lingers && why == Closed && self.is_used();
        let go_to = |step| Transition::to(Phase::Ending(step));

        match step {
            Step::Prepare => match self.upkeep(now, facts) {
                Some(effect) => self.stay(effect),
                None if why == Stopped => go_to(Step::Dismiss).with(Effect::BeforeShutdown),
                None => go_to(Step::Dismiss),
            },
            Step::Dismiss => {
                let keeps_seats =
                    why == Stopped && self.saves().is_some() && self.keeps_seats_in_stop(facts.has_turn);
                go_to(Step::Leave).with(Effect::Dismiss { why, lingers, keeps_seats })
            }

            // A `#[left]` hook that aborts the room during a shutdown also costs it the last save.
            Step::Leave | Step::Save(_) | Step::Shutdown if self.is_aborted => match why {
                Aborted | Stopped => go_to(Step::Done).with(Effect::ReportAbort),
                _ => go_to(Step::Done),
            },
            // A superseded strict room must not run hooks, because its successor is already running.
            Step::Leave if why == Superseded && self.may_be_replaced(facts.is_cut_off) => go_to(Step::Done),
            Step::Leave if facts.seats.has_leavers => self.stay(Effect::RunLeft),
            Step::Leave if matches!(why, Closed | Superseded) => go_to(Step::Shutdown),
            // Save after `#[left]`, to include its changes.
            Step::Leave => {
                self.take_outside_change();
                go_to(Step::Save(now + LAST_SAVE_PATIENCE))
            }

            Step::Save(until) | Step::Close(until) if self.is_saving() && now < until => {
                self.stay(Effect::Wait(until))
            }
            Step::Save(_) => match self.saves() {
                // A room's expiry counts from its end, so such a room is saved even if it is unchanged.
                Some(saves) if saves.is_stored() && !self.rules.expires => go_to(Step::Done),
                Some(_) => go_to(Step::Shutdown).with(Effect::Write(Content::Value)),
                None => go_to(Step::Shutdown),
            },

            // The last save has failed, so the seats that it should have kept end with the room.
            Step::Shutdown if facts.seats.expected_until.is_some() => self.stay(Effect::DropExpected),
            Step::Shutdown if facts.seats.has_leavers => self.stay(Effect::RunLeft),
            Step::Shutdown => go_to(Step::AfterShutdown).with(Effect::Shutdown(why)),

            // Record the end only now, so that a crash during `#[shutdown]` doesn't lose the room.
            Step::AfterShutdown if why == Closed => go_to(Step::Close(now + LAST_SAVE_PATIENCE)),
            Step::AfterShutdown => go_to(Step::Done),
            Step::Close(_) if lingers => go_to(Step::Done).with(Effect::Finish),
            Step::Close(_) => Transition { next: Phase::Ending(Step::Done), effect: self.removal() },
            Step::Done => Transition::to(Phase::Ended).with(Effect::CountEnd(why)),
        }
    }

    fn drop_value(&mut self, now: Instant) -> Transition {
        // Even a finished room that was just loaded is saved, to set its wake time.
        self.with_saves(|saves| saves.restart(now));

        let next = self.finished_until.map_or(Phase::Releasing, |until| Phase::Finished { until });
        Transition::to(next).with(Effect::DropValue)
    }

    fn linger(&mut self, until: Instant, now: Instant, facts: &Facts) -> Transition {
        if until <= now {
            return Transition { next: Phase::Releasing, effect: self.removal() };
        }

        // The final state replaces the last save, so that a crash can't revive the room. A room that must
        // release its key makes its last attempt right away.
        let due = self.saves().and_then(|saves| saves.due(true, now));
        if self.begin_save(if self.may_linger { due } else { due.and(Some(now)) }, now) {
            self.stay(Effect::Write(Content::FinalState))
        } else if !self.may_linger {
            Transition::to(Phase::Releasing)
        } else if facts.wants_move {
            self.stay(Effect::Offer(Content::FinalState))
        } else {
            self.stay(Effect::Wait(due.map_or(until, |due| due.min(until))))
        }
    }

    const fn stay(&self, effect: Effect) -> Transition {
        Transition::to(self.phase).with(effect)
    }

    /// Passes a pending [`Event::ChangedOutside`] on to the saves, and returns whether there was one.
    fn take_outside_change(&mut self) -> bool {
        let has_changed = take(&mut self.has_changed_outside);
        if has_changed {
            self.with_saves(Saves::handle_change);
        }
        has_changed
    }

    fn removal(&self) -> Option<Effect> {
        self.saves.is_some().then_some(Effect::Write(Content::Nothing))
    }

    /// Starts a save and returns `true` if `due` has passed.
    fn begin_save(&mut self, due: Option<Instant>, now: Instant) -> bool {
        let is_due = due.is_some_and(|due| due <= now);
        if is_due {
            self.with_saves(|saves| saves.begin(now));
        }
        is_due
    }

    fn with_saves(&mut self, change: impl FnOnce(&mut Saves)) {
        if let Some(saves) = &mut self.saves {
            change(saves);
        }
    }

    /// Whether the room must stay open for a deadline. A room whose first call failed doesn't.
    fn awaits(&self, deadline: Option<Instant>, now: Instant) -> bool {
        self.is_used() && deadline.is_some_and(|due| !self.rules.can_wake || due <= now + DEADLINE_NEAR)
    }

    /// Whether a member that a shutdown disconnects is expected, as it is after a crash.
    pub(in crate::room) const fn keeps_seats_in_stop(&self, has_turn: bool) -> bool {
        self.rules.rejoins && (self.rules.rejoins_after_stop || has_turn)
    }

    /// Lets the room end without waiting for its idle timeout. Returns `false` if it is in use.
    pub(in crate::room) fn evict(&mut self, now: Instant, is_empty: bool, deadline: Option<Instant>) -> bool {
        self.may_linger &= !self.has_ended();
        self.is_evicted = self.has_ended() || (is_empty && !self.awaits(deadline, now));
        self.is_evicted
    }

    /// The save schedule. A room without a successful call has none, because it must not be stored.
    pub(in crate::room) fn saves(&self) -> Option<&Saves> {
        self.saves.as_deref().filter(|_| self.is_used())
    }

    fn is_saving(&self) -> bool {
        self.saves().is_some_and(Saves::is_saving)
    }

    pub(in crate::room) fn is_unsaved(&self) -> bool {
        self.saves().is_some_and(Saves::is_unsaved)
    }

    /// Whether the room is strict and another room with its key may be running.
    pub(in crate::room) fn may_be_replaced(&self, is_cut_off: bool) -> bool {
        self.rules.is_strict && (is_cut_off || self.saves.as_deref().is_some_and(Saves::is_refused))
    }

    /// Whether the room has begun on this node, and still has its value.
    pub(in crate::room) fn is_active(&self) -> bool {
        self.has_begun && self.phase < Phase::Ended
    }

    /// Whether any call has succeeded, including before a move or load.
    pub(in crate::room) fn is_used(&self) -> bool {
        self.usage == Usage::Used
    }

    /// Whether a call has finished and the room isn't ending, so that it can be listed and moved.
    pub(in crate::room) const fn is_open(&self) -> bool {
        !matches!(self.usage, Usage::Uncalled) && !self.is_ending()
    }

    /// Whether the room accepts no more calls.
    pub(in crate::room) const fn is_ending(&self) -> bool {
        self.end.is_some()
    }

    /// Whether `Room::end` was called, and the room hasn't ended yet.
    pub(in crate::room) fn is_closing(&self) -> bool {
        self.end == Some(EndReason::Closed) && !self.has_ended()
    }

    pub(in crate::room) fn is_superseded(&self) -> bool {
        self.is_superseded
    }

    pub(in crate::room) const fn is_aborted(&self) -> bool {
        self.is_aborted
    }

    pub(in crate::room) const fn has_moved(&self) -> bool {
        self.has_moved
    }

    /// Whether the room has ended, even if it still keeps its key.
    pub(in crate::room) fn has_ended(&self) -> bool {
        self.is_gone() || self.finished_until.is_some()
    }

    pub(in crate::room) const fn finished_until(&self) -> Option<Instant> {
        self.finished_until
    }

    /// Until when a finished room handles the calls for its key on this node.
    pub(in crate::room) fn lingers_until(&self) -> Option<Instant> {
        self.finished_until.filter(|_| self.may_linger)
    }

    pub(in crate::room) fn is_gone(&self) -> bool {
        self.phase == Phase::Gone
    }
}

#[cfg(test)]
mod tests;
