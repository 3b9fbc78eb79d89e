//! A room's scheduled calls, ordered by due time.
//!
//! ```text
//! waiting ── due ──▶ sent ── layers, arguments ──▶ queued ── its handler starts ──▶ removed
//!    ▲                 └─ rejected: removed          │
//!    └──────────── the room has not run it ──────────┘
//! ```
//!
//! Invariant: a call stays in the schedule until its handler starts. A room is serialized only between
//! handlers, so it contains either the call or its effect.
//!
//! A timer is a call with a unique name, and can be canceled at any stage. A deadline is a timer that stays,
//! as `running`, until its handler succeeds. If it is rejected or its handler fails, it waits again. A turn
//! deadline can also be paused or suspended until its handler first starts; `turns.rs` decides when.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::packed::{PackedCall, PackedDeadline};
use super::turns::TurnClock;
use crate::room::limits::{
    BLACKOUT_GRACE, DEADLINE_RETRY_MAX, DEADLINE_RETRY_MIN, SCHEDULED_MAX, SCHEDULED_PAUSE,
};

#[derive(Debug, Default)]
pub(in crate::room) struct Schedule {
    calls: BTreeMap<CallId, (ScheduledCall, Stage)>,
    last: u64,
    /// Timers that were canceled in flight, kept until their sender reports an outcome.
    cancelled: Vec<CallId>,
    /// No call is sent before this time.
    paused_until: Option<Instant>,
    turn_clock: TurnClock,
    has_changed: bool,
    has_deadline_change: bool,
}

/// A call's position in the schedule: by due time, then by insertion order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::room) struct CallId(Instant, u64);

/// A call from a room to one of its own routes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::room) struct ScheduledCall {
    /// Set for a timer.
    pub(in crate::room) name: Option<String>,
    pub(in crate::room) route: String,
    pub(in crate::room) body: Bytes,
    /// Set for a deadline: how many attempts have failed.
    pub(in crate::room) failures: Option<u32>,
    /// Set for a turn deadline that hasn't expired: the delay with which it starts over after an outage.
    pub(in crate::room) turn: Option<Duration>,
}

impl ScheduledCall {
    pub(in crate::room) const fn is_deadline(&self) -> bool {
        self.failures.is_some()
    }
}

/// What happens to a call after it was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum Outcome {
    /// The room didn't run the call, so it stays scheduled.
    NotRun,
    /// The call is a deadline that failed, and is retried after this delay.
    Retried(Duration),
    Removed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Waiting,
    Sent,
    Queued,
    /// Only for deadlines.
    Running,
}

impl Schedule {
    /// Adds a call, replacing any timer with the same name. Returns `false` if the schedule is full.
    pub(in crate::room) fn add(&mut self, due: Instant, call: ScheduledCall) -> bool {
        if let Some(name) = &call.name {
            self.cancel(name);
        }
        if self.calls.len() >= SCHEDULED_MAX {
            return false;
        }
        self.last += 1;
        self.has_changed = true;
        self.has_deadline_change |= call.is_deadline();
        self.calls.insert(CallId(due, self.last), (call, Stage::Waiting));
        true
    }

    /// Removes a timer. Returns `false` if none has this name.
    pub(in crate::room) fn cancel(&mut self, name: &str) -> bool {
        self.remove_where(|_, call| call.name.as_deref() == Some(name))
    }

    fn remove_where(&mut self, is_meant: impl Fn(CallId, &ScheduledCall) -> bool) -> bool {
        let found = self.calls.iter().find(|(id, (call, _))| is_meant(**id, call));
        let Some((&id, &(_, stage))) = found else { return false };
        self.has_deadline_change |= self.calls.remove(&id).is_some_and(|(call, _)| call.is_deadline());
        if matches!(stage, Stage::Sent | Stage::Queued) {
            self.cancelled.push(id);
        }
        self.has_changed = true;
        true
    }

    /// Whether the call was canceled in flight. Call this once, when it has an outcome.
    pub(in crate::room) fn take_cancelled(&mut self, id: CallId) -> bool {
        let Some(at) = self.cancelled.iter().position(|other| *other == id) else { return false };
        self.cancelled.remove(at);
        true
    }

    /// When to send the next call.
    pub(in crate::room) fn due(&self) -> Option<Instant> {
        Some(self.next_to_send()?.0).max(self.paused_until)
    }

    fn next_to_send(&self) -> Option<CallId> {
        let mut waiting = self.calls.iter().filter(|(_, (_, stage))| *stage == Stage::Waiting);
        waiting.find(|(_, (call, _))| !self.is_suspended(call)).map(|(id, _)| *id)
    }

    /// When a timer is due, unless it is suspended.
    pub(in crate::room) fn due_of(&self, name: &str) -> Option<Instant> {
        let (due, call) = self.calls().find(|(_, call)| call.name.as_deref() == Some(name))?;
        if self.is_suspended(call) { None } else { Some(due) }
    }

    /// The name and [`due_of`](Self::due_of) of each timer.
    pub(in crate::room) fn timers(&self) -> impl Iterator<Item = (&str, Option<Instant>)> {
        self.calls().filter_map(|(due, call)| {
            Some((call.name.as_deref()?, if self.is_suspended(call) { None } else { Some(due) }))
        })
    }

    const fn is_suspended(&self, call: &ScheduledCall) -> bool {
        !matches!(self.turn_clock, TurnClock::Running) && call.turn.is_some()
    }

    pub(in crate::room) fn has_turn(&self) -> bool {
        self.calls().any(|(_, call)| call.turn.is_some())
    }

    /// How long the first turn deadline would wait if the turn clock ran from now on.
    pub(in crate::room) fn turn_time_left(&self, now: Instant) -> Option<Duration> {
        let turns = self.calls().filter(|(_, call)| call.turn.is_some());
        turns.map(|(due, call)| self.time_left(due, call, now)).min()
    }

    /// Stops or starts the turn deadlines. Each is scheduled anew, which cancels it if it is in flight.
    pub(in crate::room) fn set_turn_clock(&mut self, now: Instant, clock: TurnClock) {
        // Turns take their time from the stopped clock, both when it stops and when it starts again.
        if clock != TurnClock::Running {
            self.turn_clock = clock;
        }

        let turns = self.calls().filter(|(_, call)| call.turn.is_some());
        let turns: Vec<_> = turns.map(|(due, call)| (self.time_left(due, call, now), call.clone())).collect();
        for (time_left, call) in turns {
            if let Some(due) = now.checked_add(time_left) {
                self.add(due, call);
            }
        }
        self.turn_clock = clock;
    }

    /// How long a call would wait if the turn clock ran from now on.
    fn time_left(&self, due: Instant, call: &ScheduledCall, now: Instant) -> Duration {
        match (call.turn, self.turn_clock) {
            (None, _) | (_, TurnClock::Running) => due.saturating_duration_since(now),
            (Some(turn), TurnClock::Suspended) => turn,
            (Some(turn), TurnClock::Paused { since }) => {
                due.saturating_duration_since(since).max(BLACKOUT_GRACE).min(turn)
            }
        }
    }

    pub(in crate::room) fn calls(&self) -> impl Iterator<Item = (Instant, &ScheduledCall)> {
        self.calls.iter().map(|(CallId(due, _), (call, _))| (*due, call))
    }

    /// The earliest deadline's due time, which is in the past while it runs.
    pub(in crate::room) fn next_deadline(&self) -> Option<Instant> {
        self.calls().find(|(_, call)| call.is_deadline()).map(|(due, _)| due)
    }

    /// Packs the calls for another node or a store. `now_ms` is the wall-clock time.
    pub(in crate::room) fn pack(&self, now: Instant, now_ms: u64) -> Vec<PackedCall> {
        let pack = |(due, call): (Instant, &ScheduledCall)| PackedCall {
            name: call.name.clone(),
            wait: self.time_left(due, call, now),
            route: call.route.clone(),
            body: call.body.to_vec(),
            deadline: call.failures.map(|failures| PackedDeadline {
                failures,
                saved_at_ms: now_ms,
                turn: call.turn,
            }),
        };
        self.calls().map(pack).collect()
    }

    pub(in crate::room) fn unpack(&mut self, calls: &[PackedCall], now: Instant) {
        for PackedCall { name, wait, route, body, deadline } in calls {
            let name = name.clone();
            let route = route.clone();
            let body = body.clone().into();
            let failures = deadline.as_ref().map(|deadline| deadline.failures);
            let turn = deadline.as_ref().and_then(|deadline| deadline.turn);
            if let Some(due) = now.checked_add(*wait) {
                self.add(due, ScheduledCall { name, route, body, failures, turn });
            }
        }
        self.has_deadline_change = false;
    }

    /// Shortens all delays by `time`. Use it only right after `unpack`, when the calls' sequence numbers keep
    /// overdue calls in order.
    pub(in crate::room) fn advance(&mut self, time: Duration, now: Instant) {
        let earlier = |due: Instant| now + due.saturating_duration_since(now).saturating_sub(time);
        let calls = std::mem::take(&mut self.calls).into_iter();
        self.calls = calls.map(|(CallId(due, number), call)| (CallId(earlier(due), number), call)).collect();
    }

    /// Returns the next due call, and marks it as sent.
    pub(in crate::room) fn send(&mut self, now: Instant) -> Option<(CallId, ScheduledCall)> {
        if self.due()? > now {
            return None;
        }
        let id = self.next_to_send()?;
        let (call, stage) = self.calls.get_mut(&id)?;
        *stage = Stage::Sent;
        Some((id, call.clone()))
    }

    /// Records that a call is entering the room's mailbox.
    pub(in crate::room) fn queue(&mut self, id: CallId) {
        if let Some((_, stage)) = self.calls.get_mut(&id) {
            *stage = Stage::Queued;
        }
    }

    /// Records that a call's handler starts. Returns `false` if it must not: it already ran, or was canceled.
    pub(in crate::room) fn start(&mut self, id: CallId) -> bool {
        self.has_changed = true;
        match self.calls.get_mut(&id) {
            Some((call, stage)) if call.is_deadline() => {
                // At any other stage, the sender has given up and wouldn't record a failure.
                let may_start = *stage == Stage::Queued;
                if may_start {
                    *stage = Stage::Running;
                    call.turn = None;
                }
                may_start
            }
            Some(_) | None => self.calls.remove(&id).is_some(),
        }
    }

    /// Removes a deadline whose handler succeeded. It matches by sequence number, because the sender may have
    /// timed out and rescheduled the deadline.
    pub(in crate::room) fn succeed(&mut self, id: CallId) {
        self.remove_where(|other, _| other.1 == id.1);
    }

    /// Records the result of a sent call, and reschedules it if necessary.
    pub(in crate::room) fn finish(&mut self, id: CallId, is_ok: bool, now: Instant) -> Outcome {
        let Some((mut call, stage)) = self.calls.remove(&id) else { return Outcome::Removed };
        if stage == Stage::Queued {
            self.calls.insert(id, (call, Stage::Waiting));
            self.paused_until = Some(now + SCHEDULED_PAUSE);
            return Outcome::NotRun;
        }

        self.has_changed = true;
        self.has_deadline_change |= call.is_deadline();
        if is_ok {
            return Outcome::Removed;
        }
        let Some(failures) = call.failures else { return Outcome::Removed };

        let pause = DEADLINE_RETRY_MIN.saturating_mul(2_u32.saturating_pow(failures)).min(DEADLINE_RETRY_MAX);
        call.failures = Some(failures.saturating_add(1));
        self.calls.insert(CallId(now + pause, id.1), (call, Stage::Waiting));
        Outcome::Retried(pause)
    }

    /// Whether a call is in the schedule, and its handler has not started.
    pub(in crate::room) fn is_pending(&self, id: CallId) -> bool {
        self.calls.get(&id).is_some_and(|(_, stage)| *stage != Stage::Running)
    }

    /// Whether a deadline was set, postponed or removed since the last check.
    pub(in crate::room) fn take_deadline_change(&mut self) -> bool {
        std::mem::take(&mut self.has_deadline_change)
    }

    /// Whether calls were added or removed since the last check.
    pub(in crate::room) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }
}

#[cfg(test)]
mod tests;
