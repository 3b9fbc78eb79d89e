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

use super::ClusterHost;
use crate::cluster::calls::own::call_peer;
use crate::context::{CallOptions, Cluster, NodeAnswer};
use crate::error::Result;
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
#[derive(Default, Clone)]
pub(super) struct Notices(Arc<Mutex<HashMap<NodeId, Recipient>>>);

struct Recipient {
    record: Arc<NodeRecord>,
    notices: BTreeSet<Notice>,
    /// Whether a task waits for the node's return to the registry.
    is_awaited: bool,
}

impl Notices {
    fn add_node(&self, peer: &Peer) {
        let recipient = || Recipient { record: peer.record(), notices: BTreeSet::new(), is_awaited: false };
        self.0.lock().entry(peer.node_id()).or_insert_with(recipient);
    }

    fn remove_node(&self, node: NodeId) {
        self.0.lock().remove(&node);
    }

    fn add(&self, node: NodeId, notice: Notice) {
        let mut by_node = self.0.lock();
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
        let by_node = self.0.lock();
        let serving =
            by_node.iter().filter(|(_, recipient)| recipient.record.has(service)).map(|(node, _)| *node);
        serving.filter(|node| !peers.iter().any(|peer| peer.node_id() == *node)).collect()
    }

    /// Sends a node's queued notices until its link rejects one.
    fn send(&self, peer: &Arc<Peer>) {
        let node = peer.node_id();
        let mut by_node = self.0.lock();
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

    pub(super) fn handle_link(&self, host: &ClusterHost, peer: &Peer) {
        self.add_node(peer);
        host.links().and_then(|links| links.peer(peer.node_id())).iter().for_each(|peer| self.send(peer));
    }

    pub(super) fn handle_leave(&self, host: &ClusterHost, peer: &Peer) {
        if peer.record().state() == NodeState::Up {
            self.await_return(host, peer.node_id());
        } else {
            self.remove_node(peer.node_id());
        }
    }

    /// Waits for a node to return to the registry, then sends its notices. Forgets the node on timeout.
    fn await_return(&self, host: &ClusterHost, node: NodeId) {
        let is_first = |recipient: &mut Recipient| !std::mem::replace(&mut recipient.is_awaited, true);
        let Some(links) = host.links().filter(|_| self.0.lock().get_mut(&node).is_some_and(is_first)) else {
            return;
        };
        let (app, notices, mut nodes) = (host.app.clone(), self.clone(), links.subscribe());
        links.spawn(async move {
            let returning = async {
                nodes.wait_for(|nodes| nodes.get(node).is_some()).await.ok()?;
                let cluster = app.upgrade()?.cluster.get()?.clone();
                // If connecting fails, the next link sends the notices.
                Some(cluster.links()?.connect(node).await)
            };
            let Ok(Some(peer)) = timeout(RETURN_TIME, returning).await else {
                return notices.remove_node(node);
            };
            if let Some(recipient) = notices.0.lock().get_mut(&node) {
                recipient.is_awaited = false;
            }
            if let Some(peer) = peer {
                notices.send(&peer);
            }
        });
    }
}

impl Cluster {
    /// Same as [`call_others_raw`](Self::call_others_raw), for a route that pushes to clients. If the call to
    /// a node fails, the route is called with the payload from `notice` as soon as that node is reachable,
    /// and before any later push. Identical notices are sent once. Most applications use `Clients` from
    /// `dunlin-reach`, which does this for you. Requires the `cluster` feature.
    ///
    /// # Errors
    ///
    /// Code 503 if the node has stopped.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future early, a node that misses the call receives no notice.
    pub async fn push_others(
        &self,
        route: &str,
        body: Bytes,
        options: &CallOptions,
        notice: impl Fn() -> Option<Bytes> + Send + Sync,
    ) -> Result<Vec<NodeAnswer<Bytes>>> {
        let app = self.app()?;
        let Some(cluster) = app.cluster.get() else { return Ok(Vec::new()) };
        let peers = cluster.links().map(|links| links.peers_with(service_name(route))).unwrap_or_default();
        let (call, notice) = (&app.own_call(route, body, options), &notice);
        for node in cluster.notices.absent(service_name(route), &peers) {
            if let Some(notice) = notice() {
                cluster.notices.add(node, (route.to_owned(), notice));
                cluster.notices.await_return(cluster, node);
            }
        }
        let mut pushes = Vec::new();
        for peer in peers.iter() {
            pushes.push(async move {
                cluster.notices.send(peer);
                let NodeAnswer { node, answer } = call_peer(peer, call).await;
                if let Some(notice) = answer.is_err().then(notice).flatten() {
                    cluster.notices.add_node(peer);
                    cluster.notices.add(peer.node_id(), (route.to_owned(), notice));
                    cluster.notices.send(peer);
                }
                NodeAnswer { node, answer: answer.map(Reply::into_body) }
            });
        }
        Ok(join_all(pushes).await)
    }
}
