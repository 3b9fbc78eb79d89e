//! Health checks for this node's stores. In a cluster, they decide which services the node is healthy for.

use std::time::Duration;

use dunlin_files::chain;
use tokio::time::{Instant, sleep};

use super::LocalServices;
use crate::room::limits::{LOAD_TIME, RETRY_PAUSE_MIN, STORE_START_TIME};

pub(crate) struct StoreFailure {
    pub(crate) cause: String,
    /// The services that depend on the failing store, sorted.
    pub(crate) services: Vec<String>,
}

impl LocalServices {
    /// Checks the room store, giving up after `time` or the load timeout.
    pub(crate) async fn check_store(&self, time: Duration) -> Option<StoreFailure> {
        let storage = self.storage.as_ref()?;
        let services: Vec<String> =
            self.services(|service| service.is_saved()).keys().map(ToString::to_string).collect();
        let error = storage.check(services.first()?, time).await.err()?;
        let cause = std::error::Error::source(&error).map_or_else(|| error.to_string(), chain);
        Some(StoreFailure { cause, services })
    }

    /// Delays a standalone server's start until its room store works, or for [`STORE_START_TIME`].
    pub(crate) async fn wait_for_store(&self) {
        let began = Instant::now();
        while let Some(StoreFailure { cause, .. }) = self.check_store(LOAD_TIME).await {
            if began.elapsed() >= STORE_START_TIME {
                tracing::warn!(cause, "starting without the room store; saved rooms cannot open yet");
                return;
            }
            sleep(RETRY_PAUSE_MIN).await;
        }
    }

    /// Checks the history store that this node's services share.
    pub(crate) async fn check_history_store(&self) -> Option<StoreFailure> {
        let checks = self.services(|_| true).into_iter();
        let (services, checks): (Vec<String>, Vec<_>) = checks
            .filter_map(|(name, service)| Some((name.to_string(), service.check_history_store()?)))
            .unzip();
        let cause = checks.into_iter().next()?.await.err()?;
        Some(StoreFailure { cause, services })
    }
}
