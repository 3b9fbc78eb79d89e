//! Events and errors of a client connection.

use crate::compress::InflateError;
use crate::gather::GateError;
use crate::handshake::{HandshakeError, HandshakeResponse};
use crate::kick::KickReason;
use crate::message::{EncodeError, MessageError};
use crate::packet::{PacketError, PacketKind};
use crate::resume::{AckError, ReplayError, ResumeReason, Returned};

/// An event for the owner of a client connection.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum ClientEvent {
    /// The server accepted the client. Requests can be sent.
    Connected {
        /// The server's handshake.
        response: HandshakeResponse,
    },
    /// The server resumed the session. Responses to requests from previous connections arrive on this one.
    Resumed {
        /// Result of the resumption, such as the number of lost pushes.
        returned: Returned,
        /// The server's handshake.
        response: HandshakeResponse,
    },
    /// The server did not resume the client's session. [`ClientEvent::Connected`] follows, with a new
    /// session.
    SessionLost {
        /// Why the session is lost. `None` for a reason that this version does not know.
        reason: Option<ResumeReason>,
        /// IDs of the requests that will never receive a response.
        outstanding: Vec<u64>,
    },
    /// The server rejected the client. The connection has ended.
    Rejected {
        /// The response's status code.
        code: u16,
        /// The server's handshake.
        response: HandshakeResponse,
    },
    /// A response arrived.
    Response {
        /// The request's ID.
        id: u64,
        /// The payload. `Err` if the server marked it as an error.
        result: Result<Vec<u8>, ErrorBody>,
    },
    /// A request timed out. A late response is ignored.
    TimedOut {
        /// The request's ID.
        id: u64,
    },
    /// The server sent a push.
    Push {
        /// Route name.
        route: String,
        /// Payload of the push.
        payload: Vec<u8>,
    },
    /// The server kicked the client. The connection has ended.
    Kicked {
        /// The server's reason.
        reason: KickReason,
    },
    /// The server is shutting down, and the client should reconnect, to another server if it knows one. The
    /// connection has ended, unless the caller keeps it open for pending responses
    /// ([`keep_when_sent_away`](crate::ClientProtocol::keep_when_sent_away)).
    SentAway {
        /// Upper bound of the random delay before the client reconnects, in milliseconds.
        within_ms: u64,
    },
    /// The server did not respond to the handshake in time. The connection has ended.
    HandshakeTimedOut,
    /// The server was silent for more than two heartbeat intervals. The connection has ended.
    Dead {
        /// Time since the last data, in milliseconds.
        silent_ms: u64,
    },
}

/// The payload of an error response. A dunlin server sends `{"code":404,"message":"..."}`, and pitaya sends
/// `{"code":"PIT-404","msg":"..."}`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ErrorBody {
    /// The payload, already decompressed.
    pub payload: Vec<u8>,
}

/// A protocol violation by the server. The connection has ended and must be closed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// Invalid packet.
    #[error("invalid packet from the server")]
    Packet {
        /// The packet decoder's error.
        #[source]
        source: PacketError,
    },
    /// Invalid handshake.
    #[error("invalid handshake from the server")]
    Handshake {
        /// The handshake parser's error.
        #[source]
        source: HandshakeError,
    },
    /// A packet that is not allowed in this phase, or that only clients send.
    #[error("unexpected {kind:?} packet from the server")]
    UnexpectedPacket {
        /// Kind of the packet.
        kind: PacketKind,
    },
    /// Invalid message in a data packet.
    #[error("invalid message from the server")]
    Message {
        /// The message decoder's error.
        #[source]
        source: MessageError,
    },
    /// A request or notification, which only clients send.
    #[error("request or notification from the server")]
    UnexpectedMessage,
    /// Invalid compressed payload.
    #[error("invalid compressed payload from the server")]
    Inflate {
        /// The decompression error.
        #[source]
        source: InflateError,
    },
    /// An invalid acknowledgment.
    #[error("server's acknowledgement is invalid")]
    Ack {
        /// The acknowledgment decoder's error.
        #[source]
        source: AckError,
    },
    /// The server resumed the session at an invalid count.
    #[error("server resumed the session at an invalid count")]
    Resume {
        /// The replay buffer's error.
        #[source]
        source: ReplayError,
    },
    /// A push with a route code that is not in the server's dictionary.
    #[error("route code {code} is not in the server's dictionary")]
    UnknownRouteCode {
        /// The route code.
        code: u16,
    },
    /// An invalid gate ID packet.
    #[error("invalid gate ID from the server")]
    Gate {
        /// The decoder's error.
        #[source]
        source: GateError,
    },
}

/// Why a message cannot be sent. The connection is unaffected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// The server has not accepted the client yet, or the connection has ended.
    #[error("not connected")]
    NotConnected,
    /// Too many requests are in flight.
    #[error("{in_flight_max} requests are in flight")]
    TooManyInFlight {
        /// The limit, see [`ClientConfig::in_flight_max`](crate::ClientConfig::in_flight_max).
        in_flight_max: usize,
    },
    /// Too many bytes are queued for sending.
    #[error("send queue is full: {unsent_len} bytes")]
    QueueFull {
        /// Length of the queue in bytes.
        unsent_len: usize,
    },
    /// The message or its route is too long.
    #[error("failed to encode the message")]
    Encode {
        /// The encoder's error.
        #[source]
        source: EncodeError,
    },
    /// The handshake is too long for a packet.
    #[error("failed to encode the handshake")]
    Handshake {
        /// The encoder's error.
        #[source]
        source: PacketError,
    },
}
