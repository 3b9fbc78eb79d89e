//! Timeouts and limits for call keys, each with its rationale.

use std::time::Duration;

/// How long a node keeps a key after the last session that used it ends, so that disconnected players and
/// groups on a break get their state back.
pub const KEY_TIME: Duration = Duration::from_secs(600);

/// Maximum keys that a node keeps, about 100 MB. Clients can invent keys, so any beyond this are routed by
/// hash.
pub const KEYS_MAX: usize = 1_000_000;

/// Maximum keys pinned per session. If a session uses more, such as one per list item, only the most recent
/// count.
pub(crate) const SESSION_KEYS_MAX: usize = 64;

/// Timeout for claiming a key, during which the call waits. A stopping owner is replaced within a second.
pub const CLAIM_TIMEOUT: Duration = Duration::from_secs(2);

/// Delay before retrying a claim that the owner couldn't decide.
pub(crate) const CLAIM_PAUSE: Duration = Duration::from_millis(50);

/// Maximum keys per report, which amounts to half a megabyte.
pub(crate) const REPORT_KEYS_MAX: usize = 65_536;
