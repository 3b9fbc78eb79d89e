//! Leaves a service's rooms, and waits for their `#[left]` hooks: for a client, for a handler, or in a
//! *switch*. That holds a seat in the next room, leaves the previous one, and only then enters.
//!
//! The session's gate does the work, because only it knows all of the session's rooms. Read next:
//! `abandoned.rs`, for the rooms of its user's previous sessions.
//!
//! Invariant: it succeeds only if each room has confirmed, or was already left and can't be reached.

use dunlin_ids::NodeId;
use dunlin_wire::member::RELEASE_ROUTE;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::abandoned::GiveUpSeats;
use super::client_handles::built_in_route;
use super::stored_seats::StoredSeats;
use crate::error::{Error, Result};
use crate::room::actor::job::{CallOutcome, RoomCall, SeatHold};
use crate::room::handle::Room;
use crate::room::handle::membership::{Membership, with_session_rooms};
use crate::room::handle::places::HeldSeat;
use crate::room::state::session_rooms::SessionRooms;
use crate::room::state::{Left, Role, rejection};
use crate::service::{Call, CallOrigin, CallingRoom, Reply};
use crate::session::{Caller, Session, SessionClosed, user_changed};

/// Takes a [`Vacate`] to the session's gate, as a handler's call. Clients can't reach it.
pub(crate) const VACATE_ROUTE: &str = "$room.vacate";

/// A request to leave. Nodes send it to each other as JSON.
#[derive(Serialize, Deserialize)]
pub(super) struct Vacate {
    service: String,
    keys: Keys,
    requester: Requester,
}

/// Which of the service's rooms the session leaves.
#[derive(Serialize, Deserialize)]
pub(super) enum Keys {
    All,
    Only(String),
    Except(String),
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Requester {
    Client,
    /// The client's entering call, which is running on this node.
    EntryOn(u64),
    Handler,
}

impl Requester {
    /// The origin of the call to a room's host. A client's call waits there for the session's earlier ones,
    /// which would deadlock if the requester is one of them.
    fn origin_for(self, host: NodeId) -> CallOrigin {
        match self {
            Self::Client => CallOrigin::Client,
            Self::EntryOn(node) if node != host.0 => CallOrigin::Client,
            Self::EntryOn(_) | Self::Handler => CallOrigin::Handler,
        }
    }
}

impl Session {
    /// Leaves this session's rooms of a service, on any node, and waits until their `#[left]` hooks have
    /// finished. The hooks receive [`Left::Changed`], and the client [`RoomLeft`](crate::RoomLeft). It also
    /// succeeds if the session is in no such room.
    ///
    /// ```
    /// use dunlin::{App, Session};
    ///
    /// let app = App::new().route("World.descend", |session: Session| async move {
    ///     session.leave_room("Town").await?;
    ///     session.call::<()>("Dungeon.enter", "crypt").await
    /// });
    /// ```
    ///
    /// # Errors
    ///
    /// Same as [`call`](Self::call), and the hook may not have run then. A room can't wait for its own hook,
    /// so in that room this fails with 500 `own_room`: spawn a task instead.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, the session may still leave.
    pub async fn leave_room(&self, service: &str) -> Result<()> {
        if self.is_placeholder() {
            return Err(Error::internal("cannot leave a room as a session that has no client"));
        }

        let caller = Caller {
            uid: self.uid_of_call()?,
            room: CallingRoom::current(),
            serves_client: self.belongs_to_client_call(),
        };
        let vacate = Vacate::new(service, Keys::All, Requester::Handler)?;
        Box::pin(vacate.send(self, caller)).await
    }
}

/// What must leave the service's other rooms before a call enters one.
pub(super) struct Departure {
    /// Whether the call's session must.
    is_switch: bool,
    /// The seats of its user's other sessions, and those in rooms' saves.
    abandoned: Option<Box<GiveUpSeats>>,
}

impl Departure {
    pub(super) fn before(room_call: &RoomCall, next: &Room) -> Option<Self> {
        let call = &room_call.call;
        let role = room_call.entering_role()?;
        if !next.table().orders_switches() {
            return None;
        }

        let is_switch = is_switch(call, next);
        let is_new_member = role == Role::Member && !next.contains(call.session());
        let abandoned = if is_new_member { GiveUpSeats::before(call, next).map(Box::new) } else { None };
        if is_switch || abandoned.is_some() { Some(Self { is_switch, abandoned }) } else { None }
    }

    pub(super) const fn seat_hold(&self) -> SeatHold {
        if self.is_switch { SeatHold::Always } else { SeatHold::UnlessReturning }
    }
}

/// Whether the session may have another room of the service, which it must leave before `call` enters `next`.
fn is_switch(call: &Call, next: &Room) -> bool {
    let session = call.session();
    if next.is_in_audience(session) {
        return false;
    }

    // While a session arrives, its previous gate still has its rooms.
    let knows_rooms =
        next.cluster().is_none_or(|cluster| cluster.tracks_rooms_of(session) && session.detour().is_none());
    let is_other = |membership: &Membership| membership.key() != next.key();
    has_room(session, next.service(), is_other) || !(knows_rooms || call.is_unseated)
}

/// Whether this node knows of no room of the service that the session is in, or is still leaving.
#[cfg(feature = "cluster")]
pub(crate) fn is_unseated(session: &Session, service: &str) -> bool {
    !has_room(session, service, |_| true)
}

fn has_room(session: &Session, service: &str, test: impl Fn(&Membership) -> bool) -> bool {
    let find = |rooms: &SessionRooms<Membership>| {
        rooms.room_of(service).into_iter().chain(rooms.departure_of(service)).any(test)
    };
    session.read_scratch(find) == Some(true)
}

/// Leaves the service's other room while `next` holds `seat`, and then runs the entering call.
pub(super) async fn switch(
    mut room_call: Box<RoomCall>,
    departure: Departure,
    next: &Room,
    seat: HeldSeat,
) -> Result<CallOutcome> {
    let abandoned = if seat.is_return { None } else { departure.abandoned };
    // This comes first, so that a store that is down doesn't cost the previous seat.
    let stored = match &abandoned {
        Some(seats) => StoredSeats::load(seats, next).await?,
        None => None,
    };

    if departure.is_switch {
        leave_for(&room_call.call, next).await?;
    }
    if let Some(seats) = &abandoned {
        seats.complete(room_call.call.session().app()).await?;
    }
    if let Some(stored) = stored {
        stored.replace().await?;
    }

    room_call.seat_hold = SeatHold::Never;
    let outcome = room_call.send(next).outcome(next).await;
    drop(seat);
    Ok(outcome)
}

/// Makes the call's session leave the service's other room, and waits for that room's hook.
async fn leave_for(call: &Call, next: &Room) -> Result<()> {
    let session = call.session();
    let requester = if call.origin() == CallOrigin::Handler {
        Requester::Handler
    } else {
        Requester::EntryOn(next.cluster().map_or(0, |cluster| cluster.node().0))
    };

    let vacate = Vacate::new(next.service(), Keys::Except(next.key().to_owned()), requester)?;
    let caller =
        Caller { uid: session.uid_of_call()?, room: call.calling_room.clone(), serves_client: false };
    vacate.send(session, caller).await
}

/// Handles [`VACATE_ROUTE`] on the session's gate.
pub(crate) async fn serve_vacate(session: &Session, caller: Caller, body: &[u8]) -> Result<Reply> {
    // Anything else comes from a `Session::call`, to which dunlin's own routes don't exist.
    let vacate: Vacate = dunlin_wire::parse_json(body).map_err(|_| Error::unknown_route())?;

    // The client may be replying to a room that is still seating it. That call has its own timeout.
    if caller.serves_client
        && caller.room.is_none()
        && let Some(release) = built_in_route(session.app().own_routes()?, RELEASE_ROUTE)
        && let Some(seat) = session.pending_seat(&release)
    {
        seat.wait().await;
    }
    if session.uid().is_some_and(|current| Some(current) != caller.uid) {
        return Err(user_changed());
    }

    let leaving = timeout(session.app().gate.request_timeout, vacate.run(session, caller.room.as_deref()));
    leaving.await.map_err(|_| Error::timeout("the room did not confirm the leave in time"))??;
    Ok(Reply::empty())
}

impl Vacate {
    pub(super) fn new(service: &str, keys: Keys, requester: Requester) -> Result<Self> {
        // Built-in services have their own routes for leaving.
        if service.starts_with('$') {
            return Err(Error::bad_request("built-in rooms cannot be released"));
        }

        Ok(Self { service: service.to_owned(), keys, requester })
    }

    pub(super) fn names(&self, membership: &Membership) -> bool {
        let has_key = match &self.keys {
            Keys::All => true,
            Keys::Only(key) => key == membership.key(),
            Keys::Except(key) => key != membership.key(),
        };
        has_key && membership.service() == self.service
    }

    /// Has the session's gate run the request.
    async fn send(&self, session: &Session, caller: Caller) -> Result<()> {
        let body = serde_json::to_vec(self).expect("the request has only strings and integers");
        let result = match session.app().cluster.get() {
            Some(cluster) => cluster.call_as(session, caller, VACATE_ROUTE, body.into()).await,
            None => serve_vacate(session, caller, &body).await,
        };

        result.map(drop)
    }

    /// Runs the request on the session's gate. `calling_room` is blocked until this returns.
    pub(super) async fn run(&self, session: &Session, calling_room: Option<&CallingRoom>) -> Result<()> {
        // A room that moves in the meantime reappears with its new address.
        while let Some(Unconfirmed { membership, has_left }) =
            with_session_rooms(session, |rooms| self.next_in(rooms)).ok_or(SessionClosed)?
        {
            if calling_room.is_some_and(|room| room.service == self.service && room.key == membership.key()) {
                return Err(rejection::own_room(&self.service));
            }

            if !has_left && matches!(self.keys, Keys::Except(_)) {
                session.set_vacated(&self.service, Some(membership.key()));
            }

            let is_due = !has_left && self.requester != Requester::Client;
            let is_own_switch = matches!(self.requester, Requester::EntryOn(_));
            let mut notice = LeftNotice { session, membership: &membership, is_due, is_own_switch };
            match self.leave(session, &membership).await {
                // A crashed host must not keep its former members out of all other rooms.
                Err(error) if has_left && error.code() == Error::UNAVAILABLE => {}
                Err(error) if error.code() == Error::UNAVAILABLE => {
                    // The client receives `$room.lost` instead, and may enter again.
                    notice.is_due = false;
                    return Err(error);
                }
                result => result?,
            }

            with_session_rooms(session, |rooms| rooms.forget(&membership));
            drop(notice);
        }
        Ok(())
    }

    /// The last departure comes first, because leaving another room replaces it.
    fn next_in(&self, rooms: &SessionRooms<Membership>) -> Option<Unconfirmed> {
        let departure = rooms.departure_of(&self.service).filter(|membership| self.names(membership));
        let membership = departure.or_else(|| rooms.all().find(|membership| self.names(membership)))?;
        Some(Unconfirmed { membership: membership.clone(), has_left: departure.is_some() })
    }

    async fn leave(&self, session: &Session, membership: &Membership) -> Result<()> {
        let why = if self.requester == Requester::Client { Left::Released } else { Left::Changed };
        match membership {
            Membership::Here(room) => room.leave_and_wait(session, why).await,
            Membership::Away(room) => {
                let cluster = session.app().room_cluster.get().ok_or_else(rejection::lost)?;
                cluster.leave_and_wait(session, room, why, self.requester.origin_for(room.host)).await
            }
        }
    }
}

/// A room that has yet to confirm the end of its `#[left]` hook.
struct Unconfirmed {
    membership: Membership,
    /// Whether the session had left before the request.
    has_left: bool,
}

/// Tells the client if it has left a room, even if the wait for the hook times out or is canceled.
struct LeftNotice<'a> {
    session: &'a Session,
    membership: &'a Membership,
    is_due: bool,
    /// Whether the client is entering another room itself. It then needs the notice only if that fails.
    is_own_switch: bool,
}

impl Drop for LeftNotice<'_> {
    fn drop(&mut self) {
        // The room may have moved to another address, or been too busy to remove the session.
        let is_same = |other: &Membership| {
            other.service() == self.membership.service() && other.key() == self.membership.key()
        };
        if !self.is_due || self.session.has_membership(is_same) {
            return;
        }

        let notice = self.membership.left_notice();
        // A client that cannot be notified is disconnected.
        let notify = move |session: &Session| drop(session.push(&notice));
        if self.is_own_switch {
            self.session.if_entry_fails(self.membership.service(), Box::new(notify));
        } else {
            notify(self.session);
        }
    }
}
