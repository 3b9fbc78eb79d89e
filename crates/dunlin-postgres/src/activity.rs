//! Decides when to poll: often while there is work, and rarely while the database is idle.
//!
//! A node whose registry is in the database sends a statement for it several times a second anyway. That
//! statement also probes for work, so an idle store needs hardly any of its own.
//!
//! Invariant: work that a probe has seen keeps polls due until one has begun after it.

use std::sync::atomic::{AtomicBool, Ordering};

use dunlin_net::LogLimit;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::limits::{BUSY_TIME, HEALTH_POLL, IDLE_POLL, POLL_WAIT, PROBE_AGE_MAX};
use crate::round::RoundSize;

/// Shared by a store's clones and registries.
#[derive(Default)]
pub(crate) struct Activity {
    seen: watch::Sender<Seen>,
    /// Whether channels use the store. Otherwise the registry need not probe.
    pub(crate) has_channels: AtomicBool,
    /// Limits the reports of queued rows that the database rejects.
    pub(crate) rejections: LogLimit<60>,
}

/// What a clone's last poll has returned. A poll that fails or is dropped leaves no marks: a crash of the
/// server can lose commits that were not durable yet.
#[derive(Default)]
pub(crate) struct Cursor {
    pub(crate) mark: Option<String>,
    pub(crate) empty_mark: Option<String>,
    pub(crate) began: Option<Instant>,
    pub(crate) next_size: RoundSize,
    /// The channels and namespaces that wait behind a rejected row of the queue.
    pub(crate) blocked: Vec<String>,
}

/// The statement that has looked for work.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Check {
    Poll,
    #[cfg_attr(all(not(feature = "registry"), not(test)), expect(dead_code, reason = "registries probe"))]
    Probe,
}

#[derive(Default)]
struct Seen {
    busy_at: Option<Instant>,
    checked_at: Option<Instant>,
    probed_at: Option<Instant>,
}

impl Activity {
    pub(crate) fn record(&self, check: Check, is_busy: bool) {
        // Only work can make a poll due sooner, so nothing else needs to wake a waiter.
        self.seen.send_if_modified(|seen| {
            seen.record(Instant::now(), check, is_busy);
            is_busy
        });
    }

    /// Whether recent checks have found no work.
    pub(crate) fn is_idle(&self) -> bool {
        self.has_channels.store(true, Ordering::Relaxed);
        self.seen.borrow().is_idle(Instant::now())
    }

    /// Waits briefly for the poll after the one that began at `polled_at`, and returns whether it is due.
    pub(crate) async fn wait_for_poll(&self, polled_at: Option<Instant>) -> bool {
        self.has_channels.store(true, Ordering::Relaxed);
        let Some(polled_at) = polled_at else { return true };
        let mut seen = self.seen.subscribe();
        let until = Instant::now() + POLL_WAIT;
        loop {
            let due = seen.borrow_and_update().next_poll(polled_at);
            let now = Instant::now();
            if now >= due.min(until) {
                return now >= due;
            }
            timeout_at(due.min(until), seen.changed()).await.ok();
        }
    }
}

impl Seen {
    fn record(&mut self, now: Instant, check: Check, is_busy: bool) {
        self.checked_at = Some(now);
        if check != Check::Poll {
            self.probed_at = Some(now);
        }
        if is_busy {
            self.busy_at = Some(now);
        }
    }

    fn is_idle(&self, now: Instant) -> bool {
        self.checked_at.is_some_and(|at| now < at + PROBE_AGE_MAX)
            && self.busy_at.is_none_or(|at| now >= at + BUSY_TIME)
    }

    fn next_poll(&self, polled_at: Instant) -> Instant {
        if self.busy_at.is_some_and(|at| polled_at < at + BUSY_TIME) {
            return polled_at;
        }
        let covered_until = self.probed_at.map_or(polled_at, |at| at + PROBE_AGE_MAX);
        covered_until.clamp(polled_at + IDLE_POLL, polled_at + HEALTH_POLL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_replace_idle_polls_until_they_stop_or_find_work() {
        let (start, mut seen) = (Instant::now(), Seen::default());
        assert!(!seen.is_idle(start));
        seen.record(start, Check::Poll, false);
        assert_eq!(seen.next_poll(start), start + IDLE_POLL);
        seen.record(start + IDLE_POLL, Check::Probe, false);
        assert_eq!(seen.next_poll(start), start + IDLE_POLL + PROBE_AGE_MAX);
        assert!(seen.is_idle(start + IDLE_POLL) && !seen.is_idle(start + IDLE_POLL + PROBE_AGE_MAX));
        let later = start + HEALTH_POLL;
        seen.record(later, Check::Probe, false);
        assert_eq!(seen.next_poll(start), later);

        // A follower that was held up for a long time still polls.
        seen.record(later, Check::Probe, true);
        assert!(!seen.is_idle(later));
        seen.record(later + 2 * BUSY_TIME, Check::Probe, false);
        assert_eq!(seen.next_poll(later), later);
        assert!(seen.next_poll(later + BUSY_TIME) > later + 2 * BUSY_TIME);
    }
}
