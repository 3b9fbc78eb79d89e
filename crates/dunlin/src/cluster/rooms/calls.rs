//! Sends calls to the nodes that have their rooms.
//!
//! A call of a member goes to the host of its room. A call that names its room goes to any node with the service, which reads the payload: it runs
//! the call, or answers with the address of the room. Gates of earlier versions and of other protocols do not know addresses; for them the node
//! passes the call on, and the session's pushes and its end with it.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use dunlin_cluster::{Peer, SendError, frame};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::NodeState;
use tokio::time::Instant;

use crate::cluster::ClusterHost;
use crate::cluster::calls::convert;
use crate::cluster::calls::forward::{self, count_forwarded};
use crate::cluster::calls::own::{self, Sent};
use crate::cluster::calls::target::Target;
use crate::context::{AppContext, OwnCall};
use crate::error::{Error, Result};
use crate::room::{KEY_LEN_MAX, RoomAddress, Stay, refusal as room_refusal, synced_room, with_session_rooms};
use crate::service::codegen::{RouteFn, route_fn};
use crate::service::{Call, Reply, Router, service_name};
use crate::session::{Home, Session};

/// Nodes that a call may be sent to, one after another, because its room moves or ends at the same time.
const HOPS_MAX: usize = 8;

/// Marks the session of a call that a node has made itself: the node takes the address of a room as the answer.
#[derive(Debug, Clone, Copy)]
pub(in crate::cluster) struct TakesAddress;

/// Changes the routes of services with rooms, so that calls for rooms of other nodes go there.
pub(in crate::cluster) fn distribute(router: Router, cluster: &Weak<ClusterHost>) -> Router {
    // Saved rooms move when their store fails.
    let saved = router.parts().rooms.services(|service| service.is_saved());
    router.with_functions(|info, function| {
        let (cluster, names_room) = (cluster.clone(), info.names_room);
        let here = Here { function, may_move: info.may_move || saved.contains_key(service_name(&info.name)) };
        info.is_room.then(|| {
            route_fn(move |call| {
                let (cluster, here) = (cluster.upgrade(), here.clone());
                async move {
                    match cluster {
                        Some(cluster) => cluster.call_room(call, Some(here), names_room).await,
                        None => here.function.call(call).await,
                    }
                }
            })
        })
    })
}

/// A route of a service with rooms on this node.
#[derive(Clone)]
struct Here {
    function: Arc<dyn RouteFn>,
    /// Whether a room may move to another node while a call waits for it.
    may_move: bool,
}

/// The function of a route of a service with rooms that only other nodes have.
pub(in crate::cluster) fn forward_fn(cluster: &Arc<ClusterHost>, names_room: bool) -> Arc<dyn RouteFn> {
    let cluster = Arc::downgrade(cluster);
    route_fn(move |call| {
        let cluster = cluster.upgrade();
        async move {
            let cluster = cluster.ok_or_else(|| Error::unavailable("the node is stopping"))?;
            cluster.call_room(call, None, names_room).await
        }
    })
}

impl ClusterHost {
    /// Runs a call of a session on the node that has its room. `here` is the route of this node, if it has the service.
    async fn call_room(
        self: Arc<Self>,
        mut call: Call,
        here: Option<Here>,
        names_room: bool,
    ) -> Result<Reply> {
        call.take_announcement(names_room);
        let service = service_name(call.route());
        let key = synced_room(&call);
        let stay = with_session_rooms(call.session(), |rooms| {
            rooms.find(service, key.as_deref()).or_else(|| rooms.room_of(service))?.host()
        });
        let mut node = match (stay.flatten(), &here) {
            (Some(host), _) if !names_room => {
                self.next_addresses.wait_for_step(call.session().id());
                host
            }
            (_, Some(_)) => self.id(),
            // It has passed no layers, so only that of a member goes to another node.
            (None, None) if call.entry().is_ack() => return Ok(Reply::empty()),
            (_, None) => match self.expired_host(call.session(), service) {
                Some(host) => host,
                None => self.any_node(&call)?,
            },
        };
        let is_of_node = matches!(*call.session().home(), Home::NoClient(_));
        for _ in 0..HOPS_MAX {
            let reply = match &here {
                // Such a call is for a room of this node, or for none.
                Some(here) if node == self.id() && !names_room && !here.may_move && !is_of_node => {
                    return here.function.clone().call(call).await;
                }
                Some(here) if node == self.id() => here.function.clone().call(call.again()).await?,
                // The room has moved. Passed on, the call would arrive there before its session.
                _ if self.takes_address(call.session()) => return Ok(Reply::address(node)),
                _ => self.call_host(&call, node).await?,
            };
            let Some(host) = reply.host() else { return Ok(reply) };
            self.next_addresses.wait_for_step(call.session().id());
            if self.takes_address(call.session()) {
                return Ok(reply);
            }
            node = host;
        }
        Err(room_refusal::moved())
    }

    /// Sends a call of a session to a node, and waits for the answer.
    async fn call_host(&self, call: &Call, node: NodeId) -> Result<Reply> {
        let session = call.session();
        let peer = self.reached_by(session, node)?;
        count_forwarded(call);
        if let Home::Gate(_) = &*session.home() {
            let labels = [("service", service_name(call.route()).to_owned())];
            metrics::counter!("dunlin_room_calls_relayed_total", &labels).increment(1);
        }
        if let Home::NoClient(app) = &*session.home() {
            let room = match session.get::<RoomAddress>() {
                Some(RoomAddress::Key(key)) => Bytes::copy_from_slice(key.as_bytes()),
                Some(RoomAddress::Room(room)) => Bytes::copy_from_slice(room.key().as_bytes()),
                None => Bytes::new(),
            };
            let (route, body) = (call.route().to_owned(), call.body().clone());
            let frame = frame::Call { route, body, room, ..frame::Call::default() };
            return send_own(&peer, frame, Instant::now() + app.gate.request_timeout).await;
        }
        match self.send(call, &peer, true)? {
            Ok(answering) => convert::result(answering.await.map_err(|_| forward::lost())?),
            Err(SendError::Unreachable) => Err(room_refusal::lost()),
            Err(_) => Err(forward::overloaded()),
        }
    }

    /// Calls a route of a service with rooms for the application.
    pub(in crate::cluster) async fn call_own_room(
        &self,
        app: &Arc<AppContext>,
        call: &OwnCall<'_>,
    ) -> Result<Reply> {
        let key = call.key.filter(|key| key.len() <= KEY_LEN_MAX);
        let hint = key.map(|key| self.hints.get(self.nodes().revision(), service_name(call.route), key));
        let is_usable = |node: &NodeId| self.reached(*node).is_ok_and(|peer| peer.takes_new());
        let first = match hint.as_ref().and_then(|hint| hint.host).filter(is_usable) {
            Some(node) => node,
            None if app.serves(call.route) => self.id(),
            None => self.node_of(app, call)?,
        };
        let answered = self.call_from(app, call, first).await;
        if let Some(hint) = hint {
            hint.set(answered.as_ref().ok().map(|(_, node)| *node).filter(|node| *node != self.id()));
        }
        answered.map(|(reply, _)| reply)
    }

    /// Sends a call of the application to a node, and on to the host of its room. Also returns that host.
    async fn call_from(
        &self,
        app: &Arc<AppContext>,
        call: &OwnCall<'_>,
        mut node: NodeId,
    ) -> Result<(Reply, NodeId)> {
        for _ in 0..HOPS_MAX {
            let reply = if node == self.id() {
                app.call_here(call).await?
            } else {
                send_own(&self.reached(node)?, own::frame_of(call), call.deadline()).await?
            };
            match reply.host() {
                Some(host) => node = host,
                None => return Ok((reply, node)),
            }
        }
        Err(room_refusal::moved())
    }

    /// Whether a service has rooms, according to the nodes that have it.
    pub(in crate::cluster) fn has_rooms(&self, service: &str) -> bool {
        let is_own = self.record().is_some_and(|record| record.room_service(service).is_some());
        let peers = || self.links().map(|links| links.peers_with(service));
        let first = || peers()?.first().map(|peer| peer.record().room_service(service).is_some());
        is_own || first().unwrap_or_default()
    }

    fn reached(&self, node: NodeId) -> Result<Arc<Peer>> {
        let peer = self.links().and_then(|links| links.peer(node));
        peer.filter(|peer| peer.is_up()).ok_or_else(room_refusal::lost)
    }

    /// Like [`reached`](Self::reached), for the calls of a session.
    pub(super) fn reached_by(&self, session: &Session, node: NodeId) -> Result<Arc<Peer>> {
        self.peer_of(session, node).filter(|peer| peer.is_up()).ok_or_else(room_refusal::lost)
    }

    /// A node for the calls of a session. One whose record has expired keeps the sessions that it has, until it is back or its link ends.
    pub(super) fn peer_of(&self, session: &Session, node: NodeId) -> Option<Arc<Peer>> {
        let holder =
            || session.with_copies(|copies| copies.peers().find(|peer| peer.node_id() == node).cloned());
        self.links()?.peer(node).or_else(|| holder()?)
    }

    /// A linked node without a record on which the session is in a room of the service. Other nodes would not
    /// find that room, so a call that ends the membership would be lost although the node returns.
    fn expired_host(&self, session: &Session, service: &str) -> Option<NodeId> {
        let nodes = self.nodes();
        let is_expired = |peer: &&Arc<Peer>| {
            nodes.get(peer.node_id()).is_none() && peer.is_up() && peer.record().state() == NodeState::Up
        };
        let host =
            session.with_copies(|copies| copies.peers().find(is_expired).map(|peer| peer.node_id()))??;
        let is_there = |stay: &Stay| stay.host() == Some(host) && stay.service() == service;
        with_session_rooms(session, |rooms| rooms.all().any(is_there))?.then_some(host)
    }

    /// Any node that has the service of a call.
    fn any_node(&self, call: &Call) -> Result<NodeId> {
        match self.target(call, &[], false)? {
            Target::Peer(peer) => Ok(peer.node_id()),
            Target::Here => Err(forward::unreached()),
        }
    }

    /// Whether the caller sends the call to the room's node itself.
    pub(super) fn takes_address(&self, session: &Session) -> bool {
        match &*session.home() {
            Home::Shard { .. } => false,
            Home::Gate(_) if self.routes_calls_of(session) => false,
            Home::Gate(gate) => self.gate(gate.node()).is_some_and(|gate| gate.takes_address()),
            Home::NoClient(_) => session.get::<TakesAddress>().is_some(),
        }
    }
}

/// Sends a call that this node makes itself.
async fn send_own(peer: &Arc<Peer>, call: frame::Call, deadline: Instant) -> Result<Reply> {
    match own::send(peer, frame::Call { takes_address: true, ..call }, deadline).await {
        Sent::Answered(result) => result,
        Sent::Unreachable => Err(room_refusal::lost()),
        Sent::Lost => Err(forward::lost()),
    }
}
