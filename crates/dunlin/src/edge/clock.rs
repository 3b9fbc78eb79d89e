//! The clock for a shard's connection deadlines. It stops while the shard isn't running.
//!
//! When a handler blocks the shard's thread or the machine is suspended, deadlines would expire even though
//! the clients sent everything in time: their bytes are still in the sockets. A pause therefore doesn't count
//! toward connection deadlines.
//!
//! As a result, shard clocks drift apart, and one shard's timestamps mean nothing to another.

use std::time::Duration;

use dunlin_wire::Millis;
use tokio::time::Instant;

use crate::context::ms;

/// The most time that is counted between two turns. An idle shard takes a turn at least every 250 ms.
pub(crate) const STEP_MAX: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct ShardClock {
    began: Instant,
    turned: Instant,
    now: Duration,
    has_slept: bool,
}

impl ShardClock {
    pub(crate) fn new() -> Self {
        let began = Instant::now();
        Self { began, turned: began, now: Duration::ZERO, has_slept: false }
    }

    /// Starts a turn and returns its time.
    pub(crate) fn turn(&mut self) -> Millis {
        let turned = Instant::now();
        let step = turned.saturating_duration_since(self.turned);
        self.has_slept = step > STEP_MAX;
        self.now += step.min(STEP_MAX);
        self.turned = turned;
        self.now()
    }

    /// Whether a pause has preceded this turn.
    pub(crate) const fn has_slept(&self) -> bool {
        self.has_slept
    }

    pub(crate) fn now(&self) -> Millis {
        Millis(ms(self.now))
    }

    /// Returns the time since the shard started, including pauses. It's about the same on all shards.
    pub(crate) fn elapsed(&self) -> Millis {
        Millis(ms(self.turned.saturating_duration_since(self.began)))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_between_two_turns_is_counted_up_to_the_limit() {
        let mut clock = ShardClock::new();
        for _ in 0..10_000 {
            advance(Duration::from_micros(300)).await;
            clock.turn();
        }
        assert_eq!(clock.now(), Millis(3_000));
        advance(Duration::from_secs(3_600)).await;
        assert_eq!(clock.turn(), Millis(3_500));
        assert_eq!(clock.elapsed(), Millis(3_603_000));
    }
}
