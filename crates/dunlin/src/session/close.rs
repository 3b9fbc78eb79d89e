//! [`CloseReason`]: why a session ended, and the matching WebSocket close code.

use std::fmt;

/// Why a session ended, for close callbacks, hooks and logs.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum CloseReason {
    /// The client closed its connection, or the connection was lost.
    ByClient,
    /// A handler or another part of the server kicked the client.
    Kicked {
        /// The reason that was sent to the client.
        reason: String,
    },
    /// A handler closed the session without giving the client a reason.
    ByServer,
    /// The client read too slowly: its send queue was full, or its socket accepted nothing for too long.
    TooSlow,
    /// Nothing was received from the client for two and a half heartbeat intervals.
    Silent,
    /// The client exceeded its message rate limit for ten consecutive seconds.
    Flooding,
    /// The client's handshake was rejected.
    Refused {
        /// The code that was sent to the client.
        code: u16,
    },
    /// The client did not complete its handshake in time.
    HandshakeTimeout,
    /// The client violated the protocol.
    Protocol {
        /// The violation, as text for logs.
        fault: String,
    },
    /// The server is shutting down.
    Shutdown,
    /// The client's gate left the cluster, or its link to this node was down for longer than
    /// `Timing::comeback`.
    GateLost,
    /// This node is shutting down, so its copy of the session ends. The session continues on its own gate.
    BackendStopped,
    /// The user has logged in with another session ([`App::logins`](crate::App::logins)).
    Replaced,
    /// The login has expired ([`Session::expires_at`](crate::Session::expires_at)).
    Expired,
    /// A nano, pomelo or pitaya client has lost a seat or its groups, and must reconnect
    /// ([`App::on_client_loss`](crate::App::on_client_loss)).
    Stranded,
    /// The client must log in with a new session: it is no longer the session's user, or it can't pass a
    /// [recheck](crate::Users::recheck) within its session.
    Relogin,
}

impl CloseReason {
    /// The WebSocket close code for the client (RFC 6455 section 7.4.1).
    pub(crate) fn websocket_code(&self) -> u16 {
        match self {
            Self::ByClient | Self::ByServer => 1000,
            Self::Shutdown | Self::GateLost | Self::BackendStopped | Self::Stranded | Self::Relogin => 1001,
            Self::Protocol { .. } => 1002,
            Self::Kicked { .. }
            | Self::TooSlow
            | Self::Silent
            | Self::Flooding
            | Self::Refused { .. }
            | Self::HandshakeTimeout
            | Self::Replaced
            | Self::Expired => 1008,
        }
    }
}

impl fmt::Display for CloseReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ByClient => f.write_str("closed by the client"),
            Self::Kicked { reason } => write!(f, "kicked: {reason}"),
            Self::ByServer => f.write_str("closed by the server"),
            Self::TooSlow => f.write_str("the client reads too slowly"),
            Self::Silent => f.write_str("nothing received for two and a half heartbeat intervals"),
            Self::Flooding => f.write_str("the client sends too many messages"),
            Self::Refused { code } => write!(f, "refused at the handshake with code {code}"),
            Self::HandshakeTimeout => f.write_str("no handshake in time"),
            Self::Protocol { fault } => write!(f, "protocol violation: {fault}"),
            Self::Shutdown => f.write_str("the server is stopping"),
            Self::GateLost => f.write_str("the gate of the client has left the cluster"),
            Self::BackendStopped => {
                f.write_str("this node is stopping, and the session continues on its gate")
            }
            Self::Replaced => f.write_str("logged in elsewhere"),
            Self::Expired => f.write_str("the login has expired"),
            Self::Relogin => f.write_str("the client must log in again"),
            Self::Stranded => f.write_str("the session has lost a seat or its groups"),
        }
    }
}
