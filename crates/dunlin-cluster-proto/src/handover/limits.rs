//! Handover timeouts and limits, each with its rationale.

use std::time::Duration;

/// How long a new gate waits for a response to its claim, while the client waits in turn. After that, the
/// client retries for as long as the gates are linked; a dead or frozen gate's link soon closes.
pub const CLAIM_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a claimed session waits to hear from the new gate before another gate may take it. Clients retry
/// in the meantime. A healthy gate responds within milliseconds, and a link that stays silent this long has
/// closed.
pub(crate) const INSTALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum gates that a new gate asks for one session. Needing more would mean that the session is outrunning
/// the claim.
pub(crate) const SEARCH_MAX: u8 = 3;

/// Maximum bytes queued on the link to the new gate when a session is claimed. Above this, the client retries
/// later.
pub const LINK_QUEUE_LEN_MAX: usize = 8 * 1024 * 1024;

/// How long an old gate waits for the confirmations it must relay before it stops or claims the session back.
/// Nodes confirm within a few milliseconds.
pub const PASS_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a new gate waits for confirmations. With default timeouts, links have either delivered their
/// frames by then or been lost. With a shorter wait, old pushes could arrive after the gap notice.
pub(crate) const CONFIRM_TIMEOUT: Duration = Duration::from_secs(4);
