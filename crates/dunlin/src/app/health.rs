//! Whether a running node can serve clients, for health checks of load balancers and orchestrators.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, timeout, timeout_at};

use super::Node;

/// Upper limit for the time of [`Node::echo`].
const ECHO_TIME_MAX: Duration = Duration::from_secs(60);

/// Why a node is not ready for clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotReady {
    /// The node is stopping, or has stopped.
    #[error("the node is stopping")]
    Stopping,
    /// A shard does not answer: a handler blocks its thread, or the machine is overloaded.
    /// [`Node::ready`] returns this only if no shard answers.
    #[error("shard {shard} does not answer")]
    Deaf {
        /// Index of the shard.
        shard: usize,
    },
    /// The voter of this node has stopped without being asked to, for example because its disk failed. `Node::voter_failure` returns the cause.
    #[error("the voter of this node has stopped")]
    VoterStopped,
    /// Other nodes announce a service that this gate has not reached since its start. `Node::unreached_services` returns the names.
    #[error("a service of other nodes has not been reached yet")]
    Unreached,
    /// The node lacks links or a store that the other nodes have. `Node::unfit_reason` returns the cause.
    #[error("the node is unfit")]
    Unfit,
}

impl Node {
    /// Whether the node can serve clients: it is running, a shard answers within `time`, and as a gate it has reached each service that other
    /// nodes announce. A gate that has once reached all of them stays ready: otherwise one dead backend would take all gates from the balancer.
    /// A node of a cluster is not ready while it has a fault of its own, unless it is a gate and no gate is
    /// fit.
    ///
    /// One free shard is enough, because it accepts the connections of the blocked ones. A gate of a cluster
    /// stays ready even without one, until the registry shows that it is blocked and that another gate is not.
    /// So it also stays ready while the registry is down.
    ///
    /// # Errors
    ///
    /// [`NotReady`] with the first reason found.
    ///
    /// # Cancel safety
    ///
    /// Cancelling the future has no effect on the node.
    pub async fn ready(&self, time: Duration) -> Result<(), NotReady> {
        self.check_state()?;
        #[cfg(feature = "cluster")]
        if self.shared().cluster.get().is_some_and(|cluster| cluster.stays_ready_if_blocked()) {
            return Ok(());
        }
        let echoes: FuturesUnordered<_> =
            self.shared().inboxes.iter().map(|inbox| inbox.ask().answered()).collect();
        let has_answer = timeout(time.min(ECHO_TIME_MAX), echoes.any(std::future::ready)).await;
        if has_answer == Ok(true) { Ok(()) } else { Err(NotReady::Deaf { shard: 0 }) }
    }

    /// The part of [`ready`](Self::ready) that needs no answer from the shards.
    ///
    /// # Errors
    ///
    /// [`NotReady`] with the first reason found.
    pub fn check_state(&self) -> Result<(), NotReady> {
        self.check_running()?;
        #[cfg(feature = "cluster")]
        if let Some(cluster) = self.shared().cluster.get() {
            if !cluster.has_reached_all() {
                return Err(NotReady::Unreached);
            }
            if !cluster.is_fit_for_clients() {
                return Err(NotReady::Unfit);
            }
        }
        Ok(())
    }

    /// Waits until every shard has answered from the loop that serves clients. Any number of callers may do this at the same time.
    ///
    /// # Errors
    ///
    /// [`NotReady`], when a shard does not answer within `time`, the voter of the node has stopped without being asked to, or the node is stopping.
    ///
    /// # Cancel safety
    ///
    /// Cancelling the future has no effect on the node.
    pub async fn echo(&self, time: Duration) -> Result<(), NotReady> {
        self.check_running()?;
        let deadline = Instant::now() + time.min(ECHO_TIME_MAX);
        let echoes: Vec<_> = self.shared().inboxes.iter().map(|inbox| inbox.ask()).collect();
        for (shard, echo) in echoes.into_iter().enumerate() {
            if timeout_at(deadline, echo.answered()).await != Ok(true) {
                return Err(NotReady::Deaf { shard });
            }
        }
        Ok(())
    }

    fn check_running(&self) -> Result<(), NotReady> {
        if self.is_stopping() {
            return Err(NotReady::Stopping);
        }
        #[cfg(feature = "cluster")]
        if self.shared().cluster.get().is_some_and(|cluster| cluster.voter_failure().is_some()) {
            return Err(NotReady::VoterStopped);
        }
        Ok(())
    }
}
