//! Turns a dial request into a connection that is ready for HTTP: dials directly or through a proxy, performs
//! the TLS handshake, and enforces the timeouts.

use std::sync::Arc;
use std::time::Duration;

use http::Extensions;
use rustls::ClientConfig;
use tokio::time::timeout;

use super::connect_trace::ConnectTrace;
use super::deadline::DeadlineIo;
use super::proxies::Proxies;
use super::proxy::{self, Route};
use super::{Connection, Dial, DialContext, Dialing, Target, is_timed_out, tls};
use crate::config::{Protocol, Protocols, Settings};
use crate::error::{BoxError, Error, ErrorKind, TimeoutKind};
use crate::key::{ConnKey, Scheme};
use crate::trace::Trace;

/// Functions and settings for opening connections.
pub(crate) struct Dialer {
    dial: SocketDial,
    pub(crate) dial_tls: Option<Arc<dyn Dial>>,
    proxies: Proxies,
    tls: Arc<ClientConfig>,
    tls_http1: Arc<ClientConfig>,
}

impl std::fmt::Debug for Dialer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Dialer").field("proxies", &self.proxies).finish_non_exhaustive()
    }
}

/// The function that opens sockets.
pub(crate) enum SocketDial {
    /// The default dialer, which reports when it starts to connect.
    Tcp(Arc<dyn Dial>),
    /// The caller's dialer.
    Custom(Arc<dyn Dial>),
}

/// A request to open a connection.
#[derive(Debug, Clone)]
pub(crate) struct DialRequest {
    pub(crate) key: ConnKey,
    pub(crate) target: Target,
    pub(crate) route: Option<Route>,
    pub(crate) values: Arc<Extensions>,
    pub(crate) trace: Option<Arc<dyn Trace>>,
}

/// A socket, with the HTTP version to use.
pub(crate) struct Established {
    pub(crate) connection: Connection,
    pub(crate) protocol: Protocol,
}

impl Dialer {
    pub(crate) fn new(
        dial: SocketDial,
        dial_tls: Option<Arc<dyn Dial>>,
        tls: &ClientConfig,
        protocols: Protocols,
        proxies: Proxies,
    ) -> Self {
        Self {
            dial,
            dial_tls,
            proxies,
            tls: Arc::new(tls::with_protocols(tls, protocols, false)),
            tls_http1: Arc::new(tls::with_protocols(tls, Protocols::Http1, true)),
        }
    }

    /// Returns the proxy for a destination, or `None` for a direct connection.
    pub(crate) fn route(&self, key: &ConnKey) -> Result<Option<Route>, Error> {
        let route = self.proxies.route(key);
        route.map_err(|error| Error::new(ErrorKind::Proxy).with_target(key).with_source(error))
    }

    /// Opens a connection.
    pub(crate) async fn establish(
        &self,
        dial_request: DialRequest,
        settings: &Settings,
    ) -> Result<Established, Error> {
        let DialRequest { key, target, route, values, trace } = dial_request;
        let cx = DialContext { target, values, trace };
        let result = self.make(&key, route, cx, settings).await;
        let made = result.map_err(|error| error.with_target(&key))?;

        let protocol = match settings.protocols {
            Protocols::Http2PriorKnowledge => Protocol::Http2,
            Protocols::Negotiated if made.is_http2 => Protocol::Http2,
            Protocols::Negotiated | Protocols::Http1 => Protocol::Http1,
        };

        let mut connection = made;
        if settings.read_timeout.is_some() || settings.write_timeout.is_some() {
            let io = DeadlineIo::new(connection.io, settings.read_timeout, settings.write_timeout);
            connection.io = Box::new(io);
        }
        Ok(Established { connection, protocol })
    }

    async fn make(
        &self,
        key: &ConnKey,
        route: Option<Route>,
        cx: DialContext,
        settings: &Settings,
    ) -> Result<Connection, Error> {
        let is_tls = key.scheme() == Scheme::Https;
        if let (true, None, Some(dial)) = (is_tls, &route, &self.dial_tls) {
            return self.connect(&SocketDial::Custom(dial.clone()), None, cx, settings).await;
        }

        let connection = self.connect(&self.dial, route, cx.clone(), settings).await?;
        if !is_tls {
            return Ok(connection);
        }

        let config = if key.is_http1_only() { &self.tls_http1 } else { &self.tls };
        let handshake = tls::handshake(connection, &cx.target.host, config.clone());
        if let Some(trace) = &cx.trace {
            trace.tls_handshake_start();
        }

        let limit = settings.tls_handshake_timeout;
        let result = within(limit, TimeoutKind::TlsHandshake, ErrorKind::Tls, handshake).await;
        if let Some(trace) = &cx.trace {
            match &result {
                Ok(made) if made.is_http2 => trace.tls_handshake_done(Ok(Some(b"h2".as_slice()))),
                Ok(_) => trace.tls_handshake_done(Ok(None)),
                Err(error) => trace.tls_handshake_done(Err(error)),
            }
        }
        result
    }

    /// Opens the socket, through the proxy if there is one.
    async fn connect(
        &self,
        dial: &SocketDial,
        route: Option<Route>,
        mut cx: DialContext,
        settings: &Settings,
    ) -> Result<Connection, Error> {
        let trace = cx.trace.clone().map(|trace| Arc::new(ConnectTrace::new(trace, cx.target.clone())));
        if let Some(trace) = &trace {
            match dial {
                SocketDial::Tcp(_) => cx.trace = Some(trace.clone()),
                // The transport can't see where a custom dialer's lookup ends.
                SocketDial::Custom(_) => trace.start(),
            }
        }

        let (SocketDial::Tcp(dial) | SocketDial::Custom(dial)) = dial;
        let (dialing, kind): (Dialing, _) = match route {
            None => (dial.dial(cx), ErrorKind::Dial),
            Some(route) => {
                let dial = dial.clone();
                let tls = self.tls_http1.clone();
                (Box::pin(async move { proxy::connect(&route, dial, cx, tls).await }), ErrorKind::Proxy)
            }
        };
        let result = within(settings.dial_timeout, TimeoutKind::Dial, kind, dialing).await;

        if let Some(trace) = &trace {
            trace.finish(&result);
        }
        result
    }
}

/// Runs a step under its timeout. The error kind identifies the step.
async fn within(
    limit: Option<Duration>,
    over: TimeoutKind,
    kind: ErrorKind,
    step: impl Future<Output = Result<Connection, BoxError>>,
) -> Result<Connection, Error> {
    let result = match limit {
        None => step.await,
        Some(limit) => timeout(limit, step).await.map_err(|_| Error::timeout(over))?,
    };
    result.map_err(|error| {
        let kind = if is_timed_out(error.as_ref()) { ErrorKind::Timeout(over) } else { kind };
        Error::new(kind).with_source(error)
    })
}
