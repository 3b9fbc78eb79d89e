//! Scheduled calls from a room to itself, including timers and deadlines, which are named calls.
//! `state/schedule.rs` defines their stages, and `state/life.rs` keeps a room available for deadlines.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_files::chain;
use tokio::time::Instant;

use super::Room;
use crate::context::ms;
use crate::error::{Error, Result};
use crate::room::limits::{SCHEDULED_LEN_MAX, SCHEDULED_MAX};
use crate::room::state::rejection;
use crate::room::state::schedule::{CallId, Outcome, ScheduledCall};
use crate::serializer::{SerializerKind, ToPayload};
use crate::service::service_name;
use crate::session::Session;

/// A scheduled call on its way to its handler.
#[derive(Debug, Clone)]
pub(crate) struct DueCall {
    pub(in crate::room) room: Room,
    id: CallId,
}

/// The target room of a call that a node made. It is stored in the call's session.
#[derive(Debug, Clone)]
pub(crate) enum RoomAddress {
    Key(Arc<str>),
    /// The room that scheduled the call.
    Room(DueCall),
}

impl RoomAddress {
    /// Parses a key from another node. Invalid UTF-8 becomes the empty key, which matches no room.
    pub(crate) fn from_key(key: &[u8]) -> Self {
        Self::Key(std::str::from_utf8(key).unwrap_or_default().into())
    }
}

/// The scheduled call for which this session was created, if any.
pub(crate) fn due_call(session: &Session) -> Option<DueCall> {
    if !session.is_placeholder() {
        return None;
    }
    match session.get::<RoomAddress>()? {
        RoomAddress::Room(due) => Some(due),
        RoomAddress::Key(_) => None,
    }
}

#[derive(Clone, Copy)]
enum Kind<'a> {
    Later,
    Timer(&'a str),
    Deadline(&'a str),
    Turn(&'a str),
}

impl Room {
    /// Calls one of this room's routes after `delay`, unless the room has ended by then. If the handler
    /// fails, the error is logged and counted, but the call isn't retried. For a call that must not be lost,
    /// use [`set_deadline`](Self::set_deadline).
    ///
    /// # Errors
    ///
    /// [`Error`] with code 500 if the route belongs to another service or the payload can't be encoded, or
    /// code 529 if the room already has 64 scheduled calls and timers. Also code 500 if their payloads would
    /// exceed 512 KiB in a room that moves or is saved.
    #[doc(alias = "set_timeout")]
    pub fn later(&self, delay: Duration, route: &str, body: &(impl ToPayload + ?Sized)) -> Result<()> {
        self.schedule(Kind::Later, delay, route, &|serializer| encode(serializer, body)).map(drop)
    }

    /// Like [`later`](Self::later), but named. It replaces any timer with the same name, which then doesn't
    /// run even if it is already due. Returns the due time on the [room's clock](Self::time), for a
    /// countdown.
    ///
    /// # Errors
    ///
    /// Same as [`later`](Self::later), and code 500 for an unknown route. The previous timer then remains
    /// set.
    pub fn set_timer(
        &self,
        name: &str,
        delay: Duration,
        route: &str,
        body: &(impl ToPayload + ?Sized),
    ) -> Result<u64> {
        self.schedule(Kind::Timer(name), delay, route, &|serializer| encode(serializer, body))
    }

    /// Like [`set_timer`](Self::set_timer), but for a call that must run even if all members have left.
    /// Timers and deadlines share one namespace.
    ///
    /// - A room that isn't saved stays open until the deadline has run.
    /// - A saved room is saved immediately. It may close, and reopens at the deadline, even after a crash or
    ///   a restart of all nodes. Its [clock](Self::time) and timers keep running in the meantime. If its
    ///   store [can't wake rooms](crate::RoomStore::can_wake), it stays open instead.
    /// - If the handler fails, panics or times out, it is retried with a backoff from one second to five
    ///   minutes, unless it has replaced or canceled the deadline, or ended the room. The future of a
    ///   [deferred](crate::Deferred) response doesn't count as part of the handler.
    ///
    /// After a crash, the handler may run a second time, so make its effects outside the room idempotent.
    ///
    /// A failed attempt doesn't roll back its changes. Without a store, a room loses its deadlines if its
    /// server crashes, or shuts down without moving it. Stored deadlines rely on the nodes' clocks, so keep
    /// them synchronized.
    ///
    /// # Errors
    ///
    /// Same as `set_timer`. Also code 500 if the handler's [`Msg`](crate::Msg) can't decode the payload, and
    /// code 404 on a clone of a room that has ended or moved.
    #[doc(alias = "set_alarm")]
    pub fn set_deadline(
        &self,
        name: &str,
        delay: Duration,
        route: &str,
        body: &(impl ToPayload + ?Sized),
    ) -> Result<u64> {
        self.schedule(Kind::Deadline(name), delay, route, &|serializer| encode(serializer, body))
    }

    /// Like [`set_deadline`](Self::set_deadline), but for a deadline that a member must meet, so that an
    /// outage can't make it expire. Use it with `saved` and [`rejoin`](crate::service::RoomMount::rejoin).
    ///
    /// The deadline is suspended when the room's host or a member's gate crashes, freezes or shuts down
    /// without a successor. It starts over with the whole `delay` once no member is
    /// [expected](Self::expected). A member that disconnects or logs in again gains no time.
    ///
    /// The deadline also pauses for up to a minute if all players, and at least two, lose their connections
    /// together, as when a load balancer restarts. That needs resumable sessions, and no player can stop the
    /// clock alone.
    ///
    /// That pause begins if the connections are lost within 3 s. The turn continues with its remaining time,
    /// and at least 5 s, once all players are back or have left, or one has been back for as long as the
    /// outage lasted (at least 5 s). A balancer can also hang without closing its connections. So in a turn's
    /// last 30 s, gates ping its players every 2 s, and drop a connection that is silent for 5 s after that.
    /// Plain TCP has no pings, and relies on heartbeats.
    ///
    /// A stall of the room counts as an outage after 2 to 3 s. Before the deadline expires, the host waits up
    /// to `lease_ttl` for the members' gates to respond.
    ///
    /// Because the due time can change, read it with [`due_time`](Self::due_time) for a countdown:
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use dunlin::{Result, Room, service};
    ///
    /// #[derive(Default, serde::Serialize, serde::Deserialize)]
    /// struct Game {}
    ///
    /// #[service(room, saved = "1s", rejoin = "10s")]
    /// impl Game {
    ///     #[request]
    ///     async fn play(&mut self, room: Room) -> Result<()> {
    ///         room.set_turn_deadline("turn", Duration::from_secs(30), "Game.forfeit", &())
    ///     }
    ///
    ///     #[request(internal)]
    ///     async fn forfeit(&mut self, room: Room) -> Result<()> {
    ///         room.end();
    ///         Ok(())
    ///     }
    ///
    ///     #[synced]
    ///     fn turn_ends_at(&self, room: &Room) -> Option<u64> {
    ///         room.due_time("turn")
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// Same as `set_deadline`.
    pub fn set_turn_deadline(
        &self,
        name: &str,
        delay: Duration,
        route: &str,
        body: &(impl ToPayload + ?Sized),
    ) -> Result<()> {
        self.schedule(Kind::Turn(name), delay, route, &|serializer| encode(serializer, body)).map(drop)
    }

    /// Returns when a timer or deadline is due on the [room's clock](Self::time). Returns `None` if none has
    /// this name, or while an outage [suspends](Self::set_turn_deadline) it.
    #[must_use]
    pub fn due_time(&self, name: &str) -> Option<u64> {
        let due = self.lock().schedule.due_of(name)?;
        Some(self.time_at(due))
    }

    /// Returns the name and [`due_time`](Self::due_time) of each timer and deadline.
    #[doc(hidden)] // Hidden because only `dunlin-scripts` keeps a copy of the timers.
    #[must_use]
    pub fn due_times(&self) -> Vec<(String, Option<u64>)> {
        let locked = self.lock();
        let time_at = |due| ms(locked.listing.age_at(due));
        locked.schedule.timers().map(|(name, due)| (name.to_owned(), due.map(time_at))).collect()
    }

    /// Returns how many more calls can be scheduled, and how many more bytes their payloads can have.
    #[doc(hidden)] // Hidden because only `dunlin-scripts` keeps a copy of the timers.
    #[must_use]
    pub fn schedule_space(&self) -> (usize, usize) {
        let locked = self.lock();
        let count = locked.schedule.calls().count();
        let len: usize = locked.schedule.calls().map(|(_, call)| call.body.len()).sum();
        (SCHEDULED_MAX.saturating_sub(count), SCHEDULED_LEN_MAX.saturating_sub(len))
    }

    /// Cancels a timer or deadline, even if it is already due. Returns `false` if none has this name, or if
    /// it is a timer whose handler has started.
    pub fn cancel_timer(&self, name: &str) -> bool {
        let was_set = self.lock().schedule.cancel(name);
        if was_set {
            self.request_round();
        }
        self.wake();
        was_set
    }

    /// Schedules a call, and returns its due time on the room's clock.
    fn schedule(
        &self,
        kind: Kind<'_>,
        delay: Duration,
        route: &str,
        encode: &dyn Fn(&SerializerKind) -> Result<Bytes>,
    ) -> Result<u64> {
        let (name, failures) = match kind {
            Kind::Later => (None, None),
            Kind::Timer(name) => (Some(name), None),
            Kind::Deadline(name) | Kind::Turn(name) => (Some(name), Some(0)),
        };
        if failures.is_some() && self.lock().life.has_ended() {
            return Err(rejection::no_room());
        }
        if service_name(route) != &*self.0.table.name {
            return Err(self.foreign_route(route));
        }
        let app = self.app()?;
        let entry = app.own_routes().ok().map(|routes| routes.own(route));
        if name.is_some() && matches!(entry, Some(None)) {
            return Err(self.foreign_route(route));
        }
        let entry = entry.flatten();
        let body = encode(entry.as_ref().map_or(&app.serializer, |entry| entry.timer_serializer()))?;
        if let Some(Err(error)) = entry.map(|entry| entry.check_payload(&body)) {
            if failures.is_some() {
                let cause = format!("`{route}` cannot decode the payload of a deadline: {}", chain(&error));
                return Err(Error::internal("internal error").with_cause(cause));
            }
            self.log_undecodable(route, &error);
        }
        if let Some(cause) = self.excess_of(name, &body) {
            return Err(Error::internal("internal error").with_cause(cause));
        }

        let due =
            Instant::now().checked_add(delay).ok_or_else(|| Error::internal("the delay is too long"))?;
        let turn = if matches!(kind, Kind::Turn(_)) { Some(delay) } else { None };
        let call =
            ScheduledCall { name: name.map(str::to_owned), route: route.to_owned(), body, failures, turn };
        if !self.lock().schedule.add(due, call) {
            return Err(Error::overloaded(format!("a room may schedule at most {SCHEDULED_MAX} calls")));
        }
        // A part may show the due time.
        if name.is_some() {
            self.request_round();
        }
        self.wake();
        Ok(self.time_at(due))
    }

    /// Explains why the room would become too large to pack with this call, if it would.
    fn excess_of(&self, name: Option<&str>, body: &[u8]) -> Option<String> {
        if !self.0.table.options.survival.moves() {
            return None;
        }

        let locked = self.lock();
        let kept = locked.schedule.calls().filter(|(_, call)| name.is_none() || call.name.as_deref() != name);
        let len = body.len() + kept.map(|(_, call)| call.body.len()).sum::<usize>();
        if len <= SCHEDULED_LEN_MAX {
            return None;
        }
        Some(format!(
            "the room's timers would have {len} bytes of data, over the limit of {SCHEDULED_LEN_MAX}: keep \
             the data in its state, and pass an ID"
        ))
    }

    fn log_undecodable(&self, route: &str, error: &Error) {
        if let Some(left_out) = self.0.table.undecodable_timers.admit() {
            let key = self.key();
            let error = chain(error);
            let hint = "the value passed to `set_timer` or `later` must match the handler's `Msg`";
            tracing::warn!(route, key, error, hint, left_out, "a timer's handler cannot decode its payload");
        }
    }

    fn foreign_route(&self, route: &str) -> Error {
        let service = self.service();
        let cause = format!("`{route}` is not a route of the room: name a handler as `{service}.method`");
        Error::internal("internal error").with_cause(cause)
    }

    pub(in crate::room) fn scheduled_routes(&self) -> Vec<String> {
        self.lock().schedule.calls().map(|(_, call)| call.route.clone()).collect()
    }

    /// Returns a future that makes the next due call. Spawn it as a separate task, because the call passes
    /// through the layers and the mailbox like any other.
    pub(in crate::room) fn next_scheduled(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        let (id, call) = self.lock().schedule.send(Instant::now())?;
        Some(DueCall { room: self.clone(), id }.make(call))
    }
}

fn encode(serializer: &SerializerKind, body: &(impl ToPayload + ?Sized)) -> Result<Bytes> {
    body.to_timer_payload(serializer).map_err(|error| Error::internal("internal error").with_cause(error))
}

impl DueCall {
    pub(crate) fn key(&self) -> &str {
        self.room.key()
    }

    /// Records that the call is entering its room's mailbox.
    pub(in crate::room) fn queue(&self) {
        self.room.lock().schedule.queue(self.id);
    }

    /// Starts the call on the room's task. Returns `false` if it has already run or was canceled.
    pub(in crate::room) fn start(&self) -> bool {
        self.room.lock().schedule.start(self.id)
    }

    /// Records the handler's success. Call this before anything else runs in the room, so that no save
    /// contains both the deadline and its effect.
    pub(in crate::room) fn succeed(&self) {
        self.room.lock().schedule.succeed(self.id);
    }

    async fn make(self, call: ScheduledCall) {
        if call.turn.is_some() {
            // If a gate is down, the room suspends the turn in the meantime, which cancels this call.
            self.room.wait_for_gates().await;
            // So does a blackout that has begun since the last check.
            self.room.check_attendance();
            self.room.wake();
        }

        let is_deadline = call.is_deadline();
        let ScheduledCall { route, body, .. } = call;
        let outcome =
            async { self.room.app()?.call_room(RoomAddress::Room(self.clone()), &route, body).await }.await;

        let finished = {
            let mut locked = self.room.lock();
            if locked.schedule.take_cancelled(self.id) {
                return;
            }
            if !locked.life.is_ending() {
                locked.schedule.finish(self.id, outcome.is_ok(), Instant::now())
            } else if locked.schedule.is_pending(self.id) {
                // The call travels with the room, to the store or to the next host.
                Outcome::NotRun
            } else {
                Outcome::Removed
            }
        };
        // A deadline that is retried has a new due time, and a call that has failed early caused no round.
        if outcome.is_err() {
            self.room.request_round();
        }
        self.room.wake();

        let retry_in_s = match finished {
            Outcome::NotRun => return,
            Outcome::Retried(pause) => Some(pause.as_secs()),
            Outcome::Removed => None,
        };
        if let Err(error) = outcome {
            let key = self.room.key();
            let error = chain(&error);
            self.room.count_failed_timer(is_deadline, "error");
            tracing::error!(route, key, %error, retry_in_s, "a room's scheduled call failed");
        }
    }
}
