//! The body of a response, which returns its connection to the pool.
//!
//! If the body is read to completion, the connection returns to the pool before the reader sees the end. If
//! it is dropped early, a short remainder is drained so that the connection can be reused. Otherwise the
//! connection is closed.

use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use tokio::time::{Sleep, sleep, timeout};
use tokio_util::sync::WaitForCancellationFutureOwned;

use super::upload::{Progress, Stopped};
use crate::config::Settings;
use crate::conn::{Conn, ConnInfo, Lease};
use crate::error::{Error, ErrorKind};
use crate::limits::UPLOAD_GRACE;
use crate::stats::CloseCause;
use crate::trace::Trace;

/// A response body. Read it to completion so that the connection can be reused.
///
/// Use `http_body_util::BodyExt` to collect it or to read it frame by frame.
///
/// # Cancel safety
///
/// Reading a frame is cancel safe. Dropping the body drains up to
/// [`DRAIN_LEN_MAX`](crate::limits::DRAIN_LEN_MAX) bytes within
/// [`DRAIN_TIMEOUT`](crate::limits::DRAIN_TIMEOUT) so that the connection can be reused. If more remains, the
/// connection is closed (HTTP/1) or the stream is reset (HTTP/2).
pub struct ResponseBody {
    state: State,
    conn: Option<Arc<Conn>>,
}

enum State {
    Active(Box<ActiveBody>),
    /// The body of a fake or of middleware, which has no connection.
    Custom(BoxBody<Bytes, Error>),
    Ended,
}

type Cancelled = Pin<Box<WaitForCancellationFutureOwned>>;

/// A body whose connection is still in use.
pub(crate) struct ActiveBody {
    incoming: Incoming,
    lease: Lease,
    upload: Option<Arc<Progress>>,
    cancelled: Option<Cancelled>,
    trace: Option<Arc<dyn Trace>>,
    drain_len_max: u64,
    drain_timeout: Duration,
    /// Whether the response is complete, and all that's left is to release the connection.
    is_at_end: bool,
    grace: Option<Pin<Box<Sleep>>>,
}

impl ResponseBody {
    pub(crate) fn new(body: ActiveBody, conn: Arc<Conn>) -> Self {
        Self { state: State::Active(Box::new(body)), conn: Some(conn) }
    }

    pub(crate) const fn ended(conn: Arc<Conn>) -> Self {
        Self { state: State::Ended, conn: Some(conn) }
    }

    /// Wraps any body, for a [`RoundTripper`](crate::RoundTripper) whose response streams or fails halfway.
    pub fn wrap(body: impl Body<Data = Bytes, Error = Error> + Send + Sync + 'static) -> Self {
        Self { state: State::Custom(BoxBody::new(body)), conn: None }
    }

    /// Returns the connection that the response arrived on, if any.
    #[must_use]
    pub fn conn(&self) -> Option<&ConnInfo> {
        self.conn.as_deref().map(|conn| &conn.info)
    }

    /// Ends the exchange and releases the connection.
    fn end(&mut self, reuse: Result<(), CloseCause>) {
        if let State::Active(body) = std::mem::replace(&mut self.state, State::Ended) {
            body.give_back(reuse);
        }
    }
}

impl ActiveBody {
    pub(crate) fn new(
        incoming: Incoming,
        lease: Lease,
        upload: Option<Arc<Progress>>,
        trace: Option<Arc<dyn Trace>>,
        settings: &Settings,
    ) -> Self {
        Self {
            incoming,
            lease,
            upload,
            cancelled: None,
            trace,
            drain_len_max: settings.drain_len_max,
            drain_timeout: settings.drain_timeout,
            is_at_end: false,
            grace: None,
        }
    }

    /// Cancels reads from the body when the given future completes.
    pub(crate) fn cancelled_by(mut self, cancelled: Option<Cancelled>) -> Self {
        self.cancelled = cancelled;
        self
    }

    fn give_back(self, reuse: Result<(), CloseCause>) {
        let Self { incoming, lease, upload, trace, .. } = self;
        if !lease.conn.is_http1() {
            // Dropping both bodies resets the stream. The connection can be reused.
            drop(incoming);
            if let Some(upload) = upload
                && !upload.has_ended()
            {
                upload.stop();
            }
        }
        give_back(lease, reuse, trace.as_deref());
    }

    fn poll_cancelled(&mut self, cx: &mut Context<'_>) -> bool {
        self.cancelled.as_mut().is_some_and(|cancelled| cancelled.as_mut().poll(cx).is_ready())
    }

    /// Polls until it is known whether the connection can be reused.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CloseCause>> {
        poll_end(&mut self.lease, self.upload.as_deref(), &mut self.grace, cx)
    }

    fn failed(&self, error: hyper::Error) -> (Error, Result<(), CloseCause>) {
        let conn = &self.lease.conn;
        let error = match conn.cause() {
            Some(CloseCause::Timeout) | None => Error::from_hyper(error),
            Some(cause) => Error::from_close(cause),
        };
        let cause = if error.is_timeout() { CloseCause::Timeout } else { CloseCause::Exchange };
        (error.with_target(&conn.info.key).with_sent_bytes(true), Err(cause))
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let this = &mut *self;
        let body = match &mut this.state {
            State::Active(body) => body,
            State::Custom(body) => return Pin::new(body).poll_frame(cx),
            State::Ended => return Poll::Ready(None),
        };

        if !body.is_at_end {
            if body.poll_cancelled(cx) {
                let error = Error::new(ErrorKind::Cancelled)
                    .with_target(&body.lease.conn.info.key)
                    .with_sent_bytes(true);
                let is_http1 = body.lease.conn.is_http1();
                this.end(if is_http1 { Err(CloseCause::Cancelled) } else { Ok(()) });
                return Poll::Ready(Some(Err(error)));
            }

            match ready!(Pin::new(&mut body.incoming).poll_frame(cx)) {
                Some(Ok(frame)) => {
                    // The last frame may end the body, and a reader that counts bytes does not poll again.
                    if body.incoming.is_end_stream() {
                        body.is_at_end = true;
                        if let Poll::Ready(reuse) = body.poll_end(cx) {
                            this.end(reuse);
                        }
                    }
                    return Poll::Ready(Some(Ok(frame)));
                }
                Some(Err(error)) => {
                    let (error, reuse) = body.failed(error);
                    this.end(reuse);
                    return Poll::Ready(Some(Err(error)));
                }
                None => body.is_at_end = true,
            }
        }

        let reuse = ready!(body.poll_end(cx));
        this.end(reuse);
        Poll::Ready(None)
    }

    fn is_end_stream(&self) -> bool {
        match &self.state {
            State::Active(_) => false,
            State::Custom(body) => body.is_end_stream(),
            State::Ended => true,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.state {
            State::Active(body) => body.incoming.size_hint(),
            State::Custom(body) => body.size_hint(),
            State::Ended => SizeHint::with_exact(0),
        }
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        let State::Active(body) = std::mem::replace(&mut self.state, State::Ended) else { return };
        if !body.lease.conn.is_http1() {
            body.give_back(Ok(()));
            return;
        }

        let left = body.incoming.size_hint().exact();
        let is_short = body.is_at_end || left.is_none_or(|left| left <= body.drain_len_max);
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) if is_short && !body.drain_timeout.is_zero() => drop(runtime.spawn(drain(body))),
            _ => body.give_back(Err(CloseCause::Cancelled)),
        }
    }
}

/// Discards the rest of the body, so that the connection can be reused.
async fn drain(mut body: Box<ActiveBody>) {
    let mut left = body.drain_len_max;
    let limit = body.drain_timeout;
    let to_end = async {
        while !body.is_at_end {
            match poll_fn(|cx| Pin::new(&mut body.incoming).poll_frame(cx)).await {
                Some(Ok(frame)) => {
                    let len = frame.data_ref().map_or(0, |data| data.len() as u64);
                    left = left.checked_sub(len).ok_or(CloseCause::Cancelled)?;
                }
                Some(Err(_)) => return Err(CloseCause::Exchange),
                None => body.is_at_end = true,
            }
        }
        poll_fn(|cx| body.poll_end(cx)).await
    };

    let reuse = timeout(limit, to_end).await.unwrap_or(Err(CloseCause::Cancelled));
    body.give_back(reuse);
}

/// Creates a body with no connection, for mock implementations of `RoundTripper`.
impl From<Bytes> for ResponseBody {
    fn from(bytes: Bytes) -> Self {
        Self::wrap(Full::new(bytes).map_err(|never| match never {}))
    }
}

impl fmt::Debug for ResponseBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResponseBody").field("conn", &self.conn()).finish_non_exhaustive()
    }
}

/// Finishes an exchange whose response has no body.
pub(crate) async fn finish(mut lease: Lease, upload: Option<&Progress>, trace: Option<&dyn Trace>) {
    let mut grace = None;
    let reuse = poll_fn(|cx| poll_end(&mut lease, upload, &mut grace, cx)).await;
    give_back(lease, reuse, trace);
}

fn give_back(lease: Lease, reuse: Result<(), CloseCause>, trace: Option<&dyn Trace>) {
    let is_http1 = lease.conn.is_http1();
    if lease.conn.meter.take_untraced_write()
        && let Some(trace) = trace
    {
        trace.wrote_request(Err(&Stopped));
    }
    let result = lease.release(reuse);
    if is_http1 && let Some(trace) = trace {
        trace.put_idle_conn(result);
    }
}

/// Polls an exchange to completion once its response has ended. An HTTP/1 connection is reusable if the
/// upload finishes within a short grace period. HTTP/2 abandons the rest of the request.
fn poll_end(
    lease: &mut Lease,
    upload: Option<&Progress>,
    grace: &mut Option<Pin<Box<Sleep>>>,
    cx: &mut Context<'_>,
) -> Poll<Result<(), CloseCause>> {
    if !lease.conn.is_http1() {
        if let Some(upload) = upload
            && !upload.has_ended()
        {
            upload.stop();
        }
        return Poll::Ready(Ok(()));
    }

    let never_ends = upload.is_some_and(Progress::is_paused) || lease.conn.meter.is_write_broken();
    if never_ends {
        return Poll::Ready(Err(CloseCause::Exchange));
    }
    if let Poll::Ready(ready) = lease.poll_ready(cx) {
        return Poll::Ready(ready.map_err(|()| lease.conn.cause_of_last()));
    }

    let grace = grace.get_or_insert_with(|| Box::pin(sleep(UPLOAD_GRACE)));
    grace.as_mut().poll(cx).map(|()| Err(CloseCause::Exchange))
}
