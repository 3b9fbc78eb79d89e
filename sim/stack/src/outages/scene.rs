//! Runs one outage cell. Each node has its own machine, so that it can freeze and die.

mod deaths;
mod matches;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dunlin::ClusterConfig;
use dunlin_links::MemoryNetwork;
use dunlin_registry::{LogRegistry, MemoryRegistry};
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};

use super::cells::{Fault, NODES, Outage, STOPPING, Scope, VICTIM, Variant};
use super::duel;
use super::history::Caller;
use super::invariants::{DETECTION, check};
use super::traffic::{CALL_INTERVAL, MEMORY, SAVED, Traffic};
use crate::balancer::Balancer;
use crate::grid::{Sabotage, Violation};
use crate::log::{Barrier, Log};
use crate::machine::{LAG_MAX, Machine, STEP};
use crate::node::SimulatedNode;
use crate::plain::{Cast, ROLL_CALL_TIME};
use crate::plan::Role;
use crate::store::{Obstacle, Store};
use crate::{system, trace};

const HEALTH_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Long enough for a stop to end, and for an unfit node to recover.
const PATIENCE: Duration = Duration::from_secs(30);

/// Runs a cell on this thread, which must be a worker's. The last violation carries the whole trace.
pub(crate) fn run(cell: Outage, seed: u64, sabotage: Option<Sabotage>) -> Vec<Violation> {
    trace::begin(None);
    let mut scene = Scene::start(cell, seed, sabotage);
    let mut found = Vec::new();
    if cell.variant == Variant::Matches {
        found.extend(scene.play_matches().err());
    } else if let Err(error) = scene.populate() {
        found.push(error);
    } else {
        scene.visit_at = scene.now;
        let traveling = scene.outside.handle().spawn(scene.plain.clone().keep_traveling());
        if cell.death_count() > 0 {
            scene.play_with_deaths();
        } else {
            scene.play();
        }
        traveling.abort();
        found.extend(scene.recover().err());
        found.extend(check(&cell, &scene.traffic.history.lock(), &scene.rooms));
        found.extend(scene.check_plain_clients());
    }

    let mut trace = trace::end();
    found.extend(trace.error.take());
    let mut violations: Vec<_> =
        found.into_iter().map(|summary| Violation { summary, history: String::new() }).collect();
    if let Some(last) = violations.last_mut() {
        last.history = trace.lines().join("\n") + "\n";
    }
    violations
}

struct Scene {
    cell: Outage,
    now: Duration,
    nodes: Vec<SimulatedNode>,
    /// Runs the clients, the registry and the store.
    outside: Machine,
    network: MemoryNetwork,
    registry: MemoryRegistry,
    log: Log,
    store: Store,
    traffic: Traffic,
    plain: Arc<Cast>,
    removals: Arc<AtomicU64>,
    rooms: Vec<String>,
    /// When the next newcomers arrive.
    visit_at: Duration,
}

impl Scene {
    fn start(cell: Outage, seed: u64, sabotage: Option<Sabotage>) -> Self {
        let now = Duration::ZERO;
        let removals = Arc::<AtomicU64>::default();
        metrics::set_global_recorder(Removals(removals.clone())).expect("a process runs one cell");
        let network = MemoryNetwork::new();
        let log = Log::default();
        let outside = Machine::new(now);
        let (registry, store) = {
            let _outside = outside.handle().enter();
            (MemoryRegistry::new(), Store::new(Duration::ZERO))
        };

        let traffic = Traffic { balancer: Balancer::default(), history: Arc::default(), sabotage };
        let role = |name| Role { name, is_gate: true, is_backend: true, generation: 0 };
        let nodes = NODES.map(|name| SimulatedNode::new(role(name), network.addr_of(name))).into();
        let rooms = Vec::new();
        let visit_at = Duration::MAX;
        let mut scene = Self {
            cell,
            now,
            nodes,
            outside,
            network,
            registry,
            log,
            store,
            traffic,
            plain: Cast::new(cell.plain_setup(seed)),
            removals,
            rooms,
            visit_at,
        };

        for node in 0..cell.node_count {
            scene.start_node(node);
        }
        scene
    }

    fn start_node(&mut self, index: usize) {
        let Self { cell, now, nodes, network, registry, log, store, traffic, plain, .. } = self;
        let name = NODES[index];
        let node = &mut nodes[index];
        let mut config = ClusterConfig::new(name, &node.addr).network(network.clone());
        if traffic.sabotage == Some(Sabotage::RemovalDelayed) {
            config.timing.comeback *= 3;
        }

        let app = || {
            let config = if cell.has_log {
                config.registry(LogRegistry::new(log.of(index)))
            } else {
                config.registry(network.registry_of(name, registry.clone()))
            };
            let app = traffic.app(index).room_store(store.of(index)).cluster(config);
            if cell.variant == Variant::Matches {
                duel::add_to(app, index, traffic.sabotage)
            } else {
                plain.add_to(app, true)
            }
        };
        node.start(*now, app, &traffic.balancer);
    }

    /// Gives each node a room of each service, with one member on that node and one on the next.
    fn populate(&mut self) -> Result<(), String> {
        self.wait_for("the nodes to start", Self::is_ready)?;
        // A node that has only just reached the registry may not remove others yet.
        self.run_to(self.now + DETECTION);

        let node_count = self.cell.node_count;
        let mut members = Vec::new();
        for service in [MEMORY, SAVED] {
            // A stopping node gets more rooms, so that the victim is likely to own one of their keys.
            let count_min = if self.cell.stops(STOPPING) { 8 } else { 0 };
            let mut hosts = Vec::new();
            while hosts.len() < count_min || (0..node_count).any(|node| !hosts.contains(&node)) {
                assert!(hosts.len() < 100, "a node gets no rooms");
                let room = format!("{service}-{}", hosts.len());
                self.visit(hosts.len() % node_count, vec![room.clone()])?;
                let host = self.traffic.history.lock().runs.last().expect("the visit succeeded").host;
                if !hosts.contains(&host) {
                    self.traffic.history.lock().local_members.push((members.len(), host));
                    members.extend([host, (host + 1) % node_count].map(|gate| (gate, room.clone())));
                }
                hosts.push(host);
                self.rooms.push(room);
            }
        }

        self.traffic.history.lock().member_count = members.len();
        for (member, (gate, room)) in members.into_iter().enumerate() {
            trace::note(format!("Member({member}) enters {room} through {}", NODES[gate]));
            self.outside.handle().spawn(self.traffic.clone().stay(member, gate, room));
        }

        let gates = NODES.into();
        self.outside.handle().spawn(self.plain.clone().run_behind(self.traffic.balancer.clone(), gates));

        // Each cell's fault begins at a different moment between two lease renewals.
        self.run_to(self.now + Duration::from_millis(fastrand::u64(1_300..3_000)));
        self.wait_for("the members to enter", |scene| scene.serves_members(Duration::ZERO))
    }

    fn play(&mut self) {
        let cell = self.cell;
        let began = self.now;
        self.traffic.history.lock().fault_at = began;
        for (index, node) in self.nodes.iter_mut().enumerate() {
            let time = cell.time_of(index);
            match cell.fault {
                _ if time.is_zero() || matches!(cell.scope, Scope::Links | Scope::Registry) => {}
                Fault::Freeze if self.traffic.sabotage != Some(Sabotage::FreezeKills) => {
                    node.paused_until = began + time;
                }
                Fault::Freeze | Fault::Kill => node.kill(began, time),
                Fault::Shutdown => node.stop(time),
                Fault::Reset | Fault::Refusal => self.store.obstruct(Some(index), Obstacle::Down, time),
                Fault::Silence | Fault::Disk => self.store.obstruct(Some(index), Obstacle::Hung, time),
            }
        }
        self.update_network(Duration::ZERO);

        if cell.variant == Variant::RefusedFirst {
            for other in NODES {
                self.network.refuse(NODES[VICTIM], other);
            }
            self.run_to(began + 5 * HEALTH_CHECK_INTERVAL);
            self.update_network(Duration::ZERO);
        }
        if cell.stops(STOPPING) {
            self.run_to(began + 2 * HEALTH_CHECK_INTERVAL);
            trace::note(format!("STOP of {}", NODES[STOPPING]));
            self.nodes[STOPPING].stop(Duration::ZERO);
        }

        for elapsed in [cell.time_of(VICTIM), cell.time] {
            self.run_to(began + elapsed);
            self.update_network(elapsed);
        }
    }

    fn update_network(&self, elapsed: Duration) {
        let Self { cell, network, .. } = self;
        let mut barriers = Vec::new();
        network.heal();
        let hit = || NODES.into_iter().enumerate().filter(|(node, _)| elapsed < cell.time_of(*node));
        trace::note(format!("FAULT now affects {:?}", hit().map(|(_, name)| name).collect::<Vec<_>>()));

        for (node, name) in hit() {
            for other in NODES.into_iter().filter(|other| cell.cuts_links() && *other != name) {
                if cell.fault != Fault::Silence {
                    network.reset(name, other);
                }
                if cell.fault == Fault::Refusal {
                    network.refuse(name, other);
                } else {
                    network.cut(name, other);
                }
            }

            let (barrier, way) = match cell.fault {
                Fault::Freeze | Fault::Kill | Fault::Shutdown => continue,
                Fault::Reset | Fault::Refusal => (Barrier::Rejected, MemoryNetwork::REGISTRY_CONNECTION),
                Fault::Silence => (Barrier::Stalled, MemoryNetwork::REGISTRY_CONNECTION),
                Fault::Disk => (Barrier::WritesStalled, MemoryNetwork::REGISTRY_WRITES),
            };
            if cell.loses_registry(node) {
                barriers.push((node, barrier));
                network.cut(name, way);
            }
        }
        self.log.set_barriers(barriers.into_iter().collect());
    }

    /// Checks that every remaining node serves every room again.
    fn recover(&mut self) -> Result<(), String> {
        // A lease can still expire after a short fault, and a long one has later effects.
        self.run_to(self.now + self.cell.time.clamp(DETECTION / 2, DETECTION));
        self.wait_for("each node to be ready or stopped after the fault", Self::is_ready)?;
        let since = self.now;
        self.visit_at = Duration::MAX;
        self.wait_for("all members to be served after the fault", |scene| scene.serves_members(since))?;
        let gates: Vec<_> = (0..NODES.len()).filter(|node| !self.nodes[*node].is_down()).collect();
        gates.into_iter().try_for_each(|gate| self.visit(gate, self.rooms.clone()))
    }

    fn check_plain_clients(&mut self) -> Vec<String> {
        let deadline = self.now + PATIENCE;
        while !self.plain.is_complete() && self.now < deadline {
            self.plain.spawn_roll_call(&mut self.nodes, self.now);
            self.run_to(self.now + ROLL_CALL_TIME);
        }
        self.plain.violations().into_iter().map(|violation| violation.summary).collect()
    }

    fn is_ready(&self) -> bool {
        let ready = self.traffic.history.lock().ready();
        self.nodes.iter().zip(ready).all(|(node, is_ready)| is_ready || node.is_down())
    }

    fn serves_members(&self, since: Duration) -> bool {
        let history = self.traffic.history.lock();
        (0..history.member_count).all(|member| {
            history
                .responses(member)
                .pop()
                .is_some_and(|(call, run)| call.began >= since && !history.is_superseded(run))
        })
    }

    /// Waits for a newcomer that must get into all of these rooms.
    fn visit(&mut self, gate: usize, rooms: Vec<String>) -> Result<(), String> {
        let began = self.now;
        let caller = Caller::Newcomer { gate };
        let visit = self.outside.handle().spawn(self.traffic.clone().visit(gate, rooms));
        self.wait_for("a newcomer", |_| visit.is_finished())?;
        let history = self.traffic.history.lock();
        let mut calls = history.calls.iter().filter(|call| call.caller == caller && call.began > began);
        let error = calls.find_map(|call| call.result.as_ref().err());
        error.map_or(Ok(()), |error| Err(format!("{} failed a newcomer at rest: {error}", NODES[gate])))
    }

    fn wait_for(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) -> Result<(), String> {
        let deadline = self.now + PATIENCE;
        while !is_done(self) {
            if self.now >= deadline {
                return Err(format!("timed out waiting for {what}"));
            }
            self.run_to(self.now + HEALTH_CHECK_INTERVAL);
        }
        Ok(())
    }

    fn run_to(&mut self, end: Duration) {
        while self.now < end {
            let check_at = end.min(self.now + HEALTH_CHECK_INTERVAL);
            while self.now < check_at {
                self.step();
            }
            let ready = self.check_health();
            if self.now >= self.visit_at {
                self.visit_at += CALL_INTERVAL;
                for gate in (0..NODES.len()).filter(|gate| ready[*gate]) {
                    let room = self.rooms[fastrand::usize(..self.rooms.len())].clone();
                    self.outside.handle().spawn(self.traffic.clone().visit(gate, vec![room]));
                }
            }
        }
    }

    fn step(&mut self) {
        let before = self.now;
        let mut running = self.nodes.iter_mut().filter_map(|node| node.running(before));
        let has_input = self.outside.is_woken() || running.any(|machine| machine.is_woken());
        self.now += if has_input { STEP } else { LAG_MAX };
        let now = self.now;
        system::set_time(now);
        self.outside.step_if_due(now, "clients");
        for (index, node) in self.nodes.iter_mut().enumerate() {
            if let Some(machine) = node.running(now) {
                machine.step_if_due(now, NODES[index]);
            }
            node.reap(now);
            if self.removals.swap(0, Ordering::Relaxed) > 0 {
                self.traffic.history.lock().removers.push(index);
            }
        }
        trace::enter(now, "world");
    }

    fn check_health(&mut self) -> [bool; 3] {
        let is_forced = self.traffic.sabotage == Some(Sabotage::AlwaysReady);
        let ready: [bool; 3] = std::array::from_fn(|index| {
            let node = &mut self.nodes[index];
            let is_serving = node.running(self.now).is_some() && node.serving().is_some();
            if is_forced { is_serving } else { node.is_ready(self.now) }
        });
        let mut history = self.traffic.history.lock();
        if history.ready() != ready {
            trace::note(format!("READY {ready:?}"));
        }
        history.readiness.push((self.now, ready));
        ready
    }
}

/// Records only the metric for early removals.
struct Removals(Arc<AtomicU64>);

impl Recorder for Removals {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        if key.name() == "dunlin_nodes_removed_total" {
            Counter::from_arc(self.0.clone())
        } else {
            Counter::noop()
        }
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}
