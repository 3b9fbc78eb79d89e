//! The transport: a handle to a connection pool, and the request retry loop.
//!
//! - `builder.rs`: [`Builder`]
//! - `prepared.rs`: request validation, and the data that all attempts share
//! - `exchange.rs`: one attempt on one connection
//! - `header_wait.rs`: the attempt's wait for the response headers
//! - `failure.rs`: whether a failed attempt may be retried
//! - `inner.rs`: the lock around the pool, and the objects that its IDs refer to
//! - `effects.rs`: executes the pool's actions outside the lock
//! - `tasks.rs`: background tasks for dials and idle timeouts

use std::sync::Arc;
use std::time::Duration;

use dunlin_net::retry_pause;
use http::{Request, Response, Uri};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::exchange::exchange;
use self::inner::{CheckoutResult, Delivery, TransportInner};
use self::prepared::PreparedRequest;
use crate::body::{RequestBody, ResponseBody};
use crate::client_conn::ClientConn;
use crate::conn::{ConnInfo, Lease};
use crate::error::{Error, ErrorKind, InvalidRequest, TimeoutKind};
use crate::key::ConnKey;
use crate::limits::{REJECTED_PAUSE, REJECTED_PAUSE_JITTER, REJECTED_RETRIES_MAX};
use crate::pool::WaiterId;
use crate::round_trip::RoundTripper;
use crate::stats::{CloseCause, PoolStats};
use crate::trace::GotConn;

mod builder;
mod effects;
pub(crate) mod exchange;
mod failure;
mod header_wait;
mod inner;
pub(crate) mod prepared;
mod tasks;

pub use self::builder::Builder;
pub use self::prepared::CancelOn;

/// A connection pool for HTTP requests. Clones share the pool.
///
/// Requests with the same scheme, host, port and proxy share connections. See [`Builder`] for the settings
/// and their defaults. Idle connections are closed once the last handle is dropped and no request is in
/// flight.
///
/// ```no_run
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// use dunlin_http::{RequestBody, Transport};
/// use http_body_util::BodyExt;
///
/// let transport = Transport::default();
/// let request = http::Request::get("http://127.0.0.1:8080/").body(RequestBody::empty())?;
/// let response = transport.round_trip(request).await?;
/// println!("{}", response.status());
/// let body = response.into_body().collect().await?.to_bytes();
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Transport {
    shared: Arc<TransportInner>,
}

impl Default for Transport {
    /// Creates a transport with [`Builder`]'s default settings.
    fn default() -> Self {
        Self::builder().build()
    }
}

impl Transport {
    /// Returns a builder for configuring a transport.
    #[must_use]
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Sends a request and returns the response as soon as its headers arrive. It does not follow redirects,
    /// store cookies or decompress bodies.
    ///
    /// The URI must have a scheme and a host. A `Host` header is added if missing. If the connection closes,
    /// the request is retried as long as that is safe and the body can be resent. A retry is safe if an
    /// HTTP/2 server reports that it didn't process the request. On a reused connection, it is also safe if
    /// nothing was written, or if the request is idempotent (`GET`, `HEAD`, `OPTIONS`, `TRACE`, or with an
    /// `Idempotency-Key`) and no response bytes were read.
    ///
    /// # Errors
    ///
    /// Returns an [`Error`] that says what failed and whether any of the request was sent.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request. If it is waiting for a connection, it leaves the queue, and
    /// its dial continues for the next request (see [`OnCancelDial`](crate::OnCancelDial)). If it is in
    /// flight, the connection is closed (HTTP/1) or the stream is reset (HTTP/2).
    pub async fn round_trip(&self, request: Request<RequestBody>) -> Result<Response<ResponseBody>, Error> {
        let settings = &self.shared.settings;
        let (mut head, body) = request.into_parts();
        let mut prepared = PreparedRequest::new(&mut head, body, settings, &self.shared.dialer)?;

        // Only rejected HTTP/2 streams count toward the limit. Any other retry uses up a reused connection,
        // and the same failure on a new connection is final.
        let mut rejections = 0;
        loop {
            if prepared.cancel.as_ref().is_some_and(CancellationToken::is_cancelled) {
                return Err(Error::new(ErrorKind::Cancelled).with_target(&prepared.key));
            }

            let lease = self.checkout(&prepared).await?;
            if lease.is_closed() && lease.history.is_reused {
                // Let the pool know that the connection has just closed or stopped accepting streams.
                lease.release(Err(CloseCause::Peer)).ok();
                continue;
            }

            let conn = lease.conn.id;
            match exchange(settings, &mut prepared, lease).await {
                Ok(response) => return Ok(response),
                Err(failure) if failure.may_retry && rejections < REJECTED_RETRIES_MAX => {
                    rejections += u32::from(failure.is_refused);
                    tracing::debug!(target: "dunlin_http::pool", conn = conn.number(), error = %failure.error, "retrying the request");
                    self.shared.retried(conn);
                    if failure.is_refused {
                        pause(rejections, prepared.cancel.as_ref()).await;
                    }
                }
                Err(failure) => return Err(failure.error),
            }
        }
    }

    async fn checkout(&self, prepared: &PreparedRequest<'_>) -> Result<Lease, Error> {
        if let Some(trace) = &prepared.trace {
            trace.get_conn(&prepared.key);
        }

        let lease = match self.shared.checkout(&prepared.key, || prepared.dial_request()) {
            CheckoutResult::Ready(delivery) => delivery,
            CheckoutResult::Queued(waiter, receiver) => self.wait(prepared, waiter, receiver).await,
        };
        let lease = lease.map_err(|error| error.with_target(&prepared.key))?;
        if let Some(trace) = &prepared.trace {
            let idle_for = lease.history.idle_since.map(|since| Instant::now().into_std() - since);
            trace.got_conn(&GotConn { conn: &lease.conn.info, is_reused: lease.history.is_reused, idle_for });
        }
        Ok(lease)
    }

    async fn wait(
        &self,
        prepared: &PreparedRequest<'_>,
        waiter: WaiterId,
        receiver: oneshot::Receiver<Delivery>,
    ) -> Delivery {
        let mut checkout = Checkout { shared: &self.shared, waiter, receiver, is_queued: true };

        let limit = self.shared.settings.wait_timeout;
        let delivery = async {
            match limit {
                None => (&mut checkout.receiver).await,
                Some(limit) => match timeout(limit, &mut checkout.receiver).await {
                    Ok(delivery) => delivery,
                    Err(_) => return Err(Error::timeout(TimeoutKind::Wait)),
                },
            }
            // The sender is dropped only with the transport.
            .unwrap_or_else(|_| Err(Error::new(ErrorKind::Cancelled)))
        };
        let delivery = match &prepared.cancel {
            None => delivery.await,
            Some(token) => {
                let cancelled = token.run_until_cancelled(delivery).await;
                cancelled.unwrap_or_else(|| Err(Error::new(ErrorKind::Cancelled)))
            }
        };

        checkout.is_queued = delivery.as_ref().is_err_and(has_stopped_waiting);
        delivery
    }

    /// Closes idle connections and aborts dials that no request is waiting for, like Go's
    /// `CloseIdleConnections`. Until the next request, connections that become idle are closed as well.
    pub fn close_idle(&self) {
        self.shared.close_idle();
    }

    /// Closes the connections that match `is_evicted`, and returns how many matched. Idle connections close
    /// immediately, and busy ones after their current exchanges. Use this after a DNS change or before a
    /// server shuts down.
    pub fn evict(&self, mut is_evicted: impl FnMut(&ConnInfo) -> bool) -> usize {
        let conns = self.shared.conns();
        let mut count = 0;
        for conn in &conns {
            if is_evicted(&conn.info) {
                self.shared.evict(conn.id);
                count += 1;
            }
        }
        count
    }

    /// Opens connections for `uri` until `count` are idle, subject to the pool's limits. Returns the number
    /// of new connections.
    ///
    /// # Errors
    ///
    /// Returns the first failed dial's [`Error`], or an error if the URI has no host.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: the dials continue.
    pub async fn warm(&self, uri: &Uri, count: usize) -> Result<usize, Error> {
        let (mut head, body) = Request::new(RequestBody::empty()).into_parts();
        head.uri = uri.clone();
        let prepared = PreparedRequest::new(&mut head, body, &self.shared.settings, &self.shared.dialer)?;
        let dials = self.shared.warm(prepared.dial_request(), count);
        let made = dials.len();
        for dial in dials {
            dial.await
                .unwrap_or_else(|_| Err(Error::new(ErrorKind::Cancelled).with_target(&prepared.key)))?;
        }
        Ok(made)
    }

    /// Opens a caller-owned connection, like Go's `NewClientConn`. It doesn't count toward the pool's limits
    /// or statistics.
    ///
    /// # Errors
    ///
    /// Returns an [`Error`] if connecting fails or the URI has no host.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: dropping the future aborts the dial.
    pub async fn client_conn(&self, uri: &Uri) -> Result<ClientConn, Error> {
        let (mut head, body) = Request::new(RequestBody::empty()).into_parts();
        head.uri = uri.clone();
        let prepared = PreparedRequest::new(&mut head, body, &self.shared.settings, &self.shared.dialer)?;
        ClientConn::open(prepared.dial_request(), self.shared.settings.clone(), self.shared.dialer.clone())
            .await
    }

    /// Returns a snapshot of the connection statistics.
    #[must_use]
    pub fn stats(&self) -> PoolStats {
        self.shared.stats()
    }

    /// Returns the pool key for `uri`, for use with [`PoolStats::host`].
    ///
    /// # Errors
    ///
    /// Returns an [`Error`] if the URI has no host, its scheme isn't `http` or `https`, or its proxy is
    /// invalid.
    pub fn key(&self, uri: &Uri) -> Result<ConnKey, Error> {
        let missing = Error::new(ErrorKind::InvalidRequest(InvalidRequest::Host));
        let key = ConnKey::of(uri).ok_or(missing)?;
        Ok(match self.shared.dialer.route(&key)? {
            Some(route) => {
                let is_shared = route.takes_requests_for(key.scheme());
                key.through(&route.uri, is_shared)
            }
            None => key,
        })
    }
}

impl RoundTripper for Transport {
    async fn round_trip(&self, request: Request<RequestBody>) -> Result<Response<ResponseBody>, Error> {
        Self::round_trip(self, request).await
    }

    fn close_idle(&self) {
        Self::close_idle(self);
    }
}

/// Backs off before retrying a request that HTTP/2 servers have rejected `rejections` times. Returns early if
/// the request is canceled.
async fn pause(rejections: u32, cancel: Option<&CancellationToken>) {
    // The first retry is immediate, and the second waits for `REJECTED_PAUSE`.
    let Some(doublings) = rejections.checked_sub(2) else { return };
    let longest = retry_pause(REJECTED_PAUSE, Duration::MAX, doublings);
    let pause = sleep(longest.mul_f64(1.0 - REJECTED_PAUSE_JITTER * fastrand::f64()));
    match cancel {
        Some(token) => drop(token.run_until_cancelled(pause).await),
        None => pause.await,
    }
}

/// Whether the error came from the waiting request itself, in which case it is still in the pool's queue.
fn has_stopped_waiting(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Cancelled | ErrorKind::Timeout(TimeoutKind::Wait))
}

/// A request queued for a connection. Dropping it dequeues the request and releases any connection delivered
/// in the meantime.
struct Checkout<'a> {
    shared: &'a TransportInner,
    waiter: WaiterId,
    receiver: oneshot::Receiver<Delivery>,
    is_queued: bool,
}

impl Drop for Checkout<'_> {
    fn drop(&mut self) {
        if self.is_queued {
            self.shared.cancelled(self.waiter);
            self.receiver.close();
            // Dropping an unused lease returns its connection.
            drop(self.receiver.try_recv());
        }
    }
}
