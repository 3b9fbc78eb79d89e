//! The rooms of sessions whose gate and host are different nodes.

use std::sync::Arc;

use dunlin_cluster::Peer;
use dunlin_cluster::frame::{self, RoomState, StayState};
use dunlin_directory::{RoomId, RoomKey};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::NodeRecord;
use tokio::time::sleep;

use super::frames::{call_body, named_room, token_bytes, token_of};
use crate::cluster::ClusterHost;
use crate::cluster::gate_link::GateLink;
use crate::error::Result;
use crate::service::{Call, EnteredRoom, RemoteRoom, Reply, Room, RoomLost, Stay, with_session_rooms};
use crate::session::{RemoteGate as _, Session, SessionId};

/// Route of the call with which a gate removes a session from a room. As a call it keeps its place among those of the session.
pub(super) const LEAVE: &str = "$room.leave";

/// On the host of a room.
impl GateLink {
    /// Notifies the directory of rooms that a link of the gate has begun or ended.
    pub(in crate::cluster) fn notify_rooms(&self, is_up: bool) {
        if let Some(node) = self.app().cluster.get().and_then(|cluster| cluster.rooms.get()) {
            node.handle_host_link(self.node(), is_up);
        }
    }

    /// Sends the gate the room that a session has entered with a call. The answer to the call follows.
    pub(in crate::cluster) fn send_entered(&self, session: &Session, call: u64) {
        if let Some(EnteredRoom(room)) = session.take_scratch::<Option<EnteredRoom>>().flatten()
            && self.takes_address()
        {
            let keeps_others = room.keeps_others();
            let state = RoomState { call, keeps_others, ..state_of(session, &room, StayState::Here) };
            self.send(state).ok();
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

/// The room that a frame names.
fn room_in(state: &RoomState, host: NodeId) -> Option<RemoteRoom> {
    let (service, key) = (state.service.as_str().into(), state.key.as_str().into());
    Some(RemoteRoom { service, key, token: token_of(&state.token)?, host })
}

/// Holds pushes back until the answer to the call that has entered a room is written. It is the next message of the room's node.
fn hold_until_answered(session: &Session, peer: &Peer, state: &RoomState) {
    session.hold_pushes();
    if !peer.awaits(state.call) {
        session.release_pushes();
    }
}

impl ClusterHost {
    /// Sends a gate that its session has left a room of this node.
    pub(crate) fn send_left(&self, gate: NodeId, session: &Session, room: &Room) {
        if let Some(gate) = self.gate(gate).filter(|gate| gate.takes_address()) {
            gate.send(state_of(session, room, StayState::Ended)).ok();
        }
    }
}

/// Removes a session of this gate from rooms of other nodes that are lost, and notifies it.
pub(super) fn lose_rooms(session: &Session, is_lost: impl Fn(&Stay) -> bool) {
    let stays = with_session_rooms(session, |rooms| rooms.leave_where(is_lost));
    for stay in stays.into_iter().flatten() {
        if let Stay::Away(room) = stay {
            // A client that cannot be notified is disconnected.
            session.push(&RoomLost::new(&room.service, &room.key)).ok();
        }
    }
}

/// Answers [`LEAVE`].
pub(super) async fn leave(call: Call) -> Result<Reply> {
    let RoomId { key: RoomKey { service, key, .. }, token } = named_room(&call)?;
    let is_meant = |stay: &Stay| match stay {
        Stay::Here(room) => *room.service() == service && *room.key() == *key && room.token() == token,
        Stay::Away(_) => false,
    };
    let left = with_session_rooms(call.session(), |rooms| rooms.leave_where(is_meant));
    left.iter().flatten().for_each(|stay| stay.leave(call.session()));
    Ok(Reply::empty())
}

/// On the gate of a session.
impl ClusterHost {
    /// The rooms of a session on this node and on others, for another gate.
    pub(in crate::cluster) fn rooms_of(&self, session: &Session) -> Vec<RoomState> {
        let state = |stay: &Stay| {
            let (service, key, token, host) = match stay {
                Stay::Here(room) => (&**room.service(), room.key(), room.token(), self.id()),
                Stay::Away(room) => (&*room.service, &*room.key, room.token, room.host),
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

    /// Takes the result of [`rooms_of`](Self::rooms_of) from the previous gate of a session.
    pub(in crate::cluster) fn enter_rooms(&self, session: &Session, states: &[RoomState]) {
        for state in states.iter().filter(|state| state.from != self.id().0) {
            let Some(room) = room_in(state, NodeId(state.from)) else { continue };
            with_session_rooms(session, |rooms| rooms.enter(&room.service.clone(), Stay::Away(room), true));
        }
    }

    /// Sends the rooms of a session to the gate to which it has moved. It remains a member of those on this node.
    pub(in crate::cluster) fn send_rooms(&self, session: &Session, to: &GateLink) {
        // A gate that takes sessions over knows the addresses of rooms.
        to.set_takes_address();
        for state in self.rooms_of(session) {
            // A gate that loses its link now has the rooms at the time of its claim.
            to.send(state).ok();
        }
        with_session_rooms(session, |rooms| rooms.leave_where(|stay| stay.host().is_some()));
        session.take_scratch::<Option<EnteredRoom>>();
    }

    /// The gate that routes the calls of a session which has left this one. Sessions of an earlier version's gate do not move; this node has their rooms.
    fn gate_after_move(&self, session: &Session) -> Option<Arc<GateLink>> {
        let gate = session.gate().filter(|_| !self.routes_calls_of(session))?;
        self.gate(gate).filter(|gate| gate.can(NodeRecord::MOVE))
    }

    /// A session of this gate has entered a room of another node, has left it, or has to follow it.
    pub(in crate::cluster) fn handle_room_state(&self, peer: &Peer, state: &RoomState) {
        let Some(session) = self.copied.get(SessionId::of(state.session)) else { return };
        let host = if state.from == 0 { peer.node_id() } else { NodeId(state.from) };
        let Some(room) = room_in(state, host) else { return };
        let _hold = Self::hold_rooms(&session);
        if let Some(gate) = self.gate_after_move(&session) {
            gate.send(RoomState { from: host.0, call: 0, ..state.clone() }).ok();
            return hold_until_answered(&session, peer, state);
        }
        let (service, stay) = (room.service.clone(), Stay::Away(room.clone()));
        match StayState::try_from(state.state) {
            // The room is here, where the session was a remote one before.
            Ok(StayState::Here) if host == self.id() => {}
            Ok(StayState::Here) => {
                let before =
                    with_session_rooms(&session, |rooms| rooms.enter(&service, stay, state.keeps_others));
                // The host removes the session from its own rooms.
                if let Some(before) = before.flatten().filter(|stay| stay.host() != Some(host)) {
                    before.leave(&session);
                }
                hold_until_answered(&session, peer, state);
            }
            Ok(StayState::Moved) => {
                let Some(token) = token_of(&state.next) else { return };
                let next = RemoteRoom { token, host: NodeId(state.host), ..room };
                let is_member = with_session_rooms(&session, |rooms| {
                    let next = Stay::Away(next.clone());
                    if host == self.id() {
                        // The room has left this node just before the session came.
                        rooms.enter(&service, next.clone(), true);
                    }
                    // The previous gate may have sent the next address already.
                    rooms.replace(&stay, next.clone()) || rooms.all().any(|stay| *stay == next)
                });
                if is_member == Some(true) {
                    self.follow_room(&session, &next);
                }
            }
            Ok(StayState::Ended) => {
                with_session_rooms(&session, |rooms| rooms.leave(&stay));
            }
            // A state of a later version.
            Err(_) => {}
        }
    }

    /// Removes a session of this gate from a room of another node.
    pub(crate) fn leave_room(&self, session: &Session, room: &RemoteRoom) {
        if self.takes_address(session) {
            // The gate of the session does so. This node had the room before it has moved.
            return;
        }
        let call = frame::Call {
            session: session.id().get(),
            route: LEAVE.to_owned(),
            body: call_body(room),
            timeout_ms: u32::try_from(session.app().gate.request_timeout.as_millis()).unwrap_or(u32::MAX),
            is_notify: true,
            ..frame::Call::default()
        };
        if let Some(peer) = self.links().and_then(|links| links.peer(room.host)) {
            // A node that is not reached ends its copy of the session.
            peer.send(call).ok();
        }
    }

    /// The link to a node has ended. If it does not come back in time, what the node had for the sessions of this gate is lost.
    pub(in crate::cluster) fn watch_loss(&self, peer: &Peer) {
        let Some(app) = self.app.upgrade() else { return };
        let peer = self.links().and_then(|links| links.peer(peer.node_id()));
        let Some((cluster, peer)) = app.cluster.get().zip(peer) else { return };
        let (cluster, links, comeback) = (Arc::downgrade(cluster), peer.links(), self.comeback);
        tokio::spawn(async move {
            sleep(comeback).await;
            if let Some(cluster) = cluster.upgrade()
                && peer.links() == links
            {
                cluster.handle_loss(&peer);
            }
        });
    }

    /// Notifies the sessions of this gate that were in rooms of a lost node, and the application of those that have used its other services.
    pub(in crate::cluster) fn handle_loss(&self, peer: &Peer) {
        let Some(app) = self.app.upgrade() else { return };
        let (node, record) = (peer.node_id(), peer.record());
        if record.rooms.is_empty() && app.hooks.on_lost.is_empty() {
            return;
        }
        let sessions: Vec<SessionId> = self.copied.known_to(node).into_iter().map(SessionId::of).collect();
        let mut lost = Vec::new();
        let sessions = self.copied.get_all(&sessions).into_iter();
        for session in sessions.filter(|session| self.gate_after_move(session).is_none()) {
            lose_rooms(&session, |stay| stay.host() == Some(node));
            if !app.hooks.on_lost.is_empty() {
                let services = session.unbind_node(node).into_iter();
                let others = services.filter(|service| record.room_service(service).is_none());
                lost.extend(others.map(|service| (session.clone(), service)));
            }
        }
        if !lost.is_empty() {
            // In a task, because the caller may hold locks.
            tokio::spawn(async move {
                lost.iter().for_each(|(session, service)| app.hooks.lost(session, service));
            });
        }
    }
}
