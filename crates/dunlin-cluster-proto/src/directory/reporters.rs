//! Tracks the nodes that report to an owner: which are linked, and which have reported.

use std::collections::{BTreeMap, BTreeSet};

use dunlin_ids::NodeId;

/// All reporting nodes, with the owner's state for each.
#[derive(Debug, Default)]
pub(crate) struct Reporters<T> {
    by_id: BTreeMap<NodeId, Reporter<T>>,
    /// Whether the list of these nodes is known.
    is_listed: bool,
    /// The newest view for which all of them have reported.
    reported: u64,
}

/// A reporting node.
#[derive(Debug, Default)]
pub(crate) struct Reporter<T> {
    /// Whether it is in the list.
    is_listed: bool,
    pub(crate) is_linked: bool,
    /// The newest view for which it has reported.
    reported: u64,
    pub(crate) data: T,
}

impl<T: Default> Reporters<T> {
    pub(crate) fn get_mut(&mut self, node: NodeId) -> &mut Reporter<T> {
        self.by_id.entry(node).or_default()
    }

    /// All nodes, with the owner's state for each.
    pub(crate) fn data(&self) -> impl Iterator<Item = (NodeId, &T)> {
        self.by_id.iter().map(|(id, node)| (*id, &node.data))
    }

    pub(crate) fn is_linked(&self, node: NodeId) -> bool {
        self.by_id.get(&node).is_some_and(|node| node.is_linked)
    }

    /// Sets the list of reporting nodes. A node that joins later has no entries that an owner in `view` or an
    /// older view could miss.
    pub(crate) fn set_listed(&mut self, listed: &BTreeSet<NodeId>, view: u64) {
        let reported = if std::mem::replace(&mut self.is_listed, true) { view } else { 0 };
        for node in listed {
            let state = self.get_mut(*node);
            if !std::mem::replace(&mut state.is_listed, true) {
                state.reported = state.reported.max(reported);
            }
        }
        self.by_id.retain(|id, node| {
            node.is_listed = listed.contains(id);
            node.is_listed || node.is_linked
        });
        self.sum_up();
    }

    /// Records that a node has reported for a view.
    pub(crate) fn set_reported(&mut self, node: NodeId, view: u64) {
        let state = self.get_mut(node);
        state.reported = state.reported.max(view);
        self.sum_up();
    }

    /// Whether all nodes have reported for a partition that this node has owned since `since_view`.
    pub(crate) const fn have_reported(&self, since_view: u64) -> bool {
        self.reported >= since_view
    }

    /// The listed nodes that have not reported for this view or a later one.
    pub(crate) fn lacking(&self, view: u64) -> impl Iterator<Item = NodeId> {
        self.by_id.iter().filter(move |(_, node)| node.is_listed && node.reported < view).map(|(id, _)| *id)
    }

    fn sum_up(&mut self) {
        let listed = self.by_id.values().filter(|node| node.is_listed);
        self.reported = listed.map(|node| node.reported).min().unwrap_or(u64::MAX);
    }
}
