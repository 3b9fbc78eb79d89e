//! Inter-node messages about rooms. The transport must preserve message order between any two nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use dunlin_ids::NodeId;

use crate::directory::Partition;
use crate::directory::token::RoomToken;

/// A room's key, scoped to its service. Keys sort by service, then by text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RoomKey {
    /// Name of the service.
    pub service: Arc<str>,
    /// The key.
    pub key: Arc<str>,
    partition: Partition,
}

/// A room key for large maps. Sorting by partition first avoids most string comparisons.
pub(super) type MapKey = (Partition, RoomKey);

impl RoomKey {
    /// Creates a key within a service.
    pub fn new(service: impl Into<Arc<str>>, key: impl Into<Arc<str>>) -> Self {
        let service = service.into();
        let key = key.into();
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

/// Identifies one room among all that have used the same key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RoomId {
    /// Its key.
    pub key: RoomKey,
    /// Its token.
    pub token: RoomToken,
}

impl RoomId {
    /// Stands for the room in its pushes: the 64-bit FNV-1a hash of its service, `/`, its key and its token.
    #[must_use]
    pub fn digest(&self) -> u64 {
        const OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
        const PRIME: u64 = 0x0100_0000_01b3;

        let name = self.key.service.bytes().chain(*b"/").chain(self.key.key.bytes());
        let bytes = name.chain(self.token.to_bytes());
        bytes.fold(OFFSET_BASIS, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(PRIME))
    }
}

/// A node's hosting capabilities.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HostOffer {
    /// Services whose rooms it can host.
    pub services: BTreeSet<Arc<str>>,
    /// The subset with strict rooms, where two rooms with the same key never run concurrently.
    pub strict: BTreeSet<Arc<str>>,
    /// Whether it accepts new rooms.
    pub takes_new: bool,
}

/// All hosts in the cluster.
pub type Hosts = BTreeMap<NodeId, HostOffer>;

/// A message about rooms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoomMessage {
    /// Any node to the owner of a key, or to a host.
    Find(Find),
    /// The response to [`Find`].
    Found {
        /// The request ID.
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
    /// Owner to host: end a room, because a newer one has its key.
    Shut(RoomId),
    /// Host to owner: rooms that exist or have ended.
    Hosted(Hosted),
    /// Host to host: transfer a moving room, or a piece of it.
    Carry(Carry),
    /// The response to each [`Carry`] of a state in several pieces.
    PieceAck(PieceAck),
    /// The response to a room's last [`Carry`], or to one that is rejected.
    Carried(Carried),
}

impl RoomMessage {
    /// Whether the message travels on a link opened by its sender rather than by its receiver.
    #[must_use]
    pub const fn is_from_opener(&self) -> bool {
        matches!(self, Self::Find(_) | Self::Opened { .. } | Self::Hosted(_) | Self::Carry(_))
    }
}

/// A room lookup request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Find {
    /// The request ID, echoed in the response.
    pub id: u64,
    /// The sender's view. If 0, the receiver only considers its own rooms.
    pub view: u64,
    /// The key.
    pub key: RoomKey,
    /// What happens if there is no room.
    pub mode: FindMode,
}

/// What a lookup does if the room doesn't exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FindMode {
    /// Report that there is no room.
    Look,
    /// Open the room.
    Enter,
    /// The key is new. Open the room on the sender, or on another host if the sender isn't accepting rooms.
    Create,
    /// The sender hosts the room and wants to move it. Resolves to the next host and the room's token there.
    Move {
        /// The room's token at the sender.
        token: RoomToken,
        /// The host that the owner selects if it can take the room.
        preferred_host: Option<NodeId>,
    },
    /// The sender hosts the room with this token, and resumes it unless the next host has taken it. Resolves
    /// to the room's host.
    Keep(RoomToken),
    /// The sender hosts a strict room with this token, and runs it unless another host has it or a newer one.
    /// Resolves to the room's host.
    Confirm(RoomToken),
    /// The sender has read a moving room, and takes it with this token unless the original host has kept it.
    /// Resolves to the room's host.
    Take(RoomToken),
}

impl FindMode {
    /// Whether this mode looks up a room by key. The other modes concern one of the sender's rooms.
    pub(super) const fn is_by_key(self) -> bool {
        matches!(self, Self::Look | Self::Enter | Self::Create)
    }
}

/// A room in transit to another host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Carry {
    /// The room on the sender.
    pub room: RoomId,
    /// The room's token on the receiver.
    pub next: RoomToken,
    /// The size of the room's state, which is opaque to the directory.
    pub state_len: usize,
    /// Where `piece` starts in the state.
    pub offset: usize,
    /// The next bytes of the state.
    pub piece: Bytes,
}

/// Acknowledges a [`Carry`], so that its sender can send more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PieceAck {
    /// The room on the responder. Its token differs with each attempt to move it.
    pub room: RoomId,
    /// How many bytes of its state have arrived.
    pub received_len: usize,
}

/// The result of a room's transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Carried {
    /// The room on its original host.
    pub room: RoomId,
    /// Whether the responder now hosts the room.
    pub is_taken: bool,
}

/// The result of a lookup.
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
    /// The service declined to open the room.
    Failed(RoomError),
    /// The owner has a newer view. The lookup continues once its node has caught up.
    NewerView,
    /// As far as the receiver knows, it doesn't own the key. The lookup is retried after a delay.
    Unavailable,
}

/// The reason that a host didn't open a room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OpenError {
    /// The host isn't accepting rooms right now, but another one may be.
    Rejected,
    /// The service declined to open the room.
    Failed(RoomError),
}

/// A service error, returned to the callers that requested the room.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RoomError {
    /// Error code.
    pub code: u32,
    /// Error message.
    pub message: String,
    /// Details as JSON, or empty.
    pub details: String,
}

impl RoomError {
    /// Whether the host had no space for the room, and ran none of its code.
    pub(super) fn is_node_full(&self) -> bool {
        self.code == 529 && self.details.contains(r#""reason":"node_full""#)
    }
}

/// An incremental or full report of a host's rooms.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Hosted {
    /// The host's view.
    pub view: u64,
    /// Share of time that the host spent on rooms, in thousandths.
    pub load: u32,
    /// Rooms in the receiver's partitions.
    pub rooms: Vec<HostedRoom>,
    /// Partitions that are covered in full by this message through the last one.
    pub partitions: Vec<Partition>,
    /// Whether this message completes the host's report for the receiver's partitions.
    pub is_last: bool,
}

impl Hosted {
    /// Whether the host has just measured its load. Reports of rooms only repeat the last measurement.
    pub(super) const fn is_measurement(&self) -> bool {
        self.rooms.is_empty() && self.partitions.is_empty() && !self.is_last
    }
}

/// A room in [`Hosted`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostedRoom {
    /// The room.
    pub room: RoomId,
    /// Whether it has ended.
    pub is_ended: bool,
}
