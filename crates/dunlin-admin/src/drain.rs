//! What it costs to drain a node. Pure. The cluster page and `dunlin drain` share this rule.

use std::collections::BTreeSet;

use dunlin::{NodeRecord, NodeRole, NodeState, NodeTable};
use dunlin_channels::SERVICE_PREFIX;
use serde::Serialize;

/// What the caller knows about the registry's Raft group.
#[derive(Debug, Clone, Default)]
pub struct VoterGroup {
    /// The number of voters, whether they run or not, without learners. 0 if it is unknown.
    pub size: usize,
    /// The URLs of the members that can't vote: learners, and voters that are known to have failed.
    pub idle_urls: Vec<String>,
}

/// The consequences of a drain, in sentences for an operator.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DrainCost {
    /// Why the drain is rejected unless it is forced: it may lose a quorum that a later drain would keep.
    pub objection: Option<String>,
    /// What else happens to voters, clients, services and rooms.
    pub effects: Vec<String>,
}

impl DrainCost {
    /// Returns the cost of draining `node`. In `nodes`, mark those that have been asked to stop as draining.
    #[must_use]
    pub fn of(node: &NodeRecord, nodes: &NodeTable, voters: &VoterGroup) -> Self {
        let stays = |other: &&NodeRecord| {
            other.id != node.id && matches!(other.state(), NodeState::Joining | NodeState::Up)
        };
        Self::among(node, &nodes.iter().filter(stays).collect::<Vec<_>>(), voters)
    }

    /// Returns the cost of draining a server that isn't part of a cluster.
    pub(crate) fn of_single_server() -> Self {
        let effects = [
            "This is the only server, so all clients are disconnected until you start it again.",
            "All rooms stop. Only saved rooms continue after the start.",
        ];
        Self { objection: None, effects: effects.map(str::to_owned).into() }
    }

    fn among(node: &NodeRecord, staying: &[&NodeRecord], voters: &VoterGroup) -> Self {
        let mut cost = Self::default();
        if votes(node, voters) {
            cost.add_quorum(staying, voters);
        }

        let serving: Vec<&NodeRecord> =
            staying.iter().copied().filter(|other| other.state() == NodeState::Up).collect();
        if has_role(node, NodeRole::Gate) {
            let effect = if serving.iter().any(|other| has_role(other, NodeRole::Gate)) {
                "Its clients reconnect to other gates."
            } else {
                "No other gate is up, so all clients are disconnected until one starts."
            };
            cost.effects.push(effect.to_owned());
        }
        cost.add_services(node, &serving);
        cost
    }

    fn add_quorum(&mut self, staying: &[&NodeRecord], voters: &VoterGroup) {
        let size = voters.size;
        if size == 0 {
            self.objection = Some("No voter has responded, so the drain may lose the quorum.".to_owned());
            return;
        }

        // A restarted node briefly has two records.
        let names: BTreeSet<&str> =
            staying.iter().filter(|other| votes(other, voters)).map(|other| other.name.as_str()).collect();
        let left = names.len();
        let quorum = size / 2 + 1;
        if left < quorum {
            let loss = format!(
                "The drain loses the quorum: it leaves {left} of {size} voters, and the registry needs \
                 {quorum}. Until enough voters run, no node can join, and keys get no new owners."
            );
            // A group of one or two never has a voter to spare, so waiting wouldn't help.
            if size == quorum {
                self.effects.push(loss);
            } else {
                self.objection = Some(loss);
            }
        } else if left == quorum {
            self.effects
                .push(format!("It leaves {left} of {size} voters, so one more failure loses the quorum."));
        }
    }

    fn add_services(&mut self, node: &NodeRecord, serving: &[&NodeRecord]) {
        let mut lost = Vec::new();
        let mut moving = Vec::new();
        let mut ending = Vec::new();
        for service in &node.services {
            let name = match service.strip_prefix(SERVICE_PREFIX) {
                Some(namespace) => format!("{namespace} (channels)"),
                None if service.starts_with('$') => continue,
                None => service.clone(),
            };

            if !serving.iter().any(|other| other.has(service)) {
                lost.push(name);
            } else if let Some(rooms) = node.room_service(service) {
                let names = if rooms.may_move { &mut moving } else { &mut ending };
                names.push(name);
            }
        }

        for (names, effect) in [
            (lost, "No other node runs these services, so their calls fail and any rooms stop"),
            (ending, "Its rooms of these services can't move, so they end"),
            (moving, "Its rooms of these services move to other nodes that have space"),
        ] {
            if !names.is_empty() {
                self.effects.push(format!("{effect}: {}.", names.join(", ")));
            }
        }
    }
}

fn has_role(node: &NodeRecord, role: NodeRole) -> bool {
    node.roles().any(|own| own == role)
}

fn votes(node: &NodeRecord, voters: &VoterGroup) -> bool {
    has_role(node, NodeRole::Voter) && !node.urls.iter().any(|url| voters.idle_urls.contains(url))
}

#[cfg(test)]
mod tests {
    use dunlin_registry::nodes::RoomService;

    use super::*;

    fn node(name: &str, role: NodeRole) -> NodeRecord {
        NodeRecord {
            name: name.to_owned(),
            urls: vec![format!("http://{name}")],
            roles: vec![role.into()],
            state: NodeState::Up.into(),
            ..NodeRecord::default()
        }
    }

    /// Returns the cost of draining the voter `a`.
    fn cost_of_voter(size: usize, staying: &[&str], idle: &[&str]) -> DrainCost {
        let staying: Vec<_> = staying.iter().map(|name| node(name, NodeRole::Voter)).collect();
        let voters =
            VoterGroup { size, idle_urls: idle.iter().map(|name| format!("http://{name}")).collect() };
        DrainCost::among(&node("a", NodeRole::Voter), &staying.iter().collect::<Vec<_>>(), &voters)
    }

    #[test]
    fn a_drain_needs_force_unless_a_majority_is_known_to_remain() {
        let needs_force =
            |size, staying: &[&str], idle: &[&str]| cost_of_voter(size, staying, idle).objection.is_some();
        assert!(!needs_force(3, &["b", "c"], &[]));
        assert!(!needs_force(5, &["b", "c", "d"], &[]));
        assert!(!needs_force(3, &["b"], &["a"]), "a learner has no vote to lose");

        assert!(needs_force(3, &["b"], &[]));
        assert!(needs_force(3, &["b", "b"], &[]), "a restarted voter counts once");
        assert!(needs_force(3, &["b", "c"], &["c"]), "a failed voter doesn't count");
        assert!(needs_force(0, &["b", "c"], &[]), "the group is unknown");
    }

    #[test]
    fn a_group_that_never_has_a_spare_voter_drains_without_force_and_reports_the_cost() {
        for cost in [cost_of_voter(1, &[], &[]), cost_of_voter(2, &["b"], &[])] {
            assert_eq!(cost.objection, None);
            assert!(cost.effects[0].starts_with("The drain loses the quorum"), "{cost:?}");
        }
    }

    #[test]
    fn a_drain_that_takes_the_last_spare_voter_says_so() {
        let effects = cost_of_voter(3, &["b", "c"], &[]).effects;
        assert_eq!(effects, ["It leaves 2 of 3 voters, so one more failure loses the quorum."]);
        assert_eq!(cost_of_voter(5, &["b", "c", "d", "e"], &[]), DrainCost::default());
    }

    #[test]
    fn clients_and_rooms_are_promised_only_to_nodes_that_can_take_them() {
        let gate = |name: &str| {
            let rooms = |service: &str, may_move| RoomService {
                name: service.to_owned(),
                may_move,
                ..RoomService::default()
            };
            NodeRecord {
                services: ["Maze", "Table", "$api"].map(str::to_owned).into(),
                rooms: vec![rooms("Maze", false), rooms("Table", true)],
                ..node(name, NodeRole::Gate)
            }
        };
        let effects =
            |other: &NodeRecord| DrainCost::among(&gate("a"), &[other], &VoterGroup::default()).effects;

        let mut other = gate("b");
        let expected = [
            "Its clients reconnect to other gates.",
            "Its rooms of these services can't move, so they end: Maze.",
            "Its rooms of these services move to other nodes that have space: Table.",
        ];
        assert_eq!(effects(&other), expected);

        other.set_state(NodeState::Joining);
        let expected = [
            "No other gate is up, so all clients are disconnected until one starts.",
            "No other node runs these services, so their calls fail and any rooms stop: Maze, Table.",
        ];
        assert_eq!(effects(&other), expected);
    }
}
