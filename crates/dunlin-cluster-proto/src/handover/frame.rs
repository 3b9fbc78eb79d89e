//! Frames for moving sessions between gates.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use prost::Message;

use crate::frame::{Call, Client, RoomState, SenderPosition};

/// A client has reconnected to the sender with a token that the receiver issued.
// Tags 8, 15 and 17 are reserved.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Claim {
    /// The request ID, echoed in the response.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The secret resume token.
    #[prost(bytes = "bytes", tag = "2")]
    pub resume_token: Bytes,
    /// Random ID of the client object.
    #[prost(fixed64, tag = "3")]
    pub client: u64,
    /// How many connections the client object has opened.
    #[prost(uint64, tag = "4")]
    pub connection: u64,
    /// The number of packets that the client has received; unset if it does not know.
    #[prost(uint64, optional, tag = "5")]
    pub received: Option<u64>,
    /// The client's capabilities as a bitmask.
    #[prost(uint32, tag = "6")]
    pub abilities: u32,
    /// The hash of the sender's route dictionary; 0 if there is none.
    #[prost(fixed64, tag = "7")]
    pub dictionary: u64,
    /// Whether the claim follows a [`SessionOffer`]. No client has returned, so `client`, `connection` and
    /// `received` are unset.
    #[prost(bool, tag = "16")]
    pub is_offered: bool,
}

/// Asks the receiver to claim a disconnected client's session, because the sender is shutting down.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct SessionOffer {
    /// A secret resume token for the session.
    #[prost(bytes = "bytes", tag = "1")]
    pub resume_token: Bytes,
    /// The client's capabilities as a bitmask.
    #[prost(uint32, tag = "2")]
    pub abilities: u32,
}

/// Omits the token.
impl fmt::Debug for SessionOffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionOffer").finish_non_exhaustive()
    }
}

/// Omits the token.
impl fmt::Debug for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Claim")
            .field("id", &self.id)
            .field("client", &self.client)
            .field("connection", &self.connection)
            .finish_non_exhaustive()
    }
}

/// The response to [`Claim`].
#[derive(Clone, PartialEq, Message)]
pub struct Claimed {
    /// The request ID.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The decision. Unknown values are treated as a rejection.
    #[prost(enumeration = "ClaimStatus", tag = "2")]
    pub status: i32,
    /// The rejection reason, as sent to clients.
    #[prost(string, tag = "3")]
    pub reason: String,
    /// The gate that holds the session.
    #[prost(fixed64, tag = "4")]
    pub node: u64,
    /// The session.
    #[prost(message, optional, boxed, tag = "5")]
    pub state: Option<Box<SessionState>>,
    /// The message of the kick that ended the session.
    #[prost(string, tag = "15")]
    pub kick: String,
}

/// The status code of a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum ClaimStatus {
    /// The session moves to the new gate.
    Ok = 0,
    /// The session has ended or cannot move.
    Refused = 1,
    /// The client must retry.
    Busy = 2,
    /// Another gate holds the session.
    Moved = 3,
}

/// A session in transit to another gate. The sender delivers broadcasts to it until it sends
/// [`Late::groups`].
// Tag 22 is reserved.
#[derive(Clone, PartialEq, Message)]
pub struct SessionState {
    /// The session's ID.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// The move's sequence number.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// Address, user and shared attributes.
    #[prost(message, optional, tag = "3")]
    pub client: Option<Client>,
    /// The random ID of the client object that owns the session.
    #[prost(fixed64, tag = "4")]
    pub client_object: u64,
    /// Number of its newest connection before the claim.
    #[prost(uint64, tag = "5")]
    pub connection: u64,
    /// Packets received from the client.
    #[prost(uint64, tag = "6")]
    pub received: u64,
    /// Packets sent to the client.
    #[prost(uint64, tag = "7")]
    pub sent: u64,
    /// Packets that were sent and not acknowledged.
    #[prost(message, repeated, tag = "8")]
    pub replay: Vec<QueuedPacket>,
    /// Packets that were not sent yet.
    #[prost(message, repeated, tag = "9")]
    pub queue: Vec<QueuedPacket>,
    /// Calls that have not started. Their IDs are those of the client's requests.
    #[prost(message, repeated, tag = "10")]
    pub waiting: Vec<Call>,
    /// Requests still running on the old gate.
    #[prost(uint64, repeated, tag = "11")]
    pub running: Vec<u64>,
    /// Nodes with copies of the session.
    #[prost(fixed64, repeated, tag = "12")]
    pub known_to: Vec<u64>,
    /// The node that handles each service.
    #[prost(btree_map = "string, fixed64", tag = "13")]
    pub bound: BTreeMap<String, u64>,
    /// Packets that the client has acknowledged.
    #[prost(uint64, tag = "14")]
    pub acked: u64,
    /// The sequence number of the latest response that did not fit in the replay buffer; 0 for none.
    #[prost(uint64, tag = "15")]
    pub missing: u64,
    /// Dropped pushes that haven't been reported to the client.
    #[prost(uint64, tag = "16")]
    pub dropped: u64,
    /// How long the client has been disconnected, in milliseconds.
    #[prost(uint64, tag = "17")]
    pub away_ms: u64,
    /// Age of the session in milliseconds.
    #[prost(uint64, tag = "18")]
    pub age_ms: u64,
    /// Time at which the login expires, in Unix milliseconds; 0 if it does not.
    #[prost(uint64, tag = "19")]
    pub expires_ms: u64,
    /// The session's rooms at the time of the claim. They apply if the sender is lost before it has sent the
    /// final ones.
    #[prost(message, repeated, tag = "20")]
    pub rooms: Vec<RoomState>,
    /// The groups that move with the session. They apply if the sender is lost before it has sent
    /// [`Late::groups`].
    #[prost(string, repeated, tag = "21")]
    pub groups: Vec<String>,
    /// Only in the response to a claim with `is_offered`: the client may have either token.
    #[prost(message, optional, tag = "23")]
    pub unconfirmed: Option<UnconfirmedResume>,
    /// What the client has proved.
    #[prost(message, optional, tag = "24")]
    pub proof: Option<LoginProof>,
    /// The [digests](crate::rooms::RoomId::digest) of the superseded rooms whose pushes the session skips.
    #[prost(fixed64, repeated, tag = "25")]
    pub past_rooms: Vec<u64>,
    /// The `dedup_id` of each of the latest pushes that the session has received, oldest first.
    #[prost(fixed64, repeated, tag = "26")]
    pub receipts: Vec<u64>,
}

/// What a client has proved about its login. It contains no credential.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LoginProof {
    /// A salted hash of the credentials that the validators last accepted, or empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub fingerprint: Bytes,
    /// The login satisfies the rechecks up to this stamp.
    #[prost(uint64, tag = "2")]
    pub covers: u64,
    /// The stamp of the user's latest recheck, or 0.
    #[prost(uint64, tag = "3")]
    pub asked: u64,
    /// The serial number of the client's latest user tag.
    #[prost(uint64, tag = "4")]
    pub serial: u64,
    /// Whether the user has logged out, and the client has made no call since.
    #[prost(bool, tag = "5")]
    pub follows_logout: bool,
    /// The forwarded route whose handler has logged the user in, or empty.
    #[prost(string, tag = "6")]
    pub login_route: String,
    /// How many imposed logouts the client has confirmed.
    #[prost(uint32, tag = "7")]
    pub confirmed_logouts: u32,
}

/// A resume whose response the client may not have received.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct UnconfirmedResume {
    /// The secret of the token in that response.
    #[prost(bytes = "bytes", tag = "1")]
    pub secret: Bytes,
    /// Packets that the client had received; unset if it did not know.
    #[prost(uint64, optional, tag = "2")]
    pub received: Option<u64>,
    /// The part of [`SessionState::dropped`] that the response has reported.
    #[prost(uint64, tag = "3")]
    pub dropped: u64,
}

/// Omits the secret.
impl fmt::Debug for UnconfirmedResume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UnconfirmedResume").finish_non_exhaustive()
    }
}

/// A packet for a client.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct QueuedPacket {
    /// The packet with its header.
    #[prost(bytes = "bytes", tag = "1")]
    pub packet: Bytes,
    /// If set, the push replaces a previous one with the same key.
    #[prost(uint64, optional, tag = "2")]
    pub coalesce_key: Option<u64>,
    /// Whether the packet is a response, which must not be dropped.
    #[prost(bool, tag = "3")]
    pub is_answer: bool,
    /// The packet's sequence number, if it was sent.
    #[prost(uint64, tag = "4")]
    pub number: u64,
}

/// Confirms that the sender now holds the session.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Installed {
    /// The session.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// The move's sequence number.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
}

/// Traffic that reached the old gate after a session moved to the receiver.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Late {
    /// The session.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// A packet for the client; empty if there is none.
    #[prost(bytes = "bytes", tag = "2")]
    pub packet: Bytes,
    /// Whether the ordered calls that began at the old gate have ended.
    #[prost(bool, tag = "3")]
    pub ends_ordered_call: bool,
    /// The node that has finished sending through the old gate; 0 for none. This is the response to
    /// [`Rehome::waits`].
    #[prost(fixed64, tag = "4")]
    pub passed_by: u64,
    /// With `ends_ordered_call`: the nodes with copies of the session, including those that got one since the
    /// claim.
    #[prost(fixed64, repeated, tag = "5")]
    pub known_to: Vec<u64>,
    /// With `ends_ordered_call`: the groups that the session has left at the sender, and joins at the
    /// receiver.
    #[prost(string, repeated, tag = "6")]
    pub groups: Vec<String>,
    /// With `passed_by`: the move that is confirmed.
    #[prost(uint64, tag = "8")]
    pub epoch: u64,
    /// With `ends_ordered_call`: the session's generation that `groups` belong to.
    #[prost(uint32, tag = "10")]
    pub generation: u32,
    /// With `ends_ordered_call`: how far the session has received each node's broadcasts.
    #[prost(message, repeated, tag = "11")]
    pub positions: Vec<SenderPosition>,
    /// Adds to [`SessionState::receipts`], because the old gate queues pushes until it receives
    /// [`Installed`].
    #[prost(fixed64, repeated, tag = "12")]
    pub receipts: Vec<u64>,
}

/// A session has moved to the sender from another gate.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Rehome {
    /// The session.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// The move's sequence number. The receiver ignores the frame if it knows of a newer move.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// The session's full state.
    #[prost(message, optional, tag = "3")]
    pub client: Option<Client>,
    /// If set, the receiver confirms the move through the old gate with [`Late::passed_by`], and holds back
    /// its pushes until it receives this frame again. This keeps them from overtaking older pushes.
    #[prost(bool, tag = "4")]
    pub waits: bool,
}

/// The receiver's copy of a session is stale.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Revoke {
    /// The session.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// The latest move. Copies from older moves are discarded.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// Why the session has ended, for the client; empty if it continues elsewhere.
    #[prost(string, tag = "3")]
    pub reason: String,
}
