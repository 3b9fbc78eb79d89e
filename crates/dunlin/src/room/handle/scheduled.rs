//! Calls that a room makes to itself later, and timers, which are such calls with names. `schedule.rs` has their stages.

use std::time::Duration;

use bytes::Bytes;
use dunlin_files::chain;
use serde::Serialize;
use tokio::time::Instant;

use super::Room;
use crate::error::{Error, Result};
use crate::room::call::RoomAddress;
use crate::room::limits::SCHEDULED_MAX;
use crate::room::schedule::{CallId, ScheduledCall};
use crate::serializer::{SerializerKind, exact};
use crate::service::service_name;

/// A scheduled call on its way to its handler.
#[derive(Debug, Clone)]
pub(crate) struct DueCall {
    pub(in crate::room) room: Room,
    id: CallId,
}

impl Room {
    /// Calls a route of this room after `delay`, unless the room has ended by then. An error of the handler
    /// is logged.
    ///
    /// # Errors
    ///
    /// [`Error`] with code 500 if the route belongs to another service or the payload cannot be encoded, 529
    /// if the room has scheduled 64 calls and timers already.
    pub fn later(&self, delay: Duration, route: &str, body: &(impl Serialize + ?Sized)) -> Result<()> {
        self.schedule(None, delay, route, &|serializer| encode(serializer, body)).map(drop)
    }

    /// As [`later`](Self::later), but replaces the timer with this name, which then does not run even if it is
    /// due already. Returns the time on the [room's clock](Self::time) at which the new one is due, for a
    /// countdown.
    ///
    /// # Errors
    ///
    /// As [`later`](Self::later), and code 500 for an unknown route. The earlier timer remains then.
    pub fn set_timer(
        &self,
        name: &str,
        delay: Duration,
        route: &str,
        body: &(impl Serialize + ?Sized),
    ) -> Result<u64> {
        self.schedule(Some(name), delay, route, &|serializer| encode(serializer, body))
    }

    /// Cancels a timer, even if it is due already. `false`: no timer has this name, or its handler has
    /// started.
    pub fn cancel_timer(&self, name: &str) -> bool {
        let was_set = self.lock().schedule.cancel(name);
        self.wake();
        was_set
    }

    /// Adds a call, and returns its time on the room's clock.
    fn schedule(
        &self,
        name: Option<&str>,
        delay: Duration,
        route: &str,
        encode: &dyn Fn(&SerializerKind) -> Result<Bytes>,
    ) -> Result<u64> {
        if service_name(route) != &*self.0.table.name {
            return Err(self.foreign_route(route));
        }
        let app = self.app()?;
        let entry = app.own_routes().ok().map(|routes| routes.own(route));
        if name.is_some() && matches!(entry, Some(None)) {
            return Err(self.foreign_route(route));
        }
        let entry = entry.flatten();
        let body = encode(entry.as_ref().map_or(&app.serializer, |entry| entry.serializer()))?;
        let due =
            Instant::now().checked_add(delay).ok_or_else(|| Error::internal("the delay is too long"))?;
        let call = ScheduledCall { name: name.map(str::to_owned), route: route.to_owned(), body };
        if !self.lock().schedule.add(due, call) {
            return Err(Error::overloaded(format!("a room may schedule {SCHEDULED_MAX} calls")));
        }
        self.wake();
        Ok(self.time_at(due))
    }

    fn foreign_route(&self, route: &str) -> Error {
        let service = self.service();
        let cause = format!("`{route}` is not a route of the room: name a handler as `{service}.method`");
        Error::internal("internal error").with_cause(cause)
    }

    /// The work of a scheduled call that is due. The call goes through the layers and the mailbox like all others, so it needs a task of its own.
    pub(in crate::room) fn next_scheduled(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        let (id, call) = self.lock().schedule.send(Instant::now())?;
        Some(DueCall { room: self.clone(), id }.make(call))
    }

    /// Whether calls were scheduled or have run since this was called last.
    pub(in crate::room) fn take_schedule_change(&self) -> bool {
        self.lock().schedule.take_change()
    }
}

/// The payload of a scheduled call. JSON has format 2 of `serializer/exact.rs` if the value needs that.
fn encode(serializer: &SerializerKind, body: &(impl Serialize + ?Sized)) -> Result<Bytes> {
    if let SerializerKind::Json = serializer {
        let text = exact::write(body).map_err(|error| Error::internal("internal error").with_cause(error))?;
        if exact::is_tagged(text.as_bytes()) {
            return Ok(text.into());
        }
    }
    let mut bytes = Vec::new();
    serializer.serialize(body, &mut bytes)?;
    Ok(bytes.into())
}

impl DueCall {
    /// Key of the room that has scheduled it.
    #[cfg(feature = "cluster")]
    pub(crate) fn key(&self) -> &str {
        self.room.key()
    }

    /// The call goes to the mailbox of its room.
    pub(in crate::room) fn queue(&self) {
        self.room.lock().schedule.queue(self.id);
    }

    /// Removes the call from the schedule, on the task of its room. `false`: it has run before, or was cancelled.
    pub(in crate::room) fn start(&self) -> bool {
        self.room.lock().schedule.start(self.id)
    }

    async fn make(self, ScheduledCall { route, body, .. }: ScheduledCall) {
        let outcome =
            async { self.room.app()?.call_room(RoomAddress::Room(self.clone()), &route, body).await }.await;
        let stays = {
            let mut locked = self.room.lock();
            if locked.schedule.take_cancelled(self.id) {
                return;
            }
            if locked.state.is_ending() {
                // It goes with the room, to the store or to the next node.
                locked.schedule.contains(self.id)
            } else {
                locked.schedule.finish(self.id, Instant::now())
            }
        };
        self.room.wake();
        if let (Err(error), false) = (outcome, stays) {
            let key = self.room.key();
            tracing::error!(route, key, error = %chain(&error), "a scheduled call of a room failed");
        }
    }
}
