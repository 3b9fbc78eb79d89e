//! Frames for rooms.

use bytes::Bytes;
use prost::Message;

use crate::frame::Refusal;

/// A room lookup.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Find {
    /// The request ID, echoed in the response.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The sender's view. If 0, the receiver only considers its own rooms.
    #[prost(uint64, tag = "2")]
    pub view: u64,
    /// The service's name.
    #[prost(string, tag = "3")]
    pub service: String,
    /// The room's key.
    #[prost(string, tag = "4")]
    pub key: String,
    /// What happens if there is no room, as a [`FindMode`].
    #[prost(enumeration = "FindMode", tag = "5")]
    pub mode: i32,
    /// The sender's token for a moving room.
    #[prost(bytes = "bytes", tag = "6")]
    pub token: Bytes,
    /// ID of the node to which that room should move; 0 leaves the choice to the owner.
    #[prost(fixed64, tag = "7")]
    pub preferred_host: u64,
}

/// The purpose of a lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum FindMode {
    /// Finds an existing room.
    Look = 0,
    /// Finds a room, opening it if it does not exist.
    Enter = 1,
    /// Creates a room, on the sender if it accepts rooms.
    Create = 2,
    /// Finds the next host for one of the sender's rooms.
    Move = 3,
    /// Asks whether the sender keeps a room that was about to move.
    Keep = 4,
    /// Asks whether the sender takes over a room that has arrived.
    Take = 5,
    /// Asks whether the sender may run a strict room after a lease interruption or a move.
    Confirm = 6,
}

/// The response to [`Find`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Found {
    /// The request ID.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The result, as a [`FoundStatus`].
    #[prost(enumeration = "FoundStatus", tag = "2")]
    pub status: i32,
    /// The ID of the room's host.
    #[prost(fixed64, tag = "3")]
    pub host: u64,
    /// The room's token.
    #[prost(bytes = "bytes", tag = "4")]
    pub token: Bytes,
    /// The service's error, if it declined to open the room.
    #[prost(message, optional, tag = "5")]
    pub error: Option<Refusal>,
}

/// The status in [`Found`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum FoundStatus {
    /// The room exists.
    Ok = 0,
    /// The room does not exist.
    NoRoom = 1,
    /// No node has opened the room.
    NoHost = 2,
    /// The room's host is unreachable.
    Lost = 3,
    /// The service declined to open the room.
    Failed = 4,
    /// The receiver of the request has a newer view.
    NewerView = 5,
    /// The receiver cannot serve the request.
    Unavailable = 6,
}

/// Asks the receiver to open a room.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Open {
    /// The service's name.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The room's key.
    #[prost(string, tag = "2")]
    pub key: String,
    /// The room's token.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
}

/// The response to [`Open`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Opened {
    /// The service's name.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The room's key.
    #[prost(string, tag = "2")]
    pub key: String,
    /// The room's token.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
    /// The service's error, if it declined to open the room.
    #[prost(message, optional, tag = "4")]
    pub error: Option<Refusal>,
    /// Whether the node currently accepts no rooms, so another one must be asked.
    #[prost(bool, tag = "5")]
    pub is_refused: bool,
}

/// Asks the receiver to end a room, because a newer one has the same key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Shut {
    /// The service's name.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The room's key.
    #[prost(string, tag = "2")]
    pub key: String,
    /// The room's token.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
}

/// Transfers a room, or a piece of it, to the receiver.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Carry {
    /// The service's name.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The room's key.
    #[prost(string, tag = "2")]
    pub key: String,
    /// The room's token at the sender.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
    /// The next bytes of the room's state, which is JSON.
    #[prost(bytes = "bytes", tag = "4")]
    pub piece: Bytes,
    /// The room's token at the receiver.
    #[prost(bytes = "bytes", tag = "5")]
    pub next: Bytes,
    /// The size of the whole state.
    #[prost(uint64, tag = "6")]
    pub state_len: u64,
    /// Where `piece` starts in it.
    #[prost(uint64, tag = "7")]
    pub offset: u64,
}

/// The response to each [`Carry`] of a state in several pieces.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PieceAck {
    /// The service's name.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The room's key.
    #[prost(string, tag = "2")]
    pub key: String,
    /// The room's token at the sender.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
    /// How many bytes of its state have arrived.
    #[prost(uint64, tag = "4")]
    pub received_len: u64,
}

/// The body of one call in an exchange, whose request and response can be too large for a frame.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ExchangeCall {
    /// A random number that all calls of the exchange share.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// The size of the whole request.
    #[prost(uint64, tag = "2")]
    pub request_len: u64,
    /// The next bytes of the request, until it is complete.
    #[prost(bytes = "bytes", tag = "3")]
    pub piece: Bytes,
    /// How many bytes of the response have arrived.
    #[prost(uint64, tag = "4")]
    pub received_len: u64,
}

/// The body of the reply to an [`ExchangeCall`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ExchangeReply {
    /// The size of the whole response, once it is ready.
    #[prost(uint64, optional, tag = "1")]
    pub response_len: Option<u64>,
    /// The next bytes of the response.
    #[prost(bytes = "bytes", tag = "2")]
    pub piece: Bytes,
}

/// The response to a room's last [`Carry`], or to one that is rejected.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Carried {
    /// The service's name.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The room's key.
    #[prost(string, tag = "2")]
    pub key: String,
    /// The room's token at the receiver.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
    /// Whether the sender now hosts the room.
    #[prost(bool, tag = "4")]
    pub is_taken: bool,
}

/// The rooms that the sender hosts.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Hosted {
    /// The sender's view.
    #[prost(uint64, tag = "1")]
    pub view: u64,
    /// The fraction of time that the sender spends running rooms, in thousandths.
    #[prost(uint32, tag = "2")]
    pub load: u32,
    /// The rooms.
    #[prost(message, repeated, tag = "3")]
    pub rooms: Vec<HostedRoom>,
    /// Whether this completes the list of rooms in the receiver's partitions.
    #[prost(bool, tag = "4")]
    pub is_last: bool,
    /// The partitions that are covered in full by the frames from this one through the last.
    #[prost(uint32, repeated, tag = "5")]
    pub partitions: Vec<u32>,
}

/// A room in [`Hosted`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct HostedRoom {
    /// The room's key.
    #[prost(string, tag = "1")]
    pub key: String,
    /// The room's token.
    #[prost(bytes = "bytes", tag = "2")]
    pub token: Bytes,
    /// The number of members and reserved seats. This and the next three fields are only set in [`Listed`].
    #[prost(uint32, tag = "3")]
    pub members: u32,
    /// Maximum number of members.
    #[prost(uint32, tag = "4")]
    pub members_max: u32,
    /// The service's metadata for the room, as JSON.
    #[prost(string, tag = "5")]
    pub info: String,
    /// Whether the room appears in listings.
    #[prost(bool, tag = "6")]
    pub is_listed: bool,
    /// Whether the room has ended.
    #[prost(bool, tag = "7")]
    pub is_ended: bool,
    /// The service's name.
    #[prost(string, tag = "8")]
    pub service: String,
    /// Time since the room was opened. Only in [`Listed`].
    #[prost(uint64, tag = "9")]
    pub age_ms: u64,
}

/// Subscribes to the receiver's rooms of a service, and to changes in them.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct List {
    /// The service's name.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Whether this cancels the subscription.
    #[prost(bool, tag = "2")]
    pub is_end: bool,
}

/// Changes to the sender's rooms.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Listed {
    /// The service's name.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The frame's sequence number, starting at 1 for each [`List`].
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// The rooms.
    #[prost(message, repeated, tag = "3")]
    pub rooms: Vec<HostedRoom>,
    /// Whether the receiver now has the sender's complete room list.
    #[prost(bool, tag = "4")]
    pub is_whole: bool,
}

/// One of the receiver's sessions has entered a room, has left it, or must follow it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RoomState {
    /// The service's name.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The room's key.
    #[prost(string, tag = "2")]
    pub key: String,
    /// The room's token.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
    /// Whether the session is in the room, as a [`StayState`].
    #[prost(enumeration = "StayState", tag = "4")]
    pub state: i32,
    /// ID of the node to which the room has moved.
    #[prost(fixed64, tag = "5")]
    pub host: u64,
    /// The room's token on that node.
    #[prost(bytes = "bytes", tag = "6")]
    pub next: Bytes,
    /// The session's ID.
    #[prost(fixed64, tag = "7")]
    pub session: u64,
    /// The ID of the call that entered the room. Its response follows.
    #[prost(uint64, tag = "8")]
    pub call: u64,
    /// Whether the session stays in its other rooms of the service.
    #[prost(bool, tag = "9")]
    pub keeps_others: bool,
    /// The room's host; 0 for the sender. Set by a gate whose session has moved to the receiver.
    #[prost(fixed64, tag = "10")]
    pub from: u64,
    /// Whether a handler entered the room for the session. The gate then tells the client which room it left.
    #[prost(bool, tag = "11")]
    pub is_from_handler: bool,
    /// The host's number for this entry, which the gate names when it makes the session leave.
    #[prost(uint64, tag = "12")]
    pub entry: u64,
}

/// The state in [`RoomState`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum StayState {
    /// The session is in the room.
    Here = 0,
    /// The room has moved to another node. The session follows it there.
    Moved = 2,
    /// The session has left the room, or the room has ended.
    Ended = 3,
    /// The session has left the room, because its user logged out. The gate tells the client.
    LoggedOut = 4,
}

/// A redirect to the node that hosts a call's room. The call did not run.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Address {
    /// The node's ID.
    #[prost(fixed64, tag = "1")]
    pub host: u64,
}
