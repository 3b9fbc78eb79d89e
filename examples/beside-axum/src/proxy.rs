//! An axum route that passes WebSocket connections to a node's loopback listener. It knows nothing of the
//! application, so you can copy it as it is.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, get};
use dunlin::Listen;
use hyper::upgrade::{self, OnUpgrade};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

const ADDRESS_HEADER: &str = "x-forwarded-for";
/// A node that takes longer to respond to an upgrade is blocked.
const UPGRADE_TIME: Duration = Duration::from_secs(20);
/// Ends the tunnel of a client that stops reading, even after the node has disconnected it.
const WRITE_TIME: Duration = Duration::from_secs(75);
/// Per client and direction. Most packets are smaller.
const BUFFER_LEN: usize = 4096;
/// How long clients get to read the last bytes from a node that has stopped.
const DRAIN_TIME: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct Proxy {
    node: SocketAddr,
    /// Each open tunnel holds a receiver, because axum doesn't wait for upgraded connections.
    tunnels: watch::Sender<()>,
}

impl Proxy {
    /// Returns the listener for the node, which takes each client's address from this proxy.
    pub(crate) fn listener() -> Listen {
        Listen::plain("127.0.0.1:0").proxy_header(ADDRESS_HEADER, ["127.0.0.1"])
    }

    pub(crate) fn new(node: SocketAddr) -> Self {
        Self { node, tunnels: watch::Sender::new(()) }
    }

    pub(crate) fn route(&self) -> MethodRouter {
        get(handle).with_state(self.clone())
    }

    /// Waits briefly for the tunnels to close. Call it after the node has stopped.
    pub(crate) async fn drain(&self) {
        timeout(DRAIN_TIME, self.tunnels.closed()).await.ok();
    }

    async fn forward(&self, client: SocketAddr, mut request: Request) -> Result<Response> {
        // This replaces any address that the client claims.
        request.headers_mut().insert(ADDRESS_HEADER, client.ip().to_string().parse()?);
        let client_side = upgrade::on(&mut request);

        let stream = TcpStream::connect(self.node).await?;
        stream.set_nodelay(true)?;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection.with_upgrades());
        let mut response = sender.send_request(request).await?;

        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            tokio::spawn(tunnel(client_side, upgrade::on(&mut response), self.tunnels.subscribe()));
        }
        Ok(response.map(Body::new))
    }
}

async fn handle(State(proxy): State<Proxy>, client: ConnectInfo<SocketAddr>, request: Request) -> Response {
    match timeout(UPGRADE_TIME, proxy.forward(client.0, request)).await {
        Ok(Ok(response)) => response,
        Ok(Err(error)) => {
            tracing::warn!("cannot pass a connection to the node: {error:#}");
            StatusCode::BAD_GATEWAY.into_response()
        }
        Err(_) => StatusCode::GATEWAY_TIMEOUT.into_response(),
    }
}

/// Copies bytes until either side closes. Waiting for both would keep the socket of a client that vanished.
async fn tunnel(client: OnUpgrade, node: OnUpgrade, _open: watch::Receiver<()>) -> Result<()> {
    let (from_client, to_client) = tokio::io::split(TokioIo::new(client.await?));
    let (from_node, to_node) = tokio::io::split(TokioIo::new(node.await?));
    tokio::select! {
        outcome = copy(from_client, to_node) => outcome,
        outcome = copy(from_node, to_client) => outcome,
    }
}

async fn copy(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> Result<()> {
    let mut buffer = Vec::with_capacity(BUFFER_LEN);
    while from.read_buf(&mut buffer).await? > 0 {
        timeout(WRITE_TIME, to.write_all(&buffer)).await??;
        buffer.clear();
    }
    Ok(())
}
