//! Runs one attempt of a request on one connection.
//!
//! Read next: `header_wait.rs`, which waits for the response, and `failure.rs`, which decides about retries.

use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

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
    let (is_http1, conn) = (lease.conn.is_http1(), lease.conn.clone());
    // An HTTP/2 server may reject a request without processing it, even on a new connection.
    let can_repeat = (lease.reuse.is_reused || !is_http1) && prepared.body.can_be_sent_again();
    let pause = settings.expect_continue_timeout.filter(|_| prepared.expects_continue && is_http1);
    let has_informational_handler = prepared.trace.is_some() || pause.is_some();
    let watches_meter = has_informational_handler || settings.response_header_timeout.is_some();
    // An observed body wakes the exchange when it ends. HTTP/2 also needs the progress handle to stop the
    // body.
    let is_observed = !prepared.body.is_empty() && (watches_meter || !is_http1);
    let upload = is_observed.then(|| Arc::new(Progress::new(pause.is_some())));
    let body = prepared.upload(upload.as_ref());
    let handler =
        has_informational_handler.then(|| InformationalHandler::new(prepared, upload.as_ref(), &conn));
    if let Some(cause) = prepared.closes {
        conn.ends_with_exchange(cause);
    }
    let mark = begin(settings, prepared, &conn, upload.as_ref(), watches_meter);
    if let (Some(trace), true) = (&prepared.trace, pause.is_some()) {
        trace.wait_100_continue();
    }

    let mut watch = HeaderWait {
        meter: &conn.meter,
        is_http1,
        mark,
        upload: upload.as_deref(),
        trace: if is_http1 { None } else { prepared.trace.clone() },
        is_cancelled_by_trace: handler.as_ref().map(|handler| handler.is_cancelled_by_trace.clone()),
        cancelled: prepared.cancel.clone().map(|token| Box::pin(token.cancelled_owned())),
        pause: pause.map(|limit| Timer { limit, sleep: None }),
        header: settings.response_header_timeout.map(|limit| Timer { limit, sleep: None }),
        watches_meter,
        is_written: false,
    };
    // Build the request inside the call that sends it, because it is large and each move copies it.
    let request = || {
        let mut request = prepared.request(&conn, can_repeat, body, settings.user_agent.as_ref());
        if let Some(handler) = handler {
            handler.register(&mut request);
        }
        request
    };
    let result = match lease.begin() {
        Some(Sender::Http1(sender)) => watch.until_head(pin!(sender.send_request(request()))).await,
        Some(Sender::Http2(sender)) => watch.until_head(pin!(sender.try_send_request(request()))).await,
        None => Err(NoHeader::Ended(Error::new(ErrorKind::ClosedByPeer))),
    };
    let cancelled = watch.cancelled.take();
    let mut response = match result {
        Ok(response) => response,
        Err(no_header) => {
            let is_unwritten = !watch.is_written && watch.trace.is_some() || conn.meter.ends_unwritten();
            let failure = fail(lease, prepared, mark, can_repeat, no_header);
            if let (true, Some(trace)) = (is_unwritten, &prepared.trace) {
                trace.wrote_request(Err(&failure.error));
            }
            return Err(failure);
        }
    };
    watch.trace_written();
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

/// Prepares the connection's meter for an exchange.
fn begin(
    settings: &Settings,
    prepared: &PreparedRequest<'_>,
    conn: &Conn,
    upload: Option<&Arc<Progress>>,
    watches_meter: bool,
) -> Mark {
    let is_http1 = conn.is_http1();
    let head_max = (settings.max_response_header_bytes + read_buf_len_max(settings)) as u64;
    let head_max = (is_http1 && prepared.trace.is_none()).then_some(head_max);
    // Three things need to know when the request has been written: a trace, a body waiting for a 100
    // response, and the response header timeout.
    let waits_for_flush = is_http1 && watches_meter;
    let traced = prepared.trace.as_ref().filter(|_| is_http1).map(|trace| Traced::new(trace, upload));
    conn.meter.begin(head_max, waits_for_flush, traced)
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
        if let (StatusCode::CONTINUE, Some(upload)) = (status, &self.upload) {
            upload.allow();
            if let Some(trace) = &self.trace {
                trace.got_100_continue();
            }
        }
        let flow = self.trace.as_ref().map(|trace| trace.got_1xx(status, headers));
        if flow == Some(ControlFlow::Break(())) {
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
    let (is_http1, method) = (lease.conn.is_http1(), prepared.method());
    if let Some(trace) = prepared.trace.as_ref().filter(|_| !is_http1) {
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
        lease.end_with_this();
    }
    // If the connection stays open, the server still expects the body that was waiting for a 100 response.
    if let Some(upload) = upload.filter(|upload| upload.is_paused())
        && !closes_connection(response.version(), response.headers())
    {
        upload.allow();
    }
    if response.body().is_end_stream() { AfterHeader::Ended } else { AfterHeader::Body }
}
