//! The stream that the driver reads and writes, with TLS or without.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Which side closes a connection.
#[derive(Clone, Copy)]
pub(crate) enum Closer {
    Client,
    /// The client's shutdown only waits for the server's.
    Server,
}

/// Forwards reads and writes to a socket.
pub(crate) struct Stream<S> {
    pub(crate) socket: S,
    pub(crate) closer: Closer,
}

impl<S: AsyncRead + Unpin> AsyncRead for Stream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.closer {
            Closer::Client => Pin::new(&mut self.socket).poll_shutdown(cx),
            Closer::Server => {
                // The server sends no reply, so any outcome of a read is the end.
                ready!(self.poll_read(cx, &mut ReadBuf::new(&mut [0]))).ok();
                Poll::Ready(Ok(()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[test]
    fn a_shutdown_closes_the_socket_unless_the_server_is_to_close_it() {
        let (socket, mut server) = duplex(8);
        let mut stream = Stream { socket, closer: Closer::Client };
        assert!(stream.shutdown().now_or_never().is_some());
        assert_eq!(server.read(&mut [0]).now_or_never().unwrap().unwrap(), 0);

        let (socket, mut server) = duplex(8);
        let mut stream = Stream { socket, closer: Closer::Server };
        assert!(stream.shutdown().now_or_never().is_none());
        assert!(server.read(&mut [0]).now_or_never().is_none(), "the socket is still open");

        drop(server);
        assert!(stream.shutdown().now_or_never().unwrap().is_ok());
    }
}
