//! The transport's logic as sans-I/O state machines. The time and random numbers are passed in as arguments.
//!
//! - `core/peer.rs`: a peer with its queues: which channel a message takes, and what is reported when it is
//!   dropped.
//! - `core/channel.rs`, `core/queue.rs`, `core/status.rs`, `core/urls.rs`: parts of a peer.
//! - `core/admit.rs` and its folder: which received messages may reach Raft.
//! - `core/version.rs`: checks request headers for version and cluster compatibility.
//! - `core/group.rs`: the group identity header, and detection of duplicate member IDs.
//! - `core/probe.rs` and its folder: round-trip times and clock skew.
//! - `core/throttle.rs`: rate limiting for snapshot transfers.
//! - `core/stats.rs` and its folder: etcd's append statistics.

mod admit;
mod channel;
mod group;
mod peer;
mod probe;
mod queue;
mod stats;
mod status;
mod throttle;
mod urls;
mod version;

pub use dunlin_ids::{ClusterId, GroupId, IdError, MemberId};

pub use self::admit::{Admission, AdmitError, ConfigurationError, Ignored, LocalView, UnknownPeers, admit};
pub use self::channel::{Channel, StreamKind};
pub(crate) use self::group::{Announced, GROUP, GROUP_MISMATCH_BODY, OtherGroup, check_group};
pub(crate) use self::peer::{Attached, Batch, Outcome, Peer, PeerConfig, Report, Reports};
pub use self::probe::{ProbeHealth, ProbeResponse, ProbeResponseError, ProbeStatus};
pub(crate) use self::probe::{Probed, Prober};
pub(crate) use self::queue::{MessageQueue, QueueLimits};
pub(crate) use self::stats::ServerStats;
pub use self::stats::{FollowerStats, LatencyStats, LeaderStats, ServerRole, ServerStatsReport};
pub use self::status::ChannelState;
pub(crate) use self::throttle::Throttle;
pub use self::urls::{PeerUrls, UrlError};
pub(crate) use self::version::{
    CLUSTER_ID, CLUSTER_MISMATCH_BODY, INCOMPATIBLE_VERSION_BODY, LocalNode, MIN_CLUSTER_VERSION,
    SERVER_VERSION, Versions, check_compatible, check_stream_support, server_version,
};
pub use self::version::{ServerVersion, UnsupportedStream, VersionError};
