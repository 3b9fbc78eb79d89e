//! The machines of a run, the network between them, and simulated time.
//!
//! Time advances in steps of a millisecond while a machine has input, and in longer ones otherwise. A message waits until its machine is stepped, which
//! is its latency.

use std::time::Duration;

use dunlin::{ClusterConfig, Node};
use dunlin_links::MemoryNetwork;
use dunlin_registry::{LogRegistry, MemoryRegistry};
use fastrand::Rng;

use crate::application::{Surroundings, app};
use crate::balancer::Balancer;
use crate::bug::Bug;
use crate::log::{Barrier, Log};
use crate::machine::{LAG_MAX, Machine, STEP};
use crate::node::SimulatedNode;
use crate::observation::Observation;
use crate::plan::{Fault, Plan};
use crate::store::{Obstacle, Store};
use crate::{monitoring, system, trace};

/// A part of the network that is interrupted for some time.
#[derive(Clone, Copy)]
enum Outage {
    /// Bytes from the first node do not reach the second one.
    OneWay(usize, usize),
    /// The connections between two nodes are reset at its end.
    Reset(usize, usize),
    Registry(usize),
    /// The node reaches the registry only through other nodes.
    RegistryConnection(usize),
    /// The node advertises a wrong address, and restarts at the end.
    Address(usize),
}

pub(crate) struct World<'a> {
    plan: &'a Plan,
    rng: Rng,
    pub(crate) now: Duration,
    pub(crate) nodes: Vec<SimulatedNode>,
    /// Runs the clients, the registry and the store.
    pub(crate) outside: Machine,
    pub(crate) balancer: Balancer,
    pub(crate) registry: MemoryRegistry,
    /// Takes the place of `registry` if the plan says so.
    log: Log,
    pub(crate) surroundings: Surroundings,
    pub(crate) network: MemoryNetwork,
    /// Outages with their ends.
    outages: Vec<(Duration, Outage)>,
    /// The time at which the last fault is over.
    calm_at: Duration,
}

impl<'a> World<'a> {
    pub(crate) fn new(plan: &'a Plan, rng: Rng) -> Self {
        let network = MemoryNetwork::new();
        let outside = Machine::new(Duration::ZERO);
        let nodes = plan.nodes.iter().map(|role| SimulatedNode::new(*role, network.addr_of(role.name)));
        let (registry, store) = {
            let _outside = outside.handle().enter();
            (MemoryRegistry::new(), Store::new(plan.store_latency))
        };

        Self {
            plan,
            rng,
            now: Duration::ZERO,
            nodes: nodes.collect(),
            outside,
            balancer: Balancer::default(),
            registry,
            log: Log::default(),
            surroundings: Surroundings::new(plan, store),
            network,
            outages: Vec::new(),
            calm_at: Duration::ZERO,
        }
    }

    /// Whether all faults are over, and the wanted nodes serve and no others run.
    pub(crate) fn is_calm(&self) -> bool {
        let is_as_wanted =
            |node: &SimulatedNode| if node.is_wanted { node.serving().is_some() } else { node.is_down() };
        self.now > self.calm_at && self.nodes.iter().all(is_as_wanted)
    }

    pub(crate) fn serving(&self) -> impl Iterator<Item = (&'static str, &Node)> {
        self.nodes.iter().filter_map(|node| Some((node.role.name, node.serving()?)))
    }

    /// Runs until `check` succeeds, for `time_max` at most.
    ///
    /// # Errors
    ///
    /// The last error of `check`, or the first broken promise.
    pub(crate) fn run_until(
        &mut self,
        time_max: Duration,
        mut check: impl FnMut(&Self) -> Result<(), String>,
    ) -> Result<(), String> {
        let deadline = self.now + time_max;
        loop {
            match check(self) {
                Ok(()) => return Ok(()),
                Err(error) if self.now >= deadline => return Err(format!("after {time_max:?}: {error}")),
                Err(_) => self.run_for(4 * LAG_MAX)?,
            }
        }
    }

    /// # Errors
    ///
    /// The first broken promise.
    pub(crate) fn run_for(&mut self, time: Duration) -> Result<(), String> {
        let end = self.now + time;
        while self.now < end {
            self.step();
        }
        trace::with(|trace| trace.error.clone()).flatten().map_or(Ok(()), Err)
    }

    fn step(&mut self) {
        let before = self.now;
        let mut running = self.nodes.iter_mut().filter_map(|node| node.running(before));
        let has_input = self.outside.is_woken() || running.any(|machine| machine.is_woken());
        self.now += if has_input { STEP } else { LAG_MAX };
        system::set_time(self.now);

        let now = self.now;
        let rng = &mut self.rng;
        let latency_ms = self.plan.latency_ms;
        let mut step = |name, machine: &mut Machine| {
            if machine.lag(now) >= LAG_MAX || (machine.is_woken() && rng.u32(..latency_ms) == 0) {
                trace::enter(now, name);
                machine.step(now);
            }
        };

        step("clients", &mut self.outside);
        for node in &mut self.nodes {
            let name = node.role.name;
            if let Some(machine) = node.running(now) {
                step(name, machine);
            }
            node.reap(now);
        }

        trace::enter(now, "world");
        self.start_nodes();
        if self.outages.iter().any(|(end, _)| *end <= now) {
            self.update_network();
        }

        if self.plan.trouble.is_some() && self.now.as_secs() != before.as_secs() {
            self.nodes.iter_mut().for_each(monitoring::scrape);
        }
    }

    fn start_nodes(&mut self) {
        for (index, node) in self.nodes.iter_mut().enumerate().filter(|(_, node)| node.is_due(self.now)) {
            let name = node.role.name;
            let mut config = ClusterConfig::new(name, &node.addr).network(self.network.clone());
            config.timing = self.plan.timing;
            if Bug::BreakEndsLink.is_planted() {
                config.timing.comeback /= 20;
            }
            if self.outages.iter().any(|(_, outage)| matches!(outage, Outage::Address(of) if *of == index)) {
                config.advertise = Some("wrong.memory:1".to_owned());
            }

            let app = || {
                let config = if self.plan.has_log {
                    config.registry(LogRegistry::new(self.log.of(index)))
                } else {
                    config.registry(self.network.registry_of(name, self.registry.clone()))
                };
                app(self.plan, index, &self.surroundings).cluster(config)
            };
            node.start(self.now, app, &self.balancer);
        }
    }

    /// Records a fault in the trace, and tells the checker what it permits.
    fn announce(&self, fault: Fault) {
        trace::note(format!("FAULT {fault:?}"));
        if self.plan.trouble.is_some() {
            trace::observe(Observation::Trouble);
        }
        if let Fault::Isolate(node, time) = fault {
            trace::observe(Observation::Isolated {
                node: self.plan.nodes[node].name,
                until: self.now + time,
            });
        }
    }

    pub(crate) fn apply(&mut self, fault: Fault) {
        self.announce(fault);
        let now = self.now;
        let store = &self.surroundings.store;
        let others = |node| (0..self.plan.nodes.len()).filter(move |other| *other != node);
        let both_ways = |one, other| [Outage::OneWay(one, other), Outage::OneWay(other, one)];
        let obstruct = |node, obstacle| {
            store.obstruct(node, obstacle, fault.time());
            Vec::new()
        };

        let mut time = fault.time();
        let outages = match fault {
            Fault::Stop(node, downtime) if Bug::StopCrashes.is_planted() => {
                return self.nodes[node].kill(now, downtime);
            }
            Fault::Stop(node, downtime) => return self.nodes[node].stop(downtime),
            Fault::Replace(_) => return self.start_next_generation(),
            Fault::Kill(node, downtime) => return self.nodes[node].kill(now, downtime),
            Fault::Pause(node, _) => {
                self.nodes[node].paused_until = now + time;
                time += STEP;
                // A process that continues may run its timers before it reads its sockets, or after that.
                let inputs =
                    others(node).map(|other| Outage::OneWay(other, node)).chain([Outage::Registry(node)]);
                if self.rng.bool() { inputs.collect() } else { Vec::new() }
            }
            Fault::Cut(one, other, _) => both_ways(one, other).to_vec(),
            Fault::OneWay(from, to, _) => vec![Outage::OneWay(from, to)],
            Fault::Reset(one, other, _) => {
                both_ways(one, other).into_iter().chain([Outage::Reset(one, other)]).collect()
            }
            Fault::Break(one, other, _) => {
                self.network.reset(self.plan.nodes[one].name, self.plan.nodes[other].name);
                both_ways(one, other).to_vec()
            }
            Fault::LateRegistry { node, outage, .. } => {
                self.outages.extend(others(node).map(|other| (now + outage, Outage::Registry(other))));
                vec![if Bug::RelayMissing.is_planted() {
                    Outage::Registry(node)
                } else {
                    Outage::RegistryConnection(node)
                }]
            }
            Fault::CutRegistry(node, _) => vec![Outage::Registry(node)],
            Fault::Isolate(node, _) => others(node)
                .flat_map(|other| both_ways(node, other))
                .chain([Outage::Registry(node)])
                .collect(),
            Fault::WrongAddress(node, _) => {
                self.nodes[node].stop(Duration::ZERO);
                vec![Outage::Address(node)]
            }
            Fault::StoreDown(_) => obstruct(None, Obstacle::Down),
            Fault::StoreAway(node, _) => obstruct(Some(node), Obstacle::Down),
            Fault::StoreSlow { node, delay, .. } => obstruct(Some(node), Obstacle::Slow(delay)),
            Fault::SlowChecks { .. } | Fault::SlowHandler { .. } | Fault::Burst(_) => {
                self.outside.handle().spawn(self.surroundings.load.lasting(fault));
                Vec::new()
            }
            Fault::LateSave(_) => return store.delay_next_save(time),
        };

        self.calm_at = self.calm_at.max(now + time);
        self.outages.extend(outages.into_iter().map(|outage| (now + time, outage)));
        self.update_network();
    }

    fn newest_generation(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_wanted).map(|node| node.role.generation).max().unwrap_or(0)
    }

    fn start_next_generation(&mut self) {
        let next = self.newest_generation() + 1;
        self.nodes.iter_mut().for_each(|node| node.is_wanted |= node.role.generation == next);
    }

    pub(crate) fn stop_earlier_generations(&mut self) {
        trace::note("FAULT the earlier nodes stop".to_owned());
        let newest = self.newest_generation();
        for node in self.nodes.iter_mut().filter(|node| node.role.generation < newest) {
            node.is_wanted = false;
            node.stop(Duration::ZERO);
        }
    }

    fn update_network(&mut self) {
        let name = |node: usize| self.plan.nodes[node].name;
        self.network.heal();
        for (end, outage) in &self.outages {
            match (*outage, *end <= self.now) {
                (Outage::OneWay(from, to), false) => self.network.cut_one_way(name(from), name(to)),
                (Outage::Registry(node), false) => self.network.cut(name(node), MemoryNetwork::REGISTRY),
                (Outage::RegistryConnection(node), false) => {
                    self.network.cut(name(node), MemoryNetwork::REGISTRY_CONNECTION);
                }
                (Outage::Reset(one, other), true) => self.network.reset(name(one), name(other)),
                (Outage::Address(node), true) => self.nodes[node].stop(Duration::ZERO),
                _ => {}
            }
        }

        self.outages.retain(|(end, _)| *end > self.now);
        let cut_off = |(_, outage): &(_, Outage)| match outage {
            Outage::Registry(node) | Outage::RegistryConnection(node) => Some((*node, Barrier::Lost)),
            _ => None,
        };
        self.log.set_barriers(self.outages.iter().filter_map(cut_off).collect());
    }
}
