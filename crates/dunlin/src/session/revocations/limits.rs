//! The revocation log's limits, with their reasons.

use std::time::Duration;

/// How long a revocation is kept, unless tokens live longer. Hosted providers' access tokens last a day or
/// less.
pub const KEEP_TIME: Duration = Duration::from_secs(24 * 60 * 60);
/// The longest token lifetime that extends that time. Otherwise one eternal token would fill the log.
pub const TOKEN_LIFETIME_MAX: Duration = Duration::from_secs(90 * 24 * 60 * 60);
/// The number of values that the log is split into, so that a write replaces only a small one. This is part
/// of the stored format.
pub(super) const BUCKETS: u8 = 128;
/// The size of one value. Together they hold the rechecks of over 100,000 users with UUIDs, in 10 of the
/// 16 MiB that a registry in PostgreSQL has.
pub(super) const BUCKET_LEN_MAX: usize = 80 << 10;
/// The part of a value that erasures may take. Clients can often cause them at will, and must not be able to
/// crowd out rechecks and removals.
pub(super) const ERASURES_LEN_MAX: usize = BUCKET_LEN_MAX / 2;
/// A record's stored size, without its subject and user.
pub(super) const RECORD_LEN: usize = 42;
/// The stored size of a node's records. It exceeds the log's, so that a revocation that the log rejects
/// still takes effect.
pub(super) const TABLE_LEN_MAX: usize = 32 << 20;
/// Timeout for a write, including the wait for the bucket's previous one.
pub(super) const WRITE_TIME: Duration = Duration::from_secs(3);
/// How long a cluster's revocation waits for its copy in the store, which is otherwise written later.
pub(super) const COPY_TIME: Duration = Duration::from_millis(250);
/// Timeout for reading a whole log.
pub(super) const READ_TIME: Duration = Duration::from_secs(20);
/// How long a node delays its start for the log. After that, it rejects what depends on the log.
pub(super) const START_TIME: Duration = Duration::from_secs(3);
/// How long a node that has lost its lease holds back logins and channels. One that was paused is back by
/// then. Otherwise the registry is down or out of reach, and waiting longer would only add to the outage.
pub(crate) const CATCH_UP_TIME: Duration = Duration::from_secs(3);
/// How often a waiting call checks whether the node has caught up.
pub(super) const CATCH_UP_POLL: Duration = Duration::from_millis(20);
/// Delay after a failed read or write.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How often expired records are deleted.
pub(super) const SWEEP_EVERY: Duration = Duration::from_secs(60 * 60);
/// In a deployment, the previous single server may still write to the store after this one has read it. So
/// this one reads it again this many times, at this interval.
pub(super) const REREADS: u32 = 12;
pub(super) const REREAD_EVERY: Duration = Duration::from_secs(5);
