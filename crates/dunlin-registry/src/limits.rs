//! All limits of this crate, each with its reason.

/// Length of a key in bytes: enough for a path of a few names.
pub const KEY_LEN_MAX: usize = 4 * 1024;

/// Length of a value in bytes. A value is part of one log entry, which is sent in one message.
pub const VALUE_LEN_MAX: usize = 1024 * 1024;

/// Length of a store in bytes. Every member has it in memory.
pub const STORE_LEN_MAX: usize = 1024 * 1024 * 1024;

/// Approximate memory of an entry besides its key and value, in bytes: two words of pointers for each, and its revisions.
pub const ENTRY_OVERHEAD: usize = 128;

/// Comparisons in a transaction, and operations in each of its branches.
pub const TXN_OPERATIONS_MAX: usize = 128;

/// Number of leases: one for each node, session and lock of a large cluster.
pub const LEASES_MAX: usize = 65_536;

/// Shortest TTL of a lease in milliseconds. Shorter ones would expire whenever the leader changes.
pub const LEASE_TTL_MS_MIN: u64 = 1_000;

/// Longest TTL of a lease in milliseconds: a day. Data that must live longer needs no lease.
pub const LEASE_TTL_MS_MAX: u64 = 24 * 60 * 60 * 1_000;

/// Clients whose last command the store remembers. Beyond that, it forgets the client that has been silent for longest.
pub const CLIENTS_MAX: usize = 16_384;

/// Length of a response in bytes that the store remembers for a client. A longer one cannot be repeated.
pub const REMEMBERED_ANSWER_LEN_MAX: usize = 16 * 1024;

/// Events in the history for watches that lag behind.
pub const HISTORY_EVENTS_MAX: usize = 100_000;

/// Bytes of keys and values in the history.
pub const HISTORY_LEN_MAX: usize = 64 * 1024 * 1024;

/// Keys that one command may remove while readers wait, which takes about a millisecond. A command that removes more is applied to a copy
/// of the store.
pub const QUICK_REMOVALS_MAX: usize = 1_000;

/// Entries in the result of a range request without a lower limit.
pub const RANGE_ENTRIES_MAX: usize = 10_000;

/// Entries in the result of a request for the newest ones, which queues use to find their predecessor. With values of full length they fit
/// into one message.
pub const NEWEST_ENTRIES_MAX: usize = 8;

/// Bytes of keys and values in the result of a range request.
pub const RANGE_LEN_MAX: usize = 8 * 1024 * 1024;

/// Proposals of one member that are not applied yet.
pub const PROPOSALS_MAX: usize = 16_384;

/// Bytes of data in those proposals.
pub const PROPOSALS_LEN_MAX: usize = 64 * 1024 * 1024;

/// Changes of members that a leader queues for other members while another change is in progress: more than operators request at a time.
pub const FORWARDED_CHANGES_MAX: usize = 64;

/// Bytes of data in those changes.
pub const FORWARDED_CHANGES_LEN_MAX: usize = 1024 * 1024;

/// Changes of members that a leader queues for other members.
#[deprecated(note = "renamed to `FORWARDED_CHANGES_MAX`")]
pub const PASSED_ON_CHANGES_MAX: usize = FORWARDED_CHANGES_MAX;

/// Bytes of data in those changes.
#[deprecated(note = "renamed to `FORWARDED_CHANGES_LEN_MAX`")]
pub const PASSED_ON_CHANGES_LEN_MAX: usize = FORWARDED_CHANGES_LEN_MAX;

/// Delay before a change of members is requested again that met another one in progress.
pub const CHANGE_PAUSE: std::time::Duration = std::time::Duration::from_millis(10);

/// Time for which a change of members is retried that has too few active voters: some heartbeats, in which the other voters respond to a
/// new leader.
pub const CHANGE_QUORUM_WAIT: std::time::Duration = std::time::Duration::from_secs(1);

/// Reads of one member that are not answered yet.
pub const READS_MAX: usize = 65_536;

/// Longest delay of a read that waits for others to share its read index request: less than a round trip on most networks.
pub const READS_GATHER: std::time::Duration = std::time::Duration::from_millis(1);

/// Read index requests of other members that a leader has not answered. Each member has one in flight, and repeats it when it takes too
/// long.
pub const READS_OF_OTHERS_MAX: usize = 256;

/// Bytes by which another member identifies its read index request. Usually it is a number.
pub const READ_OF_OTHERS_LEN_MAX: usize = 1024;

/// Committed entries that are not applied yet, beyond which a member accepts no more proposals.
pub const UNAPPLIED_ENTRIES_MAX: u64 = 65_536;

/// Entries that a learner may lack when it becomes a voter: what is written within a moment.
pub const PROMOTE_LAG_MAX: u64 = 1_000;

/// Messages and requests in the inbox of a member's task. Beyond that, messages are dropped and requests rejected.
pub const INBOX_MAX: usize = 4_096;

/// Writes that wait for the thread of the log. At half of them the member accepts no more entries; at all of them the driver is not polled.
pub const STEPS_MAX: usize = 1_024;

/// Messages of steps without data that wait for the writes in progress. Further ones are dropped, as if the network had lost them.
pub const HELD_MESSAGES_MAX: usize = 1_024;

/// Approximate length in bytes of the entries in one write.
pub const GATHERED_LEN_MAX: usize = 16 * 1024 * 1024;

/// Snapshots that are kept on the disk: the one from which the log continues, and the one before it, which a follower may still be
/// receiving.
pub const SNAPSHOTS_KEPT: usize = 2;

/// Bytes of entries after which a snapshot is due, or the length of the state if that is greater. The log is then no longer than the state,
/// and writing snapshots costs no more than writing the log.
pub const SNAPSHOT_LOG_LEN_MIN: u64 = 64 * 1024 * 1024;

/// Free space in bytes that a snapshot leaves for the log that is written meanwhile; for a short snapshot, a quarter of its length.
pub const SNAPSHOT_RESERVE_LEN: u64 = 64 * 1024 * 1024;

/// Bytes of a snapshot that are written before a sync. The log then does not wait for the whole snapshot, and the free space is checked
/// again.
pub const SNAPSHOT_PIECE_LEN: u64 = 2 * 1024 * 1024;

/// Delay before a failed snapshot is retried. It doubles with each failure, up to [`SNAPSHOT_PAUSE_MAX`].
pub const SNAPSHOT_PAUSE_MIN: std::time::Duration = std::time::Duration::from_secs(1);

/// See [`SNAPSHOT_PAUSE_MIN`].
pub const SNAPSHOT_PAUSE_MAX: std::time::Duration = std::time::Duration::from_secs(60);

/// Bytes of entries that wait to be written or applied, beyond which a member accepts no more entries: a leader proposes nothing, a
/// follower drops appends, which the leader sends again.
pub const BEHIND_LEN_MAX: u64 = 64 * 1024 * 1024;

/// Bytes of entries before a snapshot that stay in memory for followers that are slightly behind: sending them is cheaper than a snapshot.
pub const SNAPSHOT_TAIL_LEN_MAX: usize = 16 * 1024 * 1024;

/// Interval at which a write is retried on a full disk.
pub const DISK_FULL_PAUSE: std::time::Duration = std::time::Duration::from_millis(200);

/// Time for which a stop waits for the tasks of the member.
pub const STOP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

/// Time for which a leader that stops waits for a new leader.
pub const HAND_OVER_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(500);

/// Length of a command in bytes: a transaction with several values of full length.
pub const COMMAND_LEN_MAX: usize = 8 * 1024 * 1024;

/// Default timeout of a request.
pub const REQUEST_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// Approximate number of events in one batch of a watch.
pub const WATCH_EVENTS_MAX: usize = 1_000;

/// Bytes in one batch of a watch, including the overhead of each event. A longer batch contains a single revision.
pub const WATCH_LEN_MAX: usize = 1024 * 1024;

/// gRPC watches that one member serves. Each one costs a stream and some kilobytes.
pub const SERVED_WATCHES_MAX: usize = 65_536;

/// gRPC watches of one client: enough for an application that watches thousands of keys separately. They share one connection.
pub const REMOTE_WATCHES_MAX: usize = 16_384;

/// Interval in which a watch advances although its keys do not change. A voter that restarts from a snapshot has no events before it, so
/// the watch can continue there only from a later revision.
pub const WATCH_PROGRESS: std::time::Duration = std::time::Duration::from_secs(5);

/// Connections to the HTTP service.
pub const HTTP_CONNECTIONS_MAX: usize = 1_024;

/// Timeout for receiving the head or the body of an HTTP request.
pub const HTTP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// Maximum timeout of the registry's clients; longer ones are reduced to it. It is effectively unlimited, and within the range of the
/// clock.
pub const TIMEOUT_MAX: std::time::Duration = std::time::Duration::from_secs(10 * 365 * 24 * 3600);

/// Maximum timeout of a gRPC request on the member's side.
pub const REQUEST_TIMEOUT_MAX: std::time::Duration = std::time::Duration::from_secs(60);

/// Delay between two rounds of a client over all members.
pub const REMOTE_PAUSE: std::time::Duration = std::time::Duration::from_millis(100);

/// Idle clients that a handle keeps for further commands: the usual number of concurrent commands.
pub const NUMBERED_CLIENTS_MAX: usize = 256;

/// Time after which a handle registers another client while the first command of one is unanswered. That command is proposed once, and may
/// be lost.
pub const FIRST_COMMAND_PAUSE: std::time::Duration = std::time::Duration::from_secs(1);

/// Concurrent backups of a voter. Each one has a thread, and keeps old values in memory.
pub const BACKUPS_MAX: usize = 4;

/// Time within which a client must take the next chunk of a backup.
pub const BACKUP_CHUNK_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);

/// Nodes in a cluster: session IDs have ten bits for the number of their node, and nodes written in Go read them as signed numbers.
pub const NODE_NUMBERS_MAX: u32 = 512;

/// Missing links in one node's report. If half of the largest cluster cannot reach the other half, all reports together take 3 MiB.
pub const MISSING_LINKS_MAX: usize = 64;

/// Characters of the cause of a missing link.
pub const MISSING_LINK_CAUSE_LEN_MAX: usize = 200;

/// Interval of HTTP/2 pings on a connection with pending requests, and timeout for their response.
pub const KEEP_ALIVE: std::time::Duration = std::time::Duration::from_secs(5);

/// Length in bytes of a store on a shared log, which every node has in memory. All versions must have the
/// same limit, or their stores would differ.
pub const LOG_STORE_LEN_MAX: usize = 16 * 1024 * 1024;

/// Bytes of commands at which an exchange with a shared log takes no further one, in either direction.
pub const LOG_PAGE_LEN_MAX: usize = 8 * 1024 * 1024;

/// Requests of a node that share one exchange.
pub(crate) const LOG_BATCH_MAX: usize = 1_024;

/// Time after which a node without requests asks a shared log for new entries: the delay of a watch.
pub(crate) const LOG_POLL: std::time::Duration = std::time::Duration::from_millis(50);

/// The same while no key changes. Renewals are no changes, so an idle node makes 8 exchanges a second.
pub(crate) const LOG_IDLE_POLL: std::time::Duration = std::time::Duration::from_millis(125);

/// Time after a change for which a node polls at the full rate. It covers the steps of a start or a removal.
pub(crate) const LOG_BUSY_TIME: std::time::Duration = std::time::Duration::from_secs(2);

/// Delay after a failed exchange. Nodes return within this time of each other, far below the TTL of a lease.
pub(crate) const LOG_RETRY_PAUSE: std::time::Duration = std::time::Duration::from_millis(250);

/// Usual time between two exchanges with a slow log. A gap of five times as long does not count for leases.
pub(crate) const LOG_LEASE_CHECK: std::time::Duration = std::time::Duration::from_millis(200);

/// Entries of a shared log between two images: what a starting node reads within a moment.
pub(crate) const LOG_IMAGE_ENTRIES: u64 = 10_000;

/// Bytes of commands after which an image is due earlier, so that long values do not fill the database.
pub(crate) const LOG_IMAGE_LEN: usize = 4 * LOG_STORE_LEN_MAX;

/// Ticks between two records of what the members have acknowledged: one more entry each second at most, and none while nothing is written.
pub(crate) const ACKNOWLEDGED_TICKS: u64 = 10;

/// Ticks after which an unfinished write is a stall, and a leader that lags behind a quorum hands over:
/// longer than a busy disk's worst syncs, and shorter than a request's timeout.
pub(crate) const DISK_STALL_TICKS: u32 = 20;

/// Ticks without a leader's message after which a member stops serving watches. An election with a split vote
/// takes up to 28.
pub(crate) const LEADER_SILENCE_TICKS: u32 = 40;
