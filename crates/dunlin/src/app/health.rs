//! Whether a running node can serve clients, for health checks of load balancers and orchestrators.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, timeout, timeout_at};

use super::Node;
use crate::context::NotReady;

/// Upper limit for the time of [`Node::echo`].
const ECHO_TIME_MAX: Duration = Duration::from_secs(60);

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

    /// Ends the wait of [`App::defer_readiness`](crate::App::defer_readiness). The other checks still apply.
    pub fn mark_ready(&self) {
        self.shared().is_readiness_deferred.store(false, Ordering::Release);
    }

    /// The part of [`ready`](Self::ready) that needs no answer from the shards.
    ///
    /// # Errors
    ///
    /// [`NotReady`] with the first reason found.
    pub fn check_state(&self) -> Result<(), NotReady> {
        self.shared().check_state()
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
        self.shared().check_running()?;
        let deadline = Instant::now() + time.min(ECHO_TIME_MAX);
        let echoes: Vec<_> = self.shared().inboxes.iter().map(|inbox| inbox.ask()).collect();
        for (shard, echo) in echoes.into_iter().enumerate() {
            if timeout_at(deadline, echo.answered()).await != Ok(true) {
                return Err(NotReady::Deaf { shard });
            }
        }
        Ok(())
    }
}
