//! Finds *slow* rooms, which keep blocking their thread, and decides whether they *hold up* the other rooms.
//! It uses no clock or I/O.
//!
//! A room's average load says little about that: a neighbor skips a tick whenever the room runs for longer
//! than a period without yielding. So only the part of each run beyond [`LONG_RUN`] counts, as a debt that
//! time repays.
//!
//! Invariant: one or two pauses make no room slow, however long they are.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin_cluster_proto::rooms::RoomKey;

/// A longer run makes the neighbors on its thread skip a tick at the usual rate. `js/node/room.js` in
/// `dunlin-scripts` has the same value.
pub(in crate::room) const LONG_RUN: Duration = Duration::from_millis(50);
/// A debt grows once the neighbors lose more than one tick in this many.
const TICKS_PER_LOSS: u32 = 20;
/// Repaying this takes 10 s, which is how long a room stays slow after its last long run.
const DEBT_MAX: Duration = Duration::from_millis(500);
/// A room is slow once it has stayed in debt for this time, and would have without its pauses.
const SLOW_TIME: Duration = Duration::from_secs(2);
/// This many of a room's worst samples count as pauses, which may be the machine's or the collector's.
const PAUSES_MAX: usize = 2;
/// The time constant of a room's moving average.
const AVERAGE_TIME: Duration = Duration::from_secs(4);
/// Slow rooms hold up a pool if, while one of them runs, the other threads are blocked at least this often.
const OVERLAP_MIN: f64 = 0.2;

/// The threads that a room shares with its neighbors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum Threads {
    Rooms,
    /// The one thread of another process.
    External,
}

/// One room's long runs in one interval.
#[derive(Debug, Clone, Copy)]
pub(super) struct LongRuns {
    threads: Threads,
    time: Duration,
    /// The part of `time` beyond [`LONG_RUN`] for each run.
    overrun: Duration,
    latest: Duration,
}

#[derive(Debug)]
pub(super) struct RunSample {
    pub(super) elapsed: Duration,
    pub(super) room_threads: usize,
    pub(super) by_room: BTreeMap<RoomKey, LongRuns>,
}

/// A room that keeps blocking its thread.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::room) struct SlowRoom {
    pub(in crate::room) room: RoomKey,
    /// Whether the slow rooms leave this one's neighbors no free thread.
    pub(in crate::room) holds_up: bool,
    pub(in crate::room) threads: Threads,
    /// Its long runs, as a share of one thread.
    share: f64,
    latest_run: Duration,
}

#[derive(Debug, Default)]
pub(super) struct SlowRooms {
    /// The rooms that are in debt. Each run repays within 10 s, so the threads' time bounds their number.
    debtors: BTreeMap<RoomKey, Debtor>,
    room_threads: usize,
    /// The share of its threads that slow rooms block, for each pool that they hold up.
    held_up: Vec<(Threads, f64)>,
}

#[derive(Debug)]
struct Debtor {
    threads: Threads,
    debt: Duration,
    /// The time since its first long run.
    age: Duration,
    /// The overruns of its worst samples, shortest first.
    pauses: [Duration; PAUSES_MAX],
    /// The overruns of all its other samples.
    usual_overrun: Duration,
    /// These two decay alike, so their ratio is a moving average.
    blocked: Duration,
    observed: Duration,
    latest_run: Duration,
    is_slow: bool,
}

impl LongRuns {
    pub(super) const fn new(threads: Threads) -> Self {
        Self { threads, time: Duration::ZERO, overrun: Duration::ZERO, latest: Duration::ZERO }
    }

    pub(super) fn add(&mut self, run: Duration) {
        self.time += run;
        self.overrun += run.saturating_sub(LONG_RUN);
        self.latest = run;
    }
}

impl SlowRoom {
    /// Describes the problem for an operator.
    pub(in crate::room) fn cause(&self) -> String {
        let run_ms = self.latest_run.as_millis();
        let percent = self.share * 100.0;
        let effect = if self.holds_up { ", so the node's other rooms have to wait" } else { "" };
        format!("it blocks its thread for {run_ms} ms at a time, and {percent:.0}% of the time{effect}")
    }
}

impl SlowRooms {
    /// Returns the rooms that have just become slow.
    pub(super) fn handle_sample(&mut self, sample: RunSample) -> Vec<SlowRoom> {
        self.room_threads = sample.room_threads;
        self.debtors.retain(|_, debtor| debtor.repay(sample.elapsed));

        let mut new_rooms = Vec::new();
        for (room, runs) in sample.by_room {
            let debtor = self.debtors.entry(room.clone()).or_insert_with(|| Debtor::new(runs.threads));
            let was_slow = debtor.is_slow;
            debtor.handle_runs(runs);
            if debtor.is_slow && !was_slow {
                new_rooms.push(room);
            }
        }

        self.update();
        self.all().filter(|slow| new_rooms.contains(&slow.room)).collect()
    }

    pub(super) fn handle_ended(&mut self, room: &RoomKey) {
        if self.debtors.remove(room).is_some() {
            self.update();
        }
    }

    /// Whether no room has had a long run lately.
    pub(super) fn is_calm(&self) -> bool {
        self.debtors.is_empty()
    }

    /// The share of their threads that slow rooms block, or `None` if they hold up no other room.
    pub(super) fn blocked_share(&self) -> Option<f64> {
        self.held_up.iter().map(|(_, share)| *share).reduce(f64::max)
    }

    /// Returns the slow rooms, sorted by service and key.
    pub(super) fn all(&self) -> impl Iterator<Item = SlowRoom> {
        let slow = self.debtors.iter().filter(|(_, debtor)| debtor.is_slow);
        slow.map(move |(room, debtor)| SlowRoom {
            room: room.clone(),
            holds_up: self.held_up.iter().any(|(threads, _)| *threads == debtor.threads),
            threads: debtor.threads,
            share: debtor.share(),
            latest_run: debtor.latest_run,
        })
    }

    fn update(&mut self) {
        let pools = [(Threads::Rooms, self.room_threads.max(1)), (Threads::External, 1)];
        let held_up = pools.map(|(threads, count)| Some((threads, self.blocked_share_of(threads, count)?)));
        self.held_up = held_up.into_iter().flatten().collect();
    }

    fn blocked_share_of(&self, threads: Threads, count: usize) -> Option<f64> {
        let slow = self.debtors.values().filter(|debtor| debtor.is_slow && debtor.threads == threads);
        let shares: Vec<_> = slow.map(Debtor::share).collect();
        // A room blocks one thread at a time.
        if shares.len() < count {
            return None;
        }

        let share = (shares.iter().sum::<f64>() / count as f64).min(1.0);
        if share.powf((count - 1) as f64) >= OVERLAP_MIN { Some(share) } else { None }
    }
}

impl Debtor {
    const fn new(threads: Threads) -> Self {
        Self {
            threads,
            debt: Duration::ZERO,
            age: Duration::ZERO,
            pauses: [Duration::ZERO; PAUSES_MAX],
            usual_overrun: Duration::ZERO,
            blocked: Duration::ZERO,
            observed: Duration::ZERO,
            latest_run: Duration::ZERO,
            is_slow: false,
        }
    }

    /// Returns whether a debt is left.
    fn repay(&mut self, elapsed: Duration) -> bool {
        let decay = (-elapsed.div_duration_f64(AVERAGE_TIME)).exp();
        self.blocked = self.blocked.mul_f64(decay);
        self.observed = self.observed.mul_f64(decay) + elapsed;

        self.age += elapsed;
        self.debt = self.debt.saturating_sub(elapsed / TICKS_PER_LOSS);
        !self.debt.is_zero()
    }

    fn handle_runs(&mut self, runs: LongRuns) {
        // The first runs began before the observed time.
        if !self.age.is_zero() {
            self.blocked += runs.time;
        }
        self.latest_run = runs.latest;

        self.debt = (self.debt + runs.overrun).min(DEBT_MAX);
        self.usual_overrun += runs.overrun.min(self.pauses[0]);
        self.pauses[0] = runs.overrun.max(self.pauses[0]);
        self.pauses.sort_unstable();
        self.is_slow |= self.age >= SLOW_TIME && self.usual_overrun >= self.age / TICKS_PER_LOSS;
    }

    fn share(&self) -> f64 {
        if self.observed.is_zero() { 0.0 } else { self.blocked.div_duration_f64(self.observed).min(1.0) }
    }
}
