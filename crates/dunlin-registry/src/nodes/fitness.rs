//! The rule that says what a node is fit for. It is a function of the [`NodeTable`] alone, so all nodes and
//! tools reach the same result. `docs/design/009-fitness.md` has the reasons.
//!
//! A node reports each fault that it sees. [`NodeTable::is_at_fault`] decides whether the fault is the node's
//! own. If that lasts, the node marks the fault, and is unfit. The other methods read these marks.
//!
//! Invariants: a fault of more than half of the nodes is no running node's own; some gate is always fit for
//! clients, and not all gates leave the balancer for being blocked; a list of owners never loses all its
//! candidates.

use std::collections::{BTreeMap, BTreeSet};

use dunlin_ids::NodeId;

use super::{FaultKind, NodeFault, NodeRecord, NodeRole, NodeState, NodeTable};

/// What nodes are fit for.
impl NodeTable {
    /// The faults that a node reports; none for nodes of earlier versions.
    #[must_use]
    pub fn faults(&self, id: NodeId) -> &[NodeFault] {
        self.report(id).map_or(&[], |report| &report.faults)
    }

    /// Why a node is unfit; `None` if it has no fault of its own.
    #[must_use]
    pub fn unfit_reason(&self, id: NodeId) -> Option<String> {
        let reasons: Vec<&str> = self.own_faults(id).map(|fault| &*fault.reason).collect();
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    /// Whether a node should be in the balancer, and a rollout may continue after it. Unfit gates stay in
    /// the balancer while there is no fit one.
    #[must_use]
    pub fn is_fit_for_clients(&self, id: NodeId) -> bool {
        self.is_fit(id) || (self.get(id).is_some_and(is_gate) && self.fit_gates().next().is_none())
    }

    /// Whether a node should stay in the balancer although none of its shards answers. A gate leaves only
    /// when the table shows that it is blocked, and that a fit gate is not. So if all gates block, the last
    /// one to report it sees the reports of all others, and never leaves.
    #[must_use]
    pub fn stays_ready_if_blocked(&self, id: NodeId) -> bool {
        let is_blocked = |id| self.report(id).is_some_and(|report| report.is_blocked);
        self.get(id).is_some_and(is_gate) && (!is_blocked(id) || self.fit_gates().all(is_blocked))
    }

    /// Whether a node should get rooms of a service. The others get rooms only if no node is fit.
    #[must_use]
    pub fn is_fit_for(&self, id: NodeId, service: &str) -> bool {
        self.get(id).is_some_and(|node| node.takes(service))
            && !self.faults(id).iter().any(|fault| fault.affects(service))
    }

    /// Whether a running node has to move its rooms of a service to the nodes that are fit for them.
    #[must_use]
    pub fn must_hand_over(&self, id: NodeId, service: &str) -> bool {
        self.get(id).is_some_and(|node| node.takes(service))
            && self.own_faults(id).any(|fault| fault.affects(service))
            && self.iter().any(|node| self.is_fit_for(node.node_id(), service))
    }

    /// Whether a node is unfit because of its links.
    #[must_use]
    pub fn is_cut_off(&self, id: NodeId) -> bool {
        self.faults(id).iter().any(NodeFault::is_cut_off)
    }

    /// The running nodes among the candidates that are fit to own logins, rooms or keys.
    #[must_use]
    pub fn fit_owners(&self, is_candidate: impl Fn(&NodeRecord) -> bool) -> Vec<NodeId> {
        let all: Vec<NodeId> = self.up().filter(|node| is_candidate(node)).map(NodeRecord::node_id).collect();
        let fit: Vec<NodeId> = all.iter().copied().filter(|id| !self.is_cut_off(*id)).collect();
        // A node of an earlier version proposes all candidates, and would undo each other list at once.
        let is_earlier = |node: &NodeRecord| {
            let has_lists = [NodeRecord::DIRECTORY, NodeRecord::ROOMS, NodeRecord::KEYS];
            has_lists.iter().any(|feature| node.can(feature)) && !node.can(NodeRecord::FITNESS)
        };
        if fit.is_empty() || self.iter().any(is_earlier) { all } else { fit }
    }

    /// Whether a fault that a node reports is its own: the cluster works better without the node.
    #[must_use]
    pub fn is_at_fault(&self, id: NodeId, kind: FaultKind) -> bool {
        let fault_of = |id| self.faults(id).iter().find(|fault| fault.kind() == kind);
        let (Some(node), Some(fault)) = (self.get(id), fault_of(id)) else { return false };
        let is_joining = node.state() == NodeState::Joining;
        if kind == FaultKind::Links {
            let (excluded, count) = self.excluded_by_links();
            let running = self.up().filter(|node| excluded.contains(&node.node_id())).count();
            return excluded.contains(&id) && (is_joining || 2 * running <= count);
        }
        let uses = |node: &&NodeRecord| {
            kind == FaultKind::Registry || fault.services.iter().any(|service| node.has(service))
        };
        let users = || self.up().filter(uses);
        let failing = users().filter(|node| fault_of(node.node_id()).is_some()).count();
        if is_joining { failing < users().count() } else { fault.is_own || 2 * failing <= users().count() }
    }

    /// The version of a service's rooms that a node must read to join: the newest one in use, once all
    /// running nodes read it. Until then a rollout is under way, and must be able to restart old nodes or to
    /// go back.
    #[must_use]
    pub fn required_room_version(&self, service: &str) -> u32 {
        let hosts = || self.up().filter(|node| node.has(service));
        let versions = || hosts().map(|node| self.report(node.node_id())?.room_version(service));
        let read_by_all = versions().map(|version| version.map_or(1, |version| version.reads)).min();
        let in_use = versions().filter_map(|version| version?.writes).max();
        in_use.unwrap_or(1).min(read_by_all.unwrap_or(1))
    }

    /// Takes out the node with the most missing links until the others have all of theirs. Returns these
    /// nodes, and the number of all.
    fn excluded_by_links(&self) -> (BTreeSet<NodeId>, usize) {
        let takes_part = |node: &&NodeRecord| matches!(node.state(), NodeState::Joining | NodeState::Up);
        let nodes: BTreeMap<u64, &NodeRecord> =
            self.iter().filter(takes_part).map(|node| (node.id, node)).collect();
        // Each from the dialing node to the dialed one.
        let mut missing = BTreeSet::new();
        for (id, report) in nodes.keys().filter_map(|id| Some((*id, self.report(NodeId(*id))?))) {
            missing.extend(report.unreached.iter().map(|to| (id, *to)));
            missing.extend(report.not_reached_by.iter().map(|from| (*from, id)));
        }
        let mut partners: BTreeMap<u64, BTreeSet<u64>> = BTreeMap::new();
        let mut not_reached: BTreeMap<u64, usize> = BTreeMap::new();
        for (from, to) in missing {
            if from != to && nodes.contains_key(&from) && nodes.contains_key(&to) {
                partners.entry(from).or_default().insert(to);
                partners.entry(to).or_default().insert(from);
                *not_reached.entry(to).or_default() += 1;
            }
        }
        // Among nodes with equally many missing links: one that is known to be the cause, or else the one
        // whose exclusion changes least.
        let rank = |id: u64| {
            let node = nodes.get(&id)?;
            let is_joining = node.state() == NodeState::Joining;
            let is_out = !is_joining && self.is_cut_off(node.node_id());
            let has_wrong_address = self.report(node.node_id())?.has_wrong_address;
            Some((has_wrong_address, is_out, is_joining, node.services.is_empty(), not_reached.get(&id), id))
        };
        let mut excluded = BTreeSet::new();
        while let Some((&id, _)) = partners.iter().max_by_key(|(id, others)| (others.len(), rank(**id))) {
            excluded.insert(NodeId(id));
            partners.retain(|other, others| {
                others.remove(&id);
                *other != id && !others.is_empty()
            });
        }
        (excluded, nodes.len())
    }

    fn is_fit(&self, id: NodeId) -> bool {
        self.own_faults(id).next().is_none()
    }

    fn fit_gates(&self) -> impl Iterator<Item = NodeId> {
        self.up().filter(|node| is_gate(node)).map(NodeRecord::node_id).filter(|id| self.is_fit(*id))
    }

    fn own_faults(&self, id: NodeId) -> impl Iterator<Item = &NodeFault> {
        self.faults(id).iter().filter(|fault| fault.is_own)
    }

    fn up(&self) -> impl Iterator<Item = &NodeRecord> {
        self.iter().filter(|node| node.state() == NodeState::Up)
    }
}

fn is_gate(node: &NodeRecord) -> bool {
    node.roles().any(|role| role == NodeRole::Gate)
}

#[cfg(test)]
mod tests;
