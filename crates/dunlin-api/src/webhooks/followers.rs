//! Replicates this node's groups to all others: every change, plus a full copy whenever a node is new or has
//! missed one.

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin::internal::reach::RESPONSE_TIMEOUT;
use dunlin::{CallOptions, Cluster, NodeId};
use tokio::time::Instant;

use super::SERVICE;
use super::backups::Update;

/// The internal route on which an owner sends an [`Update`].
pub(super) const BACKUP_ROUTE: &str = "$webhooks.backup";

/// Minimum interval between full copies, which are sent while another node is behind.
const COPY_INTERVAL: Duration = Duration::from_secs(2);

/// The other nodes that have a full copy of this node's groups.
#[derive(Debug, Default)]
pub(super) struct Followers {
    current: BTreeSet<NodeId>,
    copied_at: Option<Instant>,
}

impl Followers {
    /// Whether to send all groups now, because a node is new or has missed an update.
    pub(super) fn begin_copy(&mut self, cluster: &Cluster) -> bool {
        let others = others(cluster);
        // A node that returns after its removal may have dropped its copy.
        self.current.retain(|node| others.contains(node));
        let is_due = self.current != others && self.copied_at.is_none_or(|at| at.elapsed() >= COPY_INTERVAL);
        if is_due {
            *self = Self { current: others, copied_at: Some(Instant::now()) };
        }
        is_due
    }

    pub(super) async fn send(&mut self, update: &Update, cluster: &Cluster) {
        let body = serde_json::to_vec(update);
        let options = CallOptions::default().timeout(RESPONSE_TIMEOUT);
        let responses = cluster.call_others_raw(BACKUP_ROUTE, body.unwrap_or_default(), &options).await;
        let responses = responses.unwrap_or_default();
        self.current
            .retain(|node| responses.iter().any(|other| other.node == node.0 && other.answer.is_ok()));
    }
}

/// The other nodes with webhooks.
pub(super) fn others(cluster: &Cluster) -> BTreeSet<NodeId> {
    let nodes = cluster.nodes();
    let own = cluster.node_id();
    nodes
        .iter()
        .filter(|node| node.has(SERVICE))
        .map(|node| node.node_id())
        .filter(|id| Some(*id) != own)
        .collect()
}
