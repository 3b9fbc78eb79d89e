//! Cluster state as a running [`Node`] sees it: links, registry, voter and unreachable services.

use std::sync::Arc;
use std::time::Duration;

use dunlin_ids::NodeId;
use dunlin_links::{Cluster as Links, Peer};
use dunlin_registry::nodes::{NodeFault, NodeRecord, NodeTable};
use dunlin_registry::{LocalRegistry, Registry};
use serde::Serialize;

use crate::app::Node;
use crate::cluster::{ClusterHub, other_peers, unreached_services};
use crate::context::Cluster;

/// The state of this node's link to another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LinkState {
    /// The other node's ID.
    pub node: u64,
    /// The other node's name.
    pub name: String,
    /// Whether calls can be sent now.
    pub is_up: bool,
    /// How many links to the node have been established. More than one means that it has reconnected.
    pub links: u64,
    /// The number of calls that are waiting for a response.
    pub in_flight: usize,
    /// The latest round-trip time.
    pub round_trip: Option<Duration>,
    /// How long the link has been down, or `None` while it is up.
    pub down_for: Option<Duration>,
    /// Why the last connection attempt failed, if the link is down and an attempt has failed.
    pub cause: Option<String>,
}

/// Cluster state. Requires the `cluster` feature, which is enabled by default.
impl Node {
    pub(in crate::app) fn cluster_links(&self) -> Option<&Links> {
        ClusterHub::of(self.shared()).map(ClusterHub::links)
    }

    /// Calls `look` with this node's links and its voter, if any. Returns `None` outside a cluster.
    #[doc(hidden)] // Hidden because the type of the links is internal.
    pub fn with_links<R>(&self, look: impl FnOnce(&Links) -> R) -> Option<R> {
        self.cluster_links().map(look)
    }

    /// Returns the record with which this node joined its cluster, or `None` outside a cluster.
    #[must_use]
    pub fn record(&self) -> Option<&NodeRecord> {
        self.cluster_links().map(Links::joined_record)
    }

    /// Returns the cluster's registry, or `None` outside a cluster.
    #[must_use]
    pub fn registry(&self) -> Option<Arc<dyn Registry>> {
        self.cluster_links().map(Links::registry)
    }

    /// Returns this node's registry replica, or `None` if the node isn't a voter.
    #[must_use]
    pub fn voter(&self) -> Option<LocalRegistry> {
        self.cluster_links()?.voter().map(dunlin_registry::Node::registry)
    }

    /// Returns the state of the links to other nodes that run services.
    #[doc(hidden)] // Hidden because applications read this state as metrics.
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

    /// Returns the services that only other nodes run, and that this gate hasn't reached on any node since
    /// startup. Always empty if this node isn't a gate.
    #[doc(alias = "unreachable_services")]
    #[must_use]
    pub fn unreached_services(&self) -> Vec<String> {
        self.cluster_links().map(unreached_services).unwrap_or_default()
    }

    /// Returns this node's current faults: failing links or a failing store. Empty outside a cluster.
    #[must_use]
    pub fn faults(&self) -> Vec<NodeFault> {
        self.cluster_links().map(Links::faults).unwrap_or_default()
    }

    /// Returns why this node is *unfit* (unhealthy): the [faults](Self::faults) attributed
    /// to it, or `None` if there are none. An unfit node leaves clients and the affected rooms to healthy
    /// nodes.
    #[doc(alias = "unhealthy_reason")]
    #[must_use]
    pub fn unfit_reason(&self) -> Option<String> {
        self.cluster_links().and_then(Links::unfit_reason)
    }

    /// Returns why this node's voter stopped unexpectedly: a failed disk, a corrupt log, or its removal from
    /// the voter group. Such a node should stop, and reaches the registry through other nodes until it has.
    /// `None` if the voter is running, was asked to stop, or doesn't exist.
    #[must_use]
    pub fn voter_failure(&self) -> Option<String> {
        self.shared().cluster.get()?.voter_failure()
    }

    /// Waits until this node's voter stops unexpectedly, and returns the cause. Never returns without a
    /// voter. A program that doesn't use `run_until_signal` keeps running after such a failure.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the node.
    pub async fn voter_failed(&self) -> String {
        match ClusterHub::of(self.shared()) {
            Some(cluster) => cluster.voter_failed().await,
            None => std::future::pending().await,
        }
    }

    pub(crate) fn cluster_id(&self) -> Option<NodeId> {
        self.cluster_links().map(Links::node_id)
    }

    /// Whether this node can send calls to `other`.
    pub(super) fn is_linked_with(&self, other: &Self) -> bool {
        let peer = self.cluster_links().zip(other.cluster_id()).and_then(|(links, id)| links.peer(id));
        peer.is_some_and(|peer| peer.takes_new())
    }
}

impl Cluster {
    /// Returns this node's ID, or `None` outside a cluster. Requires the `cluster` feature.
    #[must_use]
    pub fn node_id(&self) -> Option<NodeId> {
        Some(self.app().ok()?.joined_cluster()?.id())
    }

    /// Returns the nodes that this node knows of, or none outside a cluster. Requires the `cluster` feature.
    #[must_use]
    pub fn nodes(&self) -> Arc<NodeTable> {
        let app = self.app().ok();
        app.and_then(|app| ClusterHub::joined(&app).map(|hub| hub.links().nodes())).unwrap_or_default()
    }
}
