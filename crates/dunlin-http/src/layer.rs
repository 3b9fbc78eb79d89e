//! Integration with tower: the transport as a `Service`, a deadline for whole exchanges, and a retry policy.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use dunlin_net::retry_pause;
use http::{Request, Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use tokio::time::{Sleep, sleep};
use tower_layer::Layer;
use tower_service::Service;

use crate::body::{RequestBody, ResponseBody};
use crate::error::{Error, TimeoutKind};
use crate::transport::Transport;

type Responding<B> = Pin<Box<dyn Future<Output = Result<Response<B>, Error>> + Send>>;

impl Service<Request<RequestBody>> for Transport {
    type Response = Response<ResponseBody>;
    type Error = Error;
    type Future = Responding<ResponseBody>;

    /// Always ready: requests wait in the queue of their host instead.
    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<RequestBody>) -> Self::Future {
        let transport = self.clone();
        Box::pin(async move { transport.round_trip(request).await })
    }
}

/// Limits how long an exchange may take, from the call to the end of the response body, like Go's
/// `Client.Timeout`.
#[derive(Debug, Clone, Copy)]
pub struct DeadlineLayer {
    limit: Duration,
}

impl DeadlineLayer {
    /// Creates a layer that applies the timeout `limit` to each exchange.
    #[must_use]
    pub const fn new(limit: Duration) -> Self {
        Self { limit }
    }
}

impl<S> Layer<S> for DeadlineLayer {
    type Service = Deadline<S>;

    fn layer(&self, inner: S) -> Deadline<S> {
        Deadline { inner, limit: self.limit }
    }
}

/// The service that a [`DeadlineLayer`] produces.
#[derive(Debug, Clone)]
pub struct Deadline<S> {
    inner: S,
    limit: Duration,
}

impl<S, B> Service<Request<RequestBody>> for Deadline<S>
where
    S: Service<Request<RequestBody>, Response = Response<B>, Error = Error>,
    S::Future: Send + 'static,
{
    type Response = Response<DeadlineBody<B>>;
    type Error = Error;
    type Future = Responding<DeadlineBody<B>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<RequestBody>) -> Self::Future {
        let responding = self.inner.call(request);
        let mut timer = Box::pin(sleep(self.limit));
        Box::pin(async move {
            tokio::select! {
                biased;
                response = responding => Ok(response?.map(|body| DeadlineBody { body: Some(body), timer })),
                () = &mut timer => Err(Error::timeout(TimeoutKind::Deadline)),
            }
        })
    }
}

/// A response body that must end before the deadline.
#[derive(Debug)]
pub struct DeadlineBody<B> {
    /// `None` after the deadline: dropping the body ends the exchange.
    body: Option<B>,
    timer: Pin<Box<Sleep>>,
}

impl<B: Body<Data = Bytes, Error = Error> + Unpin> Body for DeadlineBody<B> {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let this = &mut *self;
        let Some(body) = &mut this.body else { return Poll::Ready(None) };
        if let Poll::Ready(frame) = Pin::new(body).poll_frame(cx) {
            return Poll::Ready(frame);
        }
        if this.timer.as_mut().poll(cx).is_pending() {
            return Poll::Pending;
        }
        this.body = None;
        Poll::Ready(Some(Err(Error::timeout(TimeoutKind::Deadline).with_sent_bytes(true))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(SizeHint::default, Body::size_hint)
    }
}

/// A retry policy for `tower::retry::RetryLayer`.
///
/// Retries requests that definitely never reached the server, and those whose response status matches
/// [`on_status`](Self::on_status), provided the body can be resent. This is in addition to the transport's
/// built-in retries after a closed connection, which need no policy.
///
/// ```
/// use std::time::Duration;
/// use dunlin_http::Transport;
/// use dunlin_http::layer::RetryPolicy;
/// use tower::retry::RetryLayer;
/// use tower::Layer;
///
/// let policy = RetryPolicy::new(3, Duration::from_millis(100)).on_status(|status| status.as_u16() == 503);
/// let service = RetryLayer::new(policy).layer(Transport::default());
/// ```
#[derive(Clone)]
pub struct RetryPolicy {
    retries_max: u32,
    /// Number of retries so far.
    done: u32,
    /// Longest delay before the first retry.
    pause: Duration,
    is_retried: Option<Arc<dyn Fn(StatusCode) -> bool + Send + Sync>>,
}

/// Maximum delay between two attempts.
const PAUSE_MAX: Duration = Duration::from_secs(10);

impl RetryPolicy {
    /// Creates a policy that retries up to `retries` times. The backoff starts at `pause` and doubles with
    /// each retry, up to ten seconds. Jitter shortens each delay by up to half.
    #[must_use]
    pub fn new(retries: u32, pause: Duration) -> Self {
        Self { retries_max: retries, done: 0, pause, is_retried: None }
    }

    /// Also retries when `is_retried` returns true for the response status. The caller must ensure that the
    /// server can safely process the request twice.
    #[must_use]
    pub fn on_status(mut self, is_retried: impl Fn(StatusCode) -> bool + Send + Sync + 'static) -> Self {
        self.is_retried = Some(Arc::new(is_retried));
        self
    }
}

impl<B> tower::retry::Policy<Request<RequestBody>, Response<B>, Error> for RetryPolicy {
    type Future = Sleep;

    fn retry(
        &mut self,
        _request: &mut Request<RequestBody>,
        result: &mut Result<Response<B>, Error>,
    ) -> Option<Sleep> {
        let is_retried = match result {
            Ok(response) => self.is_retried.as_ref().is_some_and(|is_retried| is_retried(response.status())),
            Err(error) => error.is_unsent(),
        };
        if !is_retried || self.done == self.retries_max {
            return None;
        }
        let longest = retry_pause(self.pause, PAUSE_MAX.max(self.pause), self.done);
        self.done += 1;
        Some(sleep(longest.mul_f64(1.0 - fastrand::f64() / 2.0)))
    }

    fn clone_request(&mut self, request: &Request<RequestBody>) -> Option<Request<RequestBody>> {
        let mut clone = Request::new(request.body().try_clone()?);
        *clone.method_mut() = request.method().clone();
        *clone.uri_mut() = request.uri().clone();
        *clone.version_mut() = request.version();
        *clone.headers_mut() = request.headers().clone();
        *clone.extensions_mut() = request.extensions().clone();
        Some(clone)
    }
}

impl std::fmt::Debug for RetryPolicy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RetryPolicy")
            .field("retries_max", &self.retries_max)
            .field("done", &self.done)
            .field("pause", &self.pause)
            .finish_non_exhaustive()
    }
}
