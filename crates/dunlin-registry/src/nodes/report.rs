//! [`NodeReport`]: the faults that a node observes, stored with its record.

use prost::Message;

use super::NodeRecord;
use crate::limits::MISSING_LINK_CAUSE_LEN_MAX;

/// The faults that a node observes. `nodes/fitness.rs` interprets them.
///
/// A record's stored value is the [`NodeRecord`] followed by this message, so their field tags must not
/// overlap.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct NodeReport {
    /// IDs of the nodes that this one cannot reach.
    #[prost(uint64, repeated, tag = "100")]
    pub unreached: Vec<u64>,
    /// IDs of the nodes that should have a link to this one but don't.
    #[prost(uint64, repeated, tag = "101")]
    pub not_reached_by: Vec<u64>,
    /// At most one of each kind.
    #[prost(message, repeated, tag = "102")]
    pub faults: Vec<NodeFault>,
    /// The number of the login owner list in use while the node can't reach other nodes, and 0 otherwise. The
    /// node rejects tokens from owners on an older list, but can't inform the owners it can't reach.
    #[prost(uint64, tag = "103")]
    pub login_view: u64,
    /// Whether all of the node's shards are blocked. That is not a fault: its links and rooms still work.
    #[prost(bool, tag = "104")]
    pub is_blocked: bool,
    /// Whether the node has detected that its advertised address doesn't route to it.
    #[prost(bool, tag = "105")]
    pub has_wrong_address: bool,
    /// The node's services whose rooms have a version above 1.
    #[prost(message, repeated, tag = "106")]
    pub room_versions: Vec<RoomVersion>,
    /// Rooms lost during the node's shutdown. Other nodes count them, because its own metrics disappear with
    /// it.
    #[prost(uint64, tag = "107")]
    pub lost_rooms: u64,
    /// Sessions ended by the shutdown even though another gate could have taken them.
    #[prost(uint64, tag = "108")]
    pub lost_sessions: u64,
    /// Names a few of the slow rooms that hold up the node's others, each with its service and quoted key.
    #[prost(string, repeated, tag = "109")]
    pub slow_rooms: Vec<String>,
}

/// The versions of a service's rooms that a node reads and writes.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct RoomVersion {
    /// Name of the service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The newest version that the node reads.
    #[prost(uint32, tag = "2")]
    pub reads: u32,
    /// The version that the node writes; `None` until it has hosted a room of the service.
    #[prost(uint32, optional, tag = "3")]
    pub writes: Option<u32>,
}

/// A failure in something that a node depends on.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct NodeFault {
    /// The failing component, as a [`FaultKind`].
    #[prost(enumeration = "FaultKind", tag = "1")]
    pub kind: i32,
    /// Description for operators, with the cause.
    #[prost(string, tag = "2")]
    pub reason: String,
    /// Services whose rooms depend on the failing component.
    #[prost(string, repeated, tag = "3")]
    pub services: Vec<String>,
    /// Whether the fault is this node's own, which makes it unfit (unhealthy). Otherwise the fault has only
    /// just begun, is shared by most nodes, or is caused by another node.
    #[prost(bool, tag = "4")]
    pub is_own: bool,
}

/// The failing component in a [`NodeFault`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
#[non_exhaustive]
pub enum FaultKind {
    /// A kind added in a newer version.
    Other = 0,
    /// Links to or from other nodes.
    Links = 1,
    /// The store for saved rooms.
    RoomStore = 2,
    /// The store for channel items.
    HistoryStore = 3,
    /// The registry connection. The node relays its requests through another node in the meantime.
    Registry = 4,
    /// The running nodes have rooms that this node cannot read. Only joining nodes report it.
    RoomVersion = 5,
    /// The process that runs the rooms' code, such as Node.
    RoomProcess = 6,
}

impl FaultKind {
    /// All kinds that nodes of this version report.
    pub const ALL: &[Self] = &[
        Self::Links,
        Self::RoomStore,
        Self::HistoryStore,
        Self::Registry,
        Self::RoomVersion,
        Self::RoomProcess,
    ];

    /// Name of the kind for metrics and scripts.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Other => "other",
            Self::Links => "links",
            Self::RoomStore => "room_store",
            Self::HistoryStore => "history_store",
            Self::Registry => "registry",
            Self::RoomVersion => "room_version",
            Self::RoomProcess => "room_process",
        }
    }
}

impl NodeFault {
    /// Creates a fault that isn't attributed to the node, truncating a long reason.
    #[must_use]
    pub fn new(kind: FaultKind, reason: &str, services: Vec<String>) -> Self {
        let reason = reason.chars().take(2 * MISSING_LINK_CAUSE_LEN_MAX).collect();
        Self { kind: kind.into(), reason, services, is_own: false }
    }

    /// Whether a service's new rooms should preferably be placed on another node.
    pub(super) fn affects(&self, service: &str) -> bool {
        self.is_cut_off() || self.services.iter().any(|name| name == service)
    }

    pub(super) fn is_cut_off(&self) -> bool {
        self.is_own && self.kind() == FaultKind::Links
    }
}

impl NodeReport {
    /// The versions of a service's rooms; `None` if they have version 1, or the node does not report them.
    #[must_use]
    pub fn room_version(&self, service: &str) -> Option<&RoomVersion> {
        self.room_versions.iter().find(|version| version.service == service)
    }

    /// Encodes `record` followed by this report, as stored in the registry.
    pub(super) fn after(&self, record: &NodeRecord) -> Vec<u8> {
        [record.encode_to_vec(), self.encode_to_vec()].concat()
    }
}
