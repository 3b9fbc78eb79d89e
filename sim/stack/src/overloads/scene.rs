//! Runs one overload cell. Each node has its own machine, so that it can be starved and killed.

use std::sync::Arc;
use std::time::Duration;

use dunlin::ClusterConfig;
use dunlin_links::MemoryNetwork;
use dunlin_registry::LogRegistry;

use super::cells::{Change, Matches, Overload, Strain};
use super::crowd;
use super::game::{self, MatchCount, Player, StartTime};
use crate::balancer::{Balancer, Loss, Uplink};
use crate::grid::{Sabotage, Violation};
use crate::log::Log;
use crate::machine::{LAG_MAX, Machine, STEP};
use crate::node::SimulatedNode;
use crate::plan::Role;
use crate::store::Store;
use crate::{system, trace};

const NODES: [&str; 6] = ["old-1", "old-2", "old-3", "new-1", "new-2", "new-3"];
const CLUSTER_SIZE: usize = 3;
/// Two for each match.
const PLAYER_COUNT: usize = 12;

/// How long a starved node runs between two pauses.
const SLICE: Duration = Duration::from_millis(100);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Long enough to replace a crashed node, load its rooms and save them again.
const FAILOVER_TIME: Duration = Duration::from_secs(25);
/// Long enough for a new player to connect, and to read its status once.
const REJECTION_TIME: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(90);
/// How often a real node samples its utilization.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// Describes the first violation.
pub(super) type Verdict = Result<(), String>;

/// Runs a cell on this thread, which must be a worker's.
pub(crate) fn run(cell: Overload, sabotage: Option<Sabotage>) -> Vec<Violation> {
    trace::begin(None);
    let mut scene = Scene::new(cell, sabotage);
    let verdict = match cell.strain {
        Strain::Crowd { capacity } => crowd::play(&mut scene, capacity),
        _ => scene.play(),
    };

    let mut trace = trace::end();
    let summary = trace.error.take().or(verdict.err());
    Vec::from_iter(summary.map(|summary| Violation { summary, history: trace.lines().join("\n") + "\n" }))
}

pub(super) struct Scene {
    pub(super) cell: Overload,
    sabotage: Option<Sabotage>,
    pub(super) now: Duration,
    sampled_at: Duration,
    /// The cell's strain, while it lasts.
    strain: Option<Strain>,
    nodes: Vec<SimulatedNode>,
    /// One for each node.
    match_counts: Vec<MatchCount>,
    /// Runs the clients and the store.
    outside: Machine,
    network: MemoryNetwork,
    log: Log,
    store: Store,
    balancer: Balancer,
    start_time: StartTime,
    pub(super) players: Vec<Player>,
}

impl Scene {
    fn new(cell: Overload, sabotage: Option<Sabotage>) -> Self {
        let network = MemoryNetwork::new();
        let role = |name| Role { name, is_gate: true, is_backend: true, generation: 0 };
        let outside = Machine::new(Duration::ZERO);
        let store = {
            let _outside = outside.handle().enter();
            Store::new(Duration::ZERO)
        };

        Self {
            cell,
            sabotage,
            now: Duration::ZERO,
            sampled_at: Duration::ZERO,
            strain: None,
            nodes: NODES.map(|name| SimulatedNode::new(role(name), network.addr_of(name))).into(),
            match_counts: NODES.map(|_| MatchCount::default()).into(),
            outside,
            network,
            log: Log::default(),
            store,
            balancer: Balancer::default(),
            start_time: StartTime::default(),
            players: Vec::new(),
        }
    }

    fn play(&mut self) -> Verdict {
        for index in 0..CLUSTER_SIZE {
            self.start_node(index)?;
        }
        self.players = (0..PLAYER_COUNT).map(|user| self.start_player(user)).collect();
        self.wait_for_moves("the first moves")?;
        // Each cell begins at a different moment between two saves, and shortly before the first renewals.
        self.run_for(Duration::from_millis(fastrand::u64(6_000..14_000)));

        self.set_strain(Some(self.cell.strain));
        self.change_nodes()?;
        if matches!(self.cell.strain, Strain::CpuFull | Strain::MemoryFull) {
            self.check_matches_while_full()?;
            self.check_newcomer_while_full()?;
        }
        self.set_strain(None);

        self.wait_for_moves("moves after the overload")?;
        // A player reads its notices before each move.
        self.wait_for_moves("further moves")?;
        self.players.iter().try_for_each(|player| self.check_player(player))
    }

    pub(super) fn change_nodes(&mut self) -> Verdict {
        match self.cell.change {
            Change::StartFirst => {
                for old in 0..CLUSTER_SIZE {
                    self.start_node(CLUSTER_SIZE + old)?;
                    self.stop_node(old)?;
                }
            }
            Change::StopFirst => {
                for old in 0..CLUSTER_SIZE {
                    self.stop_node(old)?;
                    self.start_node(CLUSTER_SIZE + old)?;
                }
            }
            Change::Crash => self.crash_node(0),
            Change::TwoCrashes => {
                let loss = Loss { stall: Duration::ZERO, offline: 2 * FAILOVER_TIME, is_half_open: false };
                for player in self.players.iter().step_by(2) {
                    let _outside = self.outside.handle().enter();
                    player.uplink.lose(loss);
                }
                self.crash_node(0);
                self.crash_node(1);
            }
            Change::Replacement => {
                self.crash_node(0);
                self.start_node(CLUSTER_SIZE)?;
            }
            Change::Nothing => {}
        }
        Ok(())
    }

    fn check_matches_while_full(&mut self) -> Verdict {
        if self.cell.strain == Strain::CpuFull || self.cell.matches == Matches::Memory {
            return self.wait_for_moves("moves on full nodes");
        }

        let since = Some(self.now);
        let is_informed = |player: &Player| {
            let experience = player.experience.lock();
            experience.is_waiting || experience.played_at > since
        };
        self.wait_for("each player to move or to be notified", |scene| {
            scene.players.iter().all(is_informed)
        })?;
        if !self.players.iter().any(|player| player.experience.lock().is_waiting) {
            return Err("all matches were loaded, although no node has memory".to_owned());
        }
        Ok(())
    }

    /// Adds a player with a new match.
    fn check_newcomer_while_full(&mut self) -> Verdict {
        let newcomer = self.start_player(PLAYER_COUNT);
        self.run_for(REJECTION_TIME);
        if !newcomer.experience.lock().is_waiting {
            return Err("a newcomer was not notified at once that all nodes are full".to_owned());
        }
        if self.nodes.iter_mut().any(|node| !node.is_down() && !node.is_ready(self.now)) {
            return Err("a full node is not ready".to_owned());
        }

        self.players.push(newcomer);
        Ok(())
    }

    pub(super) fn check_player(&self, Player { user, experience, .. }: &Player) -> Verdict {
        let experience = experience.lock();
        let fault = if experience.losses > experience.notices {
            "lost an acknowledged move without a notice"
        } else if self.cell.is_lossless() && experience.losses > 0 {
            "lost an acknowledged move in a deployment"
        } else if self.cell.is_lossless() && experience.sessions.len() > 1 {
            "got a new session in a deployment"
        } else {
            return Ok(());
        };
        Err(format!("user {user} {fault}: {experience:?}"))
    }

    fn set_strain(&mut self, strain: Option<Strain>) {
        trace::note(format!("STRAIN is now {strain:?}"));
        self.strain = strain;
        *self.start_time.0.lock() = match strain {
            Some(Strain::SlowRooms(time) | Strain::Starved(time)) => time,
            _ => Duration::ZERO,
        };
        self.apply_utilization();
    }

    fn apply_utilization(&mut self) {
        // Nodes with a crowd estimate their utilization from samples.
        if matches!(self.cell.strain, Strain::Crowd { .. }) {
            return;
        }

        let cpu = if self.strain == Some(Strain::CpuFull) { 1.2 } else { 0.0 };
        let memory = if self.strain == Some(Strain::MemoryFull) { 0.92 } else { 0.0 };
        for node in &mut self.nodes {
            node.with_serving(self.now, |node| node.simulate_utilization(cpu, memory));
        }
    }

    /// Tells each node what its matches need, as its own measurements would.
    fn sample_ticks(&mut self, capacity: usize) {
        let elapsed = self.now - self.sampled_at;
        if elapsed < SAMPLE_INTERVAL {
            return;
        }

        self.sampled_at = self.now;
        let measured_share = if self.sabotage == Some(Sabotage::TicksUnderestimated) { 0.5 } else { 1.0 };
        for (node, count) in self.nodes.iter_mut().zip(&self.match_counts) {
            let needed = measured_share * count.get() as f64 / capacity as f64;
            node.with_serving(self.now, |node| node.simulate_ticks(elapsed, needed));
        }
    }

    pub(super) fn match_counts(&self) -> Vec<usize> {
        self.match_counts.iter().map(MatchCount::get).collect()
    }

    pub(super) fn start_player(&self, user: usize) -> Player {
        let _outside = self.outside.handle().enter();
        let uplink = Uplink::new(Some(user), self.balancer.clone());
        let player = Player { user, uplink, experience: Arc::default() };
        tokio::spawn(player.clone().play());
        player
    }

    pub(super) fn start_node(&mut self, index: usize) -> Verdict {
        trace::note(format!("START of {}", NODES[index]));
        let config = ClusterConfig::new(NODES[index], &self.nodes[index].addr).network(self.network.clone());
        let app = || {
            let config = config.registry(LogRegistry::new(self.log.of(index)));
            let app = game::app(self.start_time.clone(), self.match_counts[index].clone()).cluster(config);
            match self.cell.matches {
                Matches::Memory => app,
                Matches::Saved => app.room_store(self.store.of(index)),
            }
        };
        self.nodes[index].start(self.now, app, &self.balancer);
        self.wait_for("a new node to be ready", |scene| scene.nodes[index].is_ready(scene.now))?;
        self.apply_utilization();
        Ok(())
    }

    fn stop_node(&mut self, index: usize) -> Verdict {
        trace::note(format!("STOP of {}", NODES[index]));
        self.nodes[index].stop(Duration::ZERO);
        self.wait_for("a node to stop", |scene| scene.nodes[index].is_down())
    }

    fn crash_node(&mut self, index: usize) {
        trace::note(format!("CRASH of {}", NODES[index]));
        self.nodes[index].kill(self.now, Duration::ZERO);
        self.run_for(FAILOVER_TIME);
    }

    pub(super) fn wait_for_moves(&mut self, what: &str) -> Verdict {
        let since = Some(self.now);
        self.wait_for(what, |scene| {
            scene.players.iter().all(|player| player.experience.lock().played_at > since)
        })
    }

    fn wait_for(&mut self, what: &str, is_done: impl Fn(&mut Self) -> bool) -> Verdict {
        let deadline = self.now + PATIENCE;
        while !is_done(self) {
            if self.now >= deadline {
                return Err(format!("timed out waiting for {what}"));
            }
            self.run_for(CHECK_INTERVAL);
        }
        Ok(())
    }

    pub(super) fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            if let Some(Strain::Starved(pause)) = self.strain {
                for node in self.nodes.iter_mut().filter(|node| node.paused_until + SLICE <= self.now) {
                    node.paused_until = self.now + pause.mul_f64(fastrand::f64());
                }
            }
            if let Strain::Crowd { capacity } = self.cell.strain {
                self.sample_ticks(capacity);
            }
            self.step();
        }
    }

    fn step(&mut self) {
        let mut running = self.nodes.iter_mut().filter_map(|node| node.running(self.now));
        let has_input = self.outside.is_woken() || running.any(|machine| machine.is_woken());
        self.now += if has_input { STEP } else { LAG_MAX };
        system::set_time(self.now);

        self.outside.step_if_due(self.now, "clients");
        for (node, name) in self.nodes.iter_mut().zip(NODES) {
            if let Some(machine) = node.running(self.now) {
                machine.step_if_due(self.now, name);
            }
            node.reap(self.now);
        }
        trace::enter(self.now, "world");
    }
}
