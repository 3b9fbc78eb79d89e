//! Maps each key in this node's partitions to its keeper.
//!
//! Invariant: a claim is accepted only once all nodes have reported their keys in its partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin_ids::NodeId;

use super::message::{CallKey, ClaimResult, KeyReport};
use crate::directory::{Authority, Placement, Tenure};

/// This node's owner role.
#[derive(Debug)]
pub(super) struct Owner {
    /// Also buffers each node's partial report.
    tenure: Tenure<Vec<CallKey>>,
    /// The nodes that can keep keys, and whether each accepts new ones.
    nodes: BTreeMap<NodeId, bool>,
    keepers: BTreeMap<CallKey, Keeper>,
    /// The newest view seen in a report. This node may have lost partitions in that view, whose keys are no
    /// longer reported here.
    reported: u64,
}

/// The node that keeps a key.
#[derive(Debug, Clone, Copy)]
struct Keeper {
    node: NodeId,
    /// The view in which it claimed or reported the key.
    view: u64,
}

impl Owner {
    pub(super) fn new(node: NodeId) -> Self {
        Self { tenure: Tenure::new(node), nodes: BTreeMap::new(), keepers: BTreeMap::new(), reported: 0 }
    }

    pub(super) fn handle_view(&mut self, placement: &Arc<Placement>) {
        if self.tenure.handle_view(placement) {
            // In other partitions, keys count only if they were reported for this view.
            let Self { tenure, keepers, .. } = self;
            keepers.retain(|key, keeper| tenure.has_kept(key.partition()) || keeper.view >= tenure.view());
        }
    }

    pub(super) fn handle_nodes(&mut self, nodes: BTreeMap<NodeId, bool>) {
        // A new node may have claimed keys in an earlier view, so its report is needed, too.
        self.tenure.reporters.set_listed(&nodes.keys().copied().collect(), 0);
        self.nodes = nodes;
        self.drop_lost();
    }

    /// Handles an inbound link going up or down. A node reports its keys on each new link.
    pub(super) fn handle_link(&mut self, node: NodeId, is_up: bool) {
        let reporter = self.tenure.reporters.get_mut(node);
        reporter.is_linked = is_up;
        reporter.data.clear();
        self.drop_lost();
    }

    /// Handles a node's request to keep a key.
    pub(super) fn handle_claim(&mut self, node: NodeId, view: u64, key: CallKey) -> ClaimResult {
        let authority = self.tenure.authority(view, key.partition());
        let takes_calls = |node: NodeId| self.nodes.get(&node).copied().unwrap_or_default();
        // This node may not know yet that the other one has started.
        if authority != Authority::IsComplete || self.reported > view || !takes_calls(node) {
            return ClaimResult::Later;
        }
        // A stopping node's keys start over elsewhere.
        match self.keepers.get(&key) {
            Some(keeper) if takes_calls(keeper.node) => {
                let is_linked = self.tenure.reporters.is_linked(keeper.node);
                if is_linked { ClaimResult::At(keeper.node) } else { ClaimResult::Unreached }
            }
            _ => {
                self.keepers.insert(key, Keeper { node, view });
                ClaimResult::At(node)
            }
        }
    }

    /// Records a node's keys. Returns those that another node keeps.
    pub(super) fn handle_kept(&mut self, node: NodeId, report: KeyReport) -> Vec<CallKey> {
        let KeyReport { view, keys, is_last } = report;
        self.reported = self.reported.max(view);
        let parts = &mut self.tenure.reporters.get_mut(node).data;
        parts.extend(keys);
        if !is_last {
            return Vec::new();
        }

        let keys = std::mem::take(parts);
        self.keepers.retain(|_, keeper| keeper.node != node);
        let mut lost = Vec::new();
        for key in keys {
            let keeper = self.keepers.entry(key).or_insert(Keeper { node, view });
            if keeper.node != node && self.nodes.get(&keeper.node).is_some_and(|takes_calls| *takes_calls) {
                lost.push(key);
            } else {
                *keeper = Keeper { node, view };
            }
        }

        self.tenure.reporters.set_reported(node, view);
        lost
    }

    /// Removes the keys that a node released.
    pub(super) fn handle_released(&mut self, node: NodeId, keys: &[CallKey]) {
        for key in keys {
            if self.keepers.get(key).is_some_and(|keeper| keeper.node == node) {
                self.keepers.remove(key);
            }
        }
    }

    /// Removes the keys of nodes that have left the cluster and have no link.
    fn drop_lost(&mut self) {
        let Self { tenure, nodes, keepers, .. } = self;
        keepers
            .retain(|_, Keeper { node, .. }| nodes.contains_key(node) || tenure.reporters.is_linked(*node));
    }
}
