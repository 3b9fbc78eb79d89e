//! What a running node does about registered nodes that have another cluster protocol.
//!
//! A node checks the protocol before it joins, so this takes one of two accidents. Either the other node has
//! no such check, or this one started while the running cluster's records had expired.
//!
//! Invariant: a node that starts beside a running cluster never makes one of that cluster's nodes stop.

use std::collections::BTreeSet;

use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState, PROTOCOL, ProtocolMismatch};

/// Tells nodes that have started beside this one from a cluster that was running first.
#[derive(Debug, Default)]
pub(crate) struct IncompatibleNodes {
    /// Those that this node has seen joining.
    newcomers: BTreeSet<NodeId>,
}

impl IncompatibleNodes {
    /// Takes all current records, and returns the nodes that are new and must be asked to stop.
    pub(crate) fn handle_records(&mut self, records: &[&NodeRecord]) -> Vec<(NodeId, ProtocolMismatch)> {
        self.newcomers.retain(|id| records.iter().any(|node| node.node_id() == *id));

        let mut dismissed = Vec::new();
        for node in records.iter().filter(|node| node.state() == NodeState::Joining) {
            if let Some(mismatch) = ProtocolMismatch::of(node)
                && self.newcomers.insert(node.node_id())
            {
                dismissed.push((node.node_id(), mismatch));
            }
        }
        dismissed
    }

    /// Returns the mismatch that forces this node to stop. The protocol with more running nodes wins, and the
    /// lower one breaks a tie.
    pub(crate) fn lost_mismatch(&self, own: NodeId, records: &[&NodeRecord]) -> Option<ProtocolMismatch> {
        let is_counted = |node: &&NodeRecord| {
            let id = node.node_id();
            node.state() == NodeState::Up && !node.is_bridged() && id != own && !self.newcomers.contains(&id)
        };
        let others: Vec<&NodeRecord> = records.iter().copied().filter(is_counted).collect();
        let count = |protocol| others.iter().filter(|node| node.protocol == protocol).count();

        let own_count = count(PROTOCOL) + 1;
        let mut mismatches = others.iter().filter_map(|node| ProtocolMismatch::of(node));
        mismatches.find(|other| (count(other.protocol), PROTOCOL) > (own_count, other.protocol))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: NodeId = NodeId(1);

    fn node(id: u64, protocol: u32, state: NodeState) -> NodeRecord {
        NodeRecord { id, protocol, state: state.into(), ..NodeRecord::default() }
    }

    #[test]
    fn newcomers_are_dismissed_once_and_stop_no_node_even_if_they_are_more() {
        let mut incompatible = IncompatibleNodes::default();
        let own = node(1, PROTOCOL, NodeState::Up);
        let joining = [2, 3].map(|id| node(id, 0, NodeState::Joining));
        let compatible = node(4, PROTOCOL, NodeState::Joining);

        let records = [&own, &joining[0], &joining[1], &compatible];
        let dismissed: Vec<_> = incompatible.handle_records(&records).iter().map(|(id, _)| id.0).collect();
        assert_eq!(dismissed, [2, 3]);
        assert_eq!(incompatible.handle_records(&records), []);

        let up = [2, 3].map(|id| node(id, 0, NodeState::Up));
        let records = [&own, &up[0], &up[1]];
        assert_eq!(incompatible.handle_records(&records), []);
        assert_eq!(incompatible.lost_mismatch(OWN, &records), None);
    }

    #[test]
    fn beside_a_cluster_that_returns_the_minority_stops_and_the_lower_protocol_breaks_a_tie() {
        let stops = |protocols: &[u32]| {
            let nodes = protocols.iter().zip(1..).map(|(protocol, id)| node(id, *protocol, NodeState::Up));
            let nodes: Vec<_> = nodes.collect();
            let records: Vec<_> = nodes.iter().collect();
            let mut incompatible = IncompatibleNodes::default();
            assert_eq!(incompatible.handle_records(&records), []);
            incompatible.lost_mismatch(OWN, &records).is_some()
        };
        assert!(!stops(&[PROTOCOL, PROTOCOL]));
        assert!(stops(&[PROTOCOL, 0]));
        assert!(!stops(&[PROTOCOL, PROTOCOL + 1]));
        assert!(stops(&[PROTOCOL, PROTOCOL + 1, PROTOCOL + 1]));
        assert!(!stops(&[PROTOCOL, PROTOCOL, 0]));
    }
}
