//! The crate's limits and the reasons for them.

use std::num::NonZeroU64;
use std::time::Duration;

pub use dunlin_raftpb::limits::{
    ENTRIES_MAX_DEFAULT, GROUP_DEPTH_MAX, MEMBERS_MAX_DEFAULT, MESSAGE_LEN_MAX_DEFAULT, RaftLimits,
    SNAPSHOT_MESSAGE_LEN_MAX_DEFAULT,
};

/// Initial buffer size for a fragmented frame. The buffer grows as bytes arrive.
pub const GATHERED_LEN_START: usize = 64;

/// Initial backoff before redialing a peer, as in etcd.
pub const REDIAL_PAUSE_MIN: Duration = Duration::from_millis(100);

/// Maximum backoff between dials. A restarted peer is reconnected within this time.
pub const REDIAL_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Maximum number of URLs per peer. Two dual-stack networks need four.
pub const PEER_URLS_MAX: usize = 16;

/// Maximum URL length in bytes. The longest hostname takes 253.
pub const PEER_URL_LEN_MAX: usize = 512;

/// How long a connection between nodes may go without traffic in either direction, as in etcd.
pub const SOCKET_TIMEOUT: Duration = Duration::from_secs(5);

/// How many bytes of encoded messages are batched into one stream write.
pub const WRITE_LEN: usize = 64 * 1024;

/// Entry data at least this long is written from its own buffer. For shorter data, a copy is cheaper than a
/// separate chunk.
pub const SHARED_DATA_LEN_MIN: usize = 8 * 1024;

/// Chunk size for reading and sending a snapshot's database, in bytes.
pub const SNAPSHOT_CHUNK_LEN: usize = 64 * 1024;

/// How many bytes a snapshot's receiver writes between checks of free disk space. It also keeps this much
/// free for the log.
pub const SNAPSHOT_ROOM_LEN: u64 = 16 * 1024 * 1024;

/// Default limit on this node's total outgoing snapshot rate, in bytes per second. A full one-gigabyte store
/// takes about 15 seconds, and half of a gigabit network stays free for other messages. etcd's package has no
/// such limit.
pub const SNAPSHOT_BYTES_PER_SEC_MAX_DEFAULT: NonZeroU64 = NonZeroU64::new(64 * 1024 * 1024).unwrap();

/// Maximum number of bytes to read from the response to a rejected request. The first line identifies the
/// reason.
pub const REJECTION_LEN_MAX: usize = 256;

/// Maximum number of incoming peer connections. Each member uses about six.
pub const CONNECTIONS_MAX: usize = 1024;

/// Maximum number of messages queued for one stream, or queued for Raft from one peer, as in etcd.
pub const STREAM_QUEUE_MESSAGES_MAX: usize = 4096;

/// Maximum size of such a queue in bytes, which bounds the memory that an unresponsive peer can tie up.
pub const STREAM_QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Maximum number of messages queued for the pipeline, as in etcd.
pub const PIPELINE_QUEUE_MESSAGES_MAX: usize = 64;

/// Maximum number of concurrent `POST` requests to one peer, as in etcd.
pub const PIPELINE_WORKERS: usize = 4;

/// Maximum number of remotes, which are nodes that receive messages before they are members. This many can
/// join at once.
pub const REMOTES_MAX: usize = 16;

/// Maximum number of concurrent snapshots to one peer. Any others wait.
pub const SNAPSHOTS_MAX: usize = 2;

/// Timeout for dialing a peer. One second is a long time within a data center, and an election may be waiting
/// on the dial.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a peer may take to respond to a `POST`. This allows for a proposal waiting for a leader, and for
/// a disk write.
pub const POST_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of a member's description in bytes. Fits the URLs of thousands of members.
pub const DESCRIPTION_LEN_MAX: usize = 1024 * 1024;

/// How long shutdown waits for tasks to finish.
pub const STOP_TIMEOUT: Duration = Duration::from_millis(900);

/// How long a TLS handshake may take.
pub const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum length of a version header in bytes. etcd's versions take up to about twenty, and custom builds
/// may append more.
pub const VERSION_LEN_MAX: usize = 128;

/// How far a peer's term may be ahead of this node's: over a year's worth at a hundred elections per second.
/// Without this limit, a message could raise the term to its maximum and make further elections impossible.
pub const TERM_JUMP_MAX: u64 = 1 << 32;

/// How far a leader's commit index may be ahead of the entries it sends. This is more entries than a log
/// holds between compactions.
pub const COMMIT_JUMP_MAX: u64 = 1 << 32;

/// The highest index accepted: no log reaches it, and the sum of two such indexes does not overflow.
pub const INDEX_MAX: u64 = 1 << 62;

/// The delay between probes, which is one second shorter than etcd's idle connection timeout.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(4);

/// How often to log a peer that isn't responding to probes. Also the delay before the first check.
pub const PROBE_LOOK_INTERVAL_UNHEALTHY: Duration = Duration::from_secs(5);

/// How often to check a peer that is responding to probes.
pub const PROBE_LOOK_INTERVAL_HEALTHY: Duration = Duration::from_secs(30);

/// The clock skew between two nodes at which a warning is logged. Leases and logs have a resolution of
/// seconds.
pub const CLOCK_DRIFT_MAX: Duration = Duration::from_secs(1);

/// Maximum length of a probe response in bytes. etcd's is about sixty.
pub const PROBE_RESPONSE_LEN_MAX: usize = 1024;

/// The number of recent requests over which a rate is measured, as in etcd.
pub const RATE_REQUESTS_MAX: usize = 200;

/// The rate drops to zero after this long without a request.
pub const RATE_SILENCE_MAX: Duration = Duration::from_secs(1);
