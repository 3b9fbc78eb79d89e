//! A live copy of a room's synchronized state.
//!
//! This file contains the handle. A `stay` keeps the client in the room. The connection task applies patches
//! directly to a mirror (`sync/mirror.rs`), so they are never queued. The task in `sync/follower.rs` sends
//! `$sync` and `$ack` whether or not the application reads the value.

mod clock;
mod follower;
mod live_queue;
mod mirror;
mod tie;

use std::fmt;
use std::marker::PhantomData;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_wire::sync::State as RoomState;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

pub(crate) use self::clock::TimeOfDay;
use self::follower::Follower;
use self::live_queue::LiveQueue;
pub(crate) use self::mirror::Mirrors;
use self::mirror::{Mirror, MirrorState};
pub(crate) use self::tie::takes_member_calls;
use crate::client::{Client, WeakClient, decode_response};
use crate::client_shared::ClientShared;
use crate::error::{RequestError, ServerError};
use crate::limits::LIVE_WAIT_MAX;
use crate::state::{State, StateWatch};
use crate::stay::{Place, Stay, StayEnd, encode_request, is_repeated, reason_of};

/// A room's synchronized state; see [`Client::sync`]. Dropping it stops updates, but the client stays in the
/// room unless the handle is [tied](Self::tied).
///
/// # Examples
///
/// ```
/// # async fn run(client: dunlin_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// #[derive(serde::Deserialize)]
/// struct Table {
///     players: Vec<String>,
/// }
///
/// let mut table = client.sync::<Table>("Table.join", "pond");
/// let full = table.wait_for(|table| table.players.len() == 4).await?;
/// println!("starting with {:?}", full.players);
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RoomState")]
#[must_use = "dropping it ends the synchronization"]
pub struct Synced<T> {
    /// `None` for the presence of a channel, whose subscription keeps the client in the room.
    stay: Option<Stay>,
    client: WeakClient,
    /// Stored because the handle may be dropped outside the runtime.
    runtime: Handle,
    follower: JoinHandle<()>,
    mirror: Arc<Mirror>,
    /// Notified only when the value changes.
    changes: watch::Receiver<MirrorState>,
    states: StateWatch,
    live_queue: LiveQueue,
    value: PhantomData<fn() -> T>,
}

/// Why a [`Synced`] returns no value.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum SyncError {
    /// The first snapshot has not arrived yet.
    #[error("no room state has arrived yet")]
    NoValue,
    /// The join call or `$sync` has failed, for example with 403, or with 404 because the service has no
    /// synchronized parts.
    #[error("request {route} failed")]
    Request {
        /// The request's route.
        route: String,
        /// The request's error.
        #[source]
        source: Arc<RequestError>,
    },
    /// Synchronization has ended, so there will be no more changes.
    #[error("synchronization has ended: {0}")]
    Ended(StayEnd),
    /// The state does not have the expected type.
    #[error("failed to deserialize the room state")]
    Deserialize(#[source] Arc<serde_json::Error>),
    /// The room's tick keeps failing, so its state is stuck. Only [`Synced::error`] returns this.
    #[error("the room's tick keeps failing")]
    TickFailed,
}

impl SyncError {
    /// Returns the server's error response, if any.
    #[must_use]
    pub fn server(&self) -> Option<&ServerError> {
        match self {
            Self::Request { source, .. } => source.server(),
            _ => None,
        }
    }
}

impl Client {
    /// Enters a room of a dunlin server as [`Client::stay`] does, and keeps a copy of its synchronized state.
    /// `T` has a field for each part that the program reads, or is [`serde_json::Value`].
    ///
    /// The client requests a snapshot after a missed patch and after each rejoin. Transient errors are
    /// retried; a permanent error ends synchronization. The handle follows one room: if that is lost, it
    /// ends with [`StayEnd::Lost`], unless it [starts over](Synced::starts_over). Once you call this, the
    /// client's subscriptions no longer receive `$patch` pushes.
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    pub fn sync<T>(&self, route: &str, request: &(impl Serialize + ?Sized)) -> Synced<T> {
        self.start_sync(route, encode_request(request), None, |_, _| Ok(()))
    }

    /// Like [`Client::sync`], but for a service with `many`. `room` is the key of the room that the call
    /// enters.
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    pub fn sync_room<T>(&self, route: &str, request: &(impl Serialize + ?Sized), room: &str) -> Synced<T> {
        self.start_sync(route, encode_request(request), Some(room), |_, _| Ok(()))
    }

    /// Like [`Client::sync`], but with any payload. `room` is only for a service with `many`.
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    pub fn sync_raw<T>(&self, route: &str, payload: impl Into<Bytes>, room: Option<&str>) -> Synced<T> {
        self.start_sync(route, Ok(payload.into()), room, |_, _| Ok(()))
    }

    /// Like [`Client::sync`], but passes the join call's responses and errors to `entered`, as
    /// [`Client::stay`] does. `room` only applies to services with `many`.
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    pub fn sync_with<T, Res: DeserializeOwned>(
        &self,
        route: &str,
        request: &(impl Serialize + ?Sized),
        room: Option<&str>,
        mut entered: impl FnMut(Result<Res, &RequestError>) + Send + 'static,
    ) -> Synced<T> {
        self.start_sync(route, encode_request(request), room, move |route, outcome| match outcome {
            Ok(response) => decode_response(route, response).map(|response| entered(Ok(response))),
            Err(error) => {
                entered(Err(error));
                Ok(())
            }
        })
    }

    fn start_sync<T, F>(
        &self,
        route: &str,
        payload: Result<Bytes, RequestError>,
        room: Option<&str>,
        mut entered: F,
    ) -> Synced<T>
    where
        F: FnMut(&str, Result<&Bytes, &RequestError>) -> Result<(), RequestError> + Send + 'static,
    {
        let place = self.shared().places.add(route, payload.as_deref().unwrap_or_default());
        place.set_synced();
        let mut synced = Synced::follow(self.downgrade(), self.shared(), Arc::clone(&place), room);

        let reported = Arc::clone(&synced.mirror);
        let report = move |route: &str, outcome: Result<Bytes, RequestError>| {
            let decoded = entered(route, outcome.as_ref());
            if let Err(error) = outcome.and(decoded) {
                let place = &reported.place;
                let is_rejected = !is_repeated(&error, place.was_entered()) && !place.is_lost_by(&error);
                reported.handle_error(route, error, is_rejected);
            }
        };

        let stay = self.visit(place, route, payload, Box::new(report));
        synced.stay = Some(stay);
        synced
    }
}

impl<T: DeserializeOwned> Synced<T> {
    /// Deserializes and returns the latest value. It remains available while reconnecting and after
    /// synchronization ends. After [`StayEnd::Closed`], it is the room's final state.
    ///
    /// # Errors
    ///
    /// [`SyncError::NoValue`] before the first snapshot, or [`SyncError::Deserialize`]. [`SyncError::Ended`]
    /// after a logout, and if the room has closed without its final state arriving.
    pub fn get(&self) -> Result<T, SyncError> {
        let state = self.changes.borrow().replica.state().cloned();
        self.read(state)
    }

    /// Waits for a value that neither this method nor [`Synced::wait_for`] has returned yet. Changes since
    /// the previous call are coalesced. A snapshot equal to the current value doesn't count as a change.
    ///
    /// # Errors
    ///
    /// After the last value, returns [`SyncError::Request`] if a call was rejected and [`SyncError::Ended`]
    /// otherwise. [`SyncError::Deserialize`] only applies to a single value.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: no change is lost.
    pub async fn changed(&mut self) -> Result<T, SyncError> {
        tokio::select! {
            // Cannot fail: `self.mirror` holds the sender.
            _ = self.changes.changed() => {}
            end = self.mirror.place.ended() => {
                if !self.changes.has_changed().unwrap_or(false) {
                    return Err(match self.error() {
                        Some(error) if end == StayEnd::Refused => error,
                        _ => SyncError::Ended(end),
                    });
                }
            }
        }
        self.take()
    }

    /// Returns the latest value if `is_wanted` accepts it, and otherwise waits for one that it accepts.
    ///
    /// # Errors
    ///
    /// Same as [`Synced::changed`].
    ///
    /// # Cancel safety
    ///
    /// Cancel safe, but [`Synced::changed`] does not return the values that `is_wanted` has rejected.
    pub async fn wait_for(&mut self, mut is_wanted: impl FnMut(&T) -> bool) -> Result<T, SyncError> {
        let mut value = match self.take() {
            Err(SyncError::NoValue) => self.changed().await?,
            latest => latest?,
        };
        while !is_wanted(&value) {
            value = self.changed().await?;
        }
        Ok(value)
    }

    fn take(&mut self) -> Result<T, SyncError> {
        let state = self.changes.borrow_and_update().replica.state().cloned();
        self.read(state)
    }

    /// Deserializes a state. The caller holds no lock, so the connection does not wait for this.
    fn read(&self, state: Option<RoomState>) -> Result<T, SyncError> {
        match self.end() {
            // The state may have private parts, which the next user must not see.
            Some(end @ StayEnd::LoggedOut) => return Err(SyncError::Ended(end)),
            // A stale state must not pass for the result.
            Some(end @ StayEnd::Closed) if !self.mirror.has_last_push() => return Err(SyncError::Ended(end)),
            _ => {}
        }

        state.ok_or(SyncError::NoValue)?.read().map_err(|error| SyncError::Deserialize(Arc::new(error)))
    }
}

impl<T> Synced<T> {
    /// Starts mirroring a place's room.
    pub(crate) fn follow(
        client: WeakClient,
        shared: &ClientShared,
        place: Arc<Place>,
        room: Option<&str>,
    ) -> Self {
        let mirror = shared.mirrors.add(place, room);
        let states = StateWatch::new(shared.state.subscribe());
        let changes = mirror.subscribe();
        let follower = Follower::spawn(client.clone(), states.clone(), Arc::clone(&mirror));

        Self {
            stay: None,
            client,
            runtime: Handle::current(),
            follower,
            mirror,
            changes,
            states,
            live_queue: LiveQueue::default(),
            value: PhantomData,
        }
    }

    /// The room's clock as of the latest push, or `None` before the first snapshot. The clock goes backward
    /// after a crash or a new start.
    #[must_use]
    pub fn time(&self) -> Option<Duration> {
        self.changes.borrow().replica.time().map(Duration::from_millis)
    }

    /// Estimates the room's current time, for example for a countdown. Returns `None` before the first
    /// snapshot. The estimate lags by the push latency and accounts for device sleep.
    #[must_use]
    pub fn now(&self) -> Option<Duration> {
        self.mirror.room_time()
    }

    /// How much of the room's time a crash has undone. It is returned once, when the handle is
    /// [live](Self::is_live) again or has ended.
    #[doc(alias = "rollback")]
    #[must_use]
    pub fn take_undone(&self) -> Option<Duration> {
        if self.is_settled() { self.mirror.take_undone() } else { None }
    }

    /// Whether that crash has undone one of this client's successful requests to the room. Like
    /// [`take_undone`](Self::take_undone), it reports each crash once.
    #[must_use]
    pub fn take_undone_calls(&self) -> bool {
        self.is_settled() && self.mirror.take_undone_calls()
    }

    /// Whether a new room has replaced a lost one, for a handle that [starts over](Self::starts_over). Like
    /// [`take_undone`](Self::take_undone), it reports that once.
    #[must_use]
    pub fn take_started_over(&self) -> bool {
        self.is_settled() && self.mirror.take_started_over()
    }

    /// Whether the handle isn't waiting for its room.
    fn is_settled(&self) -> bool {
        self.is_live() || self.end().is_some()
    }

    /// Makes a request to the room once the handle is [live](Self::is_live), and retries it after 409
    /// `not_in_room`, which means that it didn't run. Use it for moves that must wait out a failover:
    /// `table.when_live(|| client.request("Table.play", &card))`.
    ///
    /// Calls that wait for one handle send their requests in the order in which they began, as long as you
    /// keep polling them.
    ///
    /// # Errors
    ///
    /// Any other error of the request, or [`RequestError::NotConnected`] if the handle ends or 15 seconds
    /// pass first.
    ///
    /// # Cancel safety
    ///
    /// Same as the request.
    pub async fn when_live<Res, F>(&self, request: impl FnMut() -> F) -> Result<Res, RequestError>
    where
        F: Future<Output = Result<Res, RequestError>>,
    {
        let shared = self.client.upgrade().map(|client| Arc::clone(client.shared()));
        let shared = shared.ok_or(RequestError::NotConnected)?;
        let call = pin!(self.retry_until_live(request));
        shared.users.guard(call).await?
    }

    async fn retry_until_live<Res, F>(&self, mut request: impl FnMut() -> F) -> Result<Res, RequestError>
    where
        F: Future<Output = Result<Res, RequestError>>,
    {
        let deadline = Instant::now() + LIVE_WAIT_MAX;
        let ticket = self.live_queue.begin();

        while self.end().is_none() && Instant::now() < deadline {
            if self.is_live() && ticket.is_first() {
                match ticket.send(request()).await {
                    Err(RequestError::Server(error)) if reason_of(&error) == Some("not_in_room") => {}
                    outcome => return outcome,
                }
            }
            ticket.pause().await;
        }
        Err(RequestError::NotConnected)
    }

    /// Ties room membership to this handle: the session leaves when the client's last handle for the service
    /// (or, with `many`, for the room) is dropped. If disconnected, it leaves on resume.
    ///
    /// Has no effect on channel presence, or on gates without the `member/1` capability.
    #[doc(alias = "leave_on_drop")]
    pub fn tied(self) -> Self {
        self.mirror.tie();
        self
    }

    /// Lets the handle enter another room with the same key if its room is lost, instead of ending with
    /// [`StayEnd::Lost`]. Use it for lobbies and queues. A `create` route never opens a second room.
    pub fn starts_over(self) -> Self {
        self.mirror.place.set_starts_over();
        self
    }

    /// Whether the value follows the room: the client is connected, has a snapshot, and has detected no loss
    /// since. It is also `false` while the room's tick keeps failing.
    #[must_use]
    pub fn is_live(&self) -> bool {
        matches!(self.states.current(), State::Connected { .. })
            && self.mirror.is_live()
            && !self.is_tick_failing()
    }

    fn is_tick_failing(&self) -> bool {
        self.changes.borrow().replica.state().is_some_and(RoomState::is_tick_failing)
    }

    /// The rejection that ended synchronization, or a transient error that has kept the client out of the
    /// room for 10 seconds (429 and [full servers](ServerError::is_node_full) are reported immediately).
    /// Otherwise, [`SyncError::TickFailed`] while the tick is failing.
    #[must_use]
    pub fn error(&self) -> Option<SyncError> {
        let error = self.changes.borrow().error.clone();
        if error.is_none() && self.end().is_none() && self.is_tick_failing() {
            return Some(SyncError::TickFailed);
        }
        error
    }

    /// Why the synchronization has ended; `None` while it continues.
    #[must_use]
    pub fn end(&self) -> Option<StayEnd> {
        self.mirror.place.end()
    }

    /// Waits until the synchronization ends.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: it has no effect on the synchronization.
    pub async fn ended(&self) -> StayEnd {
        self.mirror.place.ended().await
    }
}

impl<T> Drop for Synced<T> {
    fn drop(&mut self) {
        self.follower.abort();
        if self.stay.is_some() {
            // No handle is left to read the reason.
            self.mirror.place.finish(StayEnd::ClientClosed);
            // In all other cases, the session has already left or a later call owns its seat in the service.
            if self.mirror.is_tied() && matches!(self.end(), Some(StayEnd::ClientClosed | StayEnd::Refused)) {
                tie::release(
                    &self.runtime,
                    self.client.clone(),
                    self.states.clone(),
                    Arc::clone(&self.mirror),
                );
            }
        }
    }
}

impl<T> fmt::Debug for Synced<T> {
    // The value may be large, and may contain secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Synced").field("time", &self.time()).field("end", &self.end()).finish_non_exhaustive()
    }
}
