//! A per-session rate limit, as a layer.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use dunlin_net::TokenBucket;
use tokio::time::Instant;
use tower_layer::Layer;

use super::call::{Call, CallFuture, CallKind, Reply};
use super::layer::{CallService, Layered};
use super::origin::CallOrigin;
use super::start::{Start, Started};
use crate::error::Error;

/// A layer that limits each session's call rate with a token bucket.
///
/// Requests over the limit are rejected with code 429. Notifications over the limit are dropped, and their
/// sender receives a [gap notice](crate::SessionGap). Only clients' own calls count toward the limit.
///
/// ```
/// use std::time::Duration;
///
/// use dunlin::service::{RateLimit, ServiceSet};
///
/// let limit = RateLimit::per_session(20, Duration::from_secs(1));
/// let mut services = ServiceSet::new();
/// services.layer(limit.clone());
/// assert_eq!(limit.notifies_dropped(), 0);
/// ```
#[derive(Debug, Clone)]
pub struct RateLimit(Arc<Limit>);

#[derive(Debug)]
struct Limit {
    /// Distinguishes the buckets of several limits on one session.
    id: u64,
    /// Calls per period, or 0 for no limit.
    calls: AtomicU32,
    per: Duration,
    requests_rejected: AtomicU64,
    notifies_dropped: AtomicU64,
}

/// A session's buckets, by limit ID.
#[derive(Debug, Default)]
struct Buckets(Vec<(u64, TokenBucket)>);

impl RateLimit {
    /// Allows each session a burst of `calls` calls, refilled at `calls` every `per`. Zero is treated as one.
    #[must_use]
    pub fn per_session(calls: u32, per: Duration) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Self(Arc::new(Limit {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            calls: AtomicU32::new(calls.max(1)),
            per,
            requests_rejected: AtomicU64::new(0),
            notifies_dropped: AtomicU64::new(0),
        }))
    }

    /// Changes the number of calls per period. `None` disables the limit.
    pub fn set_calls(&self, calls: Option<u32>) {
        self.0.calls.store(calls.map_or(0, |calls| calls.max(1)), Ordering::Relaxed);
    }

    /// Returns how many requests were rejected with code 429.
    #[must_use]
    pub fn requests_rejected(&self) -> u64 {
        self.0.requests_rejected.load(Ordering::Relaxed)
    }

    /// Returns how many notifications were dropped.
    #[must_use]
    pub fn notifies_dropped(&self) -> u64 {
        self.0.notifies_dropped.load(Ordering::Relaxed)
    }
}

impl Limit {
    fn admits(&self, call: &Call) -> bool {
        let Some(calls) = NonZeroU32::new(self.calls.load(Ordering::Relaxed)) else { return true };
        if matches!(call.origin(), CallOrigin::Handler | CallOrigin::Server) {
            return true;
        }

        let now = Instant::now();
        let take = |Buckets(buckets): &mut Buckets| {
            if !buckets.iter().any(|(limit, _)| *limit == self.id) {
                buckets.push((self.id, TokenBucket::full(now)));
            }
            buckets
                .iter_mut()
                .any(|(limit, bucket)| *limit == self.id && bucket.take(now, 1, calls.get(), self.per))
        };
        call.session().with_scratch(Buckets::default, take).unwrap_or(true)
    }

    fn reject(&self, kind: CallKind) -> Error {
        let count = match kind {
            CallKind::Request => &self.requests_rejected,
            CallKind::Notify => &self.notifies_dropped,
        };
        count.fetch_add(1, Ordering::Relaxed);
        Error::rate_limited("too many calls; slow down")
    }
}

impl Layer<CallService> for RateLimit {
    type Service = RateLimited;

    fn layer(&self, inner: CallService) -> RateLimited {
        RateLimited { limit: self.0.clone(), inner }
    }
}

/// The service that a [`RateLimit`] produces.
#[derive(Debug, Clone)]
pub struct RateLimited {
    limit: Arc<Limit>,
    inner: CallService,
}

impl Layered for RateLimited {
    fn call(&self, call: Call) -> CallFuture {
        let mut copy = self.clone();
        Box::pin(async move { tower_service::Service::call(&mut copy, call).await })
    }

    fn start(&self, call: Call, handler: &mut dyn Start) -> Started<Result<Reply, Error>> {
        if self.limit.admits(&call) {
            return self.inner.start(call, handler);
        }
        Started::Done(Err(self.limit.reject(call.kind())))
    }
}

impl tower_service::Service<Call> for RateLimited {
    type Response = Reply;
    type Error = Error;
    type Future = CallFuture;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, call: Call) -> CallFuture {
        if self.limit.admits(&call) {
            return self.inner.call(call);
        }
        Box::pin(std::future::ready(Err(self.limit.reject(call.kind()))))
    }
}
