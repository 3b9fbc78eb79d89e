//! Messages about rooms between nodes. The transport must keep the order of messages between two nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use dunlin_ids::NodeId;

use crate::placement::Partition;
use crate::token::RoomToken;

/// The key of a room among those of its service. Keys sort by their service, then by their text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RoomKey {
    /// Name of the service.
    pub service: Arc<str>,
    /// The key.
    pub key: Arc<str>,
    partition: Partition,
}

/// The key of a room in a large map. In this order most comparisons read no text.
pub(super) type MapKey = (Partition, RoomKey);

impl RoomKey {
    /// A key of a service.
    pub fn new(service: impl Into<Arc<str>>, key: impl Into<Arc<str>>) -> Self {
        let (service, key) = (service.into(), key.into());
        let partition = Partition::of_parts(&[&service, "/", &key]);
        Self { service, key, partition }
    }

    pub(super) fn map_key(&self) -> MapKey {
        (self.partition, self.clone())
    }

    pub(super) const fn partition(&self) -> Partition {
        self.partition
    }
}

/// One room of all that have had its key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RoomId {
    /// Its key.
    pub key: RoomKey,
    /// Its token.
    pub token: RoomToken,
}

/// What a node can do as a host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HostOffer {
    /// Services whose rooms it can have.
    pub services: BTreeSet<Arc<str>>,
    /// Those of them with strict rooms: two rooms with one key never run at the same time.
    pub strict: BTreeSet<Arc<str>>,
    /// Whether it takes new rooms.
    pub takes_new: bool,
}

/// All hosts of the cluster.
pub type Hosts = BTreeMap<NodeId, HostOffer>;

/// A message about rooms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoomMessage {
    /// Any node to the owner of a key, or to a host.
    Find(Find),
    /// The answer to [`Find`].
    Found {
        /// Number of the request.
        id: u64,
        /// The result.
        found: Found,
    },
    /// Owner to host: open a room.
    Open(RoomId),
    /// Host to owner: the result.
    Opened {
        /// The room.
        room: RoomId,
        /// Whether it is open.
        result: Result<(), OpenError>,
    },
    /// Owner to host: end a room, because there is a later one with its key.
    Shut(RoomId),
    /// Host to owner: rooms that exist or have ended.
    Hosted(Hosted),
    /// Host to another one: a room that moves there.
    Carry(Carry),
    /// The answer to [`Carry`].
    Carried(Carried),
}

impl RoomMessage {
    /// Whether it is sent on a link that its sender has opened. The others are sent on links that their receiver has opened.
    #[must_use]
    pub const fn is_from_opener(&self) -> bool {
        matches!(self, Self::Find(_) | Self::Opened { .. } | Self::Hosted(_) | Self::Carry(_))
    }
}

/// A search for a room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Find {
    /// Number of the request; the answer repeats it.
    pub id: u64,
    /// The sender's view. With 0 the receiver answers for its own rooms only.
    pub view: u64,
    /// The key.
    pub key: RoomKey,
    /// What happens if there is no room.
    pub mode: FindMode,
}

/// What a search does if there is no room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FindMode {
    /// It finds nothing.
    Look,
    /// It has the room opened.
    Enter,
    /// The key is new. The room is opened on the sender, or on another host if the sender takes no rooms.
    Create,
    /// The sender has the room with this token, and wants to move it. The result is the next host, with the token of the room there.
    Move(RoomToken),
    /// The sender has the room with this token, and goes on with it unless the next host has taken it. The result is the host that has the room.
    Keep(RoomToken),
    /// The sender has a strict room with this token, and runs it unless another host has it or a later one. The result is the host that has the room.
    Confirm(RoomToken),
    /// The sender has read a room that moves, and takes it with this token unless its host has kept it. The result is the host that has the room.
    Take(RoomToken),
}

impl FindMode {
    /// Whether it searches for the room of a key. The other modes are about a room of the sender.
    pub(super) const fn is_by_key(self) -> bool {
        matches!(self, Self::Look | Self::Enter | Self::Create)
    }
}

/// A room on its way to another host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Carry {
    /// The room on the sender.
    pub room: RoomId,
    /// Token that it gets on the receiver.
    pub next: RoomToken,
    /// Its state, which only the users of the two nodes read.
    pub state: Bytes,
}

/// The answer to [`Carry`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Carried {
    /// The room on the host that has sent it.
    pub room: RoomId,
    /// Whether the sender of the answer has the room from now on.
    pub is_taken: bool,
}

/// The result of a search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// There is a room.
    At {
        /// Its host.
        host: NodeId,
        /// Its token.
        token: RoomToken,
    },
    /// There is no room.
    NoRoom,
    /// No host has opened the room.
    NoHost,
    /// The room's host cannot be reached.
    Lost,
    /// The service refuses to open the room.
    Failed(RoomError),
    /// The owner has a newer view. The search continues when its node has that view, too.
    NewerView,
    /// The receiver does not own the key, as far as it knows. The search continues after a pause.
    Unavailable,
}

/// Why a host has not opened a room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OpenError {
    /// The host takes no rooms now. Another one may.
    Refused,
    /// The service refuses to open the room.
    Failed(RoomError),
}

/// An error of the service, for the callers that wanted the room.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RoomError {
    /// Error code.
    pub code: u32,
    /// Error message.
    pub message: String,
    /// Details as JSON; empty without any.
    pub details: String,
}

/// Changes of a host's rooms, or all of them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Hosted {
    /// The host's view.
    pub view: u64,
    /// Share of time that the host has worked for rooms, in thousandths.
    pub load: u32,
    /// Rooms in the receiver's partitions.
    pub rooms: Vec<HostedRoom>,
    /// Partitions whose rooms are complete with this message and those up to the last one.
    pub partitions: Vec<Partition>,
    /// Whether the receiver has all rooms of the host in its partitions now.
    pub is_last: bool,
}

/// A room in [`Hosted`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostedRoom {
    /// The room.
    pub room: RoomId,
    /// Whether it has ended.
    pub is_ended: bool,
}
