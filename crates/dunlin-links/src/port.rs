//! A node's cluster port. Links use their own protocol, which is detected by its first byte. The registry and
//! links through a proxy use gRPC, and Raft uses HTTP/1.1; these are routed by request path.

mod counted;

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use dunlin_net::{Listener, accept_connections};
use dunlin_rafthttp::Transport;
use dunlin_rafthttp::limits::SOCKET_TIMEOUT;
use dunlin_registry::grpc::LateFlush;
use http::{Extensions, Request, Response};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::body::Body;
use tonic::service::Routes;
use tower_service::Service as _;

use self::counted::{CountedIo, PREFACE_LEN};
use crate::bridge::ForeignNodes;
use crate::host::Host;
use crate::limits::{CONNECTIONS_MAX, HELLO_TIMEOUT, STREAMS_MAX, STREAMS_PENDING_RESET_MAX, WINDOW_LEN};
use crate::link::{FRAMED_FIRST_BYTE, IncomingLinks};
use crate::net::{Io, Listening};
use crate::plain_text::PeerFilter;
use crate::tls::Tls;

/// The services of the port.
#[derive(Clone)]
pub(crate) struct Port {
    /// `None` while a voter starts.
    pub(crate) links: Option<Arc<IncomingLinks>>,
    pub(crate) routes: Routes,
    pub(crate) raft: Option<Transport>,
    pub(crate) tls: Option<Tls>,
    pub(crate) peers: Arc<PeerFilter>,
    pub(crate) bridge: Option<Arc<dyn ForeignNodes>>,
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
}

/// Accepts each connection on the runtime that the host selects, so that no other runtime has to poll its
/// socket.
struct Spreading<'a> {
    listening: &'a mut dyn Listening,
    host: &'a dyn Host,
}

impl Listener for Spreading<'_> {
    type Connection = (Box<dyn Io>, Option<SocketAddr>, Option<Handle>);

    fn addr(&self) -> String {
        Listening::addr(self.listening)
    }

    async fn next_connection(&mut self) -> io::Result<Self::Connection> {
        let runtime = self.host.runtime();
        let mut accepting = self.listening.accept();
        let io = poll_fn(|context| {
            let _runtime = runtime.as_ref().map(Handle::enter);
            accepting.as_mut().poll(context)
        });
        let io = io.await?;
        drop(accepting);
        Ok((io, self.listening.remote_addr(), runtime))
    }
}

impl Port {
    /// Serves until the node stops.
    pub(crate) async fn serve(self, listening: &mut dyn Listening, host: &dyn Host) {
        let serve = |(io, from, runtime): (_, _, Option<Handle>)| {
            let stop = self.stop.clone();
            let serving = Box::pin(stop.run_until_cancelled_owned(self.clone().serve_connection(io, from)));
            async move {
                match runtime {
                    // The panic hook has already reported any panic.
                    Some(runtime) => runtime.spawn(serving).await.unwrap_or_default(),
                    None => serving.await,
                }
            }
        };
        let listening = &mut Spreading { listening, host };
        accept_connections(listening, CONNECTIONS_MAX, &self.tasks, self.stop.cancelled(), serve).await;
    }

    async fn serve_connection(self, io: Box<dyn Io>, from: Option<SocketAddr>) {
        if !self.peers.admit(from) {
            return;
        }

        let io = match &self.tls {
            None => io,
            Some(tls) => match tls.accept(io).await {
                Ok(io) => io,
                Err(error) => return tls.log_failure(&error, from),
            },
        };
        // Longer reads bypass the buffer.
        let mut io = Box::new(BufReader::with_capacity(1, io));
        let deadline = Instant::now() + HELLO_TIMEOUT;
        match (timeout_at(deadline, io.fill_buf()).await, self.links.clone()) {
            (Ok(Ok([FRAMED_FIRST_BYTE])), Some(links)) => links.serve(io).await,
            (Ok(Ok([_])), _) => self.serve_http(io, deadline).await,
            _ => tracing::debug!("closed a connection without a request"),
        }
    }

    /// Serves a connection, unless its protocol is still unknown at the deadline.
    async fn serve_http(self, io: Box<dyn Io>, deadline: Instant) {
        let mut extensions = Extensions::new();
        if let Some(bridge) = &self.bridge {
            bridge.handle_connection(&mut extensions);
        }
        let service = hyper::service::service_fn(move |mut request: Request<Incoming>| {
            let mut port = self.clone();
            request.extensions_mut().extend(extensions.clone());
            async move { Ok::<_, Infallible>(port.respond(request).await) }
        });

        let builder = http_builder();
        let (io, received) = CountedIo::new(io);
        let mut serving = pin!(builder.serve_connection(TokioIo::new(LateFlush::new(io)), service));
        let served = match timeout_at(deadline, &mut serving).await {
            Ok(served) => served,
            Err(_) if received.load(Ordering::Relaxed) < PREFACE_LEN => {
                return tracing::debug!("closed a connection without a request");
            }
            Err(_) => serving.await,
        };
        if let Err(error) = served {
            tracing::debug!(error, "a connection to the cluster port failed");
        }
    }

    async fn respond(&mut self, request: Request<Incoming>) -> Response<Body> {
        match &self.raft {
            Some(raft) if request.uri().path().starts_with("/raft") => {
                raft.respond(request).await.map(Body::new)
            }
            _ => match self.routes.call(request.map(Body::new)).await {
                Ok(response) => response,
                Err(never) => match never {},
            },
        }
    }
}

/// Configures a connection for both versions of HTTP.
fn http_builder() -> hyper_util::server::conn::auto::Builder<TokioExecutor> {
    let mut builder = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
    // This is also the idle timeout, which voters expect to last from one of their probes to the next.
    builder.http1().timer(TokioTimer::new()).header_read_timeout(SOCKET_TIMEOUT);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        // Many requests can be canceled at once, such as those of all clients that wait for a lock.
        .max_pending_accept_reset_streams(STREAMS_PENDING_RESET_MAX)
        .initial_stream_window_size(WINDOW_LEN)
        .initial_connection_window_size(WINDOW_LEN);
    builder
}
