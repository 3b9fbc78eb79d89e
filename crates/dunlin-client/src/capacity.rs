//! Retries a request while the servers have no capacity for its room. `stay.rs` does that for join calls.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::error::{RequestError, ServerError};
use crate::limits::STAY_PAUSES;

impl Client {
    /// Makes a request that may open a room, such as a matchmaker's `find`, and retries it with backoff while
    /// the servers are [full](ServerError::is_node_full). [`stay`](Self::stay) and [`sync`](Self::sync) do
    /// that on their own.
    ///
    /// `waiting` receives each rejection that will be retried, and the delay. No attempt starts later than
    /// `timeout` after the first. The route's handler runs once for each attempt.
    ///
    /// ```
    /// # async fn run(client: dunlin_client::Client) -> Result<(), dunlin_client::RequestError> {
    /// let timeout = std::time::Duration::from_secs(60);
    /// let find = || client.request("Duel.find", &());
    /// let key: String = client.retry_while_full(timeout, find, |_, _| println!("waiting")).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Any other error of the request, or the last rejection once `timeout` allows no further attempt.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future ends the retries. The server may have processed an attempt that was in flight.
    pub async fn retry_while_full<Res, F>(
        &self,
        timeout: Duration,
        request: impl FnMut() -> F,
        waiting: impl FnMut(&ServerError, Duration),
    ) -> Result<Res, RequestError>
    where
        F: Future<Output = Result<Res, RequestError>>,
    {
        let call = pin!(self.retry_with_backoff(timeout, request, waiting));
        self.shared().users.guard(call).await?
    }

    async fn retry_with_backoff<Res, F>(
        &self,
        timeout: Duration,
        mut request: impl FnMut() -> F,
        mut waiting: impl FnMut(&ServerError, Duration),
    ) -> Result<Res, RequestError>
    where
        F: Future<Output = Result<Res, RequestError>>,
    {
        let began = Instant::now();
        let mut rejections = 0;
        loop {
            let error = match request().await {
                Err(RequestError::Server(error)) if error.is_node_full() => error,
                outcome => return outcome,
            };

            let delay = STAY_PAUSES.delay(rejections, fastrand::f64()).unwrap_or_default();
            if began.elapsed() + delay > timeout {
                return Err(RequestError::Server(error));
            }
            rejections = rejections.saturating_add(1);

            waiting(&error, delay);
            tokio::select! {
                reason = self.closed() => return Err(RequestError::Closed { reason }),
                () = sleep(delay) => {}
            }
        }
    }
}
