//! Frames for calls and sessions.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use super::Address;

/// A call from a session or a node.
#[derive(Clone, PartialEq, Message)]
pub struct Call {
    /// The call ID, echoed in the response; 0 if no response is expected.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The session ID; 0 for a call from the node itself.
    #[prost(fixed64, tag = "2")]
    pub session: u64,
    /// The route, `Service.method`.
    #[prost(string, tag = "3")]
    pub route: String,
    /// The payload.
    #[prost(bytes = "bytes", tag = "4")]
    pub body: Bytes,
    /// The caller's timeout in milliseconds.
    #[prost(uint32, tag = "5")]
    pub timeout_ms: u32,
    /// The session's description, sent with its first call to this node.
    #[prost(message, optional, tag = "6")]
    pub client: Option<Client>,
    /// Whether the client ignores the response. It is still sent when the handler finishes, because the gate
    /// limits each session's in-flight calls.
    #[prost(bool, tag = "7")]
    pub is_notify: bool,
    /// The trace context as a W3C `traceparent`; empty if there is none.
    #[prost(string, tag = "8")]
    pub trace: String,
    /// The target room's key in a call from a node; empty if there is none.
    #[prost(bytes = "bytes", tag = "9")]
    pub room: Bytes,
    /// In a call from a node: whether the response may be an [`Address`], which redirects the call.
    #[prost(bool, tag = "10")]
    pub takes_address: bool,
    /// The hash of a key that the receiver holds; 0 if there is none. A receiver that doesn't hold the key
    /// responds with an [`Address`] of 0.
    #[prost(fixed64, tag = "11")]
    pub key: u64,
    /// How long the call was queued on other nodes, in milliseconds.
    #[prost(uint32, tag = "12")]
    pub waited_ms: u32,
    /// Whether the client follows the synchronized state of the room that the call enters.
    #[prost(bool, tag = "13")]
    pub is_followed: bool,
    /// Whether the call and its response may be delayed for batching, until a [`Hurry`].
    #[prost(bool, tag = "14")]
    pub is_patient: bool,
    /// The session's number of logouts when the gate sent the call. Bridged gates omit it.
    #[prost(uint32, optional, tag = "15")]
    pub logouts: Option<u32>,
    /// Whether a handler makes the call as the session. It then skips the session's queue, and may name an
    /// internal route.
    #[prost(bool, tag = "16")]
    pub is_from_handler: bool,
    /// The room of that handler, if it runs in one.
    #[prost(message, optional, boxed, tag = "17")]
    pub calling_room: Option<Box<CallingRoom>>,
    /// Whether the gate ends the session if this call fails because it logs another user in.
    #[prost(bool, tag = "18")]
    pub yields_to_next_user: bool,
    /// Set if the client has announced that the call belongs to one of its stays.
    #[prost(message, optional, boxed, tag = "19")]
    pub stay: Option<Box<Stay>>,
    /// Set if the session's user may have decided the receiver, and an earlier call may change that user:
    /// whether it was a guest. After a login or logout, the receiver responds with an [`Address`] of 0.
    #[prost(bool, optional, tag = "20")]
    pub is_for_guest: Option<bool>,
    /// Whether the session has no room of the call's service, so that it needn't leave one to enter.
    #[prost(bool, tag = "21")]
    pub is_unseated: bool,
}

/// What a client has said about the stay that a [`Call`] belongs to.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Stay {
    /// The client's number for the stay.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The ticket of the room that the client returns to.
    #[prost(string, optional, tag = "2")]
    pub ticket: Option<String>,
    /// Whether the call may enter another room with the same key.
    #[prost(bool, tag = "3")]
    pub opens: bool,
}

impl Call {
    /// Whether the call is the sending node's own, and so has no session.
    #[must_use]
    pub const fn is_from_server(&self) -> bool {
        self.session == 0
    }
}

/// Asks a gate to call a route as one of its sessions, for a handler on the sender.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SessionCall {
    /// The request ID, echoed in the response.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The session's ID.
    #[prost(fixed64, tag = "2")]
    pub session: u64,
    /// The route, `Service.method`.
    #[prost(string, tag = "3")]
    pub route: String,
    /// The payload.
    #[prost(bytes = "bytes", tag = "4")]
    pub body: Bytes,
    /// The session's user as the handler saw it. The gate rejects the call if another has logged in.
    #[prost(string, optional, tag = "5")]
    pub uid: Option<String>,
    /// How many links the request has crossed while following a session that moves.
    #[prost(uint32, tag = "6")]
    pub hops: u32,
    /// The trace context as a W3C `traceparent`; empty if there is none.
    #[prost(string, tag = "7")]
    pub trace: String,
    /// The handler's room, if it runs in one.
    #[prost(message, optional, tag = "8")]
    pub calling_room: Option<CallingRoom>,
    /// Whether the client called the handler. The call then waits while the session is being seated.
    #[prost(bool, tag = "9")]
    pub serves_client: bool,
}

/// A room that is waiting for a call, and so can't handle it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CallingRoom {
    /// The service's name.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The room's key.
    #[prost(string, tag = "2")]
    pub key: String,
}

/// Signals that a session is waiting for the response to a [patient](Call::is_patient) call.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Hurry {
    /// Responses to this call and all preceding ones are no longer delayed.
    #[prost(uint64, tag = "1")]
    pub call: u64,
}

/// Description of a session.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Client {
    /// The client's remote address; empty if there is none.
    #[prost(string, tag = "1")]
    pub remote_addr: String,
    /// Whether the client uses WebSocket.
    #[prost(bool, tag = "2")]
    pub is_websocket: bool,
    /// ID of the user, once the session is bound to one.
    #[prost(string, optional, tag = "3")]
    pub uid: Option<String>,
    /// The session's shared [`Attributes`], encoded.
    #[prost(bytes = "bytes", tag = "4")]
    pub attributes: Bytes,
    /// The login's fencing token; empty if not logged in.
    #[prost(bytes = "bytes", tag = "5")]
    pub login_token: Bytes,
    /// The login's device class.
    #[prost(string, tag = "6")]
    pub login_class: String,
    /// The login's claims as a JSON object; empty if there are none.
    #[prost(bytes = "bytes", tag = "7")]
    pub claims: Bytes,
    /// Whether the session was bound by a call rather than by the handshake.
    #[prost(bool, tag = "8")]
    pub is_bound_by_handler: bool,
    /// Whether the session's login counts as manual.
    #[prost(bool, tag = "9")]
    pub is_manual: bool,
    /// The login's start time on the gate's clock, in Unix microseconds; 0 if not logged in.
    #[prost(uint64, tag = "10")]
    pub login_since_us: u64,
    /// The session's logout count. A copy with a lower count has missed a logout.
    #[prost(uint32, tag = "11")]
    pub logouts: u32,
    /// Orders this state against the receiver's. Unset for a bridged gate, which keeps no such state.
    #[prost(message, optional, boxed, tag = "12")]
    pub versions: Option<Box<Versions>>,
    /// When the application last approved the login, if it has.
    #[prost(message, optional, boxed, tag = "13")]
    pub approval: Option<Box<Approval>>,
    /// What the latest validation has granted, as a JSON object; empty if that is nothing.
    #[prost(bytes = "bytes", tag = "14")]
    pub grants: Bytes,
    /// The ID that all nodes derive for a bridged gate's client, to which each gives another session ID; 0
    /// for any other client.
    #[prost(fixed64, tag = "15")]
    pub alias: u64,
}

/// When the application last approved a [`Client`]'s login.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Approval {
    /// Unix milliseconds.
    #[prost(uint64, tag = "1")]
    pub at_ms: u64,
    /// Names of the shared values that this approval didn't write.
    #[prost(string, repeated, tag = "2")]
    pub kept: Vec<String>,
    /// The time that applies to those values.
    #[prost(uint64, tag = "3")]
    pub kept_since_ms: u64,
}

/// The versions of a [`Client`]'s fields. An unset one precedes all others.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Versions {
    /// The epoch in which the sender last became the session's gate, or 0.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The version of `uid`.
    #[prost(message, optional, tag = "2")]
    pub user: Option<Version>,
    /// The version of the login's token, class and start.
    #[prost(message, optional, tag = "3")]
    pub token: Option<Version>,
    /// The version of the claims.
    #[prost(message, optional, tag = "4")]
    pub claims: Option<Version>,
    /// The client's last renewal.
    #[prost(message, optional, tag = "5")]
    pub renewal: Option<Version>,
    /// The version of `is_detached`.
    #[prost(message, optional, tag = "6")]
    pub presence: Option<Version>,
    /// The version of every name that isn't in `values`.
    #[prost(message, optional, tag = "7")]
    pub forgotten: Option<Version>,
    /// The shared values' versions. A name that the attributes lack was removed.
    #[prost(btree_map = "string, message", tag = "8")]
    pub values: BTreeMap<String, Version>,
    /// Whether the client is disconnected and may still resume.
    #[prost(bool, tag = "9")]
    pub is_detached: bool,
    /// How many users have left the session. A greater generation replaces all values and grants.
    #[prost(uint32, tag = "10")]
    pub generation: u32,
    /// The version of the grants.
    #[prost(message, optional, tag = "11")]
    pub grants: Option<Version>,
    /// How many logouts the client hasn't asked for. The greater count wins.
    #[prost(uint32, tag = "12")]
    pub imposed_logouts: u32,
}

/// The version of one write. Versions compare field by field.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Version {
    /// The latest move that the writer knew of.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// At least the writer's Unix time in microseconds, and greater than all counters that it had seen.
    #[prost(uint64, tag = "2")]
    pub counter: u64,
    /// The writer's node ID.
    #[prost(fixed64, tag = "3")]
    pub writer: u64,
}

/// The response to a call.
#[derive(Clone, PartialEq, Message)]
pub struct Answer {
    /// The call's ID.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The result or the error.
    #[prost(oneof = "Outcome", tags = "2, 3, 4")]
    pub outcome: Option<Outcome>,
}

/// The outcome of a call.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Outcome {
    /// The result.
    #[prost(message, tag = "2")]
    Reply(Reply),
    /// The error.
    #[prost(message, tag = "3")]
    Refusal(Refusal),
    /// A redirect to the node that hosts the call's room.
    #[prost(message, tag = "4")]
    Address(Address),
}

/// The result of a call.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Reply {
    /// The payload.
    #[prost(bytes = "bytes", tag = "1")]
    pub body: Bytes,
    /// Whether the payload is JSON text, which some clients need in escaped form.
    #[prost(bool, tag = "2")]
    pub is_text: bool,
}

/// A call's error, as sent to clients.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Refusal {
    /// Error code.
    #[prost(uint32, tag = "1")]
    pub code: u32,
    /// Error message.
    #[prost(string, tag = "2")]
    pub message: String,
    /// Details as JSON; empty if there are none.
    #[prost(string, tag = "3")]
    pub details: String,
    /// Whether the application's code failed the call, if the sender knows.
    #[prost(bool, optional, tag = "4")]
    pub is_from_application: Option<bool>,
}

/// A push to sessions on the receiver.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Push {
    /// IDs of the sessions.
    #[prost(fixed64, repeated, tag = "1")]
    pub sessions: Vec<u64>,
    /// The route of the push.
    #[prost(string, tag = "2")]
    pub route: String,
    /// The payload for all sessions.
    #[prost(bytes = "bytes", tag = "3")]
    pub body: Bytes,
    /// Whether the payload is JSON text.
    #[prost(bool, tag = "4")]
    pub is_text: bool,
    /// If set, the push replaces an unsent one with the same key.
    #[prost(uint64, optional, tag = "5")]
    pub coalesce_key: Option<u64>,
    /// For each session, the [generation](Versions::generation) that the push is meant for. Empty for any.
    #[prost(uint32, repeated, tag = "6")]
    pub generations: Vec<u32>,
    /// If set, the gate skips the sessions that have already received a push with this ID.
    #[prost(fixed64, optional, tag = "7")]
    pub dedup_id: Option<u64>,
    /// The [digest](crate::rooms::RoomId::digest) of the room that sent the push. The gate skips the sessions
    /// that have since entered a newer room with the same key.
    #[prost(fixed64, optional, tag = "8")]
    pub room: Option<u64>,
}

/// Asks the receiver to end one of its sessions.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Close {
    /// The session's ID.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// Whether the reason is sent to the client.
    #[prost(bool, tag = "2")]
    pub is_kick: bool,
    /// The reason.
    #[prost(string, tag = "3")]
    pub reason: String,
}

/// One of the sender's sessions has ended.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Ended {
    /// The session's ID.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// The cause, as a number whose meaning is defined by the crate `dunlin`.
    #[prost(uint32, tag = "2")]
    pub cause: u32,
    /// Details of the cause.
    #[prost(string, tag = "3")]
    pub detail: String,
}

/// A session has changed.
// Tags 2 to 9 are reserved.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Altered {
    /// The session's ID.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// The whole state with its versions, which the receiver merges.
    #[prost(message, optional, boxed, tag = "10")]
    pub client: Option<Box<Client>>,
    /// Whether the sender has abandoned a [`Bind`](super::Bind), so that the gate must log the session out.
    #[prost(bool, tag = "11")]
    pub withdraws_login: bool,
    /// What a node with a copy holds for the session from now on. The gate confirms it by sending it back.
    #[prost(enumeration = "Holding", optional, tag = "12")]
    pub holding: Option<i32>,
}

/// What a session would lose with a node, besides its seats, which the gate tracks itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Holding {
    /// At most its running calls, which then fail.
    Nothing = 0,
    /// Pushes that the node sends outside of the session's calls.
    Pushes = 1,
    /// Groups, values, timers or close callbacks, and possibly pushes.
    State = 2,
}

/// Session attributes that are shared between nodes.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Attributes {
    /// Values by name.
    #[prost(btree_map = "string, bytes", tag = "1")]
    pub values: BTreeMap<String, Bytes>,
}

/// The sender's live sessions among those known to the receiver; all others have ended. Sent when a link
/// begins, because session-end notifications may have been lost with the previous link.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Alive {
    /// The session IDs in this part of the list.
    #[prost(fixed64, repeated, tag = "1")]
    pub sessions: Vec<u64>,
    /// Whether this is the last part of the list.
    #[prost(bool, tag = "2")]
    pub is_last: bool,
}
