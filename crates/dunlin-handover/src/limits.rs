//! Every time and bound of a handover, each with its reason.

use std::time::Duration;

/// How long a new gate waits for the answer to a claim, while the client waits for its own. After that, the client tries again as long as the gates have a link;
/// the link of a gate that is dead or frozen ends soon.
pub const CLAIM_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a claimed session waits for news of the new gate before another one gets it. Meanwhile clients try again: a working gate answers within
/// milliseconds, and a link that is silent for this duration has ended.
pub const INSTALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Gates that a new gate asks for one session. More would mean that the session moves faster than the claim.
pub const SEARCH_MAX: u8 = 3;

/// Bytes that may wait on the link to the new gate when a session is claimed. Beyond that, the client tries again later.
pub const LINK_QUEUE_LEN_MAX: usize = 8 * 1024 * 1024;

/// How long an old gate waits for the confirmations that it has to relay, before it stops or claims the
/// session back. Nodes confirm within some milliseconds.
pub const PASS_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a new gate waits for the confirmations. Links with the default times have delivered their frames
/// by then, or are lost; with a shorter wait, old pushes could arrive behind the notice of the gap.
pub const CONFIRM_TIMEOUT: Duration = Duration::from_secs(4);
