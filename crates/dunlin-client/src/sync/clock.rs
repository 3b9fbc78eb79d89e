//! The estimate of a room's clock between its pushes.
//!
//! Many devices stop their monotonic clock during sleep, so it is compared with the wall clock. Invariant:
//! the system's wall clock has no effect while tokio's time is paused.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use dunlin_wire::sync::{Head, PushKind};
use tokio::time::Instant;

use crate::limits::SLEEP_MIN;

/// How much each push may set the estimate of the room's clock back, so that it follows a slower clock.
const CLOCK_DRIFT: Duration = Duration::from_millis(1);

/// The wall clock source. Defaults to the system clock.
#[derive(Clone, Default)]
pub(crate) struct TimeOfDay(Option<Arc<dyn Fn() -> SystemTime + Send + Sync>>);

impl TimeOfDay {
    pub(crate) fn new(read: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(read)))
    }

    fn read(&self) -> Option<SystemTime> {
        if let Some(read) = &self.0 {
            return Some(read());
        }
        // Unless it is paused, tokio's clock is the system's, so its reading falls between two system
        // readings.
        let before = std::time::Instant::now();
        let now = Instant::now().into_std();
        let is_running = (before..=std::time::Instant::now()).contains(&now);
        if is_running { Some(SystemTime::now()) } else { None }
    }
}

impl fmt::Debug for TimeOfDay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TimeOfDay").finish_non_exhaustive()
    }
}

/// The estimate of a room's clock.
#[derive(Debug)]
pub(super) struct RoomClock {
    time_of_day: TimeOfDay,
    /// `None` before the first snapshot.
    last: Option<Reading>,
}

/// The three clocks at one moment.
#[derive(Debug, Clone, Copy)]
struct Reading {
    at: Instant,
    day: Option<SystemTime>,
    room: Duration,
}

impl RoomClock {
    pub(super) const fn new(time_of_day: TimeOfDay) -> Self {
        Self { time_of_day, last: None }
    }

    /// The estimate as of the last [`advance`](Self::advance) or push.
    pub(super) fn time(&self) -> Option<Duration> {
        self.last.map(|last| last.room)
    }

    /// Brings the estimate up to date. Returns whether the device has slept, or its wall clock was set.
    pub(super) fn advance(&mut self) -> bool {
        let Some(last) = self.last else { return false };
        let at = Instant::now();
        let day = self.time_of_day.read();
        let awake = at.saturating_duration_since(last.at);
        let passed = day.zip(last.day).and_then(|(now, before)| now.duration_since(before).ok());
        let with_sleep = match passed {
            Some(passed) if passed.saturating_sub(awake) >= SLEEP_MIN => Some(passed),
            _ => None,
        };
        self.last = Some(Reading { at, day, room: last.room.saturating_add(with_sleep.unwrap_or(awake)) });
        with_sleep.is_some()
    }

    /// The lowest-latency push gives the best estimate, but a snapshot may come from a different clock. For a
    /// patch, returns the same as [`advance`](Self::advance).
    pub(super) fn handle_push(&mut self, head: &Head<'_>) -> bool {
        let room = Duration::from_millis(head.time);
        if matches!(head.kind, PushKind::Snapshot { .. }) {
            self.last = Some(Reading { at: Instant::now(), day: self.time_of_day.read(), room });
            return false;
        }
        let has_slept = self.advance();
        if let Some(last) = &mut self.last {
            last.room = room.max(last.room.saturating_sub(CLOCK_DRIFT));
        }
        has_slept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn system_time_of_day_counts_only_while_the_clock_is_real() {
        assert!(TimeOfDay::default().read().is_some());
        tokio::time::pause();
        assert_eq!(TimeOfDay::default().read(), None);
        tokio::time::advance(Duration::from_secs(3600)).await;
        assert_eq!(TimeOfDay::default().read(), None);
    }
}
