//! Waits for a response's headers, and watches for the timeouts and cancellations that end that wait.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use http::Response;
use hyper::body::Incoming;
use tokio::time::{Sleep, sleep};
use tokio_util::sync::WaitForCancellationFutureOwned;

use super::failure::NoHeader;
use crate::body::Progress;
use crate::conn::{Mark, Meter};
use crate::error::{Error, ErrorKind, TimeoutKind};
use crate::trace::Trace;

/// A timeout that starts when it is first polled.
pub(super) struct Timer {
    limit: std::time::Duration,
    sleep: Option<Pin<Box<Sleep>>>,
}

impl Timer {
    pub(super) const fn new(limit: std::time::Duration) -> Self {
        Self { limit, sleep: None }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let limit = self.limit;
        self.sleep.get_or_insert_with(|| Box::pin(sleep(limit))).as_mut().poll(cx)
    }
}

/// Everything that can interrupt the wait for the response headers.
pub(super) struct HeaderWait<'a> {
    pub(super) meter: &'a Meter,
    pub(super) is_http1: bool,
    pub(super) mark: Mark,
    pub(super) upload: Option<&'a Progress>,
    /// HTTP/2 only. For HTTP/1, the meter calls the trace.
    pub(super) trace: Option<Arc<dyn Trace>>,
    pub(super) is_cancelled_by_trace: Option<Arc<AtomicBool>>,
    pub(super) cancelled: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
    /// Releases a body whose 100 response doesn't come.
    pub(super) continue_timer: Option<Timer>,
    /// The response header timeout, which starts once the request is written.
    pub(super) header_timer: Option<Timer>,
    /// Whether the wait depends on meter events.
    pub(super) watches_meter: bool,
    pub(super) has_traced_write: bool,
}

impl HeaderWait<'_> {
    pub(super) fn until_head<E: Into<NoHeader>>(
        &mut self,
        mut sent: Pin<&mut impl Future<Output = Result<Response<Incoming>, E>>>,
    ) -> impl Future<Output = Result<Response<Incoming>, NoHeader>> {
        poll_fn(move |cx| {
            if let Poll::Ready(result) = sent.as_mut().poll(cx) {
                return Poll::Ready(result.map_err(Into::into));
            }
            self.poll(cx).map(|error| Err(NoHeader::Ended(error)))
        })
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Error> {
        if self.watches_meter {
            self.meter.watch(cx);
        }
        if let Some(upload) = self.upload {
            upload.watch(cx);
        }

        if self.poll_cancelled(cx) {
            return Poll::Ready(Error::new(ErrorKind::Cancelled));
        }
        if !self.is_http1 {
            return self.poll_header_timeout(self.upload.is_none_or(Progress::has_ended), cx);
        }

        let is_head_sent = self.meter.has_sent_since(self.mark) && !self.meter.is_write_blocked();
        if is_head_sent
            && let Some(timer) = &mut self.continue_timer
            && let Some(upload) = self.upload
            && upload.is_paused()
            && timer.poll(cx).is_ready()
        {
            upload.allow();
        }

        let is_written = is_head_sent && self.upload.is_none_or(Progress::has_ended);
        self.poll_header_timeout(is_written, cx)
    }

    /// Whether the caller's token or its trace has canceled the request.
    fn poll_cancelled(&mut self, cx: &mut Context<'_>) -> bool {
        if let Some(token) = &mut self.cancelled
            && token.as_mut().poll(cx).is_ready()
        {
            return true;
        }
        self.is_cancelled_by_trace.as_ref().is_some_and(|flag| flag.load(Ordering::Acquire))
    }

    /// Ends a failed wait. Returns whether the trace has yet to learn how writing the request ended.
    pub(super) fn take_untraced_write(&self) -> bool {
        (self.trace.is_some() && !self.has_traced_write) || self.meter.take_untraced_write()
    }

    /// Notifies the trace, once, that an HTTP/2 request has been written.
    pub(super) fn trace_written(&mut self) {
        if let Some(trace) = &self.trace
            && self.upload.is_none_or(Progress::has_ended)
            && !self.has_traced_write
        {
            self.has_traced_write = true;
            trace.wrote_request(Ok(()));
        }
    }

    fn poll_header_timeout(&mut self, is_written: bool, cx: &mut Context<'_>) -> Poll<Error> {
        if is_written {
            self.trace_written();
        }
        match &mut self.header_timer {
            Some(timer) if is_written => timer.poll(cx).map(|()| Error::timeout(TimeoutKind::ResponseHeader)),
            _ => Poll::Pending,
        }
    }
}
