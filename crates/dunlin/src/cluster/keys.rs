//! Key affinity for [`App::dispatch_by`](crate::App::dispatch_by): calls with the same key go to the same
//! node, even as other nodes start and stop. That node *keeps* the key.
//!
//! - `keys/node.rs` runs the key directory on nodes with services.
//! - `keys/known.rs` caches key locations on a gate.
//!
//! On a cache miss, a gate asks the node that the key's hash selects. That node either starts keeping the key
//! or names the node that does. Every call carries its key, so the keeper knows how long sessions use it.

mod known;
mod node;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dunlin_cluster_proto::frame::FrameMessage;
use dunlin_cluster_proto::keys::{CallKey, KeyMessage};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeTable, features};
use tokio::time::{Instant, sleep, timeout};

use self::known::KnownKeys;
use self::node::KeyNode;
use super::mesh::Mesh;
use super::mesh::dispatch::Dispatch;
use super::mesh::forward::Choice;
use super::mesh::own;
use super::mesh::target::Target;
use super::owners::{self, HasOwners as _};
use super::subsystem::{Link, Sender, Subsystem};
use crate::context::Directory as _;
use crate::error::{Error, Result};
use crate::service::codegen::route_fn;
use crate::service::{Call, Reply, RouteEntry, Router, service_name};
use crate::session::SessionId;

/// Route that looks up a key's keeper. The body is the key, and the response is an address.
const FIND: &str = "$keys.find";
/// Maximum number of nodes that one lookup asks in turn, in case the key is moving.
const HOPS_MAX: usize = 4;
/// Timeout for asking one node. It exceeds what that node's directory needs; see `CLAIM_TIMEOUT` there.
const FIND_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause before a lookup is retried, if it has led to a node without a link.
const FIND_PAUSE: Duration = Duration::from_millis(200);
/// How long a lookup waits for a starting node's directory.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Polling interval during that wait.
const BEGIN_PAUSE: Duration = Duration::from_millis(10);

pub(super) struct Keys {
    mesh: Arc<Mesh>,
    /// Whether nodes keep keys, which they do once the node table shows that one dispatches by key.
    are_kept: AtomicBool,
    known: KnownKeys,
    /// Unset on a node without services, and until some node dispatches by key.
    node: OnceLock<Arc<KeyNode>>,
}

/// A lookup has led to a node that this one has no link to.
struct Unlinked;

impl Keys {
    pub(super) fn new(mesh: Arc<Mesh>) -> Self {
        let (are_kept, known, node) = Default::default();
        Self { mesh, are_kept, known, node }
    }

    fn handle_nodes(&self, nodes: &NodeTable) {
        let are_used = nodes.iter().any(|node| node.can(features::BY_KEY));
        self.are_kept.store(are_used, Ordering::Relaxed);
        if are_used && self.node.get().is_none() && !self.mesh.record.services.is_empty() {
            let node = self.node.get_or_init(|| KeyNode::new(self.mesh.clone()));
            owners::report_links(&self.mesh, &**node);
            owners::begin_directory(&self.mesh, node);
        }
    }

    /// Pins an incoming call's key, and returns whether this node keeps it. 0 (no key) always passes.
    pub(super) fn keeps(&self, key: u64, session: SessionId) -> bool {
        CallKey::from_number(key).is_none_or(|key| self.node.get().is_some_and(|node| node.pin(key, session)))
    }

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

    /// The key of a call, if nodes keep it.
    pub(super) fn kept_key(&self, call: &Call) -> Option<CallKey> {
        let service = service_name(call.route());
        match self.mesh.dispatch.get(service) {
            Some(Dispatch::Key(key)) if self.are_kept() => Some(CallKey::new(service, &key(call))),
            _ => None,
        }
    }

    /// Returns a key's keeper, for one of this node's own calls.
    pub(super) async fn keeper(
        &self,
        key: CallKey,
        first: impl Fn() -> Result<NodeId>,
    ) -> Result<Option<NodeId>> {
        match self.known.get(key) {
            Some(known) if known.is_none_or(|node| self.mesh.has_node(node) && self.is_linked(node)) => {
                Ok(known)
            }
            _ => self.find_keeper(key, first).await,
        }
    }

    /// Looks up and caches a key's keeper, starting at the `first` node, which the hash selects. `None` means
    /// that the hash decides for now.
    ///
    /// Fails if only other nodes can reach the keeper, because a second node would split the key's state.
    async fn find_keeper(&self, key: CallKey, first: impl Fn() -> Result<NodeId>) -> Result<Option<NodeId>> {
        let mut deadline = None;
        loop {
            let node = first()?;
            if let Ok(keeper) = self.search_keeper(key, node).await {
                self.known.insert(key, keeper);
                return Ok(keeper);
            }

            // If the keeper has crashed, the key's owner may notice that later than this node.
            let now = Instant::now();
            if now >= *deadline.get_or_insert(now + self.mesh.waits.progress) {
                return Err(
                    Error::unavailable("the node that keeps this key cannot be reached").undelivered()
                );
            }
            sleep(FIND_PAUSE).await;
        }
    }

    async fn search_keeper(&self, key: CallKey, first: NodeId) -> Result<Option<NodeId>, Unlinked> {
        let mut node = first;
        for _ in 0..HOPS_MAX {
            let keeper = if node == self.mesh.id() {
                let Some(own) = self.node.get() else { return Ok(None) };
                own.find(key).await
            } else {
                ask_keeper(&self.mesh, node, key).await
            };
            let Some(keeper) = keeper else {
                return if self.is_linked(node) { Ok(None) } else { Err(Unlinked) };
            };

            // Only trust a node that names itself. It then keeps the key for a while.
            if keeper == node {
                return Ok(Some(node));
            }
            node = keeper;
        }
        Ok(None)
    }

    fn is_linked(&self, node: NodeId) -> bool {
        node == self.mesh.id()
            || self.mesh.links.peer(node).is_some_and(|peer| peer.is_up() || peer.takes_calls())
    }

    /// Returns the call's keeper and key, or else the node that the hash selects. Calls `on_lookup`
    /// before it looks the key up.
    pub(super) async fn target_by_key(
        &self,
        call: &Call,
        key: CallKey,
        choice: Choice<'_>,
        on_lookup: impl FnOnce(),
    ) -> Result<(Target, Option<CallKey>)> {
        let session = call.session();
        let service = service_name(call.route());

        let usable = |node: NodeId| choice.find(&self.mesh, &self.mesh.links.peers_with(service), node);
        // `Some(None)` means that the hash decides. If the cached node is unusable, look the key up again.
        let mut keeper =
            self.known.get(key).and_then(|known| known.map_or(Some(None), |node| usable(node).map(Some)));
        if keeper.is_none() {
            on_lookup();
            let first = || self.mesh.target(call, choice).map(|target| target.node(&self.mesh));
            keeper = Some(self.find_keeper(key, first).await?.and_then(usable));
        }
        let Some(target) = keeper.flatten() else {
            return Ok((self.mesh.target(call, choice)?, None));
        };
        if let Target::Peer(peer) = &target
            && session.bound(service) != Some(peer.node_id())
        {
            session.bind_service(service, peer.node_id());
        }
        Ok((target, Some(key)))
    }
}

async fn ask_keeper(mesh: &Mesh, node: NodeId, key: CallKey) -> Option<NodeId> {
    let peer = mesh.links.peer(node)?;
    if !peer.takes_calls() || peer.record().is_bridged() {
        return None;
    }
    own::ask(&peer, FIND, key.number().to_be_bytes().to_vec(), Instant::now() + FIND_TIMEOUT).await?.host()
}

impl Subsystem for Arc<Keys> {
    /// Watches the node table, and starts the key directory once any node dispatches by key.
    fn begin(&self) {
        let keys = self.clone();
        let mut nodes = self.mesh.links.subscribe();
        self.handle_nodes(&nodes.borrow_and_update().clone());
        self.mesh.links.spawn(async move {
            while nodes.changed().await.is_ok() {
                keys.handle_nodes(&nodes.borrow_and_update().clone());
            }
        });
    }

    fn handle_link(&self, link: Link, is_up: bool) {
        if let Some(node) = self.node.get() {
            node.with(|state, now| KeyNode::handle_link(state, now, link, is_up));
        }
    }

    fn handle_frame(&self, sender: Sender<'_>, content: FrameMessage) -> Option<FrameMessage> {
        let (Some(message), Some(node)) = (KeyMessage::from_frame(&content), self.node.get()) else {
            return Some(content);
        };
        node.with(|state, now| state.directory.handle_message(now, sender.node(), message));
        None
    }

    fn built_in_route(&self, router: &Router, route: &str) -> Option<Arc<RouteEntry>> {
        if route != FIND {
            return None;
        }
        let keys = self.clone();
        Some(router.built_in(FIND, route_fn(move |call| find(keys.clone(), call))))
    }
}

async fn find(keys: Arc<Keys>, call: Call) -> Result<Reply> {
    let key = <[u8; 8]>::try_from(&**call.body()).ok().map(u64::from_be_bytes).and_then(CallKey::from_number);
    let key = key.ok_or_else(|| Error::bad_request("malformed key"))?;
    let begun = async {
        loop {
            if let Some(node) = keys.node.get() {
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
