//! An in-process network for tests. Its pipes can be cut, and it works with paused time.
//!
//! Invariant: faults look like those of a real network. A cut connection transfers nothing until it is healed
//! or its ends close it; a reset one loses the bytes that were not read yet; an address without a listener
//! refuses connections.

mod registry;

use std::collections::{HashMap, HashSet};
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf, duplex};
use tokio::sync::mpsc;

use super::{Io, Listening, Network};

/// A pipe's buffer size in bytes, in each direction.
const PIPE_LEN: usize = 256 * 1024;

/// The length of the accept queue.
const BACKLOG: usize = 64;

/// An in-process network. Clones share the same network.
#[derive(Debug, Clone, Default)]
pub struct MemoryNetwork(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    listeners: HashMap<String, mpsc::Sender<Pipe>>,
    next_port: u32,
    /// Pairs of nodes: bytes from the first one do not reach the second one.
    cut: HashSet<(String, String)>,
    /// Pairs of nodes: the second one refuses new connections from the first one.
    refused: Vec<(String, String)>,
    /// Tasks waiting for a cut to heal.
    waiting: Vec<Waker>,
    /// Node names by address.
    names: HashMap<String, String>,
    /// Both ends of all connections.
    ends: Vec<Weak<End>>,
}

/// The part of a [`Pipe`] that the network can reset.
#[derive(Debug, Default)]
struct End {
    me: String,
    peer: String,
    is_reset: AtomicBool,
    reader: AtomicWaker,
    writer: AtomicWaker,
}

impl End {
    /// Fails if the connection was reset. Otherwise a later reset wakes the task.
    fn check(&self, task: &AtomicWaker, cx: &Context<'_>) -> io::Result<()> {
        task.register(cx.waker());
        if self.is_reset.load(Ordering::Acquire) {
            Err(io::ErrorKind::ConnectionReset.into())
        } else {
            Ok(())
        }
    }
}

impl MemoryNetwork {
    /// Creates an empty network.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a new address for a node to listen on.
    #[must_use]
    pub fn addr_of(&self, name: &str) -> String {
        let mut inner = self.0.lock();
        inner.next_port += 1;
        let addr = format!("{name}.memory:{}", inner.next_port);
        inner.names.insert(addr.clone(), name.to_owned());
        addr
    }

    /// Cuts the connections from one node to another in one direction.
    pub fn cut_one_way(&self, from: &str, to: &str) {
        self.0.lock().cut.insert((from.to_owned(), to.to_owned()));
    }

    /// Cuts the connections between two nodes in both directions.
    pub fn cut(&self, one: &str, other: &str) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Makes new connections between two nodes fail until they are healed. Open ones keep working.
    pub fn refuse(&self, one: &str, other: &str) {
        self.0
            .lock()
            .refused
            .extend([(one.to_owned(), other.to_owned()), (other.to_owned(), one.to_owned())]);
    }

    /// Restores all cut or blocked paths. Bytes sent in the meantime are now delivered.
    pub fn heal(&self) {
        self.heal_where(|_, _| true);
    }

    /// Restores the cut or blocked paths between two nodes, in both directions.
    pub fn heal_between(&self, one: &str, other: &str) {
        self.heal_where(|from, to| [from, to] == [one, other] || [to, from] == [one, other]);
    }

    fn heal_where(&self, is_meant: impl Fn(&str, &str) -> bool) {
        let waiting = {
            let mut inner = self.0.lock();
            inner.cut.retain(|(from, to)| !is_meant(from, to));
            inner.refused.retain(|(from, to)| !is_meant(from, to));
            std::mem::take(&mut inner.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Resets the connections between two nodes. Both ends fail immediately, and unread bytes are lost,
    /// including everything sent since a [`cut`](Self::cut). The nodes can reconnect unless they are cut.
    pub fn reset(&self, one: &str, other: &str) {
        let ends: Vec<Arc<End>> = self.0.lock().ends.iter().filter_map(Weak::upgrade).collect();
        for end in ends {
            if [&*end.me, &*end.peer] == [one, other] || [&*end.peer, &*end.me] == [one, other] {
                end.is_reset.store(true, Ordering::Release);
                end.reader.wake();
                end.writer.wake();
            }
        }
    }

    fn pipe(&self, stream: DuplexStream, me: &str, peer: &str) -> Pipe {
        let end = Arc::new(End { me: me.to_owned(), peer: peer.to_owned(), ..End::default() });
        let mut inner = self.0.lock();
        inner.ends.retain(|end| end.strong_count() > 0);
        inner.ends.push(Arc::downgrade(&end));
        Pipe { stream, network: self.clone(), end }
    }

    /// Whether the direction is cut. If so, `waker` is woken when it may have healed.
    fn is_cut(&self, from: &str, to: &str, waker: &Waker) -> bool {
        let mut inner = self.0.lock();
        let is_cut = inner.cut.contains(&(from.to_owned(), to.to_owned()));
        if is_cut {
            inner.waiting.push(waker.clone());
        }
        is_cut
    }
}

impl Network for MemoryNetwork {
    fn listen(&self, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Listening>>> {
        let (sender, connections) = mpsc::channel(BACKLOG);
        let addr = addr.to_owned();
        let mut inner = self.0.lock();
        let listening = match inner.listeners.get(&addr) {
            Some(listener) if !listener.is_closed() => Err(io::ErrorKind::AddrInUse.into()),
            _ => {
                inner.listeners.insert(addr.clone(), sender);
                Ok(Box::new(MemoryListener { addr, connections }) as Box<dyn Listening>)
            }
        };
        Box::pin(std::future::ready(listening))
    }

    fn dial(&self, from: &str, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Io>>> {
        let from = from.to_owned();
        let addr = addr.to_owned();
        Box::pin(async move {
            let (listener, to) = {
                let inner = self.0.lock();
                let to = inner.names.get(&addr).cloned().unwrap_or_else(|| addr.clone());
                let is_refused = inner.refused.iter().any(|pair| pair.0 == from && pair.1 == to);
                let listener = if is_refused { None } else { inner.listeners.get(&addr).cloned() };
                (listener, to)
            };
            let listener = listener.ok_or(io::ErrorKind::ConnectionRefused)?;

            // A connection needs both directions.
            std::future::poll_fn(|cx| {
                let is_cut = self.is_cut(&from, &to, cx.waker()) || self.is_cut(&to, &from, cx.waker());
                if is_cut { Poll::Pending } else { Poll::Ready(()) }
            })
            .await;

            let (near, far) = duplex(PIPE_LEN);
            let near = self.pipe(near, &from, &to);
            let far = self.pipe(far, &to, &from);
            let accepted = listener.send(far).await;
            accepted.map_err(|_| io::Error::from(io::ErrorKind::ConnectionRefused))?;
            Ok(Box::new(near) as Box<dyn Io>)
        })
    }
}

struct MemoryListener {
    addr: String,
    connections: mpsc::Receiver<Pipe>,
}

impl Listening for MemoryListener {
    fn addr(&self) -> String {
        self.addr.clone()
    }

    fn accept(&mut self) -> BoxFuture<'_, io::Result<Box<dyn Io>>> {
        Box::pin(async {
            let pipe = self.connections.recv().await.ok_or(io::ErrorKind::BrokenPipe)?;
            Ok(Box::new(pipe) as Box<dyn Io>)
        })
    }
}

/// One end of a connection. While it is cut, nothing can be read.
#[derive(Debug)]
struct Pipe {
    stream: DuplexStream,
    network: MemoryNetwork,
    end: Arc<End>,
}

impl AsyncRead for Pipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.end.check(&self.end.reader, cx)?;
        if self.network.is_cut(&self.end.peer, &self.end.me, cx.waker()) {
            return Poll::Pending;
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.end.check(&self.end.writer, cx)?;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bytes_over_a_cut_connection_arrive_after_it_is_healed_and_the_other_direction_works() {
        let network = MemoryNetwork::new();
        let addr = network.addr_of("far");
        let mut listening = network.listen(&addr).await.unwrap();
        let mut near = network.dial("near", &addr).await.unwrap();
        let mut far = listening.accept().await.unwrap();
        network.cut_one_way("near", "far");
        near.write_all(b"lost?").await.unwrap();
        far.write_all(b"hello").await.unwrap();
        let mut received = [0; 5];
        near.read_exact(&mut received).await.unwrap();
        assert_eq!(&received, b"hello");
        assert!(timeout(Duration::from_secs(60), far.read_exact(&mut received)).await.is_err());
        network.heal();
        far.read_exact(&mut received).await.unwrap();
        assert_eq!(&received, b"lost?");
    }

    #[tokio::test(start_paused = true)]
    async fn a_reset_loses_the_bytes_in_flight_and_spares_other_pairs_and_later_connections() {
        let network = MemoryNetwork::new();
        let addr = network.addr_of("far");
        let mut listening = network.listen(&addr).await.unwrap();
        let mut connect =
            async |from| (network.dial(from, &addr).await.unwrap(), listening.accept().await.unwrap());
        let ((mut near, mut far), (mut other, mut far_of_other)) =
            (connect("near").await, connect("other").await);
        network.cut("near", "far");
        network.cut("other", "far");
        near.write_all(b"1").await.unwrap();
        other.write_all(b"2").await.unwrap();
        let (read, ()) = tokio::join!(far.read_u8(), async { network.reset("far", "near") });
        assert_eq!(read.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
        assert!(near.write_all(b"1").await.is_err());
        network.heal_between("far", "near");
        let (mut near, mut far) = connect("near").await;
        near.write_all(b"3").await.unwrap();
        assert_eq!(far.read_u8().await.unwrap(), b'3');
        assert!(timeout(Duration::from_secs(60), far_of_other.read_u8()).await.is_err(), "still cut");
        network.heal();
        assert_eq!(far_of_other.read_u8().await.unwrap(), b'2');
    }

    #[tokio::test]
    async fn a_refusal_affects_one_pair_until_it_is_healed() {
        let network = MemoryNetwork::new();
        let addr = network.addr_of("far");
        let _listening = network.listen(&addr).await.unwrap();
        network.refuse("far", "near");
        let refused = network.dial("near", &addr).await.err().unwrap();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        network.dial("other", &addr).await.unwrap();
        network.heal();
        network.dial("near", &addr).await.unwrap();
    }

    #[tokio::test]
    async fn an_address_without_a_listener_refuses_connections() {
        let network = MemoryNetwork::new();
        let addr = network.addr_of("far");
        drop(network.listen(&addr).await.unwrap());
        let refused = network.dial("near", &addr).await.err().unwrap();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        network.listen(&addr).await.unwrap();
    }
}
