//! [`Meter`]: turns the readings of the system and of the rooms' work into samples and probes for the rule.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::cpu::{CpuSample, Pool, Work};
use super::external::ExternalUsage;
use super::limits::{DeclaredLimits, Limits};
use super::memory::MemorySample;
use super::slow_start::Probe;
use super::system::{Cgroups, main_thread_cpu_time, process_cpu_time};
use super::work::{TickTotals, WorkLog};

/// How long limits are cached. An operator can resize a running container.
const LIMITS_TIME: Duration = Duration::from_secs(10);
/// The length of the shortest probe: two ticks at the usual rate.
pub(super) const PROBE_TIME: Duration = Duration::from_millis(100);
/// The most by which skipped ticks multiply a probe. One pause skips all ticks, and says nothing about them.
const LATENESS_MAX: f64 = 4.0;

/// What the node knows about the time since its last sample.
pub(crate) struct Interval {
    pub(crate) elapsed: Duration,
    pub(crate) room_threads: usize,
    pub(crate) shards: usize,
    /// Summed over the shards.
    pub(crate) shards_busy: Duration,
    /// The threads that have spent the whole interval in one call, tick or hook.
    pub(crate) blocked_threads: usize,
    pub(crate) sessions: usize,
    pub(crate) children: Vec<ExternalUsage>,
}

pub(super) struct Meter {
    declared: DeclaredLimits,
    cgroups: Cgroups,
    limits: Limits,
    limits_age: Duration,
    /// These four are from the last sample.
    ticks: TickTotals,
    cpu_time: Duration,
    socket_bytes: u64,
    room_threads: usize,
    probed: Totals,
}

/// The times that a probe compares, each since the node's start.
#[derive(Clone, Copy)]
struct Totals {
    at: Instant,
    ticks: TickTotals,
    own_cpu: Duration,
    /// That of the threads on which other processes run rooms.
    children_cpu: Duration,
}

impl Meter {
    /// Reads the limits, and logs them.
    pub(super) fn start(declared: DeclaredLimits, work: &WorkLog) -> Self {
        let cgroups = Cgroups::read();
        let limits = Limits::read(declared, &cgroups);
        limits.log();

        Self {
            declared,
            cgroups,
            limits,
            limits_age: Duration::ZERO,
            ticks: work.tick_totals(),
            cpu_time: process_cpu_time(),
            socket_bytes: 0,
            room_threads: 1,
            probed: Totals::read(work, &[]),
        }
    }

    pub(super) fn sample_cpu(&mut self, interval: &Interval, work: &WorkLog) -> CpuSample {
        self.refresh_limits(interval.elapsed);
        // This file is too slow to read before each room.
        self.socket_bytes = self.cgroups.socket_memory();
        self.room_threads = interval.room_threads.max(1);

        let ticks_before = std::mem::replace(&mut self.ticks, work.tick_totals());
        let before = std::mem::replace(&mut self.cpu_time, process_cpu_time());
        let cpu_time = self.cpu_time.saturating_sub(before);
        // Code that is still blocking isn't load: its pool reports it later, as one pause or one slow room.
        let process_cores = cpu_time.div_duration_f64(interval.elapsed) - interval.blocked_threads as f64;

        CpuSample {
            cores: self.limits.cores(),
            pools: take_pools(interval, work, cpu_time),
            ticks: self.ticks.since(ticks_before, interval.elapsed),
            process_cores: process_cores.max(0.0),
        }
    }

    pub(super) fn sample_memory(&self, children: &[ExternalUsage]) -> Vec<MemorySample> {
        self.limits.sample_memory(children, self.socket_bytes)
    }

    /// Measures the ticks since the last probe, unless that is too recent.
    pub(super) fn probe(&mut self, work: &WorkLog, children: &[ExternalUsage]) -> Option<Probe> {
        if self.probed.at.elapsed() < PROBE_TIME {
            return None;
        }

        let now = Totals::read(work, children);
        let before = std::mem::replace(&mut self.probed, now);
        let elapsed = now.at - before.at;
        let ticks = now.ticks.since(before.ticks, elapsed);
        let own_cpu = now.own_cpu.saturating_sub(before.own_cpu);
        let children_cpu = now.children_cpu.saturating_sub(before.children_cpu);

        // The ticks' duration includes what they await, and the CPU time includes opening the rooms. The
        // lesser of the two is closest to the lasting cost.
        let share_of = |cpu: Duration, threads: usize| {
            ticks.threads.min(cpu.div_duration_f64(elapsed)) / self.limits.cores().min(threads.max(1) as f64)
        };
        let of_all = share_of(own_cpu + children_cpu, self.room_threads + children.len());
        let of_children = share_of(children_cpu, children.len());

        // A node that gets less CPU than its limits promise shows that only by skipping ticks.
        let lateness = (1.0 + ticks.starved as f64 / ticks.ran.max(1) as f64).min(LATENESS_MAX);
        Some(Probe { elapsed, share: of_all.max(of_children) * lateness })
    }

    fn refresh_limits(&mut self, elapsed: Duration) {
        self.limits_age += elapsed;
        if self.limits_age < LIMITS_TIME {
            return;
        }

        self.limits_age = Duration::ZERO;
        self.cgroups = Cgroups::read();
        let limits = Limits::read(self.declared, &self.cgroups);
        if std::mem::replace(&mut self.limits, limits) != limits {
            limits.log();
        }
    }
}

impl Totals {
    fn read(work: &WorkLog, children: &[ExternalUsage]) -> Self {
        Self {
            at: Instant::now(),
            ticks: work.tick_totals(),
            own_cpu: process_cpu_time(),
            children_cpu: children.iter().filter_map(|child| main_thread_cpu_time(child.pid)).sum(),
        }
    }
}

fn take_pools(interval: &Interval, work: &WorkLog, cpu_time: Duration) -> BTreeMap<Pool, Work> {
    let elapsed = interval.elapsed;
    let mut rooms = Work { threads: interval.room_threads, elapsed, ..work.take_work() };
    let mut shards =
        Work { threads: interval.shards, elapsed, busy: interval.shards_busy, ..Work::default() };

    // The process also has other threads, so a pool's CPU time is at most its busy time.
    let busy = rooms.busy + shards.busy;
    let efficiency = if cpu_time < busy { cpu_time.div_duration_f64(busy) } else { 1.0 };
    rooms.cpu = rooms.busy.mul_f64(efficiency);
    shards.cpu = shards.busy.mul_f64(efficiency);

    let children = interval.children.iter().map(|child| (Pool::External(child.pid), child.work()));
    children.chain([(Pool::Rooms, rooms), (Pool::Shards, shards)]).collect()
}
