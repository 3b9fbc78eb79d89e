//! [`Running`]: keeps a stopping server's rooms open for the requests that may still call them.
//!
//! Invariant: no request begins once the rooms are waiting to end, because it would fail halfway.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dunlin::service::RoomService as _;
use dunlin::{Cluster, service};
use dunlin_matchmaking::Matchmaker;
use tokio::sync::{OwnedRwLockReadGuard, RwLock};
use tokio::time::timeout;

use super::failure::Failure;
use super::limits::LAST_REQUESTS_DIVISOR;

/// Counts a request until it is dropped.
pub(super) type RunningRequest = OwnedRwLockReadGuard<()>;

/// Add this service after the rooms, because shutdown hooks run in reverse order.
#[derive(Clone)]
pub(super) struct Running {
    /// Each request holds this for reading.
    requests: Arc<RwLock<()>>,
    is_closed: Arc<AtomicBool>,
    wait_max: Duration,
}

impl Running {
    pub(super) fn new(stop_timeout: Duration) -> Self {
        let wait_max = stop_timeout / LAST_REQUESTS_DIVISOR;
        Self { requests: Arc::default(), is_closed: Arc::default(), wait_max }
    }

    pub(super) fn begin(&self) -> Result<RunningRequest, Failure> {
        let request = self.requests.clone().try_read_owned().map_err(|_| Failure::Stopping)?;
        if self.is_closed.load(Ordering::SeqCst) { Err(Failure::Stopping) } else { Ok(request) }
    }
}

#[service(name = "$web-app")]
impl Running {
    #[before_shutdown]
    async fn await_requests(&self, cluster: Cluster) {
        // Otherwise the rooms have moved to one of those nodes, where the requests reach them.
        if cluster.other_nodes_with(Matchmaker::NAME).is_empty() {
            self.is_closed.store(true, Ordering::SeqCst);
            if timeout(self.wait_max, self.requests.write()).await.is_err() {
                tracing::warn!(
                    waited = ?self.wait_max,
                    "closing the rooms while requests to the web app are still running, so their calls to \
                     rooms will fail; raise `node.stop_timeout`"
                );
            }
        }
    }
}
