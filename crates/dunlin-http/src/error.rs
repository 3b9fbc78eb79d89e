//! The crate's error type and error kinds.

use std::error::Error as StdError;
use std::{fmt, io};

use crate::dial::proxies::ProxyError;
use crate::key::ConnKey;
use crate::stats::CloseCause;

/// An error from a user-supplied function or body.
pub type BoxError = Box<dyn StdError + Send + Sync>;

/// An error that left a request without a complete response.
///
/// It carries a [`kind`](Self::kind) and the request's destination, and records whether any of the request
/// was sent. If nothing was, the server has not received the request.
#[derive(Debug)]
pub struct Error(Box<Inner>);

#[derive(Debug)]
struct Inner {
    kind: ErrorKind,
    target: Option<ConnKey>,
    has_sent: bool,
    source: Option<BoxError>,
}

/// Error categories, distinguished by what the caller can do about them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The request is invalid. Nothing was sent.
    InvalidRequest(InvalidRequest),
    /// The connection could not be established.
    Dial,
    /// Connecting to the proxy failed, the proxy rejected the connection, or its URL is invalid.
    Proxy,
    /// The TLS handshake failed, for example because the certificate was rejected.
    Tls,
    /// A timeout expired.
    Timeout(TimeoutKind),
    /// The request was canceled by its [`CancelOn`](crate::CancelOn), or its connection was evicted.
    Cancelled,
    /// The server closed the connection before the end of the response, or the connection's runtime shut
    /// down.
    ClosedByPeer,
    /// A limit was reached.
    Limit(LimitKind),
    /// The response is not valid HTTP.
    Protocol,
    /// The request body returned an error.
    Body,
}

/// Why a request is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidRequest {
    /// The URI has no scheme, or one other than `http` and `https`.
    #[error("the URI scheme is not http or https")]
    Scheme,
    /// The URI has no host.
    #[error("the URI has no host")]
    Host,
    /// `Content-Length` differs from the length of the body.
    #[error("Content-Length does not match the body length")]
    ContentLength,
    /// The `Host` header of a `CONNECT` request is not a valid authority.
    #[error("the Host header is not a valid authority")]
    Authority,
}

/// The timeout that expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum TimeoutKind {
    /// `dial_timeout`.
    Dial,
    /// `tls_handshake_timeout`.
    TlsHandshake,
    /// `wait_timeout`: the host was at its connection limit, and every connection was busy.
    Wait,
    /// `response_header_timeout`: no response after the request was sent.
    ResponseHeader,
    /// `read_timeout`: no data from the server.
    Read,
    /// `write_timeout`: the server accepted no data.
    Write,
    /// The deadline for the whole exchange. See [`DeadlineLayer`](crate::layer::DeadlineLayer).
    Deadline,
}

/// The limit that was reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LimitKind {
    /// `max_waiting_per_host`: too many requests are already waiting for a connection.
    Waiting,
    /// `max_response_header_bytes` or `max_response_headers`: the response header is too large.
    ResponseHeader,
    /// A [`ClientConn`](crate::ClientConn) is at its limit of concurrent requests.
    InFlight,
}

impl Error {
    /// Creates an error for a request of which nothing was sent, such as in a fake
    /// [`RoundTripper`](crate::RoundTripper).
    #[must_use]
    pub fn new(kind: ErrorKind) -> Self {
        Self(Box::new(Inner { kind, target: None, has_sent: false, source: None }))
    }

    /// Sets the underlying cause.
    #[must_use]
    pub fn with_source(mut self, source: impl Into<BoxError>) -> Self {
        self.0.source = Some(source.into());
        self
    }

    /// Sets the request's destination.
    #[must_use]
    pub fn with_target(mut self, target: &ConnKey) -> Self {
        self.0.target = Some(target.clone());
        self
    }

    /// Sets whether the server may have received the request.
    #[must_use]
    pub fn with_sent_bytes(mut self, has_sent: bool) -> Self {
        self.0.has_sent = has_sent;
        self
    }

    pub(crate) fn timeout(kind: TimeoutKind) -> Self {
        Self::new(ErrorKind::Timeout(kind))
    }

    /// Converts a hyper error.
    pub(crate) fn from_hyper(error: hyper::Error) -> Self {
        let kind = kind_of(&error);
        Self::new(kind).with_source(error)
    }

    /// Creates the error for a failed write to the request's connection.
    pub(crate) fn from_write(error: io::Error) -> Self {
        let deadline = error.get_ref().and_then(|inner| inner.downcast_ref::<IoDeadline>());
        let kind = deadline.map_or(ErrorKind::ClosedByPeer, |deadline| ErrorKind::Timeout(deadline.0));
        Self::new(kind).with_source(error)
    }

    /// Creates the error for a request whose connection was closed with `cause`.
    pub(crate) fn from_close(cause: CloseCause) -> Self {
        match cause {
            CloseCause::Evicted | CloseCause::CloseIdle | CloseCause::Cancelled => {
                Self::new(ErrorKind::Cancelled)
            }
            _ => Self::new(ErrorKind::ClosedByPeer),
        }
    }

    /// Returns the error's kind.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns the request's destination, if known.
    #[must_use]
    pub fn target(&self) -> Option<&ConnKey> {
        self.0.target.as_ref()
    }

    /// Returns whether any of the request was sent. If not, the server has not received it.
    #[must_use]
    pub fn has_sent_bytes(&self) -> bool {
        self.0.has_sent
    }

    /// Whether the request definitely never reached the server, and a retry may succeed.
    pub(crate) fn is_unsent(&self) -> bool {
        let is_hopeless = matches!(self.0.kind, ErrorKind::InvalidRequest(_) | ErrorKind::Cancelled);
        let has_invalid_proxy = self.0.source.as_ref().is_some_and(|source| source.is::<ProxyError>());
        !self.0.has_sent && !is_hopeless && !has_invalid_proxy
    }

    /// Returns whether a timeout expired.
    #[must_use]
    pub fn is_timeout(&self) -> bool {
        self.0.kind.is_timeout()
    }

    /// Returns whether the error occurred while connecting: in the dial, at the proxy or in the TLS
    /// handshake.
    #[must_use]
    pub fn is_connect(&self) -> bool {
        use TimeoutKind::{Dial, TlsHandshake};
        matches!(
            self.0.kind,
            ErrorKind::Dial | ErrorKind::Proxy | ErrorKind::Tls | ErrorKind::Timeout(Dial | TlsHandshake)
        )
    }

    /// Returns whether the request was canceled.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.0.kind == ErrorKind::Cancelled
    }
}

impl From<ErrorKind> for Error {
    fn from(kind: ErrorKind) -> Self {
        Self::new(kind)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.kind)?;
        if let Some(target) = &self.0.target {
            write!(f, " ({target})")?;
        }
        Ok(())
    }
}

impl ErrorKind {
    pub(crate) const fn is_timeout(self) -> bool {
        matches!(self, Self::Timeout(_))
    }
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::InvalidRequest(what) => return write!(f, "invalid request: {what}"),
            Self::Dial => "failed to connect",
            Self::Proxy => "failed to connect through the proxy",
            Self::Tls => "TLS handshake failed",
            Self::Cancelled => "request cancelled",
            Self::ClosedByPeer => "connection closed before the response was complete",
            Self::Protocol => "malformed HTTP response",
            Self::Body => "error in the request body",
            Self::Timeout(TimeoutKind::Dial) => "connection timed out",
            Self::Timeout(TimeoutKind::TlsHandshake) => "TLS handshake timed out",
            Self::Timeout(TimeoutKind::Wait) => "timed out while waiting for a free connection",
            Self::Timeout(TimeoutKind::ResponseHeader) => "timed out while waiting for the response header",
            Self::Timeout(TimeoutKind::Read) => "read timed out",
            Self::Timeout(TimeoutKind::Write) => "write timed out",
            Self::Timeout(TimeoutKind::Deadline) => "request deadline exceeded",
            Self::Limit(LimitKind::Waiting) => "too many requests are waiting for a connection to this host",
            Self::Limit(LimitKind::ResponseHeader) => "response header too large",
            Self::Limit(LimitKind::InFlight) => "connection has reached its limit of concurrent requests",
        };
        f.write_str(text)
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.0.source.as_deref().map(|source| source as &(dyn StdError + 'static))
    }
}

/// Marks an [`io::Error`] from the wrapped socket as an I/O timeout.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("{}", ErrorKind::Timeout(self.0))]
pub(crate) struct IoDeadline(pub(crate) TimeoutKind);

/// Marks an [`io::Error`] from the wrapped socket as an oversized response head.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("{}", ErrorKind::Limit(LimitKind::ResponseHeader))]
pub(crate) struct HeadTooLong;

/// An error from a request body. The type tells it apart from the other errors that hyper blames on its user.
#[derive(Debug, thiserror::Error)]
#[error("failed to read the request body")]
pub(crate) struct UploadError(#[source] pub(crate) BoxError);

/// Whether the connection's task was dropped during the request, as when its runtime shuts down. hyper has no
/// method for this. Besides a body's error, it is a client's only user error with a cause.
pub(crate) fn is_task_gone(error: &hyper::Error) -> bool {
    error.is_user()
        && !error.is_body_write_aborted()
        && error.source().is_some_and(|cause| !cause.is::<UploadError>())
}

pub(crate) fn kind_of(error: &hyper::Error) -> ErrorKind {
    if error.is_parse_too_large() {
        return ErrorKind::Limit(LimitKind::ResponseHeader);
    }
    if error.is_parse() {
        return ErrorKind::Protocol;
    }
    if error.is_user() && !is_task_gone(error) {
        return ErrorKind::Body;
    }

    let mut source = error.source();
    while let Some(error) = source {
        if let Some(error) = error.downcast_ref::<io::Error>() {
            return kind_of_io(error);
        }
        if let Some(error) = error.downcast_ref::<h2::Error>()
            && !error.is_io()
        {
            return kind_of_http2(error);
        }
        source = error.source();
    }
    ErrorKind::ClosedByPeer
}

fn kind_of_io(error: &io::Error) -> ErrorKind {
    let Some(inner) = error.get_ref() else { return ErrorKind::ClosedByPeer };
    if inner.is::<HeadTooLong>() {
        return ErrorKind::Limit(LimitKind::ResponseHeader);
    }

    let deadline = inner.downcast_ref::<IoDeadline>();
    deadline.map_or(ErrorKind::ClosedByPeer, |deadline| ErrorKind::Timeout(deadline.0))
}

fn kind_of_http2(error: &h2::Error) -> ErrorKind {
    if error.is_reset() && !error.is_remote() && !error.is_library() {
        // hyper resets the stream of a request whose body fails, without giving the reason.
        return ErrorKind::Body;
    }

    let is_end = error.is_go_away() || error.is_reset();
    if is_end && error.is_remote() { ErrorKind::ClosedByPeer } else { ErrorKind::Protocol }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_message_has_kind_and_target_but_not_the_source() {
        let key = ConnKey::of(&"http://example.com:8080/".parse().unwrap()).unwrap();
        let error = Error::new(ErrorKind::Dial).with_target(&key).with_source(io::Error::other("no route"));
        assert_eq!(error.to_string(), "failed to connect (http://example.com:8080)");
        assert_eq!(error.source().unwrap().to_string(), "no route");
    }

    #[test]
    fn retry_may_cure_an_unreachable_proxy_but_not_an_invalid_one() {
        assert!(Error::new(ErrorKind::Proxy).with_source(io::Error::other("no route")).is_unsent());
        assert!(!Error::new(ErrorKind::Proxy).with_source(ProxyError::Port).is_unsent());
    }

    #[test]
    fn a_timeout_of_the_dial_is_a_timeout_and_a_failure_to_connect() {
        let error = Error::timeout(TimeoutKind::Dial);
        assert!(error.is_timeout() && error.is_connect() && !error.is_cancelled());
        assert!(!Error::timeout(TimeoutKind::ResponseHeader).is_connect());
    }
}
