//! Every time and bound of this crate, each with its reason.

use std::time::Duration;

/// Bytes of a uid, and of a class of devices: account ids are shorter, and a name that a client makes up must not fill the table.
pub const NAME_LEN_MAX: usize = 256;

/// Within this time a login has its outcome, with or without an owner: the owner's own waits, and the way there and back.
pub const LOGIN_TIMEOUT: Duration = Duration::from_millis(2_500);

/// How long a login waits for a link to the owner: a link that broke is usually back by then.
pub const OWNER_WAIT: Duration = Duration::from_millis(500);

/// How long an owner keeps a login waiting for the end of the session before it. A gate that needs longer is dead or frozen.
pub const DISPLACE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long an owner keeps a login of a newer view than its own: the registry tells all nodes within milliseconds.
pub const VIEW_WAIT: Duration = Duration::from_secs(1);

/// How long an owner keeps a login while gates have not reported the sessions of its partition.
pub const COMPLETE_WAIT: Duration = Duration::from_millis(500);

/// The same for a strict login, which then fails: the answer has to reach the gate within [`LOGIN_TIMEOUT`].
pub(crate) const STRICT_COMPLETE_WAIT: Duration = Duration::from_secs(2);

/// How long a gate waits before it asks again for a session that was admitted without an owner.
pub const REPEAT_PAUSE: Duration = Duration::from_secs(5);

/// How often gates and owners compare their tables.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Sessions in one report: some hundred kilobytes.
pub const REPORT_ENTRIES_MAX: usize = 4_096;

/// Sessions in reports for a view that an owner does not have yet: those of a very large cluster. An owner gets its views within milliseconds of
/// the gates.
pub const EARLY_SESSIONS_MAX: usize = 1_048_576;

/// How long the set of owners must have changed before a node proposes a new view: nodes that start together make one change.
pub const VIEW_PAUSE: Duration = Duration::from_millis(200);

/// The time in which displacements of one user by clients without an id are counted.
pub const DISPLACEMENTS_WINDOW: Duration = Duration::from_secs(60);

/// How long the next displacement of a user is delayed after so many within the window: two devices that reconnect by themselves would displace each
/// other without end.
pub(crate) const fn displacement_delay(displacements: u32) -> Duration {
    Duration::from_secs(match displacements {
        0..=2 => 0,
        3 => 1,
        4 => 2,
        _ => 4,
    })
}

/// How long a search for a room may take: less than a client waits for an answer.
pub const FIND_TIMEOUT: Duration = Duration::from_secs(9);

/// How long a search may take when all hosts are stopping: an owner that has left gets no successor.
pub(crate) const LAST_FIND_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a node waits before it asks an owner again that could not decide.
pub const FIND_PAUSE: Duration = Duration::from_millis(200);

/// How long an owner keeps a request while hosts have not reported their rooms, or the host of the room has no
/// link to the owner. The request then fails; only the list of hosts decides that a host is gone.
pub const HOST_WAIT: Duration = Duration::from_secs(6);

/// How long an owner waits for a host that opens a room, before it tries another one.
pub const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a host waits until another one has read a room that moves there. The calls of the room wait, too.
pub const CARRY_TIMEOUT: Duration = Duration::from_secs(2);

/// Rooms in one report of a host: some hundred kilobytes.
pub const REPORT_ROOMS_MAX: usize = 4_096;

/// How often hosts send changes of their rooms to nodes with lists of them, and a node updates its lists. A lobby for people needs no more.
pub const LIST_INTERVAL: Duration = Duration::from_millis(250);

/// How long a node keeps a list after it was read last: lobbies read lists every few seconds.
pub const LIST_TIME: Duration = Duration::from_secs(60);

/// Approximate bytes of rooms in one message of a list. A link holds 16 MiB.
pub const LISTED_LEN_MAX: usize = 2 * 1024 * 1024;

/// How long a node keeps a key after the last session that has called by it has ended: players who have lost their connection, and groups that pause, find
/// their state again.
pub const KEY_TIME: Duration = Duration::from_secs(600);

/// Keys that a node keeps: some 100 MB. Clients can invent keys, and hashes select the nodes of further ones.
pub const KEYS_MAX: usize = 1_000_000;

/// Keys of one session that count as used. A session that calls by more, such as one for each item of a list, uses the last ones.
pub const SESSION_KEYS_MAX: usize = 64;

/// How long a node claims a key, which keeps a call waiting: an owner that stops is replaced within a second.
pub const CLAIM_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a node waits before it repeats a claim that an owner could not decide.
pub const CLAIM_PAUSE: Duration = Duration::from_millis(50);

/// Keys in one report: half a megabyte.
pub const REPORT_KEYS_MAX: usize = 65_536;
