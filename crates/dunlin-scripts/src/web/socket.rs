//! [`Socket`]: a lent connection as hyper sees it, one request at a time.
//!
//! Invariant: hyper receives a head only after the gate has assigned it to the web app, and nothing beyond
//! that request's body. So the connection can return to its shard between any two requests.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use dunlin::internal::{LentConnection, NextInput};
use hyper::rt::{Read, ReadBufCursor, Write};

use super::link::Link;
use super::progress::Stage;

pub(super) struct Socket {
    pub(super) connection: LentConnection,
    pub(super) link: Arc<Link>,
}

impl Read for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        mut buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { connection, link } = &mut *self;
        let mut state = link.state.lock();
        loop {
            if state.is_returning {
                // The connection's task sees the flag, and ends hyper.
                return Poll::Pending;
            }

            if connection.input_len() == 0 {
                // Even during a response, hyper reads to learn whether the client has left.
            } else if state.readable_len > 0 {
                let len_max = usize::try_from(state.readable_len).unwrap_or(usize::MAX);
                let bytes = connection.take_input(len_max.min(buffer.remaining()));
                state.readable_len -= bytes.len() as u64;
                buffer.put_slice(&bytes);
                return Poll::Ready(Ok(()));
            } else if state.progress.stage != Stage::Idle || state.is_last {
                state.reader = Some(cx.waker().clone());
                return Poll::Pending;
            } else {
                match connection.next_input() {
                    NextInput::Request(request) => state.begin_exchange(request),
                    NextInput::Foreign => state.is_returning = true,
                    NextInput::Incomplete => {}
                }
                if state.is_returning || state.readable_len > 0 {
                    continue;
                }
            }

            if ready!(connection.poll_fill(cx))? == 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl Write for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = self.connection.poll_write(cx, bytes);
        let progress = &mut self.link.state.lock().progress;
        progress.is_write_blocked = written.is_pending();
        if written.is_ready() {
            progress.advance();
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = self.connection.poll_flush(cx);
        self.link.state.lock().progress.is_write_blocked = flushed.is_pending();
        flushed
    }

    /// The shard closes the connection, or continues with it.
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}
