//! A node's HTTP ports for operators and their tools. This crate handles binding, TLS, connection limits and
//! timeouts, and the caller supplies the routes.
//!
//! Invariant: a connection is closed unless it sends its first complete request head within [`HEAD_TIMEOUT`],
//! and each later one within the [idle timeout](BoundPort::idle_timeout).

mod bearer;
mod browsers;
mod connection;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use dunlin::internal::{ServerTls, Shards};
use dunlin_net::accept_connections;
use hyper::body::Incoming;
use hyper::{Request, Response};
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower_service::Service as _;

pub use self::bearer::bearer_token;
pub use self::browsers::{CHANGE_HEADER, Foreign, admit_local, with_page_headers};
pub use self::connection::ClientCertificate;
use self::connection::Connections;

/// Timeout for a connection's first request head, and for the TLS handshake.
pub const HEAD_TIMEOUT: Duration = Duration::from_secs(5);

/// Grace period for in-flight requests when a port stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// A bound listener. Clients can already connect, and will wait until it is served.
#[derive(Debug)]
pub struct BoundPort {
    listener: TcpListener,
    tls: Option<Arc<ServerTls>>,
    idle_timeout: Duration,
    shards: Option<Shards>,
    port: Port,
}

impl BoundPort {
    /// Binds to a `host:port` address. `name` identifies the port in logs, for example `admin port`.
    ///
    /// # Errors
    ///
    /// Returns the operating system's error if binding fails.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future releases the address.
    pub async fn bind(name: &'static str, listen: &str, tls: Option<Arc<ServerTls>>) -> io::Result<Self> {
        let listener = TcpListener::bind(listen).await?;
        let addr = listener.local_addr()?;
        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        Ok(Self {
            listener,
            port: Port { name, addr, is_tls: tls.is_some(), stop, tasks },
            tls,
            idle_timeout: HEAD_TIMEOUT,
            shards: None,
        })
    }

    /// Sets how long a connection may stay idle between requests. Default: [`HEAD_TIMEOUT`].
    #[must_use]
    pub const fn idle_timeout(mut self, idle_timeout: Duration) -> Self {
        self.idle_timeout = idle_timeout;
        self
    }

    /// Serves connections on the threads that handle the node's clients.
    #[must_use]
    pub fn on_shards(mut self, shards: Shards) -> Self {
        self.shards = Some(shards);
        self
    }

    /// Returns the bound address, including the actual port number.
    #[must_use]
    pub const fn addr(&self) -> SocketAddr {
        self.port.addr
    }

    /// Returns a token that is canceled when the port stops. Use it to end responses that stream
    /// indefinitely.
    #[must_use]
    pub fn stop_token(&self) -> CancellationToken {
        self.port.stop.clone()
    }

    /// Serves `router` on up to `connections_max` concurrent connections.
    #[must_use]
    pub fn serve(self, connections_max: usize, router: Router) -> Port {
        self.serve_with(connections_max, move |request| {
            // A router is always ready.
            let responding = router.clone().call(request);
            async {
                let Ok(response) = responding.await;
                response
            }
        })
    }

    /// Like [`serve`](Self::serve), but with a single handler for all requests. This cuts a short request's
    /// time by a tenth.
    #[must_use]
    pub fn serve_with<F: Future<Output = Response<Body>> + Send + 'static>(
        self,
        connections_max: usize,
        respond: impl Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
    ) -> Port {
        let Self { mut listener, tls, idle_timeout, shards, port } = self;
        let connections =
            Connections { name: port.name, respond, shards, tls, idle_timeout, stop: port.stop.clone() };
        let stop = port.stop.clone();
        let tasks = port.tasks.clone();
        port.spawn(async move {
            let serve = |(stream, _)| connections.clone().accept(stream);
            accept_connections(&mut listener, connections_max, &tasks, stop.cancelled(), serve).await;
        });
        port
    }
}

/// A port that is served until it is stopped or dropped.
#[derive(Debug)]
pub struct Port {
    name: &'static str,
    addr: SocketAddr,
    is_tls: bool,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Port {
    /// Returns the port's address.
    #[must_use]
    pub const fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Returns the port's URL.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}://{}", if self.is_tls { "https" } else { "http" }, self.addr)
    }

    /// Spawns a task that [`stop`](Self::stop) waits for. The task should exit when the port stops.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(task);
    }

    /// Stops the port, waiting up to two seconds for in-flight requests to complete.
    ///
    /// # Cancel safety
    ///
    /// The port stops even if the future is dropped.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        if timeout(STOP_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::warn!(port = self.name, "stopped before all responses were sent");
        }
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}
