//! Replicas of the occupied groups that other nodes own, so that a dead node's groups get a new owner. No
//! I/O.

use std::collections::HashMap;
use std::sync::Arc;

use dunlin::NodeId;
use serde::{Deserialize, Serialize};

/// Total size of names, in bytes, at which an update is split.
const UPDATE_LEN_MAX: usize = 64 << 10;

/// An update that an owner sends to all other nodes.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Update {
    node: u64,
    /// Whether to discard the node's previous updates, because a full copy follows.
    is_reset: bool,
    /// Group names, each with whether the group is occupied.
    groups: Vec<(String, bool)>,
}

impl Update {
    /// Splits changes into updates, which must be sent in order.
    pub(super) fn of(node: NodeId, is_reset: bool, changes: &[(Arc<str>, bool)]) -> Vec<Self> {
        let mut updates = Vec::new();
        let mut len = 0;
        let mut update = Self { node: node.0, is_reset, groups: Vec::new() };
        for (name, is_occupied) in changes {
            if len >= UPDATE_LEN_MAX {
                updates.push(std::mem::replace(&mut update, Self { node: node.0, ..Self::default() }));
                len = 0;
            }
            len += name.len();
            update.groups.push((name.to_string(), *is_occupied));
        }

        if is_reset || !changes.is_empty() {
            updates.push(update);
        }
        updates
    }
}

/// Maps occupied groups to their last owner.
#[derive(Debug, Default)]
pub(super) struct Backups(HashMap<String, NodeId>);

impl Backups {
    pub(super) fn handle(&mut self, Update { node, is_reset, groups }: Update) {
        let node = NodeId(node);
        if is_reset {
            self.take(node);
        }
        for (name, is_occupied) in groups {
            if is_occupied {
                self.0.insert(name, node);
            } else if self.0.get(&name) == Some(&node) {
                self.0.remove(&name);
            }
        }
    }

    /// Forgets a group that this node now owns.
    pub(super) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    /// Removes and returns a node's groups.
    pub(super) fn take(&mut self, node: NodeId) -> Vec<String> {
        self.0.extract_if(|_, decider| *decider == node).map(|(name, _)| name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(backups: &mut Backups, node: u64, is_reset: bool, changes: &[(&str, bool)]) -> usize {
        let changes: Vec<_> =
            changes.iter().map(|(name, is_occupied)| ((*name).into(), *is_occupied)).collect();
        Update::of(NodeId(node), is_reset, &changes).into_iter().map(|update| backups.handle(update)).count()
    }

    #[test]
    fn lost_node_leaves_the_groups_that_are_occupied_and_have_no_later_decider() {
        let mut backups = Backups::default();
        send(&mut backups, 1, false, &[("pond", true), ("lake", true), ("sea", true), ("lake", false)]);
        send(&mut backups, 2, false, &[("sea", true)]);
        send(&mut backups, 1, false, &[("sea", false)]);
        assert_eq!([backups.take(NodeId(1)), backups.take(NodeId(2))], [["pond"], ["sea"]]);
    }

    #[test]
    fn all_groups_of_a_node_replace_the_earlier_ones_also_in_several_updates() {
        let mut backups = Backups::default();
        assert_eq!(send(&mut backups, 1, false, &[]), 0);
        send(&mut backups, 1, false, &[("stale", true)]);
        assert_eq!(send(&mut backups, 1, true, &[(&"x".repeat(UPDATE_LEN_MAX), true), ("pond", true)]), 2);
        let groups = backups.take(NodeId(1));
        assert!(groups.len() == 2 && groups.contains(&"pond".to_owned()));
    }
}
