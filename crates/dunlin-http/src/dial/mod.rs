//! Opens sockets. A custom dialer implements [`Dial`], which takes a [`DialContext`] and returns a
//! [`Connection`].
//!
//! - `establish.rs`: all steps from a dial request to a connection: socket, proxy, TLS, timeouts
//! - `tcp.rs`: the default dialer
//! - `connect_trace.rs`: the order of the DNS and connect hooks
//! - `proxies.rs`, `proxy.rs`: proxy settings; proxy selection and tunnels
//! - `tls.rs`, `authorities.rs`: TLS, and its trusted certificates
//! - `deadline.rs`: read and write timeouts

use std::future::{Future, Ready, ready};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::{fmt, io};

use http::uri::Authority;
use http::{Extensions, Uri};
use hyper_util::client::legacy::connect::{Connection as Connected, HttpInfo};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tower_service::Service;

use crate::error::BoxError;
use crate::key::{ConnKey, Scheme};
use crate::trace::Trace;

mod authorities;
mod connect_trace;
mod deadline;
mod establish;
mod no_proxy;
pub(crate) mod proxies;
mod proxy;
mod tcp;
mod tls;

pub(crate) use self::authorities::Authorities;
pub use self::authorities::AuthorityError;
pub use self::deadline::DeadlineIo;
pub(crate) use self::establish::{DialRequest, Dialer, SocketDial};
pub(crate) use self::proxy::Route;
pub(crate) use self::tcp::TcpDial;
pub(crate) use self::tls::trusting;

/// A bidirectional byte stream.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Io for T {}

pub(crate) type BoxIo = Box<dyn Io>;

/// Destination of a dial.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Target {
    /// The request's scheme, or the proxy's.
    pub scheme: Scheme,
    /// Host name, IPv4 address, or IPv6 address without brackets.
    pub host: String,
    /// The port to connect to.
    pub port: u16,
    authority: Authority,
}

impl Target {
    pub(crate) fn of_key(key: &ConnKey) -> Self {
        Self::new(key.scheme(), key.authority())
    }

    pub(crate) fn new(scheme: Scheme, authority: &Authority) -> Self {
        let host = authority.host();
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let port = authority.port_u16().unwrap_or(scheme.default_port());
        Self { scheme, host: bare.to_owned(), port, authority: authority.clone() }
    }

    /// Returns the target as a URI, for connectors that need one.
    #[must_use]
    pub fn uri(&self) -> Uri {
        let built =
            Uri::builder().scheme(self.scheme.as_str()).authority(self.authority.clone()).path_and_query("/");
        // Cannot fail, since all parts come from a valid URI.
        built.build().unwrap_or_default()
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// The input to a dialer.
#[derive(Clone)]
#[non_exhaustive]
pub struct DialContext {
    /// The destination to connect to.
    pub target: Target,
    /// Extensions of the request that started the dial. Canceling the request doesn't abort the dial unless
    /// [`OnCancelDial::Abort`](crate::OnCancelDial::Abort) is set or the host has too many abandoned dials,
    /// in which case the future is dropped.
    pub values: Arc<Extensions>,
    /// That request's trace.
    pub trace: Option<Arc<dyn Trace>>,
}

impl fmt::Debug for DialContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DialContext").field("target", &self.target).finish_non_exhaustive()
    }
}

/// The byte stream that a dialer returns, along with its metadata.
pub struct Connection {
    pub(crate) io: BoxIo,
    pub(crate) local_addr: Option<SocketAddr>,
    pub(crate) remote_addr: Option<SocketAddr>,
    pub(crate) is_http2: bool,
}

impl Connection {
    /// Creates an HTTP/1 connection with no known addresses.
    pub fn new(io: impl Io) -> Self {
        Self { io: Box::new(io), local_addr: None, remote_addr: None, is_http2: false }
    }

    /// Sets the local and remote addresses.
    #[must_use]
    pub fn with_addrs(mut self, local: Option<SocketAddr>, remote: Option<SocketAddr>) -> Self {
        self.local_addr = local;
        self.remote_addr = remote;
        self
    }

    /// Declares that ALPN selected HTTP/2, for dialers that perform the TLS handshake themselves.
    #[must_use]
    pub fn with_http2(mut self) -> Self {
        self.is_http2 = true;
        self
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("local_addr", &self.local_addr)
            .field("remote_addr", &self.remote_addr)
            .field("is_http2", &self.is_http2)
            .finish_non_exhaustive()
    }
}

impl From<tokio::net::TcpStream> for Connection {
    fn from(stream: tokio::net::TcpStream) -> Self {
        let local = stream.local_addr().ok();
        let remote = stream.peer_addr().ok();
        Self::new(stream).with_addrs(local, remote)
    }
}

#[cfg(unix)]
impl From<tokio::net::UnixStream> for Connection {
    fn from(stream: tokio::net::UnixStream) -> Self {
        Self::new(stream)
    }
}

/// The future that a dialer returns.
pub type Dialing = Pin<Box<dyn Future<Output = Result<Connection, BoxError>> + Send>>;

/// Opens sockets. Implemented for closures that take a [`DialContext`] and return a future whose output is
/// [`Into<Connection>`].
///
/// ```
/// use dunlin_http::Transport;
/// use dunlin_http::dial::DialContext;
///
/// let transport = Transport::builder()
///     .dial_context(|cx: DialContext| async move {
///         tokio::net::TcpStream::connect((cx.target.host.as_str(), cx.target.port)).await
///     })
///     .build();
/// ```
pub trait Dial: Send + Sync + 'static {
    /// Starts a dial. The future runs in its own task, and is dropped after `dial_timeout`.
    fn dial(&self, cx: DialContext) -> Dialing;
}

impl<F, Fut, C, E> Dial for F
where
    F: Fn(DialContext) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<C, E>> + Send + 'static,
    C: Into<Connection>,
    E: Into<BoxError>,
{
    fn dial(&self, cx: DialContext) -> Dialing {
        let dialing = self(cx);
        Box::pin(async move { dialing.await.map(Into::into).map_err(Into::into) })
    }
}

/// Creates a dialer from a function that returns its connection synchronously, such as an in-memory pipe or
/// an existing socket.
pub fn immediate<F, C, E>(make: F) -> impl Dial
where
    F: Fn(&DialContext) -> Result<C, E> + Send + Sync + 'static,
    C: Into<Connection> + Send + 'static,
    E: Into<BoxError> + Send + 'static,
{
    move |cx: DialContext| -> Ready<Result<C, E>> { ready(make(&cx)) }
}

/// Creates a dialer from a tower or hyper connector: a `Service<Uri>` such as hyper-util's `HttpConnector` or
/// hyper-rustls's `HttpsConnector`. The dialer passes on the addresses and HTTP/2 support that the connector
/// reports.
pub fn from_service<S>(connector: S) -> impl Dial
where
    S: Service<Uri> + Clone + Send + Sync + 'static,
    S::Future: Send,
    S::Response: hyper::rt::Read + hyper::rt::Write + Connected + Send + Unpin + 'static,
    S::Error: Into<BoxError>,
{
    move |cx: DialContext| {
        let mut connector = connector.clone();
        async move {
            std::future::poll_fn(|cx| connector.poll_ready(cx)).await.map_err(Into::into)?;
            let stream = connector.call(cx.target.uri()).await.map_err(Into::into)?;

            let connected = stream.connected();
            let mut extras = Extensions::new();
            connected.get_extras(&mut extras);
            let info = extras.get::<HttpInfo>();
            let local = info.map(HttpInfo::local_addr);
            let remote = info.map(HttpInfo::remote_addr);

            let mut connection = Connection::new(TokioIo::new(stream)).with_addrs(local, remote);
            connection.is_http2 = connected.is_negotiated_h2();
            Ok::<_, BoxError>(connection)
        }
    }
}

/// Creates a dialer from a function that takes only the target.
pub(crate) fn from_target<F, Fut, C, E>(dial: F) -> impl Dial
where
    F: Fn(Target) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<C, E>> + Send + 'static,
    C: Into<Connection>,
    E: Into<BoxError>,
{
    move |cx: DialContext| dial(cx.target)
}

pub(crate) fn is_timed_out(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut next = Some(error);
    while let Some(error) = next {
        if error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::TimedOut) {
            return true;
        }
        next = error.source();
    }
    false
}
