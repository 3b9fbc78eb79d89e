//! All limits of rooms, each with its reason.

use std::time::Duration;

/// Length of a room's key in bytes. A key is a name that clients choose, not a document.
pub(crate) const KEY_LEN_MAX: usize = 128;
/// Default limit on the rooms of one service on a node: about 300 MB without the data of the application.
pub(super) const ROOMS_MAX_DEFAULT: usize = 100_000;
/// Default limit on the members of a room.
pub(super) const MEMBERS_MAX_DEFAULT: usize = 1_000;
/// Default limit on the spectators of a room. Each one costs as much as a member.
pub(super) const SPECTATORS_MAX_DEFAULT: usize = 1_000;
/// Default time after which an unused room ends: a player who has lost the connection can return to it.
pub(super) const IDLE_DEFAULT: Duration = Duration::from_secs(30);
/// Longest such time, which every clock can add.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);
/// Time after which a room ends that was never called: the node that wanted it has the address within milliseconds.
pub(super) const FIRST_CALL_TIME: Duration = Duration::from_secs(10);
/// Length of a room that moves or is saved, as JSON. A link holds 16 MiB.
pub(super) const STATE_LEN_MAX: usize = 4 << 20;
/// Levels of such a room's value: arrays, structs and options within each other. Dropping a deeper one could overflow the stack.
pub(super) const STATE_DEPTH_MAX: usize = 2_048;
/// Time in which the members of a room that has moved follow it: as long as the link of a gate can be silent and return. The calls of the room wait for
/// them, usually for milliseconds. It grows with the cluster's timing.
pub(super) const FOLLOW_TIME: Duration = Duration::from_secs(3);
/// How long a room that stops to move waits for the answers to entering calls, and for a save. It grows with the cluster's timing.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(1);
/// Longest time for which a room is stopped to move: more than the directory needs to decide, see `CARRY_TIMEOUT` and `FIND_TIMEOUT` there. It grows
/// with the cluster's timing.
pub(super) const MOVE_TIME: Duration = Duration::from_secs(15);
/// Length of the information about a room in lists, as JSON. Each node that lists has a copy.
pub(super) const INFO_LEN_MAX: usize = 1_024;
/// How long the first caller of a list waits for the rooms of other nodes. A node that needs longer is dead or frozen.
pub(super) const LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest time for which a seat is reserved.
pub(super) const SEAT_TIME_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// How long the calls of a strict room wait when it may not run, before they are refused: a room that has moved is confirmed within milliseconds, and a lost
/// leader of the registry is replaced within seconds.
pub(super) const CUT_OFF_WAIT: Duration = Duration::from_secs(1);
/// Attempts to find a room that ends or moves at the same time.
pub(super) const ATTEMPTS_MAX: usize = 8;
/// Pauses between these attempts while the directory names this node for a room that it lacks. Two attempts
/// have to remain after the last one: to open the next room, and to find it.
pub(super) const LOCATE_PAUSES_MS: [u64; ATTEMPTS_MAX - 3] = [1, 10, 50, 250, 750];
/// Period of [`GateConfig::rooms_per_minute_max`](crate::GateConfig::rooms_per_minute_max).
pub(super) const OPENS_PERIOD: Duration = Duration::from_secs(60);
/// Calls and timers that a room may have scheduled. Earlier versions drop further ones of a room that moves.
pub(super) const SCHEDULED_MAX: usize = 64;
/// Pause before a scheduled call is sent again, if the room was paused or its mailbox was full.
pub(super) const SCHEDULED_PAUSE: Duration = Duration::from_millis(50);
/// Pause after the first failure of a deadline's handler. It doubles with each further failure.
pub(super) const DEADLINE_RETRY_MIN: Duration = Duration::from_secs(1);
/// Longest such pause: a broken handler does not flood the log, and a repaired one runs within minutes.
pub(super) const DEADLINE_RETRY_MAX: Duration = Duration::from_secs(5 * 60);
/// A stored room stays open for a deadline within this time. It covers a wake-up that comes early by
/// [`WAKE_EVERY`], or from a node whose clock is ahead.
pub(super) const DEADLINE_NEAR: Duration = Duration::from_secs(30);
/// Time between two searches for due rooms in a store, which is all that an idle node spends on deadlines.
pub(super) const WAKE_EVERY: Duration = Duration::from_secs(2);
/// Timeout of a wake-up, and the time until its room is claimed again: about as long as a cluster needs to
/// replace a dead node.
pub(super) const WAKE_RETRY: Duration = Duration::from_secs(5);
/// Wake times are rounded down to this step. Otherwise that of one deadline would vary by a millisecond from
/// save to save, and a database would rewrite its row and indexes.
pub(super) const WAKE_STEP_MS: u64 = 100;
/// Rooms that a node claims at once, and wakes at the same time: as many as it saves.
pub(super) const WAKE_BATCH_MAX: usize = 64;
/// Time limit on `#[shutdown]` of a room. Clients that enter the next room with the same key wait for it.
pub(super) const SHUTDOWN_TIME: Duration = Duration::from_secs(5);
/// Time limit on loading a room. In a cluster another node opens the room after 5 s.
pub(super) const LOAD_TIME: Duration = Duration::from_secs(3);
/// How long a server holds its stored rooms after a renewal: it may miss three, and its successor after a
/// crash waits no longer than a cluster does for the rooms of a dead node.
pub(super) const HOLD_TIME: Duration = Duration::from_secs(5);
/// Time between two such renewals.
pub(super) const RENEW_EVERY: Duration = Duration::from_secs(1);
/// Time between two requests for a room that another server holds.
pub(super) const HOLD_PAUSE: Duration = Duration::from_millis(250);
/// Time limit on one save of a room, which runs beside its calls.
pub(super) const SAVE_TIME: Duration = Duration::from_secs(10);
/// Time between two searches for expired rooms in a store. Each one may list a whole directory.
pub(super) const EXPIRE_EVERY: Duration = Duration::from_secs(5 * 60);
/// Time between two checks whether the store may have lost saves. A failover itself takes longer.
pub(super) const ORIGIN_EVERY: Duration = Duration::from_secs(1);
/// Rooms that are saved at the same time: enough for a disk or a database, and few enough for its other users.
pub(super) const SAVES_MAX: usize = 64;
/// Shortest and longest pause after a failed save; in between it is the time between two saves.
pub(super) const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
/// See [`RETRY_PAUSE_MIN`].
pub(super) const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);
/// How long a room that ends waits for a store that does not work: half of the default time for a stop.
pub(super) const LAST_SAVE_TIME: Duration = Duration::from_secs(5);
/// How long a room that ends waits for the answer to a save before it sends another one: three attempts begin within [`LAST_SAVE_TIME`].
pub(super) const LAST_SAVE_PATIENCE: Duration = Duration::from_secs(2);
/// Attempts at the last save of a room that wait for an answer at the same time. Each one takes a turn of [`SAVES_MAX`].
pub(super) const LAST_SAVE_ATTEMPTS_MAX: usize = 3;
/// Default time between two rounds of the synchronized state: 20 a second are usual for games that interpolate.
pub(super) const SYNC_EVERY_DEFAULT: Duration = Duration::from_millis(50);
/// Unacknowledged bytes beyond which a member is skipped: four times those after which a client acknowledges.
pub(super) const WINDOW_LEN: usize = 128 << 10;
/// Age of an unacknowledged push from which a member is skipped: a client acknowledges after 500 ms, and the rest is for its round trip.
pub(super) const ACK_WAIT_MS: u64 = 1_500;
/// Age up to which a push is probably still on its way: one default round. An older one that is not
/// acknowledged may be lost, and one that is replayed after a resume has an outdated time.
pub(super) const RECENT_PUSH_MS: u64 = 50;
/// Bytes of the distinct snapshots that a finished room keeps: one of the longest. As JSON they take up to
/// half of [`STATE_LEN_MAX`].
pub(super) const FINAL_STATES_LEN_MAX: usize = 512 << 10;
/// Time without an acknowledgement after which a member gets a push without parts, which reveals a lost last push or acknowledgement.
pub(super) const PROBE_WAIT_MS: u64 = 5_000;
/// Least average time between two snapshots for a member, because each costs the whole state.
pub(super) const SNAPSHOT_PAUSE_MS: u64 = 1_000;
/// Snapshots that a member may get ahead of that rate: a page opens several handles for one room.
pub(super) const SNAPSHOTS_AHEAD: u64 = 2;
/// Time after which a part that has failed for a member is tried again. Each attempt may print a panic.
pub(super) const PART_RETRY_MS: u64 = 1_000;
/// Least time between two checks whether a large state still fits in a snapshot, because each costs one.
pub(super) const SIZE_CHECK_MS: u64 = 10_000;
/// Least time between two log lines about the parts of one room.
pub(super) const UNSYNCED_LOG_MS: u64 = 60_000;
/// Interval in which a room checks whether a detached member that is behind has returned.
pub(super) const DETACHED_CHECK_MS: u64 = 250;
/// Bytes of the bases that a room keeps only for members that are behind: 32 of the longest snapshots.
pub(super) const OLD_BASES_LEN_MAX: usize = 16 << 20;
/// Events that wait for the next round: as many as a send queue holds by default.
pub(super) const SYNC_EVENTS_MAX: usize = 1_024;
/// Attempts to borrow a room that another thread has: a few microseconds, which is less than the way through the mailbox costs.
pub(super) const BORROW_ATTEMPTS: usize = 128;
