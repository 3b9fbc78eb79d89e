//! Tracks whether the other nodes treat this one as a member.

use std::time::{Duration, Instant};

/// The period in which this node is known to be in the registry. Within it, no other node replaces its rooms
/// or leaves it out of a call to all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// When the other nodes noticed its last return; `None` if it was never absent.
    pub(crate) since: Option<Instant>,
    pub(crate) until: Instant,
    /// The other nodes reserve its in-memory rooms until this time, even if they removed it early.
    pub(crate) awaited_until: Instant,
    /// When it last returned after that deadline.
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

    /// Whether the lease was held continuously from `since` until `now`.
    #[must_use]
    pub fn covers(&self, since: Instant, now: Instant) -> bool {
        self.since.is_none_or(|begin| begin <= since) && now < self.until
    }
}
