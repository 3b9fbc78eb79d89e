//! This crate's limits, each with its rationale.

/// Maximum key length in bytes. Enough for a path with a few components.
pub const KEY_LEN_MAX: usize = 4 * 1024;

/// Maximum value length in bytes. A value must fit in one log entry, which is sent as one message.
pub const VALUE_LEN_MAX: usize = 1024 * 1024;

/// Maximum store size in bytes. Every member keeps the store in memory.
pub const STORE_LEN_MAX: usize = 1024 * 1024 * 1024;

/// Approximate per-entry memory overhead in bytes: two pointer words each for the key and value, plus the
/// revisions.
pub const ENTRY_OVERHEAD: usize = 128;

/// Maximum number of comparisons in a transaction, and of operations in each branch.
pub const TXN_OPERATIONS_MAX: usize = 128;

/// Maximum number of leases. Allows one for each node, session and lock in a large cluster.
pub const LEASES_MAX: usize = 65_536;

/// Minimum lease TTL in milliseconds. Shorter leases would expire on every leader change.
pub const LEASE_TTL_MS_MIN: u64 = 1_000;

/// Maximum lease TTL in milliseconds (one day). Longer-lived data doesn't need a lease.
pub const LEASE_TTL_MS_MAX: u64 = 24 * 60 * 60 * 1_000;

/// Maximum number of clients whose last command the store remembers. Beyond this, it evicts the least
/// recently active client.
pub const CLIENTS_MAX: usize = 16_384;

/// Largest response that the store caches for a client, in bytes. Larger responses can't be replayed.
pub const REMEMBERED_ANSWER_LEN_MAX: usize = 16 * 1024;

/// Maximum number of events kept in the history for lagging watches.
pub const HISTORY_EVENTS_MAX: usize = 100_000;

/// Maximum size of the keys and values in the history, in bytes.
pub const HISTORY_LEN_MAX: usize = 64 * 1024 * 1024;

/// Maximum number of keys a command may remove while blocking readers, which takes about a millisecond.
/// Larger removals are applied to a copy of the store.
pub const QUICK_REMOVALS_MAX: usize = 1_000;

/// Maximum number of entries in a range result, unless the request sets a smaller limit.
pub const RANGE_ENTRIES_MAX: usize = 10_000;

/// Maximum number of entries returned by a newest-first read, which queues use to find a predecessor. They
/// fit in one message even with maximum-size values.
pub const NEWEST_ENTRIES_MAX: usize = 8;

/// Maximum size of the keys and values in a range result, in bytes.
pub const RANGE_LEN_MAX: usize = 8 * 1024 * 1024;

/// Maximum number of unapplied proposals per member.
pub const PROPOSALS_MAX: usize = 16_384;

/// Maximum total size of a member's unapplied proposals, in bytes.
pub const PROPOSALS_LEN_MAX: usize = 64 * 1024 * 1024;

/// Maximum number of forwarded membership changes that a leader queues while another is in progress. More
/// than operators request at once.
pub const FORWARDED_CHANGES_MAX: usize = 64;

/// Maximum total size of the queued membership changes, in bytes.
pub const FORWARDED_CHANGES_LEN_MAX: usize = 1024 * 1024;

/// Maximum number of forwarded membership changes that a leader queues.
#[deprecated(note = "renamed to `FORWARDED_CHANGES_MAX`")]
pub const PASSED_ON_CHANGES_MAX: usize = FORWARDED_CHANGES_MAX;

/// Maximum total size of the queued membership changes, in bytes.
#[deprecated(note = "renamed to `FORWARDED_CHANGES_LEN_MAX`")]
pub const PASSED_ON_CHANGES_LEN_MAX: usize = FORWARDED_CHANGES_LEN_MAX;

/// Delay before retrying a membership change that collided with another.
pub const CHANGE_PAUSE: std::time::Duration = std::time::Duration::from_millis(10);

/// How long to retry a membership change that finds too few active voters. Gives the other voters a few
/// heartbeats to respond to a new leader.
pub const CHANGE_QUORUM_WAIT: std::time::Duration = std::time::Duration::from_secs(1);

/// Maximum number of pending reads per member.
pub const READS_MAX: usize = 65_536;

/// How long a read may wait for others to share its read index request. Less than a round trip on most
/// networks.
pub const READS_GATHER: std::time::Duration = std::time::Duration::from_millis(1);

/// Maximum number of forwarded read index requests pending on a leader. Each member keeps one in flight and
/// retries it on timeout.
pub const READS_OF_OTHERS_MAX: usize = 256;

/// Maximum size in bytes of the context identifying another member's read index request, which is usually
/// just a number.
pub const READ_OF_OTHERS_LEN_MAX: usize = 1024;

/// Maximum number of committed but unapplied entries before a member stops accepting proposals.
pub const UNAPPLIED_ENTRIES_MAX: u64 = 65_536;

/// How many entries a learner may lag by and still be promoted. Amounts to a brief burst of writes.
pub const PROMOTE_LAG_MAX: u64 = 1_000;

/// Capacity of the member task's inbox. When it is full, messages are dropped and requests are rejected.
pub const INBOX_MAX: usize = 4_096;

/// Capacity of the log thread's write queue. At half full, the member stops accepting entries. When full, the
/// driver is no longer polled.
pub const STEPS_MAX: usize = 1_024;

/// Maximum number of messages that steps without data may have waiting on in-progress writes. Excess messages
/// are dropped as though the network had lost them.
pub const HELD_MESSAGES_MAX: usize = 1_024;

/// Approximate size limit for the entries in one write, in bytes.
pub const GATHERED_LEN_MAX: usize = 16 * 1024 * 1024;

/// Number of snapshots kept on disk: the one the log starts from, and the previous one, which a follower may
/// still be receiving.
pub const SNAPSHOTS_KEPT: usize = 2;

/// A snapshot is due after this many bytes of entries, or the state's size if that is larger. This keeps the
/// log from outgrowing the state, and snapshots from costing more to write than the log.
pub const SNAPSHOT_LOG_LEN_MIN: u64 = 64 * 1024 * 1024;

/// Free space in bytes that a snapshot reserves for concurrent log writes. A small snapshot reserves a
/// quarter of its own size instead.
pub const SNAPSHOT_RESERVE_LEN: u64 = 64 * 1024 * 1024;

/// Snapshot bytes written between syncs, so the log doesn't wait for the whole snapshot. Free space is
/// rechecked each time.
pub const SNAPSHOT_PIECE_LEN: u64 = 2 * 1024 * 1024;

/// Delay before a failed snapshot is retried. It doubles with each failure, up to [`SNAPSHOT_PAUSE_MAX`].
pub const SNAPSHOT_PAUSE_MIN: std::time::Duration = std::time::Duration::from_secs(1);

/// See [`SNAPSHOT_PAUSE_MIN`].
pub const SNAPSHOT_PAUSE_MAX: std::time::Duration = std::time::Duration::from_secs(60);

/// Backlog of unwritten or unapplied entries, in bytes, above which a member stops accepting entries. A
/// leader stops proposing, and a follower drops appends, which the leader resends.
pub const BEHIND_LEN_MAX: u64 = 64 * 1024 * 1024;

/// Maximum bytes of pre-snapshot entries kept in memory for followers that are slightly behind, since they
/// are cheaper to send than a snapshot.
pub const SNAPSHOT_TAIL_LEN_MAX: usize = 16 * 1024 * 1024;

/// Retry interval for writes to a full disk.
pub const DISK_FULL_PAUSE: std::time::Duration = std::time::Duration::from_millis(200);

/// How long shutdown waits for the member's tasks.
pub const STOP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

/// How long a stopping leader waits for a successor.
pub const HAND_OVER_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(500);

/// Maximum command size in bytes. Fits a transaction with several maximum-size values.
pub const COMMAND_LEN_MAX: usize = 8 * 1024 * 1024;

/// Default request timeout.
pub const REQUEST_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// Approximate limit on the number of events in a watch batch.
pub const WATCH_EVENTS_MAX: usize = 1_000;

/// Size limit for a watch batch in bytes, including per-event overhead. Only a single-revision batch can
/// exceed it.
pub const WATCH_LEN_MAX: usize = 1024 * 1024;

/// Maximum number of gRPC watches per member. Each costs a stream and a few kilobytes.
pub const SERVED_WATCHES_MAX: usize = 65_536;

/// Maximum number of gRPC watches per client, all sharing one connection. Enough for an application that
/// watches thousands of keys individually.
pub const REMOTE_WATCHES_MAX: usize = 16_384;

/// How often a watch advances when its keys don't change. A voter that restarts from a snapshot has no older
/// events, so a watch can only resume there from a later revision.
pub const WATCH_PROGRESS: std::time::Duration = std::time::Duration::from_secs(5);

/// Maximum number of connections to the HTTP service.
pub const HTTP_CONNECTIONS_MAX: usize = 1_024;

/// Timeout for receiving the head or the body of an HTTP request.
pub const HTTP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// Registry client timeouts are clamped to this value. It is effectively unlimited, but doesn't overflow the
/// clock.
pub const TIMEOUT_MAX: std::time::Duration = std::time::Duration::from_secs(10 * 365 * 24 * 3600);

/// Maximum server-side timeout for a gRPC request.
pub const REQUEST_TIMEOUT_MAX: std::time::Duration = std::time::Duration::from_secs(60);

/// How long a client waits after trying every member before starting another round.
pub const REMOTE_PAUSE: std::time::Duration = std::time::Duration::from_millis(100);

/// Maximum number of idle clients that a handle pools for reuse. Matches the typical number of concurrent
/// commands.
pub const NUMBERED_CLIENTS_MAX: usize = 256;

/// How long a handle waits for the response to a client's first command before registering another client.
/// That command is proposed only once, so it may be lost.
pub const FIRST_COMMAND_PAUSE: std::time::Duration = std::time::Duration::from_secs(1);

/// Maximum number of concurrent backups per voter. Each uses a thread and pins old values in memory.
pub const BACKUPS_MAX: usize = 4;

/// How long a client has to read the next chunk of a backup.
pub const BACKUP_CHUNK_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);

/// Maximum number of nodes in a cluster. Session IDs reserve ten bits for the node number, and Go nodes read
/// them as signed integers.
pub const NODE_NUMBERS_MAX: u32 = 512;

/// Maximum number of missing links in a node's report. If the largest cluster is partitioned in half, the
/// reports total 3 MiB.
pub const MISSING_LINKS_MAX: usize = 64;

/// Maximum length of a missing link's cause, in characters.
pub const MISSING_LINK_CAUSE_LEN_MAX: usize = 200;

/// HTTP/2 ping interval and ping timeout for connections with pending requests.
pub const KEEP_ALIVE: std::time::Duration = std::time::Duration::from_secs(5);

/// Maximum size in bytes of a store backed by a shared log. Every node keeps the store in memory. All
/// versions must use the same limit, or their stores would diverge.
pub const LOG_STORE_LEN_MAX: usize = 16 * 1024 * 1024;

/// An exchange with a shared log stops adding commands once it holds this many bytes, in either direction.
pub const LOG_PAGE_LEN_MAX: usize = 8 * 1024 * 1024;

/// Maximum number of requests that a node batches into one exchange.
pub(crate) const LOG_BATCH_MAX: usize = 1_024;

/// How often a node with no requests polls a shared log for new entries. This determines watch latency.
pub(crate) const LOG_POLL: std::time::Duration = std::time::Duration::from_millis(50);

/// The poll interval while no keys are changing. Renewals don't count as changes, so an idle node makes 8
/// exchanges per second.
pub(crate) const LOG_IDLE_POLL: std::time::Duration = std::time::Duration::from_millis(125);

/// How long a node polls at the full rate after a change. Covers the steps of a startup or removal.
pub(crate) const LOG_BUSY_TIME: std::time::Duration = std::time::Duration::from_secs(2);

/// Delay after a failed exchange. Nodes reconnect within this time of each other, which is far below a
/// lease's TTL.
pub(crate) const LOG_RETRY_PAUSE: std::time::Duration = std::time::Duration::from_millis(250);

/// Typical time between exchanges with a slow log. A gap five times this long doesn't count against leases.
pub(crate) const LOG_LEASE_CHECK: std::time::Duration = std::time::Duration::from_millis(200);

/// Number of shared log entries between images. A starting node can read this many quickly.
pub(crate) const LOG_IMAGE_ENTRIES: u64 = 10_000;

/// An image is taken early after this many bytes of commands, so large values don't fill the database.
pub(crate) const LOG_IMAGE_LEN: usize = 4 * LOG_STORE_LEN_MAX;

/// Ticks between acknowledgment records. Adds at most one entry per second, and none while nothing is being
/// written.
pub(crate) const ACKNOWLEDGED_TICKS: u64 = 10;

/// Ticks before an unfinished write counts as a stall and a leader lagging behind a quorum hands over. Longer
/// than a busy disk's slowest syncs, but shorter than the request timeout.
pub(crate) const DISK_STALL_TICKS: u32 = 20;

/// Ticks of leader silence before a member stops serving watches. An election with a split vote takes up
/// to 28.
pub(crate) const LEADER_SILENCE_TICKS: u32 = 40;

/// How long a stalled member serves a watch before it sends the client on. Clients resume without a delay, so
/// this paces their attempts while there is no quorum.
pub(crate) const WATCH_SERVED_MIN: std::time::Duration = std::time::Duration::from_secs(2);
