//! Limits and timeouts for rooms, each with its reason.

use std::time::Duration;

pub(super) use dunlin_cluster_proto::rooms::limits::{STATE_LEN_MAX, size_allowance};

/// Maximum room key length in bytes. Clients choose keys, so they must stay short.
pub(crate) const KEY_LEN_MAX: usize = 128;
/// Default room limit per service and node: about 300 MB, not counting application data or scripts.
pub(crate) const ROOMS_MAX_DEFAULT: usize = 100_000;
pub(super) const MEMBERS_MAX_DEFAULT: usize = 1_000;
/// Default spectator limit per room. A spectator costs as much as a member.
pub(super) const SPECTATORS_MAX_DEFAULT: usize = 1_000;
/// Default idle timeout: long enough for a disconnected player to return.
pub(super) const IDLE_DEFAULT: Duration = Duration::from_secs(30);
/// Default save interval, and so the most that a crash undoes. A save costs about as much as a few ticks.
pub(super) const SAVE_EVERY_DEFAULT: Duration = Duration::from_secs(2);
/// A large room without `saved` is serialized less often: at about this many bytes per second.
pub(super) const SAVE_RATE: usize = 1 << 20;
/// The longest pause that follows from that rate.
pub(super) const SAVE_PAUSE_MAX: Duration = Duration::from_secs(30);
/// How often a busy room without saves checks that it could move.
pub(super) const MOVE_CHECK_EVERY: Duration = Duration::from_secs(10);
/// Default time for which a member keeps its seat after an outage: enough for a restart and a few retries.
pub(super) const REJOIN_DEFAULT: Duration = Duration::from_secs(30);
/// How long a player must be without a connection before `#[dropped]` runs. A switch to another gate takes
/// less, so a deployment doesn't interrupt a match.
pub(super) const DROP_DELAY: Duration = Duration::from_secs(1);
/// Default time for which a finished room keeps its final state.
pub(super) const LINGERS_DEFAULT: Duration = Duration::from_secs(10 * 60);
/// The store wakes an abandoned room one to two of these after it would have idled out.
pub(super) const CLEANUP_STEP: Duration = Duration::from_secs(10 * 60);
/// Maximum size of a stay's announcement. It contains a route, and a key that JSON may have to escape.
pub(super) const STAY_BODY_LEN_MAX: usize = 4_096;
/// Maximum idle timeout, small enough to add to any clock without overflow.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);
/// How long a room waits to learn whether other opening rooms leave it any memory. An owner waits for 5 s.
pub(super) const ADMISSION_TIME: Duration = Duration::from_secs(3);
/// The same for a new room. Two nodes must be able to reject it within matchmaking's timeout of 2 s.
pub(super) const NEW_ADMISSION_TIME: Duration = Duration::from_millis(750);

/// A tick that starts this late has found no free thread. Timers alone are late by 1 or 2 ms.
pub(super) const CROWDED_DELAY: Duration = Duration::from_millis(5);

/// Idle timeout before a room's first call. The node that requested it learns its address in milliseconds.
pub(super) const FIRST_CALL_TIME: Duration = Duration::from_secs(10);
/// Writing or reading a room with this much JSON takes a few milliseconds. A larger one gets its own thread.
pub(super) const SMALL_STATE_LEN_MAX: usize = 1 << 20;
/// Maximum nesting of arrays, structs and options in a moved or saved room. Dropping a deeper value could
/// overflow the stack.
pub(super) const STATE_DEPTH_MAX: usize = 2_048;
/// How many loads of a room a client can miss, and still learn exactly what was undone. Each adds about 50
/// bytes to a save.
pub(super) const PAST_TIMELINES_MAX: usize = 8;
/// Total bytes of entering calls that move with a room, for reviews. As JSON, they take about 400 KiB.
pub(super) const MOVED_PAYLOADS_LEN_MAX: usize = 96 * 1024;
/// How often `admit` may fail transiently in a review. A short outage of your database must not end a match.
pub(super) const REVIEW_ATTEMPTS_MAX: u32 = 3;
/// The pause between those attempts, during which a member may keep a seat that it has lost.
pub(super) const REVIEW_PAUSE: Duration = Duration::from_secs(1);
/// How long a moved room waits for its members to follow: as long as a gate's link can be silent and still
/// recover. Calls wait meanwhile, usually for milliseconds. Scales with the cluster's timing.
pub(super) const FOLLOW_TIME: Duration = Duration::from_secs(3);
/// How long a room that stops for a move waits for a save, and for responses to entering calls. Scales with
/// the cluster's timing.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(1);
/// How long a moving room waits for the responses to its own calls before it serves its mailbox again, which
/// can cause further calls. It covers many round trips between nodes.
pub(super) const DRAIN_PATIENCE: Duration = Duration::from_millis(100);
/// How long a room can stay stopped for a move: longer than the directory needs to decide (its
/// `CARRY_TIMEOUT` and `FIND_TIMEOUT`). Scales with the cluster's timing.
pub(super) const MOVE_TIME: Duration = Duration::from_secs(15);
/// Rooms per service that a joining node tries from each host, and from the store. A state that one room in
/// 25 has is then nearly always among them.
pub(super) const SAMPLES_MAX: usize = 128;
/// A batch of samples is complete at this size, so it includes at most one large room.
pub(super) const SAMPLES_LEN: usize = 1 << 20;
/// How long a host waits for busy rooms to provide their samples.
pub(super) const SAMPLE_TIME: Duration = Duration::from_secs(1);
/// How long it waits for those that are being serialized, which takes seconds for the largest.
pub(super) const LARGE_SAMPLE_TIME: Duration = Duration::from_secs(20);
/// Rooms that are sampled, or looked up in the store for an operator, concurrently.
pub(super) const INSPECTIONS_MAX: usize = 16;
/// Unreadable rooms that a node remembers per service. A forgotten one returns with its next call.
pub(super) const UNREADABLE_MAX: usize = 1_000;
/// Characters kept of the reason why a room is unreadable or failing, which may quote a stored value.
pub(super) const CAUSE_LEN_MAX: usize = 400;
/// How long a tick may keep panicking before its room earns a strike. The abort loses all that isn't saved,
/// so a room gets time to recover, while its clients see that it is failing.
pub(super) const PANIC_TIME: Duration = Duration::from_secs(5);
/// The strike that parks a room. Each of the earlier ones gives it a chance from its last save.
pub(super) const STRIKES_MAX: u32 = 3;
/// How long a room must run without a strike before its strikes are forgotten.
pub(super) const STRIKE_TIME: Duration = Duration::from_secs(10 * 60);
/// The rooms whose strikes a cluster remembers: under a megabyte in the registry and on each node.
pub(super) const STRIKE_RECORDS_MAX: usize = 1_000;
/// How long a room waits to read or write strikes. While the registry is down, each node counts its own.
pub(super) const SHARE_STRIKES_TIME: Duration = Duration::from_secs(1);
/// Maximum JSON size of a room's list information. Every node that reads the list keeps a copy.
pub(super) const INFO_LEN_MAX: usize = 1_024;
/// How long a list's first reader waits for other nodes' rooms. A slower node is dead or frozen.
pub(super) const LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum duration of a seat reservation.
pub(super) const SEAT_TIME_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Rooms in a user's stored list. It has several only while several of the user's sessions have seats.
pub(super) const LISTED_SEATS_MAX: usize = 16;
/// How long an entry waits for a listed room that has failed to open, and so is running its leave hooks.
pub(super) const FAILED_OPENING_WAIT: Duration = Duration::from_secs(2);
/// When a user's list expires. The store wakes a room with abandoned seats, which then leave, so this only
/// has to exceed the time for which a player stays in one room.
pub(super) const SEAT_LIST_TIME: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// How long all of a room's players are offline before a matchmaker avoids it. A reload takes less.
pub(super) const DESERTED_TIME: Duration = Duration::from_secs(3);
/// Former players that a room remembers for a matchmaker. They search again within seconds, or not at all.
pub(super) const FORMER_PLAYERS_MAX: usize = 64;
/// How long calls wait for a paused strict room before they are rejected. A moved room is confirmed within
/// milliseconds, and a lost registry leader is replaced within seconds.
pub(super) const CUT_OFF_WAIT: Duration = Duration::from_secs(1);
/// Maximum attempts to find a room that is concurrently ending or moving.
pub(super) const ATTEMPTS_MAX: usize = 8;
/// Backoff between these attempts while the directory points to this node, but the room isn't here. Two
/// attempts must remain after the last pause: one to open the next room, and one to find it.
pub(super) const LOCATE_PAUSES_MS: [u64; ATTEMPTS_MAX - 3] = [1, 10, 50, 250, 750];
/// Period of [`GateConfig::rooms_per_minute_max`](crate::GateConfig::rooms_per_minute_max).
pub(super) const OPENS_PERIOD: Duration = Duration::from_secs(60);
/// An address may open as many rooms as this many users. By default, that seats 400 players a minute in
/// duels.
pub(super) const USERS_PER_ADDRESS: usize = 20;
/// How often a session may search the store for one missing room in that period. It can poll once a second.
pub(super) const MISSES_MAX: u8 = 60;
/// Maximum scheduled calls and timers per room.
pub(super) const SCHEDULED_MAX: usize = 64;
/// Total size of their payloads in a room that moves or is saved. As JSON, they use up to 2 MiB.
pub(super) const SCHEDULED_LEN_MAX: usize = 512 << 10;
/// Delay before resending a scheduled call that found the room paused or its mailbox full.
pub(super) const SCHEDULED_PAUSE: Duration = Duration::from_millis(50);
/// Initial backoff after a deadline's handler fails. It doubles with each failure.
pub(super) const DEADLINE_RETRY_MIN: Duration = Duration::from_secs(1);
/// Maximum backoff: a broken handler doesn't flood the log, and a fixed one runs within minutes.
pub(super) const DEADLINE_RETRY_MAX: Duration = Duration::from_secs(5 * 60);
/// A stored room stays open if a deadline is this close. That covers a wake-up that is early by
/// [`WAKE_EVERY`], or that comes from a node whose clock is ahead.
pub(super) const DEADLINE_NEAR: Duration = Duration::from_secs(30);
/// A client's pace is this fraction of `rejoin`: two paces to notice a dead gate, and three to return.
pub(super) const PACES_PER_REJOIN: u32 = 5;
/// Two paces must exceed the 2 s between the heartbeats of a gate that has paused its reads.
pub(super) const PACE_MIN: Duration = Duration::from_millis(1_500);
/// The default heartbeat interval and the clients' longest default pause.
pub(super) const PACE_MAX: Duration = Duration::from_secs(30);
/// How often an occupied room with a turn deadline checks for an outage. Links notice one no faster.
pub(super) const TURN_CHECK_EVERY: Duration = Duration::from_secs(1);
/// A check that is this late means that the room was down. Ordinary handlers and moves take far less.
pub(super) const TURN_STALL_MIN: Duration = Duration::from_secs(2);
/// A room probes its players' connections once their turn ends within this time. An earlier hang leaves them
/// most of it, and a game by correspondence costs no pings.
pub(super) const TURN_PROBE_TIME: Duration = Duration::from_secs(30);
/// Players who disconnect within this time have lost their connections together. It spans a few checks.
pub(super) const BLACKOUT_ONSET: Duration = Duration::from_secs(3);
/// How long their turn waits for them at most: the default time for which sessions can resume.
pub(super) const BLACKOUT_MAX: Duration = Duration::from_secs(60);
/// The least time that they get to follow the first one back, and then to move: a few reconnect attempts.
pub(super) const BLACKOUT_GRACE: Duration = Duration::from_secs(5);
/// Interval at which a node polls the store for due rooms. Deadlines cost an idle node nothing else.
pub(super) const WAKE_EVERY: Duration = Duration::from_secs(2);
/// Polls without any work after which a standalone server may pause them. They take a minute, so even a save
/// that timed out has reached the store by then.
pub(super) const IDLE_POLLS_MIN: u32 = 30;
/// Timeout for a wake-up, after which its room is claimed again: about as long as a cluster takes to replace
/// a dead node.
pub(super) const WAKE_RETRY: Duration = Duration::from_secs(5);
/// Wake times are rounded down to this step. Otherwise a deadline's wake time would vary by a millisecond
/// between saves, and a database would rewrite its row and indexes.
pub(super) const WAKE_STEP_MS: u64 = 100;
/// Maximum rooms that a node claims at once and wakes concurrently: as many as it saves concurrently.
pub(super) const WAKE_BATCH_MAX: usize = 64;
/// Timeout for a room's `#[shutdown]` hook, which delays clients that enter the key's next room.
pub(super) const SHUTDOWN_TIME: Duration = Duration::from_secs(5);
/// Timeout for loading a room. In a cluster, another node opens the room after 5 s.
pub(super) const LOAD_TIME: Duration = Duration::from_secs(3);
/// After this time, the node asks the store for the room's size, and extends that timeout for a large one.
pub(super) const LOAD_PATIENCE: Duration = Duration::from_secs(1);
/// How long a standalone server delays its start for its store: enough to wake and migrate a database. After
/// that, it serves what needs no store, as a cluster does if no node has one.
pub(super) const STORE_START_TIME: Duration = Duration::from_secs(10);
/// Duration of a server's lease on its stored rooms. It can miss three renewals, and after a crash its
/// successor waits no longer than a cluster waits for a dead node's rooms.
pub(super) const HOLD_TIME: Duration = Duration::from_secs(5);
/// Interval between renewals of that lease.
pub(super) const RENEW_EVERY: Duration = Duration::from_secs(1);
/// Retry interval for a room that another server has leased.
pub(super) const HOLD_PAUSE: Duration = Duration::from_millis(250);
/// Timeout for one save, which runs concurrently with the room's calls.
pub(super) const SAVE_TIME: Duration = Duration::from_secs(10);
/// Interval between scans of the store for expired rooms. A scan may list a whole directory.
pub(super) const EXPIRE_EVERY: Duration = Duration::from_secs(5 * 60);
/// Interval between checks of whether the store may have lost saves. A failover takes longer than this.
pub(super) const ORIGIN_EVERY: Duration = Duration::from_secs(1);
/// Maximum concurrent saves: enough to keep a disk or database busy without starving its other users.
pub(super) const SAVES_MAX: usize = 64;
/// While saves wait longer than this for their turn, no new saved room opens. A crash would undo that time too.
pub(super) const SAVE_WAIT_MAX: Duration = Duration::from_secs(2);
/// Minimum delay after a failed save. The delay is the save interval, clamped to these bounds.
pub(super) const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
pub(super) const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);
/// How long an ending room waits for a failing store: half of the default shutdown timeout.
pub(super) const LAST_SAVE_TIME: Duration = Duration::from_secs(5);
/// How long an ending room waits for the store's response before it sends another save. Three attempts start
/// within [`LAST_SAVE_TIME`].
pub(super) const LAST_SAVE_PATIENCE: Duration = Duration::from_secs(2);
/// Maximum concurrent attempts at a room's last save. Each counts toward [`SAVES_MAX`].
pub(super) const LAST_SAVE_ATTEMPTS_MAX: usize = 3;
/// Default interval between sync rounds: 20 per second is typical for games that interpolate.
pub(super) const SYNC_EVERY_DEFAULT: Duration = Duration::from_millis(50);
/// Unacknowledged bytes above which a round skips a member: four times the client's acknowledgement
/// threshold.
pub(super) const WINDOW_LEN: usize = 128 << 10;
/// Age of an unacknowledged push at which a round skips a member. Clients acknowledge after 500 ms, and the
/// rest allows for the round trip.
pub(super) const ACK_WAIT_MS: u64 = 1_500;
/// Age up to which a push is probably still in flight: one default round. An older one that is replayed
/// after a resume carries a stale time.
pub(super) const RECENT_PUSH_MS: u64 = 50;
/// Total size of the distinct snapshots that a finished room keeps: one maximum-size snapshot. As JSON, they
/// use up to 2 MiB.
pub(super) const FINAL_STATES_LEN_MAX: usize = 512 << 10;
/// Time without an acknowledgement after which a member receives an empty push. That probe reveals whether
/// the last push or its acknowledgement was lost.
pub(super) const PROBE_WAIT_MS: u64 = 5_000;
/// Minimum average interval between a member's snapshots, because each one costs the whole state.
pub(super) const SNAPSHOT_PAUSE_MS: u64 = 1_000;
/// Burst allowance on top of that rate: a page may open several handles for one room.
pub(super) const SNAPSHOTS_AHEAD: u64 = 2;
/// Delay before retrying a part that failed for a member. Each attempt may print a panic.
pub(super) const PART_RETRY_MS: u64 = 1_000;
/// Delay before the parts of a changed room are computed despite their unchanged versions. That costs about
/// one in 200 of the rounds that the versions save.
pub(super) const PART_AUDIT_MS: u64 = 10_000;
/// Minimum interval between checks that a large state still fits in a snapshot. Each check encodes one.
pub(super) const SIZE_CHECK_MS: u64 = 10_000;
/// Minimum interval between log lines about the same failure of a room's part.
pub(super) const UNSYNCED_LOG_MS: u64 = 60_000;
/// Interval at which a room checks whether a detached, lagging member has returned.
pub(super) const DETACHED_CHECK_MS: u64 = 250;
/// Total size of the patch bases that a room keeps only for lagging members: 32 maximum-size snapshots.
pub(super) const OLD_BASES_LEN_MAX: usize = 16 << 20;
/// Maximum events queued for the next round, unless all of them fit in one send queue.
pub(super) const SYNC_EVENTS_MAX: usize = 1_024;
/// Attempts to borrow a room that another thread is using: a few microseconds, still cheaper than the
/// mailbox.
pub(super) const BORROW_ATTEMPTS: usize = 128;
/// Up to this many members, a room finds a user by scanning them. The user may have more sessions elsewhere.
pub(super) const SCANNED_MEMBERS_MAX: usize = 16;
