//! One member's input queue: a jitter buffer and rate limiter, as a state machine without IO or clock.
//!
//! Invariants: each input is taken once, in order; queued inputs follow the last applied one without a gap;
//! the steps taken in any time span exceed its length by at most [`CREDIT_MAX`], one step and the allowance
//! for fast clocks.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::InputBatch;
use crate::room::handle::{SeatWatch, TickTime};

/// The most queued inputs per member. Clients keep no more than this many unconfirmed.
pub(super) const WAITING_MAX: usize = 128;
/// The first input after a pause waits this long, so that jitter does not interrupt the following ones.
const BUFFER: Duration = Duration::from_millis(50);
/// If the queued inputs span this much time, the member catches up immediately.
const BACKLOG_MAX: Duration = Duration::from_millis(150);
/// A smaller backlog beyond [`BUFFER`] may be jitter. If it lasts this long, the member catches up too.
const SURPLUS_MAX: Duration = Duration::from_secs(1);
/// The longest time without inputs that a member can make up for.
const CREDIT_MAX: Duration = Duration::from_secs(1);
/// A step costs its period minus `1 / DRIFT_PARTS` of it. Otherwise a client whose clock runs fast would fall
/// behind permanently.
const DRIFT_PARTS: u32 = 1_000;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Queue<I> {
    /// The number of the last input taken.
    applied: u64,
    /// Each input (`None` if it couldn't be decoded) with the time that the member saw.
    waiting: VecDeque<(Option<I>, Option<u64>)>,
    /// How long ticks have continuously found queued inputs, up to [`BUFFER`].
    buffered: Duration,
    /// The time on the room's clock up to which steps have been paid for. That clock stops during a move
    /// while clients keep going, so the next node starts with full credit.
    #[serde(skip)]
    spent: Duration,
    /// How long every tick could have taken an extra input and still left [`BUFFER`].
    #[serde(skip)]
    surplus: Duration,
    /// The seat from which the queued inputs were sent. `None` until it is known on this node.
    #[serde(skip)]
    seat: Option<SeatWatch>,
}

impl<I> Queue<I> {
    pub(super) const fn new() -> Self {
        Self {
            applied: 0,
            waiting: VecDeque::new(),
            buffered: Duration::ZERO,
            spent: Duration::ZERO,
            surplus: Duration::ZERO,
            seat: None,
        }
    }

    pub(super) const fn applied(&self) -> u64 {
        self.applied
    }

    /// Drops the queued inputs if their member has left, because it reuses their numbers when it enters
    /// again. `watch_seat` only runs while the current seat is unknown.
    pub(super) fn check_seat(&mut self, watch_seat: impl FnOnce() -> Option<SeatWatch>) {
        if self.seat.as_ref().is_some_and(SeatWatch::has_left) {
            self.waiting.clear();
            self.buffered = Duration::ZERO;
            self.seat = None;
        }

        if self.seat.is_none() {
            self.seat = watch_seat();
        }
    }

    pub(super) fn push(&mut self, InputBatch { first, inputs, seen }: InputBatch<I>) {
        let next = self.applied + 1 + u64::try_from(self.waiting.len()).expect("the queue is bounded");
        let Some(known) = next.checked_sub(first).and_then(|known| usize::try_from(known).ok()) else {
            return;
        };
        let seen = seen.into_iter().map(Some).chain(std::iter::repeat(None));
        let free = WAITING_MAX.saturating_sub(self.waiting.len());
        self.waiting.extend(inputs.into_iter().map(|input| input.0.ok()).zip(seen).skip(known).take(free));
    }

    /// Removes this tick's inputs: at most `count_max`, and more than one only to catch up.
    pub(super) fn take(
        &mut self,
        tick: TickTime,
        count_max: usize,
    ) -> impl Iterator<Item = (I, Option<u64>)> {
        let count = self.count_due(tick, count_max);
        self.waiting.drain(..count).filter_map(|(input, seen)| Some((input?, seen)))
    }

    /// Returns how many inputs this tick takes, and marks them as applied.
    fn count_due(&mut self, TickTime { time, period }: TickTime, count_max: usize) -> usize {
        let waiting = self.waiting.len();
        let left_after = |count: usize| {
            period.saturating_mul(u32::try_from(waiting.saturating_sub(count)).expect("the queue is bounded"))
        };
        self.surplus = if left_after(2) >= BUFFER { self.surplus + period } else { Duration::ZERO };

        if waiting == 0 {
            self.buffered = Duration::ZERO;
            return 0;
        }
        if self.buffered < BUFFER {
            self.buffered += period;
            return 0;
        }

        let is_behind = left_after(2) >= BACKLOG_MAX || self.surplus >= SURPLUS_MAX;
        let extra = (2..=count_max).take_while(|count| is_behind && left_after(*count) >= BUFFER).count();

        let now = Duration::from_millis(time);
        self.spent = self.spent.max(now.saturating_sub(CREDIT_MAX));
        let mut count = 0;
        while count <= extra && self.spent <= now {
            self.spent += period - period / DRIFT_PARTS;
            self.applied += 1;
            count += 1;
        }
        count
    }
}
