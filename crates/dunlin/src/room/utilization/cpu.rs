//! Estimates the share of its CPU that a node needs, from the last two seconds. It uses no clock or I/O.
//!
//! A node can run out of cores, or out of the threads of one *pool*. The estimate is the greatest of these
//! shares. It includes the ticks that were skipped, and those of rooms that have only just opened. Threads
//! outside the pools, such as those of links, count toward the cores.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::rule::RoomCount;

/// Two seconds of the node's samples, so that ticks and saves that run once a second average out.
const SAMPLES_MAX: usize = 8;
/// Nearly the same time for another process, which reports half as often.
const EXTERNAL_SAMPLES_MAX: usize = 5;
/// A thread also counts as busy while other programs preempt it. So a node that uses less of a core than
/// this, for fewer rooms than that, is rated by its CPU time alone.
const LIGHT_CORES_MAX: f64 = 0.2;
const LIGHT_ROOMS_MAX: usize = 32;
/// Ticks that use less of a thread are too noisy to predict the cost of further rooms.
pub(super) const PREDICTIVE_THREADS_MIN: f64 = 0.05;
/// A sample is *starved* if rooms skip this share of their ticks, while the busy threads have a core for less
/// than that share of the time.
const STARVED_TICKS_MIN: f64 = 0.02;
const STARVED_EFFICIENCY_MAX: f64 = 0.75;
/// With this many starved samples, a node gets less CPU than its limits promise. One pause affects only two.
const STARVED_SAMPLES_MIN: usize = 3;
/// A developer's few rooms skip ticks whenever a compiler runs.
const STARVED_ROOMS_MIN: usize = 8;

/// Threads that share their work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Pool {
    Rooms,
    Shards,
    /// Another process that runs rooms, by its ID.
    External(u32),
}

/// What a pool has completed in one interval. Code that is still blocking doesn't count.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(super) struct Work {
    pub(super) threads: usize,
    pub(super) elapsed: Duration,
    /// Wall-clock time, summed over the threads.
    pub(super) busy: Duration,
    pub(super) cpu: Duration,
    pub(super) busiest: Busiest,
}

/// The room that has taken the most time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Busiest {
    pub(super) room: u64,
    /// How much more it took than the next one.
    pub(super) lead: Duration,
}

/// The ticks of all rooms in one interval.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TickWork {
    pub(super) ran: u64,
    /// Those that were skipped because their rooms had to wait for a thread.
    pub(super) starved: u64,
    /// The time of ticks and sync rounds, as a share of one thread.
    pub(super) threads: f64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct CpuSample {
    /// A container's quota can be a fraction.
    pub(super) cores: f64,
    /// Another process repeats its work until it has a newer report.
    pub(super) pools: BTreeMap<Pool, Work>,
    pub(super) ticks: TickWork,
    /// The cores that all of this process's threads have used, in a pool or not.
    pub(super) process_cores: f64,
}

#[derive(Debug, Default)]
pub(super) struct CpuEstimate {
    cores: f64,
    windows: BTreeMap<Pool, Window>,
    ticks: VecDeque<TickWork>,
    are_starved: VecDeque<bool>,
    process_cores: VecDeque<f64>,
    /// The ticks that were due for each one that ran.
    lateness: f64,
    tick_threads: f64,
    /// The cores that this process uses outside its pools.
    other_cores: f64,
}

/// One pool's latest samples.
#[derive(Debug, Default)]
struct Window {
    entries: VecDeque<Entry>,
    mean: Mean,
}

#[derive(Debug, Clone, Copy)]
struct Entry {
    work: Work,
    ticking_rooms: usize,
}

#[derive(Debug, Clone, Copy, Default)]
struct Mean {
    threads: f64,
    /// Busy threads, if the slowest room took only as long as the next one.
    busy: f64,
    /// The threads that the slowest room occupies beyond that.
    slow: f64,
    /// CPU time per busy time.
    efficiency: f64,
    ticking_rooms: f64,
}

impl CpuSample {
    /// Describes a node with one core, on which the ticks need `needed` times that core.
    pub(super) fn of_ticks(elapsed: Duration, needed: f64) -> Self {
        let served = needed.min(1.0);
        let busy = elapsed.mul_f64(served);
        let work = Work { threads: 1, elapsed, busy, cpu: busy, ..Work::default() };

        // Only the ratio of the counts matters.
        let count = |share: f64| (share * 1000.0) as u64;
        let ticks = TickWork { ran: count(served), starved: count(needed - served), threads: served };
        Self { cores: 1.0, pools: [(Pool::Rooms, work)].into(), ticks, process_cores: served }
    }

    /// Skipped ticks alone prove nothing, because a room also skips them while its handler awaits a database.
    fn is_starved(&self) -> bool {
        let sum = |time_of: fn(&Work) -> Duration| self.pools.values().map(time_of).sum::<Duration>();
        let busy = sum(|work| work.busy);

        let skips_ticks = self.ticks.starved as f64 > self.ticks.ran as f64 * STARVED_TICKS_MIN;
        let is_preempted = sum(|work| work.cpu) < busy.mul_f64(STARVED_EFFICIENCY_MAX);
        let has_slow_room = sum(|work| work.busiest.lead) > busy / 4;
        skips_ticks && is_preempted && !has_slow_room
    }
}

impl CpuEstimate {
    pub(super) fn handle_sample(&mut self, sample: &CpuSample, running: RoomCount) {
        self.cores = sample.cores;
        self.windows.retain(|pool, _| sample.pools.contains_key(pool));
        for (&pool, &work) in &sample.pools {
            self.windows.entry(pool).or_default().push(pool, Entry { work, ticking_rooms: running.ticking });
        }

        push_bounded(&mut self.are_starved, sample.is_starved(), SAMPLES_MAX);
        push_bounded(&mut self.ticks, sample.ticks, SAMPLES_MAX);
        // One pause makes all rooms skip ticks, but changes no median.
        let starved = sorted(&self.ticks, |ticks| ticks.starved as f64 / ticks.ran.max(1) as f64);
        self.lateness = 1.0 + starved[(starved.len() - 1) / 2];

        // A median would hide the first second of a crowd.
        let mut threads = sorted(&self.ticks, |ticks| ticks.threads);
        threads.pop();
        self.tick_threads = threads.iter().sum::<f64>() / threads.len().max(1) as f64;

        push_bounded(&mut self.process_cores, sample.process_cores, SAMPLES_MAX);
        self.other_cores = self.cores_outside_pools();
    }

    /// The cores that the node may use, or 0 before the first sample.
    pub(super) const fn cores(&self) -> f64 {
        self.cores
    }

    pub(super) fn share(&self, rooms: RoomCount) -> f64 {
        let cores_used: f64 =
            self.windows.values().map(|window| window.mean.busy * window.mean.efficiency).sum();
        let is_light = cores_used < LIGHT_CORES_MAX && rooms.all < LIGHT_ROOMS_MAX;

        let mut pool_share: f64 = 0.0;
        let mut cores_needed = self.other_cores;
        let mut slow_cores = 0.0;
        for (&pool, Window { mean, .. }) in &self.windows {
            let threads = self.threads_needed(pool, mean, rooms);
            let cores = threads * mean.efficiency;
            let needed = if is_light { cores.min(threads) } else { threads };

            pool_share = pool_share.max(share_of(needed, mean.threads, mean.slow));
            cores_needed += cores;
            slow_cores += mean.slow * mean.efficiency;
        }
        let share = pool_share.max(share_of(cores_needed, self.cores, slow_cores));

        // A hypervisor or a neighbor takes the rest, so what the node gets now is its whole capacity.
        let is_starved = self.are_starved.iter().filter(|is_starved| **is_starved).count()
            >= STARVED_SAMPLES_MIN
            && cores_used >= LIGHT_CORES_MAX
            && rooms.all >= STARVED_ROOMS_MIN;
        if is_starved { share.max(self.lateness) } else { share }
    }

    /// The threads that all rooms need, including the slowest.
    pub(super) fn room_threads_needed(&self, rooms: RoomCount) -> f64 {
        let windows = self.windows.iter().filter(|(pool, _)| **pool != Pool::Shards);
        windows.map(|(&pool, Window { mean, .. })| self.threads_needed(pool, mean, rooms) + mean.slow).sum()
    }

    fn cores_outside_pools(&self) -> f64 {
        // As in a pool, the busiest sample doesn't count. Missing ones count as idle, which discounts the
        // work of starting up.
        let busiest = self.process_cores.iter().copied().fold(0.0, f64::max);
        let process = (self.process_cores.iter().sum::<f64>() - busiest) / (SAMPLES_MAX - 1) as f64;

        let own_pools = self.windows.iter().filter(|(pool, _)| !matches!(pool, Pool::External(_)));
        let pooled: f64 =
            own_pools.map(|(_, Window { mean, .. })| (mean.busy + mean.slow) * mean.efficiency).sum();
        (process - pooled).max(0.0)
    }

    fn threads_needed(&self, pool: Pool, mean: &Mean, rooms: RoomCount) -> f64 {
        let ticks = self.tick_threads.min(mean.busy);
        if pool == Pool::Shards || ticks < PREDICTIVE_THREADS_MIN {
            return mean.busy;
        }

        // Only ticks are extrapolated. Other work, such as opening the rooms, may not last.
        let growth = (rooms.ticking as f64 / mean.ticking_rooms.max(1.0)).max(1.0);
        mean.busy + ticks * (self.lateness * growth - 1.0)
    }
}

impl Window {
    fn push(&mut self, pool: Pool, entry: Entry) {
        let len_max = match pool {
            Pool::Rooms | Pool::Shards => SAMPLES_MAX,
            Pool::External(_) if self.entries.back().is_some_and(|last| last.work == entry.work) => return,
            Pool::External(_) => EXTERNAL_SAMPLES_MAX,
        };
        push_bounded(&mut self.entries, entry, len_max);

        // The busiest sample may contain a pause.
        let mut entries = Vec::from(self.entries.clone());
        entries.sort_by_key(|entry| entry.work.busy);
        entries.pop();
        self.mean = Mean::of(&entries);
    }
}

impl Mean {
    fn of(entries: &[Entry]) -> Self {
        let mut sum = Work::default();
        let mut leads = BTreeMap::<u64, Duration>::new();
        for Entry { work, .. } in entries {
            sum.threads = work.threads;
            sum.elapsed += work.elapsed;
            sum.busy += work.busy;
            sum.cpu += work.cpu;
            *leads.entry(work.busiest.room).or_default() += work.busiest.lead;
        }
        if sum.busy.is_zero() || sum.elapsed.is_zero() {
            return Self::default();
        }

        let slow = leads.into_values().max().unwrap_or_default().min(sum.busy);
        let ticking_rooms: usize = entries.iter().map(|entry| entry.ticking_rooms).sum();
        Self {
            threads: sum.threads as f64,
            busy: (sum.busy - slow).div_duration_f64(sum.elapsed),
            slow: slow.div_duration_f64(sum.elapsed),
            efficiency: sum.cpu.div_duration_f64(sum.busy),
            ticking_rooms: ticking_rooms as f64 / entries.len() as f64,
        }
    }
}

/// A slow room isn't load, because rejecting others won't help it. It reduces the capacity, by at most half.
fn share_of(needed: f64, capacity: f64, slow: f64) -> f64 {
    if capacity > 0.0 { needed / (capacity - slow.min(capacity / 2.0)) } else { 0.0 }
}

fn sorted(ticks: &VecDeque<TickWork>, value_of: fn(&TickWork) -> f64) -> Vec<f64> {
    let mut values: Vec<_> = ticks.iter().map(value_of).collect();
    values.sort_by(f64::total_cmp);
    values
}

fn push_bounded<T>(queue: &mut VecDeque<T>, item: T, len_max: usize) {
    if queue.len() == len_max {
        queue.pop_front();
    }
    queue.push_back(item);
}
