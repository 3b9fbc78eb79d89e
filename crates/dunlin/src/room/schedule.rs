//! Calls that a room has scheduled, by their time.
//!
//! ```text
//! waiting ── due ──▶ sent ── layers, arguments ──▶ queued ── its handler starts ──▶ removed
//!    ▲                 └─ refused: removed           │
//!    └──────────── the room has not run it ──────────┘
//! ```
//!
//! Invariant: a call is in the schedule until its handler starts. A room is written only between handlers, so it has either the call or its effect.
//! A call with a name is a timer. It can be cancelled in each stage, and no other call has its name.

use std::collections::BTreeMap;

use bytes::Bytes;
use tokio::time::Instant;

use super::limits::{SCHEDULED_MAX, SCHEDULED_PAUSE};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    calls: BTreeMap<CallId, (ScheduledCall, Stage)>,
    last: u64,
    /// Timers that were cancelled on their way to the handler, until they have an outcome.
    cancelled: Vec<CallId>,
    /// No call is sent before this time.
    paused_until: Option<Instant>,
    has_changed: bool,
}

/// The place of a call in its schedule: by due time, and then in the order in which calls were added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallId(Instant, u64);

/// A call of a room to one of its own routes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ScheduledCall {
    /// Set for a timer.
    pub(super) name: Option<String>,
    pub(super) route: String,
    pub(super) body: Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Waiting,
    Sent,
    Queued,
}

impl Schedule {
    /// Adds a call, in the place of the timer with its name. `false`: the limit is reached.
    pub(super) fn add(&mut self, due: Instant, call: ScheduledCall) -> bool {
        if let Some(name) = &call.name {
            self.cancel(name);
        }
        if self.calls.len() >= SCHEDULED_MAX {
            return false;
        }
        (self.last, self.has_changed) = (self.last + 1, true);
        self.calls.insert(CallId(due, self.last), (call, Stage::Waiting));
        true
    }

    /// Removes a timer. `false`: no timer has this name.
    pub(super) fn cancel(&mut self, name: &str) -> bool {
        let found = self.calls.iter().find(|(_, (call, _))| call.name.as_deref() == Some(name));
        let Some((&id, &(_, stage))) = found else { return false };
        self.calls.remove(&id);
        self.cancelled.extend((stage != Stage::Waiting).then_some(id));
        self.has_changed = true;
        true
    }

    /// Whether a call that has an outcome now was cancelled on its way.
    pub(super) fn take_cancelled(&mut self, id: CallId) -> bool {
        self.cancelled.iter().position(|other| *other == id).map(|at| self.cancelled.remove(at)).is_some()
    }

    /// Time at which the next call is to be sent.
    pub(super) fn due(&self) -> Option<Instant> {
        let (CallId(due, _), _) = self.calls.iter().find(|(_, (_, stage))| *stage == Stage::Waiting)?;
        Some(*due).max(self.paused_until)
    }

    /// All calls with their times, in order.
    pub(super) fn calls(&self) -> impl Iterator<Item = (Instant, &ScheduledCall)> {
        self.calls.iter().map(|(CallId(due, _), (call, _))| (*due, call))
    }

    /// A call that is to be sent now.
    pub(super) fn send(&mut self, now: Instant) -> Option<(CallId, ScheduledCall)> {
        self.due().filter(|due| *due <= now)?;
        let (id, (call, stage)) = self.calls.iter_mut().find(|(_, (_, stage))| *stage == Stage::Waiting)?;
        *stage = Stage::Sent;
        Some((*id, call.clone()))
    }

    /// A call goes to the mailbox of the room.
    pub(super) fn queue(&mut self, id: CallId) {
        if let Some((_, stage)) = self.calls.get_mut(&id) {
            *stage = Stage::Queued;
        }
    }

    /// The handler of a call starts. `false`: it must not, because it has run before or was cancelled.
    pub(super) fn start(&mut self, id: CallId) -> bool {
        self.has_changed = true;
        self.calls.remove(&id).is_some()
    }

    /// A call that was sent has an outcome. Returns whether it stays, because the room has not run it.
    pub(super) fn finish(&mut self, id: CallId, now: Instant) -> bool {
        match self.calls.get_mut(&id) {
            Some((_, stage @ Stage::Queued)) => {
                (*stage, self.paused_until) = (Stage::Waiting, Some(now + SCHEDULED_PAUSE));
                true
            }
            Some(_) => {
                self.calls.remove(&id);
                self.has_changed = true;
                false
            }
            None => false,
        }
    }

    /// Whether a call is in the schedule.
    pub(super) fn contains(&self, id: CallId) -> bool {
        self.calls.contains_key(&id)
    }

    /// Whether calls were added or removed since this was called last.
    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }
}
