//! Login timeouts and limits, each with its rationale.

use std::time::Duration;

/// Maximum length of a uid or device class, in bytes. Account IDs are shorter, and client-chosen names must
/// not fill the table.
pub const NAME_LEN_MAX: usize = 256;

/// Maximum time until a login resolves, with or without an owner. Covers the owner's own waits plus the round
/// trip.
pub const LOGIN_TIMEOUT: Duration = Duration::from_millis(2_500);

/// How long a login waits for a link to the owner. A broken link has usually reconnected by then.
pub(crate) const OWNER_WAIT: Duration = Duration::from_millis(500);

/// How long an owner holds a login while the previous session ends. A gate that takes longer is dead or
/// frozen.
pub const DISPLACE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long an owner holds a login while waiting for gates to report the partition's sessions.
pub(crate) const COMPLETE_WAIT: Duration = Duration::from_millis(500);

/// The same wait for a strict login, which then fails. The response must reach the gate within
/// [`LOGIN_TIMEOUT`].
pub(crate) const STRICT_COMPLETE_WAIT: Duration = Duration::from_secs(2);

/// How long a gate waits before retrying the login of a session that was admitted without an owner.
pub const REPEAT_PAUSE: Duration = Duration::from_secs(5);

/// How often gates and owners compare their tables.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum sessions per report, which amounts to a few hundred kilobytes.
pub(crate) const REPORT_ENTRIES_MAX: usize = 4_096;

/// Maximum sessions buffered from reports for a view that the owner hasn't received yet. Sized for a very
/// large cluster. Owners receive views within milliseconds of the gates.
pub(crate) const EARLY_SESSIONS_MAX: usize = 1_048_576;

/// The window for counting how often clients without an ID displace a user.
pub(crate) const DISPLACEMENTS_WINDOW: Duration = Duration::from_secs(60);

/// Backoff before a user's next displacement, given the count within the window. Without it, two devices that
/// reconnect automatically would displace each other endlessly.
pub(crate) const fn displacement_delay(displacements: u32) -> Duration {
    Duration::from_secs(match displacements {
        0..=2 => 0,
        3 => 1,
        4 => 2,
        _ => 4,
    })
}
