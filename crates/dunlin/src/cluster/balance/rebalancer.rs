//! The rebalancing loop: it relieves overloaded nodes, waits for any rollout to finish, and evens out counts.
//!
//! Invariants: rounds start at least [`INTERVAL`] apart. Only an overload moves anything in a pool if any
//! count is missing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState, NodeTable};
use tokio::sync::oneshot;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use super::pool::{Decision, Pool};
use super::relief::{self, Progress, Strain, Transfer};
use super::state::{Kind, State};
use super::surge::Surge;
use super::survey::{PoolKey, Survey};
use super::{Balance, counts, strain};
use crate::cluster::mesh::Mesh;
use crate::edge::ShardMessage;
use crate::room::Reserve;

/// Time between rounds, long enough for one round's clients to reconnect before the next count.
const INTERVAL: Duration = Duration::from_secs(2);
/// A rollout counts as finished once the node table has been stable for this long. A full node sheds rooms
/// without waiting for that.
const QUIET_TIME: Duration = Duration::from_secs(30);
/// How long an operator's request stays in effect.
const REQUEST_TIME: Duration = Duration::from_secs(120);
/// Timeout for a shard's reply. A blocked shard is skipped.
const SHARD_TIME: Duration = Duration::from_millis(250);

/// The planned moves in one pool.
struct Plan<'a> {
    services: &'a [String],
    transfers: Vec<Transfer>,
}

struct Rebalancer {
    /// Each node as seen in the last round, with its state and whether it was healthy.
    nodes: Vec<(NodeId, NodeState, bool)>,
    /// When those nodes will have been stable for long enough.
    quiet_at: Instant,
    requested_until: Instant,
    pools: BTreeMap<PoolKey, Pool>,
    progress: Progress,
    has_reserve: bool,
    surge: Surge,
    has_quota: bool,
}

pub(super) async fn run(balance: Arc<Balance>) {
    let mut rebalancer = Rebalancer::new(Instant::now());
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;

        let nodes = balance.mesh.nodes();
        let is_requested = balance.is_requested.load(Ordering::Relaxed);
        rebalancer.handle_nodes(Instant::now(), &nodes, is_requested);
        let states = rebalancer.run_round(&balance, &nodes).await;

        balance.is_stuck.store(rebalancer.progress.is_stuck(), Ordering::Relaxed);
        for (kind, count) in counts(&balance.mesh) {
            let Some(&state) = states.get(&kind) else { continue };
            let before = balance.states.lock().insert(kind, state);
            state.report(before, kind, count);
        }
        balance.is_requested.fetch_and(!is_requested, Ordering::Relaxed);
    }
}

impl Rebalancer {
    fn new(now: Instant) -> Self {
        Self {
            nodes: Vec::new(),
            quiet_at: now,
            requested_until: now,
            pools: BTreeMap::new(),
            progress: Progress::default(),
            has_reserve: false,
            surge: Surge::new(),
            has_quota: false,
        }
    }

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
            self.progress.handle_new_nodes();
        }
        if is_requested {
            self.quiet_at = now;
            self.requested_until = now + REQUEST_TIME;
            self.pools.clear();
            self.surge.handle_request();
        }
    }

    async fn run_round(&mut self, balance: &Balance, nodes: &NodeTable) -> BTreeMap<Kind, State> {
        let is_full = strain(&balance.mesh).is_some_and(Strain::is_full);
        let obstacle = self.obstacle(Instant::now(), nodes, balance.is_on, is_full);

        // A node that may not shed anything yet must still reserve its capacity for those that will.
        let is_wanted = |kind| obstacle.is_none() || (kind == Kind::Rooms && balance.plans_relief);
        let survey = Survey::take(balance, nodes, is_wanted).await;
        let plans = plans_of(&survey);
        // This comes first, because new rooms wait for a joining node's first reserve.
        self.limit_new_rooms(balance, &survey);
        self.reserve(balance, &plans);
        let relief = self.relieve(balance, &plans, obstacle.is_none()).await;

        match obstacle {
            Some(state) => counts(&balance.mesh).into_keys().map(|kind| (kind, state)).collect(),
            None => self.even_out(balance, &survey, relief).await,
        }
    }

    /// Returns the reason, if any, why nothing may move in the whole cluster.
    fn obstacle(&self, now: Instant, nodes: &NodeTable, is_on: bool, is_full: bool) -> Option<State> {
        // A node that has been unhealthy since startup stays `Joining`, possibly for days.
        let is_changing = |&(_, state, is_fit): &(NodeId, NodeState, bool)| {
            state != NodeState::Up && (state != NodeState::Joining || is_fit)
        };
        // A Go nano backend's pushes can't follow a session.
        let is_go_backend = |node: &NodeRecord| node.is_bridged() && !node.services.is_empty();
        if !is_on && now >= self.requested_until {
            Some(State::Off)
        } else if (now < self.quiet_at && !is_full) || self.nodes.iter().any(is_changing) {
            Some(State::Rollout)
        } else if nodes.iter().any(is_go_backend) {
            Some(State::Mixed)
        } else {
            None
        }
    }

    /// Keeps space for the rooms of the nodes that a deployment is about to stop.
    fn limit_new_rooms(&mut self, balance: &Balance, survey: &Survey<'_>) {
        let quota = self.surge.handle_round(Instant::now(), &survey.surge_round());
        balance.is_extra.store(self.surge.is_extra(), Ordering::Relaxed);
        balance.usual_size.store(self.surge.usual_size(), Ordering::Relaxed);
        balance.monitor().set_quota(quota);

        let had_quota = std::mem::replace(&mut self.has_quota, quota.is_some());
        if quota.is_some() && !had_quota {
            let hint = "if a node was added for good, this ends by itself, or with `dunlin balance`";
            tracing::info!(hint, "limiting new rooms to those that fit after a deployment");
        }
    }

    /// Keeps capacity free for the rooms that overloaded nodes will send here.
    fn reserve(&mut self, balance: &Balance, plans: &[Plan<'_>]) {
        let reserve = relief::reserve(balance.mesh.id(), plans.iter().flat_map(|plan| &plan.transfers));
        balance.monitor().set_reserve(reserve);

        let had_reserve = std::mem::replace(&mut self.has_reserve, reserve != Reserve::None);
        if let Reserve::Kept { share, .. } = reserve
            && !had_reserve
        {
            let share = format!("{share:.2}");
            tracing::info!(%share, "reserving capacity for the rooms of an overloaded node");
        }
    }

    /// Makes this node's planned moves. Returns the state of its rooms if those take up the round.
    async fn relieve(&mut self, balance: &Balance, plans: &[Plan<'_>], may_move: bool) -> Option<State> {
        if self.progress.take_pause() {
            return Some(State::Moving);
        }

        let mut planned = 0;
        let mut picked = 0;
        let moved_before = balance.rooms.moved_count();
        for Plan { services, transfers } in plans {
            let outgoing = transfers.iter().filter(|transfer| transfer.from == balance.mesh.id());
            let receivers: Vec<_> = outgoing.map(|transfer| transfer.to).collect();
            planned += receivers.len();
            if may_move && !receivers.is_empty() {
                picked += balance.shed(Kind::Rooms, services, receivers).await;
            }
        }
        self.progress.handle_round(planned, balance.rooms.moved_count() - moved_before);

        match (planned, picked) {
            (0, _) => None,
            (_, 0) => Some(State::Immovable),
            _ if self.progress.is_stuck() => Some(State::Stalled),
            _ => Some(State::Moving),
        }
    }

    /// Evens out the counts in each pool. `relief` is the state of the rooms if they are being relieved.
    async fn even_out(
        &mut self,
        balance: &Balance,
        survey: &Survey<'_>,
        relief: Option<State>,
    ) -> BTreeMap<Kind, State> {
        self.pools.retain(|key, _| survey.pools.contains_key(key));

        let mut states = BTreeMap::new();
        for (key, services) in &survey.pools {
            let kind = key.0;
            let state = match relief {
                Some(state) if kind == Kind::Rooms => state,
                _ if kind != Kind::Rooms && Instant::now() < self.quiet_at => State::Rollout,
                _ => self.even_out_pool(balance, survey, key, services).await,
            };
            states.entry(kind).and_modify(|other| *other = state.max(*other)).or_insert(state);
        }
        states
    }

    async fn even_out_pool(
        &mut self,
        balance: &Balance,
        survey: &Survey<'_>,
        key: &PoolKey,
        services: &[String],
    ) -> State {
        let own = balance.mesh.id();
        let kind = key.0;
        if kind == Kind::Rooms && survey.strain(own) == Some(Strain::HeldUp) {
            return State::SlowRoom;
        }

        let counts = match survey.counts(key) {
            Ok(counts) => counts,
            Err(state) => return state,
        };

        let pool = self.pools.entry(key.clone()).or_default();
        let decision = match kind {
            Kind::Rooms => relief::decide(pool, own, &counts, |node| survey.strain(node)),
            Kind::Sessions | Kind::Category(_) => pool.decide(own, &counts),
        };

        let needs_relief =
            kind == Kind::Rooms && balance.plans_relief && survey.strain(own) == Some(Strain::Overloaded);
        match decision {
            Decision::Even if needs_relief => State::Overloaded,
            Decision::Even => State::Even,
            Decision::Stalled => State::Stalled,
            Decision::Shed(receivers) => {
                let count = balance.shed(kind, services, receivers).await;
                pool.handle_attempts(count);
                if count == 0 { State::Immovable } else { State::Moving }
            }
        }
    }
}

/// Plans the relief in each pool of rooms. A node that reports no usage is in none of the plans.
fn plans_of<'a>(survey: &'a Survey<'_>) -> Vec<Plan<'a>> {
    let pools = survey.pools.iter().filter(|((kind, _), _)| *kind == Kind::Rooms);
    pools
        .map(|(key, services)| Plan { services, transfers: relief::plan(&survey.relief_members(key)) })
        .collect()
}

impl Balance {
    /// Sheds one session or room for each receiver. Returns how many moves it started.
    async fn shed(&self, kind: Kind, services: &[String], receivers: Vec<NodeId>) -> usize {
        let count = match kind {
            Kind::Sessions => shed_sessions(&self.mesh, receivers.len()).await,
            Kind::Rooms | Kind::Category(_) => self.shed_rooms(kind, services, receivers).await,
        };

        let moves = metrics::counter!("dunlin_balance_moves_total", "kind" => kind.name());
        moves.increment(count.try_into().unwrap_or_default());
        count
    }

    /// Moves one random room of `services` to each receiver. Returns how many rooms were picked.
    async fn shed_rooms(&self, kind: Kind, services: &[String], receivers: Vec<NodeId>) -> usize {
        let local = &self.mesh.router.parts().rooms;
        let is_held_up = kind == Kind::Rooms && strain(&self.mesh) == Some(Strain::HeldUp);
        let mut rooms = Vec::new();
        for service in services.iter().filter_map(|service| local.get(service)) {
            rooms.extend(if is_held_up { local.held_up_rooms(&*service) } else { service.movable() });
        }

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
    while let Some(inbox) = inboxes.pop()
        && asked < count
    {
        let (sender, response) = oneshot::channel();
        inbox.send(ShardMessage::Shed((count - asked).div_ceil(inboxes.len() + 1), sender));
        asked += timeout(SHARD_TIME, response).await.ok().and_then(Result::ok).unwrap_or_default();
    }
    asked
}
