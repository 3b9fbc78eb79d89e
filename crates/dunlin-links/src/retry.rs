//! Retries registry requests while the registry is leaderless or unreachable.

use dunlin_registry::RegistryError;
use dunlin_registry::store::StoreError;
use tokio::time::{Instant, sleep};

use crate::config::ClusterConfig;
use crate::limits::ANNOUNCE_PAUSE;

/// Retries a request until it succeeds or fails with a permanent error.
pub(crate) async fn retry<T, E, F>(request: impl Fn() -> F, is_temporary: impl Fn(&E) -> bool) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    loop {
        match request().await {
            Err(error) if is_temporary(&error) => sleep(ANNOUNCE_PAUSE).await,
            result => return result,
        }
    }
}

/// Retries a request for up to `join_timeout`, for a starting node that has already registered. If its lease
/// expires in the meantime, the node registers again.
pub(crate) async fn patiently<T, F>(
    config: &ClusterConfig,
    request: impl Fn() -> F,
) -> Result<T, RegistryError>
where
    F: Future<Output = Result<T, RegistryError>>,
{
    let began = Instant::now();
    let is_temporary = |error: &RegistryError| {
        let has_expired = matches!(error, RegistryError::Store(StoreError::LeaseUnknown { .. }));
        (error.is_retryable() || has_expired) && began.elapsed() < config.timing.join_timeout
    };
    retry(request, is_temporary).await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_temporary_errors_lead_to_another_attempt() {
        let attempts = Cell::new(0);
        let request = || {
            attempts.set(attempts.get() + 1);
            std::future::ready(if attempts.get() < 3 { Err("temporary") } else { Err::<(), _>("permanent") })
        };
        let begin = Instant::now();
        assert_eq!(retry(request, |error| *error == "temporary").await, Err("permanent"));
        assert_eq!((attempts.get(), begin.elapsed()), (3, 2 * ANNOUNCE_PAUSE));
    }
}
