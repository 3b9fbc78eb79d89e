//! Decides when a link flushes its *patient* (delayable) frames: immediately, or on a timer if they arrive
//! faster than the timer would fire.
//!
//! A write between nodes wakes a thread at each end, which costs more than handling a game's frames.

use std::time::{Duration, Instant};

use crate::limits::CALL_DELAY;

/// A link is busy once it exceeds one frame per delay by this many frames. The surplus can grow to twice this
/// value, so a short lull changes nothing.
const SURPLUS_MIN: u32 = 8;

/// Tracks the rate of patient frames on one link.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Batching {
    delay: Duration,
    /// Shared by all of a node's links. Their timers fire at multiples of [`CALL_DELAY`] after it, which
    /// coalesces their wake-ups.
    origin: Instant,
    /// When the frames so far would have drained, at one frame per delay.
    drained_at: Instant,
}

impl Batching {
    pub(crate) const fn new(origin: Instant, delay: Duration) -> Self {
        Self { delay, origin, drained_at: origin }
    }

    /// Records a flush that contained `patient` patient frames. Returns how long to hold back the next ones,
    /// as a deadline, or `None` to send them immediately.
    pub(crate) fn handle_batch(&mut self, now: Instant, patient: u32) -> Option<Instant> {
        let drained_at = self.drained_at.max(now) + self.delay * patient;
        self.drained_at = drained_at.min(now + self.delay * 2 * SURPLUS_MIN);
        let latest = now + self.delay;
        let excess = latest.saturating_duration_since(self.origin).as_nanos() % CALL_DELAY.as_nanos();
        let is_busy = self.drained_at >= now + self.delay * SURPLUS_MIN;
        if is_busy { Some(latest - Duration::from_nanos(u64::try_from(excess).unwrap_or(0))) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the delay after each of 100 frames that arrive `interval` apart.
    fn waits(batching: &mut Batching, begin: Instant, interval: Duration) -> Vec<Option<Duration>> {
        let times = (0..100).map(|index| begin + interval * index);
        times.map(|now| batching.handle_batch(now, 1).map(|due| due - now)).collect()
    }

    #[test]
    fn frames_wait_only_while_a_timer_would_take_more_than_one() {
        let (begin, delay) = (Instant::now(), CALL_DELAY);
        let mut batching = Batching::new(begin, delay);
        let frequent = waits(&mut batching, begin, delay * 3 / 4);
        assert!(frequent[..8].iter().all(Option::is_none));
        assert!(frequent[30..].iter().all(|wait| wait.is_some_and(|wait| !wait.is_zero() && wait <= delay)));
        assert!(waits(&mut batching, begin + delay * 100, delay).iter().all(Option::is_none));
    }

    #[test]
    fn the_timers_of_all_links_fall_on_the_same_times() {
        let origin = Instant::now();
        let due = |delay_ms, now_us| {
            let mut batching = Batching::new(origin, Duration::from_millis(delay_ms));
            batching.handle_batch(origin + Duration::from_micros(now_us), 100).unwrap() - origin
        };
        assert_eq!([due(2, 8_100), due(2, 9_900), due(10, 1_500)], [Duration::from_millis(10); 3]);
    }
}
