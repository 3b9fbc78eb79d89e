//! Settings that must be equal on all nodes that have them. A node lists each among the features of its
//! record.
//!
//! Invariant: a node compares them after writing its record and before becoming `Up`. If two conflicting
//! nodes start together, at least one therefore sees the other and fails to start. Conflicting nodes that
//! run anyway are missing from each other's node table, so nothing passes between them.

use dunlin_registry::nodes::{NodeRecord, NodeState};

use crate::error::StartError;

/// Separates a setting from its value. No other feature contains it.
const SEPARATOR: &str = " = ";

/// Encodes a setting as a feature. Internal to `dunlin`.
#[doc(hidden)] // Hidden because the encoding is private to `dunlin` and this crate.
#[must_use]
pub fn setting_feature(setting: &str, value: &str) -> String {
    [setting, SEPARATOR, value].concat()
}

fn settings(node: &NodeRecord) -> impl Iterator<Item = (&str, &str)> {
    node.features.iter().filter_map(|feature| feature.split_once(SEPARATOR))
}

/// Finds the first setting that differs on another node and that `counts` accepts, given the setting, the
/// local value and the remote value.
fn find(
    own: &NodeRecord,
    others: &[&NodeRecord],
    counts: impl Fn(&str, &str, &str) -> bool,
) -> Option<StartError> {
    for (setting, value) in settings(own) {
        for node in others {
            let other = settings(node).find(|(name, other)| *name == setting && *other != value);
            if let Some((_, other)) = other
                && counts(setting, value, other)
            {
                let difference = format!("{setting} is `{value}` here and `{other}` on {}", node.name);
                return Some(StartError::SettingDiffers { difference });
            }
        }
    }
    None
}

/// Whether two nodes have the same value for each setting that both have.
pub(crate) fn agree(own: &NodeRecord, other: &NodeRecord) -> bool {
    find(own, &[other], |_, _, _| true).is_none()
}

/// Returns the conflict that prevents a node from joining, if any.
pub(crate) fn conflict<'a>(
    own: &NodeRecord,
    nodes: impl Iterator<Item = &'a NodeRecord>,
) -> Option<StartError> {
    find(own, &nodes.collect::<Vec<_>>(), |_, _, _| true)
}

/// Returns the conflict that forces a running node to stop, if any. A node can join while the other nodes'
/// records are expired. When they return, the more common value wins, and the lower one breaks a tie.
pub(crate) fn lost_conflict<'a>(
    own: &NodeRecord,
    nodes: impl Iterator<Item = &'a NodeRecord>,
) -> Option<StartError> {
    let is_running = |node: &&NodeRecord| node.state() == NodeState::Up && node.id != own.id;
    let others: Vec<_> = nodes.filter(is_running).collect();
    find(own, &others, |setting, value, other| {
        let count = |value: &str| {
            let has_value =
                |node: &NodeRecord| settings(node).any(|(name, its)| name == setting && its == value);
            others.iter().filter(|node| has_value(node)).count()
        };
        (count(other), value) > (count(value) + 1, other)
    })
}

#[cfg(test)]
mod tests {
    use dunlin_registry::nodes::features;

    use super::*;

    fn node(id: u64, key: &str, state: NodeState) -> NodeRecord {
        let features = vec![features::ROOMS.to_owned(), setting_feature("key", key)];
        NodeRecord { id, features, state: state.into(), ..NodeRecord::default() }
    }

    #[test]
    fn of_running_nodes_that_differ_only_the_minority_stops_and_a_joining_one_stops_none() {
        let stopping = |nodes: &[NodeRecord]| -> Vec<u64> {
            nodes.iter().filter(|own| lost_conflict(own, nodes.iter()).is_some()).map(|own| own.id).collect()
        };
        let up = |id, key| node(id, key, NodeState::Up);
        assert_eq!(stopping(&[up(1, "b"), up(2, "b"), up(3, "a")]), [3]);
        assert_eq!(stopping(&[up(1, "b"), up(2, "a")]), [1]);
        let joining = [up(1, "b"), node(2, "a", NodeState::Joining)];
        assert!(lost_conflict(&joining[0], joining.iter()).is_none());
        assert!(conflict(&joining[1], joining.iter()).is_some());
        assert!(conflict(&joining[1], [&NodeRecord::default()].into_iter()).is_none());
    }
}
