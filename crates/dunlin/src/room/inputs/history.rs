//! [`History`]: the values of recent ticks, so that a room can check a hit against what a member saw.
//!
//! Invariant: the times of the entries grow, and all but the oldest are within the bound of the newest.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use metrics::counter;
use serde::{Deserialize, Serialize};

use crate::room::handle::Room;

/// Covers a round trip of 200 ms, the delay of the picture, and the wait of an input.
const DEFAULT_BOUND: Duration = Duration::from_millis(500);

/// The values of recent ticks, such as the positions of all targets. It moves and is stored with its room.
///
/// The bound limits how far back a member can reach, and so how long after taking cover a target can be
/// hit. The default is 500 ms.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct History<T> {
    bound: Duration,
    /// Oldest first, each with the room's clock.
    entries: VecDeque<(u64, T)>,
    /// The label of the metric, known from the first record on this node.
    #[serde(skip)]
    service: Option<Arc<str>>,
}

/// The values of the two ticks around a time, from [`History::at`].
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub struct Moment<T> {
    /// The value of the last tick up to that time.
    pub before: T,
    /// The value of the next tick, or the same one.
    pub after: T,
    /// The share of the time between them that had passed, from 0 to 1.
    pub share: f32,
    /// Whether the time was further back than the bound, so these are later values than the member saw.
    pub is_beyond_bound: bool,
}

impl<T> History<T> {
    /// A history that reaches back this far from its newest value.
    #[must_use]
    pub const fn new(bound: Duration) -> Self {
        Self { bound, entries: VecDeque::new(), service: None }
    }

    /// Adds the value of the running tick. Call it at the end of the tick, with what members will see.
    pub fn record(&mut self, room: &Room, value: T) {
        self.service.get_or_insert_with(|| room.service().clone());
        self.add(room.tick().time, value);
    }

    /// The values around a time of the room's clock, usually [`Input::seen`](crate::Input::seen). A time
    /// outside of the bound counts as the nearest one within. `None`: nothing is recorded yet.
    ///
    /// A time before the bound sets [`Moment::is_beyond_bound`], and counts in the metric
    /// `dunlin_room_rewinds_beyond_bound_total`.
    #[must_use]
    pub fn at(&self, time: u64) -> Option<Moment<&T>> {
        let (oldest, newest) = (self.entries.front()?.0, self.entries.back()?.0);
        let is_beyond_bound = time < self.reach(newest);
        if let Some(service) = self.service.as_ref().filter(|_| is_beyond_bound) {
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
        // A tick can record twice, and the clock of a room that is opened again can go back.
        self.entries.truncate(self.entries.partition_point(|(recorded, _)| *recorded < time));
        self.entries.push_back((time, value));
        let reach = self.reach(time);
        let unreachable = self.entries.partition_point(|(recorded, _)| *recorded <= reach).saturating_sub(1);
        self.entries.drain(..unreachable);
    }

    /// The earliest time within the bound.
    fn reach(&self, newest: u64) -> u64 {
        newest.saturating_sub(u64::try_from(self.bound.as_millis()).unwrap_or(u64::MAX))
    }
}

impl<T> Default for History<T> {
    fn default() -> Self {
        Self::new(DEFAULT_BOUND)
    }
}
