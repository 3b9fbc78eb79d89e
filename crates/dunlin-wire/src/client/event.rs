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
    /// The server resumed the client's session on this connection, on which requests of earlier connections are answered too.
    Resumed {
        /// Result of the resumption, such as the number of lost pushes.
        returned: Returned,
        /// The server's handshake.
        response: HandshakeResponse,
    },
    /// The server did not resume the client's session. [`ClientEvent::Connected`] follows, with a new session.
    SessionLost {
        /// Why the session is lost. `None` for a reason that this version does not know.
        reason: Option<ResumeReason>,
        /// IDs of the requests that will have no answer.
        unanswered: Vec<u64>,
    },
    /// The server refused the client. The connection has ended.
    Refused {
        /// Code of the refusal, as in the response.
        code: u16,
        /// The server's handshake.
        response: HandshakeResponse,
    },
    /// A request was answered.
    Response {
        /// ID of the request.
        id: u64,
        /// The payload. `Err` if the server marked it as an error.
        result: Result<Vec<u8>, ErrorBody>,
    },
    /// A request timed out. A later answer is ignored.
    TimedOut {
        /// ID of the request.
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
        /// Text from the server.
        reason: KickReason,
    },
    /// The server shuts down, and the client should connect again, to another server if it knows one. The connection has ended,
    /// unless the owner keeps it for pending answers ([`keep_when_sent_away`](crate::ClientProtocol::keep_when_sent_away)).
    SentAway {
        /// Upper bound of the random delay before the client reconnects, in milliseconds.
        within_ms: u64,
    },
    /// The server did not answer the handshake in time. The connection has ended.
    HandshakeTimedOut,
    /// No data came from the server for more than two heartbeat intervals. The connection has ended.
    Dead {
        /// Time since the last data, in milliseconds.
        silent_ms: u64,
    },
}

/// Payload of a response that is an error. A dunlin server sends `{"code":404,"message":"..."}`, pitaya
/// `{"code":"PIT-404","msg":"..."}`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ErrorBody {
    /// The payload, already decompressed.
    pub payload: Vec<u8>,
}

/// A violation of the protocol by the server. The connection has ended and must be closed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// Invalid packet.
    #[error("invalid packet from the server")]
    Packet {
        /// Error of the packet decoder.
        #[source]
        source: PacketError,
    },
    /// Invalid handshake.
    #[error("invalid handshake from the server")]
    Handshake {
        /// Error of the handshake parser.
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
        /// Error of the message decoder.
        #[source]
        source: MessageError,
    },
    /// A request or notification, which only clients send.
    #[error("request or notification from the server")]
    UnexpectedMessage,
    /// Invalid compressed payload.
    #[error("invalid compressed payload from the server")]
    Inflate {
        /// Error of the decompression.
        #[source]
        source: InflateError,
    },
    /// An invalid acknowledgement.
    #[error("server's acknowledgement is invalid")]
    Ack {
        /// Error of the acknowledgement decoder.
        #[source]
        source: AckError,
    },
    /// The server resumed the session at an invalid count.
    #[error("server resumed the session at an invalid count")]
    Resume {
        /// Error of the replay buffer.
        #[source]
        source: ReplayError,
    },
    /// A push with a route code that is not in the server's dictionary.
    #[error("route code {code} is not in the server's dictionary")]
    UnknownRouteCode {
        /// The route code.
        code: u16,
    },
    /// An invalid packet with the gate's ID.
    #[error("invalid gate ID from the server")]
    Gate {
        /// Error of its decoder.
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
    /// Too many requests are unanswered.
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
        /// Error of the encoder.
        #[source]
        source: EncodeError,
    },
    /// The handshake is too long for a packet.
    #[error("failed to encode the handshake")]
    Handshake {
        /// Error of the encoder.
        #[source]
        source: PacketError,
    },
}
