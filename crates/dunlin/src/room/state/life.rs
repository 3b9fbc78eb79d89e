//! [`Life`]: the state machine that decides a room's life on one node. `crates/dunlin/docs/rooms.md` has its
//! diagram.
//!
//! Any thread reports [`Event`]s. Only the room's task (`actor/mod.rs`) polls, and it completes each
//! [`Effect`] before it polls again. Knows nothing of sessions, stores, tasks or clocks. Read next:
//! `life/interface.rs` lists the events and effects, and `life/poll.rs` decides the next effect.
//!
//! Invariants: no hook runs after the end; `#[left]` runs once for each member, unless its seat is stored or
//! the room is aborted or superseded; no confirmed save is undone; an unused room doesn't stay forever; each
//! member learns how its room ended.

mod interface;
mod poll;

use std::time::Duration;

use tokio::time::Instant;

pub(in crate::room) use self::interface::{Beginning, Content, Effect, Event, Facts, Rules};
use super::EndReason;
use super::saves::{Saved, Saves};
use super::turns::Turns;
use crate::room::limits::DEADLINE_NEAR;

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
    Finished,
    /// The task exits next, and releases the store's hold unless the room has moved.
    Releasing,
    /// The task is gone, and the key is free.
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
    Commit { until: Instant },
    Dismiss,
    Leave,
    Save { until: Instant },
    Shutdown,
    AfterShutdown,
    Close { until: Instant },
    Done,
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

/// The room's claim on its key. It only ever weakens, in this order, even if the room is already ending.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum KeyClaim {
    /// A finished room may linger with its key.
    Kept,
    /// The room must release its key on this node, even if it is finished.
    Yielded,
    /// A newer room has the key.
    Superseded,
    /// That newer room continues this one on another node.
    Moved,
}

/// Work that events have requested from a later poll.
#[derive(Debug, Clone, Default, Hash)]
struct Pending {
    /// Set by [`Event::Resumed`], because another room may have taken the key during the pause.
    must_check_store: bool,
    /// Whether the saves and rounds have yet to learn of an [`Event::ChangedOutside`].
    has_changed_outside: bool,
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
    /// The idle timeout, which counts from `idle_since`.
    pub(in crate::room) idle: Duration,
    idle_since: Instant,
    /// Whether the room ends as soon as it is unused, unless a call comes first.
    is_evicted: bool,
    pending: Pending,
    end: Option<EndReason>,
    claim: KeyClaim,
    /// Whether the value must not be used again, even if the room was already ending for another reason.
    is_aborted: bool,
    finished_until: Option<Instant>,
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
            pending: Pending::default(),
            end: None,
            claim: KeyClaim::Kept,
            is_aborted: false,
            finished_until: None,
        }
    }

    pub(in crate::room) fn handle(&mut self, now: Instant, event: Event) {
        match event {
            Event::Restored => {
                self.usage = Usage::Used;
                self.idle_since = now;
            }
            Event::WasStored => self.rules.outlives_members = true,
            Event::Loaded(beginning, saves) => {
                self.saves = saves;
                self.enter(if self.has_ended() { Phase::Ended } else { Phase::Opening(beginning) });
            }
            Event::Opened => self.enter(Phase::Running),
            Event::NotOpened { is_initialized } => {
                self.end = Some(EndReason::Rejected);
                self.enter(if is_initialized { Phase::Ending(Step::Dismiss) } else { Phase::Ended });
            }
            Event::Began => self.has_begun = true,
            Event::Called { is_ok } => {
                self.usage = if is_ok || self.is_used() { Usage::Used } else { Usage::Rejected };
                self.is_evicted = false;
                self.idle_since = now;
                self.with_saves(Saves::handle_call);
            }
            Event::Rejected if self.is_used() => {}
            Event::Rejected => self.usage = Usage::Rejected,
            Event::Changed => self.with_saves(Saves::handle_change),
            Event::ChangedOutside => self.pending.has_changed_outside = true,
            Event::Left => {
                self.idle_since = now;
                self.with_saves(Saves::handle_change);
            }
            Event::UserLeft => self.with_saves(|saves| saves.hasten(now)),
            Event::Outage => self.turns.handle_outage(),
            Event::GatesChecked { are_reachable } => self.turns.handle_gates(are_reachable),
            Event::PlayersCounted(attendance) => self.turns.handle_attendance(now, attendance),
            Event::Resumed => self.pending.must_check_store = self.rules.is_strict,
            Event::Serialized(len) => {
                // The interval of a room with `saved` is its author's choice.
                let may_postpone = !self.rules.outlives_members;
                self.with_saves(|saves| saves.rest(len, may_postpone, now));
            }
            Event::SaveSkipped => self.with_saves(Saves::skip),
            Event::Saved(result) => self.handle_saved(now, result),
            Event::Committed(result) => self.handle_committed(now, result),
            Event::Written(result) => self.handle_written(now, result),
            Event::StoreReset => self.with_saves(|saves| saves.handle_loss(now)),
            Event::StoppedForMove { until } => self.enter(Phase::Moving { until, may_save: true }),
            Event::Moved => {
                self.end(EndReason::Superseded);
                self.claim = KeyClaim::Moved;
                self.enter(if self.has_ended() { Phase::Releasing } else { Phase::Ended });
            }
            Event::End(why) => self.end(why),
            Event::Finished { until } => {
                self.end(EndReason::Closed);
                self.finished_until = Some(until);
            }
            Event::KeyWanted => self.finished_until = self.finished_until.map(|until| until.min(now)),
            Event::Gone => self.enter(Phase::Gone),
        }
    }

    fn handle_saved(&mut self, now: Instant, result: Saved) {
        self.with_saves(|saves| saves.handle_result(result, now));
        if result == Saved::Rejected {
            self.end(EndReason::Superseded);
        }
    }

    fn handle_committed(&mut self, now: Instant, result: Saved) {
        self.handle_saved(now, result);
        // The members continue in the newer room, so this one's result doesn't count.
        if result == Saved::Rejected {
            self.end = Some(EndReason::Superseded);
        }
    }

    fn handle_written(&mut self, now: Instant, result: Saved) {
        self.handle_saved(now, result);
        self.enter(match self.phase {
            // A room that stays stored skips `#[shutdown]`.
            Phase::Ending(_) if result == Saved::Ok => Phase::Ending(Step::Done),
            Phase::Finished if !self.may_linger() => Phase::Releasing,
            phase => phase,
        });
    }

    fn enter(&mut self, next: Phase) {
        use Phase::{Ended, Ending, Finished, Gone, Loading, Moving, Opening, Paused, Releasing, Running};
        let is_allowed = match (self.phase, next) {
            (Loading, Opening(_)) | (Opening(_) | Paused(_) | Moving { .. }, Running) | (_, Gone) => true,
            (Running | Moving { .. }, Moving { .. }) | (Ended, Finished) => true,
            (Ended | Finished, Releasing) => true,
            (Running | Paused(_), Paused(_)) => self.rules.is_strict,
            (Opening(_) | Running, Ending(_)) | (Loading | Opening(_) | Ending(Step::Done), Ended) => {
                self.is_ending()
            }
            (Running, Ended) => self.has_moved(),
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
        let overrides = match why {
            EndReason::Closed => {
                self.end == Some(EndReason::Stopped) && self.phase <= Phase::Ending(Step::Prepare)
            }
            EndReason::Aborted => self.phase <= Phase::Ending(Step::Dismiss),
            _ => false,
        };

        if self.end.is_none() || overrides {
            self.end = Some(why);
        }

        let claim = match why {
            EndReason::Closed => KeyClaim::Kept,
            EndReason::Superseded => KeyClaim::Superseded,
            _ => KeyClaim::Yielded,
        };
        self.claim = self.claim.max(claim);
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

    /// Lets the room end without waiting for its idle timeout. Returns `false` if it is in use.
    pub(in crate::room) fn evict(&mut self, now: Instant, is_empty: bool, deadline: Option<Instant>) -> bool {
        if self.has_ended() {
            self.claim = self.claim.max(KeyClaim::Yielded);
        }

        self.is_evicted = self.has_ended() || (is_empty && !self.awaits(deadline, now));
        self.is_evicted
    }

    /// The save schedule. A room without a successful call has none, because it must not be stored.
    pub(in crate::room) fn saves(&self) -> Option<&Saves> {
        if self.is_used() { self.saves.as_deref() } else { None }
    }

    pub(in crate::room) const fn outlives_members(&self) -> bool {
        self.rules.outlives_members
    }

    /// Whether the running save is needless if the room is just as it was at the last one, as after ticks
    /// that changed nothing. A room with `saved` keeps its clock and its expiry within its author's interval.
    pub(in crate::room) fn is_save_optional(&self) -> bool {
        !self.rules.outlives_members
            && !self.rules.expires
            && self.saves().is_some_and(|saves| saves.is_optional)
    }

    pub(in crate::room) fn is_unsaved(&self) -> bool {
        self.saves().is_some_and(Saves::is_unsaved)
    }

    /// Whether the room is strict and another room with its key may be running.
    pub(in crate::room) fn may_be_replaced(&self, is_cut_off: bool) -> bool {
        self.rules.is_strict && (is_cut_off || self.saves.as_deref().is_some_and(Saves::is_rejected))
    }

    /// Whether the room ends without its hooks, because they would act on a state that its successor has left
    /// behind.
    fn skips_hooks(&self) -> bool {
        self.end == Some(EndReason::Superseded) && !self.rules.is_built_in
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

    /// Whether the room is loading, or has yet to finish its first call.
    pub(in crate::room) const fn is_opening(&self) -> bool {
        matches!(self.usage, Usage::Uncalled) && !self.is_ending()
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
        self.claim >= KeyClaim::Superseded
    }

    fn may_linger(&self) -> bool {
        self.claim == KeyClaim::Kept
    }

    pub(in crate::room) const fn is_aborted(&self) -> bool {
        self.is_aborted
    }

    pub(in crate::room) const fn has_moved(&self) -> bool {
        matches!(self.claim, KeyClaim::Moved)
    }

    /// Whether the room is gone, or is finished but still keeps its key. `Phase::Ended` alone is neither.
    pub(in crate::room) fn has_ended(&self) -> bool {
        self.is_gone() || self.finished_until.is_some()
    }

    pub(in crate::room) const fn finished_until(&self) -> Option<Instant> {
        self.finished_until
    }

    /// Until when a finished room handles the calls for its key on this node.
    pub(in crate::room) fn lingers_until(&self) -> Option<Instant> {
        if self.may_linger() { self.finished_until } else { None }
    }

    pub(in crate::room) fn is_gone(&self) -> bool {
        self.phase == Phase::Gone
    }
}

#[cfg(test)]
mod tests;
