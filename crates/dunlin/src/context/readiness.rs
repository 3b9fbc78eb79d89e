//! Whether a node should get clients, as far as its state shows. Both the admin port and the clients' port
//! report it.

use std::sync::atomic::Ordering;

use super::AppContext;

/// Why a node is not ready for clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotReady {
    /// The node is stopping, or has stopped.
    #[error("the node is stopping")]
    Stopping,
    /// A shard does not answer: a handler blocks its thread, or the machine is overloaded.
    /// [`Node::ready`](crate::Node::ready) returns this only if no shard answers.
    #[error("shard {shard} does not answer")]
    Deaf {
        /// Index of the shard.
        shard: usize,
    },
    /// The voter of this node has stopped without being asked to, for example because its disk failed.
    /// `Node::voter_failure` returns the cause.
    #[error("the voter of this node has stopped")]
    VoterStopped,
    /// Other nodes announce a service that this gate has not reached since its start.
    /// `Node::unreached_services` returns the names.
    #[error("a service of other nodes has not been reached yet")]
    Unreached,
    /// The node lacks links or a store that the other nodes have. `Node::unfit_reason` returns the cause.
    #[error("the node is unfit")]
    Unfit,
    /// The program has [deferred the node's readiness](crate::App::defer_readiness), and is still starting.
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
        #[cfg(feature = "cluster")]
        if let Some(cluster) = self.cluster.get() {
            if !cluster.has_reached_all() {
                return Err(NotReady::Unreached);
            }
            if !cluster.is_fit_for_clients() {
                return Err(NotReady::Unfit);
            }
        }
        Ok(())
    }

    pub(crate) fn check_running(&self) -> Result<(), NotReady> {
        if *self.is_stop_asked.borrow() {
            return Err(NotReady::Stopping);
        }
        #[cfg(feature = "cluster")]
        if self.cluster.get().is_some_and(|cluster| cluster.voter_failure().is_some()) {
            return Err(NotReady::VoterStopped);
        }
        Ok(())
    }
}
