//! The proxy between clients and nodes. It applies each client's network faults, and reports packets to the
//! `World`.
//!
//! A connection is attributed to a client once it sends a handshake. Other traffic, such as page requests,
//! passes through unchanged.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dunlin_net::accept_connections;
use dunlin_wire::{HandshakeRequest, PacketKind};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::task::TaskTracker;

use crate::playground::event::Event;
use crate::playground::observed::Observed;
use crate::playground::packets::{Direction, Found, Packets};
use crate::playground::report::Ports;
use crate::playground::run::{Playground, Target};
use crate::playground::world::{ClientId, ConnectionId, Network};

const CONNECTIONS_MAX: usize = 400;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of one read, and maximum reads in transit per direction.
const READ_LEN: usize = 8 * 1024;
const READS_MAX: usize = 512;

/// Receive buffer size for the node-facing socket, kept small so that a slow reader quickly fills the node's
/// queue.
const RECEIVE_BUFFER_LEN: u32 = 32 * 1024;

/// How long one direction stays open after the other closes. This exceeds any injected delay.
const LINGER: Duration = Duration::from_secs(5);

/// Serves clients until the playground stops.
pub(crate) async fn serve(playground: Arc<Playground>, mut listener: TcpListener) {
    let mut id = 0;
    let serve = |(client, _)| {
        id += 1;
        let playground = Arc::clone(&playground);
        playground.stop.clone().run_until_cancelled_owned(relay(playground, id, client))
    };
    accept_connections(
        &mut listener,
        CONNECTIONS_MAX,
        &TaskTracker::new(),
        playground.stop.cancelled(),
        serve,
    )
    .await;
}

/// Forwards connections to another node port, without injecting faults.
pub(crate) async fn forward(
    playground: Arc<Playground>,
    mut listener: TcpListener,
    port: fn(&Ports) -> Option<SocketAddr>,
) {
    let serve = |(mut client, _): (TcpStream, _)| {
        let addr = playground.nodes().and_then(|nodes| nodes.next(port));
        async move { copy_bidirectional(&mut client, &mut connect(addr?).await.ok()?).await.ok() }
    };
    accept_connections(
        &mut listener,
        CONNECTIONS_MAX,
        &TaskTracker::new(),
        playground.stop.cancelled(),
        serve,
    )
    .await;
}

async fn connect(addr: SocketAddr) -> io::Result<TcpStream> {
    let socket = if addr.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_recv_buffer_size(RECEIVE_BUFFER_LEN)?;
    let stream = timeout(CONNECT_TIMEOUT, socket.connect(addr)).await??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

pub(crate) async fn connect_to(target: &Target) -> Option<TcpStream> {
    let addrs = match target {
        Target::Nodes(nodes) => &[nodes.next(|ports| ports.clients)?][..],
        Target::Server(addrs) => addrs,
    };
    for addr in addrs {
        if let Ok(stream) = connect(*addr).await {
            return Some(stream);
        }
    }
    None
}

async fn relay(playground: Arc<Playground>, id: ConnectionId, mut client: TcpStream) {
    client.set_nodelay(true).ok();
    let Some(mut node) = connect_to(&playground.target).await else { return reset(&client) };
    let port = node.local_addr().map_or(0, |addr| addr.port());
    let link = Link { playground, id, port, client: OnceLock::new() };
    if link.run(&mut client, &mut node).await == End::Reset {
        reset(&client);
        reset(&node);
    }
    link.observe(Observed::handle_loss);
}

/// Makes the socket send a TCP reset when it is closed.
fn reset(stream: &TcpStream) {
    // This fails only if the connection has ended anyway.
    stream.set_zero_linger().ok();
}

/// How a direction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Closed,
    Reset,
}

/// Bytes or an end of stream, with the earliest delivery time.
type Transit = (Instant, Result<Vec<u8>, End>);

/// One connection.
struct Link {
    playground: Arc<Playground>,
    id: ConnectionId,
    /// The connection's source port, as the node sees it.
    port: u16,
    client: OnceLock<ClientId>,
}

impl Link {
    async fn run(&self, client: &mut TcpStream, node: &mut TcpStream) -> End {
        let (from_client, to_client) = client.split();
        let (from_node, to_node) = node.split();
        let mut up = pin!(self.pump(Direction::Up, from_client, to_node));
        let mut down = pin!(self.pump(Direction::Down, from_node, to_client));
        let (end, other) = tokio::select! {
            end = &mut up => (end, down),
            end = &mut down => (end, up),
            () = self.until(|network| network.reset >= self.id) => return End::Reset,
        };
        if end == End::Closed { timeout(LINGER, other).await.unwrap_or(end) } else { end }
    }

    async fn pump(&self, direction: Direction, from: ReadHalf<'_>, to: WriteHalf<'_>) -> End {
        let (sender, receiver) = mpsc::channel(READS_MAX);
        tokio::select! {
            end = self.receive(direction, from, sender) => end,
            end = self.deliver(direction, receiver, to) => end,
        }
    }

    /// Reads one direction. Returns only if the connection is rejected.
    async fn receive(&self, direction: Direction, mut from: ReadHalf<'_>, to: mpsc::Sender<Transit>) -> End {
        let mut buffer = vec![0; READ_LEN];
        let mut packets = Packets::new(direction);
        loop {
            self.until(|network| !self.is_stalled(direction, network)).await;
            let read = match from.read(&mut buffer).await {
                Ok(0) => Err(End::Closed),
                Ok(len) => Ok(buffer[..len].to_vec()),
                Err(_) => Err(End::Reset),
            };

            match (direction, &read) {
                (Direction::Up, Ok(bytes))
                    if !packets.feed(bytes).into_iter().all(|found| self.admit(found)) =>
                {
                    return End::Reset;
                }
                (Direction::Up, Err(_)) => self.observe(Observed::handle_loss),
                _ => {}
            }

            let is_end = read.is_err();
            if to.send((Instant::now() + self.network().delay, read)).await.is_err() || is_end {
                return pending().await;
            }
        }
    }

    async fn deliver(
        &self,
        direction: Direction,
        mut from: mpsc::Receiver<Transit>,
        mut to: WriteHalf<'_>,
    ) -> End {
        let mut packets = Packets::new(direction);
        while let Some((due, read)) = from.recv().await {
            if due > Instant::now() {
                sleep_until(due).await;
            }
            self.until(|network| !network.is_lost && !self.is_stalled(direction, network)).await;

            match (direction, &read) {
                (Direction::Down, Ok(bytes)) => {
                    for found in packets.feed(bytes) {
                        self.observe(|observed, now_ms| observed.handle(now_ms, direction, found));
                    }
                }
                (Direction::Down, Err(_)) => self.observe(Observed::handle_loss),
                (Direction::Up, _) => {}
            }

            match read {
                Ok(bytes) if to.write_all(&bytes).await.is_ok() => {}
                Err(End::Reset) => return End::Reset,
                _ => break,
            }
        }

        to.shutdown().await.ok();
        End::Closed
    }

    /// Handles an item from the client, and returns whether the connection may continue. An offline client
    /// cannot open connections.
    fn admit(&self, found: Found) -> bool {
        match found {
            Found::ForeignHost => return false,
            Found::Packet(PacketKind::Handshake, body) if self.client.get().is_none() => {
                let mut world = self.playground.world.lock();
                let handshake = HandshakeRequest::parse(&body).ok();
                let Some(id) = handshake.and_then(|handshake| world.identify(&handshake.sys)) else {
                    return true;
                };
                if world.clients.get(&id).is_some_and(|client| client.network.is_lost) {
                    return false;
                }
                world.attach(*self.client.get_or_init(|| id), self.id, self.port);
            }
            found => self.observe(|observed, now_ms| observed.handle(now_ms, Direction::Up, found)),
        }
        true
    }

    /// Feeds the client's observer, unless the client has a newer connection.
    fn observe(&self, input: impl FnOnce(&mut Observed, u64) -> Vec<Event>) {
        let Some(&id) = self.client.get() else { return };
        let mut world = self.playground.world.lock();
        if world.clients.get(&id).is_some_and(|client| client.connection == self.id) {
            world.observe(id, input);
        }
    }

    fn is_stalled(&self, direction: Direction, network: Network) -> bool {
        direction == Direction::Down && network.stalled == Some(self.id)
    }

    fn network(&self) -> Network {
        let world = self.playground.world.lock();
        self.client
            .get()
            .and_then(|id| world.clients.get(id))
            .map(|client| client.network)
            .unwrap_or_default()
    }

    async fn until(&self, is_so: impl Fn(Network) -> bool) {
        loop {
            let changed = self.playground.network_changed.notified();
            if is_so(self.network()) {
                return;
            }
            changed.await;
        }
    }
}
