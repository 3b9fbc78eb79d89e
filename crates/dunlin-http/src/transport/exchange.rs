//! Runs one attempt of a request on one connection.
//!
//! Read next: `header_wait.rs`, which waits for the response, and `failure.rs`, which decides about retries.

use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::{HeaderMap, Method, Request, Response, StatusCode};
use hyper::body::{Body as _, Incoming};

use super::failure::{Failure, NoHeader, fail};
use super::header_wait::{HeaderWait, Timer};
use super::prepared::{PreparedRequest, announced_idle_max, closes_connection};
use crate::body::{ActiveBody, Progress, ResponseBody, Upload, finish};
use crate::config::Settings;
use crate::conn::{Conn, Lease, Mark, Meter, Sender, Traced, read_buf_len_max};
use crate::error::{Error, ErrorKind};
use crate::trace::Trace;

/// Sends the request and waits for the response header.
///
/// Dropping the future closes the connection (HTTP/1), or resets the stream (HTTP/2).
pub(crate) async fn exchange(
    settings: &Settings,
    prepared: &mut PreparedRequest<'_>,
    mut lease: Lease,
) -> Result<Response<ResponseBody>, Failure> {
    let conn = lease.conn.clone();
    let plan = Plan::new(settings, prepared, &lease);

    let upload = if plan.tracks_upload {
        Some(Arc::new(Progress::new(plan.continue_timeout.is_some())))
    } else {
        None
    };
    let body = prepared.upload(upload.as_ref());
    let handler = if plan.handles_informational {
        Some(InformationalHandler::new(prepared, upload.as_ref(), &conn))
    } else {
        None
    };
    let mark = begin(settings, prepared, &conn, upload.as_ref(), &plan);

    let mut wait = HeaderWait {
        meter: &conn.meter,
        is_http1: conn.is_http1(),
        mark,
        upload: upload.as_deref(),
        trace: if conn.is_http1() { None } else { prepared.trace.clone() },
        is_cancelled_by_trace: handler.as_ref().map(|handler| handler.is_cancelled_by_trace.clone()),
        cancelled: prepared.cancel.clone().map(|token| Box::pin(token.cancelled_owned())),
        continue_timer: plan.continue_timeout.map(Timer::new),
        header_timer: settings.response_header_timeout.map(Timer::new),
        watches_meter: plan.watches_meter,
        has_traced_write: false,
    };

    // Build the request inside the call that sends it, because it is large and each move copies it.
    let request = || {
        let mut request = prepared.request(&conn, plan.is_retryable, body, settings.user_agent.as_ref());
        if let Some(handler) = handler {
            handler.register(&mut request);
        }
        request
    };
    let result = match lease.begin() {
        Some(Sender::Http1(sender)) => wait.until_head(pin!(sender.send_request(request()))).await,
        Some(Sender::Http2(sender)) => wait.until_head(pin!(sender.try_send_request(request()))).await,
        None => Err(NoHeader::Ended(Error::new(ErrorKind::ClosedByPeer))),
    };

    let cancelled = wait.cancelled.take();
    let mut response = match result {
        Ok(response) => response,
        Err(no_header) => {
            let is_write_untraced = wait.take_untraced_write();
            let failure = fail(lease, prepared, mark, plan.is_retryable, no_header);
            if is_write_untraced && let Some(trace) = &prepared.trace {
                trace.wrote_request(Err(&failure.error));
            }
            return Err(failure);
        }
    };
    wait.trace_written();
    conn.meter.got_head();

    match handle_header(prepared, &mut lease, upload.as_deref(), &mut response) {
        AfterHeader::Upgraded => lease.detach(),
        AfterHeader::Ended => finish(lease, upload.as_deref(), prepared.trace.as_deref()).await,
        AfterHeader::Body => {
            let trace = prepared.trace.clone();
            return Ok(response.map(|incoming| {
                let body = ActiveBody::new(incoming, lease, upload, trace, settings).cancelled_by(cancelled);
                ResponseBody::new(body, conn)
            }));
        }
    }
    Ok(response.map(|_| ResponseBody::ended(conn)))
}

/// What an attempt needs besides sending its request. Most requests need none of the optional machinery.
struct Plan {
    /// Whether a failure could lead to a retry, so that the request must be kept.
    is_retryable: bool,
    /// How long the body waits for a 100 response. `None` if it doesn't wait.
    continue_timeout: Option<Duration>,
    /// Whether anything listens for 1xx responses.
    handles_informational: bool,
    /// Whether anything needs to know when the request has been written: a trace, a body that waits for a 100
    /// response, or the response header timeout.
    watches_meter: bool,
    /// Whether the body wakes the exchange when it ends. HTTP/2 also needs that handle to stop the body.
    tracks_upload: bool,
}

impl Plan {
    fn new(settings: &Settings, prepared: &PreparedRequest<'_>, lease: &Lease) -> Self {
        let is_http1 = lease.conn.is_http1();
        // An HTTP/2 server may reject a request without processing it, even on a new connection.
        let is_retryable = (lease.history.is_reused || !is_http1) && prepared.body.can_be_sent_again();

        let continue_timeout =
            if prepared.expects_continue && is_http1 { settings.expect_continue_timeout } else { None };
        let handles_informational = prepared.trace.is_some() || continue_timeout.is_some();
        let watches_meter = handles_informational || settings.response_header_timeout.is_some();
        let tracks_upload = !prepared.body.is_empty() && (watches_meter || !is_http1);

        Self { is_retryable, continue_timeout, handles_informational, watches_meter, tracks_upload }
    }
}

/// Prepares the connection for an exchange. Returns its byte counts, which later show whether any were added.
fn begin(
    settings: &Settings,
    prepared: &PreparedRequest<'_>,
    conn: &Conn,
    upload: Option<&Arc<Progress>>,
    plan: &Plan,
) -> Mark {
    if let Some(cause) = prepared.closes {
        conn.expect_close(cause);
    }

    let is_http1 = conn.is_http1();
    let head_max = settings.max_response_header_bytes.saturating_add(read_buf_len_max(settings)) as u64;
    // The limit stops endless 1xx responses. A trace sees each of them, and can cancel the request itself.
    let head_max = if is_http1 && prepared.trace.is_none() { Some(head_max) } else { None };
    let waits_for_flush = is_http1 && plan.watches_meter;
    let traced = match &prepared.trace {
        Some(trace) if is_http1 => Some(Traced::new(trace, upload)),
        _ => None,
    };
    let mark = conn.meter.begin(head_max, waits_for_flush, traced);

    if plan.continue_timeout.is_some()
        && let Some(trace) = &prepared.trace
    {
        trace.wait_100_continue();
    }
    mark
}

/// Handles informational responses: a 100 response releases the body, and a trace receives all of them.
struct InformationalHandler {
    trace: Option<Arc<dyn Trace>>,
    upload: Option<Arc<Progress>>,
    meter: Arc<Meter>,
    /// Set when the trace cancels the request.
    is_cancelled_by_trace: Arc<AtomicBool>,
}

impl InformationalHandler {
    fn new(prepared: &PreparedRequest<'_>, upload: Option<&Arc<Progress>>, conn: &Conn) -> Self {
        Self {
            trace: prepared.trace.clone(),
            upload: upload.cloned(),
            meter: conn.meter.clone(),
            is_cancelled_by_trace: Arc::default(),
        }
    }

    fn register(self, request: &mut Request<Upload>) {
        hyper::ext::on_informational(request, move |response| {
            self.handle(response.status(), response.headers());
        });
    }

    fn handle(&self, status: StatusCode, headers: &HeaderMap) {
        if status == StatusCode::CONTINUE
            && let Some(upload) = &self.upload
        {
            upload.allow();
            if let Some(trace) = &self.trace {
                trace.got_100_continue();
            }
        }

        let Some(trace) = &self.trace else { return };
        if trace.got_1xx(status, headers) == ControlFlow::Break(()) {
            self.is_cancelled_by_trace.store(true, Ordering::Release);
            self.meter.wake_exchange();
        }
    }
}

/// What follows a response header.
enum AfterHeader {
    /// The connection was upgraded and has a new owner.
    Upgraded,
    /// No body.
    Ended,
    /// A body.
    Body,
}

fn handle_header(
    prepared: &PreparedRequest<'_>,
    lease: &mut Lease,
    upload: Option<&Progress>,
    response: &mut Response<Incoming>,
) -> AfterHeader {
    let is_http1 = lease.conn.is_http1();
    let method = prepared.method();
    if !is_http1 && let Some(trace) = &prepared.trace {
        trace.got_first_response_byte();
    }

    let is_tunnel = *method == Method::CONNECT && response.status().is_success();
    if response.status() == StatusCode::SWITCHING_PROTOCOLS || (is_tunnel && is_http1) {
        return AfterHeader::Upgraded;
    }

    response.extensions_mut().remove::<hyper::upgrade::OnUpgrade>();
    if is_http1 {
        lease.conn.learn_idle_max(|| announced_idle_max(response.headers()));
    }
    if *method == Method::CONNECT && is_http1 {
        // A server that rejects a tunnel might interpret data meant for the far end as requests.
        lease.forbid_reuse();
    }

    // If the connection stays open, the server still expects the body that was waiting for a 100 response.
    if let Some(upload) = upload
        && upload.is_paused()
        && !closes_connection(response.version(), response.headers())
    {
        upload.allow();
    }

    if response.body().is_end_stream() { AfterHeader::Ended } else { AfterHeader::Body }
}
