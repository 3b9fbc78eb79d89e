//! [`LentConnection`]: a client's connection while a mounted web app serves it, on a thread of its own.
//!
//! A shard lends a connection when it reads the head of a request that isn't the gate's. The borrower serves
//! such requests, and returns the connection once it is idle or has any other input. So the shard still
//! handles idle connections, slow or malformed heads, and closing. Nothing here reads a body or writes a
//! response. Read next: `event_loop/loans.rs`.
//!
//! Invariant: every loan ends with one message to its shard, which doesn't stop before that or its deadline.

use std::cell::RefCell;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dunlin_wire::ws;
use tokio::io::Interest;
use tokio::net::TcpStream;

use super::ShardHandle;
use super::inbox::ShardMessage;
use super::net::Conn;
use super::page::{DOWNLOAD_LEN_MIN, KERNEL_UNSENT_LEN_MAX};
use super::socket::Permit;

/// The size of one read. TLS needs room for a whole record.
const READ_LEN: usize = 64 * 1024;

thread_local! {
    /// Shared by all of a thread's loans, so that a waiting one needs no buffer.
    static READ_BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Receives the lent connections. It runs on a shard, so it must only pass them on.
pub(crate) type Borrower = Box<dyn Fn(LentConnection) + Send + Sync>;

/// A connection whose input starts with a request for the web app. Dropping it aborts the connection.
pub struct LentConnection {
    /// `None` once the loan has ended.
    property: Option<Box<Property>>,
    /// A copy of the socket that only reports its readiness, on the borrower's runtime.
    readiness: Option<TcpStream>,
    /// The address of all requests, unless a proxy names one in each.
    client: Option<IpAddr>,
    is_paced: bool,
    shard: Arc<ShardHandle>,
}

/// What returns to the shard.
pub(crate) struct Property {
    pub(super) conn: Box<dyn Conn>,
    /// Counts the connection against the limits.
    pub(super) permit: Option<Permit>,
    /// Lets the connection wait for another request. Without it, the shard closes the connection.
    pub(super) keep_alive: Option<Permit>,
    /// Bytes that were read, and not taken.
    pub(super) input: BytesMut,
}

/// What a lent connection's input starts with.
#[derive(Debug)]
pub enum NextInput {
    /// The complete head of a request for the web app.
    Request(LentRequest),
    /// Nothing, or the start of a head.
    Incomplete,
    /// A request for the gate, or a malformed one. Return the connection.
    Foreign,
}

/// What the gate knows about a request. It counts against the web app's limit until it is dropped.
#[derive(Debug)]
pub struct LentRequest {
    /// The length of the head, in bytes.
    pub head_len: usize,
    /// The client's address, even behind a trusted proxy.
    pub client: Option<IpAddr>,
    /// Whether the connection uses the gate's TLS.
    pub is_tls: bool,
    /// Whether a trusted HTTP proxy has sent the request, so that its headers describe the client.
    pub is_from_proxy: bool,
    permit: Option<Permit>,
}

impl LentRequest {
    /// Whether the request is within the web app's share of the connections. Reject it otherwise.
    #[must_use]
    pub const fn is_admitted(&self) -> bool {
        self.permit.is_some()
    }
}

/// Tells the borrowers how far their shard's shutdown has come.
#[derive(Debug, Default)]
pub struct LoanRecall {
    is_draining: AtomicBool,
    is_overdue: AtomicBool,
}

impl LoanRecall {
    /// Whether the shard is shutting down. Finish the running request, and close the connection.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Relaxed)
    }

    /// Whether the time for running requests is over.
    #[must_use]
    pub fn is_overdue(&self) -> bool {
        self.is_overdue.load(Ordering::Relaxed)
    }

    pub(super) fn begin_drain(&self) {
        self.is_draining.store(true, Ordering::Relaxed);
    }

    pub(super) fn end_drain(&self) {
        self.is_overdue.store(true, Ordering::Relaxed);
    }
}

impl LentConnection {
    pub(super) fn new(property: Property, shard: Arc<ShardHandle>) -> Self {
        Self { property: Some(Box::new(property)), readiness: None, client: None, is_paced: false, shard }
    }

    /// Registers the connection with the current runtime. Call it before all other methods.
    ///
    /// # Errors
    ///
    /// Fails if the process has no descriptor left, or the connection is in-process.
    pub fn attach(&mut self) -> io::Result<()> {
        let conn = &mut self.property().conn;
        let socket = conn.duplicate_socket()?;
        let peer = conn.peer_addr().map(|peer| peer.ip());

        self.readiness = Some(TcpStream::from_std(socket)?);
        self.client = peer;
        self.property().keep_alive = self.shard.edge.page_limiter.admit_keep_alive(peer, 0);
        Ok(())
    }

    /// Whether the limits let the connection stay open after a response.
    #[must_use]
    pub fn may_keep_alive(&self) -> bool {
        self.property.as_ref().is_some_and(|property| property.keep_alive.is_some())
    }

    /// Returns the state of the shard's shutdown.
    #[must_use]
    pub fn recall(&self) -> Arc<LoanRecall> {
        self.shard.recall.clone()
    }

    /// Examines the input, which must start where a request does.
    pub fn next_input(&mut self) -> NextInput {
        let Some(Property { conn, input, .. }) = self.property.as_deref() else { return NextInput::Foreign };
        if input.is_empty() {
            return NextInput::Incomplete;
        }

        let edge = &self.shard.edge;
        let head_len = match ws::parse_request(input) {
            Ok(Some((head, len))) if edge.is_for_web_app(&head) => len,
            Ok(None) => return NextInput::Incomplete,
            Ok(Some(_)) | Err(_) => return NextInput::Foreign,
        };

        let is_from_proxy = conn.is_from_http_proxy();
        let client =
            if is_from_proxy { conn.sender_of(input).map(|sender| sender.ip()) } else { self.client };
        let permit = edge.page_limiter.admit_web_request(client);
        NextInput::Request(LentRequest { head_len, client, is_tls: conn.is_tls(), is_from_proxy, permit })
    }

    /// Returns how many bytes were read, and not taken.
    #[must_use]
    pub fn input_len(&self) -> usize {
        self.property.as_ref().map_or(0, |property| property.input.len())
    }

    /// Removes up to `len_max` bytes from the start of the input.
    pub fn take_input(&mut self, len_max: usize) -> Bytes {
        let input = &mut self.property().input;
        input.split_to(len_max.min(input.len())).freeze()
    }

    /// Reads the socket once, and adds to the input. Returns 0 if the client has closed its side.
    pub fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let (property, readiness) = self.parts()?;
        if property.conn.has_more_input() {
            match property.read() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return Poll::Ready(read),
            }
        }

        loop {
            ready!(readiness.poll_read_ready(cx))?;
            let mut read_len = 0;
            let read = readiness.try_io(Interest::READABLE, || {
                read_len = property.read()?;
                // A short read has emptied the socket. Saying so saves the system call that would find out.
                let is_emptied = (1..READ_LEN).contains(&read_len) && !property.conn.has_more_input();
                if is_emptied { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
            });
            match read {
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Poll::Ready(Err(error)),
                Err(_) if read_len == 0 => {}
                Err(_) | Ok(()) => return Poll::Ready(Ok(read_len)),
            }
        }
    }

    /// Writes as many bytes as the socket accepts.
    pub fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if bytes.len() >= DOWNLOAD_LEN_MIN && !self.is_paced {
            self.is_paced = true;
            self.property().conn.limit_unsent(Some(KERNEL_UNSENT_LEN_MAX));
        }
        self.poll_output(cx, |conn| conn.write(bytes))
    }

    /// Sends what TLS has buffered.
    pub fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.property().conn.has_buffered_output() {
            return Poll::Ready(Ok(()));
        }
        self.poll_output(cx, |conn| {
            conn.flush()?;
            if conn.has_buffered_output() { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
        })
    }

    /// Returns the connection between two requests. The shard continues with the remaining input.
    pub fn give_back(mut self) {
        self.readiness = None;
        // A proxy may reuse the connection for a session, which needs the kernel's whole buffer.
        if self.is_paced {
            self.property().conn.limit_unsent(None);
        }
        self.shard.inbox.send(ShardMessage::LoanEnded(self.property.take()));
    }

    /// Lets the shard close the connection gracefully, after its last response.
    pub fn close(mut self) {
        self.property().keep_alive = None;
        self.give_back();
    }

    fn poll_output<T>(
        &mut self,
        cx: &mut Context<'_>,
        mut write: impl FnMut(&mut dyn Conn) -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        let (property, readiness) = self.parts()?;
        loop {
            ready!(readiness.poll_write_ready(cx))?;
            match readiness.try_io(Interest::WRITABLE, || write(&mut *property.conn)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }

    fn property(&mut self) -> &mut Property {
        self.property.as_mut().expect("only the end of the loan takes the property")
    }

    fn parts(&mut self) -> io::Result<(&mut Property, &TcpStream)> {
        let parts = self.property.as_deref_mut().zip(self.readiness.as_ref());
        parts.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

impl Drop for LentConnection {
    fn drop(&mut self) {
        let Some(mut property) = self.property.take() else { return };
        // The kernel must not keep output for a client that has stopped reading.
        property.conn.expire_unread(Duration::from_millis(self.shard.app.gate.write_timeout_ms.max(1)));
        self.shard.inbox.send(ShardMessage::LoanEnded(None));
    }
}

impl std::fmt::Debug for LentConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LentConnection").field("client", &self.client).finish_non_exhaustive()
    }
}

impl Property {
    fn read(&mut self) -> io::Result<usize> {
        READ_BUFFER.with_borrow_mut(|buffer| {
            buffer.resize(READ_LEN, 0);
            let len = self.conn.read(buffer)?;
            self.input.extend_from_slice(buffer.get(..len).unwrap_or_default());
            Ok(len)
        })
    }
}
