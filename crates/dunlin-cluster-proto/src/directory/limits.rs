//! The timeouts that all directories share, each with its rationale.

use std::time::Duration;

/// How long an owner holds a request from a newer view than its own. The registry notifies all nodes within
/// milliseconds.
pub(crate) const VIEW_WAIT: Duration = Duration::from_secs(1);

/// Delay between a change in the set of owners and a view proposal, so that nodes starting together cause a
/// single view change.
pub(crate) const VIEW_PAUSE: Duration = Duration::from_millis(200);
