//! [`Life::poll`]: decides the room's next effect, with one function for each phase.

use std::mem::take;
use std::time::Duration;

use tokio::time::Instant;

use super::{Content, Effect, Facts, Life, Pause, Phase, Step, Usage};
use crate::room::limits::{CUT_OFF_WAIT, FIRST_CALL_TIME, IDLE_MAX, LAST_SAVE_PATIENCE};
use crate::room::state::EndReason;
use crate::room::state::saves::Saves;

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

impl Life {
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
                    effect: if facts.is_external { Some(Effect::Drain) } else { None },
                },
                Phase::Running if facts.is_cut_off => {
                    Transition::to(Phase::Paused(Pause::Queuing { until: now + CUT_OFF_WAIT }))
                }
                Phase::Running => Transition { next: Phase::Running, effect: self.run(now, facts) },
                Phase::Paused(pause) => self.await_lease(pause, now, facts),
                Phase::Moving { until, .. } => self.prepare_move(until, now, facts),
                Phase::Ending(step) => self.wind_down(step, now, facts),
                Phase::Ended => self.drop_value(now),
                Phase::Finished => self.linger(now, facts),
                // Release last, so that another server can't load the room before its final write.
                Phase::Releasing => return Effect::Exit { releases: !self.has_moved() },
                Phase::Gone => unreachable!("a room that is gone has no task"),
            };
            self.enter(next);
            if let Some(effect) = effect {
                return effect;
            }
        }
    }

    /// The work that precedes every call, move and end. `#[left]` is part of it, because it frees seats.
    fn upkeep(&mut self, now: Instant, facts: &Facts) -> Option<Effect> {
        if self.is_aborted || self.skips_hooks() {
            None
        } else if take(&mut self.pending.must_check_store) {
            Some(Effect::CheckStore)
        } else if facts.seats.expected_until.is_some_and(|until| until <= now) {
            Some(Effect::DropOverdue)
        } else if facts.seats.has_leavers && !self.may_be_replaced(facts.is_cut_off) {
            Some(Effect::RunLeft)
        } else {
            None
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
        if is_idle && !(self.rules.outlives_members && self.is_unsaved()) {
            self.end(if self.usage == Usage::Rejected { EndReason::Rejected } else { EndReason::Idle });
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
            return Some(Effect::StopForMove);
        }

        let times = [
            save_due,
            idle_until,
            if self.has_begun { facts.next_scheduled } else { None },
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
            return self.keep_phase(Effect::DeclineMove);
        }

        match pause {
            Pause::Queuing { until } if now < until => self.keep_phase(Effect::Wait(until)),
            Pause::Queuing { .. } => {
                Transition::to(Phase::Paused(Pause::Rejecting)).with(Effect::RejectCalls { is_first: true })
            }
            Pause::Rejecting => self.keep_phase(Effect::RejectCalls { is_first: false }),
        }
    }

    /// Ends with `Effect::Carry`, after which the room keeps running unless `Event::Moved` is reported.
    fn prepare_move(&mut self, until: Instant, now: Instant, facts: &Facts) -> Transition {
        // A late save from this node must not land after the next node has removed the room.
        if self.is_saving() && now < until {
            return self.keep_phase(Effect::Wait(until));
        }

        let may_save =
            matches!(self.phase, Phase::Moving { may_save: true, .. }) && now < until && !self.is_ending();
        let due = match self.saves() {
            Some(saves) if may_save && saves.is_requested => saves.due(true, now),
            _ => None,
        };
        if self.begin_save(due, now) {
            return Transition::to(Phase::Moving { until, may_save: false }).with(Effect::Save);
        }

        if let Some(effect) = self.upkeep(now, facts) {
            return self.keep_phase(effect);
        }

        // A room that was closed or superseded in the meantime would come back to life on the next node.
        let may_move = self.has_begun
            && !self.is_superseded()
            && !self.is_aborted
            && self.end != Some(EndReason::Closed);
        let content = if may_move { Content::Value } else { Content::Nothing };
        Transition::to(Phase::Running).with(Effect::Carry(content))
    }

    fn wind_down(&mut self, step: Step, now: Instant, facts: &Facts) -> Transition {
        use EndReason::{Aborted, Closed, Idle, Stopped, Superseded};
        let why = self.end.expect("`enter` has checked that the room has a reason to end");
        let lingers = self.rules.lingers && why == Closed && self.is_used();
        let is_final = why == Closed || (why == Idle && self.is_used() && !self.rules.outlives_members);
        let go_to = |step| Transition::to(Phase::Ending(step));

        match step {
            Step::Prepare => match self.upkeep(now, facts) {
                Some(effect) => self.keep_phase(effect),
                None if why == Stopped => go_to(Step::Dismiss).with(Effect::BeforeShutdown),
                None if why == Closed && self.has_witnesses(facts) => {
                    go_to(Step::Commit { until: now + LAST_SAVE_PATIENCE })
                }
                None => go_to(Step::Dismiss),
            },
            Step::Dismiss => {
                let keeps_seats = why == Stopped && self.saves().is_some() && self.rules.rejoins;
                go_to(Step::Leave).with(Effect::Dismiss { why, lingers, keeps_seats })
            }

            // A `#[left]` hook that aborts the room during a shutdown also costs it the last save.
            Step::Leave | Step::Save { .. } | Step::Shutdown if self.is_aborted => match why {
                Aborted | Stopped => go_to(Step::Done).with(Effect::ReportAbort),
                _ => go_to(Step::Done),
            },
            Step::Leave if self.skips_hooks() => go_to(Step::Done),
            Step::Leave if why == Superseded && self.may_be_replaced(facts.is_cut_off) => go_to(Step::Done),
            Step::Leave if facts.seats.has_leavers => self.keep_phase(Effect::RunLeft),
            Step::Leave if is_final || why == Superseded => go_to(Step::Shutdown),
            // Save after `#[left]`, to include its changes.
            Step::Leave => {
                self.take_outside_change();
                go_to(Step::Save { until: now + LAST_SAVE_PATIENCE })
            }

            Step::Commit { until } | Step::Save { until } | Step::Close { until }
                if self.is_saving() && now < until =>
            {
                self.keep_phase(Effect::Wait(until))
            }
            Step::Commit { .. } => go_to(Step::Dismiss).with(Effect::Commit),
            Step::Save { .. } => match self.saves() {
                // A room's expiry counts from its end, so such a room is saved even if it is unchanged.
                Some(saves) if saves.is_stored() && !self.rules.expires => go_to(Step::Done),
                Some(_) => go_to(Step::Shutdown).with(Effect::Write(Content::Value)),
                None => go_to(Step::Shutdown),
            },

            // The last save has failed, so the seats that it should have kept end with the room.
            Step::Shutdown if facts.seats.expected_until.is_some() => self.keep_phase(Effect::DropExpected),
            Step::Shutdown if facts.seats.has_leavers => self.keep_phase(Effect::RunLeft),
            Step::Shutdown => go_to(Step::AfterShutdown).with(Effect::Shutdown(why)),

            // Record the end only now, so that a crash during `#[shutdown]` doesn't lose the room.
            Step::AfterShutdown if is_final => go_to(Step::Close { until: now + LAST_SAVE_PATIENCE }),
            Step::AfterShutdown => go_to(Step::Done),
            Step::Close { .. } if lingers => go_to(Step::Done).with(Effect::Finish),
            Step::Close { .. } => Transition { next: Phase::Ending(Step::Done), effect: self.removal() },
            Step::Done => Transition::to(Phase::Ended).with(Effect::CountEnd(why)),
        }
    }

    /// Whether anyone would learn a result that the store could later contradict.
    fn has_witnesses(&self, facts: &Facts) -> bool {
        facts.seats.is_occupied && self.saves().is_some() && !self.rules.is_built_in
    }

    fn drop_value(&mut self, now: Instant) -> Transition {
        // Even a finished room that was just loaded is saved, to set its wake time.
        self.with_saves(|saves| saves.restart(now));

        let next = if self.finished_until.is_some() { Phase::Finished } else { Phase::Releasing };
        Transition::to(next).with(Effect::DropValue)
    }

    fn linger(&mut self, now: Instant, facts: &Facts) -> Transition {
        let until = self.finished_until.expect("only a finished room lingers");
        if until <= now {
            return Transition { next: Phase::Releasing, effect: self.removal() };
        }

        // The final state replaces the last save, so that a crash can't revive the room. A room that must
        // release its key makes its last attempt right away.
        let due = self.saves().and_then(|saves| saves.due(true, now));
        let attempt_at = if self.may_linger() { due } else { due.and(Some(now)) };

        if self.begin_save(attempt_at, now) {
            self.keep_phase(Effect::Write(Content::FinalState))
        } else if !self.may_linger() {
            Transition::to(Phase::Releasing)
        } else if facts.wants_move {
            self.keep_phase(Effect::Carry(Content::FinalState))
        } else {
            self.keep_phase(Effect::Wait(due.map_or(until, |due| due.min(until))))
        }
    }

    const fn keep_phase(&self, effect: Effect) -> Transition {
        Transition::to(self.phase).with(effect)
    }

    /// Passes a pending `Event::ChangedOutside` on to the saves, and returns whether there was one.
    fn take_outside_change(&mut self) -> bool {
        let has_changed = take(&mut self.pending.has_changed_outside);
        if has_changed {
            self.with_saves(Saves::handle_change);
        }
        has_changed
    }

    fn removal(&self) -> Option<Effect> {
        if self.saves.is_some() { Some(Effect::Write(Content::Nothing)) } else { None }
    }

    /// Starts a save and returns `true` if `due` has passed.
    fn begin_save(&mut self, due: Option<Instant>, now: Instant) -> bool {
        let is_due = due.is_some_and(|due| due <= now);
        if is_due {
            self.with_saves(|saves| saves.begin(now));
        }
        is_due
    }

    fn is_saving(&self) -> bool {
        self.saves().is_some_and(Saves::is_saving)
    }
}
