//! [`Survey`]: this node's pools, and the loads that their members have reported in one round.

use std::collections::{BTreeMap, BTreeSet};

use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState, NodeTable};
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};

use super::relief::{Member, Strain, Usage};
use super::state::{Kind, State};
use super::surge::{Host, Round};
use super::{Balance, LOAD, Load, load};
use crate::cluster::mesh::{Mesh, is_gate, own};

/// Identifies a pool by its kind of load and its nodes, sorted by ID.
pub(super) type PoolKey = (Kind, Vec<NodeId>);

pub(super) struct Survey<'a> {
    own: NodeId,
    nodes: &'a NodeTable,
    /// Each pool's services.
    pub(super) pools: BTreeMap<PoolKey, Vec<String>>,
    /// The nodes that still run some of the pools' room services, but are stopping.
    stopping: BTreeSet<NodeId>,
    /// Lacks the nodes that didn't respond.
    loads: BTreeMap<NodeId, Load>,
}

impl<'a> Survey<'a> {
    /// Asks the members of the pools whose kind `is_wanted`.
    pub(super) async fn take(
        balance: &Balance,
        nodes: &'a NodeTable,
        is_wanted: impl Fn(Kind) -> bool,
    ) -> Self {
        let own = balance.mesh.id();
        let mut pools = pools_of(&balance.mesh, nodes);
        pools.retain(|(kind, _), _| is_wanted(*kind));

        let members = pools.keys().flat_map(|(_, members)| members.iter().copied().chain([own]));
        let is_stopping_host = |node: &&NodeRecord| {
            node.state() == NodeState::Draining && room_services(&pools).any(|service| node.has(service))
        };
        let stopping: BTreeSet<_> = nodes.iter().filter(is_stopping_host).map(NodeRecord::node_id).collect();

        let asked: BTreeSet<NodeId> = members.chain(stopping.iter().copied()).collect();
        let loads = join_all(asked.iter().map(|node| balance.load_of(*node))).await;
        let loads = asked.into_iter().zip(loads).filter_map(|(node, load)| Some((node, load?))).collect();
        Self { own, nodes, pools, stopping, loads }
    }

    pub(super) fn strain(&self, node: NodeId) -> Option<Strain> {
        self.loads.get(&node)?.strain
    }

    /// Returns each pool member's count, or the reason why the pool can't even them out.
    pub(super) fn counts(&self, key: &PoolKey) -> Result<Vec<(NodeId, usize)>, State> {
        let (_, members) = key;
        if !members.contains(&self.own) {
            return Err(State::Unfit);
        }
        members.iter().map(|&node| Ok((node, self.count(key, node)?))).collect()
    }

    /// Returns the pool's members that can relieve each other. This node is among them even while it is
    /// still joining, so that it reserves its capacity in time.
    pub(super) fn relief_members(&self, key: &PoolKey) -> Vec<Member> {
        let (_, members) = key;
        let member = |node: NodeId| {
            let Load { strain, usage, held_up, .. } = self.loads.get(&node)?;
            let usage = (*usage)?;
            // This node keeps trying although it is stuck, but only once it is fit.
            let is_stuck = if node == self.own { !members.contains(&node) } else { usage.is_stuck };

            let mut rooms = self.count(key, node).ok()?;
            if *strain == Some(Strain::HeldUp) {
                let counts = self.pools.get(key)?.iter().filter_map(|service| held_up.get(service));
                rooms = counts.map(|count| *count as usize).sum();
            }
            Some(Member { node, rooms, strain: (*strain)?, usage: Usage { is_stuck, ..usage } })
        };

        let nodes: BTreeSet<_> = members.iter().copied().chain([self.own]).collect();
        nodes.into_iter().filter_map(member).collect()
    }

    /// Returns the hosts of all pools of rooms, whatever their versions.
    pub(super) fn surge_round(&self) -> Round {
        let pools = self.pools.keys().filter(|(kind, _)| *kind == Kind::Rooms);
        let members = pools.flat_map(|(_, members)| members).chain(&self.stopping);
        let nodes: BTreeSet<_> = members.copied().chain([self.own]).collect();

        let host = |node: NodeId| {
            let load = self.loads.get(&node);
            let counts = room_services(&self.pools).filter_map(|service| load?.rooms.get(service));
            Host {
                node,
                rooms: counts.map(|count| usize::try_from(*count).unwrap_or_default()).sum(),
                space: load.and_then(|load| load.space),
                is_stopping: self.stopping.contains(&node),
            }
        };
        let mut hosts: Vec<_> = nodes.into_iter().map(host).collect();
        hosts.retain(|host| !host.is_stopping || host.rooms > 0);

        Round {
            own: self.own,
            is_joining: self.nodes.get(self.own).is_none_or(|node| node.state() == NodeState::Joining),
            are_versions_mixed: hosts.iter().any(|host| self.version(host.node) != self.version(self.own)),
            hosts,
        }
    }

    fn version(&self, node: NodeId) -> Option<&String> {
        self.nodes.get(node)?.labels.get("version")
    }

    /// Returns a member's count, or the reason why it can't be compared with this node's.
    fn count(&self, key: &PoolKey, node: NodeId) -> Result<usize, State> {
        let own_load = self.loads.get(&self.own).ok_or(State::Unfit)?;
        let load = self.loads.get(&node).ok_or(State::Unreachable)?;

        let len = |count: &u32| usize::try_from(*count).ok();
        let count = match key.0 {
            Kind::Sessions if load.resumes != own_load.resumes => None,
            Kind::Sessions => len(&load.sessions),
            Kind::Rooms | Kind::Category(_) => {
                self.pools.get(key).into_iter().flatten().map(|service| len(load.rooms.get(service)?)).sum()
            }
        };

        match count {
            Some(count) if self.version(node) == self.version(self.own) => Ok(count),
            _ => Err(State::Mixed),
        }
    }
}

impl Balance {
    async fn load_of(&self, node: NodeId) -> Option<Load> {
        if node == self.mesh.id() {
            return Some(self.compared_load());
        }

        let deadline = Instant::now() + self.mesh.waits.progress;
        let peer = timeout_at(deadline, self.mesh.links.connect(node)).await.ok()??;
        serde_json::from_slice(own::ask(&peer, LOAD, Vec::new(), deadline).await?.body()).ok()
    }
}

fn room_services(pools: &BTreeMap<PoolKey, Vec<String>>) -> impl Iterator<Item = &String> {
    pools.iter().filter(|((kind, _), _)| *kind == Kind::Rooms).flat_map(|(_, services)| services)
}

/// Returns this node's pools and their services. Services with the same healthy hosts share a pool.
fn pools_of(mesh: &Mesh, nodes: &NodeTable) -> BTreeMap<PoolKey, Vec<String>> {
    let members = |is_member: &dyn Fn(&NodeRecord) -> bool| {
        nodes.iter().filter(|node| is_member(node)).map(NodeRecord::node_id).collect()
    };
    let mut pools = BTreeMap::<PoolKey, Vec<String>>::new();
    if is_gate(&mesh.record) {
        let is_fit =
            |node: &NodeRecord| node.state() == NodeState::Up && nodes.unfit_reason(node.node_id()).is_none();
        pools.insert((Kind::Sessions, members(&|node| is_gate(node) && is_fit(node))), Vec::new());
    }
    for service in load(mesh).rooms.into_keys() {
        let hosts = members(&|node| nodes.is_fit_for(node.node_id(), &service));
        pools.entry((Kind::of(mesh, &service), hosts)).or_default().push(service);
    }
    pools
}
