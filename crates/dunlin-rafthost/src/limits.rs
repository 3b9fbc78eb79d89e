//! This crate's limits, each with its rationale.

use std::time::Duration;

/// Maximum number of clients whose last command a state machine remembers. Beyond this, it evicts the least
/// recently active client.
pub const CLIENTS_MAX: usize = 16_384;

/// Largest response that a state machine caches for a client, in bytes. Larger responses can't be replayed.
pub const REMEMBERED_RESPONSE_LEN_MAX: usize = 16 * 1024;

/// Maximum number of unapplied proposals per member.
pub const PROPOSALS_MAX: usize = 16_384;

/// Maximum total size of a member's unapplied proposals, in bytes.
pub(crate) const PROPOSALS_LEN_MAX: usize = 64 * 1024 * 1024;

/// Maximum number of forwarded membership changes that a leader queues while another is in progress. More
/// than operators request at once.
pub(crate) const FORWARDED_CHANGES_MAX: usize = 64;

/// Maximum total size of the queued membership changes, in bytes.
pub(crate) const FORWARDED_CHANGES_LEN_MAX: usize = 1024 * 1024;

/// Delay before retrying a membership change that collided with another.
pub(crate) const CHANGE_PAUSE: Duration = Duration::from_millis(10);

/// How long to retry a membership change that finds too few active voters. Gives the other voters a few
/// heartbeats to respond to a new leader.
pub const CHANGE_QUORUM_WAIT: Duration = Duration::from_secs(1);

/// The longest time for which a leader holds new commands back while earlier ones are uncommitted. A commit
/// on a local network takes less, and a slower one is not worth the wait.
pub(crate) const BATCH_DELAY_MAX: Duration = Duration::from_millis(3);

/// A leader with fewer uncommitted entries holds no command back. Its load is too low to gain from that.
pub(crate) const BATCH_UNCOMMITTED_MIN: u64 = 8;

/// This many commands make a batch that is worth a write of its own, so a leader doesn't hold them back.
pub(crate) const BATCH_COUNT: usize = 256;

/// Maximum number of pending reads per member.
pub(crate) const READS_MAX: usize = 65_536;

/// How long a read may wait for others to share its read index request. Less than a round trip on most
/// networks.
pub const READS_GATHER: Duration = Duration::from_millis(1);

/// Maximum number of forwarded read index requests pending on a leader. Each member keeps one in flight and
/// retries it on timeout.
pub(crate) const READS_OF_OTHERS_MAX: usize = 256;

/// Maximum size in bytes of the context identifying another member's read index request, which is usually
/// just a number.
pub(crate) const READ_OF_OTHERS_LEN_MAX: usize = 1024;

/// Maximum number of committed but unapplied entries before a member stops accepting proposals.
pub(crate) const UNAPPLIED_ENTRIES_MAX: u64 = 65_536;

/// How many entries a learner may lag by and still be promoted. Amounts to a brief burst of writes.
pub(crate) const PROMOTE_LAG_MAX: u64 = 1_000;

/// Capacity of the member task's inbox. When it is full, messages are dropped and requests are rejected.
pub const INBOX_MAX: usize = 4_096;

/// Capacity of the log thread's write queue. At half full, the member stops accepting entries. When full, the
/// driver is no longer polled.
pub(crate) const STEPS_MAX: usize = 1_024;

/// Maximum number of messages that steps without data may have waiting on in-progress writes. Excess messages
/// are dropped as though the network had lost them.
pub(crate) const HELD_MESSAGES_MAX: usize = 1_024;

/// Approximate size limit for the entries in one write, in bytes.
pub(crate) const GATHERED_LEN_MAX: usize = 16 * 1024 * 1024;

/// Number of snapshots kept on disk: the one the log starts from, and the previous one, which a follower may
/// still be receiving.
pub const SNAPSHOTS_KEPT: usize = 2;

/// A snapshot is due after this many bytes of entries, or the state's size if that is larger. This keeps the
/// log from outgrowing the state, and snapshots from costing more to write than the log.
pub const SNAPSHOT_LOG_LEN_MIN: u64 = 64 * 1024 * 1024;

/// The number of entries between two snapshots is multiplied by the state's size in these units, so that a
/// write's share of a snapshot doesn't grow with the state.
pub const SNAPSHOT_STATE_UNIT: u64 = 8 * 1024 * 1024;

/// How many times its usual length a leader's log may grow while a follower catches up.
pub(crate) const SNAPSHOT_DELAY_FACTOR: u64 = 8;

/// Free space in bytes that a snapshot reserves for concurrent log writes. A small snapshot reserves a
/// quarter of its own size instead.
pub(crate) const SNAPSHOT_RESERVE_LEN: u64 = 64 * 1024 * 1024;

/// Snapshot bytes written between syncs, so the log doesn't wait for the whole snapshot. Free space is
/// rechecked each time.
pub(crate) const SNAPSHOT_PIECE_LEN: u64 = 512 * 1024;

/// The longest pause after such a piece. A slower sync means that the disk has stalled, and a stop would have
/// to wait for as long again.
pub(crate) const SNAPSHOT_PIECE_PAUSE_MAX: Duration = Duration::from_millis(100);

/// Delay before a failed snapshot is retried. It doubles with each failure, up to [`SNAPSHOT_PAUSE_MAX`].
pub(crate) const SNAPSHOT_PAUSE_MIN: Duration = Duration::from_secs(1);

/// See [`SNAPSHOT_PAUSE_MIN`].
pub(crate) const SNAPSHOT_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Backlog of unwritten or unapplied entries, in bytes, above which a member stops accepting entries. A
/// leader stops proposing, and a follower drops appends, which the leader resends.
pub(crate) const BEHIND_LEN_MAX: u64 = 64 * 1024 * 1024;

/// Maximum bytes of pre-snapshot entries kept in memory for followers that are slightly behind, since they
/// are cheaper to send than a snapshot.
pub const SNAPSHOT_TAIL_LEN_MAX: usize = 16 * 1024 * 1024;

/// How many entries a member frees at a time after a snapshot. Its task does nothing else meanwhile, and
/// needs about half a millisecond for these.
pub(crate) const FREED_ENTRIES_MAX: u64 = 1_024;

/// Retry interval for writes to a full disk.
pub(crate) const DISK_FULL_PAUSE: Duration = Duration::from_millis(200);

/// How long shutdown waits for the member's tasks.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a stopping leader waits for a successor.
pub const HAND_OVER_TIMEOUT: Duration = Duration::from_millis(500);

/// Maximum command size in bytes. A command travels in one message, which delays the ones behind it.
pub const COMMAND_LEN_MAX: usize = 8 * 1024 * 1024;

/// Default request timeout.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Request timeouts are clamped to this value. It is effectively unlimited, but doesn't overflow the
/// clock.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Maximum number of idle clients that a handle pools for reuse. Matches the typical number of concurrent
/// commands.
pub(crate) const NUMBERED_CLIENTS_MAX: usize = 256;

/// How long a handle waits for the response to a client's first command before registering another client.
/// That command is proposed only once, so it may be lost.
pub(crate) const FIRST_COMMAND_PAUSE: Duration = Duration::from_secs(1);

/// Ticks between acknowledgment records. Adds at most one entry per second, and none while nothing is being
/// written.
pub(crate) const ACKNOWLEDGED_TICKS: u64 = 10;

/// Ticks before an unfinished write counts as a stall and a leader lagging behind a quorum hands over. Longer
/// than a busy disk's slowest syncs, but shorter than the request timeout.
pub(crate) const DISK_STALL_TICKS: u32 = 20;

/// Ticks for which a read has to wait for committed entries before its member counts as behind. Shorter than
/// the request timeout, so that the read's error can say so.
pub(crate) const BEHIND_TICKS: u64 = 20;

/// Ticks of leader silence before a member stops serving watches. An election with a split vote takes up
/// to 28.
pub(crate) const LEADER_SILENCE_TICKS: u32 = 40;

/// How long a voter with an empty directory waits for the remaining voters after a quorum has responded.
pub(crate) const VOTERS_RESPONSE_TIME: Duration = Duration::from_secs(3);

/// The timeout for each request from a voter with an empty directory to another voter.
pub const VOTER_ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// The delay before a voter with an empty directory queries another voter again.
pub const VOTER_ASK_PAUSE: Duration = Duration::from_millis(100);

/// The delay before a running voter retries recording its identity.
pub(crate) const RECORD_PAUSE: Duration = Duration::from_secs(1);

/// The DNS timeout when a voter compares its address with the one in its directory.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Ticks that a member with an empty directory listens for members that it can't know of. A group that lists
/// it sends a heartbeat or a vote request within 14.
pub(crate) const LISTEN_TICKS: u32 = 20;

/// How often a member without a leader checks whether its peers belong to another group.
pub(crate) const GROUP_CHECK_PAUSE: Duration = Duration::from_secs(1);

/// How long a caller whose deadline has passed waits to learn whether its command was ever proposed.
pub(crate) const WITHDRAW_TIMEOUT: Duration = Duration::from_millis(100);
