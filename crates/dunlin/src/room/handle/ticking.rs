//! Tick times on the room's clock. Inputs, histories and pushes all use the time at which a tick was due, so
//! that a constant speed looks constant no matter how late the tick or its round runs.

use std::time::Duration;

use tokio::time::Instant;

use super::Room;
use crate::context::ms;
use crate::room::state::life::Event;

/// How far a push's timestamp can lag behind the room's clock.
const LAG_MAX: Duration = Duration::from_millis(250);

/// One run of a tick.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::room) struct TickTime {
    /// The due time on the room's clock, in milliseconds.
    pub(in crate::room) time: u64,
    /// Zero before the first tick on this node.
    pub(in crate::room) period: Duration,
}

impl TickTime {
    /// Returns `later`, unless it belongs to a less frequent tick.
    pub(in crate::room) fn most_frequent(self, later: Self) -> Self {
        if self.period.is_zero() || later.period <= self.period { later } else { self }
    }

    /// The timestamp for a round at `now`: normally the time of this tick, whose movement the round sends.
    /// Rounds that calls trigger between slow ticks use `now` instead.
    pub(in crate::room) fn round_time(self, now: u64, sync_every: Duration) -> u64 {
        let lag_max = if self.period <= LAG_MAX { LAG_MAX } else { LAG_MAX.min(sync_every) };
        let is_recent = Duration::from_millis(now.saturating_sub(self.time)) <= lag_max;
        if is_recent && !self.period.is_zero() { self.time } else { now }
    }
}

impl Room {
    /// Records the due time and period of the tick that is about to run.
    pub(in crate::room) fn begin_tick(&self, (due, period): (Instant, Duration)) {
        let mut locked = self.lock();
        let time = ms(locked.listing.age_at(due));
        locked.tick = TickTime { time, period };
        locked.life.handle(due, Event::Changed);
    }

    pub(in crate::room) fn tick(&self) -> TickTime {
        self.lock().tick
    }
}
