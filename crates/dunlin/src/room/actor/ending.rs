//! Ends a room: dismisses its members, runs its last hooks, and drops its value. `Life` decides the order.

use tokio::time::timeout;

use super::draining::Drain;
use super::{Actor, SUPERSEDED, log_hook};
use crate::error::{Error, Result};
use crate::room::limits::SHUTDOWN_TIME;
use crate::room::state::EndReason;
use crate::room::state::life::Event;
use crate::room::sync::Syncer;
use crate::service::{AnyValue, Stage, contain, is_application_name};

impl Actor {
    pub(super) async fn before_shutdown(&mut self) {
        self.drain_for_shutdown().await;
        self.send_farewells().await;
        let outcome = self.run_hooks(Stage::BeforeShutdown).await;
        if self.mounted.hooks.of(Stage::BeforeShutdown).next().is_some()
            && is_application_name(&self.mounted.table.name)
        {
            self.instance.room.record(Event::Changed);
        }
        self.report_last_hook(EndReason::Stopped, outcome);
    }

    /// Sends the members their final state and the reason for the end, and removes them.
    pub(super) async fn dismiss(&mut self, why: EndReason, lingers: bool, keeps_seats: bool) {
        if why == EndReason::Superseded && self.instance.room.is_used() {
            self.parts.report_lost_room(&self.instance.room, SUPERSEDED);
        }

        let room = &self.instance.room;
        let would_be_saved = room.table().options.survival.save_interval().is_some() && !room.is_built_in();
        if why == EndReason::Stopped && would_be_saved && !room.is_saved() && room.count() > 0 {
            room.table().log_unstored(room);
        }

        self.return_calls();
        self.send_farewells().await;

        // Send and capture the final state while the members are present and `#[left]` hasn't changed it.
        // That of a superseded room is outdated, and its time would count as undone.
        if !matches!(why, EndReason::Aborted | EndReason::Superseded) {
            self.instance.room.begin_sync_audit();
            self.drain(Drain::Parts(&[])).await;
            self.with_syncer(Syncer::finish);
        }

        self.finished = if lingers { self.final_state() } else { None };
        // No later load will run `#[left]` for the stored members of a room that closes before any call.
        if why == EndReason::Closed {
            self.instance.room.expel_stragglers();
        }

        self.instance.room.dismiss(why, keeps_seats);
        // Another thread may have removed a session since the final round.
        self.send_farewells().await;
    }

    /// Hands all queued calls back to their callers, which look up the room again.
    fn return_calls(&mut self) {
        for job in self.jobs.close() {
            // A re-entering member's client may be waiting for a snapshot, so its final push must be one.
            if let Some(session) = job.entering() {
                self.instance.room.handle_return(session);
            }
            job.reject(None);
        }
    }

    pub(super) async fn shut_down(&mut self, why: EndReason) {
        self.instance.room.report_dropped_timers(why);
        let outcome = timeout(SHUTDOWN_TIME, self.run_hooks(Stage::Shutdown)).await;
        self.report_last_hook(why, outcome.unwrap_or_else(|_| Err(Error::timeout("the hook timed out"))));
    }

    /// Drops everything that a finished room doesn't need, and lets new rooms evict it.
    pub(super) async fn drop_value(&mut self) {
        self.return_calls();
        self.instance.room.forget_members();
        if let Some(saver) = &mut self.saver {
            saver.running = None;
        }

        let value = std::mem::replace(&mut self.instance.value, AnyValue::new(()));
        // Dropping the value runs application code.
        contain("dropping a room", async { drop((value, self.syncer.take(), self.packed.take())) }).await;
        self.ticket = None;
        self.set_unsavable(None);
        self.share_strike().await;
        if self.instance.room.is_lingering() {
            self.instance.room.set_expendable(true);
        }
    }

    /// Logs a failed hook of an ending room. During a node shutdown, it also counts as a loss.
    fn report_last_hook(&self, why: EndReason, outcome: Result<()>) {
        if why == EndReason::Stopped && outcome.is_err() {
            self.parts.losses.count(|losses| losses.hooks += 1);
        }
        log_hook(&self.mounted.table.name, outcome);
    }
}
