//! Connects a room to its `Life`: reports events, collects the facts for each poll, and wakes the task.

use std::time::Duration;

use tokio::time::Instant;

use super::{Locked, Room};
use crate::error::Result;
use crate::room::state::EndReason;
use crate::room::state::life::{self, Effect, Facts};

impl Room {
    /// Asks `Life` what the room's task does next.
    pub(in crate::room) fn poll(&self, has_calls: bool) -> Effect {
        let is_cut_off = self.is_cut_off();
        let mut locked = self.lock();
        let now = Instant::now();
        let Locked { life, state, schedule, moving, save_waiters, .. } = &mut *locked;

        // Another task may have changed the schedule through a `Room` clone.
        if life.is_active() && schedule.take_change() {
            life.handle(now, life::Event::Changed);
        }

        // A crash would lose a new deadline, and a stale wake time would wake the room every few seconds.
        let has_deadline_changed = life.is_active() && schedule.take_deadline_change();
        let facts = Facts {
            seats: state.occupancy(now),
            has_calls,
            is_cut_off,
            wants_move: moving.as_ref().is_some_and(|moving| moving.on_stopped.is_some()),
            wants_save: has_deadline_changed || save_waiters.0.is_some(),
            next_scheduled: schedule.due(),
            next_deadline: schedule.next_deadline(),
            has_turn: schedule.has_turn(),
            is_external: self.0.table.options.is_external,
        };
        let effect = life.poll(now, &facts);

        // A room that is still opening doesn't have its members yet.
        if matches!(effect, Effect::Serve { .. } | Effect::StopForMove) || life.is_ending() {
            self.update_entry(locked);
        }
        effect
    }

    /// Reports an event from the room's own task, which polls next.
    pub(in crate::room) fn record(&self, event: life::Event) {
        self.lock().life.handle(Instant::now(), event);
    }

    /// Reports an event from any thread, and wakes the room's task.
    pub(in crate::room) fn notify(&self, event: life::Event) {
        self.record(event);
        self.wake();
    }

    /// Waits for the next `wake`. Only the room's task may call this.
    pub(in crate::room) async fn changed(&self) {
        self.0.changes.notified().await;
    }

    /// Wakes the room's task from `changed`.
    pub(in crate::room) fn wake(&self) {
        self.0.changes.notify_one();
    }

    /// Reports whether the room has opened. Only the first report counts.
    pub(in crate::room) fn report_opened(&self, result: Result<()>) {
        let on_opened = self.lock().on_opened.take();
        if let Some(on_opened) = on_opened {
            on_opened(result);
        }
    }

    /// Reports the room's first call to the cluster.
    pub(in crate::room) fn report_first_call(&self) {
        if let Some(cluster) = self.cluster() {
            cluster.handle_called(&self.id());
        }
    }

    /// Records the end of a call, and returns how long it occupied the room.
    pub(in crate::room) fn finish_call(&self, is_ok: bool, began: Instant) -> Duration {
        let now = Instant::now();
        let mut locked = self.lock();
        let was_unsaved = locked.life.is_unsaved();
        locked.state.finish_call();
        locked.life.handle(now, life::Event::Called { is_ok });

        // If the call has borrowed the room, the task doesn't know yet that a save will be due.
        if !was_unsaved && locked.life.is_unsaved() {
            self.wake();
        }
        drop(locked);

        let time = now - began;
        self.0.table.finished_call(time);
        time
    }

    /// Asks the room to end. Returns `false` if it is in use.
    pub(in crate::room) fn evict(&self) -> bool {
        let Locked { life, state, schedule, .. } = &mut *self.lock();
        self.wake();
        life.evict(Instant::now(), state.is_empty(), schedule.next_deadline())
    }

    /// Ends the room, because a newer one has its key.
    pub(crate) fn supersede(&self) {
        self.notify(life::Event::End(EndReason::Superseded));
    }

    /// Resumes a paused strict room.
    pub(crate) fn resume(&self) {
        self.notify(life::Event::Resumed);
    }

    /// Records that the room has ended, and releases its key.
    pub(in crate::room) fn release_key(&self) {
        // Close the empty group, so that a surviving clone can't add members.
        self.0.group.close().ok();
        self.0.table.remove(self);
        if let Some(cluster) = self.cluster() {
            cluster.handle_ended(&self.id());
        }

        self.record(life::Event::Gone);
        self.take_save_waiters().confirm(false);
        self.0.over.notify_waiters();
    }

    /// Waits until the key is free for another room, or the room lingers.
    pub(in crate::room) async fn wait_until_over(&self) {
        loop {
            let over = self.0.over.notified();
            let is_over = self.lock().life.is_gone();
            if is_over || self.is_lingering() {
                return;
            }
            over.await;
        }
    }

    /// Whether the room has begun, a call has succeeded, and neither the end nor a `#[left]` is pending.
    pub(in crate::room) fn is_settled(&self) -> bool {
        let Locked { life, state, .. } = &*self.lock();
        life.is_active() && life.is_used() && !life.is_ending() && !state.has_leavers()
    }

    pub(in crate::room) fn is_active(&self) -> bool {
        self.lock().life.is_active()
    }

    pub(in crate::room) fn is_unsaved(&self) -> bool {
        self.lock().life.is_unsaved()
    }

    pub(in crate::room) fn is_opening(&self) -> bool {
        self.lock().life.is_opening()
    }

    pub(in crate::room) fn is_used(&self) -> bool {
        self.lock().life.is_used()
    }

    pub(in crate::room) fn is_aborted(&self) -> bool {
        self.lock().life.is_aborted()
    }

    pub(in crate::room) fn is_closing(&self) -> bool {
        self.lock().life.is_closing()
    }

    pub(in crate::room) fn is_ending(&self) -> bool {
        self.lock().life.is_ending()
    }
}
