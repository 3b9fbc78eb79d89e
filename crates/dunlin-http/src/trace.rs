//! Request lifecycle hooks, like Go's `net/http/httptrace`.

use std::error::Error as StdError;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, StatusCode};

use crate::conn::ConnInfo;
use crate::dial::Target;
use crate::key::ConnKey;
use crate::stats::CloseCause;

/// An error passed to a hook.
pub type TraceError<'a> = &'a (dyn StdError + 'static);

/// Observes each stage of a request. All methods do nothing by default.
///
/// Attach a trace to one request with [`RequestTrace`], or to all of them with
/// [`Builder::trace`](crate::Builder::trace). Hooks must not block: they run on the transport's tasks, which
/// other requests may depend on. Dial hooks fire for the request that started the dial, even if another
/// connection ends up serving it.
pub trait Trace: Send + Sync + 'static {
    /// Called when the request needs a connection.
    fn get_conn(&self, _key: &ConnKey) {}
    /// Called when the request obtains a new or reused connection.
    fn got_conn(&self, _got: &GotConn<'_>) {}
    /// Called when the exchange completes, with `Ok` if the connection is kept and the reason for closing it
    /// otherwise. As in Go, it isn't called for HTTP/2.
    fn put_idle_conn(&self, _result: Result<(), CloseCause>) {}
    /// Called when a DNS lookup starts.
    fn dns_start(&self, _host: &str) {}
    /// Called when a DNS lookup completes.
    fn dns_done(&self, _host: &str, _result: Result<&[SocketAddr], TraceError<'_>>) {}
    /// Called when a dial starts to connect, which is after its DNS lookup. Trying several of a host's
    /// addresses counts as one dial. A custom dialer does its own lookup, so this is called before it runs.
    fn connect_start(&self, _target: &Target) {}
    /// Called when a dial completes, with the server's address if known. Unlike in Go, a dial whose lookup
    /// fails also calls both connect hooks, so this hook sees every failed dial.
    fn connect_done(&self, _target: &Target, _result: Result<Option<SocketAddr>, TraceError<'_>>) {}
    /// Called when a TLS handshake starts.
    fn tls_handshake_start(&self) {}
    /// Called when a TLS handshake completes, with the protocol that ALPN selected.
    fn tls_handshake_done(&self, _result: Result<Option<&[u8]>, TraceError<'_>>) {}
    /// Called once the request headers have been written to the socket. HTTP/1 only.
    fn wrote_headers(&self) {}
    /// Called when the request starts waiting for a 100 response before sending its body.
    fn wait_100_continue(&self) {}
    /// Called when the 100 response arrives.
    fn got_100_continue(&self) {}
    /// Called for each informational (1xx) response. Return [`ControlFlow::Break`] to cancel the request.
    fn got_1xx(&self, _status: StatusCode, _headers: &HeaderMap) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }
    /// Called once the whole request has been written, or writing it has failed.
    fn wrote_request(&self, _result: Result<(), TraceError<'_>>) {}
    /// Called when the first response byte arrives or, for HTTP/2, when the headers do.
    fn got_first_response_byte(&self) {}
}

/// The connection that a request obtained.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct GotConn<'a> {
    /// The connection.
    pub conn: &'a ConnInfo,
    /// Whether it was reused, or had been idle.
    pub is_reused: bool,
    /// How long it had been idle. `None` if it is new, or came directly from another request.
    pub idle_for: Option<Duration>,
}

/// An extension that traces a single request: `request.extensions_mut().insert(RequestTrace::new(trace))`.
#[derive(Clone)]
pub struct RequestTrace(pub(crate) Arc<dyn Trace>);

impl RequestTrace {
    /// Creates the extension.
    #[must_use]
    pub fn new(trace: Arc<dyn Trace>) -> Self {
        Self(trace)
    }
}

impl std::fmt::Debug for RequestTrace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RequestTrace").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for dyn Trace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("dyn Trace")
    }
}
