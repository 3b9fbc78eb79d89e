//! Default limits and timeouts, with their reasons.
//!
//! Those that can be changed have a method of [`Builder`](crate::Builder) with the same name in lower case.

use std::time::Duration;

use crate::config::Http2Ping;

/// Idle connections per host: Go's `DefaultMaxIdleConnsPerHost`.
pub const MAX_IDLE_CONNS_PER_HOST: usize = 2;

/// Idle connections in total, as in Go's `DefaultTransport`.
pub const MAX_IDLE_CONNS: usize = 100;

/// Timeout of idle connections, as in Go's `DefaultTransport`. Most servers use a similar one.
pub const IDLE_CONN_TIMEOUT: Duration = Duration::from_secs(90);

/// Timeout of a dial including the name lookup, as in Go's `DefaultTransport`.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout of TLS handshakes, as in Go's `DefaultTransport`.
pub const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time that a request with `Expect: 100-continue` waits for the 100 response before it sends its body, as in Go's
/// `DefaultTransport`.
pub const EXPECT_CONTINUE_TIMEOUT: Duration = Duration::from_secs(1);

/// Idle time before the kernel sends TCP keep-alive probes, as in Go's `DefaultTransport`.
pub const TCP_KEEP_ALIVE: Duration = Duration::from_secs(30);

/// Interval between TCP keep-alive probes: Go's default.
pub const TCP_KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// Number of unanswered TCP keep-alive probes before the kernel closes the connection: Go's default.
pub const TCP_KEEP_ALIVE_PROBES: u32 = 9;

/// Maximum size of a response header. Go accepts 10 MiB. Real headers need far less, and the limit bounds the memory per
/// connection.
pub const MAX_RESPONSE_HEADER_BYTES: usize = 256 * 1024;

/// Lowest value of that setting. With less, ordinary responses would be refused.
pub const MAX_RESPONSE_HEADER_BYTES_MIN: usize = 1024;

/// Maximum number of header fields in a response that are parsed without an allocation.
pub const MAX_RESPONSE_HEADERS: usize = 100;

/// Requests per host that wait for a connection. Go has no limit; a queue of this length is better reported as an error.
pub const MAX_WAITING_PER_HOST: usize = 65_536;

/// Length of an unread response body that is discarded so that its connection can be reused. As in Go 1.27; earlier versions
/// close the connection.
pub const DRAIN_LEN_MAX: u64 = 256 * 1024;

/// Timeout for discarding an unread response body, as in Go 1.27.
pub const DRAIN_TIMEOUT: Duration = Duration::from_millis(50);

/// Time for sending the rest of a request after its response is complete, before the connection is closed. Go's constant.
pub const UPLOAD_GRACE: Duration = Duration::from_millis(50);

/// Time to wait for a response after writing the request has failed, since a server that refuses a body may respond before it
/// closes the connection.
pub const ANSWER_GRACE: Duration = Duration::from_millis(50);

/// Maximum number of retries of a request that an HTTP/2 server refused without processing it. The connection stays open, so the
/// retries need a limit. Go's constant.
pub const REFUSED_RETRIES_MAX: u32 = 6;

/// Delay before the second of these retries. It doubles with each further one. Go's value.
pub const REFUSED_PAUSE: Duration = Duration::from_secs(1);

/// Random share of that delay that is subtracted, so that clients do not retry at the same time. Go's value.
pub const REFUSED_PAUSE_JITTER: f64 = 0.1;

/// Number of hosts without connections whose statistics are kept. Beyond that, those of the host that had none for longest are
/// dropped.
pub const QUIET_HOSTS_MAX: usize = 1024;

/// Concurrent streams of an HTTP/2 connection before the server has sent its own limit. Go's constant.
pub const HTTP2_STREAMS_BEFORE_SETTINGS: usize = 100;

/// Flow-control window of an HTTP/2 stream: bytes that the server may send before the body is read. Go's value.
pub const HTTP2_STREAM_WINDOW: u32 = 4 * 1024 * 1024;

/// Flow-control window of an HTTP/2 connection. Go's value: with a smaller one, a few unread responses would block all others.
pub const HTTP2_CONNECTION_WINDOW: u32 = 1024 * 1024 * 1024;

/// Idle time before an HTTP/2 ping, and timeout for its answer. Go sends pings only if configured, and otherwise loses requests
/// on connections that a firewall has dropped.
pub const HTTP2_PING: Http2Ping =
    Http2Ping { interval: Duration::from_secs(30), timeout: Duration::from_secs(15) };

/// Safety margin before the idle timeout that a server announces by `Keep-Alive: timeout=`, for the time that a request needs to
/// reach the server. At most half of the announced time.
pub const KEEP_ALIVE_MARGIN: Duration = Duration::from_secs(1);

/// Part of `max_lifetime` by which the lifetime of a connection is randomly reduced, so that connections opened together are not
/// closed together.
pub const LIFETIME_JITTER_PART: u32 = 8;

/// Timeout for closing an idle connection properly, with a TLS `close_notify` or an HTTP/2 GOAWAY.
pub const GOODBYE_TIMEOUT: Duration = Duration::from_millis(50);

/// How long a write may block before its HTTP/2 connection stops taking new requests. Ordinary backpressure
/// lasts about one round trip, and a false alarm only costs another connection.
pub(crate) const HTTP2_WRITE_STALL: Duration = Duration::from_millis(250);
