//! Tracks this node's partitions, and whether all nodes have reported their entries in them.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin_ids::NodeId;

use super::placement::{Partition, Placement};
use super::reporters::Reporters;

/// An owner's partitions and reports. `T` is the owner's state for each reporting node.
#[derive(Debug)]
pub(crate) struct Tenure<T> {
    node: NodeId,
    placement: Arc<Placement>,
    /// This node's partitions, each with the view in which it was acquired.
    since: BTreeMap<Partition, u64>,
    pub(crate) reporters: Reporters<T>,
}

/// Whether this node is authoritative for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Authority {
    /// The sender has an older view.
    SenderIsBehind,
    /// This node has an older view than the sender.
    IsBehind,
    /// The partition has another owner.
    IsNoOwner,
    /// Some nodes haven't reported for the partition.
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

    /// Applies a view. Returns `false` if it isn't newer.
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

    /// Whether a partition's only missing reports are from nodes that have no link to send them on, but know
    /// that this node owns it. `views` maps each node to the view it uses.
    pub(crate) fn lacks_only_informed(&self, partition: Partition, views: &BTreeMap<NodeId, u64>) -> bool {
        let is_uninformed = |node| views.get(&node) < self.since.get(&partition);
        self.has_reports(partition, |node| self.reporters.is_linked(node) || is_uninformed(node))
    }

    /// Whether this node is authoritative for a request made in `view`.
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
