//! A socket wrapper that counts bytes, can be closed externally, and owns the connection's pool slot.

use std::future::Future;
use std::io::{self, Write as _};
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::lenient::LenientHead;
use super::meter::Meter;
use super::{Conn, ConnOwner};
use crate::dial::BoxIo;
use crate::error::HeadTooLong;
use crate::limits::{HTTP2_WRITE_STALL, RESPONSE_GRACE};

/// Maximum total length of buffers, such as a request's head and body, that are coalesced into a single
/// write.
const JOINED_LEN_MAX: usize = 1024;

/// Frees the connection's slot when the socket is dropped. That happens when the connection task finishes or
/// is aborted, when the runtime shuts down, or when the owner of an upgraded connection drops it.
#[derive(Debug)]
pub(crate) struct Slot {
    conn: Arc<Conn>,
    owner: Weak<dyn ConnOwner>,
}

impl Slot {
    pub(crate) fn new(conn: Arc<Conn>, owner: Weak<dyn ConnOwner>) -> Self {
        Self { conn, owner }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.conn.is_gone.store(true, Ordering::Release);
        self.conn.closing.notify_one();
        if let Some(owner) = self.owner.upgrade() {
            owner.closed(&self.conn);
        }
    }
}

/// The socket that hyper uses.
pub(crate) struct MeteredIo {
    // Declared first, because fields are dropped in order and the socket has to be closed before its slot is
    // freed.
    io: BoxIo,
    meter: Arc<Meter>,
    /// For HTTP/1, a failed write is hidden from hyper, so that it still reads a response that the server
    /// sent before closing.
    is_http1: bool,
    /// Bounds the wait for a response after a failed write.
    response: Option<Pin<Box<Sleep>>>,
    /// Whether anything was written since the last flush.
    has_written: bool,
    head: LenientHead,
    /// Runs while an HTTP/2 write is blocked.
    stall: Option<Pin<Box<Sleep>>>,
    _slot: Slot,
}

impl MeteredIo {
    pub(crate) fn new(io: BoxIo, slot: Slot, is_http1: bool) -> Self {
        let meter = slot.conn.meter.clone();
        Self {
            io,
            meter,
            is_http1,
            response: None,
            has_written: false,
            head: LenientHead::default(),
            stall: None,
            _slot: slot,
        }
    }

    fn wrote(&mut self, cx: &mut Context<'_>, result: io::Result<usize>) -> Poll<io::Result<usize>> {
        match result {
            Ok(len) => {
                self.has_written |= len > 0;
                self.meter.wrote(len as u64);
                Poll::Ready(Ok(len))
            }
            Err(error) if self.is_http1 && !self.meter.is_upgraded() => {
                self.meter.watch_for_kill(cx);
                self.meter.write_broke(error);
                let response = self.response.insert(Box::pin(sleep(RESPONSE_GRACE)));
                // Polled here to register the timer. `poll_read` checks it.
                response.as_mut().poll(cx).map(|()| Err(io::ErrorKind::BrokenPipe.into()))
            }
            Err(error) => Poll::Ready(Err(error)),
        }
    }

    /// Tracks how long HTTP/2 writes have been blocked.
    fn track_stall(&mut self, cx: &mut Context<'_>, is_blocked: bool) {
        if is_blocked && !self.is_http1 {
            let stall = self.stall.get_or_insert_with(|| Box::pin(sleep(HTTP2_WRITE_STALL)));
            if stall.as_mut().poll(cx).is_ready() {
                self.meter.set_stalled(true);
            }
        } else if self.stall.take().is_some() {
            self.meter.set_stalled(false);
        }
    }

    /// Rewrites those bytes after `before` that belong to a response head.
    fn rewrite_head(&mut self, cx: &Context<'_>, buf: &mut ReadBuf<'_>, before: usize) -> Poll<()> {
        if self.meter.take_response_start() {
            self.head = LenientHead::start();
        }
        let len = self.head.rewrite(buf.filled_mut().split_at_mut(before).1);
        buf.set_filled(before + len);
        if len == 0 {
            // hyper would mistake an empty read for EOF.
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    /// Whether the wait for a response after a failed write has timed out.
    fn has_no_response(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(response) = &mut self.response else { return false };
        response.as_mut().poll(cx).is_ready() && self.meter.awaits_head()
    }
}

fn killed() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the connection was closed by its owner")
}

impl AsyncRead for MeteredIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        // Until an upgrade, only the connection task reads an HTTP/1 socket.
        let is_in_task = this.is_http1 && !this.meter.is_upgraded();
        // hyper reads again in the same poll of the task, and each attempt would register the task's waker
        // again.
        if is_in_task && this.meter.is_drained() {
            return Poll::Pending;
        }

        let before = buf.filled().len();
        let has_room = buf.remaining() > 0;
        let polled = Pin::new(&mut this.io).poll_read(cx, buf);
        if polled.is_pending() {
            if is_in_task {
                this.meter.drained();
            } else {
                // An HTTP/1 connection task is aborted, which drops the socket. Any other owner must be woken
                // to see the error.
                this.meter.watch_for_kill(cx);
            }
        }

        if this.meter.is_killed() {
            return Poll::Ready(Err(killed()));
        }
        if polled.is_pending() && this.has_no_response(cx) {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }

        ready!(polled)?;
        let len = buf.filled().len() - before;
        if len > 0 {
            if !this.meter.read(len as u64) {
                return Poll::Ready(Err(io::Error::other(HeadTooLong)));
            }
            if is_in_task {
                ready!(this.rewrite_head(cx, buf, before));
            }
        } else if has_room {
            this.meter.read_end();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for MeteredIo {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        if this.meter.is_killed() {
            return Poll::Ready(Err(killed()));
        }
        if this.meter.is_write_broken() {
            this.meter.watch_for_kill(cx);
            return Poll::Pending;
        }

        let io = Pin::new(&mut this.io);
        // On a socket, writing a single buffer is cheaper than a vectored write.
        let polled = match bufs {
            [only] => io.poll_write(cx, only),
            _ if bufs.iter().map(|buf| buf.len()).sum::<usize>() <= JOINED_LEN_MAX => {
                let mut joined = [0; JOINED_LEN_MAX];
                let len = joined.as_mut_slice().write_vectored(bufs)?;
                io.poll_write(cx, joined.split_at(len).0)
            }
            _ => io.poll_write_vectored(cx, bufs),
        };

        this.track_stall(cx, polled.is_pending());
        match polled {
            Poll::Ready(result) => this.wrote(cx, result),
            Poll::Pending => {
                this.meter.write_blocked();
                Poll::Pending
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.meter.is_write_broken() {
            this.meter.watch_for_kill(cx);
            return Poll::Pending;
        }
        let polled = Pin::new(&mut this.io).poll_flush(cx);
        // TLS buffers writes, so it's the flush that blocks.
        this.track_stall(cx, polled.is_pending());
        ready!(polled)?;
        if std::mem::replace(&mut this.has_written, false) {
            this.meter.flushed();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
