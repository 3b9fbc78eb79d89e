//! The rebalancing loop: it waits for any rollout to finish, compares counts, and starts moves.
//!
//! Invariants: rounds start at least [`INTERVAL`] apart. Nothing moves in a pool if any count is missing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState, NodeTable, features};
use futures_util::future::join_all;
use tokio::sync::oneshot;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout, timeout_at};

use super::Balance;
use super::pool::{Decision, Pool};
use super::relief::{self, Strain};
use super::state::{Kind, State};
use super::{LOAD, Load, counts, load, strain};
use crate::cluster::mesh::own;
use crate::cluster::mesh::{Mesh, is_gate};
use crate::edge::ShardMessage;

/// Time between rounds, long enough for one round's clients to reconnect before the next count.
const INTERVAL: Duration = Duration::from_secs(2);
/// A rollout counts as finished once the node table has been stable for this long. A full node sheds rooms
/// without waiting for that.
const QUIET_TIME: Duration = Duration::from_secs(30);
/// How long an operator's request stays in effect.
const REQUEST_TIME: Duration = Duration::from_secs(120);
/// Timeout for a shard's reply. A blocked shard is skipped.
const SHARD_TIME: Duration = Duration::from_millis(250);

/// Identifies a pool by its kind of load and its nodes, sorted by ID.
type PoolKey = (Kind, Vec<NodeId>);

struct Rebalancer {
    /// Each node as seen in the last round, with its state and whether it was healthy.
    nodes: Vec<(NodeId, NodeState, bool)>,
    /// When those nodes will have been stable for long enough.
    quiet_at: Instant,
    requested_until: Instant,
    pools: BTreeMap<PoolKey, Pool>,
}

pub(super) async fn run(balance: Arc<Balance>) {
    let now = Instant::now();
    let mut rebalancer =
        Rebalancer { nodes: Vec::new(), quiet_at: now, requested_until: now, pools: BTreeMap::new() };
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;

        let nodes = balance.mesh.nodes();
        let is_requested = balance.is_requested.load(Ordering::Relaxed);
        rebalancer.handle_nodes(Instant::now(), &nodes, is_requested);
        let is_full = strain(&balance.mesh).is_some_and(Strain::is_full);
        let states = match rebalancer.obstacle(Instant::now(), &nodes, balance.is_on, is_full) {
            Some(state) => counts(&balance.mesh).into_keys().map(|kind| (kind, state)).collect(),
            None => rebalancer.even_out(&balance, &nodes).await,
        };
        for (kind, count) in counts(&balance.mesh) {
            let Some(&state) = states.get(&kind) else { continue };
            let before = balance.states.lock().insert(kind, state);
            state.report(before, kind, count);
        }
        balance.is_requested.fetch_and(!is_requested, Ordering::Relaxed);
    }
}

impl Rebalancer {
    /// Resets the pools after a node change or an operator's request, which make past results meaningless.
    fn handle_nodes(&mut self, now: Instant, nodes: &NodeTable, is_requested: bool) {
        let entry =
            |node: &NodeRecord| (node.node_id(), node.state(), nodes.unfit_reason(node.node_id()).is_none());
        let entries: Vec<_> = nodes.iter().map(entry).collect();
        if entries != self.nodes {
            self.nodes = entries;
            self.quiet_at = now + QUIET_TIME;
            self.requested_until = now;
            self.pools.clear();
        }
        if is_requested {
            self.quiet_at = now;
            self.requested_until = now + REQUEST_TIME;
            self.pools.clear();
        }
    }

    /// Returns the reason, if any, why nothing may move in the whole cluster.
    fn obstacle(&self, now: Instant, nodes: &NodeTable, is_on: bool, is_full: bool) -> Option<State> {
        // A node that has been unhealthy since startup stays `Joining`, possibly for days.
        let is_changing = |&(_, state, is_fit): &(NodeId, NodeState, bool)| {
            state != NodeState::Up && (state != NodeState::Joining || is_fit)
        };
        // An older node's sessions may be unable to follow a room, or its pushes to follow a session.
        let is_earlier =
            |node: &NodeRecord| (is_gate(node) || !node.services.is_empty()) && !node.can(features::BALANCE);
        if !is_on && now >= self.requested_until {
            Some(State::Off)
        } else if (now < self.quiet_at && !is_full) || self.nodes.iter().any(is_changing) {
            Some(State::Rollout)
        } else {
            nodes.iter().any(is_earlier).then_some(State::Mixed)
        }
    }

    async fn even_out(&mut self, balance: &Balance, nodes: &NodeTable) -> BTreeMap<Kind, State> {
        let mesh = &balance.mesh;
        let pools = pools_of(mesh, nodes);
        self.pools.retain(|key, _| pools.contains_key(key));
        let asked: BTreeSet<NodeId> = pools.keys().flat_map(|(_, members)| members).copied().collect();
        let loads = join_all(asked.iter().map(|node| balance.load_of(*node))).await;
        let loads: BTreeMap<_, _> =
            asked.into_iter().zip(loads).filter_map(|(node, load)| Some((node, load?))).collect();
        let mut states = BTreeMap::new();
        for (key, services) in pools {
            let kind = key.0;
            let counts = counts_in(&key, &services, mesh.id(), nodes, &loads);
            let pool = self.pools.entry(key).or_default();
            let decision = match counts {
                _ if kind != Kind::Rooms && Instant::now() < self.quiet_at => Err(State::Rollout),
                Ok(counts) if kind == Kind::Rooms => {
                    Ok(relief::decide(pool, mesh.id(), &counts, |node| loads.get(&node)?.strain))
                }
                Ok(counts) => Ok(pool.decide(mesh.id(), &counts)),
                Err(state) => Err(state),
            };
            let state = match decision {
                Err(state) => state,
                Ok(Decision::Even) => State::Even,
                Ok(Decision::Stalled) => State::Stalled,
                Ok(Decision::Shed(receivers)) => {
                    let count = match kind {
                        Kind::Sessions => shed_sessions(mesh, receivers.len()).await,
                        Kind::Rooms | Kind::Category(_) => balance.shed_rooms(&services, receivers).await,
                    };
                    pool.handle_attempts(count);
                    let moves = metrics::counter!("dunlin_balance_moves_total", "kind" => kind.name());
                    moves.increment(count.try_into().unwrap_or_default());
                    if count == 0 { State::Immovable } else { State::Moving }
                }
            };
            states.entry(kind).and_modify(|other| *other = state.max(*other)).or_insert(state);
        }
        states
    }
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

/// Returns each pool member's count, or the reason why nothing can move in the pool.
fn counts_in(
    (kind, members): &PoolKey,
    services: &[String],
    own: NodeId,
    nodes: &NodeTable,
    loads: &BTreeMap<NodeId, Load>,
) -> Result<Vec<(NodeId, usize)>, State> {
    let own_load = loads.get(&own).filter(|_| members.contains(&own)).ok_or(State::Unfit)?;
    let version = |node: NodeId| nodes.get(node).and_then(|node| node.labels.get("version"));
    let count_of = |&node: &NodeId| {
        let load = loads.get(&node).ok_or(State::Unreachable)?;
        let len = |count: &u32| usize::try_from(*count).ok();
        let count = match kind {
            Kind::Sessions => len(&load.sessions).filter(|_| load.resumes == own_load.resumes),
            Kind::Rooms | Kind::Category(_) => services.iter().map(|name| len(load.rooms.get(name)?)).sum(),
        };
        count.filter(|_| version(node) == version(own)).map(|count| (node, count)).ok_or(State::Mixed)
    };
    members.iter().map(count_of).collect()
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

    /// Moves one random room of `services` to each receiver. Returns how many rooms were picked.
    async fn shed_rooms(&self, services: &[String], receivers: Vec<NodeId>) -> usize {
        let services = services.iter().filter_map(|service| self.mesh.router.parts().rooms.get(service));
        let mut rooms: Vec<_> = services.flat_map(|service| service.movable()).collect();
        // Hash table order varies between runs, and simulations must be reproducible.
        rooms.sort_unstable_by_key(|room| room.token);
        fastrand::shuffle(&mut rooms);
        let moves: Vec<_> = rooms.into_iter().zip(receivers).collect();
        let count = moves.len();
        // Moves that have started continue after the timeout.
        timeout(INTERVAL, self.rooms.move_rooms_to(moves)).await.ok();
        count
    }
}

/// Asks up to `count` clients to resume their sessions on other gates. Returns how many were asked.
async fn shed_sessions(mesh: &Mesh, count: usize) -> usize {
    let mut inboxes = mesh.app.upgrade().map(|app| app.inboxes.to_vec()).unwrap_or_default();
    fastrand::shuffle(&mut inboxes);
    let mut asked = 0;
    while let Some(inbox) = inboxes.pop().filter(|_| asked < count) {
        let (sender, answer) = oneshot::channel();
        inbox.send(ShardMessage::Shed((count - asked).div_ceil(inboxes.len() + 1), sender));
        asked += timeout(SHARD_TIME, answer).await.ok().and_then(Result::ok).unwrap_or_default();
    }
    asked
}
