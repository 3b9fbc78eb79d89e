//! [`NodeRecord`]: what a node announces about itself.

use std::collections::BTreeMap;

use dunlin_ids::NodeId;
use prost::Message;

/// A node's record in the cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct NodeRecord {
    /// Random, nonzero process ID. Changes on every start.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Name of the node for operators. It stays the same across restarts.
    #[prost(string, tag = "2")]
    pub name: String,
    /// URLs at which other nodes reach it: `http://host:port`, or `https://` with TLS.
    #[prost(string, repeated, tag = "3")]
    pub urls: Vec<String>,
    /// Names of the services that it provides.
    #[prost(string, repeated, tag = "4")]
    pub services: Vec<String>,
    /// Additional properties, such as its zone or version.
    #[prost(btree_map = "string, string", tag = "5")]
    pub labels: BTreeMap<String, String>,
    /// Roles of the node, as [`NodeRole`]s.
    #[prost(enumeration = "NodeRole", repeated, tag = "6")]
    pub roles: Vec<i32>,
    /// State of the node, as a [`NodeState`].
    #[prost(enumeration = "NodeState", tag = "7")]
    pub state: i32,
    /// A number from 0 to 511, unique among current nodes and assigned on announcement.
    #[prost(uint32, tag = "8")]
    pub number: u32,
    /// Routes whose calls are safe to handle twice.
    #[prost(string, repeated, tag = "9")]
    pub idempotent_routes: Vec<String>,
    /// How the node is configured. The module [`features`](super::features) lists the names.
    #[prost(string, repeated, tag = "10")]
    pub features: Vec<String>,
    /// The room services that it provides.
    #[prost(message, repeated, tag = "11")]
    pub rooms: Vec<RoomService>,
    /// Its cluster protocol, which is set to [`PROTOCOL`](super::PROTOCOL) on announcement.
    #[prost(uint32, tag = "12")]
    pub protocol: u32,
}

/// A service with rooms.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RoomService {
    /// Name of the service.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Routes whose calls name or open a room. Calls to other routes go to the session's room.
    #[prost(string, repeated, tag = "2")]
    pub naming_routes: Vec<String>,
    /// Whether rooms can move between nodes. If so, gates send a session's calls one at a time.
    #[prost(bool, tag = "3")]
    pub may_move: bool,
    /// Whether two rooms with the same key are guaranteed never to run at once.
    #[prost(bool, tag = "4")]
    pub is_strict: bool,
}

/// Role of a node. A node may have several.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum NodeRole {
    /// Handles calls that other nodes forward.
    Backend = 0,
    /// Accepts client connections.
    Gate = 1,
    /// Votes in the registry's Raft group.
    Voter = 2,
}

/// State of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum NodeState {
    /// The node isn't serving yet, because it is starting or has been unhealthy since startup.
    Joining = 0,
    /// The node is serving.
    Up = 1,
    /// The node is finishing in-flight calls and accepts no new ones.
    Draining = 2,
    /// The node is stopping.
    Down = 3,
}

impl NodeRole {
    /// Name of the role for operators and scripts.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Backend => "backend",
            Self::Gate => "gate",
            Self::Voter => "voter",
        }
    }
}

impl NodeState {
    /// Name of the state for operators and scripts.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::Up => "up",
            Self::Draining => "draining",
            Self::Down => "down",
        }
    }
}

impl NodeRecord {
    /// Returns the node's ID as a typed value.
    #[must_use]
    pub const fn node_id(&self) -> NodeId {
        NodeId(self.id)
    }

    /// Whether this is another framework's node, such as Go's nano, which is reached through a bridge.
    #[must_use]
    pub fn is_bridged(&self) -> bool {
        let scheme = self.urls.first().and_then(|url| url.split_once("://")).map(|(scheme, _)| scheme);
        scheme.is_some_and(|scheme| !matches!(scheme, "http" | "https"))
    }

    /// Whether the node lists a feature.
    #[must_use]
    pub fn can(&self, feature: &str) -> bool {
        self.features.iter().any(|name| name == feature)
    }

    /// The service with this name, if it has rooms.
    #[must_use]
    pub fn room_service(&self, name: &str) -> Option<&RoomService> {
        self.rooms.iter().find(|service| service.name == name)
    }

    /// Whether the node provides a service and accepts calls from new clients.
    #[must_use]
    pub fn takes(&self, service: &str) -> bool {
        self.state() == NodeState::Up && self.has(service)
    }

    /// Whether the node provides a service.
    #[must_use]
    pub fn has(&self, service: &str) -> bool {
        self.services.iter().any(|name| name == service)
    }
}
