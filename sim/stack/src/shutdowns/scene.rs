//! Runs one shutdown cell. Each node has its own machine, so that it can be slowed down.

use std::sync::Arc;
use std::time::Duration;

use dunlin::ClusterConfig;
use dunlin_links::MemoryNetwork;
use dunlin_registry::MemoryRegistry;

use super::cells::{Backlog, Order, Shutdown};
use super::game::{self, STOP_TIMEOUT, User};
use crate::balancer::{Balancer, Uplink};
use crate::grid::Violation;
use crate::machine::{LAG_MAX, Machine, STEP};
use crate::node::SimulatedNode;
use crate::plan::Role;
use crate::{system, trace};

const NODES: [&str; 4] = ["old-1", "old-2", "new-1", "new-2"];
const CLUSTER_SIZE: usize = 2;
/// Enough that a subscribed backlog stays within each session's limit.
const USER_COUNT: usize = 45;

/// While a node stops, all nodes handle their input only this often.
const SLOW_STEP: Duration = Duration::from_millis(200);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(60);

/// Describes the first violation.
type Verdict = Result<(), String>;

/// Runs a cell on this thread, which must be a worker's.
pub(crate) fn run(cell: Shutdown) -> Vec<Violation> {
    trace::begin(None);
    let mut scene = Scene::new(cell);
    let verdict = scene.play();

    let mut trace = trace::end();
    let summary = trace.error.take().or(verdict.err());
    Vec::from_iter(summary.map(|summary| Violation { summary, history: trace.lines().join("\n") + "\n" }))
}

struct Scene {
    cell: Shutdown,
    now: Duration,
    is_slow: bool,
    nodes: Vec<SimulatedNode>,
    /// Runs the clients.
    outside: Machine,
    network: MemoryNetwork,
    registry: MemoryRegistry,
    balancer: Balancer,
    users: Vec<User>,
}

impl Scene {
    fn new(cell: Shutdown) -> Self {
        let network = MemoryNetwork::new();
        let role = |name| Role { name, is_gate: true, is_backend: true, generation: 0 };
        let outside = Machine::new(Duration::ZERO);
        let registry = {
            let _outside = outside.handle().enter();
            MemoryRegistry::new()
        };

        Self {
            cell,
            now: Duration::ZERO,
            is_slow: false,
            nodes: NODES.map(|name| SimulatedNode::new(role(name), network.addr_of(name))).into(),
            outside,
            network,
            registry,
            balancer: Balancer::default(),
            users: Vec::new(),
        }
    }

    fn play(&mut self) -> Verdict {
        for index in 0..CLUSTER_SIZE {
            self.start_node(index)?;
        }
        self.open_backlog()?;
        self.users = (0..USER_COUNT).map(|number| self.start_user(number)).collect();
        self.wait_for_moves()?;
        let room_count = self.room_count();

        for old in 0..CLUSTER_SIZE {
            self.replace_node(old)?;
            self.wait_for_moves()?;
        }

        self.users.iter().try_for_each(|user| self.check_user(user))?;
        self.check_losses(room_count)
    }

    fn replace_node(&mut self, old: usize) -> Verdict {
        let new = CLUSTER_SIZE + old;
        if self.cell.order == Order::StopFirst {
            self.stop_node(old)?;
            return self.start_node(new);
        }

        self.start_node(new)?;
        let other_old = 1;
        let before = self.rooms_on(other_old);
        self.stop_node(old)?;
        // The two old nodes don't have exactly the same number of rooms.
        let after = self.rooms_on(other_old);
        if after > before + before / 10 {
            return Err(format!("{} rooms moved to the other old node", after - before));
        }
        Ok(())
    }

    fn check_user(&self, User { number, experience, .. }: &User) -> Verdict {
        let experience = experience.lock();
        let fault = if experience.sessions.len() > 1 {
            "got a new session"
        } else if experience.resets > 0 && self.cell.backlog != Backlog::Subscribed {
            "lost a channel that it had subscribed to"
        } else {
            return Ok(());
        };
        Err(format!("user {number} {fault}: {experience:?}"))
    }

    /// Compares the log with the rooms that are missing, or that their subscribers have opened again.
    fn check_losses(&mut self, room_count: usize) -> Verdict {
        let resets: usize = self.users.iter().map(|user| user.experience.lock().resets).sum();
        let lost = room_count - self.room_count() + resets;
        let lines = trace::with(|trace| trace.lines()).unwrap_or_default();
        let logged = lines.iter().filter(|line| line.contains("lost a room")).count();
        if logged != lost {
            return Err(format!("{lost} rooms were lost, but the log names {logged}"));
        }

        match (self.cell.backlog, lost) {
            (Backlog::Small, 1..) => Err(format!("{lost} rooms were lost, although there was time")),
            (Backlog::Abandoned | Backlog::Subscribed, 0) => {
                Err("the backlog is too small for this cell".into())
            }
            _ => Ok(()),
        }
    }

    fn open_backlog(&mut self) -> Verdict {
        let count = self.cell.backlog.channel_count();
        let filling = self.nodes[0].with_serving(self.now, |node| {
            tokio::spawn(game::fill(node.extract().expect("the application has channels"), count))
        });
        let filling = filling.expect("the node is ready");
        self.wait_for("the backlog to open", PATIENCE, |_| filling.is_finished())
    }

    fn start_user(&self, number: usize) -> User {
        let share = match self.cell.backlog {
            Backlog::Subscribed => self.cell.backlog.channel_count() / USER_COUNT,
            Backlog::Small | Backlog::Abandoned => 0,
        };

        let _outside = self.outside.handle().enter();
        let uplink = Uplink::new(Some(number), self.balancer.clone());
        let user = User { number, uplink, experience: Arc::default() };
        tokio::spawn(user.clone().play(number * share..(number + 1) * share));
        user
    }

    fn start_node(&mut self, index: usize) -> Verdict {
        let name = NODES[index];
        trace::note(format!("START of {name}"));
        let config = ClusterConfig::new(name, &self.nodes[index].addr).network(self.network.clone());
        let app = || game::app(name).cluster(config.registry(self.registry.clone()));
        self.nodes[index].start(self.now, app, &self.balancer);
        self.wait_for("a new node to be ready", PATIENCE, |scene| scene.nodes[index].is_ready(scene.now))?;

        // The nodes agree on the directory's owners shortly after a start.
        self.run_for(Duration::from_secs(1));
        Ok(())
    }

    fn stop_node(&mut self, index: usize) -> Verdict {
        let name = NODES[index];
        trace::note(format!("STOP of {name}"));
        self.is_slow = true;
        self.nodes[index].stop(Duration::ZERO);

        let has_left = |user: &User| user.experience.lock().gate != name;
        let left = self.wait_for("sessions to leave a stopping node", STOP_TIMEOUT / 2, |scene| {
            scene.users.iter().all(has_left)
        });
        // A lost match is the worse fault, and shows only once the node has stopped.
        self.wait_for("a node to stop", PATIENCE, |scene| scene.nodes[index].is_down())?;
        self.is_slow = false;
        self.wait_for_moves().and(left)
    }

    fn room_count(&mut self) -> usize {
        (0..NODES.len()).map(|index| self.rooms_on(index)).sum()
    }

    fn rooms_on(&mut self, index: usize) -> usize {
        self.nodes[index].with_serving(self.now, |node| node.open_rooms().len()).unwrap_or(0)
    }

    /// Also lets the subscribers of lost channels subscribe again.
    fn wait_for_moves(&mut self) -> Verdict {
        let since = Some(self.now + Duration::from_secs(5));
        self.wait_for("each user's next move", PATIENCE, |scene| {
            scene.users.iter().all(|user| user.experience.lock().played_at > since)
        })
    }

    /// Fails as soon as a match does.
    fn wait_for(&mut self, what: &str, time: Duration, is_done: impl Fn(&mut Self) -> bool) -> Verdict {
        let deadline = self.now + time;
        while !is_done(self) {
            if let Some(fault) = self.users.iter().find_map(|user| user.experience.lock().fault.clone()) {
                return Err(format!("a match was disturbed: {fault}"));
            }
            if self.now >= deadline {
                return Err(format!("timed out waiting for {what}"));
            }
            self.run_for(CHECK_INTERVAL);
        }
        Ok(())
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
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
                if self.is_slow {
                    node.paused_until = self.now + SLOW_STEP;
                }
            }
            node.reap(self.now);
        }
        trace::enter(self.now, "world");
    }
}
