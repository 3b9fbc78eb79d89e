//! Frames about rooms.

use bytes::Bytes;
use prost::Message;

use super::Refusal;

/// A search for a room.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Find {
    /// Number of the request; the answer repeats it.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The sender's view. With 0 the receiver answers for its own rooms only.
    #[prost(uint64, tag = "2")]
    pub view: u64,
    /// Name of the service.
    #[prost(string, tag = "3")]
    pub service: String,
    /// Key of the room.
    #[prost(string, tag = "4")]
    pub key: String,
    /// What happens if there is no room, as a [`FindMode`].
    #[prost(enumeration = "FindMode", tag = "5")]
    pub mode: i32,
    /// Token of a room that moves, at the sender.
    #[prost(bytes = "bytes", tag = "6")]
    pub token: Bytes,
    /// ID of the node to which that room should move; 0 leaves the choice to the owner.
    #[prost(fixed64, tag = "7")]
    pub next: u64,
}

/// What a search is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum FindMode {
    /// A room that exists.
    Look = 0,
    /// A room, which is opened if it does not exist.
    Enter = 1,
    /// A new room, on the sender if it takes rooms.
    Create = 2,
    /// The next host of a room of the sender.
    Move = 3,
    /// Whether the sender goes on with a room that was to move.
    Keep = 4,
    /// Whether the sender goes on with a room that has arrived.
    Take = 5,
    /// Whether the sender may run a strict room, after an interruption of its lease or a move.
    Confirm = 6,
}

/// The answer to [`Find`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Found {
    /// Number of the request.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The result, as a [`FoundStatus`].
    #[prost(enumeration = "FoundStatus", tag = "2")]
    pub status: i32,
    /// ID of the node that has the room.
    #[prost(fixed64, tag = "3")]
    pub host: u64,
    /// Token of the room.
    #[prost(bytes = "bytes", tag = "4")]
    pub token: Bytes,
    /// Error of the service, which refuses to open the room.
    #[prost(message, optional, tag = "5")]
    pub error: Option<Refusal>,
}

/// The status in [`Found`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum FoundStatus {
    /// There is a room.
    Ok = 0,
    /// There is no room.
    NoRoom = 1,
    /// No node has opened the room.
    NoHost = 2,
    /// The node of the room cannot be reached.
    Lost = 3,
    /// The service refuses to open the room.
    Failed = 4,
    /// The receiver of the request has a newer view.
    NewerView = 5,
    /// The receiver of the request cannot answer it.
    Unavailable = 6,
}

/// The receiver has to open a room.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Open {
    /// Name of the service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Key of the room.
    #[prost(string, tag = "2")]
    pub key: String,
    /// Token of the room.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
}

/// The answer to [`Open`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Opened {
    /// Name of the service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Key of the room.
    #[prost(string, tag = "2")]
    pub key: String,
    /// Token of the room.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
    /// Error of the service, which refuses to open the room.
    #[prost(message, optional, tag = "4")]
    pub error: Option<Refusal>,
    /// Whether the node takes no rooms now, so that another one has to be asked.
    #[prost(bool, tag = "5")]
    pub is_refused: bool,
}

/// The receiver has to end a room, because there is a later one with its key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Shut {
    /// Name of the service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Key of the room.
    #[prost(string, tag = "2")]
    pub key: String,
    /// Token of the room.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
}

/// A room moves to the receiver.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Carry {
    /// Name of the service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Key of the room.
    #[prost(string, tag = "2")]
    pub key: String,
    /// Token of the room at the sender.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
    /// State of the room, as JSON.
    #[prost(bytes = "bytes", tag = "4")]
    pub state: Bytes,
    /// Token of the room at the receiver.
    #[prost(bytes = "bytes", tag = "5")]
    pub next: Bytes,
}

/// The answer to [`Carry`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Carried {
    /// Name of the service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Key of the room.
    #[prost(string, tag = "2")]
    pub key: String,
    /// Token of the room at the receiver.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
    /// Whether the sender has the room from now on.
    #[prost(bool, tag = "4")]
    pub is_taken: bool,
}

/// Rooms of the sender.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Hosted {
    /// The sender's view.
    #[prost(uint64, tag = "1")]
    pub view: u64,
    /// Share of time that the sender works for rooms, in thousandths.
    #[prost(uint32, tag = "2")]
    pub load: u32,
    /// The rooms.
    #[prost(message, repeated, tag = "3")]
    pub rooms: Vec<HostedRoom>,
    /// Whether the receiver has all rooms of its partitions now.
    #[prost(bool, tag = "4")]
    pub is_last: bool,
    /// Partitions whose rooms are complete with this frame and those up to the last one.
    #[prost(uint32, repeated, tag = "5")]
    pub partitions: Vec<u32>,
}

/// A room in [`Hosted`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct HostedRoom {
    /// Key of the room.
    #[prost(string, tag = "1")]
    pub key: String,
    /// Token of the room.
    #[prost(bytes = "bytes", tag = "2")]
    pub token: Bytes,
    /// Number of members and reserved seats. Only in [`Listed`], as the next three fields.
    #[prost(uint32, tag = "3")]
    pub members: u32,
    /// Maximum number of members.
    #[prost(uint32, tag = "4")]
    pub members_max: u32,
    /// Information of the service about the room, as JSON.
    #[prost(string, tag = "5")]
    pub info: String,
    /// Whether the room is in the list.
    #[prost(bool, tag = "6")]
    pub is_listed: bool,
    /// Whether the room has ended.
    #[prost(bool, tag = "7")]
    pub is_ended: bool,
    /// Name of the service.
    #[prost(string, tag = "8")]
    pub service: String,
    /// Time since the room was opened. Only in [`Listed`].
    #[prost(uint64, tag = "9")]
    pub age_ms: u64,
}

/// The receiver has to send its rooms of a service, and each change of them.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct List {
    /// Name of the service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Whether the sender needs them no longer.
    #[prost(bool, tag = "2")]
    pub is_end: bool,
}

/// Rooms of the sender that have changed.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Listed {
    /// Name of the service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Number of the frame, from 1 for each [`List`].
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// The rooms.
    #[prost(message, repeated, tag = "3")]
    pub rooms: Vec<HostedRoom>,
    /// Whether the receiver has all rooms of the sender now.
    #[prost(bool, tag = "4")]
    pub is_whole: bool,
}

/// A session of the receiver has entered a room, has left it, or has to follow it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RoomState {
    /// Name of the service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Key of the room.
    #[prost(string, tag = "2")]
    pub key: String,
    /// Token of the room.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
    /// Whether the session is in the room, as a [`StayState`].
    #[prost(enumeration = "StayState", tag = "4")]
    pub state: i32,
    /// ID of the node to which the room has moved.
    #[prost(fixed64, tag = "5")]
    pub host: u64,
    /// Token of the room on that node.
    #[prost(bytes = "bytes", tag = "6")]
    pub next: Bytes,
    /// ID of the session.
    #[prost(fixed64, tag = "7")]
    pub session: u64,
    /// ID of the call with which the session has entered. The answer follows.
    #[prost(uint64, tag = "8")]
    pub call: u64,
    /// Whether the session stays in its other rooms of the service.
    #[prost(bool, tag = "9")]
    pub keeps_others: bool,
    /// The node that has the room; 0 for the sender. Set by a gate whose session has moved to the receiver.
    #[prost(fixed64, tag = "10")]
    pub from: u64,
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
}

/// The node that has the room of a call. The call did not run.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Address {
    /// ID of the node.
    #[prost(fixed64, tag = "1")]
    pub host: u64,
}
