//! What this node owns: its partitions, and whether all nodes have reported what they have in them.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin_ids::NodeId;

use crate::placement::{Partition, Placement};
use crate::reporters::Reporters;

/// An owner's partitions and reports. `T` is what the owner knows of each node that reports.
#[derive(Debug)]
pub(crate) struct Tenure<T> {
    node: NodeId,
    placement: Arc<Placement>,
    /// The partitions of this node, each with the view in which it became the owner.
    since: BTreeMap<Partition, u64>,
    pub(crate) reporters: Reporters<T>,
}

/// Whether this node can decide on a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Authority {
    /// The sender has an older view.
    SenderIsBehind,
    /// This node has an older view than the sender.
    IsBehind,
    /// The partition has another owner.
    IsNoOwner,
    /// Some nodes have not reported what they have in the partition.
    IsIncomplete,
    IsComplete,
}

impl<T: Default> Tenure<T> {
    pub(crate) fn new(node: NodeId) -> Self {
        let mut reporters = Reporters::default();
        reporters.get_mut(node).is_linked = true;
        Self { node, placement: Arc::default(), since: BTreeMap::new(), reporters }
    }

    pub(crate) const fn node(&self) -> NodeId {
        self.node
    }

    pub(crate) fn view(&self) -> u64 {
        self.placement.view()
    }

    /// Takes a new view. Returns `false` if it is not newer.
    pub(crate) fn handle_view(&mut self, placement: &Arc<Placement>) -> bool {
        if placement.view() <= self.view() {
            return false;
        }
        if self.view() + 1 != placement.view() {
            // Another node may have owned a partition in the meantime.
            self.since.clear();
        }
        self.placement = placement.clone();
        for partition in Partition::all() {
            if placement.owner(partition) == Some(self.node) {
                self.since.entry(partition).or_insert(placement.view());
            } else {
                self.since.remove(&partition);
            }
        }
        true
    }

    pub(crate) fn is_in_view(&self, node: NodeId) -> bool {
        self.placement.nodes().contains(&node)
    }

    pub(crate) fn has_partitions(&self) -> bool {
        !self.since.is_empty()
    }

    /// Whether more than half of the owners in the view have links to this node, which counts as one of them.
    pub(crate) fn has_most_owners(&self) -> bool {
        let owners = self.placement.nodes();
        2 * owners.iter().filter(|owner| self.reporters.is_linked(**owner)).count() > owners.len()
    }

    pub(crate) fn owns(&self, partition: Partition) -> bool {
        self.since.contains_key(&partition)
    }

    /// Whether this node owns a partition now, and did so in the view before.
    pub(crate) fn has_kept(&self, partition: Partition) -> bool {
        self.since.get(&partition).is_some_and(|since| *since < self.view())
    }

    /// Whether this node owns a partition, and has the reports of all nodes that match `is_awaited`.
    pub(crate) fn has_reports(&self, partition: Partition, is_awaited: impl Fn(NodeId) -> bool) -> bool {
        let since = self.since.get(&partition);
        since.is_some_and(|since| self.reporters.lacking(*since).all(|node| !is_awaited(node)))
    }

    /// Whether the reports of a partition lack only those of nodes that have no link to send them, but know
    /// that this node owns it. `views` maps nodes to the view that each one uses.
    pub(crate) fn lacks_only_informed(&self, partition: Partition, views: &BTreeMap<NodeId, u64>) -> bool {
        let is_uninformed = |node| views.get(&node) < self.since.get(&partition);
        self.has_reports(partition, |node| self.reporters.is_linked(node) || is_uninformed(node))
    }

    /// Whether this node can decide on a request of this view.
    pub(crate) fn authority(&self, view: u64, partition: Partition) -> Authority {
        match (view.cmp(&self.view()), self.since.get(&partition)) {
            (Ordering::Less, _) => Authority::SenderIsBehind,
            (Ordering::Greater, _) => Authority::IsBehind,
            (Ordering::Equal, None) => Authority::IsNoOwner,
            (Ordering::Equal, Some(since)) if self.reporters.have_reported(*since) => Authority::IsComplete,
            (Ordering::Equal, Some(_)) => Authority::IsIncomplete,
        }
    }
}
