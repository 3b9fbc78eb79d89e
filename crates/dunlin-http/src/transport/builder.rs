//! The transport builder, whose methods are named after the fields of Go's `Transport`.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use rustls::ClientConfig;
use tokio::runtime::Handle;

use super::Transport;
use super::inner::TransportInner;
use crate::config::{Http2AtLimit, Http2Ping, MaxIdlePerHost, OnCancelDial, Protocols, ReuseOrder, Settings};
use crate::dial::proxies::Proxies;
use crate::dial::{
    self, Authorities, AuthorityError, Connection, Dial, Dialer, SocketDial, Target, TcpDial, trusting,
};
use crate::error::BoxError;
use crate::limits;
use crate::trace::Trace;

/// Builds a [`Transport`]. The methods are named after the fields of Go's `Transport`. Unless noted
/// otherwise, the defaults match Go's `DefaultTransport`; [`limits`] lists and explains them.
///
/// Unlike in Go, zero rarely means "no limit". Pass [`limits::UNLIMITED`] for a count and `None` for a
/// timeout; see [Zero and no limit](crate#zero-and-no-limit).
#[derive(Default)]
pub struct Builder {
    settings: Settings,
    dial: Option<Arc<dyn Dial>>,
    dial_context: Option<Arc<dyn Dial>>,
    dial_tls: Option<Arc<dyn Dial>>,
    tls: Option<Arc<ClientConfig>>,
    authorities: Authorities,
    tcp: TcpDial,
    proxies: Proxies,
    runtime: Option<Handle>,
}

impl Builder {
    /// Sets a function that opens a socket given only the target. [`dial_context`](Self::dial_context) takes
    /// precedence. Default: DNS lookup and TCP with Happy Eyeballs and `TCP_NODELAY`.
    #[must_use]
    pub fn dial<F, Fut, C, E>(mut self, dial: F) -> Self
    where
        F: Fn(Target) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<C, E>> + Send + 'static,
        C: Into<Connection>,
        E: Into<BoxError>,
    {
        self.dial = Some(Arc::new(dial::from_target(dial)));
        self
    }

    /// Like [`dial`](Self::dial), but the dialer also receives the request's extensions and trace. Closures
    /// implement [`Dial`]. See [`dial::immediate`] for synchronous functions, and [`dial::from_service`] for
    /// tower and hyper connectors.
    #[must_use]
    pub fn dial_context(mut self, dial: impl Dial) -> Self {
        self.dial_context = Some(Arc::new(dial));
        self
    }

    /// Sets the function that opens TLS connections for unproxied `https` requests. It must call
    /// [`Connection::with_http2`] if ALPN selected HTTP/2. Default: rustls over a socket from the regular
    /// dialer.
    #[must_use]
    pub fn dial_tls(mut self, dial: impl Dial) -> Self {
        self.dial_tls = Some(Arc::new(dial));
        self
    }

    /// Sets the trusted certificates, client certificate and TLS versions. Build the configuration with the
    /// re-exported [`rustls`](crate::rustls); the transport sets its ALPN protocols. Default: the public
    /// certificate authorities (webpki-roots) and no client certificate.
    #[must_use]
    pub fn tls(mut self, config: Arc<ClientConfig>) -> Self {
        self.tls = Some(config);
        self
    }

    /// Trusts additional PEM-encoded certificate authorities, such as a corporate CA. Has no effect if
    /// [`tls`](Self::tls) is set.
    ///
    /// ```no_run
    /// # fn run() -> Result<(), Box<dyn std::error::Error>> {
    /// let authority = std::fs::read("/etc/ssl/company-ca.pem")?;
    /// let transport = dunlin_http::Transport::builder().add_authorities(&authority)?.build();
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Returns [`AuthorityError`] if `pem` contains no certificate, or an invalid one.
    pub fn add_authorities(mut self, pem: &[u8]) -> Result<Self, AuthorityError> {
        self.authorities.add_pem(pem)?;
        Ok(self)
    }

    /// Uses the system trust store, or the one that `SSL_CERT_FILE` and `SSL_CERT_DIR` point to, instead of
    /// the built-in public roots. The certificates are loaded during this call. Has no effect if
    /// [`tls`](Self::tls) is set.
    ///
    /// # Errors
    ///
    /// Returns [`AuthorityError::NoCertificate`] if no certificates are found.
    pub fn machine_authorities(mut self) -> Result<Self, AuthorityError> {
        self.authorities.use_machine()?;
        Ok(self)
    }

    /// Sets the default `User-Agent` header. Some public servers reject requests without one. Default: none.
    #[must_use]
    pub fn user_agent(mut self, agent: HeaderValue) -> Self {
        self.settings.user_agent = Some(agent);
        self
    }

    /// Sends requests through proxies. Supports SOCKS5 as well as HTTP and HTTPS proxies, which tunnel
    /// `https` requests. Default: none.
    #[must_use]
    pub fn proxies(mut self, proxies: Proxies) -> Self {
        self.proxies = proxies;
        self
    }

    /// Reads `HTTP_PROXY`, `HTTPS_PROXY` and [`NO_PROXY`](Proxies::except), or their lowercase forms, as Go
    /// does: requests to `localhost` and loopback addresses bypass the proxy, and a CGI program rejects
    /// `HTTP_PROXY`. Unlike in Go, `ALL_PROXY` applies to a scheme without a proxy of its own. Off by default,
    /// because a forgotten variable shouldn't reroute a server's connections.
    ///
    /// If a variable holds an invalid URL, the requests that would use it fail with
    /// [`ErrorKind::Proxy`](crate::ErrorKind::Proxy), whose source is a [`ProxyError`](crate::ProxyError).
    #[must_use]
    pub fn proxy_from_environment(mut self) -> Self {
        self.proxies = Proxies::from_variables(|name| std::env::var(name));
        self
    }

    /// Uses each connection for one request, and sends `Connection: close`. Default: off.
    #[must_use]
    pub fn disable_keep_alives(mut self, is_disabled: bool) -> Self {
        self.settings.pool.keeps_alive = !is_disabled;
        self
    }

    /// Limits the number of idle connections across all hosts. Over the limit, the one that has been idle the
    /// longest is closed. `None` disables the limit. By default, it is [`limits::MAX_IDLE_CONNS`] plus the most
    /// connections that were ever in use at once, and there is none with [`pool_size`](Self::pool_size).
    #[must_use]
    pub fn max_idle_conns(mut self, max: impl Into<Option<usize>>) -> Self {
        self.settings.pool.max_idle = max.into();
        self.settings.pool.is_max_idle_fixed = true;
        self
    }

    /// Limits the number of idle connections per host. At the limit, a connection that becomes idle is
    /// closed. Default: no limit, so that the next burst of requests reuses all connections of the
    /// last one. Go keeps two.
    #[must_use]
    pub fn max_idle_conns_per_host(mut self, max: impl Into<MaxIdlePerHost>) -> Self {
        self.settings.pool.max_idle_per_host = max.into();
        self
    }

    /// Limits the number of connections per host, counting dialing, active and idle ones. Excess requests
    /// wait in FIFO order. Zero, the default, means no limit.
    #[must_use]
    pub fn max_conns_per_host(mut self, max: usize) -> Self {
        self.settings.pool.max_conns_per_host = NonZeroUsize::new(max);
        self
    }

    /// Opens at most `size` connections per host, and keeps them all between bursts of requests. Zero means
    /// no limit.
    ///
    /// This sets [`max_conns_per_host`](Self::max_conns_per_host), and lifts any idle limit per host and
    /// the default limit across hosts. If you talk to an unbounded number of hosts, also set
    /// [`max_idle_conns`](Self::max_idle_conns). A value that you set before this call is raised to `size` if
    /// it is lower.
    #[must_use]
    pub fn pool_size(mut self, size: usize) -> Self {
        let own_idle_max =
            if self.settings.pool.is_max_idle_fixed { self.settings.pool.max_idle } else { None };
        self.settings.pool.max_idle = own_idle_max.map(|max| max.max(size));
        self.max_conns_per_host(size).max_idle_conns_per_host(MaxIdlePerHost::Unlimited)
    }

    /// Limits how many requests may wait for a connection to one host. Excess requests fail immediately.
    /// Default: [`limits::MAX_WAITING_PER_HOST`].
    #[must_use]
    pub fn max_waiting_per_host(mut self, max: usize) -> Self {
        self.settings.pool.waiting_max = max;
        self
    }

    /// Sets the timeout for obtaining a connection, including the dial. `None`, the default, disables it.
    #[must_use]
    pub fn wait_timeout(mut self, timeout: impl Into<Option<Duration>>) -> Self {
        self.settings.wait_timeout = timeout.into();
        self
    }

    /// Sets how long a connection may stay idle. `None` disables the timeout. Default:
    /// [`limits::IDLE_CONN_TIMEOUT`].
    #[must_use]
    pub fn idle_conn_timeout(mut self, timeout: impl Into<Option<Duration>>) -> Self {
        self.settings.pool.idle_timeout = timeout.into();
        self
    }

    /// Sets the maximum connection age, which is checked between requests. Jitter shortens it by up to an
    /// eighth, so that connections don't all close together. Use it to pick up DNS changes. `None`, the
    /// default, means no limit.
    #[must_use]
    pub fn max_lifetime(mut self, lifetime: impl Into<Option<Duration>>) -> Self {
        self.settings.max_lifetime = lifetime.into();
        self
    }

    /// Sets the order in which idle connections are reused. Default: newest first.
    #[must_use]
    pub fn reuse_order(mut self, order: ReuseOrder) -> Self {
        self.settings.pool.reuse_order = order;
        self
    }

    /// Sets what happens to a dial when its request is canceled. By default it continues, to serve the next
    /// request.
    #[must_use]
    pub fn on_cancel_dial(mut self, on_cancel: OnCancelDial) -> Self {
        self.settings.pool.on_cancel_dial = on_cancel;
        self
    }

    /// Limits how many dials to one host may continue after their request was canceled or received another
    /// connection. Further ones are aborted, and count as failed dials. Default:
    /// [`limits::MAX_ABANDONED_DIALS_PER_HOST`].
    ///
    /// With `None`, as in Go, each request to a host whose dials hang leaves a socket behind until
    /// [`dial_timeout`](Self::dial_timeout). Unlike a connection limit, this one never queues a request.
    #[must_use]
    pub fn max_abandoned_dials_per_host(mut self, max: impl Into<Option<usize>>) -> Self {
        self.settings.pool.abandoned_dials_max = max.into();
        self
    }

    /// Sets the dial timeout, which covers the proxy but not the TLS handshake with the server. `None` leaves
    /// it to the operating system. Default: [`limits::DIAL_TIMEOUT`].
    #[must_use]
    pub fn dial_timeout(mut self, timeout: impl Into<Option<Duration>>) -> Self {
        self.settings.dial_timeout = timeout.into();
        self
    }

    /// Sets the TLS handshake timeout. Default: [`limits::TLS_HANDSHAKE_TIMEOUT`].
    #[must_use]
    pub fn tls_handshake_timeout(mut self, timeout: impl Into<Option<Duration>>) -> Self {
        self.settings.tls_handshake_timeout = timeout.into();
        self
    }

    /// Sets how long to wait for the response headers once the request is fully written. `None`, the default,
    /// disables the timeout.
    #[must_use]
    pub fn response_header_timeout(mut self, timeout: impl Into<Option<Duration>>) -> Self {
        self.settings.response_header_timeout = timeout.into();
        self
    }

    /// Sets how long a request with `Expect: 100-continue` waits for the 100 response before sending its body
    /// anyway. With `None`, it doesn't wait. Default: [`limits::EXPECT_CONTINUE_TIMEOUT`]. HTTP/1 only.
    #[must_use]
    pub fn expect_continue_timeout(mut self, timeout: impl Into<Option<Duration>>) -> Self {
        self.settings.expect_continue_timeout = timeout.into();
        self
    }

    /// Sets the socket read timeout, which applies even while the connection is idle. `None`, the default,
    /// disables it.
    #[must_use]
    pub fn read_timeout(mut self, timeout: impl Into<Option<Duration>>) -> Self {
        self.settings.read_timeout = timeout.into();
        self
    }

    /// Sets the socket write timeout. `None`, the default, disables it.
    #[must_use]
    pub fn write_timeout(mut self, timeout: impl Into<Option<Duration>>) -> Self {
        self.settings.write_timeout = timeout.into();
        self
    }

    /// Sets how long sent data may go unacknowledged before the kernel closes the connection
    /// (`TCP_USER_TIMEOUT`). Only applies on Linux, and only to the default dialer's sockets. `None`, the
    /// default, leaves it to the operating system.
    #[must_use]
    pub fn tcp_user_timeout(mut self, timeout: impl Into<Option<Duration>>) -> Self {
        self.tcp.user_timeout = timeout.into();
        self
    }

    /// Limits the size of the response headers, in bytes. The minimum is
    /// [`limits::MAX_RESPONSE_HEADER_BYTES_MIN`]. Default: [`limits::MAX_RESPONSE_HEADER_BYTES`].
    #[must_use]
    pub fn max_response_header_bytes(mut self, max: usize) -> Self {
        self.settings.max_response_header_bytes = max.max(limits::MAX_RESPONSE_HEADER_BYTES_MIN);
        self
    }

    /// Limits the number of response header fields. Default: [`limits::MAX_RESPONSE_HEADERS`]; any other
    /// value costs an allocation per response. Zero selects the default, and a header map holds at most
    /// 24,576 fields. HTTP/1 only.
    #[must_use]
    pub fn max_response_headers(mut self, max: usize) -> Self {
        // hyper allocates room for this many fields before it parses a response.
        let max = max.min(limits::MAX_RESPONSE_HEADERS_MAX);
        self.settings.max_response_headers =
            if max == limits::MAX_RESPONSE_HEADERS { None } else { NonZeroUsize::new(max) };
        self
    }

    /// Limits the bytes and time spent draining an unread response body so that its connection can be reused.
    /// Default: [`limits::DRAIN_LEN_MAX`] and [`limits::DRAIN_TIMEOUT`].
    #[must_use]
    pub fn drain(mut self, len_max: u64, timeout: Duration) -> Self {
        self.settings.drain_len_max = len_max;
        self.settings.drain_timeout = timeout;
        self
    }

    /// Sets the HTTP versions to use. Default: negotiated with ALPN, or HTTP/1.1 without TLS.
    #[must_use]
    pub fn protocols(mut self, protocols: Protocols) -> Self {
        self.settings.protocols = protocols;
        self
    }

    /// Sets what a request does when every HTTP/2 connection is at its stream limit. By default it dials
    /// another connection.
    #[must_use]
    pub fn http2_at_limit(mut self, at_limit: Http2AtLimit) -> Self {
        self.settings.pool.http2_at_limit = at_limit;
        self
    }

    /// Pings HTTP/2 connections, including idle ones, to detect when they are dead. Pass `None` to disable
    /// pings if the server disconnects clients that ping often, as gRPC servers do by default. Default:
    /// [`limits::HTTP2_PING`].
    #[must_use]
    pub fn http2_ping(mut self, ping: impl Into<Option<Http2Ping>>) -> Self {
        self.settings.http2_ping = ping.into();
        self
    }

    /// Sets the HTTP/2 stream flow-control window: how many bytes the server may send before the response
    /// body is read. Default: [`limits::HTTP2_STREAM_WINDOW`].
    #[must_use]
    pub fn http2_stream_window(mut self, len: u32) -> Self {
        self.settings.http2_stream_window = len;
        self
    }

    /// Sets the HTTP/2 connection flow-control window, which bounds the memory used by a connection's unread
    /// response bodies. Default: [`limits::HTTP2_CONNECTION_WINDOW`].
    #[must_use]
    pub fn http2_connection_window(mut self, len: u32) -> Self {
        self.settings.http2_connection_window = len;
        self
    }

    /// Sets the trace for requests that have no [`RequestTrace`](crate::trace::RequestTrace).
    #[must_use]
    pub fn trace(mut self, trace: Arc<dyn Trace>) -> Self {
        self.settings.trace = Some(trace);
        self
    }

    /// Sets the runtime that connection tasks are spawned on. Connections die with their runtime, so if you
    /// have several, pick the longest-lived one or use [`conns_per_runtime`](Self::conns_per_runtime).
    /// Default: the caller's runtime.
    #[must_use]
    pub fn runtime(mut self, runtime: Handle) -> Self {
        self.runtime = Some(runtime);
        self
    }

    /// Opens each connection on the request's runtime and reuses it for requests on that runtime, which
    /// avoids cross-thread wakeups. Once [`max_conns_per_host`](Self::max_conns_per_host) is reached, a
    /// request may use another runtime's idle connection, and then stalls whenever that runtime is blocked.
    /// Intended for HTTP/1.1 in servers with one runtime per thread. Default: off.
    #[must_use]
    pub fn conns_per_runtime(mut self, is_per_runtime: bool) -> Self {
        self.settings.has_conns_per_runtime = is_per_runtime;
        self
    }

    /// Sends a URL's `user:password@` as Basic authentication, like Go's `Client`, unless the request has an
    /// `Authorization` header. Default: on. Turn it off if untrusted users choose the URLs.
    #[must_use]
    pub fn url_credentials(mut self, is_enabled: bool) -> Self {
        self.settings.sends_url_credentials = is_enabled;
        self
    }

    /// Creates the transport.
    #[must_use]
    pub fn build(self) -> Transport {
        let tcp = TcpDial { connect_timeout: self.settings.dial_timeout, ..self.tcp };
        let dial = match self.dial_context.or(self.dial) {
            Some(custom) => SocketDial::Custom(custom),
            None => SocketDial::Tcp(Arc::new(tcp)),
        };
        let tls = self.tls.unwrap_or_else(|| trusting(self.authorities.into_roots()));
        let dialer = Dialer::new(dial, self.dial_tls, &tls, self.settings.protocols, self.proxies);
        Transport { shared: TransportInner::new(self.settings, dialer, self.runtime) }
    }
}

impl std::fmt::Debug for Builder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Builder").field("settings", &self.settings).finish_non_exhaustive()
    }
}
