//! Connects rooms to the cluster in both directions: links call [`DistributedRooms`], and rooms call [`RoomCluster`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::directory::Raise;
use dunlin_cluster_proto::frame::{self, FrameMessage, Outcome, StayState};
use dunlin_cluster_proto::rooms::{FindMode, Found, ListMessage, RoomId, RoomKey, RoomMessage};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState};
use tokio::time::{Instant, sleep_until};

use super::DistributedRooms;
use super::calls::peer_of;
use super::followers::{
    ABSENT, CUT_OFF, FOLLOWED, handle_absent, handle_cut_off, send_absent, send_end, send_notice,
};
use super::gates::{PING, handle_ping, has_had_gate, probe_connections, wait_for_gate};
use super::holder::share_holder;
use super::instances;
use super::leaves::{LEAVE, leave, logout_feature};
use super::memberships::state_of;
use super::node::RoomNode;
use super::pauses::watch_for_pauses;
use super::posted::settle;
use super::readability::{SAMPLES, serve_samples};
use super::strikes::share_strikes;
use crate::cluster::lease;
use crate::cluster::mesh::convert;
use crate::cluster::mesh::gate_link::GateLink;
use crate::cluster::owners::{self, HasOwners as _};
use crate::cluster::subsystem::{Link, Sender, Subsystem};
use crate::context::Directory as _;
use crate::error::Result;
use crate::room::{Left, RemoteRoom, Room, RoomCluster, SETTLE_ROUTE, rejection as room_rejection};
use crate::service::{
    BoxFuture, CallOrigin, Reply, RoomOrder, RouteEntry, Router, codegen::route_fn, is_application_name,
};
use crate::session::{Session, SessionId};

impl Subsystem for Arc<DistributedRooms> {
    fn begin(&self) {
        let (Some(node), links) = (&self.node, &self.mesh.links) else { return };
        share_strikes(&self.mesh);
        owners::begin_directory(&self.mesh, node);
        self.mesh.spawn_vital(node.clone().report_load());
        self.mesh.spawn_vital(watch_for_pauses(self.mesh.clone()));
        links.spawn(node.clone().move_while_unfit(self.mesh.id(), links.subscribe()));
        if let Some(storage) = self.mesh.router.parts().rooms.storage.clone() {
            self.mesh.spawn_vital(share_holder(links.relayed_registry(), storage));
        }
        if links.record().rooms.iter().any(|service| service.is_strict) {
            self.mesh.spawn_vital(lease::keep(node.clone(), links));
        }
    }

    fn handle_link(&self, link: Link, is_up: bool) {
        self.with_node(|state, now| RoomNode::handle_link(state, now, link, is_up));
    }

    fn handle_frame(&self, sender: Sender<'_>, content: FrameMessage) -> Option<FrameMessage> {
        match (sender, content) {
            (Sender::Peer(peer), FrameMessage::RoomState(state)) => self.handle_room_state(peer, &state),
            (_, content @ (FrameMessage::List(_) | FrameMessage::Listed(_))) => {
                if let Some(message) = ListMessage::from_frame(content)
                    && let Some(app) = self.mesh.app.upgrade()
                {
                    self.mesh.router.parts().rooms.handle_list_message(&app, sender.node(), message);
                }
            }
            (_, content) => {
                let (Some(message), Some(node)) = (RoomMessage::from_frame(&content), self.node.as_ref())
                else {
                    return Some(content);
                };
                node.with(|state, now| state.directory.handle_message(now, sender.node(), message));
            }
        }
        None
    }

    fn built_in_route(&self, router: &Router, route: &str) -> Option<Arc<RouteEntry>> {
        match route {
            // The gate makes this call, not the client. A layer that rejects it would leave a member behind.
            LEAVE => Some(router.built_in_without_layers(LEAVE, route_fn(leave))),
            SETTLE_ROUTE => Some(router.built_in_without_layers(SETTLE_ROUTE, route_fn(settle))),
            SAMPLES => {
                let rooms = Self::downgrade(self);
                let serve = route_fn(move |call| serve_samples(rooms.clone(), call));
                Some(router.built_in_without_layers(SAMPLES, serve))
            }
            _ => None,
        }
    }

    fn respond_at_once(&self, gate: &Arc<GateLink>, call: &frame::Call) -> Option<Result<Reply>> {
        match &*call.route {
            // Forwarded client calls always have an ID, so clients can't reach this route.
            ABSENT if call.id == 0 => Some(handle_absent(&self.mesh, call)),
            CUT_OFF if call.id == 0 => Some(handle_cut_off(&self.mesh, call)),
            PING if call.is_from_server() => Some(Ok(handle_ping(&self.mesh, call))),
            FOLLOWED => Some(self.respond_to_followed(Sender::Gate(gate).node(), call)),
            _ => None,
        }
    }
}

impl RoomCluster for DistributedRooms {
    fn node(&self) -> NodeId {
        self.mesh.id()
    }

    fn is_joining(&self) -> bool {
        self.mesh.nodes().get(self.mesh.id()).is_some_and(|node| node.state() == NodeState::Joining)
    }

    fn slowness(&self) -> u32 {
        self.mesh.waits.slowness
    }

    fn find_room(&self, key: RoomKey, mode: FindMode) -> BoxFuture<'_, Result<Option<NodeId>>> {
        Box::pin(async move {
            let node =
                self.node.as_ref().ok_or_else(|| room_rejection::no_host("the node hosts no rooms"))?;
            let targets_application = is_application_name(&key.service);
            match node.find(key, mode).await {
                Found::At { host, .. } => Ok(Some(host)),
                Found::NoRoom => Ok(None),
                Found::Lost => Err(room_rejection::lost()),
                Found::Failed(error) => {
                    convert::attributed_result(Outcome::Refusal(error.into()), targets_application)
                        .map(|_| None)
                }
                Found::NoHost | Found::NewerView | Found::Unavailable => {
                    Err(room_rejection::no_host("no node is available to host the room"))
                }
            }
        })
    }

    fn reaches_owner(&self, key: &RoomKey) -> bool {
        self.node
            .as_ref()
            .is_some_and(|node| node.shell().read(|state, _| state.directory.reaches_owner(key)))
    }

    fn detour(&self, key: &RoomKey, caller: &Session) -> Option<NodeId> {
        let nodes = self.mesh.nodes();
        if !nodes.is_cut_off(self.mesh.id()) || self.reaches_owner(key) {
            return None;
        }
        // A redirect helps only if the caller's own links work.
        if !self.takes_address(caller) || caller.gate().is_some_and(|gate| nodes.is_cut_off(gate)) {
            return None;
        }
        let running = nodes.iter().filter(|node| node.state() == NodeState::Up);
        let hosts = running.filter(|node| node.room_service(&key.service).is_some());
        let healthy: Vec<_> = hosts.map(NodeRecord::node_id).filter(|id| !nodes.is_cut_off(*id)).collect();
        fastrand::choice(healthy)
    }

    fn better_creator(&self, key: &RoomKey) -> Option<NodeId> {
        let node = self.with_node(|state, _| state.directory.better_creator(key))??;
        if self.mesh.links.peer(node)?.takes_new() { Some(node) } else { None }
    }

    fn raise_tokens(&self, raise: Raise) -> BoxFuture<'_, Result<()>> {
        Box::pin(owners::raise_view(&self.mesh, self.node.as_deref(), raise))
    }

    fn handle_called(&self, room: &RoomId) {
        self.with_node(|state, _| state.directory.handle_called(room));
    }

    fn handle_unstored(&self, room: &RoomId) {
        self.with_node(|state, _| state.directory.handle_unstored(room));
    }

    fn handle_stored(&self, room: &RoomId, since: Instant) -> bool {
        self.node.as_ref().is_none_or(|node| {
            // The directory learns of an absence only with the next view, so check the lease too.
            !self.mesh.may_have_been_absent(since)
                && node.with(|state, _| state.directory.handle_stored(room))
        })
    }

    fn handle_ended(&self, room: &RoomId) {
        self.with_node(|state, now| state.directory.handle_ended(now, room));
    }

    fn leased_until(&self, room: &RoomId) -> Option<Instant> {
        let shell = self.node.as_ref()?.shell();
        shell.read(|state, now| state.directory.runs_until(now, room)).map(|until| shell.instant_of(until))
    }

    fn is_in_doubt(&self) -> bool {
        // Owners also replace the rooms of a host that keeps its lease, but is unfit for lack of links.
        self.node.is_some()
            && (self.mesh.may_have_been_absent(Instant::now()) || self.mesh.links.is_cut_off())
    }

    fn lease_lost(&self, room: RoomId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            while let Some(until) = self.leased_until(&room) {
                // The record outlives the lease slightly.
                sleep_until(until + self.mesh.waits.lease_overrun).await;
            }
        })
    }

    fn has_link_from(&self, gate: NodeId) -> bool {
        self.mesh.gate(gate).is_some_and(|gate| gate.is_connected())
    }

    fn wait_for_gate(&self, gate: NodeId) -> BoxFuture<'_, ()> {
        Box::pin(wait_for_gate(&self.mesh, gate))
    }

    fn probe_connections(&self, gate: NodeId, sessions: &[SessionId]) {
        probe_connections(&self.mesh, gate, sessions);
    }

    fn has_had_gate(&self, time: Duration) -> bool {
        has_had_gate(&self.mesh, time)
    }

    fn handle_entering(&self, session: &Session, room: &Room) {
        // The session may have been past this room while this node was its gate.
        session.return_to(room.digest());
        if self.tracks_rooms_of(session) {
            instances::move_past_older(session, &room.id());
        }
    }

    fn send_seated(&self, session: &Session, room: &Room) {
        // The handler has outlived its link. On the next one, the address would cost the client its new seat.
        if session.is_closed() {
            return;
        }

        // Just after a move to this node, the previous gate still routes the session's calls.
        let gate = session.gate().or_else(|| Some(session.detour()?.node()));
        if let Some(gate) = gate.and_then(|gate| self.mesh.gate(gate)) {
            gate.send_membership(session, room, 0);
        }
    }

    fn send_left(&self, gate: NodeId, session: &Session, room: &Room, why: Left) {
        let state = if why == Left::LoggedOut { StayState::LoggedOut } else { StayState::Ended };
        if let Some(gate) = self.mesh.gate(gate)
            && !gate.is_bridged
        {
            gate.send(state_of(session, room, state)).ok();
        }
    }

    fn ask_to_follow(&self, session: &Session, room: &Room, next: &RemoteRoom) {
        self.send_next_address(session, room, next);
    }

    fn invite(&self, room: &Room, member: &Session) {
        self.gathering.invite_member(room, member);
    }

    fn send_absent(&self, session: SessionId, next: &RemoteRoom) {
        send_absent(&self.mesh, session, next);
    }

    fn send_cut_off(&self, session: SessionId, next: &RemoteRoom) {
        send_notice(&self.mesh, CUT_OFF, session, next);
    }

    fn end_moved_room(&self, next: &RemoteRoom) {
        send_end(&self.mesh, next);
    }

    fn leave_room(&self, session: &Session, room: &RemoteRoom, why: Left) {
        self.send_leave(session, room, why);
    }

    fn leave_and_wait<'a>(
        &'a self,
        session: &'a Session,
        room: &'a RemoteRoom,
        why: Left,
        origin: CallOrigin,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.request_leave(session, room, why, origin))
    }

    fn may_post(&self, room: &RemoteRoom) -> bool {
        self.host_may_post(room)
    }

    fn await_posted<'a>(&'a self, session: &'a Session, room: &'a RemoteRoom) -> BoxFuture<'a, ()> {
        Box::pin(self.request_settling(session, room))
    }

    fn tracks_rooms_of(&self, session: &Session) -> bool {
        !self.takes_address(session)
    }

    fn outlasts_logout(&self, session: &Session, room: &RemoteRoom) -> bool {
        // The host may be missing from the registry.
        let feature = logout_feature(&room.service);
        match peer_of(&self.mesh, session, room.host) {
            Some(host) => host.record().can(&feature),
            None => self.mesh.nodes().iter().any(|node| node.can(&feature)),
        }
    }

    fn room_order(&self, service: &str) -> Option<Arc<RoomOrder>> {
        self.orders.get(&self.mesh, service)
    }

    fn room_hosts(&self, service: &str) -> BTreeMap<NodeId, u64> {
        let peers = self.mesh.links.peers_with(service);
        let hosts =
            peers.iter().filter(|peer| peer.has_link() && peer.record().room_service(service).is_some());
        hosts.map(|peer| (peer.node_id(), peer.generation())).collect()
    }

    fn send_list_message(&self, to: NodeId, message: ListMessage) -> bool {
        match message {
            ListMessage::List { .. } => {
                // If the link has closed, the next one has a new generation, and this node asks again.
                self.mesh.send_directory(to, true, message.into());
                true
            }
            ListMessage::Listed(_) => self.mesh.gate(to).is_some_and(|reader| reader.send(message).is_ok()),
        }
    }
}
