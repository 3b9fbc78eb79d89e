//! A TCP network between the nodes whose links can be cut like a cable: data is neither delivered nor
//! rejected.
//!
//! Both ends of a connection are in this process, so the dialing end enforces a cut in both directions. Raft
//! connections bypass this network; `nodes.rs` cuts them in their transports.

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::TcpListener;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use dunlin::internal::{Io, Listening, Network, TcpNetwork};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The network of the nodes. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct CutNetwork(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    /// Names of nodes by address.
    names: HashMap<String, String>,
    /// Reserved ports of nodes that have not started yet.
    kept: HashMap<String, TcpListener>,
    /// Cut links, by the sorted names of their ends.
    cut: HashSet<(String, String)>,
    /// Tasks waiting for a link to be restored.
    waiting: Vec<Waker>,
}

fn link(one: &str, other: &str) -> (String, String) {
    let (first, second) = if one < other { (one, other) } else { (other, one) };
    (first.to_owned(), second.to_owned())
}

impl CutNetwork {
    /// Assigns an address with a free port to a node. The port is reserved until the node listens there.
    ///
    /// # Errors
    ///
    /// Fails if no port is free.
    pub(crate) fn keep_addr(&self, name: &str) -> io::Result<String> {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        let addr = listener.local_addr()?.to_string();
        let mut inner = self.0.lock();
        inner.names.insert(addr.clone(), name.to_owned());
        inner.kept.insert(addr.clone(), listener);
        Ok(addr)
    }

    /// Cuts a link, blocking all data.
    pub(crate) fn cut(&self, one: &str, other: &str) {
        self.0.lock().cut.insert(link(one, other));
    }

    /// Restores a link. Data that was held up is delivered.
    pub(crate) fn restore(&self, one: &str, other: &str) {
        let waiting = {
            let mut inner = self.0.lock();
            inner.cut.remove(&link(one, other));
            std::mem::take(&mut inner.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn is_cut(&self, one: &str, other: &str) -> bool {
        self.0.lock().cut.contains(&link(one, other))
    }

    /// Ready when the link is not cut.
    fn poll_restored(&self, link: &(String, String), cx: &Context<'_>) -> Poll<()> {
        let mut inner = self.0.lock();
        if !inner.cut.contains(link) {
            return Poll::Ready(());
        }
        if !inner.waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
            inner.waiting.push(cx.waker().clone());
        }
        Poll::Pending
    }
}

impl Network for CutNetwork {
    fn listen(&self, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Listening>>> {
        // The node itself listens on the port from here on.
        drop(self.0.lock().kept.remove(addr));
        TcpNetwork.listen(addr)
    }

    fn dial(&self, from: &str, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Io>>> {
        let to = self.0.lock().names.get(addr).cloned().unwrap_or_default();
        let link = link(from, &to);
        let addr = addr.to_owned();
        Box::pin(async move {
            std::future::poll_fn(|cx| self.poll_restored(&link, cx)).await;
            let io = TcpNetwork.dial("", &addr).await?;
            Ok(Box::new(Dialed { io, network: self.clone(), link }) as Box<dyn Io>)
        })
    }
}

/// The dialing end of a connection.
struct Dialed {
    io: Box<dyn Io>,
    network: CutNetwork,
    link: (String, String),
}

impl Dialed {
    fn poll_restored(&self, cx: &Context<'_>) -> Poll<()> {
        self.network.poll_restored(&self.link, cx)
    }
}

impl AsyncRead for Dialed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        std::task::ready!(self.poll_restored(cx));
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl AsyncWrite for Dialed {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        std::task::ready!(self.poll_restored(cx));
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn data_on_a_cut_link_arrives_when_the_link_is_restored() {
        let network = CutNetwork::default();
        let addr = network.keep_addr("far").unwrap();
        let mut listening = network.listen(&addr).await.unwrap();
        let mut near = network.dial("near", &addr).await.unwrap();
        let mut far = listening.accept().await.unwrap();
        network.cut("far", "near");
        far.write_all(b"hello").await.unwrap();
        let mut received = [0; 5];
        assert!(timeout(Duration::from_millis(50), near.read_exact(&mut received)).await.is_err());
        assert!(timeout(Duration::from_millis(50), network.dial("near", &addr)).await.is_err());
        network.restore("near", "far");
        near.read_exact(&mut received).await.unwrap();
        assert_eq!(&received, b"hello");
    }

    #[tokio::test]
    async fn a_cut_affects_no_other_link() {
        let network = CutNetwork::default();
        let addr = network.keep_addr("far").unwrap();
        let _listening = network.listen(&addr).await.unwrap();
        network.cut("far", "near");
        assert!(timeout(Duration::from_secs(30), network.dial("third", &addr)).await.unwrap().is_ok());
    }
}
