//! The store's limits and timeouts, each with its rationale. Name and item limits are in the migrations.

use std::time::Duration;

/// Default pool size per node. Ten nodes fit within a server's default connection limit.
pub(crate) const CONNECTIONS_MAX: usize = 8;
/// Idle timeout for connections. Opening a new one only takes milliseconds.
pub(crate) const IDLE_TIME: Duration = Duration::from_secs(10);
/// Connect timeout when there is only one address, including TLS and authentication. The attempt outlives its
/// caller, because a hosted database may need to wake up.
pub(crate) const CONNECT_TIME: Duration = Duration::from_secs(10);
/// How long to wait before trying the next host or address, unless the URL overrides it.
pub(crate) const ADDRESS_TIME: Duration = Duration::from_secs(3);
/// Backoff after a failed connection attempt.
pub(crate) const CONNECT_PAUSE: Duration = Duration::from_millis(250);
/// Timeout for calls that a client is waiting on. Shorter than the room and channel timeouts, so their logs
/// show the cause.
pub(crate) const CALL_TIME: Duration = Duration::from_millis(2_400);
/// Timeout for a save, to which [`size_allowance`] is added. Matches the room's own.
pub(crate) const SAVE_TIME: Duration = Duration::from_secs(10);
/// After this time, a load asks for its room's size, and adds [`size_allowance`] to its timeout.
pub(crate) const LOAD_PATIENCE: Duration = Duration::from_secs(1);
/// Saves of longer values share half of the connections, so that they leave some for all other statements.
pub(crate) const SMALL_SAVE_LEN_MAX: usize = 1 << 20;
/// Timeout for statements that may scan a whole table.
pub(crate) const SCAN_TIME: Duration = Duration::from_secs(5 * 60);
/// A statement that takes this long has stalled, and the pool probes for the cause. It is also the pause
/// between probes. Two of these fit into [`CALL_TIME`] with a margin.
pub(crate) const STALL_TIME: Duration = Duration::from_millis(900);
/// Timeout for a probe. It ends before the [`CALL_TIME`] of the statement that has asked for it.
pub(crate) const PROBE_TIME: Duration = Duration::from_secs(1);
/// How long a probe's finding explains timeouts: until the next probe must have ended.
pub(crate) const FINDING_AGE_MAX: Duration = Duration::from_secs(3);
/// Timeout for canceling an abandoned statement.
pub(crate) const CANCEL_TIME: Duration = Duration::from_secs(1);
/// Retries of a statement that was rolled back because of another transaction.
pub(crate) const CONFLICT_RETRIES_MAX: u32 = 16;
/// Minimum and maximum backoff for those retries, and for retries on a locked channel.
pub(crate) const RETRY_PAUSES: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(100));

/// Concurrent batches per node: one can execute while the other commits. More lanes would mean smaller
/// batches, and a statement costs about as much as ten items.
pub(crate) const LANES: usize = 2;
/// Queue capacity per lane.
pub(crate) const LANE_LEN: usize = 4_096;
/// Maximum items per batch. Their channels stay locked until it commits.
pub(crate) const BATCH_COUNT_MAX: usize = 256;
/// Total body length at which a batch stops accepting items.
pub(crate) const BATCH_LEN_MAX: usize = 1 << 20;
/// Maximum number of connections waiting for channel locks.
pub(crate) const LOCK_WAITS_MAX: usize = 2;
/// How long each waits: enough for a queue of short transactions.
pub(crate) const LOCK_WAIT_MS: i32 = 100;

/// Maximum saves per batch: as many as a node starts concurrently.
pub(crate) const SHARED_SAVES_MAX: usize = 64;
/// Longest value that shares a transaction. A longer one would delay the others, and gain little.
pub(crate) const SHARED_SAVE_LEN_MAX: usize = 32 << 10;
/// How long a save waits for its batch, whose connection may be dead.
pub(crate) const SHARED_SAVE_TIME: Duration = Duration::from_millis(500);

/// Files that a copy reads at once. All of them are in memory, however large they are.
pub(crate) const COPY_READS_MAX: usize = 8;

/// Maximum number of changed channels per poll.
pub(crate) const CHANGES_MAX: i64 = 50_000;
/// Minimum age before an item is deleted, so that all nodes have read it.
pub(crate) const AGE_MIN: Duration = Duration::from_secs(60);
/// Maximum rows deleted per statement.
pub(crate) const DELETE_COUNT_MAX: i64 = 5_000;
/// Time budget for deleting expired items. A call starts no new statement after this.
pub(crate) const EXPIRE_TIME: Duration = Duration::from_millis(1_500);
/// Minimum interval between rounds of upkeep. Nodes expire each of their namespaces every 10 s, and one round
/// serves them all.
pub(crate) const UPKEEP_EVERY: Duration = Duration::from_secs(5);
/// How long a task of such a round delays the next one, which then takes another connection. All of them start
/// well within the caller's timeout.
pub(crate) const UPKEEP_PATIENCE: Duration = Duration::from_millis(200);
/// Interval between sweeps for unused channels and closed rooms, which scan both tables.
pub(crate) const FORGET_EVERY: Duration = Duration::from_secs(30 * 60);
/// Time without statements after which rooms expire only with those sweeps. Hosted databases suspend after
/// a few minutes.
pub(crate) const QUIET_TIME: Duration = Duration::from_secs(60);
/// Interval between checks for other servers on the same database.
pub(crate) const NEIGHBORS_EVERY: Duration = Duration::from_secs(5);
/// Number of checks after startup that run even on an idle server.
pub(crate) const NEIGHBORS_FIRST_ROUNDS: u64 = 12;

/// How long a node waits for the database at startup.
pub(crate) const START_TIME: Duration = Duration::from_secs(3);
/// Delay between subsequent attempts.
pub(crate) const PREPARE_PAUSE: Duration = Duration::from_secs(1);

/// How long a node keeps polling at the full rate after it last found work.
pub(crate) const BUSY_TIME: Duration = Duration::from_secs(1);
/// The poll interval after that: 8 statements a second, and at most 75 ms of extra latency for the first
/// item.
pub(crate) const IDLE_POLL: Duration = Duration::from_millis(125);
/// How long a registry probe substitutes for polling: two of its idle intervals plus their round trips.
pub(crate) const PROBE_AGE_MAX: Duration = Duration::from_millis(300);
/// Maximum poll interval. Keeps a connection open and verifies that it works.
pub(crate) const HEALTH_POLL: Duration = Duration::from_secs(5);
/// How long a caller waits for a poll to become due: one tick of its timer.
pub(crate) const POLL_WAIT: Duration = Duration::from_millis(50);
/// Cap on counting queued items and commands, to keep the count cheap.
pub(crate) const BACKLOG_COUNT_MAX: i64 = 10_000;

/// Maximum queue rows drained per statement: one page, which is what a channel reads between polls.
pub(crate) const DRAIN_COUNT_MAX: i64 = 1_000;
/// Time budget for that statement, because the rows' channels stay locked until it commits.
pub(crate) const DRAIN_TIME_MS: i32 = 200;
/// How often timeouts can halve both limits. Below 15 rows, a round's fixed cost dominates.
pub(crate) const DRAIN_HALVINGS_MAX: u32 = 6;
/// Longest round after which the next may be twice as large: a quarter of [`CALL_TIME`].
pub(crate) const DRAIN_QUICK_TIME: Duration = Duration::from_millis(600);
/// How long each erase attempt waits for the channel lock. All attempts fit within the call timeout.
pub(crate) const ERASE_WAIT_MS: i32 = 50;
/// Maximum number of queued commands that a node runs concurrently.
pub(crate) const ORDERS_MAX: i64 = 64;

/// Timeout for reading a large room as a sample. A joining node waits 20 s for all of them.
pub(crate) const LARGE_SAMPLE_TIME: Duration = Duration::from_secs(15);

/// The connections that rooms may use at once, and likewise channels. A pool of under four spares none.
pub(crate) const fn share_of(connections_max: usize) -> usize {
    connections_max - connections_max / 4
}

/// Extra time for a value of this size: enough at 4 MiB per second. Matches the room's own.
pub(crate) const fn size_allowance(len: usize) -> Duration {
    Duration::from_millis(250 * (len >> 20) as u64)
}
