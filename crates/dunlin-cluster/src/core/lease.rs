//! Whether the other nodes count on this one.

use std::time::{Duration, Instant};

/// The period in which this node is known to be in the registry. Within it, no other node replaces its rooms
/// or leaves it out of a call to all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// When the other nodes had noticed its last return; `None` if it was never absent.
    pub(crate) since: Option<Instant>,
    pub(crate) until: Instant,
    /// Until when the other nodes keep its in-memory rooms, even if they have removed it early.
    pub(crate) awaited_until: Instant,
    /// When it last returned later than that.
    pub(crate) late_at: Option<Instant>,
}

impl Lease {
    /// When the lease ends, unless it is renewed.
    #[must_use]
    pub const fn until(&self) -> Instant {
        self.until
    }

    /// Whether the other nodes have kept this node's in-memory rooms for it throughout the last `period`.
    #[must_use]
    pub fn has_kept_rooms(&self, now: Instant, period: Duration) -> bool {
        now < self.awaited_until && self.late_at.is_none_or(|at| at + period <= now)
    }

    /// Whether the lease has held without a break from `since` until `now`.
    #[must_use]
    pub fn covers(&self, since: Instant, now: Instant) -> bool {
        self.since.is_none_or(|begin| begin <= since) && now < self.until
    }
}
