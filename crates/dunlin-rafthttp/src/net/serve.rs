//! Accepts peer connections, enforcing a connection limit and an idle timeout.

use std::sync::Arc;

use dunlin_http::dial::DeadlineIo;
use dunlin_net::{accept_connections, is_near};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::TaskTracker;

use super::server::respond;
use super::tls::Identity;
use crate::limits::CONNECTIONS_MAX;
use crate::node::Node;

/// Accepts connections until `shutdown` completes or the transport stops, then closes the open ones and waits
/// for their tasks.
pub(crate) async fn serve(node: Arc<Node>, mut listener: TcpListener, shutdown: impl Future<Output = ()>) {
    warn_if_open(&node, &listener);
    let connections = TaskTracker::new();
    let stop = node.stop.child_token();
    let shutdown = async {
        node.stop.run_until_cancelled(shutdown).await;
    };
    let serve = |(stream, _)| stop.clone().run_until_cancelled_owned(serve_connection(node.clone(), stream));
    accept_connections(&mut listener, CONNECTIONS_MAX, &connections, shutdown, serve).await;
    stop.cancel();
    connections.close();
    connections.wait().await;
}

/// Logs a warning if peers are served in plain text on a public address.
fn warn_if_open(node: &Node, listener: &TcpListener) {
    let Ok(addr) = listener.local_addr() else { return };
    if node.config.tls.is_none() && !is_near(addr.ip()) {
        tracing::warn!(%addr, "serving Raft peers in plain text on a public address; set up TLS");
    }
}

async fn serve_connection(node: Arc<Node>, stream: TcpStream) {
    let limit = node.config.socket_timeout;
    // If this fails, the connection is slower but still works.
    stream.set_nodelay(true).ok();
    let from = stream.peer_addr().ok().map(tracing::field::display);

    let (io, identity): (Box<dyn dunlin_http::dial::Io>, _) = match &node.config.tls {
        None => (Box::new(stream), Identity::Trusted),
        Some(tls) => match tls.accept(stream).await {
            Ok((stream, identity)) => (Box::new(stream), identity),
            Err(error) => {
                if let Some(left_out) = node.failed_handshakes.admit() {
                    tracing::warn!(from, %error, left_out, "TLS handshake with a peer failed");
                }
                return;
            }
        },
    };

    // Only writes have a timeout here, because a peer sends nothing on a stream that it reads. Request bodies
    // have a timeout of their own.
    let io = DeadlineIo::new(io, None, Some(limit));
    let service = hyper::service::service_fn(move |request| {
        let responding = respond(node.clone(), identity.clone(), request);
        async move { Ok::<_, std::convert::Infallible>(responding.await) }
    });

    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limit)
        .serve_connection(TokioIo::new(io), service)
        .await;
    if let Err(error) = served {
        tracing::debug!(%error, "peer connection failed");
    }
}
