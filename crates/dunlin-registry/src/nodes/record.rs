//! [`NodeRecord`]: what a node announces about itself.

use std::collections::BTreeMap;

use dunlin_ids::NodeId;
use prost::Message;

/// Record of a node in the cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct NodeRecord {
    /// Random ID of the process, never 0. It changes with every start.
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
    /// Further properties, such as its zone or version.
    #[prost(btree_map = "string, string", tag = "5")]
    pub labels: BTreeMap<String, String>,
    /// Roles of the node, as [`NodeRole`]s.
    #[prost(enumeration = "NodeRole", repeated, tag = "6")]
    pub roles: Vec<i32>,
    /// State of the node, as a [`NodeState`].
    #[prost(enumeration = "NodeState", tag = "7")]
    pub state: i32,
    /// Number of the node, unique among the current nodes: 0 to 511, assigned when it is announced.
    #[prost(uint32, tag = "8")]
    pub number: u32,
    /// Routes whose calls may be handled twice without harm.
    #[prost(string, repeated, tag = "9")]
    pub idempotent_routes: Vec<String>,
    /// Supported features, such as [`DIRECTORY`](Self::DIRECTORY).
    #[prost(string, repeated, tag = "10")]
    pub features: Vec<String>,
    /// Services with rooms that it provides.
    #[prost(message, repeated, tag = "11")]
    pub rooms: Vec<RoomService>,
}

/// A service with rooms.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RoomService {
    /// Name of the service.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Routes whose calls name their room or open one. Calls to the other routes are for the room of the session.
    #[prost(string, repeated, tag = "2")]
    pub naming_routes: Vec<String>,
    /// Whether the rooms move to other nodes. Then a gate sends the calls of a session one after another.
    #[prost(bool, tag = "3")]
    pub may_move: bool,
    /// Whether two rooms with one key never run at the same time.
    #[prost(bool, tag = "4")]
    pub is_strict: bool,
}

/// Role of a node. A node may have several.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum NodeRole {
    /// Handles calls that other nodes forward.
    Backend = 0,
    /// Accepts connections of clients.
    Gate = 1,
    /// Votes in the Raft group of the registry.
    Voter = 2,
}

/// State of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum NodeState {
    /// The node is starting, or has been unfit since its start, and does not serve yet.
    Joining = 0,
    /// The node serves.
    Up = 1,
    /// The node finishes running calls, and accepts no new ones.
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
    /// Feature of nodes that keep one session for each user.
    pub const DIRECTORY: &'static str = "directory/1";

    /// Feature of nodes that can decide on logins.
    pub const OWNER: &'static str = "owner/1";

    /// Feature of nodes that can follow a session to another gate.
    pub const MOVE: &'static str = "move/1";

    /// Feature of nodes whose pushes keep their order when a session moves to another gate.
    pub const MOVE_IN_ORDER: &'static str = "move/2";

    /// Feature of nodes that can have rooms and decide where rooms run.
    pub const ROOMS: &'static str = "rooms/1";

    /// Feature of nodes that keep the keys of calls.
    pub const KEYS: &'static str = "keys/1";

    /// Feature of nodes that distribute the calls of their clients by key.
    pub const BY_KEY: &'static str = "by-key/1";

    /// Feature of nodes that report their faults, and propose no owner that is cut off.
    pub const FITNESS: &'static str = "fitness/1";

    /// Feature of nodes that respond to a [`Question`](super::Question), and may be removed before their lease
    /// ends if they do not.
    pub const ANSWERS: &'static str = "answers/1";

    /// ID of the node, as a type of its own.
    #[must_use]
    pub const fn node_id(&self) -> NodeId {
        NodeId(self.id)
    }

    /// Whether the node supports a feature.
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
