//! Selects the node for a call.

use std::cmp::Reverse;

use sha1_smol::Sha1;

/// The load balancing policy among the nodes that offer a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum Policy {
    /// The node that the session's last call to the service went to, or else a random one. The session stays
    /// there, so its calls keep their order.
    #[default]
    Sticky,
    /// The node with the fewest in-flight calls from this gate, chosen per call. A session's calls may be
    /// reordered.
    LeastLoaded,
    /// The node selected by a hash of the key. Equal keys map to the same node as long as the set of nodes is
    /// unchanged. Falls back to [`Sticky`](Self::Sticky) without a key.
    Hash,
}

/// A node that can be chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Candidate {
    /// The node's ID.
    pub node: u64,
    /// The number of in-flight calls from this node to the candidate.
    pub in_flight: usize,
}

/// Chooses a node. `bound` is the node that the session already uses for this service, `key` is the hash
/// input, and `random` is any number. Returns `None` if there are no candidates.
#[must_use]
pub fn choose(
    policy: Policy,
    candidates: &[Candidate],
    bound: Option<u64>,
    key: Option<&[u8]>,
    random: u64,
) -> Option<u64> {
    match (policy, key) {
        (Policy::LeastLoaded, _) => {
            let least = candidates.iter().map(|candidate| candidate.in_flight).min()?;
            let idle: Vec<u64> = candidates
                .iter()
                .filter(|candidate| candidate.in_flight == least)
                .map(|candidate| candidate.node)
                .collect();
            pick(&idle, random)
        }

        // With rendezvous hashing, only a departing node's own keys move.
        (Policy::Hash, Some(key)) => {
            candidates.iter().map(|candidate| candidate.node).max_by_key(|node| (score(*node, key), *node))
        }

        (Policy::Sticky | Policy::Hash, _) => {
            if let Some(bound) = bound
                && candidates.iter().any(|candidate| candidate.node == bound)
            {
                return Some(bound);
            }
            let nodes: Vec<u64> = candidates.iter().map(|candidate| candidate.node).collect();
            pick(&nodes, random)
        }
    }
}

/// Sorts nodes in the order in which [`Policy::Hash`] would choose them for a key, if each left in turn.
pub fn sort_for_key(nodes: &mut [u64], key: &[u8]) {
    nodes.sort_by_cached_key(|node| Reverse((score(*node, key), *node)));
}

fn pick(nodes: &[u64], random: u64) -> Option<u64> {
    let index = random.checked_rem(nodes.len() as u64)?;
    nodes.get(usize::try_from(index).ok()?).copied()
}

/// The weight of a node for a key. All versions must compute the same one.
fn score(node: u64, key: &[u8]) -> u64 {
    let mut hash = Sha1::new();
    hash.update(&node.to_be_bytes());
    hash.update(key);
    let [a, b, c, d, e, f, g, h, ..] = hash.digest().bytes();
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn of(nodes: &[u64]) -> Vec<Candidate> {
        nodes.iter().map(|node| Candidate { node: *node, in_flight: 0 }).collect()
    }

    #[test]
    fn a_session_keeps_its_node_until_that_node_is_gone() {
        let nodes = of(&[1, 2, 3]);
        for random in 0..10 {
            assert_eq!(choose(Policy::Sticky, &nodes, Some(2), None, random), Some(2));
        }
        assert_eq!(choose(Policy::Sticky, &of(&[1]), Some(2), None, 7), Some(1));
        assert_eq!(choose(Policy::Sticky, &[], Some(2), None, 7), None);
    }

    #[test]
    fn least_loaded_chooses_among_the_nodes_with_the_fewest_calls() {
        let loads = [(1, 5), (2, 3), (3, 3)].map(|(node, in_flight)| Candidate { node, in_flight });
        let chosen: std::collections::BTreeSet<_> =
            (0..10).filter_map(|random| choose(Policy::LeastLoaded, &loads, Some(1), None, random)).collect();
        assert_eq!(chosen.into_iter().collect::<Vec<_>>(), [2, 3]);
    }

    #[test]
    fn sorted_nodes_inherit_a_key_in_order() {
        let mut nodes = [1, 2, 3, 4, 5];
        sort_for_key(&mut nodes, b"pond");

        for (index, node) in nodes.iter().enumerate() {
            assert_eq!(choose(Policy::Hash, &of(&nodes[index..]), None, Some(b"pond"), 0), Some(*node));
        }
    }

    proptest! {
        #[test]
        fn when_a_node_goes_only_its_keys_move(keys in proptest::collection::vec(any::<u64>(), 1..50), gone in 1_u64..6) {
            let all = of(&[1, 2, 3, 4, 5]);
            let left: Vec<Candidate> = all.iter().copied().filter(|candidate| candidate.node != gone).collect();
            for key in keys {
                let key = key.to_be_bytes();
                let before = choose(Policy::Hash, &all, None, Some(&key), 0).unwrap();
                let after = choose(Policy::Hash, &left, None, Some(&key), 0).unwrap();
                prop_assert!(before == after || before == gone);
            }
        }
    }
}
