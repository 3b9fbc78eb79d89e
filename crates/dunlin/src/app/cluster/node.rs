//! The cluster as a running [`Node`] shows it: links, registry, voter, and the services that it cannot reach.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster::{Cluster as Links, Peer};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeFault, NodeRecord, NodeTable};
use dunlin_registry::{LocalRegistry, Registry};
use serde::Serialize;

use crate::app::Node;
use crate::cluster::{other_peers, unreached_services};
use crate::context::Cluster;

/// The link to another node, as this one sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LinkState {
    /// ID of the other node.
    pub node: u64,
    /// Name of the other node.
    pub name: String,
    /// Whether calls can be sent now.
    pub is_up: bool,
    /// Links to the node so far. More than one: it was reconnected.
    pub links: u64,
    /// Calls without an answer yet.
    pub in_flight: usize,
    /// The last measured time to the node and back.
    pub round_trip: Option<Duration>,
    /// How long the link has been missing; `None` while it is there.
    pub down_for: Option<Duration>,
    /// Why the last attempt to connect failed, if the link is missing and one has.
    pub cause: Option<String>,
}

/// The cluster. Only with the feature `cluster`, which is on by default.
impl Node {
    fn cluster_links(&self) -> Option<&Links> {
        self.shared().cluster.get()?.links()
    }

    /// Calls `look` with the links of this node and, if it is a voter, its member of the registry. `None` for a node without a cluster.
    pub fn with_links<R>(&self, look: impl FnOnce(&Links) -> R) -> Option<R> {
        self.cluster_links().map(look)
    }

    /// The record with which this node joined its cluster; `None` for a node without one.
    #[must_use]
    pub fn record(&self) -> Option<&NodeRecord> {
        self.cluster_links().map(Links::record)
    }

    /// The registry of the cluster; `None` for a node without one.
    #[must_use]
    pub fn registry(&self) -> Option<Arc<dyn Registry>> {
        self.cluster_links().map(Links::registry)
    }

    /// This node's member of the registry; `None` if it is no voter.
    #[must_use]
    pub fn voter(&self) -> Option<LocalRegistry> {
        self.cluster_links()?.voter().map(dunlin_registry::Node::registry)
    }

    /// The links to other nodes that have services.
    #[must_use]
    pub fn links(&self) -> Vec<LinkState> {
        let state = |peer: Arc<Peer>| {
            let outage = peer.outage();
            LinkState {
                node: peer.node_id().0,
                name: peer.record().name.clone(),
                is_up: peer.is_up(),
                links: peer.links(),
                in_flight: peer.in_flight(),
                round_trip: peer.round_trip(),
                down_for: outage.as_ref().map(|outage| outage.since.elapsed()),
                cause: outage.map(|outage| outage.cause).filter(|cause| !cause.is_empty()),
            }
        };
        self.cluster_links().map(|links| other_peers(links).map(state).collect()).unwrap_or_default()
    }

    /// Services that other nodes announce, that this node does not have itself, and of which it has reached no node since its start.
    /// Empty on a node that is no gate.
    #[must_use]
    pub fn unreached_services(&self) -> Vec<String> {
        self.cluster_links().map(unreached_services).unwrap_or_default()
    }

    /// What does not work for this node: links to other nodes, or a store. Empty for a node without a
    /// cluster.
    #[must_use]
    pub fn faults(&self) -> Vec<NodeFault> {
        self.cluster_links().map(Links::faults).unwrap_or_default()
    }

    /// Why this node is unfit, as the registry shows it: its [faults](Self::faults) that are its own. It then
    /// leaves clients and the affected rooms to the nodes that are fit. `None` if it has no such fault.
    #[must_use]
    pub fn unfit_reason(&self) -> Option<String> {
        self.cluster_links().and_then(|links| links.nodes().unfit_reason(links.node_id()))
    }

    /// Why the voter of this node has stopped without being asked to: a disk that failed, a damaged log, or its removal from the group. `None` while it
    /// runs, after it was asked to stop, and on a node without a voter. Such a node cannot continue: it loses its place in the cluster and learns of no
    /// changes.
    #[must_use]
    pub fn voter_failure(&self) -> Option<String> {
        self.shared().cluster.get()?.voter_failure()
    }

    /// Waits until the voter of this node has stopped without being asked to, and returns the cause. Without a voter it never returns.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the node.
    pub async fn voter_failed(&self) -> String {
        match self.shared().cluster.get() {
            Some(cluster) => cluster.voter_failed().await,
            None => std::future::pending().await,
        }
    }

    /// The id of this node in its cluster.
    pub(crate) fn cluster_id(&self) -> Option<NodeId> {
        self.cluster_links().map(Links::node_id)
    }

    /// Whether this node can send calls to another one of its cluster.
    pub(super) fn is_linked_with(&self, other: &Self) -> bool {
        let peer = self.cluster_links().zip(other.cluster_id()).and_then(|(links, id)| links.peer(id));
        peer.is_some_and(|peer| peer.takes_new())
    }
}

impl Cluster {
    /// The ID of this node in its cluster; `None` for a node without one. Only with the feature `cluster`.
    #[must_use]
    pub fn node_id(&self) -> Option<NodeId> {
        self.app().ok()?.cluster.get()?.links().map(Links::node_id)
    }

    /// The nodes of the cluster, as this one knows them; none for a node without a cluster. Only with the feature `cluster`.
    #[must_use]
    pub fn nodes(&self) -> Arc<NodeTable> {
        let app = self.app().ok();
        app.and_then(|app| app.cluster.get().map(|cluster| cluster.nodes())).unwrap_or_default()
    }
}
