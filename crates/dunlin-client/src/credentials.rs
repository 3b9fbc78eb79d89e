//! Per-connection credentials, either fixed or fetched each time (for tokens that expire).

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::error::{BoxError, ConnectError};

type Obtaining<T> = Pin<Box<dyn Future<Output = Result<T, BoxError>> + Send>>;

/// A value for each connection.
#[derive(Clone)]
pub(crate) enum Credential<T> {
    /// The same value for all connections.
    Fixed(T),
    /// A callback that returns the value for one connection.
    Obtained(Arc<dyn Fn() -> Obtaining<T> + Send + Sync>),
}

impl<T: Clone> Credential<T> {
    pub(crate) fn obtained_by<F, Fut>(obtain: F) -> Self
    where
        F: Fn() -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<T, BoxError>> + Send + 'static,
    {
        Self::Obtained(Arc::new(move || Box::pin(obtain())))
    }

    /// Whether the next value may differ from the previous one.
    pub(crate) const fn is_obtained(&self) -> bool {
        matches!(self, Self::Obtained(_))
    }

    /// The value for the next connection.
    pub(crate) async fn get(&self) -> Result<T, ConnectError> {
        self.obtain().await.map_err(ConnectError::Credentials)
    }

    /// Like [`get`](Self::get), but returns the callback's own error.
    pub(crate) async fn obtain(&self) -> Result<T, BoxError> {
        match self {
            Self::Fixed(value) => Ok(value.clone()),
            Self::Obtained(obtain) => obtain().await,
        }
    }
}

impl<T> fmt::Debug for Credential<T> {
    // The value may be a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").finish_non_exhaustive()
    }
}

type Callback = Arc<dyn Fn() + Send + Sync>;

/// The callback of [`ClientBuilder::on_stale_token`](crate::ClientBuilder::on_stale_token).
#[derive(Default)]
pub(crate) struct StaleTokenHook(Mutex<Option<Callback>>);

impl StaleTokenHook {
    pub(crate) fn set(&self, callback: Callback) {
        *self.0.lock() = Some(callback);
    }

    pub(crate) fn call(&self) {
        let callback = self.0.lock().clone();
        if let Some(callback) = callback {
            callback();
        }
    }
}

impl fmt::Debug for StaleTokenHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StaleTokenHook").finish_non_exhaustive()
    }
}
