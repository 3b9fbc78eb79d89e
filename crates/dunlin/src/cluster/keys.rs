//! Key affinity for [`App::dispatch_by`](crate::App::dispatch_by): calls with the same key go to the same
//! node, even as other nodes start and stop. That node *keeps* the key.
//!
//! - `keys/node.rs` runs the key directory on nodes with services, and `keys/frames.rs` encodes its messages.
//! - `keys/known.rs` caches key locations on a gate. `keys/order.rs` orders calls during a lookup.
//!
//! On a cache miss, a gate asks the node that the key's hash selects. That node either starts keeping the key
//! or names the node that does. Every call carries its key, so the keeper knows how long sessions use it.
//! While the cluster contains an older node without this feature, only the hash decides.

mod frames;
mod known;
mod node;
mod order;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dunlin_cluster::Peer;
use dunlin_cluster::bridge::is_bridged;
use dunlin_cluster::frame::{self, Said};
use dunlin_directory::CallKey;
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeTable};
use tokio::time::{Instant, sleep, timeout};

use self::frames::message_of;
use self::known::KnownKeys;
use self::node::KeyNode;
use self::order::{SearchOrder, Ticket};
use super::ClusterHost;
use super::calls::dispatch::Dispatch;
use super::calls::forward::Choice;
use super::calls::gate_link::GateLink;
use super::calls::own::{self, Sent};
use super::calls::target::{Target, takes_calls};
use super::owners::HasOwners as _;
use super::subsystem::{Sender, Subsystem};
use crate::cluster::owners;
use crate::context::Directory as _;
use crate::error::{Error, Result};
use crate::service::codegen::route_fn;
use crate::service::{Call, Reply, RouteEntry, Router, service_name};
use crate::session::{RemoteGate as _, SessionId};

/// Route that looks up a key's keeper. The body is the key, and the response is an address.
const FIND: &str = "$keys.find";
/// Maximum number of nodes that one lookup asks in turn, in case the key is moving.
const HOPS_MAX: usize = 4;
/// Timeout for asking one node. It exceeds what that node's directory needs; see `CLAIM_TIMEOUT` there.
const FIND_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a lookup waits for a starting node's directory.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Polling interval during that wait.
const BEGIN_PAUSE: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Keys {
    /// Whether nodes keep keys. Otherwise only the hash decides.
    are_kept: AtomicBool,
    known: KnownKeys,
    order: SearchOrder,
    /// Unset on a node without services, and until some node dispatches by key.
    node: OnceLock<Arc<KeyNode>>,
}

impl Keys {
    pub(super) fn are_kept(&self) -> bool {
        self.are_kept.load(Ordering::Relaxed)
    }

    /// Pins a key for a local call. Returns `false` if it's no longer kept here and needs a new lookup.
    pub(super) fn pin(&self, key: Option<CallKey>, session: SessionId) -> bool {
        let Some(key) = key else { return true };
        let is_kept = self.node.get().is_some_and(|node| node.pin(key, session));
        if !is_kept {
            self.known.remove(key);
        }
        is_kept
    }

    /// Unpins the keys of a closed session, whether local or remote.
    pub(super) fn end_session(&self, session: SessionId) {
        if let Some(node) = self.node.get() {
            node.with(|state, now| state.directory.end_session(now, session));
        }
    }

    /// Evicts a key from the cache, because its node no longer keeps it.
    pub(super) fn forget(&self, key: CallKey) {
        self.known.remove(key);
    }
}

impl Keys {
    /// The key of a call, if nodes keep it.
    pub(super) fn kept_key(&self, host: &ClusterHost, call: &Call) -> Option<CallKey> {
        let service = service_name(call.route());
        match host.dispatch.get(service) {
            Some(Dispatch::Key(key)) if self.are_kept() => Some(CallKey::new(service, &key(call))),
            _ => None,
        }
    }

    /// Returns a key's keeper, for one of this node's own calls.
    pub(super) async fn keeper(&self, host: &ClusterHost, key: CallKey, first: NodeId) -> Option<NodeId> {
        match self.known.get(key) {
            Some(known) if known.is_none_or(|node| host.has_node(node)) => known,
            _ => self.find_keeper(host, key, first).await,
        }
    }

    /// Looks up and caches a key's keeper, starting at `first`, which the hash selects. `None` means that the
    /// hash decides for now.
    async fn find_keeper(&self, host: &ClusterHost, key: CallKey, first: NodeId) -> Option<NodeId> {
        let keeper = self.search_keeper(host, key, first).await;
        self.known.insert(key, keeper);
        keeper
    }

    async fn search_keeper(&self, host: &ClusterHost, key: CallKey, first: NodeId) -> Option<NodeId> {
        let mut node = first;
        for _ in 0..HOPS_MAX {
            let keeper = if node == host.id() {
                self.node.get()?.find(key).await?
            } else {
                ask_keeper(host, node, key).await?
            };
            // Only trust a node that names itself. It then keeps the key for a while.
            if keeper == node {
                return Some(node);
            }
            node = keeper;
        }
        None
    }
}

/// Returns the call's keeper and key, or else the node that the hash selects. During a lookup, `ticket`
/// stores the call's place in its session's queue. The caller must keep it until the call is sent.
pub(super) async fn target_by_key<'a>(
    host: &'a ClusterHost,
    call: &Call,
    key: CallKey,
    choice: Choice<'_>,
    ticket: &mut Option<Ticket<'a>>,
) -> Result<(Target, Option<CallKey>)> {
    let (session, service) = (call.session(), service_name(call.route()));
    let usable = |node: NodeId| usable(host, service, node, choice);
    // `Some(None)` means that the hash decides. If the cached node is unusable, look the key up again.
    let known = || match host.keys.known.get(key)? {
        Some(node) => usable(node).map(Some),
        None => Some(None),
    };
    let mut keeper = known();
    if ticket.is_none() {
        *ticket = host.keys.order.take(session.id(), keeper.is_none()).await;
        if ticket.is_some() {
            // An earlier call may have found the keeper while this one waited.
            keeper = known();
        }
    }
    if keeper.is_none() {
        let first = host.target(call, choice.avoided, choice.is_here)?.node(host);
        keeper = Some(host.keys.find_keeper(host, key, first).await.and_then(usable));
    }
    let Some(target) = keeper.flatten() else {
        return Ok((host.target(call, choice.avoided, choice.is_here)?, None));
    };
    if let Target::Peer(peer) = &target
        && session.bound(service) != Some(peer.node_id())
    {
        session.bind_service(service, peer.node_id());
    }
    Ok((target, Some(key)))
}

fn follow_keys(host: &Arc<ClusterHost>, nodes: &NodeTable) {
    let are_used = nodes.iter().any(|node| node.can(NodeRecord::BY_KEY));
    let can_all = nodes.iter().all(|node| node.can(NodeRecord::KEYS) || is_bridged(node));
    host.keys.are_kept.store(are_used && can_all, Ordering::Relaxed);
    let has_services = || host.record().is_some_and(|record| !record.services.is_empty());
    if are_used && host.keys.node.get().is_none() && has_services() {
        owners::begin_directory(host, host.keys.node.get_or_init(|| KeyNode::new(host)));
    }
}

pub(crate) fn distributes_by_key(host: &ClusterHost) -> bool {
    host.dispatch.values().any(|dispatch| matches!(dispatch, Dispatch::Key(_)))
}

/// Returns `node` as a target if it runs the service, is reachable and accepts calls.
fn usable(
    host: &ClusterHost,
    service: &str,
    node: NodeId,
    Choice { avoided, is_here }: Choice<'_>,
) -> Option<Target> {
    if is_here && node == host.id() {
        return Some(Target::Here);
    }
    let peers = host.links()?.peers_with(service);
    let peer = peers.iter().find(|peer| peer.node_id() == node)?;
    takes_calls(peer, avoided).then(|| Target::Peer(peer.clone()))
}

async fn ask_keeper(host: &ClusterHost, node: NodeId, key: CallKey) -> Option<NodeId> {
    let peer = host.links()?.peer(node).filter(|peer| peer.takes_calls() && !is_bridged(&peer.record()))?;
    let body = key.number().to_be_bytes().to_vec().into();
    let call = frame::Call { route: FIND.to_owned(), body, ..frame::Call::default() };
    match own::send(&peer, call, Instant::now() + FIND_TIMEOUT).await {
        Sent::Answered(reply) => reply.ok()?.host(),
        Sent::Unreachable | Sent::Lost => None,
    }
}

impl GateLink {
    /// Pins an incoming call's key, and returns whether this node keeps it. 0 (no key) always passes.
    pub(super) fn keeps(&self, key: u64, session: SessionId) -> bool {
        let node = || self.app().cluster.get()?.keys.node.get();
        CallKey::from_number(key).is_none_or(|key| node().is_some_and(|node| node.pin(key, session)))
    }
}

impl Subsystem for Keys {
    /// Watches the node table, and starts the key directory once any node dispatches by key.
    fn begin(&self, host: &Arc<ClusterHost>) {
        let Some(links) = host.links() else { return };
        let mut nodes = links.subscribe();
        follow_keys(host, &nodes.borrow_and_update().clone());
        let host = Arc::downgrade(host);
        links.spawn(async move {
            while nodes.changed().await.is_ok()
                && let Some(host) = host.upgrade()
            {
                follow_keys(&host, &nodes.borrow_and_update().clone());
            }
        });
    }

    fn handle_link(&self, _: &ClusterHost, peer: &Peer, is_up: bool) {
        if let Some(node) = self.node.get() {
            node.with(|state, now| KeyNode::handle_link(state, now, peer.node_id(), is_up));
        }
    }

    fn handle_gate_link(&self, _: &ClusterHost, gate: NodeId, is_up: bool) {
        if let Some(node) = self.node.get() {
            node.with(|state, now| KeyNode::handle_gate_link(state, now, gate, is_up));
        }
    }

    fn handle_frame(&self, _: &ClusterHost, sender: Sender<'_>, said: Said) -> Option<Said> {
        let (Some(message), Some(node)) = (message_of(&said), self.node.get()) else {
            return Some(said);
        };
        node.with(|state, now| state.directory.handle_message(now, sender.node(), message));
        None
    }

    fn built_in_route(&self, router: &Router, route: &str) -> Option<Arc<RouteEntry>> {
        (route == FIND).then(|| router.built_in(FIND, route_fn(find)))
    }
}

async fn find(call: Call) -> Result<Reply> {
    let key = <[u8; 8]>::try_from(&**call.body()).ok().map(u64::from_be_bytes).and_then(CallKey::from_number);
    let key = key.ok_or_else(|| Error::bad_request("malformed key"))?;
    let begun = async {
        loop {
            let cluster = call.session().app().cluster.get();
            if let Some(node) = cluster.and_then(|cluster| cluster.keys.node.get()) {
                return node.clone();
            }
            // This node is starting, or hasn't noticed yet that keys are in use.
            sleep(BEGIN_PAUSE).await;
        }
    };
    let node = timeout(BEGIN_TIMEOUT, begun).await;
    let node = node.map_err(|_| Error::unavailable("this node's key directory has not started"))?;
    Ok(node.find(key).await.map_or_else(Reply::empty, Reply::address))
}
