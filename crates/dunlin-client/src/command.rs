//! Commands from the handles of a client to the task that owns its connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::error::{NotifyError, RequestError};
use crate::stay::Place;

/// A message to send, or a question about those sent before.
#[derive(Debug)]
pub(crate) enum Command {
    Request(Request),
    Notify {
        route: String,
        payload: Bytes,
    },
    /// Replied to when all earlier messages are written to the connection.
    Flush {
        reply: FlushReply,
    },
}

/// A request on its way to the server. Its outcome goes to `reply`, which is closed if the caller cancelled the request.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) route: String,
    pub(crate) payload: Bytes,
    pub(crate) timeout: Duration,
    pub(crate) deadline: Instant,
    pub(crate) reply: Reply,
    /// Set for the call of a `stay`.
    pub(crate) place: Option<Arc<Place>>,
}

/// Receives the one outcome of a request.
pub(crate) type Reply = oneshot::Sender<Result<Bytes, RequestError>>;

/// Receives the outcome of a flush.
pub(crate) type FlushReply = oneshot::Sender<Result<(), NotifyError>>;

/// A check of whether the connection still works. `reply` gets `true` if the server answers before `deadline`; otherwise the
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
    /// Separate from the commands, because a connection is mostly checked while the server reads nothing.
    pub(crate) checks: mpsc::Receiver<Check>,
}
