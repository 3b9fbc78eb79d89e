//! Tracks room memberships where the session's gate and the room's host are different nodes.

use std::sync::Arc;

use dunlin_cluster_proto::frame::{RoomState, StayState};
use dunlin_cluster_proto::rooms::{token_bytes, token_of};
use dunlin_ids::NodeId;
use dunlin_links::Peer;

use super::DistributedRooms;
use super::entries;
use super::followers::send_absent;
use super::instances;
use super::reentry::await_reentry;
use crate::cluster::mesh::Mesh;
use crate::cluster::mesh::delivery::notify;
use crate::cluster::mesh::gate_link::GateLink;
use crate::room::{EnteredRoom, Membership, RemoteRoom, Room, RoomLost, with_session_rooms};
use crate::service::Strand;
use crate::session::{Session, SessionId};

/// On the room's host.
impl GateLink {
    /// Sends the gate the address of the room that a call entered. The call's response must follow.
    pub(in crate::cluster) fn send_entered(&self, session: &Session, call: u64) {
        if let Some(EnteredRoom(room)) = session.take_scratch::<Option<EnteredRoom>>().flatten() {
            self.send_membership(session, &room, call);
        }
    }

    /// Sends the gate a room's address. It buffers pushes until the response to `call`, which is 0 if a
    /// handler made it.
    pub(super) fn send_membership(&self, session: &Session, room: &Room, call: u64) {
        self.send_address(session, room, call);
        // The session already left, and the gate received that message before the address. Resend it.
        if !room.includes(session) && !room.has_moved() && !self.is_bridged {
            self.send(state_of(session, room, StayState::Ended)).ok();
        }
    }

    /// Same as `send_entered`, for a service whose calls are ordered per room.
    pub(in crate::cluster) fn send_subscribed(&self, session: &Session, strand: Strand, call: u64) {
        let membership = with_session_rooms(session, |rooms| {
            rooms.all().find(|membership| membership.strand() == strand).cloned()
        });
        if let Some(Membership::Here(room)) = membership.flatten() {
            self.send_address(session, &room, call);
        }
    }

    fn send_address(&self, session: &Session, room: &Room, call: u64) {
        if self.is_bridged {
            return;
        }

        let keeps_others = room.keeps_others();
        let is_from_handler = call == 0;
        let entry = entries::next_number(session, room.service());
        let state = RoomState {
            call,
            keeps_others,
            is_from_handler,
            entry,
            ..state_of(session, room, StayState::Here)
        };
        if self.send(state).is_ok() && !keeps_others {
            entries::record(session, room.id(), entry);
        }
    }
}

pub(super) fn state_of(session: &Session, room: &Room, state: StayState) -> RoomState {
    RoomState {
        service: room.service().to_string(),
        key: room.key().to_owned(),
        token: token_bytes(room.token()),
        state: state.into(),
        session: session.id().get(),
        ..RoomState::default()
    }
}

fn room_in(state: &RoomState, host: NodeId) -> Option<RemoteRoom> {
    let service = state.service.as_str().into();
    let key = state.key.as_str().into();
    Some(RemoteRoom { service, key, token: token_of(&state.token)?, host })
}

fn next_in(state: &RoomState, room: RemoteRoom) -> Option<RemoteRoom> {
    Some(RemoteRoom { token: token_of(&state.next)?, host: NodeId(state.host), ..room })
}

/// Removes a local session from the rooms that match `is_lost`, and notifies the client.
pub(in crate::cluster) fn lose_rooms(session: &Session, is_lost: impl Fn(&Membership) -> bool) {
    let memberships = with_session_rooms(session, |rooms| rooms.leave_where(is_lost));
    for membership in memberships.into_iter().flatten() {
        metrics::counter!("dunlin_room_losses_total", "source" => "member").increment(1);
        await_reentry(session, membership.strand());
        notify(session, &lost_event(&membership));
    }
}

fn lost_event(membership: &Membership) -> RoomLost {
    match membership {
        Membership::Here(room) => RoomLost::new(room.service(), room.key()),
        Membership::Away(room) => RoomLost::new(&room.service, &room.key),
    }
}

/// On the session's gate.
impl DistributedRooms {
    /// Handles a host's report that a local session entered a room, left it, or must follow it.
    pub(in crate::cluster) fn handle_room_state(&self, peer: &Peer, state: &RoomState) {
        let host = if state.from == 0 { peer.node_id() } else { NodeId(state.from) };
        let id = SessionId::of(state.session);
        let Some(room) = room_in(state, host) else { return };
        let Some(session) = self.mesh.copied.get(id) else {
            if let Some(next) = next_in(state, room) {
                send_absent(&self.mesh, id, &next);
            }
            return;
        };

        let _pin = self.pin_rooms(&session);
        if let Some(gate) = self.gate_after_move(&session) {
            gate.send(RoomState { from: host.0, call: 0, ..state.clone() }).ok();
            return self.buffer_until_response(&session, peer, state);
        }

        match StayState::try_from(state.state) {
            // The room is on this node, which the session entered as a remote member before moving here.
            Ok(StayState::Here) if host == self.mesh.id() => {}
            Ok(StayState::Here) => self.handle_entry(&session, peer, state, &room),
            Ok(StayState::Moved) => {
                if let Some(next) = next_in(state, room.clone()) {
                    self.handle_move(&session, room, &next);
                }
            }
            Ok(StayState::Ended) => {
                with_session_rooms(&session, |rooms| rooms.leave(&Membership::Away(room)));
            }
            Ok(StayState::LoggedOut) => {
                // Usually this gate has applied the logout already, unless it didn't know of the seat yet.
                let seat = Membership::Away(room);
                let left = with_session_rooms(&session, |rooms| rooms.leave_where(|other| *other == seat));
                for seat in left.iter().flatten() {
                    session.report_logout(seat);
                }
            }
            // Ignore states that a newer version added.
            Err(_) => {}
        }
    }

    /// Stores the address of a room that the session has entered, and takes it out of its previous one.
    fn handle_entry(&self, session: &Session, peer: &Peer, state: &RoomState, room: &RemoteRoom) {
        let id = room.id();
        let membership = Membership::Away(room.clone());
        let is_late = state.call != 0 && !peer.awaits(state.call);
        if is_late && state.keeps_others && instances::is_in_newer(session, &id) {
            session.move_past(id.digest());
            membership.leave(session);
            // The entering handler's pushes have preceded this address.
            return notify(session, &lost_event(&membership));
        }

        session.return_to(id.digest());
        instances::move_past_older(session, &id);
        if state.keeps_others {
            instances::leave_older_local(session, &id);
        }

        let before =
            with_session_rooms(session, |rooms| rooms.enter_membership(membership, state.keeps_others));
        if let Some(before) = before.flatten() {
            if is_late {
                // The client's call failed, so it believes that it's still in the previous room.
                notify(session, &lost_event(&before));
            }
            if state.is_from_handler
                && let Some(notice) = before.change_notice(&state.key)
            {
                notify(session, &notice);
            }

            // If both rooms share a host, that host removes the session itself.
            if before.host() != Some(room.host) {
                before.leave(session);
            }
        }

        // This follows the order to leave, which names the previous entry.
        if !state.keeps_others {
            entries::record(session, id, state.entry);
        }
        self.buffer_until_response(session, peer, state);
    }

    /// Stores the next address of a room that has moved, and makes the session follow it.
    fn handle_move(&self, session: &Session, room: RemoteRoom, next: &RemoteRoom) {
        let _step = self.next_addresses.begin_step(session.id());
        let is_member = with_session_rooms(session, |rooms| {
            let next = Membership::Away(next.clone());
            if room.host == self.mesh.id() {
                // The room left this node just before the session arrived.
                rooms.enter_membership(next.clone(), true);
            }
            // The previous gate may have sent the next address already.
            rooms.replace(&Membership::Away(room), next.clone())
                || rooms.all().any(|membership| *membership == next)
        });

        match is_member {
            Some(true) => self.follow_room(session, next),
            _ => send_absent(&self.mesh, session.id(), next),
        }
    }

    /// Buffers pushes until the response that enters a room is written. It is the host's next message.
    fn buffer_until_response(&self, session: &Session, peer: &Peer, state: &RoomState) {
        if state.call == 0 {
            return;
        }
        if self.orders.get(&self.mesh, &state.service).is_some() {
            if peer.awaits(state.call) {
                session.buffer_room_pushes(Strand::of_room(&state.service, &state.key));
            }
            return;
        }
        session.buffer_pushes();
        if !peer.awaits(state.call) {
            session.release_pushes();
        }
    }

    /// Returns the gate that now routes the calls of a session that left this one. Sessions of a bridged gate
    /// never move, so this node tracks their rooms.
    pub(in crate::cluster) fn gate_after_move(&self, session: &Session) -> Option<Arc<GateLink>> {
        let gate = session.gate()?;
        if self.routes_calls_of(session) {
            return None;
        }
        self.mesh.gate(gate).filter(|gate| !gate.is_bridged)
    }
}

/// Describes a session's local and remote rooms, for sending to another gate.
pub(in crate::cluster) fn rooms_of(mesh: &Mesh, session: &Session) -> Vec<RoomState> {
    let state = |membership: &Membership| {
        let (service, key, token, host) = match membership {
            Membership::Here(room) => (&**room.service(), room.key(), room.token(), mesh.id()),
            Membership::Away(room) => (&*room.service, &*room.key, room.token, room.host),
        };
        RoomState {
            service: service.to_owned(),
            key: key.to_owned(),
            token: token_bytes(token),
            session: session.id().get(),
            keeps_others: true,
            from: host.0,
            ..RoomState::default()
        }
    };
    with_session_rooms(session, |rooms| rooms.all().map(state).collect()).unwrap_or_default()
}

/// Applies the result of [`rooms_of`] from the session's previous gate.
pub(in crate::cluster) fn enter_rooms(mesh: &Mesh, session: &Session, states: &[RoomState]) {
    for state in states.iter().filter(|state| state.from != mesh.id().0) {
        let Some(room) = room_in(state, NodeId(state.from)) else { continue };
        session.return_to(room.id().digest());
        with_session_rooms(session, |rooms| rooms.enter_membership(Membership::Away(room), true));
    }
}

/// Finds this node's rooms among `states`. Returns `None` unless all of them have just moved here, and still
/// wait for the session to follow.
pub(in crate::cluster) fn awaiting_rooms(mesh: &Mesh, states: &[RoomState]) -> Option<Vec<Room>> {
    let app = mesh.app.upgrade()?;
    let rooms = &app.own_routes().ok()?.parts().rooms;
    let find = |state: &RoomState| {
        let room = rooms.room(&state.service, &state.key, token_of(&state.token)?)?;
        if room.awaits_follower(SessionId::of(state.session)) { Some(room) } else { None }
    };
    states.iter().filter(|state| state.from == mesh.id().0).map(find).collect()
}

/// Sends a session's rooms to its new gate. The session stays a member of the rooms on this node.
pub(in crate::cluster) fn send_rooms(mesh: &Mesh, session: &Session, to: &GateLink) {
    for state in rooms_of(mesh, session) {
        // If the link is lost now, the gate falls back to the rooms at the time of its claim.
        to.send(state).ok();
    }
    with_session_rooms(session, |rooms| rooms.leave_where(|membership| membership.host().is_some()));
    session.take_scratch::<Option<EnteredRoom>>();
    entries::forget(session);
}
