//! The room actor: the task that opens one room, runs its calls and ticks one at a time, and ends or moves
//! it.
//!
//! Read next: `actor/host.rs` spawns the task, `actor/job.rs` runs a call, `actor/idle.rs` is the fast path.

pub(super) mod host;
mod idle;
pub(super) mod job;
mod lingering;
mod reports;
mod saving;
mod syncing;
#[cfg(test)]
mod tests;

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_files::chain;
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};

use self::host::{Hook, Leaver, RoomHost};
use self::idle::Cause;
use self::lingering::linger;
use self::saving::{NotLoaded, Saver, release};
pub(super) use self::saving::{follow_store, keep_holding};
use super::handle::membership::RemoteRoom;
use super::handle::node::OnStopped;
use super::handle::node::meter::RoomMeter;
use super::handle::{Instance, Room};
use super::limits::{CUT_OFF_WAIT, FOLLOW_TIME, MOVE_TIME, SETTLE_TIME, SHUTDOWN_TIME};
use super::state::packed::{PackedRoom, PackedSync};
use super::state::{EndReason, Left, Next, refusal};
use super::sync::Syncer;
use crate::error::{Error, Result};
use crate::service::{
    AnyValue, AppParts, Code, EndedTick, Job, Stage, TickOwner, Ticks, contain, hand_over_timers,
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

pub(super) fn own_room() -> Option<Room> {
    OWN_ROOM.try_with(Room::clone).ok()
}

struct Actor {
    host: Arc<RoomHost>,
    parts: Arc<AppParts>,
    instance: Instance,
    jobs: Jobs,
    ticks: Ticks<Hook>,
    /// The time left until each tick, for a room that was loaded or moved.
    tick_waits: Vec<Duration>,
    saver: Option<Box<Saver>>,
    /// Created once a member requests the synchronized state.
    syncer: Option<Box<Syncer>>,
    /// Set by the first call, or on arrival. Ticks and scheduled calls wait for it, so a room that opened too
    /// late for its caller does nothing.
    has_begun: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Beginning {
    New,
    Loaded,
    Moved,
}

enum Exit {
    End(EndReason),
    Moved(RemoteRoom),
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
    let key = room.clone();
    let opening = Box::pin(open(host, parts, room, jobs, moved));
    OWN_ROOM.scope(key.clone(), async move {
        let key = KeyGuard(key);
        let Some((mut actor, begun)) = opening.await else {
            release(&key.0);
            return Box::pin(linger(&key.0)).await;
        };
        match begun {
            Ok(()) => {
                let exit;
                (actor, exit) = actor.work().await;
                match exit {
                    Exit::End(why) => Box::pin(actor.end(why)).await,
                    Exit::Moved(next) => {
                        actor.instance.room.hand_over(&next);
                        return_calls(&mut actor.jobs);
                    }
                }
            }
            // A room whose `init` has failed needs no shutdown.
            Err(Stage::Init) => release(&key.0),
            Err(_) => Box::pin(actor.end(EndReason::Refused)).await,
        }
        // Dropping the value runs application code.
        contain("dropping a room", async { drop(actor) }).await;
        Box::pin(linger(&key.0)).await;
    })
}

/// Creates or loads the room's value and runs its opening hooks. Returns the actor and any stage that failed.
async fn open(
    host: Arc<RoomHost>,
    parts: Arc<AppParts>,
    room: Room,
    mut jobs: Jobs,
    moved: Option<PackedRoom<AnyValue>>,
) -> Option<(Box<Actor>, Result<(), Stage>)> {
    let (beginning, packed) = match moved {
        Some(moved) => (Beginning::Moved, Some(moved)),
        None => match host.load(&parts, &room).await {
            Ok(Some(loaded)) => {
                room.unpack(&loaded);
                room.catch_up(&loaded.scheduled);
                room.handle_loaded(&loaded);
                (Beginning::Loaded, Some(loaded))
            }
            Ok(None) => (Beginning::New, None),
            Err(why) => {
                match why {
                    NotLoaded::Refused(error) => refuse(&room, &mut jobs, &error),
                    NotLoaded::Outdated => give_way(&room, &mut jobs),
                }
                return None;
            }
        },
    };
    if room.finished_until().is_some() {
        room.opened(Ok(()));
        room.called();
        return_calls(&mut jobs);
        return None;
    }
    let (value, tick_waits, save_wait, sync) = match packed {
        Some(PackedRoom { value, tick_waits, save_wait, sync, .. }) => {
            (Some(value), tick_waits, save_wait, sync)
        }
        None => (contain("creating a room", async { (host.make)() }).await, Vec::new(), None, None),
    };
    let Some(value) = value else {
        refuse(&room, &mut jobs, &Error::internal("internal error"));
        return None;
    };
    let saver = host.saver(&parts, &room, beginning, save_wait).map(Box::new);
    let syncer = sync.as_ref().and_then(|moved| host.syncer(&room, Some(moved)));
    let (instance, ticks) = (Instance { value, room }, Ticks::none());
    let mut actor =
        Box::new(Actor { host, parts, instance, jobs, ticks, tick_waits, saver, syncer, has_begun: false });
    let begun = match beginning {
        Beginning::New => actor.open(&[Stage::Init, Stage::AfterInit]).await,
        Beginning::Loaded => actor.open(&[Stage::AfterInit]).await,
        Beginning::Moved => {
            actor.arrive().await;
            actor.resume_sync(sync);
            Ok(())
        }
    };
    Some((actor, begun))
}

/// Fails all queued calls of a room that couldn't be opened.
fn refuse(room: &Room, jobs: &mut Jobs, error: &Error) {
    room.table().count(|meter| meter.opened(false));
    room.opened(Err(error.copied()));
    room.end_because(EndReason::Refused);
    for job in jobs.close() {
        job.refuse(Some(error));
    }
}

/// Ends a room whose token is outdated as if it had opened, so that its callers look for its successor.
fn give_way(room: &Room, jobs: &mut Jobs) {
    room.end_because(EndReason::Superseded);
    room.opened(Ok(()));
    return_calls(jobs);
}

/// Hands all queued calls back to their callers, which look up the room again.
fn return_calls(jobs: &mut Jobs) {
    for job in jobs.close() {
        job.refuse(None);
    }
}

impl Actor {
    /// Runs the opening hooks. If one fails, this fails all calls with its error and returns its stage.
    async fn open(&mut self, stages: &[Stage]) -> Result<(), Stage> {
        for &stage in stages {
            let room = self.instance.room.clone();
            if let Err(error) = room.within_lease(self.enter(stage)).await {
                let service = &*self.host.table.name;
                tracing::info!(service, error = %chain(&error), "a room could not be opened");
                refuse(&self.instance.room, &mut self.jobs, &error);
                return Err(stage);
            }
        }
        self.host.table.count(|meter| meter.opened(true));
        self.instance.room.opened(Ok(()));
        Ok(())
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
        self.parts.report_expelled(room, room.drop_expected());
        self.start_ticks();
    }

    /// Starts ticks and scheduled calls. Ticks are only aligned on room threads, so tests see exact times.
    fn start_ticks(&mut self) {
        self.has_begun = true;
        self.ticks = Ticks::resume(&self.host.hooks, &self.tick_waits, Instant::now());
        if let Some(origin) = self.parts.tasks.room_threads_began() {
            self.ticks.align(origin);
        }
    }

    /// Runs calls and ticks until the room ends or moves. `#[left]` hooks run first, to free seats.
    async fn work(mut self: Box<Self>) -> (Box<Self>, Exit) {
        // Allocated lazily, because many rooms never need a timer.
        let mut alarm = None;
        loop {
            if self.instance.room.is_paused() {
                Box::pin(self.pause()).await;
            }
            if self.instance.room.take_resumed() {
                Box::pin(self.check_store()).await;
            }
            let overdue = self.instance.room.drop_overdue();
            if !self.may_be_replaced() {
                self.run_left_hooks().await;
            }
            // An ending room's final round comes next. It must reach all members before waiting events.
            let is_ending = self.instance.room.is_ending();
            let sync_due = if is_ending { None } else { self.with_syncer(Syncer::poll).flatten() };
            let save_due = self.save(false);
            let is_unsaved = self.saver.as_ref().is_some_and(|saver| saver.saves.is_unsaved());
            let due = match self.instance.room.next(!self.jobs.is_empty(), self.has_begun, is_unsaved) {
                Next::End(why) => return (self, Exit::End(why)),
                // Leave out the ticks, which would change the value again.
                Next::Save => self.save(true),
                Next::Wait(due) => {
                    due.into_iter().chain(self.ticks.due()).chain(save_due).chain(sync_due).min()
                }
            };
            if let Some(on_stopped) = self.instance.room.take_stop_request() {
                match Box::pin(self.stop(on_stopped)).await {
                    Some(next) => return (self, Exit::Moved(next)),
                    None => continue,
                }
            }
            set_alarm(&mut alarm, due.into_iter().chain(overdue).min());
            let cause;
            (self, cause) = self.idle(&mut alarm).await;
            match cause {
                Cause::Change => {}
                Cause::Alarm => Box::pin(self.tick()).await,
                Cause::Call => {
                    let Some(job) = self.jobs.take() else { continue };
                    if self.instance.room.is_cut_off() {
                        job.refuse(Some(&refusal::cut_off()));
                    } else if let Some(job) = job.in_time(Some(self.instance.room.key())) {
                        if !self.has_begun {
                            Box::pin(self.begin()).await;
                        }
                        self.run_job(job).await;
                    }
                }
            }
        }
    }

    /// Runs a call. An entering call runs after the `#[left]` hooks of the members that it replaces.
    async fn run_job(&mut self, job: Box<dyn Job<Instance>>) {
        if job.may_take_long() {
            let_other_rooms_go(&self.parts).await;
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

    /// Waits until a strict room may run again or ends. Its calls wait briefly, and are then rejected.
    async fn pause(&mut self) {
        let (mut waiting, mut is_late) = (pin!(sleep(CUT_OFF_WAIT)), false);
        while self.instance.room.is_paused() {
            if let Some(on_stopped) = self.instance.room.take_stop_request() {
                on_stopped(None);
            }
            tokio::select! {
                () = self.instance.room.changed() => {}
                () = waiting.as_mut(), if !is_late => {
                    is_late = true;
                    self.parts.report_paused(&self.instance.room);
                }
                Some(job) = self.jobs.recv(), if is_late => job.refuse(Some(&refusal::cut_off())),
            }
        }
    }

    /// Stops the room for a move, while calls wait in the mailbox. Returns the room's new location, or `None`
    /// if it continues here.
    async fn stop(&mut self, on_stopped: OnStopped) -> Option<RemoteRoom> {
        let began = std::time::Instant::now();
        let slowness = self.instance.room.slowness();
        // A gate must receive the response to an entering call before it learns of the room's next host.
        let answered = timeout(SETTLE_TIME * slowness, self.instance.room.members_answered()).await;
        // A late save from this node must not land after the next node has removed the room.
        timeout(SETTLE_TIME * slowness, self.settle_saves()).await.ok();
        self.run_left_hooks().await;
        // Flush before packing, so that the next node's clock continues from this round.
        self.with_syncer(Syncer::flush);
        let sync = self.syncer.as_ref().map(|syncer| syncer.pack());
        // Listen for the decision before `on_stopped`, which can trigger it right away.
        let decision = self.instance.room.decision();
        // Without a state the room stays here.
        let state = if self.has_begun && answered.is_ok() { self.pack(sync) } else { None };
        on_stopped(state);
        let next = timeout(MOVE_TIME * slowness, decision).await.ok().and_then(Result::ok).flatten();
        self.host.table.count(|meter| meter.moved(next.is_some(), began));
        next
    }

    /// Serializes the room for another node or a store, if possible.
    fn pack(&mut self, sync: Option<PackedSync>) -> Option<Bytes> {
        let (codec, now) = (self.host.codec.as_ref()?, Instant::now());
        let save_wait = self.saver.as_ref().map(|saver| saver.saves.wait(now));
        let Instance { value, room } = &mut self.instance;
        let packed = PackedRoom { save_wait, sync, ..room.packed(self.ticks.waits(now).collect()) };
        let written = codec.write(packed, value);
        written.inspect_err(|error| self.host.table.log_unwritable(room, error)).ok()
    }

    /// Prepares the room for its first call on this node.
    async fn begin(&mut self) {
        self.start_ticks();
        self.instance.room.called();
        // Drop the sessions that were members when the room was saved.
        self.instance.room.drop_expected();
        self.run_left_hooks().await;
    }

    /// Runs `#[left]` for each member that has left. The member's final sync round comes first, because the
    /// hook usually deletes its data.
    async fn run_left_hooks(&mut self) {
        loop {
            let left = self.instance.room.next_left();
            self.send_farewells();
            let Some((session, why)) = left else { return };
            Box::pin(self.run_left_hook(session, why)).await;
        }
    }

    async fn run_left_hook(&mut self, session: Session, why: Left) {
        let (Instance { value, room }, leaver) = (&mut self.instance, Leaver { session, why });
        for hook in &self.host.left {
            let work = hook(value, &leaver, room, &self.parts);
            let outcome = run_limited("hook", Some((Code::Hook, room.service())), &self.parts, work).await;
            log_hook(&self.host.table.name, outcome.and_then(|outcome| outcome));
        }
        self.changed();
    }

    async fn tick(&mut self) {
        hand_over_timers().await;
        if !self.has_begun || self.instance.room.is_cut_off() {
            return;
        }
        while let Some(call) = self.instance.room.next_scheduled() {
            // Spawning only fails during shutdown, and the call then stays in the schedule.
            self.parts.tasks.spawn(call).ok();
        }
        let now = Instant::now();
        while let Some(EndedTick { period, time }) = self.run_next_tick(now).await {
            self.host.table.finished_tick(time);
            self.changed();
            if let Some(syncer) = &mut self.syncer {
                syncer.handle_tick(period);
            }
        }
    }

    async fn run_next_tick(&mut self, now: Instant) -> Option<EndedTick> {
        self.instance.room.begin_tick(self.ticks.next(now)?);
        let (value, room) = (&mut self.instance.value, &self.instance.room);
        let owner = TickOwner { parts: &self.parts, service: room.service(), key: Some(room.key()) };
        self.ticks.run_next(now, owner, |tick| room.within_lease(tick(value, room, owner.parts))).await
    }

    /// Tells the saver and the syncer that the value may have changed.
    fn changed(&mut self) {
        if let Some(saver) = &mut self.saver {
            saver.saves.handle_change();
        }
        if let Some(syncer) = &mut self.syncer {
            syncer.handle_change();
        }
    }

    async fn end(&mut self, why: EndReason) {
        if why == EndReason::Stopped {
            let outcome = self.enter(Stage::BeforeShutdown).await;
            self.report_last_hook(why, outcome);
        } else if why == EndReason::Superseded && self.instance.room.is_used() {
            self.parts.report_lost_room(&self.instance.room, SUPERSEDED);
        }
        for job in self.jobs.close() {
            // A re-entering member's client may be waiting for a snapshot, so its final push must be one.
            job.entering().into_iter().for_each(|session| self.instance.room.handle_return(session));
            job.refuse(None);
        }
        self.send_farewells();
        // Send and capture the final state while the members are present and `#[left]` hasn't changed it.
        self.with_syncer(Syncer::finish);
        let finished = self.final_state(why);
        self.instance.room.dismiss(why);
        // A superseded strict room must not run hooks, because its successor is already running.
        if why != EndReason::Superseded || !self.may_be_replaced() {
            self.run_left_hooks().await;
            // Save after `#[left]` to include its changes. A room that stays stored skips `#[shutdown]`.
            if !self.save_last(why).await {
                self.instance.room.report_dropped_timers(why);
                let outcome = timeout(SHUTDOWN_TIME, self.enter(Stage::Shutdown)).await;
                let late = |_| Err(Error::timeout("the hook timed out"));
                self.report_last_hook(why, outcome.unwrap_or_else(late));
            }
        }
        // Remove the room from the store only now, so that a crash during `#[shutdown]` doesn't lose it.
        if why == EndReason::Closed {
            self.close(finished).await;
        }
        // Release last, so that another server can't load the room before its final write.
        release(&self.instance.room);
        self.host.table.count(|meter: &RoomMeter| meter.ended(why));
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

fn set_alarm(alarm: &mut Option<Pin<Box<Sleep>>>, due: Option<Instant>) {
    match (alarm.as_mut(), due) {
        (Some(alarm), Some(due)) if alarm.deadline() != due => alarm.as_mut().reset(due),
        (Some(_), Some(_)) => {}
        _ => *alarm = due.map(|due| Box::pin(sleep_until(due))),
    }
}

fn log_hook(service: &Arc<str>, outcome: Result<()>) {
    if let Err(error) = outcome {
        tracing::error!(service = &**service, error = %chain(&error), "a room hook failed");
    }
}
