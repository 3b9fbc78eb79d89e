//! This crate's limits and their rationale.

use std::time::Duration;

/// The capacity in bytes of a link's send queue, at each end. It absorbs a short stall, and bounds the memory
/// spent on a node that stops reading.
pub const LINK_QUEUE_LEN_MAX: usize = 16 * 1024 * 1024;

/// A frame over this size is *large*. A few of those would fill the send queue for all other sessions, so
/// they have their own capacity.
pub(crate) const SMALL_FRAME_LEN_MAX: usize = 2 * 1024 * 1024;

/// The capacity in bytes for a link's large frames: four of the largest packets.
pub(crate) const LARGE_FRAMES_LEN_MAX: usize = 64 * 1024 * 1024;

/// A full send queue still accepts responses up to this size, so that callers get an error without waiting.
pub(crate) const SHORT_RESPONSE_LEN_MAX: usize = 1024;

/// The receiver acknowledges replayed frames after this many bytes, without waiting for the next ping. It is
/// a small fraction of the sender's backlog.
pub(crate) const ACK_LEN: usize = 256 * 1024;

/// The approximate maximum batch size in bytes: large compared to the per-batch overhead, small compared to
/// the HTTP/2 windows.
pub(crate) const BATCH_LEN_MAX: usize = 256 * 1024;

/// The batching delay for a notification on a busy link: small compared to a tick or a client's latency.
pub(crate) const CALL_DELAY: Duration = Duration::from_millis(2);

/// The batching delay for a notification's response: less than the time between two inputs at 60 Hz.
pub(crate) const RESPONSE_DELAY: Duration = Duration::from_millis(10);

/// How many batches a link reads ahead of the host: about 4 MiB.
pub(crate) const BATCHES_AHEAD_MAX: usize = 16;

/// The maximum size in bytes of a gRPC message between nodes. It fits a batch whose single frame carries the
/// largest client packet.
pub const MESSAGE_LEN_MAX: usize = 20 * 1024 * 1024;

/// The maximum number of sessions per frame. Longer lists are split into several frames.
pub const FRAME_SESSIONS_MAX: usize = 16_384;

/// The maximum number of in-flight calls to one node.
pub const WAITING_CALLS_MAX: usize = 262_144;

/// A link's HTTP/2 window size, large enough for a long-distance network.
pub const WINDOW_LEN: u32 = 4 * 1024 * 1024;

/// The timeout for connecting to a node, completing the TLS handshake and receiving its first message.
pub const HELLO_TIMEOUT: Duration = Duration::from_secs(3);

/// The minimum backoff before redialing a node.
pub const REDIAL_PAUSE_MIN: Duration = Duration::from_millis(50);

/// A link is lost after this many consecutive connections deliver no frame. A network path may let only small
/// packets through.
pub(crate) const STALLS_MAX: u32 = 16;

/// How long one address of a node is tried before the next one is tried too, as RFC 8305 recommends.
pub(crate) const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);

/// The delay between attempts to resume an interrupted link: a small fraction of `comeback`.
pub(crate) const RESUME_PAUSE: Duration = Duration::from_millis(20);

/// The maximum backoff before redialing a node.
pub(crate) const REDIAL_PAUSE_MAX: Duration = Duration::from_millis(1_000);

/// The maximum number of connections to the cluster port.
pub(crate) const CONNECTIONS_MAX: usize = 4_096;

/// The maximum number of concurrent requests per connection to the cluster port. Each registry watch is one
/// request, and a client may have 16,384 of them. The rest is headroom for other requests.
pub(crate) const STREAMS_MAX: u32 = 32_768;

/// The maximum number of requests per connection that are canceled before this node handles them. A client
/// that exceeds it is disconnected.
pub(crate) const STREAMS_PENDING_RESET_MAX: usize = 4_096;

/// The timeout for each shutdown step.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a voter that stayed up for other stopping nodes lingers after the last one leaves, so that node
/// receives its response: two ticks.
pub(crate) const LAST_RESPONSE_TIME: Duration = Duration::from_millis(200);

/// The maximum timeout multiplier, so that no clock overflows.
pub(crate) const SLOWNESS_MAX: u32 = 1_000;

/// How long a service counts as restarting after its last node shut down gracefully: enough for a new process
/// or container to start.
pub(crate) const RESTART_TIME_MAX: Duration = Duration::from_secs(60);

/// How often a node compares its missing links with its last report.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// How often a node checks its links and stores.
pub(crate) const FITNESS_INTERVAL: Duration = Duration::from_secs(1);

/// How long missing links must be a node's fault before it is unfit: all nodes have reported theirs by then.
pub(crate) const LINKS_PATIENCE: Duration = Duration::from_secs(2);

/// How long a store failure must be a node's fault before it is unfit. Nodes notice a store's failure or
/// recovery up to one check apart, which can take 4 s.
pub(crate) const STORE_PATIENCE: Duration = Duration::from_secs(5);

/// How long a fault must stay cleared before an unfit node receives work again.
pub(crate) const RECOVERY_TIME_MIN: Duration = Duration::from_secs(10);

/// The cap on the recovery time, which doubles with each relapse.
pub(crate) const RECOVERY_TIME_MAX: Duration = Duration::from_secs(80);

/// A fault of the same kind counts as a relapse for this long after a recovery.
pub(crate) const RELAPSE_TIME: Duration = Duration::from_secs(600);

/// How long a starting node waits for links to and from the other nodes.
pub(crate) const FIRST_LINKS_TIMEOUT: Duration = Duration::from_secs(3);

/// The delay before a starting node retries a registry request.
pub(crate) const ANNOUNCE_PAUSE: Duration = Duration::from_millis(200);
