//! In-memory connections. The client's half is async, and a shard reads and writes the server's half.
//!
//! Tests and tools use them to exercise a message's whole path without sockets. Both directions are bounded,
//! so a client that doesn't read causes backpressure, as it would on a network.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::SlotKey;
use super::net::{Accepted, Conn, Event, Net};

/// Capacity of each direction of a pipe, in bytes.
const PIPE_LEN: usize = 64 * 1024;

/// Both directions of one connection.
#[derive(Default)]
struct Pipe {
    state: Mutex<PipeState>,
    client: AtomicWaker,
}

#[derive(Default)]
struct PipeState {
    to_server: VecDeque<u8>,
    to_client: VecDeque<u8>,
    is_client_gone: bool,
    is_server_gone: bool,
    /// Set while the shard polls the pipe.
    key: Option<SlotKey>,
    wants_writable: bool,
}

/// State shared by the client halves and the shard.
#[derive(Default)]
struct Hub {
    waker: AtomicWaker,
    state: Mutex<HubState>,
}

#[derive(Default)]
struct HubState {
    arrivals: VecDeque<Arc<Pipe>>,
    events: VecDeque<Event>,
    is_closed: bool,
}

impl Hub {
    fn push_event(&self, event: Event) {
        self.state.lock().events.push_back(event);
        self.waker.wake();
    }
}

/// Connects to a shard of this process.
#[derive(Clone)]
pub(crate) struct MemoryConnector(Arc<Hub>);

impl MemoryConnector {
    /// Opens a connection; `None` if the shard accepts no more.
    pub(crate) fn connect(&self) -> Option<MemoryPipe> {
        let pipe = Arc::<Pipe>::default();
        {
            let mut hub = self.0.state.lock();
            if hub.is_closed {
                return None;
            }
            hub.arrivals.push_back(pipe.clone());
        }
        self.0.waker.wake();
        Some(MemoryPipe { pipe, hub: self.0.clone() })
    }
}

/// The client's half of a connection. Dropping it closes the connection.
pub(crate) struct MemoryPipe {
    pipe: Arc<Pipe>,
    hub: Arc<Hub>,
}

impl MemoryPipe {
    /// Notifies the shard that the pipe has input for it, or room for its output.
    fn notify(&self, key: Option<SlotKey>, is_readable: bool) {
        if let Some(key) = key {
            let is_writable = !is_readable;
            self.hub.push_event(Event { key, is_readable, is_writable, is_closed: false, is_lost: false });
        }
    }
}

impl AsyncRead for MemoryPipe {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.pipe.client.register(cx.waker());
        let mut state = self.pipe.state.lock();
        let len = buffer.remaining().min(state.to_client.len());
        if len == 0 {
            return if state.is_server_gone { Poll::Ready(Ok(())) } else { Poll::Pending };
        }

        let (front, back) = state.to_client.as_slices();
        let front = front.get(..len).unwrap_or(front);
        buffer.put_slice(front);
        buffer.put_slice(back.get(..len - front.len()).unwrap_or_default());
        state.to_client.drain(..len);

        let key = if state.wants_writable { state.key } else { None };
        drop(state);
        self.notify(key, false);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for MemoryPipe {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.pipe.client.register(cx.waker());
        let mut state = self.pipe.state.lock();
        if state.is_server_gone {
            // As with a socket, the client finds out when it has read the rest.
            return Poll::Ready(Ok(bytes.len()));
        }
        let len = bytes.len().min(PIPE_LEN - state.to_server.len());
        if len == 0 && !bytes.is_empty() {
            return Poll::Pending;
        }
        state.to_server.extend(bytes.iter().take(len));
        let key = state.key;
        drop(state);
        self.notify(key, true);
        Poll::Ready(Ok(len))
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Does nothing: dropping the pipe closes the connection.
    fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for MemoryPipe {
    fn drop(&mut self) {
        let key = {
            let mut state = self.pipe.state.lock();
            state.is_client_gone = true;
            state.key
        };
        if let Some(key) = key {
            self.hub.push_event(Event {
                key,
                is_readable: true,
                is_writable: false,
                is_closed: true,
                is_lost: false,
            });
        }
    }
}

/// The server's half of a connection.
pub(crate) struct MemoryConn(Arc<Pipe>);

impl Conn for MemoryConn {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = self.0.state.lock();
        if state.to_server.is_empty() {
            return if state.is_client_gone { Ok(0) } else { Err(io::ErrorKind::WouldBlock.into()) };
        }
        let len = buffer.len().min(state.to_server.len());
        for (to, from) in buffer.iter_mut().zip(state.to_server.drain(..len)) {
            *to = from;
        }
        drop(state);
        self.0.client.wake();
        Ok(len)
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut state = self.0.state.lock();
        if state.is_client_gone {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let len = bytes.len().min(PIPE_LEN - state.to_client.len());
        if len == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        state.to_client.extend(bytes.iter().take(len));
        drop(state);
        self.0.client.wake();
        Ok(len)
    }

    fn shutdown_write(&mut self) {
        self.0.state.lock().is_server_gone = true;
        self.0.client.wake();
    }

    fn peer_addr(&self) -> Option<SocketAddr> {
        None
    }
}

impl Drop for MemoryConn {
    fn drop(&mut self) {
        self.shutdown_write();
    }
}

/// The connections of one in-process shard.
pub(crate) struct MemoryNet {
    hub: Arc<Hub>,
}

impl MemoryNet {
    pub(crate) fn new() -> (Self, MemoryConnector) {
        let hub = Arc::<Hub>::default();
        (Self { hub: hub.clone() }, MemoryConnector(hub))
    }
}

impl Net for MemoryNet {
    type Conn = MemoryConn;

    fn poll_events(
        &mut self,
        cx: &mut Context<'_>,
        events: &mut Vec<Event>,
        max: usize,
    ) -> Poll<io::Result<bool>> {
        self.hub.waker.register(cx.waker());
        let mut hub = self.hub.state.lock();
        let count = hub.events.len().min(max);
        events.extend(hub.events.drain(..count));
        if count == 0 {
            return Poll::Pending;
        }
        Poll::Ready(Ok(!hub.events.is_empty()))
    }

    fn accept(&mut self, _now_ms: u64) -> Option<Accepted<MemoryConn>> {
        let pipe = self.hub.state.lock().arrivals.pop_front()?;
        Some(Accepted { conn: MemoryConn(pipe), permit: None })
    }

    fn stop_accepting(&mut self) {
        let mut hub = self.hub.state.lock();
        hub.is_closed = true;
        // Connections that were not accepted yet are closed.
        for pipe in hub.arrivals.drain(..) {
            drop(MemoryConn(pipe));
        }
    }

    fn register(&mut self, conn: &mut MemoryConn, key: SlotKey) -> io::Result<()> {
        conn.0.state.lock().key = Some(key);
        Ok(())
    }

    fn watch_writable(&mut self, conn: &mut MemoryConn, key: SlotKey, is_wanted: bool) -> io::Result<()> {
        let mut state = conn.0.state.lock();
        state.wants_writable = is_wanted;
        let has_room = state.to_client.len() < PIPE_LEN;
        drop(state);
        if is_wanted && has_room {
            self.hub.push_event(Event {
                key,
                is_readable: false,
                is_writable: true,
                is_closed: false,
                is_lost: false,
            });
        }
        Ok(())
    }

    fn deregister(&mut self, conn: &mut MemoryConn) {
        conn.0.state.lock().key = None;
    }
}

impl Drop for MemoryNet {
    fn drop(&mut self) {
        self.stop_accepting();
    }
}
