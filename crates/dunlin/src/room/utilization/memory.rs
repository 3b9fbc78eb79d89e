//! Estimates the share of one memory limit that a node needs. It uses no clock or I/O.
//!
//! An allocator keeps freed memory for reuse, and the system counts that as used. So the estimate remembers
//! the greatest *occupancy* (rooms and sessions) that each amount of memory has held. If the occupancy is
//! lower now, the difference counts as free, unless the memory grows nevertheless.

use std::collections::BTreeMap;

/// If the used memory grows to this share, none of it was free.
const EXHAUSTED: f64 = 0.95;
/// What an opening room may need while too few are running to tell: twice a script with large packages.
const UNKNOWN_ROOM_BYTES: f64 = (8 << 20) as f64;
const KNOWN_ROOMS_MIN: usize = 8;
/// The least that is reserved for an opening room, which may be of a larger kind than the running ones.
const ROOM_BYTES_MIN: f64 = (1 << 20) as f64;
/// The most that the running rooms' mean can reserve. If they are few, it is mostly channels and caches.
const ROOM_SHARE_MAX: f64 = 0.1;
/// A generous guess for a session. The memory that sessions don't explain belongs to rooms.
const SESSION_BYTES: f64 = (32 << 10) as f64;
/// The bounds of a room's weight, in sessions.
const ROOM_WEIGHT_MIN: f64 = 16.0;
const ROOM_WEIGHT_MAX: f64 = UNKNOWN_ROOM_BYTES / SESSION_BYTES;

/// What a limit applies to. Each number is a process ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MemoryKind {
    /// All of the node's processes, against the container's or the machine's memory.
    Resident,
    Data(u32),
    AddressSpace(u32),
    Heap(u32),
}

/// In bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct MemorySample {
    pub(super) kind: MemoryKind,
    pub(super) used: u64,
    pub(super) limit: u64,
    /// What was used without rooms. A process that replaces another has rooms from its first sample on.
    pub(super) empty: Option<u64>,
}

/// What the memory holds.
#[derive(Debug, Clone, Copy)]
pub(super) struct Occupancy {
    pub(super) rooms: f64,
    pub(super) sessions: f64,
}

/// All amounts are shares of the limit.
#[derive(Debug, Default)]
pub(super) struct MemoryEstimate {
    limit: u64,
    /// The least that was ever used, which no room can free.
    base: f64,
    /// The greatest occupancy for each percentage up to the current one.
    peaks: BTreeMap<u8, Occupancy>,
    needed: f64,
}

impl MemoryEstimate {
    pub(super) fn handle_sample(&mut self, sample: MemorySample, occupancy: Occupancy) {
        let limit = sample.limit.max(1);
        let used = (sample.used as f64 / limit as f64).min(1.0);
        if limit != self.limit {
            *self = Self { limit, base: used, ..Self::default() };
        }
        let empty = sample.empty.map_or(used, |bytes| bytes as f64 / limit as f64);
        self.base = self.base.min(used).min(empty);

        // After memory was returned to the system, the rest holds proportionally less.
        let percent = (used * 100.0) as u8;
        let mut peak = occupancy;
        for (higher, held) in self.peaks.split_off(&percent) {
            let remaining =
                if higher == percent { 1.0 } else { self.above_base(percent) / self.above_base(higher) };
            peak.rooms = peak.rooms.max(held.rooms * remaining);
            peak.sessions = peak.sessions.max(held.sessions * remaining);
        }
        self.peaks.insert(percent, peak);

        let kept = self.peaks.iter().map(|(&percent, &held)| {
            let vacancy = self.vacancy(percent, held, occupancy);
            self.kept(percent, vacancy, used)
        });
        self.needed = used - kept.fold(0.0, f64::max);
    }

    pub(super) const fn share(&self) -> f64 {
        self.needed
    }

    /// The share to set aside for a room until it runs.
    pub(super) fn reserve_per_room(&self, running: usize) -> f64 {
        let bytes_min = if running < KNOWN_ROOMS_MIN { UNKNOWN_ROOM_BYTES } else { ROOM_BYTES_MIN };
        let mean = if running == 0 { 0.0 } else { (self.needed - self.base) / running as f64 };
        let reserve = (2.0 * mean).min(ROOM_SHARE_MAX);
        reserve.max(bytes_min / self.limit as f64)
    }

    /// The share of what the memory `held` at `percent` that is gone `now`.
    ///
    /// Rejected players stay connected. If a large room weighed only a few of them, a growing crowd would
    /// keep the node full after all its rooms have ended.
    fn vacancy(&self, percent: u8, held: Occupancy, now: Occupancy) -> f64 {
        let total_weight = self.above_base(percent) * self.limit as f64 / SESSION_BYTES;
        let room_weight = (total_weight - held.sessions) / held.rooms.max(1.0);
        let room_weight = room_weight.clamp(ROOM_WEIGHT_MIN, ROOM_WEIGHT_MAX);

        let weight = |occupancy: Occupancy| occupancy.rooms * room_weight + occupancy.sessions;
        if weight(now) < weight(held) { 1.0 - weight(now) / weight(held) } else { 0.0 }
    }

    /// The free memory, judging by the peak at `percent`, of whose occupancy `vacancy` is gone.
    fn kept(&self, percent: u8, vacancy: f64, used: f64) -> f64 {
        // Near the limit, a wrong guess would be fatal.
        if used >= EXHAUSTED && vacancy < 0.5 {
            return 0.0;
        }

        let then = f64::from(percent + 1) / 100.0;
        let confidence = if used <= then {
            1.0
        } else if used < EXHAUSTED {
            (EXHAUSTED - used) / (EXHAUSTED - then)
        } else {
            0.0
        };
        self.above_base(percent) * vacancy * confidence
    }

    fn above_base(&self, percent: u8) -> f64 {
        (f64::from(percent) / 100.0 - self.base).max(0.0)
    }
}
