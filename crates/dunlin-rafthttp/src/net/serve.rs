//! Accepts peer connections, enforcing a connection limit and an idle timeout.

use std::sync::Arc;

use dunlin_http::dial::DeadlineIo;
use dunlin_net::{accept_connections, is_public};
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

async fn serve_connection(node: Arc<Node>, stream: TcpStream) {
    let limit = node.config.socket_timeout;
    // If this fails, the connection is slower but still works.
    stream.set_nodelay(true).ok();
    let Ok(peer) = stream.peer_addr() else { return };
    let from = tracing::field::display(peer);

    let (io, identity): (Box<dyn dunlin_http::dial::Io>, _) = match &node.config.tls {
        None if is_public(peer.ip()) => {
            if let Some(left_out) = node.failed_handshakes.admit() {
                tracing::warn!(from, left_out, "rejected a Raft peer with a public address, which needs TLS");
            }
            return;
        }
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
