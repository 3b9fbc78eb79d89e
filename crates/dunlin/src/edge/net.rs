//! The network as the event loop uses it: nonblocking connections, and events about them.
//!
//! Implemented by `socket/` with real sockets and by `memory.rs` with pipes inside the process.

use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use std::time::Duration;

use super::SlotKey;

/// One connection.
pub(crate) trait Conn: Send {
    /// Reads available bytes. `Ok(0)`: the peer has closed its side. `WouldBlock`: nothing is available now.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize>;
    /// Writes as many bytes as fit. `WouldBlock`: nothing fits now.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize>;
    /// Whether the connection itself has buffered bytes that `write` accepted (TLS records).
    fn has_buffered_output(&self) -> bool {
        false
    }
    /// Sends buffered bytes as far as they fit. Returns whether any left.
    fn flush(&mut self) -> io::Result<bool> {
        Ok(false)
    }
    /// Whether more bytes or the end of the stream may follow those of the last `read`, although they did not fill its buffer.
    fn has_more_input(&self) -> bool {
        false
    }
    /// Additional cost of the next read besides the transfer, in packets.
    fn read_cost(&self) -> u32 {
        0
    }
    /// Closes the write side.
    fn shutdown_write(&mut self);
    /// Limits how long the system keeps unsent output after the connection is dropped: as long as the peer
    /// accepts some of it at least once in `time`, and not at all if that is zero. By default it would keep
    /// megabytes for minutes.
    fn expire_unread(&mut self, _time: Duration) {}
    /// Address of the peer, if it has one.
    fn peer_addr(&self) -> Option<SocketAddr>;
    /// Takes the client's address from the head of an upgrade request, if a trusted proxy has sent it. `false`: that address has too many
    /// connections.
    fn admit_upgrade(&mut self, _head: &[u8]) -> bool {
        true
    }
}

/// Event of one connection. Edge-triggered: it is not repeated.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Event {
    pub(crate) key: SlotKey,
    pub(crate) is_readable: bool,
    pub(crate) is_writable: bool,
    /// The peer has closed its side, or there was an error. Bytes before that can still be read.
    pub(crate) is_closed: bool,
    /// The connection is lost in both directions.
    pub(crate) is_lost: bool,
}

/// A new connection.
pub(crate) struct Accepted<C> {
    pub(crate) conn: C,
    /// Counts the connection against the limits until it is dropped.
    pub(crate) permit: Option<super::socket::Permit>,
}

/// All connections of one shard.
pub(crate) trait Net: Send {
    type Conn: Conn + 'static;

    /// Appends at most `max` events. `true`: there may be more. `Pending`: there are none, and the task is
    /// woken when that changes.
    fn poll_events(
        &mut self,
        cx: &mut Context<'_>,
        events: &mut Vec<Event>,
        max: usize,
    ) -> Poll<io::Result<bool>>;

    /// Accepts the next connection, if there is one.
    fn accept(&mut self, now_ms: u64) -> Option<Accepted<Self::Conn>>;

    /// Lets `accept` also try the listeners that have had no event.
    fn check_listeners(&mut self) {}

    /// Lets `accept` also take the connections that wait for the selected other shards, until the next call.
    fn cover_shards(&mut self, _is_selected: &dyn Fn(usize) -> bool) {}

    /// Stops accepting permanently.
    fn stop_accepting(&mut self);

    /// Polls a connection for input.
    fn register(&mut self, conn: &mut Self::Conn, key: SlotKey) -> io::Result<()>;

    /// Polls a connection for room to write, or stops that. Repeats the event of available input.
    fn watch_writable(&mut self, conn: &mut Self::Conn, key: SlotKey, is_wanted: bool) -> io::Result<()>;

    /// Stops polling a connection, before it is dropped.
    fn deregister(&mut self, conn: &mut Self::Conn);
}
