//! Timeouts and limits for placing, moving and listing rooms, each with its rationale.

use std::time::Duration;

/// Timeout for a room lookup. Shorter than a client's request timeout.
pub const FIND_TIMEOUT: Duration = Duration::from_secs(9);

/// Timeout for a lookup when all hosts are stopping, since a departed owner then has no successor.
pub(crate) const LAST_FIND_TIMEOUT: Duration = Duration::from_secs(1);

/// Delay before retrying a request that the owner couldn't decide.
pub(crate) const FIND_PAUSE: Duration = Duration::from_millis(200);

/// How long an owner holds a request while host reports are missing or the room's host isn't linked to it.
/// The request then fails; only the host list can declare a host gone.
pub(crate) const HOST_WAIT: Duration = Duration::from_secs(6);

/// How long an owner waits for a host to open a room before trying another.
pub(crate) const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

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
pub(crate) const INCOMPLETE_LEN_MAX: usize = 2 * STATE_LEN_MAX;

/// The time that is added to a timeout for reading, saving or loading a state of this size. It suffices at
/// 4 MiB per second.
#[must_use]
pub const fn size_allowance(len: usize) -> Duration {
    let len = if len < STATE_LEN_MAX { len } else { STATE_LEN_MAX };
    Duration::from_millis(250 * (len >> 20) as u64)
}

/// Maximum rooms per host report, which amounts to a few hundred kilobytes.
pub(crate) const REPORT_ROOMS_MAX: usize = 4_096;

/// How often hosts send room changes to subscribed nodes, and nodes update their lists. Fast enough for a
/// lobby that people browse.
pub const LIST_INTERVAL: Duration = Duration::from_millis(250);

/// How long a node keeps a list after the last read. Lobbies read lists every few seconds.
pub(crate) const LIST_TIME: Duration = Duration::from_secs(60);

/// Approximate size limit for the rooms in one list message, in bytes. A link buffers 16 MiB.
pub(crate) const LISTED_LEN_MAX: usize = 2 * 1024 * 1024;
