//! Client listen addresses, with one listening socket per shard.

use std::io;
use std::net::{Shutdown, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Weak};

use mio::net::TcpListener;
use socket2::{Domain, Protocol, SockRef, Socket, Type};

use super::{Proxies, ServerTls, TlsFiles};

/// Connections that the kernel queues between two accepts.
const BACKLOG: i32 = 1024;

/// An address on which the server accepts clients. One port serves raw TCP, WebSocket and HTTP pages; a
/// connection's first byte tells them apart.
///
/// # Examples
///
/// ```
/// use dunlin::{App, Listen, TlsFiles};
///
/// let app = App::new()
///     .listen(Listen::plain("127.0.0.1:3250"))
///     .listen(Listen::tls("0.0.0.0:443", TlsFiles::new("chain.pem", "key.pem")));
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listen {
    pub(crate) addr: String,
    pub(crate) tls: Option<TlsFiles>,
    /// The trusted proxies' addresses. Empty if clients connect directly.
    pub(crate) proxies: Vec<String>,
    /// The HTTP header that carries the client's address, or `None` for the PROXY protocol.
    pub(crate) proxy_header: Option<String>,
}

impl Listen {
    /// Listens without TLS on an address such as `0.0.0.0:3250`, `[::]:3250` or `localhost:3250`. Use port 0
    /// to pick any free port.
    #[must_use]
    pub fn plain(addr: impl Into<String>) -> Self {
        Self { addr: addr.into(), tls: None, proxies: Vec::new(), proxy_header: None }
    }

    /// Listens on an address and requires TLS for all connections.
    #[must_use]
    pub fn tls(addr: impl Into<String>, files: TlsFiles) -> Self {
        Self { addr: addr.into(), tls: Some(files), proxies: Vec::new(), proxy_header: None }
    }

    /// Accepts connections only from proxies at these addresses or networks, such as `10.0.0.7` or
    /// `10.0.0.0/8`. An empty list turns this off.
    ///
    /// Each connection must start with a PROXY protocol header, version 1 or 2. Sessions and limits use the
    /// client address in that header. Connections from other addresses, or without the header, are closed.
    ///
    /// On a TLS listener, the header comes first, in plain text.
    ///
    /// ```
    /// use dunlin::Listen;
    ///
    /// let behind_a_balancer = Listen::plain("0.0.0.0:3250").proxy_protocol(["10.0.0.0/8"]);
    /// ```
    #[must_use]
    pub fn proxy_protocol(mut self, from: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.proxies = from.into_iter().map(Into::into).collect();
        self.proxy_header = None;
        self
    }

    /// Reads each WebSocket client's address from the HTTP header `name`, if the request comes from a proxy
    /// at one of these addresses or networks. Sessions and limits use the header's rightmost address that
    /// isn't a trusted proxy. This replaces [`proxy_protocol`](Self::proxy_protocol).
    ///
    /// Choose the header that your proxies write, because they forward all others as the client sent them. It
    /// can be `Forwarded` (RFC 7239) or a list of addresses, such as `X-Forwarded-For` or `CF-Connecting-IP`.
    /// Other peers can still connect, but their headers are ignored.
    ///
    /// If the header contains no address, as with `unknown`, the session uses the nearest proxy's, and the
    /// first such request is logged. The port is 0 unless the header includes one. Trusted proxies are exempt
    /// from the per-address limit, even for plain TCP, but their clients get 429 beyond it.
    ///
    /// ```
    /// use dunlin::Listen;
    ///
    /// let behind_a_balancer = Listen::plain("0.0.0.0:3250").proxy_header("X-Forwarded-For", ["10.0.0.0/24"]);
    /// ```
    #[must_use]
    pub fn proxy_header(
        self,
        name: impl Into<String>,
        from: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        Self { proxy_header: Some(name.into()), ..self.proxy_protocol(from) }
    }
}

impl From<&str> for Listen {
    fn from(addr: &str) -> Self {
        Self::plain(addr)
    }
}

impl From<String> for Listen {
    fn from(addr: String) -> Self {
        Self::plain(addr)
    }
}

impl From<SocketAddr> for Listen {
    fn from(addr: SocketAddr) -> Self {
        Self::plain(addr.to_string())
    }
}

/// A listening socket of one shard.
#[derive(Debug)]
pub(crate) struct BoundListener {
    pub(crate) socket: TcpListener,
    pub(crate) tls: Option<Arc<ServerTls>>,
    /// Proxies that report their clients' addresses. With the PROXY protocol, only they may connect.
    pub(crate) proxies: Option<Arc<Proxies>>,
}

impl BoundListener {
    /// Starts listening. Until then, the kernel refuses connections, so a node that is waiting for its
    /// cluster doesn't look ready.
    ///
    /// # Errors
    ///
    /// Fails if another process is already listening on the address.
    pub(crate) fn listen(&self) -> io::Result<()> {
        SockRef::from(&self.socket).listen(BACKLOG)
    }
}

/// The listeners from which one shard can accept.
#[derive(Debug)]
pub(crate) struct ShardListeners {
    pub(super) own: Vec<Arc<BoundListener>>,
    /// The other shards' listeners, each with its shard's index. They close when that shard drops them.
    pub(super) others: Vec<(usize, Weak<BoundListener>)>,
}

impl ShardListeners {
    /// Gives each shard its own listeners, and access to all others.
    pub(crate) fn share(by_shard: Vec<Vec<BoundListener>>) -> Vec<Self> {
        let by_shard: Vec<Vec<_>> =
            by_shard.into_iter().map(|own| own.into_iter().map(Arc::new).collect()).collect();
        let mut all = Vec::new();
        for (shard, own) in by_shard.iter().enumerate() {
            all.extend(own.iter().map(|listener| (shard, Arc::downgrade(listener))));
        }
        let others = |index| all.iter().filter(|(shard, _)| *shard != index).cloned().collect();
        by_shard.into_iter().enumerate().map(|(index, own)| Self { own, others: others(index) }).collect()
    }
}

/// Binds one address for `shards` shards, and returns their sockets and the bound address. The sockets accept
/// connections only after [`BoundListener::listen`].
///
/// On Linux, each shard has its own socket on the port, and the kernel distributes connections among them.
/// Elsewhere, the shards share one socket.
pub(crate) fn bind_shards(addr: &str, shards: usize) -> io::Result<(Vec<TcpListener>, SocketAddr)> {
    let addr = addr
        .to_socket_addrs()?
        .next()
        .ok_or_else(|| io::Error::new(io::ErrorKind::AddrNotAvailable, "the host name has no address"))?;

    if cfg!(not(target_os = "linux")) || shards == 1 {
        let first = bind(addr, false)?;
        let bound = first.local_addr()?;
        let mut sockets = Vec::new();
        for _ in 1..shards {
            sockets.push(TcpListener::from_std(first.try_clone()?));
        }
        sockets.push(TcpListener::from_std(first));
        return Ok((sockets, bound));
    }

    // With `SO_REUSEPORT`, the bind would succeed even if another of this user's servers had the port, so
    // bind it exclusively first. Listening also detects a server that has bound the port but isn't listening
    // yet.
    let alone = bind(addr, false)?;
    SockRef::from(&alone).listen(BACKLOG)?;
    let bound = alone.local_addr()?;
    // Dropping it is not enough: a child process that another thread is spawning has a copy until its `exec`.
    SockRef::from(&alone).shutdown(Shutdown::Both)?;

    let sockets =
        (0..shards).map(|_| bind(bound, true).map(TcpListener::from_std)).collect::<io::Result<_>>()?;
    Ok((sockets, bound))
}

fn bind(addr: SocketAddr, is_shared: bool) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    if is_shared {
        socket.set_reuse_port(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&addr.into())?;
    Ok(socket.into())
}
