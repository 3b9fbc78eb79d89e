//! Health checks for load balancers and orchestrators. Read next: `context/readiness.rs`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, timeout, timeout_at};

use super::Node;
use crate::context::NotReady;

const ECHO_TIME_MAX: Duration = Duration::from_secs(60);

impl Node {
    /// Checks whether the node can serve clients. It must be running, and a shard must respond within `time`.
    /// A gate must also have reached every service that other nodes announce. That is required only once, so
    /// that a dead backend node doesn't take all gates out of the load balancer. A cluster node isn't ready
    /// while it has a fault of its own, unless it is a gate and no gate is healthy. It is never ready
    /// while it lacks both its lease and most of its links.
    ///
    /// One responsive shard is enough, because it accepts connections for the blocked ones. In a cluster, a
    /// gate stays ready even without one, until the registry shows that it is blocked and another gate isn't.
    /// So it also stays ready while the registry is down.
    ///
    /// # Errors
    ///
    /// [`NotReady`] with the first reason found.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the node.
    pub async fn ready(&self, time: Duration) -> Result<(), NotReady> {
        self.check_state()?;
        #[cfg(feature = "cluster")]
        if self.cluster_links().is_some_and(|links| links.nodes().stays_ready_if_blocked(links.node_id())) {
            return Ok(());
        }
        let echoes: FuturesUnordered<_> =
            self.shared().inboxes.iter().map(|inbox| inbox.ask().wait()).collect();
        let has_response = timeout(time.min(ECHO_TIME_MAX), echoes.any(std::future::ready)).await;
        if has_response == Ok(true) { Ok(()) } else { Err(NotReady::Deaf { shard: 0 }) }
    }

    /// Undoes [`App::defer_readiness`](crate::App::defer_readiness). The other checks still apply.
    pub fn mark_ready(&self) {
        self.shared().is_readiness_deferred.store(false, Ordering::Release);
    }

    /// Same as [`ready`](Self::ready), but doesn't check the shards.
    ///
    /// # Errors
    ///
    /// [`NotReady`] with the first reason found.
    pub fn check_state(&self) -> Result<(), NotReady> {
        self.shared().check_state()
    }

    /// Pings every shard's client loop and waits for all responses. Concurrent calls are fine.
    ///
    /// # Errors
    ///
    /// [`NotReady`] if a shard doesn't respond within `time`, the voter has failed, or the node is shutting
    /// down.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the node.
    pub async fn echo(&self, time: Duration) -> Result<(), NotReady> {
        self.shared().check_running()?;
        let deadline = Instant::now() + time.min(ECHO_TIME_MAX);
        let echoes: Vec<_> = self.shared().inboxes.iter().map(|inbox| inbox.ask()).collect();
        for (shard, echo) in echoes.into_iter().enumerate() {
            if timeout_at(deadline, echo.wait()).await != Ok(true) {
                return Err(NotReady::Deaf { shard });
            }
        }
        Ok(())
    }
}
