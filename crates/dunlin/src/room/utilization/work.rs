//! Collects the time that rooms spend on their threads. A call that borrows its room isn't timed here: it is
//! part of its shard's time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use dunlin_cluster_proto::rooms::RoomKey;
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::cpu::{Busiest, TickWork, Work};
use super::slow::{LongRuns, Threads};

/// A room reports its time in portions of this size, which bounds the contention and the log's length.
const PORTION: Duration = Duration::from_micros(500);

/// The rooms' work since the last sample.
#[derive(Default)]
pub(in crate::room) struct WorkLog {
    by_room: Mutex<HashMap<u64, Duration, foldhash::fast::RandomState>>,
    long_runs: Mutex<BTreeMap<RoomKey, LongRuns>>,
    last_room: AtomicU64,
    /// These three only grow, because samples and probes each compare them with their own last reading.
    ticks_ran: AtomicU64,
    ticks_starved: AtomicU64,
    tick_us: AtomicU64,
    /// The ticks' duration since placement last asked.
    placement_us: AtomicU64,
}

/// All ticks since the node's start.
#[derive(Clone, Copy)]
pub(super) struct TickTotals {
    ran: u64,
    starved: u64,
    /// It includes the sync rounds.
    time: Duration,
}

/// Times the polls of one room's task. Unlike a handler's duration, they exclude what it awaits.
pub(in crate::room) struct TaskTimer {
    room: u64,
    unreported: Duration,
}

impl WorkLog {
    pub(in crate::room) fn count_tick(&self, time: Duration) {
        self.ticks_ran.fetch_add(1, Ordering::Relaxed);
        self.placement_us.fetch_add(time.as_micros() as u64, Ordering::Relaxed);
        self.count_round(time);
    }

    pub(in crate::room) fn count_round(&self, time: Duration) {
        self.tick_us.fetch_add(time.as_micros() as u64, Ordering::Relaxed);
    }

    pub(in crate::room) fn count_starved(&self, ticks: u64) {
        self.ticks_starved.fetch_add(ticks, Ordering::Relaxed);
    }

    pub(super) fn count_long_run(&self, room: RoomKey, threads: Threads, time: Duration) {
        self.long_runs.lock().entry(room).or_insert(LongRuns::new(threads)).add(time);
    }

    pub(super) fn take_long_runs(&self) -> BTreeMap<RoomKey, LongRuns> {
        std::mem::take(&mut *self.long_runs.lock())
    }

    pub(super) fn tick_totals(&self) -> TickTotals {
        TickTotals {
            ran: self.ticks_ran.load(Ordering::Relaxed),
            starved: self.ticks_starved.load(Ordering::Relaxed),
            time: Duration::from_micros(self.tick_us.load(Ordering::Relaxed)),
        }
    }

    pub(super) fn take_placement_ms(&self) -> u32 {
        u32::try_from(self.placement_us.swap(0, Ordering::Relaxed) / 1000).unwrap_or(u32::MAX)
    }

    /// Returns the busy time and the busiest room.
    pub(super) fn take_work(&self) -> Work {
        let by_room = std::mem::take(&mut *self.by_room.lock());
        let Some((&room, &longest)) = by_room.iter().max_by_key(|(_, time)| **time) else {
            return Work::default();
        };

        let others = by_room.iter().filter(|(other, _)| **other != room);
        let next = others.map(|(_, time)| *time).max().unwrap_or_default();
        Work {
            busy: by_room.values().sum(),
            busiest: Busiest { room, lead: longest - next },
            ..Work::default()
        }
    }
}

impl TickTotals {
    pub(super) fn since(self, before: Self, elapsed: Duration) -> TickWork {
        TickWork {
            ran: self.ran - before.ran,
            starved: self.starved - before.starved,
            threads: (self.time - before.time).div_duration_f64(elapsed),
        }
    }
}

impl TaskTimer {
    pub(in crate::room) fn new(log: &WorkLog) -> Self {
        Self { room: log.last_room.fetch_add(1, Ordering::Relaxed) + 1, unreported: Duration::ZERO }
    }

    /// Returns the poll's output and duration.
    pub(in crate::room) fn time<T>(&mut self, log: &WorkLog, poll: impl FnOnce() -> T) -> (T, Duration) {
        let began = Instant::now();
        let output = poll();
        let time = began.elapsed();

        self.unreported += time;
        if self.unreported >= PORTION {
            *log.by_room.lock().entry(self.room).or_default() += std::mem::take(&mut self.unreported);
        }
        (output, time)
    }
}
