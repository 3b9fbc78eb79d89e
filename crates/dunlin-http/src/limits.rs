//! Default limits and timeouts, with their reasons.
//!
//! Each configurable one has a [`Builder`](crate::Builder) method of the same name in lowercase.

use std::time::Duration;

use crate::config::Http2Ping;

/// "No limit" for any setting that counts connections, dials, requests, header fields or header bytes. Unlike
/// in Go, zero rarely means that; see [Zero and no limit](crate#zero-and-no-limit).
pub const UNLIMITED: usize = usize::MAX;

/// Maximum number of idle connections across all hosts, on top of the most that were ever in use at once. A
/// burst of any size keeps its connections, while a crawler can't collect one for each host. Go's
/// `DefaultTransport` has this limit without the addition.
pub const MAX_IDLE_CONNS: usize = 100;

/// Idle connection timeout, as in Go's `DefaultTransport`. Most servers use a similar value.
pub const IDLE_CONN_TIMEOUT: Duration = Duration::from_secs(90);

/// Dial timeout, including the DNS lookup, as in Go's `DefaultTransport`.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(30);

/// TLS handshake timeout, as in Go's `DefaultTransport`.
pub const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a request with `Expect: 100-continue` waits for the 100 response before sending its body, as in
/// Go's `DefaultTransport`.
pub const EXPECT_CONTINUE_TIMEOUT: Duration = Duration::from_secs(1);

/// Idle time before the kernel sends TCP keep-alive probes, as in Go's `DefaultTransport`.
pub const TCP_KEEP_ALIVE: Duration = Duration::from_secs(30);

/// Interval between TCP keep-alive probes. Matches Go's default.
pub const TCP_KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// Number of unacknowledged TCP keep-alive probes before the kernel closes the connection. Matches Go's
/// default.
pub const TCP_KEEP_ALIVE_PROBES: u32 = 9;

/// Maximum size of a response header. Go accepts 10 MiB. Real headers need far less, and the limit bounds the
/// memory per connection.
pub const MAX_RESPONSE_HEADER_BYTES: usize = 256 * 1024;

/// Lower bound for that setting. Anything smaller would reject ordinary responses.
pub const MAX_RESPONSE_HEADER_BYTES_MIN: usize = 1024;

/// Maximum number of response header fields that can be parsed without allocating.
pub const MAX_RESPONSE_HEADERS: usize = 100;

/// Upper bound for that setting: the capacity of an `http::HeaderMap`.
pub(crate) const MAX_RESPONSE_HEADERS_MAX: usize = 24_576;

/// Maximum number of requests waiting for a connection to one host. Go has no limit, but a queue this long is
/// better reported as an error.
pub const MAX_WAITING_PER_HOST: usize = 65_536;

/// Maximum number of unread response body bytes to drain so that the connection can be reused. Matches Go
/// 1.27; older versions close the connection.
pub const DRAIN_LEN_MAX: u64 = 256 * 1024;

/// Timeout for draining an unread response body, as in Go 1.27.
pub const DRAIN_TIMEOUT: Duration = Duration::from_millis(50);

/// How long a request may keep uploading after its response is complete, before the connection is closed.
/// Matches Go.
pub const UPLOAD_GRACE: Duration = Duration::from_millis(50);

/// How long to wait for a response after writing the request fails. A server that rejects a body may respond
/// before it closes the connection.
pub const RESPONSE_GRACE: Duration = Duration::from_millis(50);

/// Maximum number of retries for a request that an HTTP/2 server rejected without processing it. The
/// connection stays open, so the retries need a limit. Matches Go.
pub const REJECTED_RETRIES_MAX: u32 = 6;

/// Backoff before the second of these retries. It doubles with each retry after that. Matches Go.
pub const REJECTED_PAUSE: Duration = Duration::from_secs(1);

/// Maximum fraction of that backoff to subtract as jitter, so that clients don't retry in lockstep. Matches
/// Go.
pub const REJECTED_PAUSE_JITTER: f64 = 0.1;

/// Maximum number of hosts whose statistics are retained while they have no connections. Beyond that, the
/// host that has been inactive the longest is evicted.
pub const QUIET_HOSTS_MAX: usize = 1024;

/// The HTTP/2 concurrent stream limit to assume until the server sends its own. Matches Go.
pub const HTTP2_STREAMS_BEFORE_SETTINGS: usize = 100;

/// HTTP/2 stream flow-control window: how many bytes the server may send before the body is read. Matches Go.
pub const HTTP2_STREAM_WINDOW: u32 = 4 * 1024 * 1024;

/// HTTP/2 connection flow-control window. Matches Go. With a smaller window, a few unread responses would
/// block all the others.
pub const HTTP2_CONNECTION_WINDOW: u32 = 1024 * 1024 * 1024;

/// Idle time before an HTTP/2 ping, and the timeout for its acknowledgment. Go only sends pings if configured
/// to, and otherwise loses requests on connections that a firewall has dropped.
pub const HTTP2_PING: Http2Ping =
    Http2Ping { interval: Duration::from_secs(30), timeout: Duration::from_secs(15) };

/// Safety margin subtracted from the idle timeout that a server advertises in `Keep-Alive: timeout=`, so that
/// a request has time to reach the server. Capped at half the advertised timeout.
pub const KEEP_ALIVE_MARGIN: Duration = Duration::from_secs(1);

/// Jitter shortens a connection's lifetime by up to `max_lifetime` divided by this value, so that connections
/// opened together don't close together.
pub const LIFETIME_JITTER_PART: u32 = 8;

/// Timeout for closing an idle connection gracefully, with a TLS `close_notify` or an HTTP/2 GOAWAY.
pub const GOODBYE_TIMEOUT: Duration = Duration::from_millis(50);

/// How long a write may block before its HTTP/2 connection stops taking new requests. Ordinary backpressure
/// lasts about one round trip, and a false alarm only costs another connection.
pub(crate) const HTTP2_WRITE_STALL: Duration = Duration::from_millis(250);

/// Maximum number of dials to one host that continue without their request. It lets a slow host's pool fill,
/// while a host that doesn't respond ties up few file descriptors. Go has no limit.
pub const MAX_ABANDONED_DIALS_PER_HOST: usize = 16;

/// A suggested idle timeout for requests to a web application. It is below the keep-alive time of common
/// application servers, so that a `POST` doesn't race with the server's close.
pub const WEB_APP_IDLE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// A suggested maximum lifetime for connections to a web application. Only a new connection resolves the host
/// name, so this bounds how long a busy client ignores a DNS change.
pub const WEB_APP_MAX_LIFETIME: Duration = Duration::from_secs(30);
