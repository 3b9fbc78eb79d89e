//! Pushes that reach the clients of other nodes by calls, such as broadcasts to a group on all nodes. Calls are not replayed, so a node that may have missed
//! one gets a notice for the same clients instead.
//!
//! Invariant: the notice leaves before later pushes to that node, and is repeated until it is answered or the node has left the cluster.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use dunlin_cluster::{Peer, frame};
use dunlin_ids::NodeId;
use futures_util::future::join_all;

use super::ClusterHost;
use crate::app::{CallOptions, Cluster, NodeAnswer};
use crate::cluster::calls::call_peer;
use crate::error::Result;
use crate::service::{Reply, service_name};

/// Different notices that wait for one node: one for each group or list of users with a push during the outage.
const NOTICES_MAX: usize = 65_536;

/// Time limit of the call that delivers a notice. Its handler only queues pushes.
const NOTICE_TIMEOUT_MS: u32 = 10_000;

/// Route and payload of a call.
type Notice = (String, Bytes);

/// The notices that were not sent yet, by node.
#[derive(Default, Clone)]
pub(super) struct Notices(Arc<Mutex<HashMap<NodeId, BTreeSet<Notice>>>>);

impl Notices {
    fn lock(&self) -> MutexGuard<'_, HashMap<NodeId, BTreeSet<Notice>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, node: NodeId, notice: Notice) {
        let mut by_node = self.lock();
        let notices = by_node.entry(node).or_default();
        if notices.len() < NOTICES_MAX && notices.insert(notice) && notices.len() == NOTICES_MAX {
            tracing::warn!(
                node = node.0,
                "too many notices wait for a node; further clients are not notified of missing pushes"
            );
        }
    }

    /// Sends the notices for a node, as far as its link takes them.
    pub(super) fn send(&self, peer: &Arc<Peer>) {
        let node = peer.node_id();
        let mut by_node = self.lock();
        let Some(notices) = by_node.get_mut(&node) else { return };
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
        by_node.remove(&node);
    }
}

impl ClusterHost {
    /// Drops the notices for nodes that have left the cluster.
    pub(super) fn forget_notices(&self, left: NodeId) {
        let nodes = self.nodes();
        self.notices.lock().retain(|node, _| *node != left && nodes.get(*node).is_some());
    }
}

impl Cluster {
    /// Like [`call_others_raw`](Self::call_others_raw), for a route that pushes to clients. A node whose call fails is called with the payload from `notice` as
    /// soon as it is reached, and before later pushes; equal notices are sent once. Applications use `Clients` of `dunlin-reach`, which does that. Only with
    /// the feature `cluster`.
    ///
    /// # Errors
    ///
    /// Code 503 when the node has stopped.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, a node that misses the call gets no notice.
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
        let mut pushes = Vec::new();
        for peer in peers.iter() {
            pushes.push(async move {
                cluster.notices.send(peer);
                let NodeAnswer { node, answer } = call_peer(peer, call).await;
                if let Some(notice) = answer.is_err().then(notice).flatten() {
                    cluster.notices.add(peer.node_id(), (route.to_owned(), notice));
                    cluster.notices.send(peer);
                }
                NodeAnswer { node, answer: answer.map(Reply::into_body) }
            });
        }
        Ok(join_all(pushes).await)
    }
}
