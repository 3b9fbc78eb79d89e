//! Waits for a room whose code runs elsewhere, such as in another process, before its task reads the value
//! or decides the room's fate. Other rooms never wait here.

use std::any::Any;
use std::time::Duration;

use dunlin_files::chain;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::Actor;
use crate::error::Result;
use crate::room::handle::{Instance, Room};
use crate::room::limits::{DRAIN_PATIENCE, MOVE_TIME, SETTLE_TIME};
use crate::room::state::life::Event;
use crate::room::utilization::ExternalUsage;
use crate::service::{AnyValue, BoxFuture, Code, run_limited};
use crate::session::Session;

/// Runs a service's rooms elsewhere, so that a handler can *post* its work and return before it has run. Pass
/// it to [`RoomMount::external`](crate::service::RoomMount::external).
///
/// The node drops each future after the call timeout at the latest, and continues without it.
pub trait ExternalRooms<S>: Send + Sync + 'static {
    /// Completes the room's posted work, and fetches what `drain` names. Returns `None` if nothing is left to
    /// do. Nothing else runs in the room until the future completes.
    fn drain<'a>(&self, value: &'a mut S, room: &'a Room, drain: Drain<'a>) -> Option<BoxFuture<'a, ()>>;

    /// Waits until a room can be created or loaded. An error fails the calls that would open it.
    fn ready(&self) -> BoxFuture<'_, Result<()>>;

    /// Returns why no room can run at the moment. A cluster node asks every second, and reports the reason as
    /// a fault. New rooms then avoid it, and it becomes *unfit* (unhealthy) if that lasts. A standalone node
    /// asks for each readiness check, so this must not block.
    fn fault(&self) -> Option<String>;

    /// Returns the latest report of the process that runs the rooms, which then counts toward the node's
    /// [`Utilization`](crate::Utilization). The node asks often, so this must not block.
    fn usage(&self) -> Option<ExternalUsage> {
        None
    }

    /// Returns why this release couldn't load the value that [`Drain::Value`] has fetched, although it can be
    /// written. Such a value is [listed](crate::Node::failing_rooms), and doesn't replace the room's last
    /// save. It can still move to a release that reads it.
    fn flaw(&self, value: &S) -> Option<String> {
        let _ = value;
        None
    }

    /// Waits for work that has outlived its room. A stopping node calls this once the rooms are gone.
    fn finish(&self) -> BoxFuture<'_, ()>;
}

/// What a room needs from [`ExternalRooms::drain`].
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Drain<'a> {
    /// Only the posted work, which may cancel a timer, remove a member or end the room. This precedes a move,
    /// the end, and each call that isn't quick. It also follows [`Room::mark_changed`].
    Posted,
    /// The synchronized parts, for the room's sessions and for these former ones.
    Parts(&'a [Session]),
    /// The value, which is serialized next.
    Value,
    /// The responses to the room's own calls, and other callbacks that are about to run. A move or a shutdown
    /// waits about a second for them. The node may drop this future at any time.
    Responses,
    /// Like `Responses`, but only for calls that the room's next host must not overtake. A move waits for
    /// them up to the call timeout, and at most for the first third of a shutdown.
    OrderedCalls,
}

/// An [`ExternalRooms`] with its room type erased.
pub(in crate::room) struct Erased<S>(pub(in crate::room) Box<dyn ExternalRooms<S>>);

impl<S: Any> ExternalRooms<AnyValue> for Erased<S> {
    fn drain<'a>(
        &self,
        value: &'a mut AnyValue,
        room: &'a Room,
        drain: Drain<'a>,
    ) -> Option<BoxFuture<'a, ()>> {
        self.0.drain(value.get_mut(), room, drain)
    }

    fn ready(&self) -> BoxFuture<'_, Result<()>> {
        self.0.ready()
    }

    fn fault(&self) -> Option<String> {
        self.0.fault()
    }

    fn usage(&self) -> Option<ExternalUsage> {
        self.0.usage()
    }

    fn flaw(&self, value: &AnyValue) -> Option<String> {
        self.0.flaw(value.get())
    }

    fn finish(&self) -> BoxFuture<'_, ()> {
        self.0.finish()
    }
}

impl Actor {
    pub(super) fn is_external(&self) -> bool {
        self.mounted.table.options.is_external
    }

    /// Waits until the room can be opened.
    pub(super) async fn wait_until_ready(&mut self) -> Result<()> {
        let Some(external) = &self.mounted.external else { return Ok(()) };
        run_limited("hook", None, &self.parts, external.ready()).await?
    }

    /// Returns `false` if the room is aborted, or its code didn't respond in time.
    pub(super) async fn drain(&mut self, drain: Drain<'_>) -> bool {
        let Instance { value, room } = &mut self.instance;
        let Some(external) = &self.mounted.external else { return true };
        if room.is_aborted() {
            return false;
        }
        let Some(work) = external.drain(value, room, drain) else { return true };

        let name = Some((Code::Hook, &**room.service()));
        let outcome = Box::pin(run_limited("hook", name, &self.parts, work)).await;
        if let Err(error) = &outcome {
            // Any room in that process may be the cause, so the line must not blame this one's code.
            let hint = "a save or a move may be skipped; the room that blocks the process has its own line";
            tracing::error!(
                service = &**room.service(),
                key = room.key(),
                error = %chain(error),
                hint,
                "cannot fetch a room's changes from the process that runs it"
            );
        }
        outcome.is_ok() && !room.is_aborted()
    }

    /// Fetches the value for a save or a move. Returns `false` if that failed, or if the room was closed or
    /// aborted meanwhile, so that its value must not continue anywhere.
    pub(super) async fn drain_value(&mut self) -> bool {
        if !self.is_external() {
            return true;
        }

        let is_drained = self.drain(Drain::Value).await;
        // The value may include a change that the room's code has never reported.
        self.mark_changed();
        if !is_drained {
            // A skipped save is only retried after a change.
            self.instance.room.record(Event::Changed);
        }
        is_drained && !self.instance.room.is_closing()
    }

    /// Completes the posted work before a move, and waits for the room's own calls. Those that have no order
    /// get only `time`.
    pub(super) async fn drain_for_move(&mut self, time: Duration) {
        let began = Instant::now();
        if self.await_calls(Drain::Responses, began + time).await.is_err() {
            let hurries_from = self.parts.rooms.hurries_from.get();
            let spare_time = hurries_from.map_or(MOVE_TIME, |from| from.saturating_duration_since(began));
            let until = began + spare_time.min(self.parts.call_timeout);

            if self.await_calls(Drain::OrderedCalls, until).await.is_err() {
                let service = &**self.instance.room.service();
                let key = self.instance.room.key();
                tracing::warn!(
                    service,
                    key,
                    "moving a room with unanswered calls, which later ones can overtake"
                );
            }
        }
        self.mark_changed();
    }

    /// Lets the callbacks that are about to run change the value before its last save.
    pub(super) async fn drain_for_shutdown(&mut self) {
        if self.is_external() {
            // Later callbacks are dropped, as in a move.
            timeout_at(Instant::now() + SETTLE_TIME, self.drain(Drain::Responses)).await.ok();
            self.mark_changed();
        }
    }

    /// Serves the mailbox until `calls` is drained or the room ends.
    async fn await_calls(&mut self, calls: Drain<'_>, until: Instant) -> Result<(), Elapsed> {
        let room = self.instance.room.clone();
        let serves_from = Instant::now() + DRAIN_PATIENCE;
        loop {
            self.drain(Drain::Posted).await;
            self.run_left_hooks().await;
            if !room.is_settled() {
                return Ok(());
            }

            // The called room may be moving too, and waiting for its own call to this one.
            let next_call = async {
                sleep_until(serves_from).await;
                room.mailbox().filled().await;
            };
            tokio::select! {
                biased;
                drained = timeout_at(until, self.drain(calls)) => return drained.map(drop),
                () = next_call, if Instant::now() < until => {}
            }
            if room.is_settled() {
                self.run_call(true).await;
            }
        }
    }
}
