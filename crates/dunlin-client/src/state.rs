//! State of a client: connected, reconnecting, or closed and why.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::error::{ConnectError, ProtocolFault, close_suffix};
use crate::refusal::is_temporary;

/// State of a client.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum State {
    /// Opening its first connection.
    Connecting,
    /// Connected, and the handshake is complete.
    Connected {
        /// 1 for the first connection, and one more after each reconnect that began a new session. Then the client has to join
        /// its rooms again.
        connection: u64,
    },
    /// The connection was lost, and the client tries to reconnect.
    Reconnecting {
        /// Why the connection ended.
        reason: CloseReason,
        /// Number of the next attempt since the loss of the connection, from 1.
        attempt: u32,
        /// Delay before that attempt.
        delay: Duration,
    },
    /// Closed permanently.
    Closed {
        /// Why the client closed.
        reason: CloseReason,
    },
}

/// Why a connection ended.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum CloseReason {
    /// The server kicked the client, for example because the user has logged in on another device: see [`Client::kick_code`](crate::Client::kick_code).
    #[error("kicked by the server: {reason}")]
    Kicked {
        /// Text from the server; may be empty.
        reason: String,
    },
    /// The server closed the connection.
    #[error("closed by the server{}", close_suffix(*code, reason))]
    ByServer {
        /// WebSocket close code. `None` if the server sent none, and always over TCP.
        code: Option<u16>,
        /// Text from the server; may be empty.
        reason: String,
    },
    /// The server shuts down and asked the client to connect again, to another server if there is one.
    #[error("server is shutting down and asked the client to reconnect within {within:?}")]
    SentAway {
        /// Upper bound of the random delay before the client reconnects.
        within: Duration,
    },
    /// The program closed the client, or dropped its last handle.
    #[error("closed by the client")]
    ByUs,
    /// The network failed.
    #[error("connection lost")]
    Lost(#[source] Arc<io::Error>),
    /// Nothing came from the server for more than two heartbeat intervals, or no answer to a [check](crate::Client::check).
    #[error("no data from the server for {silent:?}")]
    Silent {
        /// Time since the last data from the server.
        silent: Duration,
    },
    /// The server refused a reconnect.
    #[error("server rejected the reconnect with code {code}")]
    Refused {
        /// Code of the handshake, or HTTP status of the upgrade.
        code: u16,
        /// Text from the server.
        message: Option<String>,
    },
    /// The server violated the protocol.
    #[error("protocol violation by the server")]
    Protocol(#[source] Arc<ProtocolFault>),
    /// The maximum number of attempts to reconnect has failed.
    #[error("failed to reconnect after {attempts} attempts")]
    GaveUp {
        /// Number of attempts.
        attempts: u32,
        /// Error of the last attempt.
        #[source]
        source: Arc<ConnectError>,
    },
    /// The runtime that ran the client was shut down.
    #[error("client's runtime was shut down")]
    RuntimeGone,
}

impl CloseReason {
    /// Whether a client reconnects after this. It does, unless the program closed it, or the server kicked it or refused it
    /// permanently. A client that obtains fresh credentials also reconnects after the kick `expired`.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        match self {
            Self::Lost(_)
            | Self::Silent { .. }
            | Self::SentAway { .. }
            | Self::ByServer { .. }
            | Self::Protocol(_) => true,
            Self::Refused { code, .. } => is_temporary(*code),
            Self::Kicked { .. } | Self::ByUs | Self::GaveUp { .. } | Self::RuntimeGone => false,
        }
    }

    /// The reason for closing a client that failed to reconnect.
    pub(crate) fn from_connect(error: ConnectError, attempts: u32) -> Self {
        use dunlin_wire::ws::ResponseError;
        match error {
            ConnectError::Refused { code, message } => Self::Refused { code, message },
            ConnectError::Upgrade(ResponseError::Refused { status, reason }) => {
                Self::Refused { code: status, message: Some(reason) }
            }
            error => Self::GaveUp { attempts, source: Arc::new(error) },
        }
    }
}

/// Observes the [`State`] of a client.
#[derive(Debug, Clone)]
pub struct StateWatch {
    receiver: watch::Receiver<State>,
    is_finished: bool,
}

impl StateWatch {
    pub(crate) fn new(mut receiver: watch::Receiver<State>) -> Self {
        let is_finished = matches!(*receiver.borrow_and_update(), State::Closed { .. });
        Self { receiver, is_finished }
    }

    /// The current state.
    #[must_use]
    pub fn current(&self) -> State {
        self.receiver.borrow().clone()
    }

    /// Waits for the next change and returns the new state. States that follow each other quickly may be skipped, except the
    /// last. `None` after [`State::Closed`] was returned.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: no change is lost.
    pub async fn changed(&mut self) -> Option<State> {
        if self.is_finished {
            return None;
        }
        self.receiver.changed().await.ok()?;
        let state = self.receiver.borrow_and_update().clone();
        self.is_finished = matches!(state, State::Closed { .. });
        Some(state)
    }
}
