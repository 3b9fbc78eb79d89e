//! The rule that decides when a node is full. It uses no clock or I/O.
//!
//! Invariants: a shortage of CPU rejects only new rooms; a room of a higher [`Priority`] is admitted whenever
//! one of a lower priority is; one slow room diverts new rooms, but rejects none, or it could close a server.

use std::collections::BTreeMap;

use dunlin_cluster_proto::rooms::RoomKey;
use serde::Serialize;

use super::cpu::{CpuEstimate, CpuSample};
use super::memory::{MemoryEstimate, MemoryKind, MemorySample, Occupancy};
use super::slow::{RunSample, SlowRoom, SlowRooms};
use super::slow_start::{Forecast, Probe, SlowStart};

/// The utilization at which a node is full. The rest is for running rooms, which gain members and state.
pub(crate) const FULL: f64 = 0.8;
/// A full node stays full down to this utilization, so that noise doesn't admit room after room.
const FULL_UNTIL: f64 = 0.75;
/// The share of memory at which saved rooms stay in their store.
const STORED_MEMORY_MAX: f64 = 0.9;
/// The share of memory at which a node would rather lose one more room than all of them.
const UNSAVED_MEMORY_MAX: f64 = 0.95;
/// How far the rooms that open at the same time may exceed their share of memory.
const OVERSHOOT_MAX: f64 = 0.04;
/// With fewer rooms, rejecting one wouldn't relieve a busy machine.
const BUSY_ROOMS_MIN: usize = 4;
/// Above this utilization, placement considers all of a node's work and memory, and not only its rooms' time.
const CROWDED: f64 = 0.5;
/// The least share of memory that counts as space for rooms, however much an idle node needs.
const ROOM_MEMORY_MIN: f64 = 0.1;

/// How much of its capacity a node uses. At 0.8, it is *full*.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize)]
#[non_exhaustive]
pub struct Utilization {
    /// The greater of `cpu` and `memory`.
    pub total: f64,
    /// The share of its cores or threads that the node needs to run all ticks. An overloaded node exceeds 1.
    /// It includes the time in which [slow rooms](crate::RoomCondition::Slow) leave the others no thread,
    /// although that alone doesn't make the node full.
    pub cpu: f64,
    /// The share of its tightest memory limit, without what its allocator only keeps for reuse.
    pub memory: f64,
    /// Whether new rooms avoid the node. It rejects them if it has
    /// [`rejects_when_full`](crate::GateConfig::rejects_when_full).
    pub is_full: bool,
}

/// Which rooms a node has space for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Pressure {
    #[default]
    Normal,
    /// All, but they would have to wait for slow rooms.
    HeldUp,
    /// Only those that already exist.
    Full,
    /// Only those that would otherwise be lost.
    OutOfMemory,
}

/// The capacity that a node keeps free for the running rooms of overloaded nodes.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(crate) enum Reserve {
    #[default]
    None,
    /// The node has only just joined, and doesn't know the others' loads yet.
    Unknown,
    /// Both are shares of this node's capacity.
    Kept {
        share: f64,
        /// What one of those rooms needs, and therefore probably a new one too.
        room_share: f64,
    },
}

/// What a room loses if it is rejected, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum Priority {
    New,
    /// It exists, and can wait in its store.
    Stored,
    /// It exists only in the memory of another node, which may be stopping.
    Unsaved,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum Shortage {
    Cpu,
    Memory,
    RoomsMax,
    /// The node's remaining capacity is in its [`Reserve`].
    Relief,
    /// The cluster couldn't hold the room once a deployment has stopped its old nodes.
    Deployment,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum Activity {
    Ticking,
    Quiet,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The room is admitted, but the measurements don't show it yet.
    Opening,
    Running,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Admit,
    /// Ask again when the node has learned more. If time runs out, reject the room for this shortage, or
    /// admit it if there is none.
    Wait(Option<Shortage>),
    Reject(Shortage),
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RoomCount {
    pub(super) all: usize,
    pub(super) ticking: usize,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Shares {
    pub(super) cpu: f64,
    pub(super) memory: f64,
}

/// The node's load when it last had no room with long runs.
#[derive(Debug, Clone, Copy, Default)]
struct Calm {
    utilization: f64,
    rooms: usize,
}

#[derive(Debug, Default)]
pub(super) struct Rule {
    cpu: CpuEstimate,
    slow: SlowRooms,
    calm: Calm,
    memory: BTreeMap<MemoryKind, MemoryEstimate>,
    /// `None` on a node that measures nothing.
    slow_start: Option<SlowStart>,
    reserve: Reserve,
    /// The further new rooms that a deployment leaves space for.
    quota: Option<usize>,
    /// The share of memory that the node used when it last had no rooms.
    idle_memory: f64,
    opening: RoomCount,
    running: RoomCount,
    sessions: usize,
    /// Replaces the estimates in a test.
    simulated: Option<Shares>,
    /// Whether the CPU estimate is only reported, and never rejects or delays a room.
    ignores_measured_cpu: bool,
    /// Why the node is full.
    shortage: Option<Shortage>,
}

impl Rule {
    pub(super) fn handle_cpu(&mut self, sample: &CpuSample) {
        self.cpu.handle_sample(sample, self.running);
        self.update();
    }

    /// Returns the rooms that have just become slow.
    pub(super) fn handle_long_runs(&mut self, sample: RunSample) -> Vec<SlowRoom> {
        if self.ignores_measured_cpu {
            return Vec::new();
        }

        let new_rooms = self.slow.handle_sample(sample);
        if self.slow.is_calm() {
            self.calm = Calm { utilization: self.utilization().total, rooms: self.admitted().all };
        }
        new_rooms
    }

    pub(super) fn handle_room_ended(&mut self, room: &RoomKey) {
        self.slow.handle_ended(room);
    }

    pub(super) fn enable_slow_start(&mut self) {
        self.slow_start.get_or_insert_default();
    }

    pub(super) const fn ignore_measured_cpu(&mut self) {
        self.ignores_measured_cpu = true;
    }

    pub(super) fn handle_probe(&mut self, probe: Probe) {
        if let Some(slow_start) = &mut self.slow_start {
            slow_start.handle_probe(probe, self.running.ticking);
        }
    }

    pub(super) const fn set_reserve(&mut self, reserve: Reserve) {
        self.reserve = reserve;
    }

    pub(super) const fn set_quota(&mut self, quota: Option<usize>) {
        self.quota = quota;
    }

    /// Takes all limits that currently apply.
    pub(super) fn handle_memory(&mut self, samples: &[MemorySample]) {
        let occupancy = self.occupancy();
        self.memory.retain(|kind, _| samples.iter().any(|sample| sample.kind == *kind));
        for sample in samples {
            self.memory.entry(sample.kind).or_default().handle_sample(*sample, occupancy);
        }
        self.update();
    }

    pub(super) const fn handle_sessions(&mut self, count: usize) {
        self.sessions = count;
    }

    pub(super) fn simulate(&mut self, shares: Shares) {
        self.simulated = Some(shares);
        self.update();
    }

    /// Counts a room that [`decide`](Self::decide) has let in.
    pub(super) fn admit(&mut self, activity: Activity) {
        // The measurements will show the room only after the next reserve has been set.
        if let Reserve::Kept { share, room_share } = &mut self.reserve {
            *share += *room_share;
        }
        self.quota = self.quota.map(|quota| quota.saturating_sub(1));
        self.add_room(Phase::Opening, activity);
    }

    pub(super) fn add_room(&mut self, phase: Phase, activity: Activity) {
        let count = self.count_mut(phase);
        count.all += 1;
        count.ticking += usize::from(activity == Activity::Ticking);
        self.update();
    }

    /// The next sample shows whether this has made space.
    pub(super) fn remove_room(&mut self, phase: Phase, activity: Activity) {
        let count = self.count_mut(phase);
        count.all -= 1;
        count.ticking -= usize::from(activity == Activity::Ticking);
    }

    pub(super) fn decide(&self, priority: Priority, activity: Activity) -> Decision {
        match priority {
            Priority::New => self.decide_new(activity),
            Priority::Stored => self.decide_by_memory(STORED_MEMORY_MAX),
            Priority::Unsaved => self.decide_by_memory(UNSAVED_MEMORY_MAX),
        }
    }

    pub(super) const fn cores(&self) -> f64 {
        self.cpu.cores()
    }

    pub(super) fn utilization(&self) -> Utilization {
        let Shares { cpu, memory } = self.shares();
        let cpu = cpu.max(self.slow.blocked_share().unwrap_or_default());
        Utilization { total: cpu.max(memory), cpu, memory, is_full: self.shortage.is_some() }
    }

    pub(super) fn slow_rooms(&self) -> Vec<SlowRoom> {
        self.slow.all().collect()
    }

    pub(super) fn is_held_up(&self) -> bool {
        self.slow.blocked_share().is_some()
    }

    /// The share of the node that a room needs if it isn't held up. Rooms that skip most of their ticks don't
    /// show that, so the earlier load counts, unless most rooms have arrived since.
    pub(super) fn room_share(&self) -> f64 {
        let rooms = self.admitted().all.max(1);
        if self.calm.rooms * 2 >= rooms {
            return self.calm.utilization / self.calm.rooms as f64;
        }

        let Shares { cpu, memory } = self.shares();
        cpu.max(memory) / rooms as f64
    }

    /// Unlike the utilization, this leaves out the memory that stays behind if the node's rooms move.
    pub(super) fn fill(&self) -> f64 {
        let Shares { cpu, memory } = self.shares();
        // A slow room's load says nothing about what further rooms would need.
        let cpu = if self.is_held_up() { cpu.min(self.calm.utilization) } else { cpu };
        let by_cpu = if self.ignores_measured_cpu && self.simulated.is_none() { 0.0 } else { cpu / FULL };
        let by_memory = (memory - self.idle_memory) / (FULL - self.idle_memory).max(ROOM_MEMORY_MIN);
        by_cpu.max(by_memory).max(f64::from(self.shortage.is_some()))
    }

    pub(super) fn pressure(&self) -> Pressure {
        match self.shortage {
            None if self.is_held_up() => Pressure::HeldUp,
            None => Pressure::Normal,
            Some(_) if self.shares().memory >= STORED_MEMORY_MAX => Pressure::OutOfMemory,
            Some(_) => Pressure::Full,
        }
    }

    /// What placement compares, in thousandths of a thread.
    pub(super) fn placement_load(&self) -> u32 {
        let crowding = (self.utilization().total - CROWDED).max(0.0) / (1.0 - CROWDED);
        ((self.cpu.room_threads_needed(self.admitted()) + crowding) * 1000.0) as u32
    }

    fn decide_new(&self, activity: Activity) -> Decision {
        if let Some(shortage) = self.shortage {
            return Decision::Reject(shortage);
        }
        if self.quota == Some(0) {
            return Decision::Reject(Shortage::Deployment);
        }

        let decisions =
            [self.decide_by_memory(FULL), self.decide_by_reserve(), self.decide_by_pace(activity)];
        decisions.into_iter().fold(Decision::Admit, Decision::stricter)
    }

    fn decide_by_memory(&self, memory_max: f64) -> Decision {
        if self.shares().memory >= memory_max {
            return Decision::Reject(Shortage::Memory);
        }

        let has_space = self.memory.values().all(|memory| {
            let reserved = memory.reserve_per_room(self.running.all) * self.opening.all as f64;
            memory.share() + reserved < memory_max + OVERSHOOT_MAX
        });
        if has_space { Decision::Admit } else { Decision::Wait(Some(Shortage::Memory)) }
    }

    fn decide_by_reserve(&self) -> Decision {
        match self.reserve {
            Reserve::Unknown => Decision::Wait(None),
            Reserve::Kept { share, room_share } if self.utilization().total + share + room_share > FULL => {
                Decision::Reject(Shortage::Relief)
            }
            Reserve::Kept { .. } | Reserve::None => Decision::Admit,
        }
    }

    fn decide_by_pace(&self, activity: Activity) -> Decision {
        let is_paced =
            activity == Activity::Ticking && self.simulated.is_none() && !self.ignores_measured_cpu;
        if !is_paced {
            return Decision::Admit;
        }
        let Some(slow_start) = self.slow_start.as_ref() else { return Decision::Admit };

        match slow_start.forecast(self.admitted().ticking) {
            Forecast::Fits => Decision::Admit,
            // Rooms that are merely slow to open must not make an idle node reject others.
            Forecast::Unknown => Decision::Wait(None),
            Forecast::Doubtful => Decision::Wait(Some(Shortage::Cpu)),
            Forecast::TooMany => Decision::Reject(Shortage::Cpu),
        }
    }

    fn update(&mut self) {
        let Shares { cpu, memory } = self.shares();
        if self.admitted().all == 0 {
            self.idle_memory = memory;
        }

        let limit = |shortage| if self.shortage == Some(shortage) { FULL_UNTIL } else { FULL };
        let has_rooms = self.admitted().all >= BUSY_ROOMS_MIN;
        let counts_cpu = self.simulated.is_some() || (has_rooms && !self.ignores_measured_cpu);

        self.shortage = if memory >= limit(Shortage::Memory) {
            Some(Shortage::Memory)
        } else if cpu >= limit(Shortage::Cpu) && counts_cpu {
            Some(Shortage::Cpu)
        } else {
            None
        };
    }

    fn shares(&self) -> Shares {
        self.simulated.unwrap_or_else(|| Shares {
            cpu: self.cpu.share(self.admitted()),
            memory: self.memory.values().map(MemoryEstimate::share).fold(0.0, f64::max),
        })
    }

    const fn admitted(&self) -> RoomCount {
        RoomCount {
            all: self.opening.all + self.running.all,
            ticking: self.opening.ticking + self.running.ticking,
        }
    }

    const fn occupancy(&self) -> Occupancy {
        Occupancy { rooms: self.running.all as f64, sessions: self.sessions as f64 }
    }

    const fn count_mut(&mut self, phase: Phase) -> &mut RoomCount {
        match phase {
            Phase::Opening => &mut self.opening,
            Phase::Running => &mut self.running,
        }
    }
}

impl Decision {
    /// The decision for a room that can't wait any longer.
    pub(super) const fn at_deadline(self) -> Self {
        match self {
            Self::Admit | Self::Wait(None) => Self::Admit,
            Self::Wait(Some(shortage)) | Self::Reject(shortage) => Self::Reject(shortage),
        }
    }

    fn stricter(self, other: Self) -> Self {
        let strictness = |decision| match decision {
            Self::Admit => 0,
            Self::Wait(None) => 1,
            Self::Wait(Some(_)) => 2,
            Self::Reject(_) => 3,
        };
        if strictness(other) > strictness(self) { other } else { self }
    }
}

impl Shortage {
    pub(in crate::room) const ALL: [Self; 5] =
        [Self::Cpu, Self::Memory, Self::RoomsMax, Self::Relief, Self::Deployment];

    pub(in crate::room) const fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::RoomsMax => "rooms_max",
            Self::Relief => "relief",
            Self::Deployment => "deployment",
        }
    }
}
