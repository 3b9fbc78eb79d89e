//! Paces a burst of ticking rooms until the node has measured what they cost. It uses no clock or I/O.
//!
//! The estimate of `cpu.rs` ignores a single pause, so it lags by a second or two, and a waiting crowd would
//! overload an idle node in that time. Rooms that arrive faster than it can follow open in steps instead.
//! Short *probes* measure each step, and predict how many rooms fit.
//!
//! Invariant: it doesn't affect a node whose number of ticking rooms changes slowly, whatever they cost.

use std::collections::VecDeque;
use std::time::Duration;

use super::cpu::PREDICTIVE_THREADS_MIN;
use super::rule::FULL;

/// After this time, the estimate of `cpu.rs` fully includes a room, even one in another process.
const SETTLE_TIME: Duration = Duration::from_millis(2_500);
/// That estimate can extrapolate this many further rooms, or a quarter of the settled ones if that is more.
const UNSETTLED_ROOMS_MAX: usize = 4;
/// Each step may multiply the measured rooms by this. It bounds the harm of a wrong probe.
const GROWTH_MAX: usize = 4;
/// A room's cost is the mean of the probes in this time.
const COST_TIME: Duration = Duration::from_millis(800);
/// Probes that cover less time may be too high, because the rooms' code is still cold. They may also be too
/// low, because they miss the ticks that haven't finished, and a room's load begins only with its players.
const CERTAIN_TIME: Duration = Duration::from_millis(400);
/// Until then, they let rooms fill only this share, so that they can be wrong by half.
const UNCERTAIN_SHARE_MAX: f64 = FULL / 2.0;
/// The first rooms are measured for this long, because their first probe may show none of their load.
const FIRST_STEP_TIME: Duration = Duration::from_millis(200);

/// What the ticks have needed since the previous probe.
#[derive(Debug, Clone, Copy)]
pub(super) struct Probe {
    pub(super) elapsed: Duration,
    /// Their share of the node's CPU, including the ticks that were skipped.
    pub(super) share: f64,
}

/// Whether one more ticking room fits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Forecast {
    Fits,
    /// The previous step hasn't been measured yet.
    Unknown,
    /// It doesn't seem to, but further probes may correct that.
    Doubtful,
    TooMany,
}

#[derive(Debug, Default)]
pub(super) struct SlowStart {
    /// The probes of the last [`SETTLE_TIME`], newest first.
    entries: VecDeque<Entry>,
    /// The rooms that have been ticking for all of that time.
    settled: usize,
    step: Option<Step>,
}

#[derive(Debug, Clone, Copy)]
struct Entry {
    probe: Probe,
    rooms_before: usize,
    rooms_after: usize,
}

/// The latest number of rooms that has been measured.
#[derive(Debug, Clone, Copy)]
struct Step {
    rooms: usize,
    /// Each room's share of the node's CPU.
    room_share: f64,
    measured_for: Duration,
}

impl SlowStart {
    /// Takes a probe, and the ticking rooms that are running at its end.
    pub(super) fn handle_probe(&mut self, probe: Probe, rooms: usize) {
        let rooms_before = self.entries.front().map_or(0, |entry| entry.rooms_after);
        self.entries.push_front(Entry { probe, rooms_before, rooms_after: rooms });
        self.entries.truncate(self.latest(SETTLE_TIME).count());

        self.settled = self.entries.iter().map(Entry::rooms).min().unwrap_or_default();
        self.step = self.measure_step();
    }

    /// Judges a new ticking room on a node that has already admitted `rooms` of them.
    pub(super) fn forecast(&self, rooms: usize) -> Forecast {
        if rooms < self.settled + UNSETTLED_ROOMS_MAX.max(self.settled / 4) {
            return Forecast::Fits;
        }
        let Some(step) = self.step else { return Forecast::Unknown };

        let is_predictive = step.room_share * step.rooms as f64 >= PREDICTIVE_THREADS_MIN;
        // The new room counts too. If rooms are large, it would use up the margin for a probe's error.
        let needed = step.room_share * (rooms + 1) as f64;
        let is_certain = step.measured_for >= CERTAIN_TIME;
        if is_predictive && needed > FULL {
            return if is_certain { Forecast::TooMany } else { Forecast::Doubtful };
        }

        let is_measured = step.rooms > UNSETTLED_ROOMS_MAX || step.measured_for >= FIRST_STEP_TIME;
        let has_margin = is_certain || needed <= UNCERTAIN_SHARE_MAX;
        let is_within_step = rooms < step.rooms * GROWTH_MAX;
        if is_measured && has_margin && is_within_step { Forecast::Fits } else { Forecast::Unknown }
    }

    fn measure_step(&self) -> Option<Step> {
        let steady = || self.latest(COST_TIME).filter(|entry| entry.is_steady());
        let rooms = steady().next()?.rooms();

        // Fewer rooms share the same overhead, so earlier steps would overstate the cost.
        let mut measured_for = Duration::ZERO;
        let mut used_seconds = 0.0;
        let mut room_seconds = 0.0;
        for entry in steady().filter(|entry| entry.rooms() * 2 >= rooms) {
            let Probe { elapsed, share } = entry.probe;
            measured_for += elapsed;
            used_seconds += elapsed.as_secs_f64() * share;
            room_seconds += elapsed.as_secs_f64() * entry.rooms() as f64;
        }
        Some(Step { rooms, room_share: used_seconds / room_seconds, measured_for })
    }

    /// The entries that ended within the last `time`.
    fn latest(&self, time: Duration) -> impl Iterator<Item = &Entry> {
        let mut age = Duration::ZERO;
        self.entries.iter().take_while(move |entry| {
            let is_recent = age < time;
            age += entry.probe.elapsed;
            is_recent
        })
    }
}

impl Entry {
    /// The rooms that ticked throughout the probe.
    fn rooms(&self) -> usize {
        self.rooms_before.min(self.rooms_after)
    }

    /// Whether nearly all of the probe's work belongs to those rooms.
    fn is_steady(&self) -> bool {
        self.rooms() > 0 && self.rooms_before.abs_diff(self.rooms_after) <= self.rooms() / 4
    }
}
