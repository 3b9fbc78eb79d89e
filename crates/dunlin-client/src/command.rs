//! Commands that client handles send to the connection task.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::error::{NotifyError, RequestError};
use crate::stay::Place;
use crate::users::UserEpoch;

/// A message to send, or a flush of previous messages.
#[derive(Debug)]
pub(crate) enum Command {
    Request(Request),
    Notify {
        route: String,
        payload: Bytes,
        user: UserEpoch,
    },
    /// Replied to when all earlier messages are written to the connection.
    Flush {
        reply: FlushReply,
        user: UserEpoch,
    },
}

impl Command {
    /// The epoch in which the call began.
    pub(crate) const fn user(&self) -> UserEpoch {
        match self {
            Self::Request(Request { user, .. }) | Self::Notify { user, .. } | Self::Flush { user, .. } => {
                *user
            }
        }
    }

    /// Fails the command without sending it. The caller may have canceled the call.
    pub(crate) fn reject(self, error: RequestError) {
        match self {
            Self::Request(Request { reply, .. }) => drop(reply.send(Err(error))),
            Self::Flush { reply, .. } => drop(reply.send(Err(NotifyError::NotConnected))),
            Self::Notify { route, .. } => tracing::debug!(%route, %error, "failed to send a notification"),
        }
    }
}

/// An outgoing request. Its result goes to `reply`, which is closed if the caller canceled.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) route: String,
    pub(crate) payload: Bytes,
    pub(crate) timeout: Duration,
    pub(crate) deadline: Instant,
    pub(crate) reply: Reply,
    /// Set for a `stay`'s join call.
    pub(crate) place: Option<Arc<Place>>,
    pub(crate) user: UserEpoch,
}

/// Receives a request's result.
pub(crate) type Reply = oneshot::Sender<Result<Bytes, RequestError>>;

/// Receives the outcome of a flush.
pub(crate) type FlushReply = oneshot::Sender<Result<(), NotifyError>>;

/// A liveness check. `reply` receives `true` if the server responds before `deadline`; otherwise the
/// connection is replaced.
#[derive(Debug)]
pub(crate) struct Check {
    pub(crate) deadline: Instant,
    pub(crate) reply: oneshot::Sender<bool>,
}

/// The receiving ends of a client's queues.
#[derive(Debug)]
pub(crate) struct CommandQueues {
    pub(crate) commands: mpsc::Receiver<Command>,
    /// Separate from commands, because checks usually happen when the server isn't reading.
    pub(crate) checks: mpsc::Receiver<Check>,
}
