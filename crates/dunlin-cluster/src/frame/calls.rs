//! Frames about calls and sessions.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use super::Address;
use crate::error::FrameError;
use crate::limits::SHARED_ATTRIBUTES_LEN_MAX;

/// A call of a session, or of a node.
#[derive(Clone, PartialEq, Message)]
pub struct Call {
    /// ID that the answer repeats; 0 if no answer is wanted.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// ID of the session; 0 for a call of the node itself.
    #[prost(fixed64, tag = "2")]
    pub session: u64,
    /// The route, `Service.method`.
    #[prost(string, tag = "3")]
    pub route: String,
    /// The payload.
    #[prost(bytes = "bytes", tag = "4")]
    pub body: Bytes,
    /// How long the caller waits for the answer, in milliseconds.
    #[prost(uint32, tag = "5")]
    pub timeout_ms: u32,
    /// Description of the session, in its first call to this node.
    #[prost(message, optional, tag = "6")]
    pub client: Option<Client>,
    /// Whether the client ignores the answer. It is sent nevertheless when the handler is done, because the gate limits the number of unanswered
    /// calls of a session.
    #[prost(bool, tag = "7")]
    pub is_notify: bool,
    /// Trace context of the call, as a W3C `traceparent`; empty without one.
    #[prost(string, tag = "8")]
    pub trace: String,
    /// Key of the room that a call of a node is for; empty without a room.
    #[prost(bytes = "bytes", tag = "9")]
    pub room: Bytes,
    /// Whether the answer may be an [`Address`], to which the sender then sends the call.
    #[prost(bool, tag = "10")]
    pub takes_address: bool,
    /// Key that the receiver keeps, as a hash; 0 without one. If the receiver does not keep it, it answers with an [`Address`] of 0.
    #[prost(fixed64, tag = "11")]
    pub key: u64,
    /// How long the call has waited in queues of other nodes, in milliseconds.
    #[prost(uint32, tag = "12")]
    pub waited_ms: u32,
    /// Whether the client follows the synchronized state of the room that the call enters.
    #[prost(bool, tag = "13")]
    pub is_followed: bool,
    /// Whether the call and its answer may wait for other frames, until a [`Hurry`].
    #[prost(bool, tag = "14")]
    pub is_patient: bool,
    /// The session's number of logouts when the gate sent the call. Older gates omit it.
    #[prost(uint32, optional, tag = "15")]
    pub logouts: Option<u32>,
}

/// A session waits for the answer to a [patient](Call::is_patient) call.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Hurry {
    /// The answers to this call and to all earlier ones do not wait for other frames.
    #[prost(uint64, tag = "1")]
    pub call: u64,
}

/// Description of a session.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Client {
    /// Remote address of the client; empty without one.
    #[prost(string, tag = "1")]
    pub remote_addr: String,
    /// Whether the client uses WebSocket.
    #[prost(bool, tag = "2")]
    pub is_websocket: bool,
    /// ID of the user, once the session is bound to one.
    #[prost(string, optional, tag = "3")]
    pub uid: Option<String>,
    /// Shared attributes of the session: [`Attributes`], encoded.
    #[prost(bytes = "bytes", tag = "4")]
    pub attributes: Bytes,
    /// Fencing token of the session's login; empty without a login.
    #[prost(bytes = "bytes", tag = "5")]
    pub login_token: Bytes,
    /// Class of devices of the session's login.
    #[prost(string, tag = "6")]
    pub login_class: String,
    /// Claims of the session's login as a JSON object; empty without any.
    #[prost(bytes = "bytes", tag = "7")]
    pub claims: Bytes,
    /// Whether a call has bound the session, and not a handshake.
    #[prost(bool, tag = "8")]
    pub is_bound_by_handler: bool,
    /// Whether a login of the session counts as a manual one.
    #[prost(bool, tag = "9")]
    pub is_manual: bool,
    /// Begin of the session's login on its gate's clock, in Unix microseconds; 0 without a login.
    #[prost(uint64, tag = "10")]
    pub login_since_us: u64,
    /// How often a user has logged out of the session. A copy with a smaller number has missed a logout.
    #[prost(uint32, tag = "11")]
    pub logouts: u32,
    /// Orders this state against the receiver's. Unset if the sender lacks `move/3`.
    #[prost(message, optional, boxed, tag = "12")]
    pub versions: Option<Box<Versions>>,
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

/// The answer to a call.
#[derive(Clone, PartialEq, Message)]
pub struct Answer {
    /// ID of the call.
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
    /// The node that has the room of the call.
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

/// The error of a call, as clients get it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Refusal {
    /// Error code.
    #[prost(uint32, tag = "1")]
    pub code: u32,
    /// Error message.
    #[prost(string, tag = "2")]
    pub message: String,
    /// Details as JSON; empty without any.
    #[prost(string, tag = "3")]
    pub details: String,
    /// Whether the application's code failed the call, if the sender knows. Nodes up to 0.1.3 never set it.
    #[prost(bool, optional, tag = "4")]
    pub is_from_application: Option<bool>,
}

/// A push to sessions of the receiver.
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
    /// Key of a push that replaces an earlier one with the same key that was not sent yet.
    #[prost(uint64, optional, tag = "5")]
    pub coalesce_key: Option<u64>,
}

/// The receiver must end one of its sessions.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Close {
    /// ID of the session.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// Whether the client gets the reason.
    #[prost(bool, tag = "2")]
    pub is_kick: bool,
    /// The reason.
    #[prost(string, tag = "3")]
    pub reason: String,
}

/// A session of the sender has ended.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Ended {
    /// ID of the session.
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
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Altered {
    /// ID of the session.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// ID of the session's user from now on; empty for none. Unset: unchanged.
    #[prost(string, optional, tag = "2")]
    pub uid: Option<String>,
    /// Shared attributes from now on: [`Attributes`], encoded. Unset: unchanged.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub attributes: Option<Bytes>,
    /// Whether the client is disconnected and may still resume the session. Unset: unchanged.
    #[prost(bool, optional, tag = "4")]
    pub is_detached: Option<bool>,
    /// Fencing token of the session's login. Empty: unchanged.
    #[prost(bytes = "bytes", tag = "5")]
    pub login_token: Bytes,
    /// Class of devices of the session's login, with its token or its begin.
    #[prost(string, tag = "6")]
    pub login_class: String,
    /// Claims of the session's login from now on, as in [`Client::claims`]. Unset: unchanged.
    #[prost(bytes = "bytes", optional, tag = "7")]
    pub claims: Option<Bytes>,
    /// Begin of the session's login, as in [`Client::login_since_us`]. 0: unchanged.
    #[prost(uint64, tag = "8")]
    pub login_since_us: u64,
    /// Whether the client has renewed its login, so that permissions have to be checked again.
    #[prost(bool, tag = "9")]
    pub is_renewed: bool,
    /// The whole state with its versions. A node with `move/3` merges it, and ignores the other fields.
    #[prost(message, optional, boxed, tag = "10")]
    pub client: Option<Box<Client>>,
}

/// Attributes of a session that are shared between nodes.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Attributes {
    /// Values by name.
    #[prost(btree_map = "string, bytes", tag = "1")]
    pub values: BTreeMap<String, Bytes>,
}

impl Attributes {
    /// Decodes attributes within their limit.
    ///
    /// # Errors
    ///
    /// [`FrameError`] when they are longer than [`SHARED_ATTRIBUTES_LEN_MAX`], or invalid.
    pub fn read(encoded: &Bytes) -> Result<Self, FrameError> {
        if encoded.len() > SHARED_ATTRIBUTES_LEN_MAX {
            return Err(FrameError::AttributesTooLong { len: encoded.len() });
        }
        Ok(Self::decode(encoded.clone())?)
    }
}

/// Sessions of the sender that the receiver knows and that are still alive. All other sessions of the sender have ended. Sent at the beginning of a
/// link, because ends of sessions may have been lost with the link before.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Alive {
    /// IDs of some of them.
    #[prost(fixed64, repeated, tag = "1")]
    pub sessions: Vec<u64>,
    /// Whether this is the last part of the list.
    #[prost(bool, tag = "2")]
    pub is_last: bool,
}
