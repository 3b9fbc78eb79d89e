//! The readiness checks that depend only on a node's state. The admin port and the client port both report
//! them.

use std::sync::atomic::Ordering;

use super::AppContext;

/// Why a node is not ready for clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotReady {
    /// The node is shutting down or has stopped.
    #[error("the node is stopping")]
    Stopping,
    /// A shard isn't responding, because a handler blocks its thread or the machine is overloaded.
    /// [`Node::ready`](crate::Node::ready) returns this only if no shard responds.
    #[error("shard {shard} is blocked or overloaded")]
    Deaf {
        /// The shard's index.
        shard: usize,
    },
    /// This node's voter stopped unexpectedly, as after a disk failure. `Node::voter_failure` returns the
    /// cause.
    #[error("this node's voter has stopped")]
    VoterStopped,
    /// This gate hasn't yet reached a service that other nodes announce. `Node::unreached_services` lists
    /// them.
    #[error("a service on another node has not been reached yet")]
    Unreached,
    /// The node is unhealthy: it lacks links or a store that other nodes have. `Node::unfit_reason` says why.
    #[error("the node is unfit")]
    Unfit,
    /// The application has [deferred readiness](crate::App::defer_readiness) and is still starting.
    #[error("the node is still starting")]
    Starting,
}

impl AppContext {
    /// Checks everything but the shards.
    pub(crate) fn check_state(&self) -> Result<(), NotReady> {
        self.check_running()?;
        if self.is_readiness_deferred.load(Ordering::Acquire) {
            return Err(NotReady::Starting);
        }
        self.cluster.get().map_or(Ok(()), |cluster| cluster.check_ready())
    }

    pub(crate) fn rejects_clients(&self) -> bool {
        self.rejects_clients.load(Ordering::Acquire)
    }

    pub(crate) fn check_running(&self) -> Result<(), NotReady> {
        if *self.is_stop_asked.borrow() {
            return Err(NotReady::Stopping);
        }
        if self.cluster.get().is_some_and(|cluster| cluster.voter_failure().is_some()) {
            return Err(NotReady::VoterStopped);
        }
        Ok(())
    }
}
