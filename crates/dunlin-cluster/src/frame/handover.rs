//! Frames about sessions that move from one gate to another. `dunlin-handover` has the protocol.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use prost::Message;

use super::{Call, Client, RoomState};

/// A client has returned to the sender with a token of the receiver.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Claim {
    /// Number of the request, which the answer repeats.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The token. A secret.
    #[prost(bytes = "bytes", tag = "2")]
    pub resume_token: Bytes,
    /// Random ID of the client object.
    #[prost(fixed64, tag = "3")]
    pub client: u64,
    /// How many connections the client object has opened.
    #[prost(uint64, tag = "4")]
    pub connection: u64,
    /// Packets that the client has received; unset if it does not know.
    #[prost(uint64, optional, tag = "5")]
    pub received: Option<u64>,
    /// Capabilities of the client, as bits.
    #[prost(uint32, tag = "6")]
    pub abilities: u32,
    /// Hash of the sender's route dictionary; 0 without one.
    #[prost(fixed64, tag = "7")]
    pub dictionary: u64,
    /// Whether the sender adds a session to its groups of the same names.
    #[prost(bool, tag = "8")]
    pub takes_groups: bool,
    /// Whether the sender keeps [`Client::claims`].
    #[prost(bool, tag = "15")]
    pub takes_claims: bool,
    /// Whether the claim follows a [`SessionOffer`]. No client has returned, so `client`, `connection` and
    /// `received` are unset.
    #[prost(bool, tag = "16")]
    pub is_offered: bool,
}

/// The sender stops, and asks the receiver to claim the session of an absent client.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct SessionOffer {
    /// A token of the session. A secret.
    #[prost(bytes = "bytes", tag = "1")]
    pub resume_token: Bytes,
    /// Capabilities of the client, as bits.
    #[prost(uint32, tag = "2")]
    pub abilities: u32,
}

/// Without the token.
impl fmt::Debug for SessionOffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionOffer").finish_non_exhaustive()
    }
}

/// Without the token.
impl fmt::Debug for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Claim")
            .field("id", &self.id)
            .field("client", &self.client)
            .field("connection", &self.connection)
            .finish_non_exhaustive()
    }
}

/// The answer to [`Claim`].
#[derive(Clone, PartialEq, Message)]
pub struct Claimed {
    /// Number of the request.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The decision. An unknown one is taken as a refusal.
    #[prost(enumeration = "ClaimStatus", tag = "2")]
    pub status: i32,
    /// Why the claim is refused, as clients get it.
    #[prost(string, tag = "3")]
    pub reason: String,
    /// The gate that has the session.
    #[prost(fixed64, tag = "4")]
    pub node: u64,
    /// The session.
    #[prost(message, optional, boxed, tag = "5")]
    pub state: Option<Box<SessionState>>,
    /// The text of the kick that has ended the session.
    #[prost(string, tag = "15")]
    pub kick: String,
}

/// The decision on a claim, as a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum ClaimStatus {
    /// The new gate gets the session.
    Ok = 0,
    /// The session has ended or cannot move.
    Refused = 1,
    /// The client has to try again.
    Busy = 2,
    /// Another gate has the session.
    Moved = 3,
}

/// A session on its way to another gate.
#[derive(Clone, PartialEq, Message)]
pub struct SessionState {
    /// ID of the session.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// Number of this move.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// Address, user and shared attributes.
    #[prost(message, optional, tag = "3")]
    pub client: Option<Client>,
    /// Random ID of the client object that has the session.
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
    /// Requests that run at the old gate.
    #[prost(uint64, repeated, tag = "11")]
    pub running: Vec<u64>,
    /// Nodes with copies of the session.
    #[prost(fixed64, repeated, tag = "12")]
    pub known_to: Vec<u64>,
    /// The node that answers for each service.
    #[prost(btree_map = "string, fixed64", tag = "13")]
    pub bound: BTreeMap<String, u64>,
    /// Packets that the client has acknowledged.
    #[prost(uint64, tag = "14")]
    pub acked: u64,
    /// Number of the newest answer that did not fit the replay buffer; 0 for none.
    #[prost(uint64, tag = "15")]
    pub missing: u64,
    /// Pushes that were dropped and that the client does not know of.
    #[prost(uint64, tag = "16")]
    pub dropped: u64,
    /// How long the client has been away, in milliseconds.
    #[prost(uint64, tag = "17")]
    pub away_ms: u64,
    /// Age of the session in milliseconds.
    #[prost(uint64, tag = "18")]
    pub age_ms: u64,
    /// Time at which the login expires, in Unix milliseconds; 0 if it does not.
    #[prost(uint64, tag = "19")]
    pub expires_ms: u64,
    /// The session's rooms at the time of the claim. They apply if the sender is lost before it has sent the final ones.
    #[prost(message, repeated, tag = "20")]
    pub rooms: Vec<RoomState>,
    /// The groups that move with the session. They apply if the sender is lost before it has sent [`Late::groups`].
    #[prost(string, repeated, tag = "21")]
    pub groups: Vec<String>,
    /// Whether the sender delivers broadcasts to the session until it sends [`Late::groups`].
    #[prost(bool, tag = "22")]
    pub sends_groups: bool,
    /// Only in the response to a claim with `is_offered`: the client may have either token.
    #[prost(message, optional, tag = "23")]
    pub unconfirmed: Option<UnconfirmedResume>,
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

/// Without the secret.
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
    /// Key of a push that replaces an earlier one with the same key.
    #[prost(uint64, optional, tag = "2")]
    pub coalesce_key: Option<u64>,
    /// Whether it is the answer to a request, which may not be dropped.
    #[prost(bool, tag = "3")]
    pub is_answer: bool,
    /// Number of a packet that was sent.
    #[prost(uint64, tag = "4")]
    pub number: u64,
}

/// The sender has the session now.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Installed {
    /// The session.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// Number of the move.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
}

/// The old gate got something for a session that has moved to the receiver.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Late {
    /// The session.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// A packet for the client; empty without one.
    #[prost(bytes = "bytes", tag = "2")]
    pub packet: Bytes,
    /// Whether the ordered calls that began at the old gate have ended.
    #[prost(bool, tag = "3")]
    pub ends_ordered_call: bool,
    /// The node that has sent all that it will ever send through the old gate; 0 for none. It answers [`Rehome::waits`].
    #[prost(fixed64, tag = "4")]
    pub passed_by: u64,
    /// With `ends_ordered_call`: the nodes with copies of the session, including those that got one since the claim.
    #[prost(fixed64, repeated, tag = "5")]
    pub known_to: Vec<u64>,
    /// With `ends_ordered_call`: the groups that the session has left at the sender, and joins at the receiver.
    #[prost(string, repeated, tag = "6")]
    pub groups: Vec<String>,
    /// With `ends_ordered_call`: IDs of the latest broadcasts to all nodes that the sender has delivered to the session.
    #[prost(fixed64, repeated, tag = "7")]
    pub delivered: Vec<u64>,
    /// With `passed_by`: the move that is confirmed. Older nodes send 0, which matches any move.
    #[prost(uint64, tag = "8")]
    pub epoch: u64,
    /// With `ends_ordered_call`: the numbered pushes to all nodes that the sender has seen.
    #[prost(message, optional, boxed, tag = "9")]
    pub seen: Option<Box<SeenPushes>>,
}

/// The pushes to all nodes that a gate had seen when it stopped delivering them to a session.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SeenPushes {
    /// Each recent sender once.
    #[prost(message, repeated, tag = "1")]
    pub senders: Vec<SeenNumbers>,
    /// How long the gate had had the session at the claim.
    #[prost(uint64, tag = "2")]
    pub stay_ms: u64,
}

/// The numbers of one sender's pushes.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SeenNumbers {
    /// The sender's random ID.
    #[prost(fixed64, tag = "1")]
    pub sender: u64,
    /// The first and last number of each range.
    #[prost(uint64, repeated, tag = "2")]
    pub bounds: Vec<u64>,
}

/// A session of the sender's clients came from another gate.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Rehome {
    /// The session.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// Number of the move. An older one than the receiver knows is ignored.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// Its whole state.
    #[prost(message, optional, tag = "3")]
    pub client: Option<Client>,
    /// The receiver confirms the move with [`Late::passed_by`], through the old gate, and holds back its pushes until it gets this frame again. So they do not
    /// overtake earlier ones.
    #[prost(bool, tag = "4")]
    pub waits: bool,
}

/// The receiver's copy of a session is stale.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Revoke {
    /// The session.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// The newest move. Copies of earlier ones are discarded.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// Why the session has ended, for the client; empty if it continues elsewhere.
    #[prost(string, tag = "3")]
    pub reason: String,
}
