//! A validated request, with the data that all its attempts share.

use std::sync::Arc;
use std::time::Duration;

use http::header::{
    CONNECTION, CONTENT_LENGTH, EXPECT, HOST, PROXY_AUTHORIZATION, TRANSFER_ENCODING, UPGRADE, USER_AGENT,
};
use http::request::Parts;
use http::uri::{Authority, PathAndQuery};
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, Version};
use http_body::Body as _;
use tokio_util::sync::CancellationToken;

use crate::body::{Progress, RequestBody, Source, Upload};
use crate::config::Settings;
use crate::conn::Conn;
use crate::dial::{DialRequest, Dialer, Route, Target};
use crate::error::{Error, ErrorKind, InvalidRequest};
use crate::key::{ConnKey, Scheme};
use crate::stats::CloseCause;
use crate::trace::{RequestTrace, Trace};
use crate::userinfo;

/// A request extension whose token cancels the request, including reads from its response body.
///
/// Dropping the request future or the response body has the same effect. Use the token to cancel from another
/// task.
#[derive(Debug, Clone)]
pub struct CancelOn(pub CancellationToken);

pub(crate) struct PreparedRequest<'a> {
    pub(crate) key: ConnKey,
    pub(crate) body: Source,
    /// Value of the `Content-Length` header.
    announced: Option<u64>,
    pub(crate) trace: Option<Arc<dyn Trace>>,
    pub(crate) cancel: Option<CancellationToken>,
    pub(crate) is_idempotent: bool,
    pub(crate) expects_continue: bool,
    /// Set if the connection has to be closed after the request.
    pub(crate) closes: Option<CloseCause>,
    /// An attempt clones the headers if a retry may follow, and takes them otherwise.
    head: &'a mut Parts,
    detour: Option<Box<Detour>>,
    /// The request's extensions, if any, for the dialer. Cloning them runs the caller's code, so it happens
    /// before the pool is locked.
    values: Option<Arc<Extensions>>,
}

/// Rarely used fields, boxed to keep the common case small.
struct Detour {
    /// The proxy and the origin server's key, which supplies the tunnel destination and the `Host` value.
    proxy: Option<(Route, ConnKey)>,
    /// Destination of a `CONNECT` request.
    connect: Option<Authority>,
}

impl<'a> PreparedRequest<'a> {
    pub(crate) fn new(
        head: &'a mut Parts,
        body: RequestBody,
        settings: &Settings,
        dialer: &Dialer,
    ) -> Result<Self, Error> {
        let invalid = |what| Error::new(ErrorKind::InvalidRequest(what));
        let scheme = Scheme::of(&head.uri).ok_or_else(|| invalid(InvalidRequest::Scheme))?;
        let key = head.uri.authority().and_then(|authority| ConnKey::new(scheme, authority));
        let mut key = key.ok_or_else(|| invalid(InvalidRequest::Host))?;
        let announced = announced_length(&head.headers, &body).map_err(invalid)?;
        let connect = connect_target(head, &key).map_err(invalid)?;

        userinfo::authorize(head, settings);
        let proxy = dialer.route(&key)?.map(|route| (route, key.clone()));
        if let Some((route, _)) = &proxy {
            key = route_through_proxy(head, key, route);
        }
        if scheme == Scheme::Https && head.headers.contains_key(UPGRADE) {
            key = key.with_http1_only();
        }
        let has_detour = proxy.is_some() || connect.is_some();
        let detour = if has_detour { Some(Box::new(Detour { proxy, connect })) } else { None };

        let closes = announce_close(&mut head.headers, settings);
        let body = Source::new(body.0);

        let extensions = &mut head.extensions;
        let trace = extensions.remove::<RequestTrace>().map(|trace| trace.0);
        let cancel = extensions.remove::<CancelOn>().map(|cancel| cancel.0);
        let values = if extensions.is_empty() { None } else { Some(Arc::new(extensions.clone())) };

        Ok(Self {
            expects_continue: !body.is_empty() && has_value(&head.headers, &EXPECT, "100-continue"),
            is_idempotent: is_idempotent(head),
            closes,
            cancel,
            trace: trace.or_else(|| settings.trace.clone()),
            key,
            body,
            announced,
            head,
            detour,
            values,
        })
    }

    fn proxy(&self) -> Option<&(Route, ConnKey)> {
        self.detour.as_ref().and_then(|detour| detour.proxy.as_ref())
    }

    /// Returns the origin server, whether or not a proxy is used. It supplies the dial destination and the
    /// `Host` value.
    fn origin(&self) -> &ConnKey {
        self.proxy().map_or(&self.key, |(_, origin)| origin)
    }

    /// The dial request for a connection.
    pub(crate) fn dial_request(&self) -> DialRequest {
        DialRequest {
            key: self.key.clone(),
            target: Target::of_key(self.origin()),
            route: self.proxy().map(|(route, _)| route.clone()),
            values: self.values.clone().unwrap_or_default(),
            trace: self.trace.clone(),
        }
    }

    /// The body for one attempt.
    pub(crate) fn upload(&self, progress: Option<&Arc<Progress>>) -> Upload {
        self.body.attempt(self.announced, progress)
    }

    /// The request method.
    pub(crate) fn method(&self) -> &Method {
        &self.head.method
    }

    /// Builds the request for one attempt, in the form that the connection's protocol requires. Set `keeps`
    /// if another attempt may follow. `user_agent` is the default `User-Agent` header.
    pub(crate) fn request(
        &mut self,
        conn: &Conn,
        keeps: bool,
        body: Upload,
        user_agent: Option<&HeaderValue>,
    ) -> Request<Upload> {
        let is_http1 = conn.is_http1();
        let has_no_body = body.is_end_stream();
        let mut request = Request::new(body);
        *request.uri_mut() = self.uri(is_http1);
        request.method_mut().clone_from(&self.head.method);
        self.lend_headers(&mut request, keeps);
        if let Some(agent) = user_agent {
            request.headers_mut().entry(USER_AGENT).or_insert_with(|| agent.clone());
        }

        if !is_http1 {
            *request.version_mut() = Version::HTTP_2;
            request.headers_mut().remove(HOST);
            request.headers_mut().remove(CONNECTION);
            return request;
        }

        // Added last, so that the stored header need not be copied for it.
        if !request.headers().contains_key(HOST) {
            request.headers_mut().insert(HOST, conn.host(self.origin()));
        }
        if has_no_body
            && announces_no_body(request.method())
            && !request.headers().contains_key(TRANSFER_ENCODING)
        {
            request.headers_mut().entry(CONTENT_LENGTH).or_insert(HeaderValue::from_static("0"));
        }
        request
    }

    /// Gives an attempt the headers and the extensions. With `keeps`, a copy remains for the next attempt.
    fn lend_headers(&mut self, request: &mut Request<Upload>, keeps: bool) {
        if keeps {
            // Copying a header map allocates, even if it is empty. The original is sent, because a copy has
            // no room for more headers.
            if !self.head.headers.is_empty() {
                let copy = self.head.headers.clone();
                *request.headers_mut() = std::mem::replace(&mut self.head.headers, copy);
            }
            request.extensions_mut().clone_from(&self.head.extensions);
        } else {
            *request.headers_mut() = std::mem::take(&mut self.head.headers);
            *request.extensions_mut() = std::mem::take(&mut self.head.extensions);
        }
    }

    fn uri(&self, is_http1: bool) -> Uri {
        let connect = self.detour.as_ref().and_then(|detour| detour.connect.as_ref());
        if is_http1 && let Some(authority) = connect {
            return Uri::from(authority.clone());
        }

        let is_shared_proxy =
            self.proxy().is_some_and(|(route, origin)| route.takes_requests_for(origin.scheme()));
        if !is_http1 || is_shared_proxy {
            return self.uri_as_asked();
        }
        let path = self.head.uri.path_and_query();
        Uri::from(path.cloned().unwrap_or_else(|| PathAndQuery::from_static("/")))
    }

    /// Returns the URI with its authority taken from the `Host` header, and without userinfo.
    fn uri_as_asked(&self) -> Uri {
        let host = self.head.headers.get(HOST);
        let asked = host.and_then(|host| Authority::try_from(host.as_bytes()).ok());
        let canonical = Target::of_key(self.origin()).uri();
        let mut parts = self.head.uri.clone().into_parts();
        parts.authority = asked.or_else(|| canonical.authority().cloned());
        // Cannot fail, since all parts come from valid URIs.
        Uri::from_parts(parts).unwrap_or(canonical)
    }
}

/// Returns the destination of a `CONNECT` request, and `None` for any other method.
fn connect_target(head: &Parts, key: &ConnKey) -> Result<Option<Authority>, InvalidRequest> {
    if head.method != Method::CONNECT {
        return Ok(None);
    }

    match head.headers.get(HOST) {
        Some(host) => Authority::try_from(host.as_bytes()).map(Some).map_err(|_| InvalidRequest::Authority),
        None => Ok(Some(key.authority().clone())),
    }
}

/// Returns the key of the connections through a proxy. If the proxy reads the request, adds its credentials.
fn route_through_proxy(head: &mut Parts, key: ConnKey, route: &Route) -> ConnKey {
    let is_shared = route.takes_requests_for(key.scheme());
    if let (true, Some(auth)) = (is_shared, &route.auth) {
        head.headers.entry(PROXY_AUTHORIZATION).or_insert_with(|| auth.clone());
    }
    key.through(&route.uri, is_shared)
}

/// Returns why the connection must close after this request, and makes sure that its headers say so.
fn announce_close(headers: &mut HeaderMap, settings: &Settings) -> Option<CloseCause> {
    let is_announced = has_value(headers, &CONNECTION, "close");
    if settings.pool.keeps_alive {
        return if is_announced { Some(CloseCause::Exchange) } else { None };
    }

    if !is_announced {
        headers.append(CONNECTION, HeaderValue::from_static("close"));
    }
    Some(CloseCause::KeepAlivesDisabled)
}

/// Follows Go: either the method or a caller-supplied header makes a request idempotent.
fn is_idempotent(head: &Parts) -> bool {
    const KEY: HeaderName = HeaderName::from_static("idempotency-key");
    const OLD_KEY: HeaderName = HeaderName::from_static("x-idempotency-key");
    matches!(head.method, Method::GET | Method::HEAD | Method::OPTIONS | Method::TRACE)
        || head.headers.contains_key(KEY)
        || head.headers.contains_key(OLD_KEY)
}

/// Whether a header with a comma-separated list contains a value.
fn has_value(headers: &HeaderMap, name: &HeaderName, value: &str) -> bool {
    headers
        .get_all(name)
        .iter()
        .filter_map(|line| line.to_str().ok())
        .any(|line| line.split(',').any(|part| part.trim().eq_ignore_ascii_case(value)))
}

/// Whether the connection is closed after this response. In HTTP/1.0 that is the default.
pub(super) fn closes_connection(version: Version, headers: &HeaderMap) -> bool {
    let is_kept = version != Version::HTTP_10 || has_value(headers, &CONNECTION, "keep-alive");
    !is_kept || has_value(headers, &CONNECTION, "close")
}

/// The server's idle timeout, from `Keep-Alive: timeout=5, max=100`.
pub(super) fn announced_idle_max(headers: &HeaderMap) -> Option<Duration> {
    const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");
    let parts = headers.get(KEEP_ALIVE)?.to_str().ok()?.split(',');
    let values = parts.filter_map(|part| part.split_once('='));
    let timeout = values.into_iter().find(|(name, _)| name.trim().eq_ignore_ascii_case("timeout"));
    timeout?.1.trim().parse::<u32>().ok().map(|seconds| Duration::from_secs(seconds.into()))
}

/// Parses `Content-Length`, and fails if it is inconsistent with the body.
fn announced_length(headers: &HeaderMap, body: &RequestBody) -> Result<Option<u64>, InvalidRequest> {
    let Some(value) = headers.get(CONTENT_LENGTH) else { return Ok(None) };
    let announced = value.to_str().ok().and_then(|value| value.parse::<u64>().ok());
    let announced = announced.ok_or(InvalidRequest::ContentLength)?;
    match body.exact_len() {
        Some(len) if len != announced => Err(InvalidRequest::ContentLength),
        _ => Ok(Some(announced)),
    }
}

/// Whether this method needs a `Content-Length` even without a body. Some servers respond with 411 otherwise.
fn announces_no_body(method: &Method) -> bool {
    matches!(*method, Method::POST | Method::PUT | Method::PATCH)
}
