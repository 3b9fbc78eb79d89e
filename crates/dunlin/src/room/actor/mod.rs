//! The room actor: the task that performs the effects of `state/life.rs` for one room, one at a time.
//!
//! Read next: `actor/host.rs` spawns the task, `actor/job.rs` runs a call, `actor/idle.rs` is the fast path.

mod admission;
pub(super) mod draining;
pub(super) mod entry;
pub(super) mod host;
mod idle;
pub(super) mod job;
mod reading;
mod reports;
mod saving;
mod syncing;
#[cfg(test)]
mod tests;

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use dunlin_files::chain;
use tokio::time::{Instant, Sleep, sleep_until, timeout, timeout_at};

use self::draining::Drain;
use self::host::{Hook, Leaver, RoomHost};
use self::idle::Cause;
use self::saving::{NotLoaded, Saver};
pub(super) use self::saving::{follow_store, keep_holding};
use super::handle::{Instance, Room};
use super::limits::{CROWDED_DELAY, FOLLOW_TIME, MOVE_TIME, SETTLE_TIME, SHUTDOWN_TIME};
use super::state::life::{Beginning, Content, Effect, Event};
use super::state::packed::{Finished, PackedRoom, PackedSync};
use super::state::turns::{TurnClock, TurnEffect};
use super::state::{EndReason, Left, refusal};
use super::sync::Syncer;
use super::utilization::Ticket;
use crate::error::{Error, Result};
use crate::service::{
    AnyValue, AppParts, Code, EndedTick, Stage, TickOwner, Ticks, contain, hand_over_timers,
    is_application_name, run_limited,
};
use crate::session::Session;

/// The logged cause when a superseded room is lost.
const SUPERSEDED: &str = "a newer room with the same key has superseded it";

type Jobs = crate::service::Jobs<Instance>;

tokio::task_local! {
    /// The room whose code is being polled. Also set in local calls from its handlers, hooks and ticks.
    static OWN_ROOM: Room;
}

pub(crate) fn own_room() -> Option<Room> {
    OWN_ROOM.try_with(Room::clone).ok()
}

/// Returns the room for a `#[synced]` method that takes one.
///
/// # Panics
///
/// If it is called outside a room's task.
#[must_use]
pub fn room_of_part() -> Room {
    own_room().expect("sync rounds run in their room's task")
}

#[repr(C)] // Keeps the first four fields, which every borrower reads, in adjacent cache lines.
struct Actor {
    /// Its value is `()` until the room is loaded, and after it has ended.
    instance: Instance,
    jobs: Jobs,
    parts: Arc<AppParts>,
    /// Whether a borrower has reported a change to the syncer since the actor was parked.
    has_changed_elsewhere: bool,
    /// Whether the last tick had to wait for a thread.
    is_crowded: bool,
    /// Created once a member requests the synchronized state.
    syncer: Option<Box<Syncer>>,
    ticks: Ticks<Hook>,
    host: Arc<RoomHost>,
    /// What a loaded or moved room brought with it, until its ticks start.
    packed: Option<Box<PackedRoom<AnyValue>>>,
    saver: Option<Box<Saver>>,
    /// When the room stopped for a move, for the metrics.
    stopped_at: Option<std::time::Instant>,
    /// The members' final state, from their dismissal until the room is finished.
    finished: Option<Box<Finished>>,
    /// Counts the room toward the node's load while it has its value.
    ticket: Option<Ticket>,
}

/// Frees the room's key when its task is dropped, for whatever reason.
struct KeyGuard(Room);

impl Drop for KeyGuard {
    fn drop(&mut self) {
        // The actor is still parked if the task was aborted while idle.
        let actor = self.0.parking().close();
        crate::context::contain("dropping a room", || drop(actor));
        self.0.finish();
    }
}

/// Runs a room for its whole lifetime on this node.
///
/// Even an idle room keeps this future allocated, so every step with large locals is boxed.
fn run(
    host: Arc<RoomHost>,
    parts: Arc<AppParts>,
    room: Room,
    jobs: Jobs,
    moved: Option<PackedRoom<AnyValue>>,
) -> impl Future<Output = ()> + Send {
    let actor = Actor::new(host, parts, room.clone(), jobs, moved);

    OWN_ROOM.scope(room.clone(), async move {
        let key = KeyGuard(room);
        let room = &key.0;
        let mut actor = actor;
        // The alarm is allocated lazily, because many rooms never need a timer.
        let mut alarm = None;
        loop {
            actor.follow_saves();
            match room.poll(!actor.jobs.is_empty()) {
                Effect::Load => Box::pin(actor.load()).await,
                Effect::Open(Beginning::New) => Box::pin(actor.open(&[Stage::Init, Stage::AfterInit])).await,
                Effect::Open(Beginning::Loaded) => Box::pin(actor.open(&[Stage::AfterInit])).await,
                Effect::Open(Beginning::Moved) => Box::pin(actor.arrive()).await,
                Effect::Serve { until, has_begun, has_ticks } => {
                    if has_begun && let Some(ticket) = &mut actor.ticket {
                        ticket.mark_running();
                    }
                    let round = actor.sync().await;
                    actor.set_alarm(&mut alarm, until, round, has_ticks);
                    let cause;
                    (actor, cause) = actor.idle(&mut alarm).await;
                    match cause {
                        Cause::Alarm if has_begun => Box::pin(actor.tick()).await,
                        Cause::Alarm | Cause::Change => {}
                        Cause::Call => actor.run_call(has_begun).await,
                    }
                }
                Effect::Wait(until) => Box::pin(timeout_at(until, room.changed())).await.unwrap_or(()),
                Effect::RejectCalls { is_first } => Box::pin(actor.reject_calls(is_first)).await,
                Effect::CheckStore => Box::pin(actor.check_store()).await,
                Effect::DropOverdue => room.drop_overdue(),
                Effect::Turns(effect) => actor.update_turns(effect),
                Effect::RunLeft => actor.run_left_hooks().await,
                Effect::Drain => {
                    actor.drain(Drain::Posted).await;
                    actor.changed();
                }
                Effect::Save => Box::pin(actor.save()).await,
                Effect::Write(content) => Box::pin(actor.write(content)).await,
                Effect::DeclineMove => room.answer_stop(None),
                Effect::Quiesce => Box::pin(actor.quiesce()).await,
                Effect::Offer(content) => Box::pin(actor.offer(content)).await,
                Effect::BeforeShutdown => Box::pin(actor.before_shutdown()).await,
                Effect::Dismiss { why, lingers, keeps_seats } => {
                    Box::pin(actor.dismiss(why, lingers, keeps_seats)).await;
                }
                Effect::ReportAbort => actor.parts.report_lost_room(room, "its service aborted it"),
                Effect::DropExpected => room.drop_expected(),
                Effect::Shutdown(why) => Box::pin(actor.shut_down(why)).await,
                Effect::Finish => room.set_finished(*actor.finished.take().expect("`dismiss` captured it")),
                Effect::CountEnd(why) => room.table().count(|meter| meter.ended(why)),
                Effect::DropValue => Box::pin(actor.drop_value()).await,
                Effect::Exit { releases: true } => return actor.release(),
                Effect::Exit { releases: false } => return,
            }
        }
    })
}

impl Actor {
    fn new(
        host: Arc<RoomHost>,
        parts: Arc<AppParts>,
        room: Room,
        jobs: Jobs,
        moved: Option<PackedRoom<AnyValue>>,
    ) -> Box<Self> {
        Box::new(Self {
            host,
            parts,
            instance: Instance { value: AnyValue::new(()), room },
            jobs,
            ticks: Ticks::none(),
            packed: moved.map(Box::new),
            saver: None,
            syncer: None,
            has_changed_elsewhere: false,
            stopped_at: None,
            finished: None,
            ticket: None,
            is_crowded: false,
        })
    }

    /// Takes the room's value from its previous host or the store, or else creates it.
    async fn load(&mut self) {
        let room = self.instance.room.clone();
        match self.load_value(&room).await {
            Ok(beginning) => {
                let save_wait = self.packed.as_ref().and_then(|packed| packed.save_wait);
                let saves = self.start_saving(beginning, save_wait);
                room.record(Event::Loaded(beginning, saves));
            }
            Err(NotLoaded::Rejected(error)) => {
                self.fail_opening(&error, Event::NotOpened { is_initialized: false });
            }
            Err(NotLoaded::Outdated) => {
                // End as if the room had opened, so that its callers look for its successor.
                room.record(Event::NotOpened { is_initialized: false });
                room.opened(Ok(()));
            }
        }
    }

    async fn load_value(&mut self, room: &Room) -> Result<Beginning, NotLoaded> {
        if let Some(moved) = self.packed.take() {
            self.ticket = self.host.ticket(&self.parts);
            self.restore(room, moved);
            return Ok(Beginning::Moved);
        }

        self.ticket = self.host.admit(&self.parts, room.key()).await.map_err(NotLoaded::Rejected)?;
        self.wait_until_ready().await.map_err(NotLoaded::Rejected)?;

        if let Some(stored) = self.host.load(room).await? {
            room.unpack(&stored);
            room.catch_up(&stored.scheduled);
            room.handle_loaded(&stored);
            self.restore(room, Box::new(stored));
            return Ok(Beginning::Loaded);
        }

        let created = contain("creating a room", async { (self.host.make)() }).await;
        self.instance.value =
            created.ok_or_else(|| NotLoaded::Rejected(Error::internal("internal error")))?;
        Ok(Beginning::New)
    }

    /// Takes over the value and the synchronized state of a moved or stored room.
    fn restore(&mut self, room: &Room, mut packed: Box<PackedRoom<AnyValue>>) {
        std::mem::swap(&mut self.instance.value, &mut packed.value);
        self.syncer = packed.sync.as_ref().and_then(|moved| self.host.syncer(room, Some(moved)));

        // A finished room runs no hook or call that would report these.
        if packed.finished.is_some() {
            room.opened(Ok(()));
            room.called();
        }
        self.packed = Some(packed);
    }

    /// Runs the opening hooks.
    async fn open(&mut self, stages: &[Stage]) {
        let room = self.instance.room.clone();
        for &stage in stages {
            if let Err(error) = room.within_lease(self.enter(stage)).await {
                let service = &*self.host.table.name;
                tracing::info!(service, error = %chain(&error), "a room could not be opened");
                return self.fail_opening(&error, Event::NotOpened { is_initialized: stage != Stage::Init });
            }
        }

        self.host.table.count(|meter| meter.opened(true));
        room.opened(Ok(()));
        room.record(Event::Opened);
    }

    /// Fails all queued calls of a room that couldn't be opened.
    fn fail_opening(&mut self, error: &Error, event: Event) {
        self.host.table.count(|meter| meter.opened(false));
        self.instance.room.opened(Err(error.copied()));
        self.instance.room.record(event);
        self.jobs.reject_all(error);
    }

    async fn enter(&mut self, stage: Stage) -> Result<()> {
        let Instance { value, room } = &mut self.instance;
        for hook in self.host.hooks.of(stage) {
            let_other_rooms_go(&self.parts).await;
            let name = Some((Code::Hook, &*self.host.table.name));
            let outcome = run_limited("hook", name, &self.parts, hook(value, room, &self.parts)).await;
            if let Err(error) | Ok(Err(error)) = outcome {
                return Err(error.blame_application_if(is_application_name(&self.host.table.name)));
            }
        }
        Ok(())
    }

    /// Resumes a room that moved here, once its members have followed it or timed out.
    async fn arrive(&mut self) {
        let outcome = self.enter(Stage::AfterInit).await;
        log_hook(&self.host.table.name, outcome);
        let room = &self.instance.room;
        timeout(FOLLOW_TIME * room.slowness(), room.all_followed()).await.ok();
        let absent_count = room.drop_followers();
        self.parts.report_expelled(room, absent_count);
        if let Some(moved) = self.packed.as_deref() {
            room.handle_arrived(moved, absent_count);
        }

        room.record(Event::Opened);
        let sync = self.packed.as_mut().and_then(|packed| packed.sync.take());
        self.start_ticks();
        self.resume_sync(sync);
    }

    /// Starts ticks and scheduled calls. Ticks are only aligned on room threads, so tests see exact times.
    fn start_ticks(&mut self) {
        self.instance.room.record(Event::Began);
        let waits = self.packed.take().map(|packed| packed.tick_waits).unwrap_or_default();
        self.ticks = Ticks::resume(&self.host.hooks, &waits, Instant::now());
        if let Some(origin) = self.parts.tasks.room_threads_began() {
            self.ticks.align(origin);
        }
    }

    /// Sets the alarm for `until`, or for an earlier tick or `round`.
    fn set_alarm(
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
    async fn run_call(&mut self, has_begun: bool) {
        let Some(job) = self.jobs.take() else { return };
        if self.instance.room.is_cut_off() {
            return job.refuse(Some(&refusal::cut_off()));
        }

        let Some(job) = job.in_time(Some(self.instance.room.key())) else { return };
        if !has_begun {
            self.start_ticks();
            self.instance.room.called();
            // Drop the sessions that were members when the room was saved.
            self.instance.room.drop_followers();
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
                return job.refuse(None);
            }
        }

        if let Some(session) = job.entering().cloned() {
            if let Err(refusal) = self.instance.room.make_place(&session) {
                return job.refuse(Some(&refusal));
            }
            self.run_left_hooks().await;
            if self.instance.room.is_ending() {
                return job.refuse(None);
            }
        }

        job.run(&mut self.instance, &self.parts).await;
        self.changed();
    }

    /// Rejects a paused room's next call, unless something changes first.
    async fn reject_calls(&mut self, is_first: bool) {
        if is_first {
            self.parts.report_paused(&self.instance.room);
        }
        tokio::select! {
            () = self.instance.room.changed() => {}
            Some(job) = self.jobs.recv() => job.refuse(Some(&refusal::cut_off())),
        }
    }

    /// Stops the room for a move, while calls wait in the mailbox.
    async fn quiesce(&mut self) {
        self.stopped_at = Some(std::time::Instant::now());
        let time = SETTLE_TIME * self.instance.room.slowness();
        if self.is_external() {
            self.drain_for_move(time).await;
        }

        // A gate must receive the response to an entering call before it learns of the room's next host.
        let answered = timeout(time, self.instance.room.members_answered()).await;
        match answered {
            Ok(()) => self.instance.room.record(Event::Quiesced(Instant::now() + time)),
            Err(_) => self.offer(Content::Nothing).await,
        }
    }

    /// Offers the room to another node, and hands it over if that node takes it.
    async fn offer(&mut self, content: Content) {
        let room = self.instance.room.clone();
        // Listen for the decision before `answer_stop`, which can trigger it right away.
        let decision = room.decision();
        let packed = match content {
            Content::Value => self.pack_for_move().await,
            Content::FinalState => room.pack_finished(),
            Content::Nothing => None,
        };
        room.answer_stop(packed);

        // Without a decision in time, the room stays here.
        let next = timeout(MOVE_TIME * room.slowness(), decision).await.ok().and_then(Result::ok).flatten();
        if let Some(began) = self.stopped_at.take() {
            self.host.table.count(|meter| meter.moved(next.is_some(), began));
        }

        if let Some(next) = next {
            room.hand_over(&next);
        }
    }

    async fn pack_for_move(&mut self) -> Option<Bytes> {
        // Flush before packing, so that the next node's clock continues from this round.
        self.send_farewells().await;
        self.drain(Drain::Parts(&[])).await;
        self.with_syncer(Syncer::flush);

        if !self.drain_value().await {
            return None;
        }
        self.pack(self.syncer.as_ref().map(|syncer| syncer.pack()))
    }

    /// Serializes the room for another node or a store, if possible.
    fn pack(&mut self, sync: Option<PackedSync>) -> Option<Bytes> {
        let codec = self.host.codec.as_ref()?;
        let now = Instant::now();
        let Instance { value, room } = &mut self.instance;
        let packed = PackedRoom { sync, ..room.packed(self.ticks.waits(now).collect()) };
        room.handle_packed(&packed);
        let written = codec.write(packed, value);
        if let Err(error) = &written {
            self.host.table.log_unwritable(room, error);
        }
        written.ok()
    }

    /// Runs `#[left]` for each member that has left. The member's final sync round comes first, because the
    /// hook usually deletes its data.
    async fn run_left_hooks(&mut self) {
        while !self.instance.room.is_aborted() {
            let left = self.instance.room.next_left();
            self.send_farewells().await;
            let Some((session, why)) = left else { return };
            Box::pin(self.run_left_hook(session, why)).await;
        }
    }

    async fn run_left_hook(&mut self, session: Session, why: Left) {
        let Instance { value, room } = &mut self.instance;
        let leaver = Leaver { session, why };
        for hook in &self.host.left {
            let work = hook(value, &leaver, room, &self.parts);
            let outcome = run_limited("hook", Some((Code::Hook, room.service())), &self.parts, work).await;
            log_hook(&self.host.table.name, outcome.and_then(|outcome| outcome));
        }
        self.changed();
    }

    async fn tick(&mut self) {
        hand_over_timers().await;
        if self.instance.room.is_cut_off() {
            return;
        }

        while let Some(call) = self.instance.room.next_scheduled() {
            // Spawning only fails during shutdown, and the call then stays in the schedule.
            self.parts.tasks.spawn(call).ok();
        }

        let now = Instant::now();
        while let Some(tick) = self.run_next_tick(now).await {
            self.host.table.finished_tick(tick);
            self.is_crowded = tick.delay >= CROWDED_DELAY;
            self.changed();
            if let Some(syncer) = &mut self.syncer {
                syncer.handle_tick(tick.period, self.ticks.is_failing());
            }
        }
    }

    async fn run_next_tick(&mut self, now: Instant) -> Option<EndedTick> {
        self.instance.room.begin_tick(self.ticks.next(now)?);
        let value = &mut self.instance.value;
        let room = &self.instance.room;
        let owner = TickOwner { parts: &self.parts, service: room.service(), key: Some(room.key()) };
        self.ticks.run_next(now, owner, |tick| room.within_lease(tick(value, room, owner.parts))).await
    }

    fn update_turns(&mut self, effect: TurnEffect) {
        let room = &self.instance.room;
        let service = &**room.service();
        let key = room.key();

        match effect {
            TurnEffect::CheckGates => {
                room.check_gates();
                room.check_attendance();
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
        self.changed();
    }

    /// Tells the syncer that the value may have changed.
    fn changed(&mut self) {
        if let Some(syncer) = &mut self.syncer {
            syncer.handle_change();
        }
    }

    async fn before_shutdown(&mut self) {
        self.send_farewells().await;
        let outcome = self.enter(Stage::BeforeShutdown).await;
        if self.host.hooks.of(Stage::BeforeShutdown).next().is_some()
            && is_application_name(&self.host.table.name)
        {
            self.instance.room.record(Event::Changed);
        }
        self.report_last_hook(EndReason::Stopped, outcome);
    }

    /// Sends the members their final state and the reason for the end, and removes them.
    async fn dismiss(&mut self, why: EndReason, lingers: bool, keeps_seats: bool) {
        if why == EndReason::Superseded && self.instance.room.is_used() {
            self.parts.report_lost_room(&self.instance.room, SUPERSEDED);
        }

        self.return_calls();
        self.send_farewells().await;

        // Send and capture the final state while the members are present and `#[left]` hasn't changed it.
        if why != EndReason::Aborted {
            self.drain(Drain::Parts(&[])).await;
            self.with_syncer(Syncer::finish);
        }

        self.finished = if lingers { self.final_state() } else { None };
        // No later load will run `#[left]` for the stored members of a room that closes before any call.
        if why == EndReason::Closed {
            self.instance.room.drop_followers();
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
            job.refuse(None);
        }
    }

    async fn shut_down(&mut self, why: EndReason) {
        self.instance.room.report_dropped_timers(why);
        let outcome = timeout(SHUTDOWN_TIME, self.enter(Stage::Shutdown)).await;
        self.report_last_hook(why, outcome.unwrap_or_else(|_| Err(Error::timeout("the hook timed out"))));
    }

    /// Drops everything that a finished room doesn't need, and lets new rooms evict it.
    async fn drop_value(&mut self) {
        self.return_calls();
        self.instance.room.forget_members();
        if let Some(saver) = &mut self.saver {
            saver.running = None;
        }

        let value = std::mem::replace(&mut self.instance.value, AnyValue::new(()));
        // Dropping the value runs application code.
        contain("dropping a room", async { drop((value, self.syncer.take(), self.packed.take())) }).await;
        self.ticket = None;
        if self.instance.room.is_lingering() {
            self.instance.room.set_expendable(true);
        }
    }

    /// Logs a failed hook of an ending room. During a node shutdown, it also counts as a loss.
    fn report_last_hook(&self, why: EndReason, outcome: Result<()>) {
        if why == EndReason::Stopped && outcome.is_err() {
            self.parts.losses.count(|losses| losses.hooks += 1);
        }
        log_hook(&self.host.table.name, outcome);
    }
}

/// Call this before code that may block, so that no other room is stranded on this thread.
async fn let_other_rooms_go(parts: &AppParts) {
    if parts.tasks.is_room_thread() {
        hand_over_timers().await;
    }
}

fn log_hook(service: &Arc<str>, outcome: Result<()>) {
    if let Err(error) = outcome {
        tracing::error!(service = &**service, error = %chain(&error), "a room hook failed");
    }
}
