//! Whether the other nodes count on this one.

use std::time::Instant;

/// The period in which this node is known to be in the registry. Within it, no other node replaces its rooms
/// or leaves it out of a call to all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// When the other nodes had noticed its last return; `None` if it was never absent.
    pub(crate) since: Option<Instant>,
    pub(crate) until: Instant,
}

impl Lease {
    /// When the lease ends, unless it is renewed.
    #[must_use]
    pub const fn until(&self) -> Instant {
        self.until
    }

    /// Whether the lease has held without a break from `since` until `now`.
    #[must_use]
    pub fn covers(&self, since: Instant, now: Instant) -> bool {
        self.since.is_none_or(|begin| begin <= since) && now < self.until
    }
}
