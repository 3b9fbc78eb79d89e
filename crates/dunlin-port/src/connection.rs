//! Serves one connection: the TLS handshake, then HTTP/1.1.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Body;
use dunlin::internal::{ServerTls, Shards};
use futures_util::FutureExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use crate::HEAD_TIMEOUT;

/// How long a connection is served as usual after the port stops. The runtime polls its sockets before it fires
/// a timer, so a connection whose request has already arrived isn't mistaken for an idle one and closed.
const LAST_READ_DELAY: Duration = Duration::from_millis(1);

/// A request extension that holds the client's verified certificate. Only present if
/// [`TlsFiles::clients_authority`](dunlin::TlsFiles) is set.
#[derive(Debug, Clone)]
pub struct ClientCertificate(pub CertificateDer<'static>);

/// State shared by all of a port's connections.
#[derive(Clone)]
pub(crate) struct Connections<A> {
    pub(crate) name: &'static str,
    pub(crate) respond: A,
    /// The shards that serve connections, or `None` to use the accepting runtime.
    pub(crate) shards: Option<Shards>,
    pub(crate) tls: Option<Arc<ServerTls>>,
    pub(crate) idle_timeout: Duration,
    pub(crate) stop: CancellationToken,
}

impl<A, F> Connections<A>
where
    A: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    pub(crate) async fn accept(mut self, stream: TcpStream) {
        let Some(shards) = self.shards.take() else { return self.handshake(stream).await };
        // A socket is tied to the runtime that registered it.
        let stream = stream.into_std();
        let serving = async move {
            match stream.and_then(TcpStream::from_std) {
                Ok(stream) => self.handshake(stream).await,
                Err(error) => tracing::warn!(port = self.name, %error, "cannot register a connection"),
            }
        };
        shards.run(Box::pin(serving)).await;
    }

    async fn handshake(self, stream: TcpStream) {
        let Some(tls) = &self.tls else { return self.serve(stream, None).await };
        // New connections are rare, so each can afford to check the files for changes.
        let accepting = TlsAcceptor::from(tls.newest_config().await).accept(stream);
        match timeout(HEAD_TIMEOUT, accepting).await {
            Ok(Ok(stream)) => {
                let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
                let certificate = shown.map(|shown| ClientCertificate(shown.clone().into_owned()));
                self.serve(stream, certificate).await;
            }
            Ok(Err(error)) => tracing::debug!(port = self.name, %error, "a TLS handshake failed"),
            Err(_) => tracing::debug!(port = self.name, "a TLS handshake timed out"),
        }
    }

    async fn serve(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send,
        certificate: Option<ClientCertificate>,
    ) {
        let has_request = AtomicBool::new(false);
        let respond = |mut request: Request<Incoming>| {
            has_request.store(true, Ordering::Relaxed);
            if let Some(certificate) = &certificate {
                request.extensions_mut().insert(certificate.clone());
            }
            (self.respond)(request).map(Ok::<_, Infallible>)
        };
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            // Most responses are short, and copying them costs less than a vectored write.
            .writev(false)
            // This timeout includes the wait for a request's first byte.
            .header_read_timeout(self.idle_timeout)
            .serve_connection(TokioIo::new(stream), service_fn(respond));
        let mut connection = std::pin::pin!(connection);
        let is_silent = async {
            sleep(HEAD_TIMEOUT).await;
            !has_request.load(Ordering::Relaxed)
        };
        // Each poll locks the token, so give each connection its own.
        let stop = self.stop.child_token();
        let stopped = async {
            stop.cancelled().await;
            sleep(LAST_READ_DELAY).await;
        };

        let served = tokio::select! {
            // Prefer reading a request that arrived in time.
            biased;
            served = connection.as_mut() => served,
            true = is_silent => return tracing::debug!(port = self.name, "a connection sent no request"),
            () = stopped => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = served {
            tracing::debug!(port = self.name, %error, "a connection ended with an error");
        }
    }
}
