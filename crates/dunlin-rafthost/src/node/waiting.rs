//! A member's pending requests, keyed by ID.

use std::collections::HashMap;

use tokio::sync::oneshot;

use crate::driver::{ChangeError, RequestId};
use crate::roster::MemberError;

/// Why a request to a member failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    /// No leader was known at the deadline. A command may still be committed by a later one.
    #[error("the group has no leader")]
    NoLeader,
    /// The deadline passed, so a command's outcome is unknown.
    #[error("the request timed out")]
    TimedOut,
    /// The deadline passed before a leader could be asked. The command had no effect.
    #[error("no leader accepted the command in time")]
    Unproposed,
    /// Too many requests are pending on this member. The request had no effect.
    #[error("member overloaded: too many pending requests")]
    Overloaded,
    /// The roster rejected the membership change.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// The membership change is not safe.
    #[error(transparent)]
    Change(#[from] ChangeError),
    /// This member has stopped.
    #[error("this member has stopped")]
    Stopped,
}

/// Outcome of a request.
#[derive(Debug)]
pub(crate) enum Done<O> {
    /// The command was applied.
    Command(O),
    /// The membership change was applied.
    Change,
    /// A linearizable read can now be served from the state machine.
    Readable,
    /// The request has failed.
    Rejected(NodeError),
}

/// The pending requests. A caller removes its request when it stops waiting.
#[derive(Debug)]
pub(crate) struct Waiting<O> {
    requests: HashMap<RequestId, oneshot::Sender<Done<O>>>,
    /// Requests that were removed, for the driver to drop.
    forgotten: Vec<RequestId>,
}

impl<O> Default for Waiting<O> {
    fn default() -> Self {
        Self { requests: HashMap::new(), forgotten: Vec::new() }
    }
}

impl<O> Waiting<O> {
    pub(crate) fn insert(&mut self, request: RequestId) -> oneshot::Receiver<Done<O>> {
        let (sender, receiver) = oneshot::channel();
        self.requests.insert(request, sender);
        receiver
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub(crate) fn ids(&self) -> Vec<RequestId> {
        self.requests.keys().copied().collect()
    }

    /// Removes a request whose caller has stopped waiting, whether or not it completed.
    pub(crate) fn forget(&mut self, request: RequestId) {
        self.requests.remove(&request);
        self.forgotten.push(request);
    }

    /// Takes the requests that were removed since the last call.
    pub(crate) fn take_forgotten(&mut self) -> Vec<RequestId> {
        std::mem::take(&mut self.forgotten)
    }

    /// Removes a request, and returns where its outcome goes, unless its caller has stopped waiting.
    pub(crate) fn take(&mut self, request: RequestId) -> Option<oneshot::Sender<Done<O>>> {
        self.requests.remove(&request)
    }

    /// Completes a request. Returns whether its caller was still waiting.
    pub(crate) fn complete(&mut self, request: RequestId, done: Done<O>) -> bool {
        // The caller may stop waiting at the same moment.
        self.take(request).is_some_and(|sender| sender.send(done).is_ok())
    }

    /// Fails all pending requests with [`NodeError::Stopped`].
    pub(crate) fn stop(&mut self) {
        for (_, sender) in self.requests.drain() {
            sender.send(Done::Rejected(NodeError::Stopped)).ok();
        }
    }
}
