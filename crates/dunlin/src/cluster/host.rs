//! Defines [`ClusterHost`], this node's cluster state and the entry point for other nodes' frames.
//! `host/gaps.rs` and `host/notices.rs` handle lost frames.

mod gaps;
mod notices;

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use dunlin_cluster::bridge::is_bridged;
use dunlin_cluster::frame::{Call, Frame, Outcome, Said};
use dunlin_cluster::{Cluster as Links, Host, IncomingLink, LinkHandler, Loss, Peer, Timing, Waits};
use dunlin_ids::NodeId;
use dunlin_lock::{Mutex, RwLock};
use dunlin_registry::nodes::{NodeFault, NodeRecord, NodeTable, RoomVersion};
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::SetOnce;
use tokio::time::Instant;

pub(super) use self::gaps::notify;
use self::notices::Notices;
use super::balance::Balance;
use super::calls::convert::ended;
use super::calls::copied_sessions::CopiedSessions;
use super::calls::dispatch::Dispatch;
use super::calls::gate_link::GateLink;
use super::calls::{forward, incoming};
use super::downgrade::{VERSIONS_FEATURE, for_peer, frames_of};
use super::handover::Handovers;
use super::keys::Keys;
use super::kicks::Kicks;
use super::logins::UserLogins;
use super::operators;
use super::rooms::{self, Rooms};
use super::subsystem::SessionEvent;
use super::threads::{Lane, LinkThreads};
use crate::context::{AppContext, Directory as _};
use crate::error::Error;
use crate::service::{RouteEntry, Router, is_ack_route, service_name};
use crate::session::{CloseReason, Session, SessionId, Update};

/// Capacity of the forwarded route cache. Clients can invent route names, so a full cache is cleared.
const ROUTES_MAX: usize = 4_096;

pub(crate) struct ClusterHost {
    pub(super) app: Weak<AppContext>,
    pub(super) router: Router,
    pub(super) dispatch: HashMap<String, Dispatch>,
    /// The links to other nodes. Unset while the node joins.
    links: OnceLock<Links>,
    /// Set once the subsystems have started. Calls from other nodes can arrive slightly earlier.
    pub(super) begun: SetOnce<()>,
    /// `None` for an in-process node.
    pub(crate) threads: Option<LinkThreads>,
    /// This node's registry record. Unset while the node joins.
    record: OnceLock<Arc<NodeRecord>>,
    /// Gates that have a link to this node, or had one a moment ago.
    pub(super) gates: Mutex<HashMap<NodeId, Arc<GateLink>>>,
    /// Held while looking up and creating a session, so that this node never has two copies of one session.
    pub(super) creating: Mutex<()>,
    pub(super) copied: CopiedSessions,
    pub(crate) handovers: Handovers,
    pub(super) rooms: Rooms,
    pub(super) logins: UserLogins,
    pub(super) keys: Keys,
    pub(super) kicks: Kicks,
    pub(crate) balance: Balance,
    /// Cache of other nodes' routes, by name.
    routes: RwLock<HashMap<Arc<str>, Arc<RouteEntry>>>,
    /// Whether every other node's services have been reached since startup. Once `true`, it stays `true`.
    pub(super) has_reached_all: AtomicBool,
    notices: Notices,
    pub(super) waits: Waits,
    /// Whether this node has announced its shutdown to the gates.
    is_parting: AtomicBool,
}

impl ClusterHost {
    pub(crate) fn new(
        app: &Arc<AppContext>,
        router: &Router,
        dispatch: HashMap<String, Dispatch>,
        timing: &Timing,
        threads: Option<LinkThreads>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|cluster| Self {
            app: Arc::downgrade(app),
            router: rooms::distribute(router.for_shard(), cluster),
            dispatch,
            links: OnceLock::new(),
            begun: SetOnce::new(),
            threads,
            record: OnceLock::new(),
            gates: Mutex::default(),
            creating: Mutex::default(),
            copied: CopiedSessions::default(),
            handovers: Handovers::new(timing.slowness()),
            rooms: Rooms::default(),
            logins: UserLogins::new(app),
            keys: Keys::default(),
            kicks: Kicks::default(),
            balance: Balance::default(),
            routes: RwLock::default(),
            has_reached_all: AtomicBool::new(false),
            notices: Notices::default(),
            waits: timing.waits(),
            is_parting: AtomicBool::new(false),
        })
    }

    pub(crate) fn set_links(&self, links: Links) {
        // A node joins once.
        self.record.set(Arc::new(links.record().clone())).ok();
        self.links.set(links).ok();
    }

    pub(crate) fn links(&self) -> Option<&Links> {
        self.links.get()
    }

    /// Runs a task on the runtime that renews the lease, where no blocked handler can delay it. The task ends
    /// with the node, and must not run application code.
    pub(super) fn spawn_vital(&self, task: impl Future<Output = ()> + Send + 'static) {
        let _runtime = self.threads.as_ref().and_then(LinkThreads::first).map(Handle::enter);
        if let Some(links) = self.links() {
            links.spawn(task);
        }
    }

    pub(super) fn record(&self) -> Option<Arc<NodeRecord>> {
        self.record.get().cloned()
    }

    /// Returns this node's ID, or 0 while it joins.
    pub(crate) fn id(&self) -> NodeId {
        self.links().map(Links::node_id).unwrap_or_default()
    }

    pub(crate) fn nodes(&self) -> Arc<NodeTable> {
        self.links().map(Links::nodes).unwrap_or_default()
    }

    pub(crate) fn has_node(&self, id: NodeId) -> bool {
        self.nodes().get(id).is_some()
    }

    /// See [`Cluster::may_have_been_absent`](crate::Cluster::may_have_been_absent).
    pub(crate) fn may_have_been_absent(&self, since: Instant) -> bool {
        self.links()
            .is_none_or(|links| !links.lease().borrow().covers(since.into_std(), Instant::now().into_std()))
    }

    /// Wraps local routes so that calls go to another node if a key, a callback or a room's location says so.
    pub(crate) fn distribute(self: &Arc<Self>, router: Router) -> Router {
        let router = router.with_functions(|info, here| {
            let dispatch = self.dispatch.get(service_name(&info.name)).filter(|_| !info.is_room)?;
            dispatch.is_for_all_nodes().then(|| forward::distribute_fn(self, here))
        });
        rooms::distribute(router, &Arc::downgrade(self))
    }

    /// Returns a route that forwards to other nodes, if any node runs its service.
    pub(crate) fn route(self: &Arc<Self>, name: &str) -> Option<Arc<RouteEntry>> {
        let links = self.links()?;
        let service = service_name(name);
        let peers = links.peers_with(service);
        if peers.is_empty() && !links.is_restarting(service) {
            return None;
        }
        // All shards read this table for each forwarded call.
        if let Some(route) = self.routes.read().get(name) {
            return Some(route.clone());
        }
        let order = self.rooms.orders.get(self, service);
        let mut routes = self.routes.write();
        if routes.len() >= ROUTES_MAX {
            routes.clear();
        }
        let record = peers.first().map(|peer| peer.record());
        // The name alone must not let a client bypass the layers.
        let is_ack = is_ack_route(name) && peers.iter().any(|peer| forward::is_idempotent(peer, name));
        let route = match record.as_ref().and_then(|record| record.room_service(service)) {
            Some(_) if is_ack => self.router.forwarded_ack(name, rooms::forward_fn(self, false)),
            Some(service) => {
                let names_room = service.naming_routes.iter().any(|route| route == name);
                let function = rooms::forward_fn(self, names_room);
                self.router.forwarded(name, function, names_room || service.may_move, order)
            }
            None => self.router.forwarded(name, forward::forward_fn(self), false, order),
        };
        // Without a record, it's unknown whether the service has rooms, so don't cache the route.
        if record.is_some() {
            routes.insert(route.name().clone(), route.clone());
        }
        Some(route)
    }

    /// The error for a service that no node currently runs.
    pub(super) fn missing_service(&self, service: &str) -> Error {
        if self.links().is_some_and(|links| links.is_restarting(service)) {
            return Error::unavailable("the node that serves this route is restarting").undelivered();
        }
        Error::unknown_service(service)
    }

    pub(super) fn gate(&self, node: NodeId) -> Option<Arc<GateLink>> {
        self.gates.lock().get(&node).cloned()
    }

    /// Sends a directory frame on the link that this node opened (`is_opener`), or on the other node's link.
    /// If the link is closed, the frame is lost, and the directory resends its content on the next link.
    pub(super) fn send_directory(&self, to: NodeId, is_opener: bool, frame: Frame) {
        if is_opener {
            if let Some(peer) = self.links().and_then(|links| links.peer_or_expired(to)) {
                peer.send(for_peer(&peer, frame)).ok();
            }
        } else if let Some(gate) = self.gate(to) {
            gate.send(frame).ok();
        }
    }

    /// Looks up a session of this gate that has copies, is logged in, or has just moved away. The user's
    /// owner may not know about such a move yet.
    pub(super) fn session(&self, id: SessionId) -> Option<Session> {
        self.copied
            .get(id)
            .or_else(|| self.logins.directory()?.session(id))
            .or_else(|| self.departed_session(id))
    }

    fn departed_session(&self, id: SessionId) -> Option<Session> {
        self.subsystems().find_map(|subsystem| subsystem.departed_session(self, id))
    }

    pub(super) fn remote_copy(&self, id: SessionId) -> Option<Session> {
        self.gates.lock().values().find_map(|gate| gate.known_session(id)).filter(|known| !known.is_closed())
    }

    /// Finds a session that this node knows, but not through `gate`. Its call has raced with a move.
    pub(super) fn session_elsewhere(&self, id: SessionId, gate: &Arc<GateLink>) -> Option<Session> {
        let own = self.subsystems().find_map(|subsystem| subsystem.session_for_call(self, gate, id));
        own.or_else(|| self.remote_copy(id))
    }

    /// Counts the running and queued calls from other gates.
    pub(super) fn running(&self) -> usize {
        self.gates.lock().values().map(|gate| gate.running()).sum()
    }

    pub(crate) fn remote_session_count(&self) -> usize {
        self.gates.lock().values().map(|gate| gate.session_count()).sum()
    }

    pub(crate) fn copied_session_count(&self) -> usize {
        self.copied.count()
    }

    pub(super) fn end_remote_sessions(&self) {
        let gates: Vec<_> = self.gates.lock().drain().collect();
        for (_, gate) in gates {
            self.end_copies(&gate);
        }
    }

    /// Sends a session's changed state to a node with a copy.
    pub(crate) fn update_copy(&self, peer: &Peer, update: &Update) {
        for frame in frames_of(update, Some(peer.record().can(VERSIONS_FEATURE)), false) {
            // An unreachable node receives the full state with the session's next call.
            peer.send(for_peer(peer, frame)).ok();
        }
    }

    /// Reports a local session's end to every node with a copy.
    pub(crate) fn handle_end(&self, session: &Session, reason: &CloseReason) {
        self.handle_session_event(session, SessionEvent::Ended(reason));
        self.keys.end_session(session.id());
        let Some(copies) = session.take_copies() else { return };
        for peer in copies.peers() {
            self.copied.remove(session.id(), peer.node_id());
            // A node that loses its link closes all copies anyway.
            peer.send(ended(session.id(), reason, session.has_client_left())).ok();
        }
        self.copied.end(session.id());
    }
}

impl Host for ClusterHost {
    fn accept(&self, link: Arc<IncomingLink>) -> Box<dyn LinkHandler> {
        let Some(app) = self.app.upgrade() else { return Box::new(IgnoreFrames) };
        let gate =
            self.gates.lock().entry(link.node_id()).or_insert_with(|| GateLink::new(&link, app)).clone();
        Box::new(incoming::Handler::new(gate, link, &self.router))
    }

    fn runtime(&self) -> Option<Handle> {
        self.threads.as_ref()?.next().cloned()
    }

    fn defer(&self, work: Box<dyn FnOnce() + Send>) {
        Lane::current().run(work);
    }

    fn forget(&self, node: u64) {
        let node = NodeId(node);
        let gate = self.gates.lock().remove(&node);
        if let Some(gate) = gate {
            self.end_copies(&gate);
        }
        self.subsystems().for_each(|subsystem| subsystem.handle_gate_lost(self, node));
    }

    fn leave(&self, peer: &Peer) {
        // This is the only way in which a bridge reports a loss.
        if is_bridged(&peer.record()) {
            self.handle_loss(peer, Loss::Sessions);
        }
        self.copied.forget_node(peer.node_id());
        self.notices.handle_leave(self, peer);
    }

    fn lost(&self, peer: &Peer, loss: Loss) {
        self.handle_loss(peer, loss);
    }

    fn alive(&self, peer: &Peer) -> Vec<u64> {
        self.copied.known_to(peer.node_id())
    }

    fn linked(&self, peer: &Peer) {
        self.subsystems().for_each(|subsystem| subsystem.handle_link(self, peer, true));
        self.notices.handle_link(self, peer);
        // A node of another version may differ in which routes name rooms.
        self.rooms.orders.learn(&peer.record());
        self.routes.write().clear();
    }

    fn unlinked(&self, peer: &Peer) {
        self.subsystems().for_each(|subsystem| subsystem.handle_link(self, peer, false));
    }

    fn answer(&self, call: Call) -> BoxFuture<'static, Outcome> {
        operators::answer(self, call)
    }

    fn is_blocked(&self) -> bool {
        self.are_all_shards_blocked()
    }

    fn check_stores(&self) -> BoxFuture<'_, Vec<NodeFault>> {
        Box::pin(self.store_faults())
    }

    fn room_versions(&self) -> Vec<RoomVersion> {
        self.versioned_rooms()
    }

    fn login_view(&self) -> u64 {
        self.logins.directory().map_or(0, |logins| logins.shell().read(|state, _| state.directory.view()))
    }

    fn handle_peer_frame(&self, peer: &Arc<Peer>, frame: Frame) {
        match &frame.said {
            Some(Said::Gap(gap)) => self.handle_gap(peer, gap),
            _ => self.handle_frame_of(peer, frame),
        }
    }
}

/// Ignores all frames, because the application has ended.
struct IgnoreFrames;

impl LinkHandler for IgnoreFrames {
    fn handle_frame(&mut self, _frame: Frame) {}
}
