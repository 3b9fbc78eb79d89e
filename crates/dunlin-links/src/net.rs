//! Connections between nodes: over TCP, or in-process for tests.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

pub(crate) use dunlin_rafthost::guard::host_and_port;
use dunlin_registry::grpc::{Lane, LateFlush};
use dunlin_registry::limits::KEEP_ALIVE;
use futures_util::future::BoxFuture;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::{Channel, Endpoint, Uri};

use crate::config::ClusterConfig;
use crate::limits::{HELLO_TIMEOUT, WINDOW_LEN};
use crate::tls::Tls;

mod memory;
mod tcp;

pub use self::memory::MemoryNetwork;
pub use self::tcp::TcpNetwork;

/// A connection between two nodes.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Io for T {}

/// Names the URL of a failed connection.
#[derive(Debug, thiserror::Error)]
#[error("no connection to {url}")]
struct ConnectError {
    url: String,
    source: io::Error,
}

/// Connects a node to others, over TLS if its cluster uses it. Clones are interchangeable.
#[derive(Debug, Clone)]
pub struct Connector {
    pub(crate) network: Arc<dyn Network>,
    pub(crate) tls: Option<Tls>,
    /// Name of this node.
    pub(crate) from: String,
}

impl Connector {
    /// Creates a plaintext connector. `from` is this node's name, which in-process networks use.
    #[must_use]
    pub fn new(network: Arc<dyn Network>, from: &str) -> Self {
        Self { network, tls: None, from: from.to_owned() }
    }

    /// Creates a connector from a node's configuration.
    pub(crate) fn with_tls(config: &ClusterConfig, tls: Option<Tls>) -> Self {
        Self { network: config.network.clone(), tls, from: config.name.clone() }
    }

    /// Connects to a URL, or to `host:port`.
    ///
    /// # Errors
    ///
    /// Returns the underlying error, annotated with the URL.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes the connection.
    pub async fn dial(&self, url: &str) -> io::Result<Box<dyn Io>> {
        let failed = |source: io::Error| {
            io::Error::new(source.kind(), ConnectError { url: dunlin_net::masked_url(url), source })
        };
        self.connect(host_and_port(url)).await.map_err(failed)
    }

    async fn connect(&self, addr: &str) -> io::Result<Box<dyn Io>> {
        let io = self.network.dial(&self.from, addr).await?;
        match &self.tls {
            Some(tls) => tls.connect(io).await,
            None => Ok(io),
        }
    }

    /// A connected gRPC channel to a URL.
    pub(crate) async fn channel(&self, url: &str) -> Result<Channel, tonic::transport::Error> {
        let connector = self.clone();
        let url = url.to_owned();
        let connect = tower::service_fn(move |_: Uri| {
            let connector = connector.clone();
            let url = url.clone();
            async move { connector.dial(&url).await.map(TokioIo::new) }
        });
        endpoint().connect_with_connector(connect).await
    }

    /// Returns one channel per lane to a voter's registry. Each connects on its first request, and reconnects
    /// if its connection is lost.
    pub(crate) fn lanes(&self, url: &str) -> impl Fn(Lane) -> Channel + use<> {
        let connector = self.clone();
        let url = url.to_owned();
        move |lane| {
            let connector = connector.clone();
            let url = url.clone();
            let connect = tower::service_fn(move |_: Uri| {
                let connector = connector.clone();
                let url = url.clone();
                async move { Ok::<_, io::Error>(TokioIo::new(LateFlush::new(connector.dial(&url).await?))) }
            });

            lane.set_up(endpoint())
                .connect_timeout(HELLO_TIMEOUT)
                // A watch can be idle for a long time, and must notice if its voter vanishes without closing
                // the connection.
                .http2_keep_alive_interval(KEEP_ALIVE)
                .keep_alive_timeout(KEEP_ALIVE)
                .connect_with_connector_lazy(connect)
        }
    }

    /// A channel to a voter's registry for a few requests.
    pub(crate) fn lazy_channel(&self, url: &str) -> Channel {
        self.lanes(url)(Lane::Requests)
    }
}

fn endpoint() -> Endpoint {
    Endpoint::from_static("http://node")
        .initial_stream_window_size(WINDOW_LEN)
        .initial_connection_window_size(WINDOW_LEN)
}

/// The transport between nodes.
pub trait Network: fmt::Debug + Send + Sync + 'static {
    /// Listens on `host:port`.
    ///
    /// # Errors
    ///
    /// Fails if the address cannot be bound.
    fn listen(&self, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Listening>>>;

    /// Connects the node named `from` to `host:port`.
    ///
    /// # Errors
    ///
    /// Fails if the address is unreachable.
    fn dial(&self, from: &str, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Io>>>;
}

/// Accepts connections on one address.
pub trait Listening: Send + 'static {
    /// The address, as `host:port`.
    fn addr(&self) -> String;

    /// Waits for the next connection.
    ///
    /// # Errors
    ///
    /// Fails if a connection could not be accepted. Later calls may succeed.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Box<dyn Io>>>;

    /// The remote address of the last accepted connection; `None` if the network has no such addresses.
    fn remote_addr(&self) -> Option<SocketAddr> {
        None
    }
}

impl dunlin_net::Listener for dyn Listening + '_ {
    type Connection = (Box<dyn Io>, Option<SocketAddr>);

    fn addr(&self) -> String {
        Listening::addr(self)
    }

    async fn next_connection(&mut self) -> io::Result<Self::Connection> {
        let io = self.accept().await?;
        Ok((io, self.remote_addr()))
    }
}
