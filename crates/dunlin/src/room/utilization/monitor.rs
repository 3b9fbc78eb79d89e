//! [`Monitor`]: feeds the rule with measurements, and reports its decisions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dunlin_lock::Mutex;
use dunlin_net::LogLimit;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::cpu::{CpuSample, Pool, Work};
use super::external::ExternalUsage;
use super::rule::{Activity, Decision, Phase, Pressure, Priority, Rule, Shares, Shortage, Utilization};
use super::system::{Limits, process_cpu_time};
use super::work::WorkLog;

/// How long limits are cached. An operator can resize a running container.
const LIMITS_TIME: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Monitor {
    pub(in crate::room) work: WorkLog,
    state: Mutex<State>,
    /// `None` on a node that measures nothing.
    system: Mutex<Option<System>>,
    /// Orders the rooms that wait to open. Only the first listens to `has_opened`.
    queue: tokio::sync::Mutex<()>,
    has_opened: Notify,
    has_changed: Notify,
    lines: LogLimit<10>,
}

#[derive(Default)]
struct State {
    rule: Rule,
    reported: Pressure,
    /// Whether the log's last word is that the node is full.
    is_logged: bool,
}

#[derive(Clone, Copy)]
struct System {
    limits: Limits,
    limits_age: Duration,
    /// At the last sample.
    cpu_time: Duration,
}

/// What the node knows about the time since its last sample.
pub(crate) struct Interval {
    pub(crate) elapsed: Duration,
    pub(crate) room_threads: usize,
    pub(crate) shards: usize,
    /// Summed over the shards.
    pub(crate) shards_busy: Duration,
    pub(crate) sessions: usize,
    pub(crate) children: Vec<ExternalUsage>,
}

/// Counts a room as part of the node's load, until it is dropped.
pub(in crate::room) struct Ticket {
    monitor: Arc<Monitor>,
    phase: Phase,
    activity: Activity,
}

impl Monitor {
    pub(crate) fn start_measuring(&self) {
        let system =
            System { limits: Limits::read(), limits_age: Duration::ZERO, cpu_time: process_cpu_time() };
        *self.system.lock() = Some(system);
    }

    pub(in crate::room) fn is_measuring(&self) -> bool {
        self.system.lock().is_some()
    }

    pub(crate) fn sample(&self, interval: &Interval) {
        let Some(before) = *self.system.lock() else { return };
        let system = before.after(interval.elapsed);
        *self.system.lock() = Some(system);

        let sample = CpuSample {
            cores: system.limits.cores,
            pools: self.take_pools(interval, system.cpu_time.saturating_sub(before.cpu_time)),
            ticks: self.work.take_ticks(interval.elapsed),
        };
        self.change(|rule| {
            rule.handle_sessions(interval.sessions);
            rule.handle_cpu(&sample);
        });
        self.sample_memory(&interval.children);
    }

    pub(crate) fn simulate(&self, cpu: f64, memory: f64) {
        self.change(|rule| rule.simulate(Shares { cpu, memory }));
    }

    pub(crate) fn utilization(&self) -> Utilization {
        self.state.lock().rule.utilization()
    }

    pub(crate) fn pressure(&self) -> Pressure {
        self.state.lock().reported
    }

    /// Waits until the pressure has changed. Only one task may call this.
    pub(crate) async fn changed(&self) {
        self.has_changed.notified().await;
    }

    /// Returns what placement compares. Call it about once a second. Ticks that take long because they wait
    /// for something don't make a node full, but new rooms still prefer other nodes.
    pub(crate) fn take_placement_load(&self) -> u32 {
        let tick_ms = self.work.take_placement_ms();
        self.state.lock().rule.placement_load().max(tick_ms)
    }

    /// Counts a room without asking the rule.
    pub(in crate::room) fn ticket(self: &Arc<Self>, activity: Activity) -> Ticket {
        self.change(|rule| rule.add_room(Phase::Opening, activity));
        Ticket { monitor: self.clone(), phase: Phase::Opening, activity }
    }

    /// Counts a room if the node has space for it. If that depends on other opening rooms, waits for them.
    pub(in crate::room) async fn admit(
        self: &Arc<Self>,
        priority: Priority,
        activity: Activity,
        deadline: Instant,
        children: impl Fn() -> Vec<ExternalUsage> + Sync,
    ) -> Result<Ticket, Shortage> {
        if let Some(ticket) = self.try_admit(priority, activity, &children())? {
            return Ok(ticket);
        }

        let waiting = async {
            let _first = self.queue.lock().await;
            loop {
                if let Some(ticket) = self.try_admit(priority, activity, &children())? {
                    return Ok(ticket);
                }
                self.has_opened.notified().await;
            }
        };
        timeout_at(deadline, waiting).await.unwrap_or(Err(Shortage::Memory))
    }

    /// Checks that there is space for a room that will be decoded right away, and so needs no reserve.
    pub(in crate::room) fn check(
        &self,
        priority: Priority,
        children: &[ExternalUsage],
    ) -> Result<(), Shortage> {
        self.sample_memory(children);
        match self.state.lock().rule.decide(priority) {
            Decision::Admit | Decision::Wait => Ok(()),
            Decision::Reject(shortage) => Err(shortage),
        }
    }

    fn try_admit(
        self: &Arc<Self>,
        priority: Priority,
        activity: Activity,
        children: &[ExternalUsage],
    ) -> Result<Option<Ticket>, Shortage> {
        // Rooms can exhaust the memory between two regular samples.
        self.sample_memory(children);
        self.change(|rule| match rule.decide(priority) {
            Decision::Admit => {
                rule.add_room(Phase::Opening, activity);
                Ok(Some(Ticket { monitor: self.clone(), phase: Phase::Opening, activity }))
            }
            Decision::Wait => Ok(None),
            Decision::Reject(shortage) => Err(shortage),
        })
    }

    fn sample_memory(&self, children: &[ExternalUsage]) {
        let Some(system) = *self.system.lock() else { return };
        // Read under the lock, or a preempted thread would pair an old reading with newer counts of rooms.
        self.change(|rule| rule.handle_memory(&system.limits.sample_memory(children)));
    }

    fn take_pools(&self, interval: &Interval, cpu_time: Duration) -> BTreeMap<Pool, Work> {
        let elapsed = interval.elapsed;
        let mut rooms = Work { threads: interval.room_threads, elapsed, ..self.work.take_work() };
        let mut shards =
            Work { threads: interval.shards, elapsed, busy: interval.shards_busy, ..Work::default() };

        // The process may also run other nodes or servers, so a pool's CPU time is at most its busy time.
        let busy = rooms.busy + shards.busy;
        let efficiency = if cpu_time < busy { cpu_time.div_duration_f64(busy) } else { 1.0 };
        rooms.cpu = rooms.busy.mul_f64(efficiency);
        shards.cpu = shards.busy.mul_f64(efficiency);

        let children = interval.children.iter().map(|child| (Pool::External(child.pid), child.work()));
        children.chain([(Pool::Rooms, rooms), (Pool::Shards, shards)]).collect()
    }

    /// Applies a change to the rule, and reports its effect.
    fn change<T>(&self, change: impl FnOnce(&mut Rule) -> T) -> T {
        let mut state = self.state.lock();
        let output = change(&mut state.rule);

        let pressure = state.rule.pressure();
        if std::mem::replace(&mut state.reported, pressure) != pressure {
            self.has_changed.notify_one();
        }

        let is_full = pressure != Pressure::Normal;
        if is_full != state.is_logged && (!is_full || self.lines.admit().is_some()) {
            state.is_logged = is_full;
            let utilization = state.rule.utilization();
            drop(state);
            log(utilization);
        }
        output
    }
}

fn log(Utilization { cpu, memory, is_full, .. }: Utilization) {
    let cpu = format!("{cpu:.2}");
    let memory = format!("{memory:.2}");
    if is_full {
        tracing::warn!(%cpu, %memory, "the node is full");
    } else {
        tracing::info!(%cpu, %memory, "the node is no longer full");
    }
}

impl System {
    fn after(self, elapsed: Duration) -> Self {
        let cpu_time = process_cpu_time();
        let limits_age = self.limits_age + elapsed;
        if limits_age < LIMITS_TIME {
            Self { limits: self.limits, limits_age, cpu_time }
        } else {
            Self { limits: Limits::read(), limits_age: Duration::ZERO, cpu_time }
        }
    }
}

impl Ticket {
    /// Records that the room has its state, and that its ticks have started.
    pub(in crate::room) fn mark_running(&mut self) {
        if self.phase == Phase::Running {
            return;
        }

        self.phase = Phase::Running;
        self.monitor.change(|rule| {
            rule.remove_room(Phase::Opening, self.activity);
            rule.add_room(Phase::Running, self.activity);
        });
        self.monitor.has_opened.notify_one();
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.monitor.change(|rule| rule.remove_room(self.phase, self.activity));
        self.monitor.has_opened.notify_one();
    }
}
