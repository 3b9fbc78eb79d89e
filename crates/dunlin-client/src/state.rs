//! Client state: connected, reconnecting, or closed with a reason.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::error::{ConnectError, ProtocolFault, close_suffix};
use crate::rejection::is_temporary;

/// A client's connection state.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum State {
    /// Opening its first connection.
    Connecting,
    /// Connected, and the handshake is complete.
    Connected {
        /// Starts at 1 and increments with each reconnect that starts a new session, after which the client
        /// must rejoin its rooms.
        connection: u64,
    },
    /// The connection was lost and the client is trying to reconnect.
    Reconnecting {
        /// Why the connection ended.
        reason: CloseReason,
        /// The number of the next attempt since the disconnect, starting at 1.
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
    /// The server kicked the client, for example because the user has logged in on another device: see
    /// [`Client::kick_code`](crate::Client::kick_code).
    #[error("kicked by the server: {reason}")]
    Kicked {
        /// The server's message; may be empty.
        reason: String,
    },
    /// The server closed the connection.
    #[error("closed by the server{}", close_suffix(*code, reason))]
    ByServer {
        /// WebSocket close code. `None` if the server sent none, and always over TCP.
        code: Option<u16>,
        /// The server's message; may be empty.
        reason: String,
    },
    /// The server is shutting down and asked the client to reconnect, to another server if possible.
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
    /// The server was silent for more than two heartbeat intervals, or didn't respond to a
    /// [check](crate::Client::check).
    #[error("no data from the server for {silent:?}")]
    Silent {
        /// Time since the last data from the server.
        silent: Duration,
    },
    /// The server rejected a reconnect.
    #[error("server rejected the reconnect with code {code}")]
    Refused {
        /// The handshake code, or the upgrade's HTTP status.
        code: u16,
        /// The server's message.
        message: Option<String>,
    },
    /// The server violated the protocol.
    #[error("protocol violation by the server")]
    Protocol(#[source] Arc<ProtocolFault>),
    /// The client ran out of reconnect attempts.
    #[error("failed to reconnect after {attempts} attempts")]
    GaveUp {
        /// Number of attempts.
        attempts: u32,
        /// The last attempt's error.
        #[source]
        source: Arc<ConnectError>,
    },
    /// The runtime that ran the client was shut down.
    #[error("client's runtime was shut down")]
    RuntimeGone,
    /// A renewal presented [another user's login](crate#a-change-of-user), so the client ended its session.
    #[error("session belongs to the previous user")]
    UserChanged,
}

impl CloseReason {
    /// Whether a client reconnects after this. It does unless it was closed by the application, kicked or
    /// permanently rejected. A client that fetches fresh credentials also reconnects after an `expired` kick.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        match self {
            Self::Lost(_)
            | Self::Silent { .. }
            | Self::SentAway { .. }
            | Self::ByServer { .. }
            | Self::Protocol(_)
            | Self::UserChanged => true,
            Self::Refused { code, .. } => is_temporary(*code),
            Self::Kicked { .. } | Self::ByUs | Self::GaveUp { .. } | Self::RuntimeGone => false,
        }
    }

    /// The reason for closing a client that failed to reconnect.
    pub(crate) fn from_connect(error: ConnectError, attempts: u32) -> Self {
        use dunlin_wire::ws::ResponseError;
        match error {
            ConnectError::Refused { code, message } => Self::Refused { code, message },
            ConnectError::Upgrade(ResponseError::Rejected { status, reason }) => {
                Self::Refused { code: status, message: Some(reason) }
            }
            error => Self::GaveUp { attempts, source: Arc::new(error) },
        }
    }
}

/// Observes the [`State`] of a client.
///
/// # Examples
///
/// ```
/// # async fn run(client: dunlin_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use dunlin_client::State;
///
/// let mut states = client.watch_state();
/// while let Some(state) = states.changed().await {
///     if let State::Reconnecting { reason, delay, .. } = state {
///         println!("{reason}; retrying in {delay:?}");
///     }
/// }
/// # Ok(())
/// # }
/// ```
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

    /// Waits for the next change and returns the new state. Rapid changes may be coalesced into the latest
    /// one. Returns `None` once [`State::Closed`] has been returned.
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
