//! This crate's limits, each with its rationale.

// These limits of the Raft host apply to the registry's requests and settings too.
pub use dunlin_rafthost::limits::{
    CLIENTS_MAX, COMMAND_LEN_MAX, HAND_OVER_TIMEOUT, INBOX_MAX, PROPOSALS_MAX, REMEMBERED_RESPONSE_LEN_MAX,
    REQUEST_TIMEOUT, SNAPSHOT_LOG_LEN_MIN, TIMEOUT_MAX,
};

/// Maximum key length in bytes. Enough for a path with a few components.
pub const KEY_LEN_MAX: usize = 4 * 1024;

/// Maximum value length in bytes. A value must fit in one log entry, which is sent as one message.
pub const VALUE_LEN_MAX: usize = 1024 * 1024;

/// Maximum store size in bytes. Every member keeps the store in memory.
pub const STORE_LEN_MAX: usize = 1024 * 1024 * 1024;

/// Approximate per-entry memory overhead in bytes: two pointer words each for the key and value, plus the
/// revisions.
pub(crate) const ENTRY_OVERHEAD: usize = 128;

/// Maximum number of comparisons in a transaction, and of operations in each branch.
pub const TXN_OPERATIONS_MAX: usize = 128;

/// Maximum number of leases. Allows one for each node, session and lock in a large cluster.
pub const LEASES_MAX: usize = 65_536;

/// Minimum lease TTL in milliseconds. Shorter leases would expire on every leader change.
pub const LEASE_TTL_MS_MIN: u64 = 1_000;

/// Maximum lease TTL in milliseconds (one day). Longer-lived data doesn't need a lease.
pub const LEASE_TTL_MS_MAX: u64 = 24 * 60 * 60 * 1_000;

/// Maximum number of events kept in the history for lagging watches.
pub(crate) const HISTORY_EVENTS_MAX: usize = 100_000;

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
pub(crate) const WATCH_PROGRESS: std::time::Duration = std::time::Duration::from_secs(5);

/// Maximum number of connections to the HTTP service.
pub(crate) const HTTP_CONNECTIONS_MAX: usize = 1_024;

/// Timeout for receiving the head or the body of an HTTP request.
pub(crate) const HTTP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// Maximum server-side timeout for a gRPC request.
pub const REQUEST_TIMEOUT_MAX: std::time::Duration = std::time::Duration::from_secs(60);

/// How long a request may take on a member whose disk is full: far longer than one that needs no write.
pub(crate) const FULL_DISK_PATIENCE: std::time::Duration = std::time::Duration::from_millis(500);

/// How long a client waits after trying every member before starting another round.
pub(crate) const REMOTE_PAUSE: std::time::Duration = std::time::Duration::from_millis(100);

/// Maximum number of concurrent backups per voter. Each uses a thread and pins old values in memory.
pub(crate) const BACKUPS_MAX: usize = 4;

/// How long a client has to read the next chunk of a backup.
pub const BACKUP_CHUNK_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);

/// Maximum number of nodes in a cluster. Session IDs reserve ten bits for the node number, and Go nodes read
/// them as signed integers.
pub(crate) const NODE_NUMBERS_MAX: u32 = 512;

/// Maximum number of missing links in a node's report. If the largest cluster is partitioned in half, the
/// reports total 3 MiB.
pub const MISSING_LINKS_MAX: usize = 64;

/// Maximum length of a missing link's cause, in characters.
pub(crate) const MISSING_LINK_CAUSE_LEN_MAX: usize = 200;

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

/// How long a stalled member serves a watch before it sends the client on. Clients resume without a delay, so
/// this paces their attempts while there is no quorum.
pub(crate) const WATCH_SERVED_MIN: std::time::Duration = std::time::Duration::from_secs(2);
