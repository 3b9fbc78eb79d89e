//! Passes one request to the web app, and its response back. Both bodies stream.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Once};
use std::task::{Context, Poll};

use dunlin::bytes::Bytes;
use dunlin_http::{BoxError, RequestBody, ResponseBody};
use dunlin_net::is_internal;
use http::header::CONNECTION;
use http::request::Parts;
use http::uri::{Authority, Scheme};
use http::{HeaderValue, Method, Request, Response, Uri, Version};
use hyper::body::{Body, Frame, Incoming, SizeHint};

use super::WebOptions;
use super::failure::{Failure, Meter};
use super::headers::{self, FORWARDED_PROTO};
use super::link::Link;
use super::progress::Stage;
use super::running::Running;
use super::upstreams::Upstreams;

/// What all connections share.
pub(super) struct Proxy {
    pub(super) upstreams: Arc<Upstreams>,
    pub(super) options: WebOptions,
    pub(super) meter: Meter,
    /// It names the pool. The app sees the client's `Host`.
    authority: Authority,
    unlisted_proxy: Once,
    running: Running,
}

/// A failure, with the transport's error if it has one.
struct Failed(Failure, Option<dunlin_http::Error>);

impl From<Failure> for Failed {
    fn from(failure: Failure) -> Self {
        Self(failure, None)
    }
}

impl Proxy {
    pub(super) fn new(upstreams: Arc<Upstreams>, options: WebOptions, running: Running) -> Self {
        let authority = Authority::from_static("localhost");
        Self { upstreams, options, meter: Meter::new(), authority, unlisted_proxy: Once::new(), running }
    }

    /// Turns the client's head into the app's.
    fn rewrite(&self, head: &mut Parts, link: &Link) -> Result<(), Failure> {
        let mut state = link.state.lock();
        state.exchange.running = Some(self.running.begin()?);
        let request = state.exchange.request.as_ref().ok_or(Failure::BadRequest)?;
        if !request.is_admitted() {
            return Err(Failure::Overloaded);
        }

        let reported = if request.is_from_proxy { headers::proxy_reports_https(&head.headers) } else { None };
        let may_be_proxy = !request.is_from_proxy && request.client.is_some_and(is_internal);
        if may_be_proxy && head.headers.contains_key(FORWARDED_PROTO) {
            self.unlisted_proxy.call_once(warn_of_unlisted_proxy);
        }
        let is_https = self.options.is_https || reported.unwrap_or(request.is_tls);
        if !request.is_from_proxy {
            headers::remove_vendor_addresses(&mut head.headers);
        }
        headers::rewrite_request(&mut head.headers, request.client, is_https);

        let mut target = std::mem::take(&mut head.uri).into_parts();
        target.scheme = Some(Scheme::HTTP);
        target.authority = Some(self.authority.clone());
        head.uri = Uri::from_parts(target).map_err(|_| Failure::BadRequest)?;
        head.version = Version::HTTP_11;
        head.extensions.clear();
        if head.method == Method::CONNECT { Err(Failure::BadRequest) } else { Ok(()) }
    }

    async fn send(
        &self,
        request: Request<Incoming>,
        link: &Arc<Link>,
    ) -> Result<Response<ResponseBody>, Failed> {
        let (mut head, body) = request.into_parts();
        self.rewrite(&mut head, link)?;
        let len_max = self.options.body_len_max;
        if body.size_hint().lower() > len_max {
            return Err(Failure::TooLarge.into());
        }
        let body = if body.is_end_stream() {
            RequestBody::empty()
        } else {
            RequestBody::stream(Upload { body, len_max, link: link.clone() })
        };

        let upstream = self.upstreams.current().await?;
        link.state.lock().exchange.upstream = Some(upstream.clone());
        upstream.requests.round_trip(Request::from_parts(head, body)).await.map_err(|error| {
            // The transport sends an idempotent request again if its connection closes, so one that has ended
            // the process may fail only in that second attempt.
            Failed(if error.has_sent_bytes() { Failure::Lost } else { Failure::Unavailable }, Some(error))
        })
    }
}

fn warn_of_unlisted_proxy() {
    tracing::warn!(
        "ignored X-Forwarded-Proto from a private address, so the web app sees the proxy's address and \
         protocol, and sets no secure cookies; set clients.proxies and clients.proxy_header (logged once)"
    );
}

/// hyper calls this as soon as it has parsed the head, and before it reads again.
pub(super) fn forward(
    request: Request<Incoming>,
    link: Arc<Link>,
    proxy: Arc<Proxy>,
) -> impl Future<Output = Result<Response<Download>, Infallible>> + Send {
    let mut state = link.state.lock();
    // Only hyper knows where a chunked body ends, so such a request is its connection's last.
    state.readable_len = request.body().size_hint().exact().unwrap_or(u64::MAX);
    state.is_last = request.version() != Version::HTTP_11 || headers::asks_to_close(request.headers());
    state.exchange.uri = Some(request.uri().clone());
    drop(state);
    let is_get = request.method() == Method::GET;

    async move {
        let result = {
            let mut sending = pin!(proxy.send(request, &link));
            poll_fn(|cx| {
                let failure = link.state.lock().exchange.failure.take();
                failure.map_or_else(|| sending.as_mut().poll(cx), |failure| Poll::Ready(Err(failure.into())))
            })
            .await
        };
        Ok(respond(result, is_get, link, proxy))
    }
}

fn respond(
    result: Result<Response<ResponseBody>, Failed>,
    is_get: bool,
    link: Arc<Link>,
    proxy: Arc<Proxy>,
) -> Response<Download> {
    let mut state = link.state.lock();
    let response = result.unwrap_or_else(|Failed(failure, error)| {
        proxy.meter.report(failure, state.exchange.path(), error.as_ref().map(|error| error as _));
        failure.response()
    });
    let (mut head, body) = response.into_parts();
    proxy.meter.count_response(head.status);

    headers::rewrite_response(&mut head.headers);
    state.is_last |= state.readable_len > 0 || !state.may_keep_alive || link.recall.is_draining();
    if state.is_last {
        head.headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    // Browsers reconnect only to a GET. Any other stream that ended early would pass for a complete one.
    if is_get && headers::is_event_stream(&head.headers) {
        // It ends only after the rooms, so they can't wait for it.
        state.exchange.running = None;
        state.progress.enter(Stage::Streaming);
    } else {
        state.progress.enter(Stage::Responding);
    }
    drop(state);

    Response::from_parts(head, Download { body, link, proxy })
}

/// A request's body on its way to the app.
struct Upload {
    body: Incoming,
    /// How many more bytes it may have.
    len_max: u64,
    link: Arc<Link>,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Self { body, len_max, link } = &mut *self;
        let polled = Pin::new(body).poll_frame(cx);
        let mut state = link.state.lock();
        state.progress.awaits_upload = polled.is_pending();

        let failure = match polled {
            Poll::Pending => return Poll::Pending,
            Poll::Ready(None) => return Poll::Ready(None),
            Poll::Ready(Some(Err(_))) => Failure::BadRequest,
            Poll::Ready(Some(Ok(frame))) => {
                let len = frame.data_ref().map_or(0, Bytes::len) as u64;
                if len <= *len_max {
                    *len_max -= len;
                    state.progress.advance();
                    return Poll::Ready(Some(Ok(frame)));
                }
                Failure::TooLarge
            }
        };
        state.exchange.failure = Some(failure);
        Poll::Ready(Some(Err(failure.text().into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.link.state.lock().progress.awaits_upload = false;
    }
}

/// A response's body on its way to the client. Dropping it ends the exchange.
pub(super) struct Download {
    body: ResponseBody,
    link: Arc<Link>,
    proxy: Arc<Proxy>,
}

impl Body for Download {
    type Data = Bytes;
    type Error = dunlin_http::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if self.link.state.lock().exchange.is_stream_over {
            return Poll::Ready(None);
        }

        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if let Poll::Ready(Some(Err(error))) = &polled {
            let exchange = &self.link.state.lock().exchange;
            self.proxy.meter.report(exchange.failure.unwrap_or(Failure::Lost), exchange.path(), Some(error));
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.link.state.lock().end_exchange();
    }
}
