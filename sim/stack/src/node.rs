//! A simulated node through its incarnations: it starts, stops, crashes and is suspended.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dunlin::{App, Node};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::balancer::{Balancer, CHECK_INTERVAL};
use crate::machine::Machine;
use crate::observation::Observation;
use crate::plan::Role;
use crate::trace;

/// The default of a node behind a balancer.
const STOP_DELAY: Duration = Duration::from_secs(2);

pub(crate) struct SimulatedNode {
    pub(crate) role: Role,
    pub(crate) addr: String,
    pub(crate) paused_until: Duration,
    /// Whether its supervisor keeps it running.
    pub(crate) is_wanted: bool,
    /// Calls that had timed out or were rejected when the monitoring read the node last.
    pub(crate) rejected_at_scrape: u64,
    /// Time between the end of its process and the next start.
    downtime: Duration,
    start_at: Duration,
    process: Option<Process>,
}

struct Process {
    machine: Machine,
    /// Set when the node has started.
    node: Arc<OnceLock<Arc<Node>>>,
    is_stop_asked: watch::Sender<bool>,
    main: JoinHandle<()>,
}

impl SimulatedNode {
    pub(crate) const fn new(role: Role, addr: String) -> Self {
        let zero = Duration::ZERO;
        Self {
            role,
            addr,
            paused_until: zero,
            is_wanted: role.generation == 0,
            rejected_at_scrape: 0,
            downtime: zero,
            start_at: zero,
            process: None,
        }
    }

    pub(crate) fn is_due(&self, now: Duration) -> bool {
        self.is_wanted && self.process.is_none() && self.start_at <= now
    }

    pub(crate) const fn is_down(&self) -> bool {
        self.process.is_none()
    }

    /// The node, if it serves and was not asked to stop.
    pub(crate) fn serving(&self) -> Option<&Node> {
        let process = self.process.as_ref()?;
        if *process.is_stop_asked.borrow() {
            return None;
        }
        process.node.get().map(Arc::as_ref)
    }

    /// Its machine, unless it is suspended.
    pub(crate) fn running(&mut self, now: Duration) -> Option<&mut Machine> {
        if self.paused_until > now {
            return None;
        }
        self.process.as_mut().map(|process| &mut process.machine)
    }

    /// Reads what `/readyz` reads. A suspended node fails, because it wouldn't respond.
    pub(crate) fn is_ready(&mut self, now: Duration) -> bool {
        self.with_serving(now, |node| node.check_state().is_ok()).unwrap_or(false)
    }

    /// Calls `work` if the node serves and isn't suspended.
    pub(crate) fn with_serving<T>(&mut self, now: Duration, work: impl FnOnce(&Node) -> T) -> Option<T> {
        let handle = self.running(now)?.handle().clone();
        // The node has to read its own clock.
        let _machine = handle.enter();
        Some(work(self.serving()?))
    }

    pub(crate) fn start(&mut self, now: Duration, app: impl FnOnce() -> App, balancer: &Balancer) {
        let machine = Machine::new(now);
        let node = Arc::<OnceLock<Arc<Node>>>::default();
        let app = {
            let _machine = machine.handle().enter();
            // An in-process node has no delay unless one is set.
            app().configure(|gate| gate.stop_delay = Some(STOP_DELAY))
        };

        let (is_stop_asked, mut asked) = watch::channel(false);
        let started = node.clone();
        let balancer = if self.role.is_gate { Some(balancer.clone()) } else { None };
        let name = self.role.name;
        let main = machine.handle().spawn(async move {
            let node = match app.local().await {
                Ok(node) => started.get_or_init(|| node),
                // Its supervisor starts it again.
                Err(error) => return trace::note(format!("cannot start: {error:?}")),
            };
            if let Some(balancer) = &balancer {
                balancer.add(name, node);
            }
            trace::observe(Observation::Serving(name));
            asked.wait_for(|is_asked| *is_asked).await.ok();
            trace::observe(Observation::Stopping(name));

            let leave_balancer = async {
                sleep(CHECK_INTERVAL).await;
                if let Some(balancer) = &balancer {
                    balancer.remove(name);
                }
            };
            let ((), stopped) = tokio::join!(biased; leave_balancer, node.stop());
            trace::observe(Observation::Stopped(stopped));
        });
        self.process = Some(Process { machine, node, is_stop_asked, main });
    }

    pub(crate) fn stop(&mut self, downtime: Duration) {
        self.downtime = downtime;
        if let Some(process) = &self.process {
            process.is_stop_asked.send_replace(true);
        }
    }

    pub(crate) fn kill(&mut self, now: Duration, downtime: Duration) {
        self.start_at = now + downtime;
        self.paused_until = now;
        if let Some(Process { machine, node, .. }) = self.process.take() {
            // The task `main` has the last reference, so the node is dropped within its runtime.
            drop(node);
            drop(machine);
        }
    }

    /// Ends the process if its main task has ended.
    pub(crate) fn reap(&mut self, now: Duration) {
        if self.process.as_ref().is_some_and(|process| process.main.is_finished()) {
            self.kill(now, self.downtime);
        }
    }

    /// Lets a node that is down start now.
    pub(crate) const fn start_now(&mut self) {
        self.start_at = Duration::ZERO;
    }
}
