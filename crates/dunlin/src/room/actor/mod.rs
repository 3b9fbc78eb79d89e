//! The room actor: the task that performs the effects of `state/life.rs` for one room, one at a time.
//!
//! Read next: `mounted.rs` spawns the task. `opening.rs`, `serving.rs`, `saving.rs`, `moving.rs` and
//! `ending.rs` perform the effects. `job.rs` runs a call, and `idle.rs` is the fast path. `failing.rs`
//! and `unsavable.rs` deal with a room that keeps panicking or can't be serialized.

mod admission;
pub(super) mod draining;
mod ending;
pub(super) mod entry;
mod failing;
mod idle;
pub(super) mod job;
pub(super) mod mounted;
mod moving;
mod opening;
mod presence;
pub(super) mod quarantine;
mod reading;
mod reports;
mod saving;
mod serving;
mod syncing;
#[cfg(test)]
mod tests;
mod unsavable;

use std::sync::Arc;

use dunlin_files::chain;
use tokio::time::{Instant, timeout_at};

use self::draining::Drain;
use self::failing::LastPanic;
use self::idle::Cause;
use self::mounted::{Hook, Leaver, MountedService};
use self::saving::Saver;
pub(super) use self::saving::{follow_store, keep_holding};
use super::handle::{Instance, OWN_ROOM, Room, own_room};
use super::state::Left;
use super::state::life::{Beginning, Effect, Event};
use super::state::packed::{Finished, PackedRoom};
use super::sync::Syncer;
use super::utilization::Ticket;
use crate::error::{Error, Result};
use crate::service::{
    AnyValue, AppParts, Code, Stage, Ticks, hand_over_timers, is_application_name, run_limited,
};
use crate::session::Session;

/// The logged cause when a superseded room is lost.
const SUPERSEDED: &str = "a newer room with the same key has superseded it";

type Jobs = crate::service::Jobs<Instance>;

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
    /// Whether a borrower has reported a change to the syncer since the actor became idle.
    has_changed_elsewhere: bool,
    /// Whether the last tick had to wait for a thread.
    is_crowded: bool,
    /// Whether the table lists the room as unsavable.
    is_unsavable: bool,
    /// Whether the room was packed for a move before.
    has_tried_move: bool,
    /// Created once a member requests the synchronized state.
    syncer: Option<Box<Syncer>>,
    ticks: Ticks<Hook>,
    mounted: Arc<MountedService>,
    /// What a loaded or moved room brought with it, until its ticks start.
    packed: Option<Box<PackedRoom<AnyValue>>>,
    saver: Option<Box<Saver>>,
    /// When the room stopped for a move, for the metrics.
    stopped_at: Option<std::time::Instant>,
    /// The members' final state, from their dismissal until the room is finished.
    finished: Option<Box<Finished>>,
    /// Counts the room toward the node's load while it has its value.
    ticket: Option<Ticket>,
    panic: LastPanic,
    opened_at: Instant,
    /// Set if the room has to check now and then that it could move.
    move_check_at: Option<Instant>,
}

/// Frees the room's key when its task is dropped, for whatever reason.
struct KeyGuard(Room);

impl Drop for KeyGuard {
    fn drop(&mut self) {
        // The actor is still in its slot if the task was aborted while idle.
        let actor = self.0.slot().close();
        crate::context::contain("dropping a room", || drop(actor));
        self.0.release_key();
    }
}

/// Runs a room for its whole lifetime on this node.
///
/// Even an idle room keeps this future allocated, so every step with large locals is boxed.
fn run(
    mounted: Arc<MountedService>,
    parts: Arc<AppParts>,
    room: Room,
    jobs: Jobs,
    moved: Option<PackedRoom<AnyValue>>,
) -> impl Future<Output = ()> + Send {
    let actor = Actor::new(mounted, parts, room.clone(), jobs, moved);

    OWN_ROOM.scope(room.clone(), async move {
        let key = KeyGuard(room);
        let room = &key.0;
        let mut actor = actor;
        // The alarm is allocated lazily, because many rooms never need a timer.
        let mut alarm = None;
        loop {
            if actor.is_held() {
                Box::pin(actor.await_release()).await;
            }

            actor.follow_saves();
            match room.poll(!actor.jobs.is_empty()) {
                Effect::Load => Box::pin(actor.load()).await,
                Effect::Open(Beginning::New) => Box::pin(actor.open(&[Stage::Init, Stage::AfterInit])).await,
                Effect::Open(Beginning::Loaded) => Box::pin(actor.open(&[Stage::AfterInit])).await,
                Effect::Open(Beginning::Moved) => Box::pin(actor.resume_after_move()).await,
                Effect::Serve { .. } if actor.is_move_check_due() => Box::pin(actor.check_move()).await,
                Effect::Serve { until, has_begun, has_ticks } => {
                    if has_begun && let Some(ticket) = &mut actor.ticket {
                        ticket.mark_running();
                    }

                    if let Some(hooks) = room.poll_presence() {
                        Box::pin(actor.run_presence_hooks(hooks)).await;
                        continue;
                    }

                    let round = actor.sync().await;
                    let until = until.into_iter().chain(room.presence_due()).min();
                    actor.set_alarm(&mut alarm, until, round, has_ticks);

                    // Other threads can borrow the actor during this wait.
                    let (woken, cause) = actor.idle(&mut alarm).await;
                    actor = woken;
                    match cause {
                        _ if actor.is_held() => {}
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
                    actor.mark_changed();
                }
                Effect::Save => Box::pin(actor.save()).await,
                Effect::Commit => Box::pin(actor.commit()).await,
                Effect::Write(content) => Box::pin(actor.write(content)).await,
                Effect::DeclineMove => room.respond_to_stop(None),
                Effect::StopForMove => Box::pin(actor.stop_for_move()).await,
                Effect::Carry(content) => Box::pin(actor.carry(content)).await,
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
        mounted: Arc<MountedService>,
        parts: Arc<AppParts>,
        room: Room,
        jobs: Jobs,
        moved: Option<PackedRoom<AnyValue>>,
    ) -> Box<Self> {
        Box::new(Self {
            mounted,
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
            is_unsavable: false,
            has_tried_move: false,
            panic: LastPanic::default(),
            opened_at: Instant::now(),
            move_check_at: None,
        })
    }

    /// Runs the application's hooks for one stage, up to the first that fails.
    async fn run_hooks(&mut self, stage: Stage) -> Result<()> {
        let Instance { value, room } = &mut self.instance;
        for hook in self.mounted.hooks.of(stage) {
            let_other_rooms_go(&self.parts).await;
            let name = Some((Code::Hook, &*self.mounted.table.name));
            let work = self.panic.watch(hook(value, room, &self.parts));
            let outcome = run_limited("hook", name, &self.parts, work).await;
            if let Err(error) | Ok(Err(error)) = outcome {
                return Err(error.blame_application_if(is_application_name(&self.mounted.table.name)));
            }
        }
        Ok(())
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
        for hook in &self.mounted.left {
            let work = hook(value, &leaver, room, &self.parts);
            let outcome = run_limited("hook", Some((Code::Hook, room.service())), &self.parts, work).await;
            if let Err(error) | Ok(Err(error)) = outcome {
                report_failed_leave(room, &leaver.session, &error);
            }
        }
        room.forget_seat(leaver.session.id());
        if room.table().orders_switches() && leaver.session.uid().is_some() {
            room.record(Event::UserLeft);
        }
        self.mark_changed();
    }

    /// Tells the syncer that the value may have changed.
    fn mark_changed(&mut self) {
        if let Some(syncer) = &mut self.syncer {
            syncer.handle_change();
        }
    }
}

/// Call this before code that may block, so that no other room is stranded on this thread.
async fn let_other_rooms_go(parts: &AppParts) {
    if parts.tasks.is_room_thread() {
        hand_over_timers().await;
    }
}

/// The member has left all the same: the hook may have had effects, so a retry could repeat them.
fn report_failed_leave(room: &Room, leaver: &Session, error: &Error) {
    let service = &**room.service();
    let key = room.key();
    let uid = leaver.uid();
    let user = uid.as_deref();
    metrics::counter!("dunlin_room_leaves_failed_total", "service" => service.to_owned()).increment(1);
    tracing::error!(service, key, user, error = %chain(error), "a room's leave hook failed");
}

fn log_hook(service: &Arc<str>, outcome: Result<()>) {
    if let Err(error) = outcome {
        tracing::error!(service = &**service, error = %chain(&error), "a room hook failed");
    }
}
