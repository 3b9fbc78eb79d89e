//! Coalesces consecutive small HTTP/2 writes into one system call.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// A writer for either side of an HTTP/2 connection that delays a flush until other tasks have run once.
///
/// hyper's client flushes the request head before polling the body, even though the body is ready, and its
/// server flushes a message before the trailers. This writer sends both parts in one write, along with other
/// messages on the same connection. Yielding once to the scheduler saves a system call on this side and a
/// wakeup on the other, which is more than a third of a small request's cost on both sides.
#[derive(Debug)]
pub struct LateFlush<T> {
    io: BufWriter<T>,
    /// Whether a deferred flush is pending.
    is_due: bool,
}

impl<T: AsyncWrite> LateFlush<T> {
    /// Writes to `io` after a delayed flush, or earlier when 8 KiB are buffered.
    pub fn new(io: T) -> Self {
        Self { io: BufWriter::new(io), is_due: false }
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncRead for LateFlush<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for LateFlush<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    // Vectored writes are deliberately unsupported. With them, hyper flushes after every frame over 255
    // bytes, rather than over 1,023.

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.io.buffer().is_empty() && !std::mem::replace(&mut self.is_due, true) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        ready!(Pin::new(&mut self.io).poll_flush(cx))?;
        self.is_due = false;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::poll;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

    use super::*;

    fn pair() -> (LateFlush<DuplexStream>, DuplexStream) {
        let (near, far) = duplex(64);
        (LateFlush::new(near), far)
    }

    #[tokio::test]
    async fn writes_before_a_delayed_flush_are_flushed_together() {
        let (mut near, mut far) = pair();
        let mut received = [0; 64];
        near.write_all(b"head").await.unwrap();
        assert!(poll!(std::pin::pin!(near.flush())).is_pending(), "other tasks run first");
        near.write_all(b" and body").await.unwrap();
        assert!(poll!(std::pin::pin!(far.read(&mut received))).is_pending(), "nothing was written");
        near.flush().await.unwrap();
        assert_eq!(far.read(&mut received).await.unwrap(), 13);
    }

    #[tokio::test]
    async fn each_flush_is_delayed_once() {
        let (mut near, mut far) = pair();
        let mut received = [0; 64];
        for word in [b"one", b"two"] {
            near.write_all(word).await.unwrap();
            assert!(poll!(std::pin::pin!(near.flush())).is_pending());
            near.flush().await.unwrap();
            assert_eq!(far.read(&mut received).await.unwrap(), 3);
        }
        assert!(poll!(std::pin::pin!(near.flush())).is_ready(), "the buffer is empty");
    }

    #[tokio::test]
    async fn shutdown_is_not_delayed() {
        let (mut near, mut far) = pair();
        near.write_all(b"last words").await.unwrap();
        assert!(poll!(std::pin::pin!(near.shutdown())).is_ready());
        let mut received = Vec::new();
        far.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, b"last words");
    }
}
