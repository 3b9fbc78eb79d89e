//! The event loop's network interface: nonblocking connections and their readiness events.
//!
//! `socket/` implements it with real sockets, and `memory.rs` with in-process pipes.

use std::any::Any;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::task::{Context, Poll};
use std::time::Duration;

use super::SlotKey;

pub(crate) trait Conn: Any + Send {
    /// Reads available bytes. Returns `Ok(0)` if the peer closed its side, or `WouldBlock` if there are none.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize>;
    /// Writes as many bytes as fit. Returns `WouldBlock` if none do.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize>;
    /// Whether the connection itself has buffered bytes that `write` accepted (TLS records).
    fn has_buffered_output(&self) -> bool {
        false
    }
    /// Sends as many buffered bytes as fit. Returns whether any were sent.
    fn flush(&mut self) -> io::Result<bool> {
        Ok(false)
    }
    /// Whether another `read` may return data or EOF, even though the last one didn't fill its buffer.
    fn has_more_input(&self) -> bool {
        false
    }
    /// Returns the next read's cost beyond the transfer itself, in packets.
    fn read_cost(&self) -> u32 {
        0
    }
    fn shutdown_write(&mut self);
    /// Limits how long the kernel keeps unsent output after the connection is dropped. The peer must accept
    /// some of it at least once per `time`, and zero discards it at once. By default, the kernel would keep
    /// megabytes for minutes.
    fn expire_unread(&mut self, _time: Duration) {}
    /// Limits how many unsent bytes the kernel accepts. `None` restores the system's default.
    fn limit_unsent(&mut self, _len_max: Option<u32>) {}
    fn peer_addr(&self) -> Option<SocketAddr>;
    /// Returns the address of a request's client. A trusted proxy may name another one in each request.
    fn sender_of(&self, _head: &[u8]) -> Option<SocketAddr> {
        self.peer_addr()
    }
    /// Reads the client's address from an upgrade request's head, if a trusted proxy sent it. Returns `false`
    /// if that address has too many connections.
    fn admit_upgrade(&mut self, _head: &[u8]) -> bool {
        true
    }
    fn is_tls(&self) -> bool {
        false
    }
    /// Whether the peer is a trusted proxy that describes each request's client in its headers.
    fn is_from_http_proxy(&self) -> bool {
        false
    }
    /// Returns a second descriptor of the socket, with which another runtime can wait for it.
    fn duplicate_socket(&mut self) -> io::Result<TcpStream> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// A connection's readiness event. It's edge-triggered, so it fires only once.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Event {
    pub(crate) key: SlotKey,
    pub(crate) is_readable: bool,
    pub(crate) is_writable: bool,
    /// The peer closed its side, or an error occurred. Preceding bytes can still be read.
    pub(crate) is_closed: bool,
    /// The connection is lost in both directions.
    pub(crate) is_lost: bool,
}

pub(crate) struct Accepted<C> {
    pub(crate) conn: C,
    /// Counts the connection against the limits until it is dropped.
    pub(crate) permit: Option<super::socket::Permit>,
}

/// All connections of one shard.
pub(crate) trait Net: Send {
    type Conn: Conn + 'static;

    /// Appends at most `max` events, and returns whether there may be more. If there are none, returns
    /// `Pending` and wakes the task when that changes.
    fn poll_events(
        &mut self,
        cx: &mut Context<'_>,
        events: &mut Vec<Event>,
        max: usize,
    ) -> Poll<io::Result<bool>>;

    /// Accepts the next connection, if there is one.
    fn accept(&mut self, now_ms: u64) -> Option<Accepted<Self::Conn>>;

    /// Makes `accept` try all listeners, even those without an event.
    fn check_listeners(&mut self) {}

    /// Makes `accept` also serve the selected shards' listeners, until the next call.
    fn cover_shards(&mut self, _is_selected: &dyn Fn(usize) -> bool) {}

    /// Stops accepting permanently.
    fn stop_accepting(&mut self);

    /// Starts polling a connection for input.
    fn register(&mut self, conn: &mut Self::Conn, key: SlotKey) -> io::Result<()>;

    /// Starts or stops polling for writability. If input is available, its event fires again.
    fn watch_writable(&mut self, conn: &mut Self::Conn, key: SlotKey, is_wanted: bool) -> io::Result<()>;

    /// Stops polling a connection. Call it before dropping the connection.
    fn deregister(&mut self, conn: &mut Self::Conn);
}
