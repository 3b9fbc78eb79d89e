//! Keeps a client in a room by resending the join call whenever the client may have left or missed pushes.
//!
//! This file contains the task that makes the calls. `stay/places.rs` decides when to rejoin and when to
//! stop.

mod places;

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use dunlin_wire::member::{RELEASE_ROUTE, ReleaseBody};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::task::coop::unconstrained;
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{Instant, sleep};

pub use self::places::StayEnd;
pub(crate) use self::places::{Place, Places};
use crate::channel::Inbox;
use crate::client::{Client, WeakClient, decode_response};
use crate::error::{RequestError, ServerError};
use crate::limits::{FAILOVER_PAUSE_MAX, FAILOVER_TIME, STAY_PAUSES, STAY_REPORT_AFTER};
use crate::rejection::is_temporary;
use crate::state::{State, StateWatch};

/// Keeps a client in a room; see [`Client::stay`]. Dropping it stops rejoining but does not leave the room.
///
/// # Examples
///
/// ```
/// # async fn run(client: dunlin_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let stay = client.stay("Chat.join", "pond", |response: Result<Vec<String>, _>| match response {
///     Ok(members) => println!("joined {members:?}"),
///     Err(error) => println!("cannot join: {error}"),
/// });
/// println!("no longer in the room: {:?}", stay.ended().await);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "dropping it ends the repetition"]
pub struct Stay {
    task: JoinHandle<()>,
    place: Arc<Place>,
}

impl Stay {
    /// Why the stay ended, or `None` while it is active.
    #[must_use]
    pub fn end(&self) -> Option<StayEnd> {
        self.place.end()
    }

    /// Waits until the stay ends.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: it has no effect on the stay.
    pub async fn ended(&self) -> StayEnd {
        self.place.ended().await
    }
}

impl Drop for Stay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Receives a join call's route and result.
type Report = dyn FnMut(&str, Result<Bytes, RequestError>) + Send;

impl Client {
    /// Makes a call that joins a room on a dunlin server, or subscribes to something else. The call is resent
    /// when a new session starts, when pushes may have been missed, and when the room is lost or shuts down
    /// with its node. The stay [ends](Stay::ended) when the service closes the room or removes the session. A
    /// connected client sends this call ahead of any later calls.
    ///
    /// A `create` route returns to the room that it has created, and runs its handler again there. If that
    /// room is gone, `entered` receives 404 `no_room`, and the stay ends with [`StayEnd::Lost`].
    ///
    /// `entered` receives every response. It also receives permanent errors such as 403, after which the call
    /// is retried in the next session. Transient errors are retried with backoff. These include 503 and, once
    /// the call has succeeded before, 401, 404 and 409 `full`. `entered` receives one of them if they persist
    /// for 10 seconds, or immediately for 429 and [full servers](ServerError::is_node_full). Dropping the
    /// last handle still closes the client, once any in-flight call completes.
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    #[doc(alias = "join", alias = "rejoin")]
    pub fn stay<Req, Res>(
        &self,
        route: &str,
        request: &Req,
        mut entered: impl FnMut(Result<Res, RequestError>) + Send + 'static,
    ) -> Stay
    where
        Req: Serialize + ?Sized,
        Res: DeserializeOwned + Send + 'static,
    {
        let payload = encode_request(request);
        let place = self.shared().places.add(route, payload.as_deref().unwrap_or_default());
        let report = move |route: &str, outcome: Result<Bytes, RequestError>| {
            entered(outcome.and_then(|response| decode_response(route, &response)));
        };
        self.visit(place, route, payload, Box::new(report))
    }

    /// Leaves the session's rooms of a service, and waits until their leave hooks have finished. In a service
    /// with `many`, `room` selects one of them. It also succeeds if the session is in no such room.
    ///
    /// Their [`Stay`] and [`Synced`](crate::Synced) handles end with [`StayEnd::Left`], even if this fails.
    ///
    /// ```no_run
    /// # async fn travel(client: dunlin_client::Client) -> Result<(), dunlin_client::RequestError> {
    /// client.leave_room("Town", None).await?;
    /// let dungeon = client.sync::<serde_json::Value>("Dungeon.join", "crypt");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Same as [`Client::request`]. The hook may not have run then, and you can safely retry.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, the session may still leave.
    pub async fn leave_room(&self, service: &str, room: Option<&str>) -> Result<(), RequestError> {
        let seat = ReleaseBody::new(service, room);
        self.shared().places.leave(service, room);
        self.shared().gathering.handle_left(&seat);
        self.request_raw(RELEASE_ROUTE, encode_request(&seat)?).await.map(drop)
    }

    /// Starts a place's task. `report` receives each call's route and result.
    pub(crate) fn visit(
        &self,
        place: Arc<Place>,
        route: &str,
        payload: Result<Bytes, RequestError>,
        mut report: Box<Report>,
    ) -> Stay {
        let mut visit = Visit::new(self, Arc::clone(&place));
        let route = route.to_owned();
        let task = match payload {
            Ok(payload) => spawn_started(async move { visit.run(route, payload, report).await }),
            Err(error) => tokio::spawn(async move { report(&route, Err(error)) }),
        };
        Stay { task, place }
    }
}

/// Polls a task once before spawning it, so its call is queued ahead of the caller's next one.
pub(crate) fn spawn_started(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    let mut task = Box::pin(task);
    let first = pin!(unconstrained(&mut task)).poll(&mut Context::from_waker(Waker::noop()));
    tokio::spawn(async move {
        if first.is_pending() {
            task.await;
        }
    })
}

/// Encodes a request in JSON.
pub(crate) fn encode_request(request: &(impl Serialize + ?Sized)) -> Result<Bytes, RequestError> {
    dunlin_wire::sync::to_json(request).map(Bytes::from).map_err(RequestError::Serialize)
}

/// The task that keeps a client in a room.
pub(crate) struct Visit {
    client: WeakClient,
    states: StateWatch,
    place: Arc<Place>,
}

/// A series of transient errors.
struct Failures {
    count: u32,
    since: Instant,
    reported: Notice,
}

/// What the application should know about a series of errors, from the least to the most specific.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Notice {
    Nothing,
    Delay,
    NodeFull,
}

impl Visit {
    pub(crate) fn new(client: &Client, place: Arc<Place>) -> Self {
        Self { client: client.downgrade(), states: client.watch_state(), place }
    }

    /// Keeps rejoining until the place ends. A channel's place supplies a fresh payload for each call.
    pub(crate) async fn run(
        &mut self,
        route: String,
        payload: Bytes,
        mut report: impl FnMut(&str, Result<Bytes, RequestError>),
    ) {
        let mut failures: Option<Failures> = None;
        while let Some(outcome) = self.call(&route, &payload).await {
            // The first call starts on the stack of `stay`'s caller, which may hold a lock that `report`
            // needs.
            yield_now().await;

            match outcome {
                Err(error) if self.place.is_lost_by(&error) => {
                    report(&route, Err(error));
                    return self.place.finish(StayEnd::Lost);
                }
                Err(error) if is_repeated(&error, self.place.was_entered()) => {
                    let failures = failures.get_or_insert_with(Failures::new);
                    tracing::debug!(%route, error = ?error, "failed to enter, will retry");
                    let is_reported = failures.takes_report(&error);
                    let pause = failures.pause_after(&error, self.place.pace());
                    if is_reported {
                        report(&route, Err(error));
                    }

                    tokio::select! {
                        biased;
                        () = self.place.due() => {}
                        () = self.place.resumed() => {}
                        () = sleep(pause) => {}
                    }
                }
                outcome => {
                    failures = None;
                    report(&route, outcome);
                    self.place.due().await;
                }
            }
        }
    }

    /// Makes a call that leaves the room, unless the client needs the room again. Transient errors are
    /// retried.
    pub(crate) async fn leave(mut self, route: &str, payload: Bytes, is_needed: impl Fn() -> bool) {
        let mut failures = Failures::new();
        while let Some(client) = self.connected().await
            && !is_needed()
        {
            let outcome = client.request_raw(route, payload.clone()).await;
            if !outcome.is_err_and(|error| is_repeated(&error, false)) {
                return;
            }
            drop(client);
            sleep(failures.next_pause(None)).await;
        }
    }

    /// Makes the call once the client is connected. Returns `None` if the stay ends before the response
    /// arrives.
    async fn call(&mut self, route: &str, payload: &Bytes) -> Option<Result<Bytes, RequestError>> {
        let client = self.connected().await?;
        if !self.place.begin_call() {
            return None;
        }
        let payload = self.place.inbox().map_or_else(|| payload.clone(), Inbox::request);
        let outcome = client.enter(route, payload, Arc::clone(&self.place)).await;
        let is_closed = matches!(outcome, Err(RequestError::Closed { .. }));
        if is_closed || self.place.has_ended_before_response() { None } else { Some(outcome) }
    }

    /// Waits until the client is connected; `None` when it is closed.
    async fn connected(&mut self) -> Option<Client> {
        loop {
            match self.states.current() {
                State::Connected { .. } => return self.client.upgrade(),
                State::Closed { .. } => return None,
                State::Connecting | State::Reconnecting { .. } => drop(self.states.changed().await?),
            }
        }
    }
}

impl Failures {
    fn new() -> Self {
        Self { count: 0, since: Instant::now(), reported: Notice::Nothing }
    }

    /// Whether to report this error. A series reports each [`Notice`] at most once, and disconnects show up
    /// in the client's state instead.
    fn takes_report(&mut self, error: &RequestError) -> bool {
        if matches!(
            error,
            RequestError::Disconnected | RequestError::NotConnected | RequestError::UserChanged
        ) {
            *self = Self::new();
            return false;
        }

        let notice = match error.server() {
            Some(error) if error.is_node_full() => Notice::NodeFull,
            Some(error) if error.code == 429 => Notice::Delay,
            _ if self.since.elapsed() >= STAY_REPORT_AFTER => Notice::Delay,
            _ => Notice::Nothing,
        };
        let is_new = notice > self.reported;
        self.reported = self.reported.max(notice);
        is_new
    }

    fn pause_after(&mut self, error: &RequestError, pace: Option<Duration>) -> Duration {
        let is_failover = error
            .server()
            .is_some_and(|error| error.code == 503 && matches!(reason_of(error), Some("lost" | "no_host")));
        if is_failover && self.since.elapsed() < FAILOVER_TIME {
            return FAILOVER_PAUSE_MAX.mul_f64(fastrand::f64());
        }
        self.next_pause(pace)
    }

    fn next_pause(&mut self, pace: Option<Duration>) -> Duration {
        let pause = STAY_PAUSES.paced(pace).delay(self.count, fastrand::f64()).unwrap_or_default();
        self.count = self.count.saturating_add(1);
        pause
    }
}

/// Whether the call is worth retrying. Internal service errors are not.
pub(crate) fn is_repeated(error: &RequestError, was_entered: bool) -> bool {
    match error {
        RequestError::Server(error) if is_too_early(error) => was_entered,
        RequestError::Server(error) => error.code != 500 && u16::try_from(error.code).is_ok_and(is_temporary),
        RequestError::TimedOut { .. }
        | RequestError::Disconnected
        | RequestError::NotConnected
        | RequestError::UserChanged
        | RequestError::TooManyInFlight { .. } => true,
        RequestError::Closed { .. }
        | RequestError::TooLong(_)
        | RequestError::Serialize(_)
        | RequestError::Deserialize { .. } => false,
    }
}

/// Whether a previously successful call may just be early: the old session still holds the seat, the new one
/// hasn't logged in or joined its room yet, or the only node serving the route is restarting.
pub(crate) fn is_too_early(error: &ServerError) -> bool {
    let reason = reason_of(error);
    match error.code {
        401 => true,
        404 => reason != Some("no_room"),
        409 => matches!(reason, Some("full" | "not_in_room")),
        _ => false,
    }
}

/// Returns the error's details if it reports that the room has finished.
pub(crate) fn finished_details(error: &ServerError) -> Option<&Value> {
    // The details of a protobuf error are all strings.
    let is_true = |value: &Value| value.as_bool() == Some(true) || value.as_str() == Some("true");
    let details = error.details.as_ref()?;
    if is_absent(error) && details.get("finished").is_some_and(is_true) { Some(details) } else { None }
}

/// Whether the call has found no running room.
fn is_absent(error: &ServerError) -> bool {
    error.code == 404 && reason_of(error) == Some("no_room")
}

pub(crate) fn reason_of(error: &ServerError) -> Option<&str> {
    error.details.as_ref()?.get("reason")?.as_str()
}
