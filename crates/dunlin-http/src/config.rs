//! Transport settings: the types that [`Builder`](crate::Builder) accepts, and the internal [`Settings`].

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;

use crate::limits;
use crate::pool::PoolConfig;

/// Maximum number of idle connections per host. Corresponds to Go's `MaxIdleConnsPerHost`, where zero means 2
/// and a negative number means none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum MaxIdlePerHost {
    /// Keep no idle connections, so each connection serves one request. Unlike disabling keep-alives, this
    /// doesn't send `Connection: close`.
    Never,
    /// Keep at most this many, and close any others that become idle.
    AtMost(usize),
    /// No limit.
    #[default]
    Unlimited,
}

impl From<usize> for MaxIdlePerHost {
    /// Zero maps to [`MaxIdlePerHost::Never`].
    fn from(max: usize) -> Self {
        if max == 0 { Self::Never } else { Self::AtMost(max) }
    }
}

/// Order in which idle connections are reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum ReuseOrder {
    /// Reuse the most recently used connection first, as Go does. A few connections stay busy while the rest
    /// time out.
    #[default]
    NewestFirst,
    /// Reuse the least recently used connection first. Requests are spread across all connections, so none of
    /// them times out.
    OldestFirst,
}

/// What happens to the dial of a canceled request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum OnCancelDial {
    /// The dial continues, and its connection serves the next request, as in Go.
    /// [`max_abandoned_dials_per_host`](crate::Builder::max_abandoned_dials_per_host) limits such dials.
    #[default]
    Keep,
    /// The dial is aborted, unless another request is waiting for a connection to the same host.
    Abort,
}

/// What a request does when every HTTP/2 connection to its host has reached the server's limit of concurrent
/// streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Http2AtLimit {
    /// Dial another connection, up to `max_conns_per_host`. This is Go's default.
    #[default]
    Grow,
    /// Wait for a free stream, like Go's `StrictMaxConcurrentRequests`.
    Wait,
}

/// The HTTP versions that a transport uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Protocols {
    /// Only HTTP/1.1.
    Http1,
    /// Negotiate the version with ALPN over TLS, and use HTTP/1.1 for plaintext connections.
    #[default]
    Negotiated,
    /// Only HTTP/2, even without TLS ("prior knowledge").
    Http2PriorKnowledge,
}

/// The HTTP version of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// HTTP/1.1, with one request at a time.
    Http1,
    /// HTTP/2, with many concurrent requests.
    Http2,
}

/// Keep-alive pings that detect dead HTTP/2 connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Http2Ping {
    /// How long the server may be silent before a ping is sent. Idle connections are pinged too.
    pub interval: Duration,
    /// How long to wait for the acknowledgment before closing the connection.
    pub timeout: Duration,
}

/// All settings of a transport.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) pool: PoolConfig,
    pub(crate) protocols: Protocols,
    pub(crate) http2_ping: Option<Http2Ping>,
    pub(crate) http2_stream_window: u32,
    pub(crate) http2_connection_window: u32,
    pub(crate) user_agent: Option<HeaderValue>,
    pub(crate) sends_url_credentials: bool,
    pub(crate) dial_timeout: Option<Duration>,
    pub(crate) tls_handshake_timeout: Option<Duration>,
    pub(crate) response_header_timeout: Option<Duration>,
    pub(crate) expect_continue_timeout: Option<Duration>,
    pub(crate) wait_timeout: Option<Duration>,
    pub(crate) read_timeout: Option<Duration>,
    pub(crate) write_timeout: Option<Duration>,
    pub(crate) max_lifetime: Option<Duration>,
    pub(crate) max_response_header_bytes: usize,
    pub(crate) max_response_headers: Option<NonZeroUsize>,
    pub(crate) drain_len_max: u64,
    pub(crate) drain_timeout: Duration,
    /// Whether requests prefer connections on their own runtime.
    pub(crate) has_conns_per_runtime: bool,
    pub(crate) trace: Option<Arc<dyn crate::trace::Trace>>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            pool: PoolConfig {
                keeps_alive: true,
                max_conns_per_host: None,
                max_idle: Some(limits::MAX_IDLE_CONNS),
                is_max_idle_fixed: false,
                max_idle_per_host: MaxIdlePerHost::default(),
                idle_timeout: Some(limits::IDLE_CONN_TIMEOUT),
                reuse_order: ReuseOrder::default(),
                on_cancel_dial: OnCancelDial::default(),
                abandoned_dials_max: Some(limits::MAX_ABANDONED_DIALS_PER_HOST),
                http2_at_limit: Http2AtLimit::default(),
                waiting_max: limits::MAX_WAITING_PER_HOST,
            },
            protocols: Protocols::default(),
            http2_ping: Some(limits::HTTP2_PING),
            http2_stream_window: limits::HTTP2_STREAM_WINDOW,
            http2_connection_window: limits::HTTP2_CONNECTION_WINDOW,
            user_agent: None,
            sends_url_credentials: true,
            dial_timeout: Some(limits::DIAL_TIMEOUT),
            tls_handshake_timeout: Some(limits::TLS_HANDSHAKE_TIMEOUT),
            response_header_timeout: None,
            expect_continue_timeout: Some(limits::EXPECT_CONTINUE_TIMEOUT),
            wait_timeout: None,
            read_timeout: None,
            write_timeout: None,
            max_lifetime: None,
            max_response_header_bytes: limits::MAX_RESPONSE_HEADER_BYTES,
            max_response_headers: None,
            drain_len_max: limits::DRAIN_LEN_MAX,
            drain_timeout: limits::DRAIN_TIMEOUT,
            has_conns_per_runtime: false,
            trace: None,
        }
    }
}
