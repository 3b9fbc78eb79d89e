//! A connection's metadata ([`ConnInfo`]), its shared state, and the right to use it for one exchange
//! ([`Lease`]).
//!
//! - `open.rs`: hyper's handshake, and the task that runs the connection
//! - `io.rs`: the socket, which owns the connection's slot in the pool
//! - `lenient.rs`: rewrites the malformed response heads that Go accepts
//! - `meter.rs`: byte counters that drive retries, timeouts and traces

use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use http::HeaderValue;
use hyper::client::conn::{http1, http2};
use parking_lot::Mutex;
use tokio::runtime::{Handle, Id};
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::body::Upload;
use crate::config::Protocol;
use crate::key::ConnKey;
use crate::limits::KEEP_ALIVE_MARGIN;
use crate::pool::{ConnId, Reuse};
use crate::stats::CloseCause;

mod io;
mod lenient;
mod meter;
mod open;

pub(crate) use self::meter::{Mark, Meter, Traced};
pub(crate) use self::open::{open, read_buf_len_max};

/// Connection metadata, passed to traces and [`Transport::evict`](crate::Transport::evict).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ConnInfo {
    /// Identifies the connection within its transport. IDs are never reused.
    pub id: u64,
    /// The key that the connection is pooled under.
    pub key: ConnKey,
    /// HTTP version.
    pub protocol: Protocol,
    /// Local address, if the dial returned it.
    pub local_addr: Option<SocketAddr>,
    /// The server's or proxy's address, if the dial returned it.
    pub remote_addr: Option<SocketAddr>,
    /// When the connection was opened, on tokio's clock.
    pub opened_at: Instant,
}

/// State that all parts of a connection share.
pub(crate) struct Conn {
    pub(crate) id: ConnId,
    pub(crate) info: ConnInfo,
    pub(crate) meter: Arc<Meter>,
    /// The runtime that drives the connection.
    pub(crate) runtime: Option<Id>,
    /// Value of the `Host` header for most requests.
    host: HeaderValue,
    task: OnceLock<AbortHandle>,
    cause: Mutex<Option<CloseCause>>,
    /// Set if the current exchange was known from the start to be the last one.
    last: OnceLock<CloseCause>,
    /// The idle timeout advertised in the server's first response, if any.
    idle_max: OnceLock<Option<Duration>>,
    /// Whether hyper closed the connection after an exchange that ruled out reuse.
    has_ended_itself: AtomicBool,
    /// Notified when the connection has to close, and when its socket is closed.
    closing: Notify,
    is_closing: AtomicBool,
    is_gone: AtomicBool,
}

impl Conn {
    /// Must be called on the connection's runtime.
    pub(crate) fn new(id: ConnId, info: ConnInfo) -> Self {
        Self {
            id,
            host: host_header(&info.key),
            info,
            meter: Arc::new(Meter::new()),
            runtime: Handle::try_current().ok().map(|runtime| runtime.id()),
            task: OnceLock::new(),
            cause: Mutex::new(None),
            last: OnceLock::new(),
            idle_max: OnceLock::new(),
            has_ended_itself: AtomicBool::new(false),
            closing: Notify::new(),
            is_closing: AtomicBool::new(false),
            is_gone: AtomicBool::new(false),
        }
    }

    /// Value of the `Host` header for requests to this origin.
    pub(crate) fn host(&self, origin: &ConnKey) -> HeaderValue {
        let is_known = self.host.as_bytes() == origin.authority().as_str().as_bytes();
        if is_known { self.host.clone() } else { host_header(origin) }
    }

    /// Closes an idle connection gracefully, with a TLS `close_notify` or an HTTP/2 GOAWAY. Call this before
    /// dropping the sender, since that wakes the connection task.
    pub(crate) fn close_gently(&self, cause: CloseCause) {
        self.set_cause(cause);
        self.is_closing.store(true, Ordering::Release);
        self.closing.notify_one();
    }

    /// Closes the socket immediately. The first cause wins.
    pub(crate) fn close(&self, cause: CloseCause) {
        self.set_cause(cause);
        self.meter.kill();
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }

    fn set_cause(&self, cause: CloseCause) {
        self.cause.lock().get_or_insert(cause);
    }

    /// Returns why the transport closed the connection, or `None` if it is still open or the server closed
    /// it.
    pub(crate) fn cause(&self) -> Option<CloseCause> {
        *self.cause.lock()
    }

    /// Records the server's idle timeout. `announced` extracts it from a response, and is only called for the
    /// first one.
    pub(crate) fn learn_idle_max(&self, announced: impl FnOnce() -> Option<Duration>) {
        // Leave time for a request to reach the server.
        self.idle_max.get_or_init(|| announced().map(|max| max - KEEP_ALIVE_MARGIN.min(max / 2)));
    }

    /// How long the connection may be idle before the server closes it, if the server advertised a timeout.
    pub(crate) fn idle_max(&self) -> Option<Duration> {
        self.idle_max.get().copied().flatten()
    }

    /// Records why the connection will close after the current exchange. This doesn't close it.
    pub(crate) fn expect_close(&self, cause: CloseCause) {
        // The first cause is kept.
        self.last.set(cause).ok();
    }

    /// Returns why the connection can't be reused after its last exchange.
    pub(crate) fn cause_of_last(&self) -> CloseCause {
        self.last.get().copied().unwrap_or(CloseCause::Exchange)
    }

    /// Why the socket was closed.
    pub(crate) fn cause_of_end(&self) -> CloseCause {
        let has_ended_itself = self.has_ended_itself.load(Ordering::Acquire);
        let default = if has_ended_itself { self.cause_of_last() } else { CloseCause::Peer };
        self.cause().unwrap_or(default)
    }

    /// Whether the socket is closed.
    pub(crate) fn is_gone(&self) -> bool {
        self.is_gone.load(Ordering::Acquire)
    }

    pub(crate) fn is_http1(&self) -> bool {
        self.info.protocol == Protocol::Http1
    }
}

impl fmt::Debug for Conn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Conn").field("info", &self.info).finish_non_exhaustive()
    }
}

fn host_header(key: &ConnKey) -> HeaderValue {
    HeaderValue::from_str(key.authority().as_str()).expect("an authority has only visible ASCII characters")
}

/// hyper's handle for sending requests on a connection.
#[derive(Debug)]
pub(crate) enum Sender {
    Http1(http1::SendRequest<Upload>),
    Http2(http2::SendRequest<Upload>),
}

impl Sender {
    /// Polls until another request can be sent. For HTTP/1, the previous request and its response must be
    /// complete.
    pub(crate) fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), hyper::Error>> {
        match self {
            Self::Http1(sender) => sender.poll_ready(cx),
            Self::Http2(sender) => sender.poll_ready(cx),
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        match self {
            Self::Http1(sender) => sender.is_closed(),
            Self::Http2(sender) => sender.is_closed(),
        }
    }

    /// Clones the sender if the connection supports concurrent requests.
    pub(crate) fn share(&self) -> Option<Self> {
        match self {
            Self::Http1(_) => None,
            Self::Http2(sender) => Some(Self::Http2(sender.clone())),
        }
    }
}

/// A connection's owner: either a transport's pool or a [`ClientConn`](crate::ClientConn).
pub(crate) trait ConnOwner: Send + Sync + fmt::Debug {
    /// Takes a connection back after an exchange. Returns whether it is kept.
    fn release(
        &self,
        conn: &Arc<Conn>,
        sender: Sender,
        reuse: Result<(), CloseCause>,
    ) -> Result<(), CloseCause>;
    /// Called when the socket has closed.
    fn closed(self: Arc<Self>, conn: &Arc<Conn>);
    /// Called when the server stops accepting requests on the connection. Requests in flight continue.
    fn retired(self: Arc<Self>, conn: &Arc<Conn>);
    /// Called when the concurrent stream limit changes. The limit is the server's, or zero while a write is
    /// stalled.
    fn streams_changed(self: Arc<Self>, conn: &Arc<Conn>, streams_max: usize);
}

/// The right to run one exchange on a connection. Dropping the lease releases the connection: as reusable if
/// the lease is unused or the connection is multiplexed, and as canceled otherwise.
pub(crate) struct Lease {
    pub(crate) conn: Arc<Conn>,
    /// How the connection was used before this exchange.
    pub(crate) history: Reuse,
    owner: Arc<dyn ConnOwner>,
    sender: Option<Sender>,
    is_used: bool,
    is_last: bool,
}

impl Lease {
    pub(crate) fn new(owner: Arc<dyn ConnOwner>, conn: Arc<Conn>, sender: Sender, history: Reuse) -> Self {
        Self { conn, history, owner, sender: Some(sender), is_used: false, is_last: false }
    }

    /// Begins the exchange and returns the sender.
    pub(crate) fn begin(&mut self) -> Option<&mut Sender> {
        self.is_used = true;
        self.sender.as_mut()
    }

    /// Closes the connection after this exchange, whatever its result.
    pub(crate) fn forbid_reuse(&mut self) {
        self.is_last = true;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.sender.as_ref().is_none_or(Sender::is_closed)
    }

    pub(crate) fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ()>> {
        match &mut self.sender {
            Some(sender) => sender.poll_ready(cx).map_err(drop),
            None => Poll::Ready(Err(())),
        }
    }

    /// Returns the connection to its owner. `Err` means that it can't be reused.
    pub(crate) fn release(mut self, reuse: Result<(), CloseCause>) -> Result<(), CloseCause> {
        self.give_back(reuse)
    }

    /// Hands the socket over to its new owner after an upgrade. The slot is freed when the socket closes.
    pub(crate) fn detach(mut self) {
        self.conn.meter.upgraded();
        self.sender = None;
    }

    fn give_back(&mut self, reuse: Result<(), CloseCause>) -> Result<(), CloseCause> {
        // A failed HTTP/2 exchange only resets its stream. The connection can be reused.
        let is_only_a_stream = !self.conn.is_http1() && !self.is_closed();
        let reuse = if is_only_a_stream { Ok(()) } else { reuse };
        let reuse = if self.is_last { reuse.and(Err(CloseCause::Exchange)) } else { reuse };
        match self.sender.take() {
            Some(sender) => self.owner.release(&self.conn, sender, reuse),
            None => Ok(()),
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        // For HTTP/2, only the stream is reset.
        let is_broken = self.is_used && self.conn.is_http1();
        let reuse = if is_broken { Err(CloseCause::Cancelled) } else { Ok(()) };
        // The result does not matter here.
        self.give_back(reuse).ok();
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease").field("conn", &self.conn).finish_non_exhaustive()
    }
}
