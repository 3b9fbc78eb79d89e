//! This crate's limits, each with its rationale. Limits shared with links are in [`dunlin_links::limits`].

use std::time::Duration;

/// Maximum size of a message to or from a Go node, in bytes. This is gRPC's default, which Go nodes don't
/// change.
pub(crate) const MESSAGE_LEN_MAX: usize = 4 * 1024 * 1024;

/// Maximum size of a message about one member, in bytes. Addresses and service names are short.
pub(crate) const MEMBER_LEN_MAX: usize = 64 * 1024;

/// Maximum size of a member list, in bytes: a kilobyte each for a thousand members.
pub(crate) const MEMBERS_LEN_MAX: usize = 1024 * 1024;

/// Maximum number of registered Go nodes, and of Go gates with sessions here. Each costs a task and a
/// connection.
pub(crate) const NODES_MAX: usize = 1_024;

/// Timeout for a call to a Go node. The node only has to queue the call, so one this slow is delaying all of
/// its sessions, and its connection is closed.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum in-flight calls to one Go node, each from a different session. Enough to keep a high-latency
/// connection busy.
pub(crate) const RUNNING_CALLS_MAX: usize = 64;

/// Maximum calls taken from a Go node's send queue that are waiting behind another call in their session. The
/// send queue itself is bounded in bytes.
pub(crate) const QUEUED_CALLS_MAX: usize = 1_024;

/// Maximum sessions per Go gate at this node.
pub(crate) const SESSIONS_MAX: usize = 1_048_576;

/// How many of a Go gate's ended sessions are remembered, so that a late call doesn't revive them. A call can
/// only trail its session's end by moments.
pub(crate) const ENDED_SESSIONS_MAX: usize = 4_096;

/// Handler timeout for calls from a Go gate, in milliseconds. nano has no such limit for its clients.
pub(crate) const RESPONSE_TIMEOUT_MS: u32 = 30_000;

/// Delay before retrying registration with a Go master, the same as Go nodes use.
pub(crate) const REGISTER_PAUSE: Duration = Duration::from_secs(3);

/// Timeout for registering with a Go master, which notifies all other members sequentially.
pub(crate) const REGISTER_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for storing a Go node's record in the registry.
pub(crate) const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of a message between dunlin nodes about a Go node's call, in bytes: the call and its envelope.
pub(crate) const RELAYED_LEN_MAX: usize = MESSAGE_LEN_MAX + 16;

/// Maximum ended sessions per message to another dunlin node. An ID takes up to ten bytes.
pub(crate) const ENDED_BATCH_MAX: usize = 65_536;

/// How long a node tries to reach a Go gate whose clients have lost their seats. With nano's default heartbeat,
/// the master has evicted the gate by then.
pub(crate) const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(150);
