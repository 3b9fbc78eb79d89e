//! [`IsolationRule`]: how much of its cluster a node without the registry must lose to count as isolated.

/// When a node that can't reach the registry concludes that the cluster is continuing without it.
///
/// Nodes that have stopped, refuse connections or only vote don't count as part of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum IsolationRule {
    /// It has lost more than half of the nodes. Both sides of an even split keep serving.
    LostMajority,
    /// It has lost at least half of the nodes, such as the other one of two.
    LostHalf,
}

impl IsolationRule {
    /// How many nodes this one may lose without being isolated. `node_count` includes this node.
    pub(super) const fn losses_max(self, node_count: usize) -> usize {
        match self {
            Self::LostMajority => node_count / 2,
            Self::LostHalf => (node_count - 1) / 2,
        }
    }
}
