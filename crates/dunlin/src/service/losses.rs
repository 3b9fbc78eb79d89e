//! Counts what a node lost during shutdown. Each component logs its own details and adds to these totals.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Losses {
    /// Calls that were still running, and notifications that had not started.
    pub(crate) calls: usize,
    /// Rooms that should have been moved or saved, and rooms that did not end in time.
    pub(crate) rooms: usize,
    /// Members that lost their seat when they should have moved with their room.
    pub(crate) members: usize,
    /// Sessions that were closed when they should have moved to another gate.
    pub(crate) sessions: usize,
    /// Sessions on other gates whose clients receive a gap notice.
    pub(crate) gaps: usize,
    /// Service and room hooks that failed or timed out.
    pub(crate) hooks: usize,
    /// Background tasks that were aborted, and shards that were blocked or had panicked.
    pub(crate) tasks: usize,
    /// Webhook events that were still queued when their service's hook timed out.
    pub(crate) webhook_events: usize,
}

#[derive(Debug, Default)]
pub(crate) struct LossCounter {
    losses: Mutex<Losses>,
    is_stopping: AtomicBool,
    pub(super) webhook_events: Arc<AtomicUsize>,
}

impl LossCounter {
    pub(crate) fn begin_stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    pub(crate) fn count(&self, count: impl FnOnce(&mut Losses)) {
        count(&mut self.losses.lock());
    }

    pub(crate) fn get(&self) -> Losses {
        let mut losses = *self.losses.lock();
        // This count explains a failed hook. On its own, it must not change the exit code.
        if losses.hooks > 0 {
            losses.webhook_events = self.webhook_events.load(Ordering::Relaxed);
        }
        losses
    }
}

impl fmt::Display for Losses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = [
            ("calls cut off", self.calls),
            ("rooms not moved or saved", self.rooms),
            ("members expelled", self.members),
            ("sessions not moved", self.sessions),
            ("gaps caused", self.gaps),
            ("hooks failed", self.hooks),
            ("tasks aborted", self.tasks),
            ("webhook events not delivered", self.webhook_events),
        ];
        let mut separator = "";
        for (name, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
            write!(f, "{separator}{name}: {count}")?;
            separator = ", ";
        }
        if separator.is_empty() { f.write_str("nothing was lost") } else { Ok(()) }
    }
}
