//! Decides which work a node is fit (healthy enough) for. The rule depends only on the [`NodeTable`], so all
//! nodes and tools agree. See `docs/design/009-fitness.md` for the rationale.
//!
//! A node reports every fault it observes, and [`NodeTable::is_at_fault`] decides whether the node itself is
//! to blame. If that persists, the node marks the fault as its own and becomes unfit. The other methods read
//! these marks.
//!
//! Invariants: a fault shared by more than half of the nodes is never attributed to a running node; at least
//! one gate is always fit for clients, and gates never all leave the load balancer for being blocked; an
//! owner list never loses all its candidates.

use std::collections::{BTreeMap, BTreeSet};

use dunlin_ids::NodeId;

use super::{FaultKind, NodeFault, NodeRecord, NodeRole, NodeState, NodeTable};

/// Node health queries.
impl NodeTable {
    /// The faults that a node reports.
    #[must_use]
    pub fn faults(&self, id: NodeId) -> &[NodeFault] {
        self.report(id).map_or(&[], |report| &report.faults)
    }

    /// Why a node is unfit; `None` if it has no fault of its own.
    #[must_use]
    pub fn unfit_reason(&self, id: NodeId) -> Option<String> {
        let reasons: Vec<&str> = self.own_faults(id).map(|fault| &*fault.reason).collect();
        if reasons.is_empty() { None } else { Some(reasons.join("; ")) }
    }

    /// Whether a node should be in the load balancer, and a rollout can proceed past it. Unfit gates stay in
    /// the load balancer as long as no gate is fit.
    #[must_use]
    pub fn is_fit_for_clients(&self, id: NodeId) -> bool {
        self.is_fit(id) || (self.get(id).is_some_and(is_gate) && self.fit_gates().next().is_none())
    }

    /// Whether a node should stay in the load balancer even though all its shards are unresponsive. A gate
    /// only leaves once the table shows that it is blocked and that some fit gate isn't. If all gates block,
    /// the last to report sees all the others' reports and stays.
    #[must_use]
    pub fn stays_ready_if_blocked(&self, id: NodeId) -> bool {
        let is_blocked = |id| self.report(id).is_some_and(|report| report.is_blocked);
        self.get(id).is_some_and(is_gate) && (!is_blocked(id) || self.fit_gates().all(is_blocked))
    }

    /// Whether a node should host a service's rooms. Unfit nodes only get rooms if no node is fit.
    #[must_use]
    pub fn is_fit_for(&self, id: NodeId, service: &str) -> bool {
        self.get(id).is_some_and(|node| node.takes(service))
            && !self.faults(id).iter().any(|fault| fault.affects(service))
    }

    /// Whether a running node must move a service's rooms to nodes that are fit to host them.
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
        if fit.is_empty() { all } else { fit }
    }

    /// Whether a node is to blame for a fault it reports, meaning that the cluster works better without it.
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

    /// Whether the other end of one of a node's missing links reports missing links too, which shows that it
    /// didn't simply die. A node that wouldn't report that link counts as well.
    #[must_use]
    pub fn has_link_witness(&self, id: NodeId) -> bool {
        let Some(own) = self.report(id) else { return false };
        self.iter().any(|other| {
            let is_unreached = own.unreached.contains(&other.id);
            let is_other_end = is_unreached || own.not_reached_by.contains(&other.id);
            // Only nodes with services expect incoming links.
            let would_report = !(is_unreached && other.services.is_empty());
            let has_reported =
                self.faults(other.node_id()).iter().any(|fault| fault.kind() == FaultKind::Links);
            is_other_end && (has_reported || !would_report)
        })
    }

    /// The room version that a node must be able to read to join, for the given service. This is the newest
    /// version in use, once all running nodes can read it. Until then a rollout is in progress, and must be
    /// able to restart old nodes or roll back.
    #[must_use]
    pub fn required_room_version(&self, service: &str) -> u32 {
        let hosts = || self.up().filter(|node| node.has(service));
        let versions = || hosts().map(|node| self.report(node.node_id())?.room_version(service));
        let read_by_all = versions().map(|version| version.map_or(1, |version| version.reads)).min();
        let in_use = versions().filter_map(|version| version?.writes).max();
        in_use.unwrap_or(1).min(read_by_all.unwrap_or(1))
    }

    /// Repeatedly excludes the node with the most missing links until the rest have none missing. Returns the
    /// excluded nodes and the number of nodes considered.
    fn excluded_by_links(&self) -> (BTreeSet<NodeId>, usize) {
        let takes_part = |node: &&NodeRecord| matches!(node.state(), NodeState::Joining | NodeState::Up);
        let nodes: BTreeMap<u64, &NodeRecord> =
            self.iter().filter(takes_part).map(|node| (node.id, node)).collect();

        // Each link points from the dialing node to the dialed one.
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

        // Break ties by picking a node known to be the cause, or else the one whose exclusion is least
        // disruptive.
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
