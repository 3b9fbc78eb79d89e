//! All limits and times of the store, each with its reason. Those of names and items are in the migrations.

use std::time::Duration;

/// Default limit on the connections of a node: ten nodes fit in the default of a server.
pub(crate) const CONNECTIONS_MAX: usize = 8;
/// Time after which an unused connection closes. A new one costs milliseconds.
pub(crate) const IDLE_TIME: Duration = Duration::from_secs(10);
/// Time limit on a new connection to the only address, with TLS and login. It continues without its caller, because a hosted database may have to wake up.
pub(crate) const CONNECT_TIME: Duration = Duration::from_secs(10);
/// Time after which the next host or address is tried, unless the URL sets it.
pub(crate) const ADDRESS_TIME: Duration = Duration::from_secs(3);
/// Time after a failed connection in which no other is tried.
pub(crate) const CONNECT_PAUSE: Duration = Duration::from_millis(250);
/// Time limit on a call that a client waits for. It is below those of rooms and channels, so that their logs get the cause.
pub(crate) const CALL_TIME: Duration = Duration::from_millis(2_400);
/// Time limit on a save of up to 4 MiB, which is that of rooms.
pub(crate) const SAVE_TIME: Duration = Duration::from_secs(10);
/// Time limit on statements that may read a whole table.
pub(crate) const SCAN_TIME: Duration = Duration::from_secs(5 * 60);
/// Time limit on the request that cancels an abandoned statement.
pub(crate) const CANCEL_TIME: Duration = Duration::from_secs(1);
/// Retries of a statement that was rolled back because of another transaction.
pub(crate) const CONFLICT_RETRIES_MAX: u32 = 16;
/// Shortest and longest pause before such a retry, or one for a locked channel.
pub(crate) const RETRY_PAUSES: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(100));

/// Batches of a node that run at the same time: one can execute while the other commits. More would be smaller, and a statement has the
/// cost of about ten items.
pub(crate) const LANES: usize = 2;
/// Items that may be queued for one of them.
pub(crate) const LANE_LEN: usize = 4_096;
/// Items of a batch, whose channels stay locked until it commits.
pub(crate) const BATCH_COUNT_MAX: usize = 256;
/// Length of bodies at which a batch takes no further item.
pub(crate) const BATCH_LEN_MAX: usize = 1 << 20;
/// Connections that may wait for the lock of a channel.
pub(crate) const LOCK_WAITS_MAX: usize = 2;
/// How long each waits: enough for a queue of short transactions.
pub(crate) const LOCK_WAIT_MS: i32 = 100;

/// Saves of a batch: as many as a node begins at the same time.
pub(crate) const SHARED_SAVES_MAX: usize = 64;
/// Longest value that shares a transaction. A longer one would delay the others, and gain little.
pub(crate) const SHARED_SAVE_LEN_MAX: usize = 32 << 10;
/// Time after which a save stops waiting for its batch, whose connection may be dead.
pub(crate) const SHARED_SAVE_TIME: Duration = Duration::from_millis(500);

/// Changed channels that one poll names.
pub(crate) const CHANGES_MAX: i64 = 50_000;
/// Least age at which an item is deleted, so that all nodes have read it.
pub(crate) const AGE_MIN: Duration = Duration::from_secs(60);
/// Rows that one statement deletes.
pub(crate) const DELETE_COUNT_MAX: i64 = 5_000;
/// Time after which a call that deletes expired items begins no further statement.
pub(crate) const EXPIRE_TIME: Duration = Duration::from_millis(1_500);
/// Time between two searches for unused channels and closed rooms, which read both tables.
pub(crate) const FORGET_EVERY: Duration = Duration::from_secs(30 * 60);
/// Time between two searches for other servers on the same database.
pub(crate) const NEIGHBORS_EVERY: Duration = Duration::from_secs(5);
/// Searches after its start that even an idle server makes.
pub(crate) const NEIGHBORS_FIRST_ROUNDS: u64 = 12;

/// How long the start of a node waits for the database.
pub(crate) const START_TIME: Duration = Duration::from_secs(3);
/// Pause between its later attempts.
pub(crate) const PREPARE_PAUSE: Duration = Duration::from_secs(1);

/// Time after the last work for which a node polls at the full rate.
pub(crate) const BUSY_TIME: Duration = Duration::from_secs(1);
/// Time between two polls after that: 8 statements a second, and at most 75 ms more for the first item.
pub(crate) const IDLE_POLL: Duration = Duration::from_millis(125);
/// Time for which a registry's probe replaces polls: two of its idle intervals, and their round trips.
pub(crate) const PROBE_AGE_MAX: Duration = Duration::from_millis(300);
/// Longest time between two polls. It keeps a connection open, and shows whether that works.
pub(crate) const HEALTH_POLL: Duration = Duration::from_secs(5);
/// How long a caller waits for a poll to become due: one tick of its timer.
pub(crate) const POLL_WAIT: Duration = Duration::from_millis(50);
/// Rows of the queue and the orders at which counting stops, so that it stays cheap.
pub(crate) const BACKLOG_COUNT_MAX: i64 = 10_000;

/// Rows of the queue that one statement takes: a page, which is what a channel reads between two polls.
pub(crate) const DRAIN_COUNT_MAX: i64 = 1_000;
/// Time after which it takes no further row, because their channels stay locked until it commits.
pub(crate) const DRAIN_TIME_MS: i32 = 200;
/// How long each attempt to erase waits for the lock of its channel: all attempts fit in a call.
pub(crate) const ERASE_WAIT_MS: i32 = 50;
/// Orders that a node carries out at the same time.
pub(crate) const ORDERS_MAX: i64 = 64;
