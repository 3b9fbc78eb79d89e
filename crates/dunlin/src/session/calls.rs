//! Calls that the application makes as a session.
//!
//! They take the path of the client's own calls from the router on, so they skip the session's queue, at
//! whose head their caller usually is. In a cluster, `cluster/calls/session_calls.rs` first takes them to the
//! session's gate.

use std::sync::Arc;

use bytes::Bytes;
use tokio::time::timeout_at;

use super::{EntryTurn, Session, SessionClosed, user_changed};
use crate::context::{deadline_in, decode_reply, who};
use crate::edge::run_until;
use crate::error::{Error, Result};
use crate::serializer::{FromPayload, ToPayload};
use crate::service::{
    BoxFuture, Call, CallKind, CallOrigin, CallingRoom, PerRoomCall, Reply, RouteEntry, Router, expired,
    is_application_name, within_entry,
};

/// Limits a session's running calls of this kind. It ends a recursion long before the stack overflows.
const RUNNING_MAX: usize = 32;

/// What a call knows of the handler that makes it.
pub(crate) struct Caller {
    /// The user for whom the handler acts.
    pub(crate) uid: Option<Arc<str>>,
    pub(crate) room: Option<Arc<CallingRoom>>,
    /// Whether the client called the handler.
    pub(crate) serves_client: bool,
}

impl Caller {
    /// Whether a call to `entry` waits for a running seating, as the client's own would. Any other handler
    /// may be a part of that seating, or occupy the room that it needs.
    fn waits_for_seat(&self, entry: &RouteEntry) -> bool {
        self.serves_client && !self.is_in_service_of(entry) && entry.room_order.is_none()
    }

    fn is_in_service_of(&self, entry: &RouteEntry) -> bool {
        self.room.as_ref().is_some_and(|room| room.service == entry.info().service())
    }
}

impl Session {
    /// Calls a route as this session, on the node that would handle the client's own call. The handler
    /// receives this session, and a route that enters a room makes it a member. You receive the response.
    ///
    /// The call passes the layers with the origin [`CallOrigin::Handler`], and doesn't wait for the session's
    /// other calls. It may name an `internal` route, so never let a client choose `route`.
    ///
    /// While the call seats the session, the client's calls to that service wait. So the room's handler can
    /// push to the client, and the client's reply reaches that room. The call itself waits for the session's
    /// earlier entries into that service, unless it is part of one, or one of the service's rooms awaits it.
    ///
    /// A handler's `Session` and its clones act for the user who made the handler's call, even in a spawned
    /// task. To change that user, call [`unbind`](Self::unbind) and [`bind`](Self::bind) on one of them.
    ///
    /// Once that user has logged out, the handle's calls run as a guest, and after the next login they fail
    /// with 409. A guest's handler acts for the user as whom that guest logs in.
    ///
    /// The room's pushes can precede your handler's response. If it replaces another room, the client
    /// receives `$room.left` with the reason `changed`. If the call times out or is canceled on the room's
    /// node, the entry is undone, and the client receives `$room.lost`. If the entry fails, the client's
    /// waiting calls go to the previous room, unless the session has left that. An `ephemeral` room without
    /// `#[left]` that seats its caller elsewhere still receives the calls that the gate has already sent.
    ///
    /// The call bypasses the pipeline, and can't name one of dunlin's own routes. It fails with 500 in a
    /// validator that runs on an existing session.
    ///
    /// The entering handler must not wait for the client's next call to its service, which the gate holds
    /// meanwhile. The call has its own timeout, so it may still enter the room after your handler has timed
    /// out. A room or serial service can't call itself this way, and a validator can't use it.
    ///
    /// Once its user has logged out, a handler's `Session` can't push, store values or join groups. A session
    /// from a room, a group or a lookup acts for its current user.
    ///
    /// Here, one request opens a desk under a short code and seats the player:
    ///
    /// ```
    /// use dunlin::{App, Error, Msg, Result, Room, Session, service};
    ///
    /// #[derive(Default, serde::Serialize, serde::Deserialize)]
    /// struct Desk;
    ///
    /// #[service(room)]
    /// impl Desk {
    ///     /// Clients can't call an internal route, so they can't choose their codes.
    ///     #[request(internal, enter)]
    ///     async fn open(&mut self, room: Room, Msg(_code): Msg<String>) -> Result<()> {
    ///         if room.count() > 0 {
    ///             return Err(Error::conflict("the code is taken; try again"));
    ///         }
    ///         Ok(())
    ///     }
    /// }
    ///
    /// async fn create_desk(session: Session) -> Result<String> {
    ///     let code = format!("{:06}", fastrand::u32(..1_000_000));
    ///     session.call::<()>("Desk.open", &code).await?;
    ///     Ok(code)
    /// }
    ///
    /// let app = App::new().rooms::<Desk>().route("Lobby.create_desk", create_desk);
    /// ```
    ///
    /// A call can also name a route that clients use:
    ///
    /// ```
    /// use dunlin::{App, Session};
    ///
    /// let app = App::new().route("Lobby.play", |session: Session| async move {
    ///     session.call::<u32>("Table.join", "beginners").await
    /// });
    /// ```
    ///
    /// # Errors
    ///
    /// Same as [`Cluster::call`](crate::Cluster::call), or a layer's error. It also fails if the session is
    /// closed or has no client, with code 409 if another login has replaced that user's, with 529 if it
    /// is running 32 such calls, and with 503 if its gate runs nano.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, the call may still run.
    pub async fn call<T: FromPayload>(&self, route: &str, body: &(impl ToPayload + ?Sized)) -> Result<T> {
        let serializer = self.app().serializer_of(route);
        let body = body.to_payload(&serializer)?;
        decode_reply(&serializer, self.call_boxed(route, body).await)
    }

    /// Same as [`call`](Self::call), but sends and returns raw bytes.
    ///
    /// # Errors
    ///
    /// Same as [`call`](Self::call).
    ///
    /// # Cancel safety
    ///
    /// Same as [`call`](Self::call).
    pub async fn call_raw(&self, route: &str, body: impl Into<Bytes> + Send) -> Result<Bytes> {
        self.call_boxed(route, body.into()).await.map(Reply::into_body)
    }

    /// Boxed, so that handlers neither contain nor compile this future.
    #[inline(never)]
    fn call_boxed<'a>(&'a self, route: &'a str, body: Bytes) -> BoxFuture<'a, Result<Reply>> {
        Box::pin(async move {
            if self.is_placeholder() {
                return Err(Error::internal("cannot call a route as a session that has no client"));
            }
            // The validator's changes are only staged, so other nodes would act for the previous user.
            if self.trial().is_some() {
                return Err(Error::internal(
                    "cannot call a route as a session that is being validated again",
                ));
            }

            let caller = Caller {
                uid: self.uid_of_call()?,
                room: CallingRoom::current(),
                serves_client: self.belongs_to_client_call(),
            };
            match self.app().cluster.get() {
                Some(cluster) => cluster.call_as(self, caller, route, body).await,
                None => self.route_call(self.app().own_routes()?, caller, route, body).await,
            }
        })
    }

    /// Makes the call on the session's gate. `router` must be the one for that gate's clients.
    pub(crate) async fn route_call(
        &self,
        router: &Router,
        caller: Caller,
        route: &str,
        body: Bytes,
    ) -> Result<Reply> {
        // Client libraries keep state for the calls to built-in routes, and some of those bypass layers.
        if !is_application_name(route) {
            return Err(Error::unknown_route());
        }
        let app = self.app();
        let entry = router.own(route).or_else(|| app.cluster.get()?.route(route));
        let entry = entry.or_else(|| router.fallback(route)).ok_or_else(Error::unknown_route)?;

        let mut call = Call::new(CallOrigin::Handler, self.clone(), entry, CallKind::Request, body);
        call.wait = app.gate.wait;
        let running = Running::begin(&call)?;
        let deadline = deadline_in(app.gate.request_timeout);

        let pending_seat =
            if caller.waits_for_seat(call.entry()) { self.pending_seat(call.entry()) } else { None };
        let _seating = if call.info().may_seat { Some(self.begin_seating(call.entry())) } else { None };
        if let Some(seat) = pending_seat {
            timeout_at(deadline, seat.wait()).await.map_err(|_| expired())?;
        }

        let is_entry = EntryTurn::applies_to(&call);
        let takes_turn = is_entry && !caller.is_in_service_of(call.entry());
        let (_turn, earlier) = takes_turn.then(|| EntryTurn::begin(&call)).unzip();
        if let Some(earlier) = earlier.flatten() {
            timeout_at(deadline, earlier.wait()).await.map_err(|_| expired())?;
        }

        // The gate doesn't wait for a forwarded call before it runs a later logout and login. The handler
        // may have seen only the logout, so this also rejects a guest's call.
        if self.uid().is_some_and(|current| Some(current) != caller.uid) {
            return Err(user_changed());
        }

        call.calling_room = caller.room;
        let info = call.entry().info().clone();
        let mut future = router.run(call);
        if is_entry {
            future = Box::pin(within_entry(info, future));
        }
        let outcome = run_until(future, deadline).await;

        let result = outcome.into_result(route, CallKind::Request, app, || who(self));
        match running.per_room {
            Some(per_room) => self.confirm_subscription(per_room, result),
            None => result,
        }
    }
}

/// Counts a session's [`Running`] guards.
#[derive(Default)]
struct RunningCount(usize);

/// Registers a call with its session until it finishes or is canceled.
struct Running {
    session: Session,
    per_room: Option<PerRoomCall>,
}

impl Running {
    fn begin(call: &Call) -> Result<Self> {
        let session = call.session();
        if session.is_closed() {
            return Err(SessionClosed.into());
        }

        let count = |count: &mut RunningCount| {
            if count.0 >= RUNNING_MAX {
                return Err(Error::overloaded("handlers are making too many calls as the session"));
            }
            count.0 += 1;
            Ok(())
        };
        session.with_scratch(RunningCount::default, count).ok_or(SessionClosed)??;

        let per_room = PerRoomCall::of(call.entry(), call.body());
        if let Some(per_room) = per_room {
            session.begin_room_call(per_room, call.entry());
        }
        Ok(Self { session: session.clone(), per_room })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.session.with_scratch(RunningCount::default, |count| count.0 -= 1);
        if let Some(per_room) = self.per_room {
            self.session.end_room_call(per_room);
        }
    }
}
