//! [`Suspensions`]: notices that the whole process didn't run, so that no code is blamed for that time.
//!
//! The watchdog's thread does next to nothing, and checks in several times a second. A long gap between two
//! checks therefore means a stopped process, a frozen container or virtual machine, or a starved machine.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// A longer gap between two checks is a suspension.
const GAP_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Suspensions(Mutex<Seen>);

#[derive(Debug, Default)]
struct Seen {
    checked_at: Option<Instant>,
    /// When the last suspension ended.
    resumed_at: Option<Instant>,
}

impl Suspensions {
    /// Records one of the watchdog's checks, and returns the length of the suspension that it ends, if any.
    pub(crate) fn handle_check(&self, now: Instant) -> Option<Duration> {
        let mut seen = self.0.lock();
        let gap = seen.gap(now);
        seen.checked_at = Some(now);
        if gap.is_some() {
            seen.resumed_at = Some(now);
        }
        gap
    }

    /// Whether the process was suspended during the `time` before `now`.
    pub(crate) fn overlaps(&self, now: Instant, time: Duration) -> bool {
        let seen = self.0.lock();
        // The caller may have woken up before the watchdog.
        seen.gap(now).is_some() || seen.resumed_at.is_some_and(|at| now.saturating_duration_since(at) <= time)
    }
}

impl Seen {
    fn gap(&self, now: Instant) -> Option<Duration> {
        let gap = now.saturating_duration_since(self.checked_at?);
        if gap > GAP_MAX { Some(gap) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suspension_covers_only_the_work_that_spans_it_whichever_thread_wakes_first() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let suspensions = Suspensions::default();
        assert_eq!(suspensions.handle_check(at(0)), None);
        assert_eq!(suspensions.handle_check(at(250)), None);
        assert!(!suspensions.overlaps(at(400), Duration::from_millis(300)));

        assert!(suspensions.overlaps(at(5_250), Duration::from_secs(5)));
        assert_eq!(suspensions.handle_check(at(5_250)), Some(Duration::from_secs(5)));
        assert!(suspensions.overlaps(at(5_260), Duration::from_secs(5)));
        assert!(!suspensions.overlaps(at(5_600), Duration::from_millis(300)));
    }
}
