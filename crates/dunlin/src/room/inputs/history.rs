//! Lag compensation: [`History`] stores recent ticks, so a room can check a hit against what a member saw.
//!
//! Invariant: entry times increase, and every entry but the oldest is within the bound of the newest.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use metrics::counter;
use serde::{Deserialize, Serialize};

use crate::context::ms;
use crate::room::handle::Room;

/// Covers a 200 ms round trip, the client's rendering delay, and the time that an input spends queued.
const DEFAULT_BOUND: Duration = Duration::from_millis(500);

/// The values of recent ticks, such as all target positions. It moves and is stored with its room.
///
/// The *bound* limits how far back a member can rewind, and therefore how long a target can still be hit
/// after taking cover. The default is 500 ms.
///
/// If `dunlin_room_rewinds_beyond_bound_total` keeps rising, the bound is too short for your players'
/// connections. Interpolation and the input buffer use part of it: about 170 ms with 50 ms rounds and ticks.
/// So the default covers a round trip of about 300 ms, and this room one of about 600 ms:
///
/// ```
/// use std::time::Duration;
///
/// use dunlin::{History, Inputs};
///
/// struct Arena {
///     inputs: Inputs<f32>,
///     past: History<Vec<f32>>,
/// }
///
/// impl Default for Arena {
///     fn default() -> Self {
///         Self { inputs: Inputs::default(), past: History::new(Duration::from_millis(800)) }
///     }
/// }
/// ```
#[doc(alias = "LagCompensation")]
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct History<T> {
    bound: Duration,
    /// Values with their times on the room's clock, oldest first.
    entries: VecDeque<(u64, T)>,
    /// The metric label. Set by the first `record` on this node.
    #[serde(skip)]
    service: Option<Arc<str>>,
}

/// The values of the two ticks around a point in time, as returned by [`History::at`].
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub struct Moment<T> {
    /// The value of the last tick at or before that time.
    pub before: T,
    /// The value of the next tick. Same as `before` if there is no next tick.
    pub after: T,
    /// The interpolation factor between `before` (0) and `after` (1).
    pub share: f32,
    /// Whether the time was older than the bound allows. If so, these values are newer than the member saw.
    pub is_beyond_bound: bool,
}

impl<T> History<T> {
    /// Creates a history that reaches back `bound` from its newest value.
    #[must_use]
    pub const fn new(bound: Duration) -> Self {
        Self { bound, entries: VecDeque::new(), service: None }
    }

    /// Records the current tick's value. Call it at the end of the tick, with the state that members will
    /// see.
    pub fn record(&mut self, room: &Room, value: T) {
        self.service.get_or_insert_with(|| room.service().clone());
        self.add(room.tick().time, value);
    }

    /// Returns the values around a time on the room's clock, usually [`Input::seen`](crate::Input::seen), or
    /// `None` if nothing is recorded yet. A time outside the bound is clamped to it.
    ///
    /// A time older than the bound sets [`Moment::is_beyond_bound`] and increments the
    /// `dunlin_room_rewinds_beyond_bound_total` metric.
    #[must_use]
    pub fn at(&self, time: u64) -> Option<Moment<&T>> {
        let oldest = self.entries.front()?.0;
        let newest = self.entries.back()?.0;
        let is_beyond_bound = time < self.reach(newest);
        if let Some(service) = self.service.as_ref()
            && is_beyond_bound
        {
            counter!("dunlin_room_rewinds_beyond_bound_total", "service" => service.to_string()).increment(1);
        }

        let time = time.min(newest).max(self.reach(newest)).max(oldest);
        let next = self.entries.partition_point(|(recorded, _)| *recorded <= time);
        let (from, before) = self.entries.get(next.checked_sub(1)?)?;
        let Some((to, after)) = self.entries.get(next) else {
            return Some(Moment { before, after: before, share: 0.0, is_beyond_bound });
        };
        let share = Duration::from_millis(time - from).div_duration_f32(Duration::from_millis(to - from));
        Some(Moment { before, after, share, is_beyond_bound })
    }

    pub(super) fn add(&mut self, time: u64, value: T) {
        // A tick can record twice, and a reopened room's clock can go backward.
        self.entries.truncate(self.entries.partition_point(|(recorded, _)| *recorded < time));
        self.entries.push_back((time, value));
        let reach = self.reach(time);
        let unreachable = self.entries.partition_point(|(recorded, _)| *recorded <= reach).saturating_sub(1);
        self.entries.drain(..unreachable);
    }

    /// The earliest time within the bound.
    fn reach(&self, newest: u64) -> u64 {
        newest.saturating_sub(ms(self.bound))
    }
}

impl<T> Default for History<T> {
    fn default() -> Self {
        Self::new(DEFAULT_BOUND)
    }
}
