//! Gap notices for pushes that travel to other nodes as calls, such as cluster-wide group broadcasts. If a
//! node may have missed such a push, being unlinked or absent, it receives a notice for those clients.
//!
//! Invariant: a notice is sent before any later push to that node, and is retried until the node responds or
//! leaves the cluster. A node whose record has expired receives no pushes, so it gets notices on its return.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_cluster::{Peer, frame};
use dunlin_ids::NodeId;
use dunlin_lock::Mutex;
use dunlin_registry::nodes::{NodeRecord, NodeState};
use futures_util::future::join_all;
use tokio::time::timeout;

use super::mesh::Mesh;
use super::mesh::own::call_peer;
use crate::context::{NodeAnswer, OwnCall};
use crate::service::{Reply, service_name};

/// Maximum distinct notices queued per node: one per group or user list with a push during the outage.
const NOTICES_MAX: usize = 65_536;

/// Timeout for the call that delivers a notice. Its handler only queues pushes.
const NOTICE_TIMEOUT_MS: u32 = 10_000;

/// How long notices are kept for a node that is missing from the registry. A crashed node never returns.
const RETURN_TIME: Duration = Duration::from_secs(600);

/// Route and payload of a call.
type Notice = (String, Bytes);

/// Unsent notices, by node.
pub(super) struct Notices {
    mesh: Arc<Mesh>,
    by_node: Mutex<HashMap<NodeId, Recipient>>,
}

struct Recipient {
    record: Arc<NodeRecord>,
    notices: BTreeSet<Notice>,
    /// Whether a task waits for the node's return to the registry.
    is_awaited: bool,
}

impl Notices {
    pub(super) fn new(mesh: Arc<Mesh>) -> Self {
        Self { mesh, by_node: Mutex::default() }
    }

    pub(super) async fn push_others(
        self: &Arc<Self>,
        call: &OwnCall<'_>,
        notice: &(dyn Fn() -> Option<Bytes> + Sync),
    ) -> Vec<NodeAnswer<Bytes>> {
        let route = call.route;
        let peers = self.mesh.links.peers_with(service_name(call.route));
        for node in self.absent(service_name(route), &peers) {
            if let Some(notice) = notice() {
                self.add(node, (route.to_owned(), notice));
                self.await_return(node);
            }
        }
        let mut pushes = Vec::new();
        for peer in peers.iter() {
            pushes.push(async move {
                self.send(peer);
                let NodeAnswer { node, answer } = call_peer(peer, call).await;
                if let Some(notice) = answer.is_err().then(notice).flatten() {
                    self.add_node(peer);
                    self.add(peer.node_id(), (route.to_owned(), notice));
                    self.send(peer);
                }
                NodeAnswer { node, answer: answer.map(Reply::into_body) }
            });
        }
        join_all(pushes).await
    }

    fn add_node(&self, peer: &Peer) {
        let recipient = || Recipient { record: peer.record(), notices: BTreeSet::new(), is_awaited: false };
        self.by_node.lock().entry(peer.node_id()).or_insert_with(recipient);
    }

    fn remove_node(&self, node: NodeId) {
        self.by_node.lock().remove(&node);
    }

    fn add(&self, node: NodeId, notice: Notice) {
        let mut by_node = self.by_node.lock();
        let Some(Recipient { notices, record, .. }) = by_node.get_mut(&node) else { return };
        if notices.len() < NOTICES_MAX && notices.insert(notice) && notices.len() == NOTICES_MAX {
            tracing::warn!(
                node = %record.name,
                "the gap notice queue for a node is full; further clients are not notified of missing pushes"
            );
        }
    }

    /// Lists the nodes that run `service` but aren't in `peers`.
    fn absent(&self, service: &str, peers: &[Arc<Peer>]) -> Vec<NodeId> {
        let by_node = self.by_node.lock();
        let serving =
            by_node.iter().filter(|(_, recipient)| recipient.record.has(service)).map(|(node, _)| *node);
        serving.filter(|node| !peers.iter().any(|peer| peer.node_id() == *node)).collect()
    }

    /// Sends a node's queued notices until its link rejects one.
    fn send(self: &Arc<Self>, peer: &Arc<Peer>) {
        let node = peer.node_id();
        let mut by_node = self.by_node.lock();
        let Some(Recipient { notices, .. }) = by_node.get_mut(&node) else { return };
        while let Some(notice) = notices.pop_first() {
            let (route, body) = notice.clone();
            let call = frame::Call { route, body, timeout_ms: NOTICE_TIMEOUT_MS, ..frame::Call::default() };
            let Ok(answering) = peer.call(call) else {
                notices.insert(notice);
                return;
            };
            let waiting = self.clone();
            tokio::spawn(async move {
                if answering.await.is_err() {
                    waiting.add(node, notice);
                }
            });
        }
    }

    pub(super) fn handle_link(self: &Arc<Self>, peer: &Peer) {
        self.add_node(peer);
        self.mesh.links.peer(peer.node_id()).iter().for_each(|peer| self.send(peer));
    }

    pub(super) fn handle_leave(self: &Arc<Self>, peer: &Peer) {
        if peer.record().state() == NodeState::Up {
            self.await_return(peer.node_id());
        } else {
            self.remove_node(peer.node_id());
        }
    }

    /// Waits for a node to return to the registry, then sends its notices. Forgets the node on timeout.
    fn await_return(self: &Arc<Self>, node: NodeId) {
        let is_first = |recipient: &mut Recipient| !std::mem::replace(&mut recipient.is_awaited, true);
        if !self.by_node.lock().get_mut(&node).is_some_and(is_first) {
            return;
        }
        let notices = self.clone();
        let mut nodes = self.mesh.links.subscribe();
        self.mesh.links.spawn(async move {
            let returning = async {
                nodes.wait_for(|nodes| nodes.get(node).is_some()).await.ok()?;
                // If connecting fails, the next link sends the notices.
                Some(notices.mesh.links.connect(node).await)
            };
            let Ok(Some(peer)) = timeout(RETURN_TIME, returning).await else {
                return notices.remove_node(node);
            };
            if let Some(recipient) = notices.by_node.lock().get_mut(&node) {
                recipient.is_awaited = false;
            }
            if let Some(peer) = peer {
                notices.send(&peer);
            }
        });
    }
}
