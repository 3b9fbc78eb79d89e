//! [`Running`]: keeps a stopping server's rooms open for the requests that may still call them.

use std::sync::Arc;

use dunlin::service::RoomService as _;
use dunlin::{Cluster, service};
use dunlin_matchmaking::Matchmaker;
use tokio::sync::{OwnedRwLockReadGuard, RwLock};
use tokio::time::timeout;

use super::limits::LAST_REQUESTS_TIME;

/// The requests whose responses haven't begun. Each holds the lock for reading. Add this service after the
/// rooms, because shutdown hooks run in reverse order.
#[derive(Clone, Default)]
pub(super) struct Running(Arc<RwLock<()>>);

impl Running {
    /// Counts a request until the guard is dropped. One that arrives during the wait doesn't prolong it.
    pub(super) fn begin(&self) -> Option<OwnedRwLockReadGuard<()>> {
        self.0.clone().try_read_owned().ok()
    }
}

#[service(name = "$web-app")]
impl Running {
    #[before_shutdown]
    async fn await_requests(&self, cluster: Cluster) {
        // Otherwise the rooms have moved to one of those nodes, where the requests reach them.
        if cluster.other_nodes_with(Matchmaker::NAME).is_empty() {
            drop(timeout(LAST_REQUESTS_TIME, self.0.write()).await);
        }
    }
}
