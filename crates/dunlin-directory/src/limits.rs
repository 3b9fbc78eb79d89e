//! This crate's timeouts and limits, each with its rationale.

use std::time::Duration;

/// Maximum length of a uid or device class, in bytes. Account IDs are shorter, and client-chosen names must
/// not fill the table.
pub const NAME_LEN_MAX: usize = 256;

/// Maximum time until a login resolves, with or without an owner. Covers the owner's own waits plus the round
/// trip.
pub const LOGIN_TIMEOUT: Duration = Duration::from_millis(2_500);

/// How long a login waits for a link to the owner. A broken link has usually reconnected by then.
pub const OWNER_WAIT: Duration = Duration::from_millis(500);

/// How long an owner holds a login while the previous session ends. A gate that takes longer is dead or
/// frozen.
pub const DISPLACE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long an owner holds a login from a newer view than its own. The registry notifies all nodes within
/// milliseconds.
pub const VIEW_WAIT: Duration = Duration::from_secs(1);

/// How long an owner holds a login while waiting for gates to report the partition's sessions.
pub const COMPLETE_WAIT: Duration = Duration::from_millis(500);

/// The same wait for a strict login, which then fails. The response must reach the gate within
/// [`LOGIN_TIMEOUT`].
pub(crate) const STRICT_COMPLETE_WAIT: Duration = Duration::from_secs(2);

/// How long a gate waits before retrying the login of a session that was admitted without an owner.
pub const REPEAT_PAUSE: Duration = Duration::from_secs(5);

/// How often gates and owners compare their tables.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum sessions per report, which amounts to a few hundred kilobytes.
pub const REPORT_ENTRIES_MAX: usize = 4_096;

/// Maximum sessions buffered from reports for a view that the owner hasn't received yet. Sized for a very
/// large cluster. Owners receive views within milliseconds of the gates.
pub const EARLY_SESSIONS_MAX: usize = 1_048_576;

/// Delay between a change in the set of owners and a view proposal, so that nodes starting together cause a
/// single view change.
pub const VIEW_PAUSE: Duration = Duration::from_millis(200);

/// The window for counting how often clients without an ID displace a user.
pub const DISPLACEMENTS_WINDOW: Duration = Duration::from_secs(60);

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

/// Timeout for a room lookup. Shorter than a client's request timeout.
pub const FIND_TIMEOUT: Duration = Duration::from_secs(9);

/// Timeout for a lookup when all hosts are stopping, since a departed owner then has no successor.
pub(crate) const LAST_FIND_TIMEOUT: Duration = Duration::from_secs(1);

/// Delay before retrying a request that the owner couldn't decide.
pub const FIND_PAUSE: Duration = Duration::from_millis(200);

/// How long an owner holds a request while host reports are missing or the room's host isn't linked to it.
/// The request then fails; only the host list can declare a host gone.
pub const HOST_WAIT: Duration = Duration::from_secs(6);

/// How long an owner waits for a host to open a room before trying another.
pub const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a host waits for the destination to read a moving room. The room's calls wait as well.
/// For a state in pieces, it limits each wait for an acknowledgment, and starts over after the last one.
pub const CARRY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a state in pieces may take in all, including its wait behind others. Clients have given up on its
/// room by then.
pub const PIECES_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum JSON size of a moved or saved room. It fits a script's state of 64 MiB, whose quotes are escaped.
pub const STATE_LEN_MAX: usize = 96 << 20;

/// A longer state moves in pieces of this size. Shorter ones need no flow control, because those of all
/// concurrent moves fit in a link's buffer.
pub const PIECE_LEN: usize = 64 << 10;

/// Unacknowledged bytes of pieces per link. Other frames wait behind them: for 17 ms at a gigabit per second.
pub const PIECES_WINDOW_LEN: usize = 2 << 20;

/// Total size of the incomplete states that a node keeps for one sender. Smaller states can then overtake the
/// largest.
pub const INCOMPLETE_LEN_MAX: usize = 2 * STATE_LEN_MAX;

/// The time that is added to a timeout for reading, saving or loading a state of this size. It suffices at
/// 4 MiB per second.
#[must_use]
pub const fn size_allowance(len: usize) -> Duration {
    let len = if len < STATE_LEN_MAX { len } else { STATE_LEN_MAX };
    Duration::from_millis(250 * (len >> 20) as u64)
}

/// Maximum rooms per host report, which amounts to a few hundred kilobytes.
pub const REPORT_ROOMS_MAX: usize = 4_096;

/// How often hosts send room changes to subscribed nodes, and nodes update their lists. Fast enough for a
/// lobby that people browse.
pub const LIST_INTERVAL: Duration = Duration::from_millis(250);

/// How long a node keeps a list after the last read. Lobbies read lists every few seconds.
pub const LIST_TIME: Duration = Duration::from_secs(60);

/// Approximate size limit for the rooms in one list message, in bytes. A link buffers 16 MiB.
pub const LISTED_LEN_MAX: usize = 2 * 1024 * 1024;

/// How long a node keeps a key after the last session that used it ends, so that disconnected players and
/// groups on a break get their state back.
pub const KEY_TIME: Duration = Duration::from_secs(600);

/// Maximum keys that a node keeps, about 100 MB. Clients can invent keys, so any beyond this are routed by
/// hash.
pub const KEYS_MAX: usize = 1_000_000;

/// Maximum keys pinned per session. If a session uses more, such as one per list item, only the most recent
/// count.
pub const SESSION_KEYS_MAX: usize = 64;

/// Timeout for claiming a key, during which the call waits. A stopping owner is replaced within a second.
pub const CLAIM_TIMEOUT: Duration = Duration::from_secs(2);

/// Delay before retrying a claim that the owner couldn't decide.
pub const CLAIM_PAUSE: Duration = Duration::from_millis(50);

/// Maximum keys per report, which amounts to half a megabyte.
pub const REPORT_KEYS_MAX: usize = 65_536;
