//! Routes calls to the nodes that host their rooms.
//!
//! A member's call goes straight to the room's host. A call that names its room goes to any node with the
//! service, which reads the payload and either runs the call or responds with the room's address. Bridged
//! gates don't understand addresses. For them, the node relays the call, and also the session's pushes and
//! its end.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_cluster_proto::frame;
use dunlin_ids::NodeId;
use dunlin_links::{Peer, SendError};
use dunlin_registry::nodes::{NodeRecord, NodeState};
use tokio::time::{Instant, sleep};

use super::DistributedRooms;
use super::reentry::Reentry;
use crate::cluster::mesh::forward::{self, Choice, count_forwarded};
use crate::cluster::mesh::own::{self, Sent};
use crate::cluster::mesh::{Mesh, convert};
use crate::context::{AppContext, OwnCall};
use crate::error::Result;
use crate::room::{
    KEY_LEN_MAX, Membership, OpeningCharge, RoomAddress, is_unseated, rejection as room_rejection,
    synced_room, with_session_rooms,
};
use crate::service::codegen::{RouteFn, route_fn};
use crate::service::{Call, CallOrigin, Reply, Router, service_name, within_entry};
use crate::session::{EntryAttempt, EntryTurn, Home, Session};

/// Maximum number of nodes that one call tries in turn, in case its room is moving or ending.
const HOPS_MAX: usize = 8;

/// Delay before looking up a room again after losing its host. The owner notices the loss at about the same
/// time, and then waits for the host to return or be removed.
const SEARCH_PAUSE: Duration = Duration::from_millis(100);

/// Marks the session of a node's own call if that node accepts a room's address as the response.
#[derive(Debug, Clone, Copy)]
pub(in crate::cluster) struct TakesAddress;

/// The local handler for a room service's route.
#[derive(Clone)]
struct Here {
    function: Arc<dyn RouteFn>,
    /// Whether a room may move to another node while a call waits for it.
    may_move: bool,
}

impl DistributedRooms {
    /// Wraps the routes of room services, so that calls for remote rooms are sent to their hosts.
    pub(in crate::cluster) fn distribute(self: &Arc<Self>, router: Router) -> Router {
        router.with_functions(|info, function| {
            let may_move = info.may_move;
            if info.is_room {
                Some(self.handler(Some(Here { function, may_move }), info.names_room))
            } else {
                None
            }
        })
    }

    /// Returns the handler for a room route that only other nodes serve.
    pub(in crate::cluster) fn forward_fn(self: &Arc<Self>, names_room: bool) -> Arc<dyn RouteFn> {
        self.handler(None, names_room)
    }

    fn handler(self: &Arc<Self>, here: Option<Here>, names_room: bool) -> Arc<dyn RouteFn> {
        let rooms = self.clone();
        route_fn(move |call| {
            let rooms = rooms.clone();
            let here = here.clone();
            async move {
                let reentry = Reentry::of(&call);
                let opener = if names_room { Some(call.session().clone()) } else { None };
                let attempt = EntryAttempt::begin(&call);

                let outcome = if names_room && EntryTurn::applies_to(&call) {
                    // Boxed to keep the future of every other call small.
                    Box::pin(rooms.enter_room(call, here)).await
                } else {
                    rooms.call_room(call, here, names_room).await
                };
                if let Some(attempt) = attempt {
                    attempt.finish(&outcome);
                }
                if let Some(session) = opener {
                    OpeningCharge::settle_forwarded(&session, &outcome);
                }
                reentry.check(outcome)
            }
        })
    }

    /// Makes one of the application's own calls to a room.
    pub(in crate::cluster) async fn call_own_room(
        &self,
        app: &Arc<AppContext>,
        call: &OwnCall<'_>,
    ) -> Result<Reply> {
        let key = call.key.filter(|key| key.len() <= KEY_LEN_MAX);
        let cached =
            key.map(|key| self.locations.get(self.mesh.nodes().revision(), service_name(call.route), key));

        let is_usable = |node: &NodeId| reached(&self.mesh, *node).is_some_and(|peer| peer.takes_new());
        let other = || self.mesh.target_of(app, call, &[]).map(|target| target.node(&self.mesh));
        let any = || if app.serves(call.route) { Ok(self.mesh.id()) } else { other() };
        let first = match cached.as_ref().and_then(|cached| cached.host) {
            Some(host) if is_usable(&host) => host,
            _ => any()?,
        };

        let mut response = call_from(&self.mesh, app, call, first).await.transpose();
        if response.is_none() {
            sleep(SEARCH_PAUSE).await;
            let next = any().map_err(|_| room_rejection::lost())?;
            response = call_from(&self.mesh, app, call, next).await.transpose();
        }
        let response = response.unwrap_or_else(|| Err(room_rejection::lost()));

        if let Some(cached) = cached {
            let host = match &response {
                Ok((_, node)) if *node != self.mesh.id() => Some(*node),
                _ => None,
            };
            cached.set(host);
        }
        response.map(|(reply, _)| reply)
    }

    /// Same as `call_room`, for an entry. On the session's gate, it first waits for the earlier ones.
    async fn enter_room(&self, call: Call, here: Option<Here>) -> Result<Reply> {
        let _turn = EntryTurn::of_client(&call).await?;
        within_entry(call.entry().info().clone(), self.call_room(call, here, true)).await
    }

    /// Runs a session's call on its room's host. `here` is the local handler, if this node runs the service.
    async fn call_room(&self, mut call: Call, here: Option<Here>, names_room: bool) -> Result<Reply> {
        call.take_announcement(names_room);
        let Some(mut node) = self.first_node(&call, here.is_some(), names_room)? else {
            return Ok(Reply::empty());
        };

        let mut may_search = names_room;
        let is_from_server = call.origin() == CallOrigin::Server;
        for _ in 0..HOPS_MAX {
            let reply = match &here {
                // Fast path: this call can't be redirected, so it needs no copy for a retry.
                Some(here) if node == self.mesh.id() && !names_room && !here.may_move && !is_from_server => {
                    return here.function.clone().call(call).await;
                }
                Some(here) if node == self.mesh.id() => here.function.clone().call(call.again()).await?,
                // The room has moved. Redirect the caller: a relayed call would arrive before its session.
                _ if self.takes_address(call.session()) => return Ok(Reply::address(node)),
                _ => match call_host(&self.mesh, &call, node).await? {
                    Some(reply) => reply,
                    // Nothing was sent, so a call that names its room can safely look it up once more.
                    None if std::mem::take(&mut may_search) => {
                        sleep(SEARCH_PAUSE).await;
                        let other = || any_node(&self.mesh, &call).map_err(|_| room_rejection::lost());
                        node = if here.is_some() { self.mesh.id() } else { other()? };
                        continue;
                    }
                    None => return Err(room_rejection::lost()),
                },
            };

            // An address means that the call didn't run. As above, it must not overtake `$room.follow`.
            let Some(host) = reply.host() else { return Ok(reply) };
            self.next_addresses.wait_for_step(call.session().id());
            if self.takes_address(call.session()) {
                return Ok(reply);
            }
            node = host;
        }
        Err(room_rejection::moved())
    }

    /// Routes a session's call: to its room's host if the session knows that, or else to any node that can
    /// look the room up. Returns `None` if the call needs no node.
    fn first_node(&self, call: &Call, is_here: bool, names_room: bool) -> Result<Option<NodeId>> {
        let service = service_name(call.route());
        let key = synced_room(call);
        let host = with_session_rooms(call.session(), |rooms| {
            rooms.find(service, key.as_deref()).or_else(|| rooms.room_of(service))?.host()
        });

        Ok(Some(match host.flatten() {
            // If the room just moved, wait until `$room.follow` is sent, or this call could overtake it.
            Some(host) if !names_room => {
                self.next_addresses.wait_for_step(call.session().id());
                host
            }
            _ if is_here => self.mesh.id(),
            // An acknowledgment bypasses the layers, so forward it only for a member.
            None if call.entry().is_ack() => return Ok(None),
            _ => match expired_host(&self.mesh, call.session(), service) {
                Some(host) => host,
                None => any_node(&self.mesh, call)?,
            },
        }))
    }

    /// Whether the caller follows a redirect to the room's host itself.
    pub(super) fn takes_address(&self, session: &Session) -> bool {
        match &*session.home() {
            Home::Shard { .. } => false,
            Home::Gate(_) if self.routes_calls_of(session) => false,
            Home::Gate(gate) => self.mesh.gate(gate.node()).is_some_and(|gate| !gate.is_bridged),
            Home::NoClient(_) => session.get::<TakesAddress>().is_some(),
        }
    }
}

/// Sends a session's call to a node and waits for the response. Returns `None` if nothing was sent.
async fn call_host(mesh: &Mesh, call: &Call, node: NodeId) -> Result<Option<Reply>> {
    let session = call.session();
    let Some(peer) = reached_by(mesh, session, node) else { return Ok(None) };

    count_forwarded(call);
    if let Home::Gate(_) = &*session.home() {
        let labels = [("service", service_name(call.route()).to_owned())];
        metrics::counter!("dunlin_room_calls_relayed_total", &labels).increment(1);
    }

    if call.origin() == CallOrigin::Server {
        let room = match session.get::<RoomAddress>() {
            Some(RoomAddress::Key(key)) => Bytes::copy_from_slice(key.as_bytes()),
            Some(RoomAddress::Room(room)) => Bytes::copy_from_slice(room.key().as_bytes()),
            None => Bytes::new(),
        };
        let route = call.route().to_owned();
        let body = call.body().clone();
        let frame = frame::Call { route, body, room, ..frame::Call::default() };
        return send_own(&peer, frame, Instant::now() + session.app().gate.request_timeout).await;
    }

    let is_unseated = call.info().may_seat && is_unseated(session, call.info().service());
    match mesh.send_with(call, &peer, frame::Call { is_unseated, ..frame::Call::default() })? {
        Ok(mut pending_response) => match (&mut pending_response).await {
            Ok(outcome) => convert::result(outcome).map(Some),
            Err(_) if pending_response.is_unsent() => Ok(None),
            Err(_) => Err(forward::lost()),
        },
        Err(SendError::Unreachable) => Ok(None),
        Err(_) => Err(forward::overloaded()),
    }
}

/// Sends one of the application's calls to `node`, following redirects. Returns the response and the room's
/// host, or `None` if the host is unreachable.
async fn call_from(
    mesh: &Mesh,
    app: &Arc<AppContext>,
    call: &OwnCall<'_>,
    mut node: NodeId,
) -> Result<Option<(Reply, NodeId)>> {
    for _ in 0..HOPS_MAX {
        let reply = match reached(mesh, node) {
            _ if node == mesh.id() => Some(app.call_here(call).await?),
            Some(peer) => send_own(&peer, own::frame_of(call), call.deadline()).await?,
            None => None,
        };
        let Some(reply) = reply else { return Ok(None) };

        match reply.host() {
            Some(host) => node = host,
            None => return Ok(Some((reply, node))),
        }
    }
    Err(room_rejection::moved())
}

/// Whether a service has rooms, according to the nodes that run it.
pub(in crate::cluster) fn has_rooms(mesh: &Mesh, service: &str) -> bool {
    let has_rooms = |record: &NodeRecord| record.room_service(service).is_some();
    has_rooms(&mesh.record)
        || mesh.links.peers_with(service).first().is_some_and(|peer| has_rooms(&peer.record()))
}

fn reached(mesh: &Mesh, node: NodeId) -> Option<Arc<Peer>> {
    mesh.links.peer(node).filter(|peer| peer.has_link())
}

/// Same as [`peer_of`], but only if the node is linked.
pub(super) fn reached_by(mesh: &Mesh, session: &Session, node: NodeId) -> Option<Arc<Peer>> {
    peer_of(mesh, session, node).filter(|peer| peer.has_link())
}

/// Returns the peer for a session's calls. A node whose record has expired keeps its existing sessions until
/// it returns or its link closes.
pub(super) fn peer_of(mesh: &Mesh, session: &Session, node: NodeId) -> Option<Arc<Peer>> {
    mesh.links.peer(node).or_else(|| session.copy_on(node))
}

/// Finds a linked node whose record has expired, and that hosts one of the session's rooms in `service`.
/// Other nodes can't find that room, so a call that leaves it would be lost even if the node returns.
fn expired_host(mesh: &Mesh, session: &Session, service: &str) -> Option<NodeId> {
    let nodes = mesh.nodes();
    let is_expired = |peer: &&Arc<Peer>| {
        nodes.get(peer.node_id()).is_none() && peer.has_link() && peer.record().state() == NodeState::Up
    };
    let host = session.with_copies(|copies| copies.peers().find(is_expired).map(|peer| peer.node_id()))??;
    let is_there =
        |membership: &Membership| membership.host() == Some(host) && membership.service() == service;
    let is_in_room = with_session_rooms(session, |rooms| rooms.all().any(is_there))?;
    if is_in_room { Some(host) } else { None }
}

fn any_node(mesh: &Mesh, call: &Call) -> Result<NodeId> {
    Ok(mesh.target(call, Choice::default())?.node(mesh))
}

/// Sends one of this node's own calls. Returns `None` if nothing was sent.
async fn send_own(peer: &Arc<Peer>, call: frame::Call, deadline: Instant) -> Result<Option<Reply>> {
    match own::send(peer, frame::Call { takes_address: true, ..call }, deadline).await {
        Sent::Responded(result) => result.map(Some),
        Sent::Unreachable => Ok(None),
        Sent::Lost => Err(forward::lost()),
    }
}
