//! Makes members follow their room when it moves to another node.
//!
//! After the room's last push, the previous host sends the new address to each member's gate. The gate calls
//! [`FOLLOW`] on the next host, which adds the session as a member. That call skips the session's queue
//! there, because the room waits for its members, and queued calls may be waiting for the room.
//! [`NextAddresses`] keeps the session's later calls behind it.

use dunlin_cluster_proto::frame::{self, RoomState, StayState};
use dunlin_cluster_proto::rooms::token_bytes;
use parking_lot::{RwLock, RwLockWriteGuard};

use super::DistributedRooms;
use super::body::{call_body, named_room};
use super::calls::reached_by;
use super::entries;
use super::followers::send_absent;
use super::memberships::{lose_rooms, state_of};
use crate::cluster::mesh::{Mesh, convert};
use crate::error::{Error, Result};
use crate::room::{Membership, RemoteRoom, Room, rejection as room_rejection, with_session_rooms};
use crate::service::codegen::route_fn;
use crate::service::{Call, CallKind, CallOrigin, Reply};
use crate::session::{Session, SessionId};

pub(in crate::cluster) const FOLLOW: &str = "$room.follow";

/// Makes two actions one atomic step: storing the new address of a session's room, and sending the follow
/// message. Otherwise a call on another thread could reach the room before the session is a member there.
///
/// Every call to a remote room takes its session's lock, so the locks are striped.
#[derive(Default)]
pub(in crate::cluster) struct NextAddresses(Box<[Stripe; 32]>);

/// A lock on its own cache lines, because even readers write to it.
#[derive(Default)]
#[repr(align(128))]
struct Stripe(RwLock<()>);

impl NextAddresses {
    /// Starts the step, which lasts until the guard is dropped.
    pub(super) fn begin_step(&self, session: SessionId) -> RwLockWriteGuard<'_, ()> {
        self.lock_of(session).write()
    }

    /// Call this between reading the address of a session's room and using it.
    pub(super) fn wait_for_step(&self, session: SessionId) {
        drop(self.lock_of(session).read());
    }

    fn lock_of(&self, session: SessionId) -> &RwLock<()> {
        // The low bits of an ID are a counter.
        &self.0[session.get() as usize % self.0.len()].0
    }
}

impl DistributedRooms {
    /// Handles [`FOLLOW`]. The call bypasses the application's layers, which could delay or reject it.
    pub(in crate::cluster) fn follow(
        &self,
        call: &frame::Call,
        find_copy: impl FnOnce(SessionId) -> Result<Session>,
    ) -> Result<Reply> {
        let id = named_room(&call.body)?;
        let session = SessionId::of(call.session);
        if call.is_from_server() {
            return Err(Error::bad_request("only sessions follow rooms"));
        }

        let session = find_copy(session)?;
        let host = self.mesh.id();
        let room = RemoteRoom { service: id.key.service, key: id.key.key, token: id.token, host };

        // The session may have entered another room here. Its gate will learn that, so don't displace it.
        let is_other = |membership: &Membership| match membership {
            Membership::Here(other) => *other.service() == room.service && !other.keeps_others(),
            Membership::Away(_) => false,
        };
        if session.is_outdated()
            || with_session_rooms(&session, |rooms| rooms.all().any(is_other)) == Some(true)
        {
            send_absent(&self.mesh, session.id(), &room);
            return Err(Error::conflict("the session has entered another room, or was replaced"));
        }

        enter_again(&session, &room).map(|()| Reply::empty())
    }

    /// Gives a member's gate, which may be this node, the next address of a room that has left this node.
    pub(super) fn send_next_address(&self, session: &Session, room: &Room, next: &RemoteRoom) {
        let _pin = self.pin_rooms(session);
        let _step = self.next_addresses.begin_step(session.id());

        let here = Membership::Here(room.clone());
        let away = Membership::Away(next.clone());
        if with_session_rooms(session, |rooms| rooms.replace(&here, away)) != Some(true) {
            return send_absent(&self.mesh, session.id(), next);
        }

        let gate = match session.gate() {
            Some(gate) if !self.routes_calls_of(session) => gate,
            _ => return self.follow_room(session, next),
        };
        match self.mesh.gate(gate) {
            Some(gate) if gate.is_bridged => self.follow_room(session, next),
            Some(gate) => {
                let host = next.host.0;
                let token = token_bytes(next.token);
                let state = RoomState { host, next: token, ..state_of(session, room, StayState::Moved) };
                // An unreachable gate loses the room along with the link.
                gate.send(state).ok();
            }
            None => give_up_following(&self.mesh, session, next),
        }
    }

    /// Makes a local session follow its room. The session must already store the new address.
    pub(super) fn follow_room(&self, session: &Session, next: &RemoteRoom) {
        if next.host == self.mesh.id() {
            if enter_again(session, next).is_err() {
                give_up_following(&self.mesh, session, next);
            }
            return;
        }

        entries::record(session, next.id(), 0);
        // The entry only supplies the route's name. Its handler never runs.
        let entry = self.mesh.router.built_in(FOLLOW, route_fn(|_| async { Err(Error::unknown_route()) }));
        let call = Call::new(CallOrigin::Client, session.clone(), entry, CallKind::Request, call_body(next));
        let sent = reached_by(&self.mesh, session, next.host).map(|peer| self.mesh.send(&call, &peer));
        let Some(Ok(Ok(pending_response))) = sent else {
            return give_up_following(&self.mesh, session, next);
        };

        let pin = self.pin_rooms(session);
        let session = session.clone();
        let next = next.clone();
        tokio::spawn(async move {
            let has_followed = pending_response.await.is_ok_and(|outcome| convert::result(outcome).is_ok());
            if !has_followed {
                lose_room(&session, &next);
            }
            drop(pin);
        });
    }
}

fn give_up_following(mesh: &Mesh, session: &Session, next: &RemoteRoom) {
    if session.is_closed() {
        send_absent(mesh, session.id(), next);
    }
    lose_room(session, next);
}

/// Notifies a session that it has lost its room, unless it already left.
fn lose_room(session: &Session, room: &RemoteRoom) {
    lose_rooms(session, |membership| *membership == Membership::Away(room.clone()));
}

fn enter_again(session: &Session, room: &RemoteRoom) -> Result<()> {
    let room = session.app().own_routes()?.parts().rooms.room(&room.service, &room.key, room.token);
    room.ok_or_else(room_rejection::no_room)?.follow(session)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_delays_the_calls_of_its_session_and_not_those_of_the_next_ones() {
        let (addresses, session) = (NextAddresses::default(), |number| SessionId::new(1, number));
        let _step = addresses.begin_step(session(7));
        let waits = |number: &u64| addresses.lock_of(session(*number)).try_read().is_none();
        assert_eq!((0..32).filter(waits).collect::<Vec<_>>(), [7]);
    }
}
