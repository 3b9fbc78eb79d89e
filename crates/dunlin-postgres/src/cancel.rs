//! Cancels a connection's statement.
//!
//! Like libpq, it keeps the request's socket open until the server closes it. `tokio-postgres` closes it at
//! once, which can crash PgBouncer 1.18.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

use crate::dialer::Dialed;
use crate::tls::Tls;

pub(crate) async fn cancel(Dialed { client, tls, server, .. }: &Dialed) -> io::Result<()> {
    let socket: Box<dyn Socket> = match server.address {
        Some(address) => Box::new(TcpStream::connect((address, server.port)).await?),
        None => Box::new(UnixStream::connect(format!("{}/.s.PGSQL.{}", server.host, server.port)).await?),
    };

    let handshake = Handshake { tls: tls.clone(), host: server.host.clone() };
    client.cancel_token().cancel_query_raw(Lingering(socket), handshake).await.map_err(io::Error::other)
}

trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

/// A socket whose shutdown waits for the peer's.
struct Lingering(Box<dyn Socket>);

impl AsyncRead for Lingering {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Lingering {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    /// The server sends no reply, so any outcome of a read is the end.
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_read(cx, &mut ReadBuf::new(&mut [0]))).ok();
        Poll::Ready(Ok(()))
    }
}

impl TlsStream for Lingering {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

struct Handshake {
    tls: Tls,
    host: String,
}

impl TlsConnect<Lingering> for Handshake {
    type Stream = Lingering;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Lingering>>;

    fn connect(self, socket: Lingering) -> Self::Future {
        Box::pin(async move { Ok(Lingering(Box::new(self.tls.shake_hands(self.host, socket).await?))) })
    }
}
