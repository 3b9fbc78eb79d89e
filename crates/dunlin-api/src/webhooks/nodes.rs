//! Detects nodes that left the cluster by comparing snapshots of the node table. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use dunlin::{NodeId, NodeTable};

/// The last snapshot of the nodes.
#[derive(Debug, Default)]
pub(super) struct KnownNodes {
    names: BTreeMap<NodeId, String>,
    lost: BTreeSet<NodeId>,
}

/// The difference between two snapshots.
#[derive(Debug, PartialEq, Eq, Default)]
pub(super) struct Changes {
    /// Nodes that have left, with their names.
    pub(super) lost: Vec<(NodeId, String)>,
    /// Whether a node returned after seeming to leave because it couldn't renew its lease.
    pub(super) has_returned: bool,
}

impl KnownNodes {
    pub(super) fn handle(&mut self, table: &NodeTable) -> Changes {
        let now: BTreeMap<NodeId, String> =
            table.iter().map(|node| (node.node_id(), node.name.clone())).collect();
        let mut changes = Changes::default();
        for (id, name) in std::mem::take(&mut self.names) {
            if !now.contains_key(&id) {
                self.lost.insert(id);
                changes.lost.push((id, name));
            }
        }
        let before = self.lost.len();
        self.lost.retain(|id| !now.contains_key(id));
        changes.has_returned = self.lost.len() < before;
        self.names = now;
        changes
    }
}
