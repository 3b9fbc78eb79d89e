//! [`Monitor`]: feeds the rule with measurements, and reports its decisions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dunlin_cluster_proto::rooms::RoomKey;
use dunlin_net::LogLimit;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use super::cpu::CpuSample;
use super::external::ExternalUsage;
use super::limits::DeclaredLimits;
use super::meter::{Interval, Meter, PROBE_TIME};
use super::rule::{
    Activity, Decision, Phase, Pressure, Priority, Reserve, Rule, Shares, Shortage, Utilization,
};
use super::slow::{RunSample, SlowRoom, Threads};
use super::slow_start::Probe;
use super::work::WorkLog;

#[derive(Default)]
pub(crate) struct Monitor {
    pub(in crate::room) work: WorkLog,
    state: Mutex<State>,
    /// `None` on a node that measures nothing. Lock it before `state`.
    meter: Mutex<Option<Meter>>,
    is_measuring: AtomicBool,
    /// Orders the rooms that wait to open. Only the first listens to `may_have_space`.
    queue: tokio::sync::Mutex<()>,
    may_have_space: Notify,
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

/// Counts a room as part of the node's load, until it is dropped.
pub(in crate::room) struct Ticket {
    monitor: Arc<Monitor>,
    phase: Phase,
    activity: Activity,
}

impl Monitor {
    pub(crate) fn start_measuring(&self, declared: DeclaredLimits) {
        *self.meter.lock() = Some(Meter::start(declared, &self.work));
        self.is_measuring.store(true, Ordering::Relaxed);
        self.change(Rule::enable_slow_start);
    }

    /// The node keeps reporting its CPU share, but only its memory or a simulation can make it full.
    pub(crate) fn ignore_measured_cpu(&self) {
        self.change(Rule::ignore_measured_cpu);
    }

    pub(in crate::room) fn is_measuring(&self) -> bool {
        self.is_measuring.load(Ordering::Relaxed)
    }

    pub(crate) fn sample(&self, interval: &Interval) {
        let sample = self.meter.lock().as_mut().map(|meter| meter.sample_cpu(interval, &self.work));
        let Some(sample) = sample else { return };

        let runs = RunSample {
            elapsed: interval.elapsed,
            room_threads: interval.room_threads,
            by_room: self.work.take_long_runs(),
        };
        let new_slow_rooms = self.change(|rule| rule.handle_long_runs(runs));
        for slow in &new_slow_rooms {
            log_slow(slow);
        }

        self.change(|rule| {
            rule.handle_sessions(interval.sessions);
            rule.handle_cpu(&sample);
        });
        self.refresh(&interval.children);
    }

    pub(in crate::room) fn count_long_run(&self, room: RoomKey, threads: Threads, time: Duration) {
        // Only samples empty the log.
        if self.is_measuring() {
            self.work.count_long_run(room, threads, time);
        }
    }

    pub(in crate::room) fn handle_room_ended(&self, room: &RoomKey) {
        self.change(|rule| rule.handle_room_ended(room));
    }

    /// Returns the rooms that keep blocking their thread, sorted by service and key.
    pub(in crate::room) fn slow_rooms(&self) -> Vec<SlowRoom> {
        self.state.lock().rule.slow_rooms()
    }

    /// Whether slow rooms leave their neighbors no free thread.
    pub(crate) fn is_held_up(&self) -> bool {
        self.state.lock().rule.is_held_up()
    }

    /// The share of the node that a room needs if it isn't held up.
    pub(crate) fn room_share(&self) -> f64 {
        self.state.lock().rule.room_share()
    }

    pub(crate) fn simulate(&self, cpu: f64, memory: f64) {
        self.change(|rule| rule.simulate(Shares { cpu, memory }));
    }

    /// Stands in for one sample of a node with one core, of which the ticks need the share `needed`.
    pub(crate) fn simulate_ticks(&self, elapsed: Duration, needed: f64) {
        self.change(|rule| {
            rule.enable_slow_start();
            rule.handle_cpu(&CpuSample::of_ticks(elapsed, needed));
            rule.handle_probe(Probe { elapsed, share: needed });
        });
    }

    pub(crate) fn set_reserve(&self, reserve: Reserve) {
        self.change(|rule| rule.set_reserve(reserve));
        self.may_have_space.notify_one();
    }

    /// Limits the number of further new rooms, or lifts that limit.
    pub(crate) fn set_quota(&self, quota: Option<usize>) {
        self.change(|rule| rule.set_quota(quota));
    }

    /// The share of its space for rooms that the node uses: 0 if it is idle, and at least 1 if it is full.
    pub(crate) fn fill(&self) -> f64 {
        self.state.lock().rule.fill()
    }

    /// The cores that the node may use, or 0 if it measures nothing.
    pub(crate) fn cores(&self) -> f64 {
        self.state.lock().rule.cores()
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

    /// Counts a room if the node has space for it. Returns `None` if the room would have to wait.
    pub(in crate::room) fn try_admit(
        self: &Arc<Self>,
        priority: Priority,
        activity: Activity,
        children: &[ExternalUsage],
    ) -> Result<Option<Ticket>, Shortage> {
        self.refresh(children);
        self.admit_by(activity, |rule| rule.decide(priority, activity))
    }

    /// Counts a room if the node has space for it. If that depends on other rooms, waits until they have
    /// shown what they need.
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
                timeout(PROBE_TIME / 4, self.may_have_space.notified()).await.ok();
            }
        };
        if let Ok(result) = timeout_at(deadline, waiting).await {
            return result;
        }

        let ticket = self.admit_by(activity, |rule| rule.decide(priority, activity).at_deadline())?;
        Ok(ticket.expect("no room waits beyond its deadline"))
    }

    /// Checks that there is space for a room that will be decoded right away, and so needs no reserve.
    pub(in crate::room) fn check(
        &self,
        priority: Priority,
        activity: Activity,
        children: &[ExternalUsage],
    ) -> Result<(), Shortage> {
        self.refresh(children);
        match self.state.lock().rule.decide(priority, activity) {
            Decision::Admit | Decision::Wait(_) => Ok(()),
            Decision::Reject(shortage) => Err(shortage),
        }
    }

    fn admit_by(
        self: &Arc<Self>,
        activity: Activity,
        decide: impl FnOnce(&Rule) -> Decision,
    ) -> Result<Option<Ticket>, Shortage> {
        self.change(|rule| match decide(rule) {
            Decision::Admit => {
                rule.admit(activity);
                Ok(Some(Ticket { monitor: self.clone(), phase: Phase::Opening, activity }))
            }
            Decision::Wait(_) => Ok(None),
            Decision::Reject(shortage) => Err(shortage),
        })
    }

    /// Measures the memory and the ticks, which opening rooms can exhaust between two regular samples.
    fn refresh(&self, children: &[ExternalUsage]) {
        let mut meter = self.meter.lock();
        let Some(meter) = meter.as_mut() else { return };

        // Read under the lock, or a preempted thread would pair an old reading with newer counts of rooms.
        self.change(|rule| {
            rule.handle_memory(&meter.sample_memory(children));
            if let Some(probe) = meter.probe(&self.work, children) {
                rule.handle_probe(probe);
            }
        });
    }

    /// Applies a change to the rule, and reports its effect.
    fn change<T>(&self, change: impl FnOnce(&mut Rule) -> T) -> T {
        let mut state = self.state.lock();
        let output = change(&mut state.rule);

        let pressure = state.rule.pressure();
        if std::mem::replace(&mut state.reported, pressure) != pressure {
            self.has_changed.notify_one();
        }

        let is_full = matches!(pressure, Pressure::Full | Pressure::OutOfMemory);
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

fn log_slow(slow: &SlowRoom) {
    let service = &*slow.room.service;
    let key = &*slow.room.key;
    let hint = "spread its work over several ticks, or end it with `dunlin rooms end`";
    tracing::warn!(service, key, cause = %slow.cause(), hint, "a room is slow");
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
        self.monitor.may_have_space.notify_one();
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.monitor.change(|rule| rule.remove_room(self.phase, self.activity));
        self.monitor.may_have_space.notify_one();
    }
}
