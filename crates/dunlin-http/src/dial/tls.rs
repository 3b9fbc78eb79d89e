//! TLS with rustls.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsConnector;

use super::Connection;
use crate::config::Protocols;
use crate::error::BoxError;

/// The public certificate authorities.
pub(crate) fn public_authorities() -> RootCertStore {
    RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() }
}

/// Builds a TLS configuration that trusts `roots` and has no client certificate.
pub(crate) fn trusting(roots: RootCertStore) -> Arc<ClientConfig> {
    #[expect(deprecated, reason = "all of dunlin uses ring")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider has the default versions");
    Arc::new(builder.with_root_certificates(roots).with_no_client_auth())
}

/// Applies the transport's ALPN protocols to the user's configuration.
pub(crate) fn with_protocols(
    config: &ClientConfig,
    protocols: Protocols,
    is_http1_only: bool,
) -> ClientConfig {
    let mut config = config.clone();
    config.alpn_protocols = match protocols {
        Protocols::Http2PriorKnowledge => vec![b"h2".to_vec()],
        Protocols::Negotiated if !is_http1_only => vec![b"h2".to_vec(), b"http/1.1".to_vec()],
        Protocols::Negotiated | Protocols::Http1 => vec![b"http/1.1".to_vec()],
    };
    config
}

/// Performs the TLS handshake. The certificate has to be valid for `host`.
pub(crate) async fn handshake(
    connection: Connection,
    host: &str,
    config: Arc<ClientConfig>,
) -> Result<Connection, BoxError> {
    let name = ServerName::try_from(host.to_owned())?;
    let stream = TlsConnector::from(config).connect(name, connection.io).await?;
    let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
    Ok(Connection { io: Box::new(EndsWithSocket(stream)), is_http2, ..connection })
}

/// A TLS stream that tolerates EOF without `close_notify`, which many servers omit. HTTP detects a truncated
/// message from its length or chunked framing.
struct EndsWithSocket<T>(T);

impl<T: AsyncRead + Unpin> AsyncRead for EndsWithSocket<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match ready!(Pin::new(&mut self.0).poll_read(cx, buf)) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            result => Poll::Ready(result),
        }
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for EndsWithSocket<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
