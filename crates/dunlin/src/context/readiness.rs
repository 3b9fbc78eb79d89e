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
    /// A standalone node lacks the process that runs its rooms' code, such as Node. In a cluster, this makes
    /// the node [unfit](Self::Unfit) instead.
    #[error("the rooms' process is not running")]
    RoomProcess,
}

impl AppContext {
    /// Checks everything but the shards.
    pub(crate) fn check_state(&self) -> Result<(), NotReady> {
        self.check_running()?;
        if self.is_readiness_deferred.load(Ordering::Acquire) {
            return Err(NotReady::Starting);
        }

        match self.cluster.get() {
            Some(cluster) => cluster.check_ready(),
            None => self.check_room_process(),
        }
    }

    fn check_room_process(&self) -> Result<(), NotReady> {
        let Some(router) = self.own_routes.get() else { return Ok(()) };
        let failing = router.parts().rooms.services(|service| service.external_fault().is_some());
        if failing.is_empty() { Ok(()) } else { Err(NotReady::RoomProcess) }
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
