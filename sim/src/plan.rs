//! The parameters of a run: sizes, rates and times, all drawn from the seed.
//!
//! With fixed rates, a bug that needs many crashes and few lost messages would not be found. So each run has rates of its own, many of which are zero.

use std::ops::RangeInclusive;

use fastrand::Rng;

use crate::machine::Subject;

/// Simulated time. A tick of a member with an accurate clock lasts [`TICK`] units.
pub(crate) type Time = u64;

/// Length of a tick.
pub(crate) const TICK: Time = 10;

/// Milliseconds in a unit of time.
pub(crate) const UNIT_MS: u64 = 10;

/// Time with faults.
const LENGTHS: RangeInclusive<Time> = 1_500..=5_000;

/// A recurring event with a duration.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Spells {
    /// Average time between two of them; 0 means never.
    pub(crate) pause: Time,
    /// Longest duration.
    pub(crate) len_max: Time,
}

/// Parameters of a run.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) subject: Subject,
    pub(crate) members: u64,
    /// Initial members; the others join later.
    pub(crate) first_members: u64,
    pub(crate) length: Time,
    pub(crate) latency: RangeInclusive<Time>,
    /// Share of messages that are lost, duplicated, or much delayed.
    pub(crate) drop: f64,
    pub(crate) duplicate: f64,
    pub(crate) straggle: f64,
    /// Share of lost messages that are reported to their sender.
    pub(crate) report_lost: f64,
    pub(crate) partitions: Spells,
    /// Share of partitions in only one direction.
    pub(crate) one_way: f64,
    pub(crate) pauses: Spells,
    pub(crate) crashes: Spells,
    /// Share of crashes in which the machine keeps running.
    pub(crate) process_crash: f64,
    /// Share of writes during or after which the member crashes.
    pub(crate) crash_after_write: f64,
    pub(crate) crash_in_write: f64,
    /// Share of elections after which the new leader crashes, mostly before its term is on its disk.
    pub(crate) crash_after_election: f64,
    /// Share of elections after which the new leader is cut off, before it has sent anything or soon afterwards.
    pub(crate) cut_after_election: f64,
    /// Times with full disks.
    pub(crate) fills: Spells,
    /// Share of members without room for a snapshot until the faults end.
    pub(crate) small_disks: f64,
    /// Share of results of snapshots that a busy task receives late.
    pub(crate) busy: f64,
    /// Errors of operators with directories and configurations.
    pub(crate) operator_errors: Spells,
    /// Requests to transfer leadership.
    pub(crate) transfers: Spells,
    /// Changes in which members lose and get votes.
    pub(crate) changes: Spells,
    /// Share of changes in which one member loses its vote and another one gets one.
    pub(crate) joint_changes: f64,
    /// Length of a tick of each member.
    pub(crate) ticks: Vec<Time>,
    pub(crate) write: RangeInclusive<Time>,
    pub(crate) apply: RangeInclusive<Time>,
    /// Delay until the task receives the result of a thread.
    pub(crate) tell: RangeInclusive<Time>,
    pub(crate) image: RangeInclusive<Time>,
    pub(crate) snapshot_entries: u64,
    pub(crate) snapshot_tail: u64,
    pub(crate) segment_len: u64,
    pub(crate) steps_max: usize,
    pub(crate) core_seed: u64,
    pub(crate) election_ticks: usize,
    pub(crate) append_len_max: u64,
    pub(crate) appends_in_flight_max: usize,
    pub(crate) committed_len_max: u64,
    pub(crate) clients: usize,
    pub(crate) lease_clients: usize,
    pub(crate) lock_clients: usize,
    /// Pauses of clients.
    pub(crate) client_pauses: Spells,
    pub(crate) watchers: usize,
    /// Number of clients that stores remember.
    pub(crate) clients_max: usize,
    pub(crate) keys: u64,
    pub(crate) think: RangeInclusive<Time>,
    pub(crate) request_timeout: Time,
    pub(crate) tries_max: u32,
    /// Share of reads among operations.
    pub(crate) reads: f64,
    /// Share of attempts at another member than the previous one.
    pub(crate) move_on: f64,
    /// Number of entries between two comparisons of the stores.
    pub(crate) compare_every: u64,
    /// Whether events of the same moment share the steps of a driver.
    pub(crate) shares_steps: bool,
}

impl Plan {
    /// Draws the parameters.
    pub(crate) fn draw(subject: Subject, rng: &mut Rng) -> Self {
        let members = if rng.bool() { 3 } else { 5 };
        let drift = rng.u64(0..=3);
        let mut plan = Self {
            subject,
            members,
            first_members: if rng.u8(0..6) == 0 { 1 } else { members },
            length: rng.u64(LENGTHS),
            latency: 1..=pick(rng, &[1, 3, 8, 20]),
            drop: share(rng, 0.2),
            duplicate: share(rng, 0.2),
            straggle: share(rng, 0.1),
            report_lost: share(rng, 1.0),
            partitions: spells(rng, 200..=1_500, &[50, 200, 600]),
            one_way: share(rng, 1.0),
            pauses: spells(rng, 200..=1_500, &[30, 150, 400]),
            crashes: spells(rng, 60..=1_000, &[5, 40, 300]),
            process_crash: share(rng, 1.0),
            crash_after_write: share(rng, 0.2),
            crash_in_write: share(rng, 0.05),
            fills: spells(rng, 200..=1_500, &[30, 150, 400]),
            small_disks: share(rng, 1.0),
            busy: share(rng, 1.0),
            operator_errors: spells(rng, 200..=1_500, &[20, 100, 400]),
            transfers: spells(rng, 50..=1_000, &[1]),
            changes: spells(rng, 5..=150, &[1]),
            joint_changes: share(rng, 1.0),
            ticks: (0..members).map(|_| rng.u64(TICK - drift..=TICK + drift)).collect(),
            write: 0..=pick(rng, &[0, 2, 10, 40]),
            apply: 0..=pick(rng, &[0, 1, 10, 60]),
            tell: 0..=pick(rng, &[0, 0, 2, 10]),
            image: 1..=pick(rng, &[1, 20, 150]),
            snapshot_entries: pick(rng, &[3, 10, 30, 100_000]),
            snapshot_tail: pick(rng, &[0, 3, 20]),
            segment_len: pick(rng, &[200, 1_000, 8_000]),
            steps_max: pick(rng, &[2, 4, 256]),
            core_seed: rng.u64(..),
            election_ticks: pick(rng, &[5, 10, 10, 15]),
            append_len_max: pick(rng, &[1, 200, 1 << 20]),
            appends_in_flight_max: pick(rng, &[1, 4, 256]),
            committed_len_max: pick(rng, &[1, 200, 4 << 20]),
            clients: rng.usize(2..=6),
            lease_clients: rng.usize(0..=2),
            lock_clients: pick(rng, &[0, 2, 3]),
            client_pauses: spells(rng, 100..=1_000, &[30, 150, 400]),
            watchers: rng.usize(0..=2),
            clients_max: pick(rng, &[16_384, 16_384, 5, 12]),
            keys: rng.u64(1..=4),
            think: 0..=pick(rng, &[2, 20, 100]),
            request_timeout: pick(rng, &[30, 100, 250]),
            tries_max: pick(rng, &[1, 3, 8]),
            reads: 0.1 + 0.7 * rng.f64(),
            move_on: share(rng, 1.0),
            compare_every: pick(rng, &[1, 8, 8, 16]),
            crash_after_election: share(rng, 0.5),
            cut_after_election: share(rng, 0.1),
            shares_steps: rng.bool(),
        };

        match rng.u8(0..8) {
            _ if plan.first_members == 1 && rng.bool() => plan.keep_lone_voter(),
            0 => plan.compact_early(),
            1 => plan.elect_often(),
            2 => plan.cut_off_leaders(),
            3 => plan.return_late(),
            _ => {}
        }
        plan
    }

    /// The first member stays the only voter, and often crashes while its slow disk writes the term of an election. The next election then has
    /// for the same term, and its learners must not have received entries of the first one.
    fn keep_lone_voter(&mut self) {
        self.changes = Spells::default();
        self.crash_after_election = 0.5;
        self.write = 0..=40;
        self.latency = 1..=3;
    }

    /// Entries are sent one by one, and the leader compacts its log at once. So members often need snapshots, also while they still apply
    /// entries. Snapshots and their results are lost, and no other leader sends them again.
    fn compact_early(&mut self) {
        self.snapshot_entries = 3;
        self.snapshot_tail = 0;
        self.image = 1..=1;
        self.append_len_max = 1;
        self.appends_in_flight_max = 1;
        self.committed_len_max = 1;
        self.apply = 0..=60;
        self.drop = 0.05;
        self.busy = 0.5;

        self.crashes = Spells::default();
        self.transfers = Spells::default();
        self.pauses = Spells::default();
        self.crash_after_write = 0.0;
        self.crash_in_write = 0.0;
        self.crash_after_election = 0.0;
        self.changes.pause = 15;
    }

    /// Terms are short, and messages of earlier terms arrive late. Members crash during writes and restart at once.
    fn elect_often(&mut self) {
        self.election_ticks = 5;
        self.partitions.pause = 0;
        self.transfers = Spells { pause: 60, len_max: 1 };
        self.crashes.len_max = 5;
        self.crash_after_election = 0.3;
        self.crash_in_write = 0.1;
        self.write = 0..=40;
        self.straggle = 0.2;
    }

    /// Leaders are isolated soon after their election, with entries that no other member has. Each one sends its entries one by one, those of earlier terms
    /// first.
    fn cut_off_leaders(&mut self) {
        self.election_ticks = 5;
        self.partitions = Spells { pause: 0, len_max: 400 };
        self.cut_after_election = 0.8;
        self.append_len_max = 1;
        self.appends_in_flight_max = 1;
        self.think = 0..=2;
        self.reads = 0.2;
    }

    /// Members return after long outages, and the leader has compacted the entries that they lack. They still apply their own entries, changes of members among
    /// them, when they receive its snapshot.
    fn return_late(&mut self) {
        self.crashes = Spells { pause: 250, len_max: 400 };
        self.crash_after_write = 0.0;
        self.crash_in_write = 0.0;
        self.crash_after_election = 0.0;
        self.partitions.pause = 0;
        self.cut_after_election = 0.0;
        self.snapshot_entries = 10;
        self.snapshot_tail = 0;
        self.image = 1..=1;
        // Members without room for a snapshot have the longest logs.
        self.small_disks = 0.3;
        self.latency = 1..=3;
        self.apply = 0..=60;
        self.committed_len_max = 4 << 20;
        self.think = 0..=2;
        self.changes.pause = 15;
    }

    /// A healthy group with the default timing, and a few clients that write steadily.
    pub(crate) fn remove_faults(&mut self) {
        self.calm_down();
        self.partitions = Spells::default();
        self.pauses = Spells::default();
        self.crashes = Spells::default();
        self.fills = Spells::default();
        self.operator_errors = Spells::default();
        self.transfers = Spells::default();
        self.changes = Spells::default();
        self.client_pauses = Spells::default();

        self.first_members = self.members;
        self.small_disks = 0.0;
        self.ticks.fill(TICK);
        self.election_ticks = 10;
        self.steps_max = 256;
        self.appends_in_flight_max = 256;
        self.append_len_max = 1 << 20;
        self.committed_len_max = 4 << 20;
        self.snapshot_entries = 30;
        self.snapshot_tail = 20;
        self.compare_every = 16;

        self.clients = 3;
        self.lease_clients = 1;
        self.lock_clients = 0;
        self.clients_max = 16_384;
        self.think = 0..=60;
        self.reads = 0.1;
        self.request_timeout = 50;
        self.tries_max = 8;
        self.move_on = 1.0;
    }

    /// The parameters after the end of the faults: a network and disks that work.
    pub(crate) fn calm_down(&mut self) {
        self.latency = 1..=3;
        self.drop = 0.0;
        self.duplicate = 0.0;
        self.straggle = 0.0;
        self.crash_after_write = 0.0;
        self.crash_in_write = 0.0;
        self.crash_after_election = 0.0;
        self.cut_after_election = 0.0;
        self.busy = 0.0;
        self.write = 0..=2;
        self.apply = 0..=1;
        self.tell = 0..=1;
        self.image = 1..=10;
        // Too frequent retries would keep a slow group from catching up.
        self.request_timeout = self.request_timeout.max(300);
    }
}

/// A random element.
fn pick<T: Copy>(rng: &mut Rng, of: &[T]) -> T {
    // The list is never empty; the first element only satisfies the type.
    rng.choice(of).copied().unwrap_or(of[0])
}

/// A random share up to a limit: often zero, and small values are more frequent than large ones.
fn share(rng: &mut Rng, max: f64) -> f64 {
    if rng.u8(0..3) == 0 { 0.0 } else { max * rng.f64().powi(2) }
}

fn spells(rng: &mut Rng, pauses: RangeInclusive<Time>, len_max: &[Time]) -> Spells {
    let pause = if rng.u8(0..3) == 0 { 0 } else { rng.u64(pauses) };
    Spells { pause, len_max: pick(rng, len_max) }
}
