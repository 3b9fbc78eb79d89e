//! [`Entry`]: seats a session whose entering handler has succeeded.
//!
//! Invariant: no push from the room overtakes the response to the entering call. In a service that is
//! ordered per room, that holds for the pushes that name their room.

use std::sync::Arc;

use super::job::RoomCall;
use crate::room::handle::membership::with_session_rooms;
use crate::room::handle::{Room, SyncRequest};
use crate::room::state::event::RoomLost;
use crate::room::state::{Left, Role};
use crate::service::{Call, CallKind, CallOrigin, Strand};
use crate::session::Session;

/// The room that a remote session's current call has entered. Kept until its gate receives the response.
pub(crate) struct EnteredRoom(pub(crate) Room);

/// Who receives the response to an entering call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    /// A client of this gate.
    Client(CallKind),
    /// Another gate, which receives a response to every call that it forwards, even to a notification.
    Gate,
    /// A handler that acts for the client. The client receives no response that pushes could follow.
    Handler,
}

impl Caller {
    fn of(call: &Call) -> Self {
        if call.origin() == CallOrigin::Handler {
            Self::Handler
        } else if call.session().is_remote() || call.session().detour().is_some() {
            Self::Gate
        } else {
            Self::Client(call.kind())
        }
    }
}

/// A session that has its seat, and whose caller hasn't been notified yet.
pub(super) struct Entry<'a> {
    room: &'a Room,
    session: &'a Session,
    caller: Caller,
    /// Whether the session wasn't in the room before.
    is_new: bool,
}

impl<'a> Entry<'a> {
    /// Seats the call's session. `user` was its user when the handler began.
    pub(super) fn seat(room: &'a Room, room_call: &'a RoomCall, role: Role, user: Option<Arc<str>>) -> Self {
        let call = &room_call.call;
        let session = call.session();
        let caller = Caller::of(call);

        if let Some(cluster) = session.app().room_cluster.get() {
            cluster.handle_entering(session, room);
        }

        // This precedes `accept`, after which the room's pushes reach the session.
        match caller {
            Caller::Client(CallKind::Request) | Caller::Gate => buffer_pushes(session, room),
            Caller::Client(CallKind::Notify) => {}
            Caller::Handler => announce_change(session, room),
        }

        let mut is_new = room.accept(session, role);
        if is_new && session.is_call_outdated() {
            room.handle_missed_logout(session, user);
            is_new = room.includes(session);
        }
        if let Some(clearance) = call.clearance.clone() {
            room.keep_clearance(session, *clearance);
        }

        let entry = Self { room, session, caller, is_new };
        entry.inform_gate();
        room.send_opened(call, room_call.is_creator);
        if call.is_followed() {
            // A room's own buffer holds only pushes that name the room, so this snapshot can overtake the
            // response. The client then ignores it, and its `$sync` must cause another.
            let may_overtake = room.table().order.is_some();
            let request = if may_overtake { SyncRequest::Asked } else { SyncRequest::Entered };

            // This fails if the service has no parts, which the client learns from `$sync`.
            room.request_snapshot(session, request).ok();
        }
        entry
    }

    /// Gives the room's address to the session's gate, if that is another node.
    fn inform_gate(&self) {
        let Self { room, session, .. } = *self;
        match self.caller {
            Caller::Client(_) => {}
            Caller::Gate => {
                if room.table().order.is_none() && room.includes(session) {
                    session.with_scratch(|| None, |entered| *entered = Some(EnteredRoom(room.clone())));
                }
            }
            Caller::Handler => {
                if let Some(cluster) = session.app().room_cluster.get() {
                    cluster.send_seated(session, room);
                }
            }
        }
    }

    /// The caller is gone, so no response will release the buffer or tell the client that it entered.
    pub(super) fn undo(self) {
        if self.caller != Caller::Handler && self.room.table().order.is_none() {
            self.session.release_pushes();
        }
        if !self.is_new {
            return;
        }

        let Self { room, session, .. } = self;
        room.leave(session, Left::Unanswered);
        // The handler may have welcomed the client, which has also lost its previous seat.
        if !room.is_built_in() {
            session.push(&RoomLost::new(room.service(), room.key())).ok();
        }
    }
}

fn buffer_pushes(session: &Session, room: &Room) {
    if room.table().order.is_some() {
        session.buffer_room_pushes(Strand::of_room(room.service(), room.key()));
    } else {
        session.buffer_pushes();
    }
}

/// Tells the client which room it leaves as a handler seats it in `next`. If this node doesn't know that
/// room, the session's gate does so.
fn announce_change(session: &Session, next: &Room) {
    if next.table().options.has_many {
        return;
    }

    let notice =
        with_session_rooms(session, |rooms| rooms.room_of(next.service())?.change_notice(next.key()));
    if let Some(notice) = notice.flatten() {
        // A client that cannot be notified is disconnected.
        session.push(&notice).ok();
    }
}
