//! Serves a running room's queued calls, ticks and turn clock. Read next: `job.rs`, which runs one call.

use std::pin::Pin;

use tokio::time::{Instant, Sleep, sleep_until};

use super::draining::Drain;
use super::{Actor, let_other_rooms_go};
use crate::room::limits::{CROWDED_DELAY, PANIC_TIME};
use crate::room::state::life::Event;
use crate::room::state::rejection;
use crate::room::state::turns::{TurnClock, TurnEffect};
use crate::service::{BeatChoice, EndedTick, TickOwner, Ticks, hand_over_timers};

impl Actor {
    /// Starts ticks and scheduled calls. Ticks are only aligned on room threads, so tests see exact times.
    pub(super) fn start_ticks(&mut self) {
        self.instance.room.record(Event::Began);
        let waits = self.packed.take().map(|packed| packed.tick_waits).unwrap_or_default();
        self.ticks = Ticks::resume(&self.mounted.hooks, &waits, Instant::now());
        if let Some(beats) = self.parts.tasks.beats() {
            let choice = if waits.is_empty() { BeatChoice::Shared } else { BeatChoice::Nearest };
            self.ticks.align(beats, choice);
        }
    }

    /// Sets the alarm for `until`, or for an earlier tick or `round`.
    pub(super) fn set_alarm(
        &self,
        alarm: &mut Option<Pin<Box<Sleep>>>,
        until: Option<Instant>,
        round: Option<Instant>,
        has_ticks: bool,
    ) {
        let due =
            if has_ticks { round.into_iter().chain(self.ticks.due()).chain(until).min() } else { until };
        match (alarm.as_mut(), due) {
            (Some(alarm), Some(due)) if alarm.deadline() != due => alarm.as_mut().reset(due),
            (Some(_), Some(_)) => {}
            _ => *alarm = due.map(|due| Box::pin(sleep_until(due))),
        }
    }

    /// Runs the next call. An entering call runs after the `#[left]` hooks of the members that it replaces.
    /// If the room starts to end first, the call returns to its caller without an error, to be routed again.
    pub(super) async fn run_call(&mut self, has_begun: bool) {
        let Some(job) = self.jobs.take() else { return };
        if self.instance.room.is_cut_off() {
            return job.reject(Some(&rejection::cut_off()));
        }

        let Some(job) = job.in_time(Some(self.instance.room.key())) else { return };
        if !has_begun {
            self.prepare_first_call();
            self.run_left_hooks().await;
        }

        // No thread is free to take over from a crowded one. Yielding there would put each call behind the
        // ticks of all other rooms, and inputs would arrive faster than they run.
        if job.may_take_long() && !self.is_crowded {
            let_other_rooms_go(&self.parts).await;
        }

        if self.is_external() && job.may_take_long() {
            // Posted work precedes this call, and may cancel its timer, free a seat for it or end the room.
            self.drain(Drain::Posted).await;
            self.run_left_hooks().await;
            if self.instance.room.is_ending() {
                return job.reject(None);
            }
        }

        if let Some(session) = job.entering()
            && !job.is_for_other_room(&self.instance)
        {
            let session = session.clone();
            if let Err(rejection) = self.instance.room.make_place(&session) {
                return job.reject(Some(&rejection));
            }
            self.run_left_hooks().await;
            if self.instance.room.is_ending() {
                return job.reject(None);
            }
        }

        job.run(&mut self.instance, &self.parts).await;
        self.mark_changed();
    }

    fn prepare_first_call(&mut self) {
        self.start_ticks();
        self.instance.room.report_first_call();
        // Drop the sessions that were members when the room was saved.
        self.instance.room.expel_stragglers();
    }

    /// Rejects a paused room's next call, unless something changes first.
    pub(super) async fn reject_calls(&mut self, is_first: bool) {
        if is_first {
            self.parts.report_paused(&self.instance.room);
        }
        tokio::select! {
            () = self.instance.room.changed() => {}
            Some(job) = self.jobs.recv() => job.reject(Some(&rejection::cut_off())),
        }
    }

    /// Whether the room must not run its code, because it may have been replaced while its node slept.
    /// Channels have their own rules for that.
    pub(super) fn is_held(&self) -> bool {
        let room = &self.instance.room;
        self.parts.rooms.pauses.holds(self.opened_at) && !room.is_built_in() && !room.is_superseded()
    }

    /// Waits until the node knows whether the room is still its own.
    pub(super) async fn await_release(&mut self) {
        let parts = self.parts.clone();
        let room = self.instance.room.clone();
        loop {
            let extended = parts.rooms.pauses.extended();
            if !self.is_held() {
                break;
            }

            tokio::select! {
                () = extended => {}
                () = room.changed() => {}
            }
        }

        if parts.rooms.pauses.was_absent() && !room.is_superseded() {
            self.check_store().await;
        }
    }

    /// Starts the scheduled calls that are due, and runs the due ticks.
    pub(super) async fn tick(&mut self) {
        hand_over_timers().await;
        if self.instance.room.is_cut_off() || self.is_held() {
            return;
        }

        while let Some(call) = self.instance.room.next_scheduled() {
            // Spawning only fails during shutdown, and the call then stays in the schedule.
            self.parts.tasks.spawn(call).ok();
        }

        let now = Instant::now();
        while let Some(tick) = self.run_next_tick(now).await {
            self.mounted.table.finished_tick(tick);
            self.ticks.rebalance(tick, || self.instance.room.count());
            self.is_crowded = tick.delay >= CROWDED_DELAY;
            self.mark_changed();

            if let Some(syncer) = &mut self.syncer {
                syncer.handle_tick(tick.period, self.ticks.is_failing());
            }
            if self.ticks.has_failed_for(PANIC_TIME) {
                self.strike_if_panicked("its tick keeps panicking");
            }
        }
    }

    async fn run_next_tick(&mut self, now: Instant) -> Option<EndedTick> {
        self.instance.room.begin_tick(self.ticks.next(now)?);
        let value = &mut self.instance.value;
        let room = &self.instance.room;
        let is_external = self.mounted.external.is_some();
        let owner =
            TickOwner { parts: &self.parts, service: room.service(), key: Some(room.key()), is_external };
        let panic = &mut self.panic;
        self.ticks
            .run_next(now, owner, |tick| room.within_lease(panic.watch(tick(value, room, owner.parts))))
            .await
    }

    pub(super) fn update_turns(&mut self, effect: TurnEffect) {
        let room = &self.instance.room;
        let service = &**room.service();
        let key = room.key();

        match effect {
            TurnEffect::CheckGates => {
                room.check_gates();
                room.check_attendance();
                room.probe_players();
                return;
            }
            TurnEffect::Suspend => {
                room.set_turn_clock(TurnClock::Suspended);
                tracing::info!(
                    service,
                    key,
                    "an outage interrupted a turn; it starts over when the members are back"
                );
            }
            TurnEffect::Pause => {
                room.set_turn_clock(TurnClock::Paused { since: Instant::now() });
                tracing::info!(service, key, "all players disconnected together; their turn is paused");
            }
            TurnEffect::Restart | TurnEffect::Resume => room.set_turn_clock(TurnClock::Running),
        }

        // A part may show `Room::due_time`.
        self.mark_changed();
    }
}
