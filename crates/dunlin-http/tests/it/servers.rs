//! More servers for in-memory pipes: generic I/O, HTTP/2 and TLS.

use std::convert::Infallible;
use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;

/// Builds client and server TLS configurations for `host.test`. The server supports the protocols in `alpn`.
pub(crate) fn trust(alpn: &[&str]) -> (Arc<ClientConfig>, TlsAcceptor) {
    let rcgen::CertifiedKey { cert, signing_key } =
        rcgen::generate_simple_self_signed(["host.test".to_owned()]).unwrap();
    let key = rustls_pki_types::PrivateKeyDer::try_from(signing_key.serialize_der()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(cert.der().clone()).unwrap();
    #[expect(deprecated, reason = "all of dunlin uses ring")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let client = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let mut server = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![cert.der().clone()], key)
        .unwrap();
    server.alpn_protocols = alpn.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
    (Arc::new(client), TlsAcceptor::from(Arc::new(server)))
}

/// Serves one HTTP/1 connection with hyper.
pub(crate) async fn serve_http1<I, F, Fut, B>(io: I, respond: F)
where
    I: AsyncRead + AsyncWrite + Unpin,
    F: Fn(Request<Incoming>) -> Fut,
    Fut: Future<Output = Response<B>>,
    B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + 'static,
{
    let service = hyper::service::service_fn(|request| {
        let responding = respond(request);
        async move { Ok::<_, Infallible>(responding.await) }
    });
    // The tests check how the connection ends on the client side.
    hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(io), service).await.ok();
}

/// Serves one HTTP/2 connection with hyper until it ends. When `leaves` completes, it sends a GOAWAY and
/// completes the current streams.
pub(crate) async fn serve_http2<I, F, Fut, B>(
    io: I,
    streams_max: u32,
    respond: F,
    leaves: impl Future<Output = ()>,
) where
    I: AsyncRead + AsyncWrite + Unpin,
    F: Fn(Request<Incoming>) -> Fut,
    Fut: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Send + 'static,
{
    let service = hyper::service::service_fn(|request| {
        let responding = respond(request);
        async move { Ok::<_, Infallible>(responding.await) }
    });
    let mut builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    let mut serving = std::pin::pin!(
        builder.max_concurrent_streams(streams_max).serve_connection(TokioIo::new(io), service)
    );
    tokio::select! {
        biased;
        _ = serving.as_mut() => return,
        () = leaves => serving.as_mut().graceful_shutdown(),
    }
    // The tests check how the connection ends on the client side.
    serving.await.ok();
}
