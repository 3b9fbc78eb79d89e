//! The connections of the load: a table with one poll. Connections are opened a few at a time.
//!
//! The engine handles TLS, the upgrade, the handshake and acknowledgements. A [`Job`] receives the packets and adds new ones to the [`Outbox`]; those added during
//! one read are sent with one write.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use dunlin_wire::PACKET_HEADER_LEN;
use dunlin_wire::resume::{ReceivedPackets, encode_ack};
use dunlin_wire::ws::parse_response;
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use rustls::ClientConfig;
use socket2::{Domain, Protocol, Socket, Type};

use crate::dialect::{Dialect, Outbox, Transport, UPGRADE_KEY, kind, put_upgrade_request};
use crate::inbound::{Broken, Inbound, next_packet};
use crate::tls::ClientTls;

const SCRATCH_LEN: usize = 256 * 1024;
const EVENTS_PER_TURN: usize = 1024;
/// Connections that are opened at the same time. With more of them the listener's backlog would be measured.
const CONNECTING_MAX: usize = 100;

/// First port of a [`Source`], below the range of the kernel. A port that was bound explicitly cannot be used by others while it is in TIME_WAIT.
const SOURCE_PORT_FIRST: u16 = 10_000;
const SOURCE_PORT_LAST: u16 = 32_000;

/// A loopback address to connect from, with the next unused port.
#[derive(Debug)]
struct Source {
    ip: Ipv4Addr,
    next_port: u16,
}

impl Source {
    fn bind(&mut self, socket: &Socket) -> io::Result<()> {
        // A port may still be in TIME_WAIT after an earlier run.
        socket.set_reuse_address(true)?;
        while self.next_port < SOURCE_PORT_LAST {
            let addr = SocketAddr::new(IpAddr::V4(self.ip), self.next_port);
            self.next_port += 1;
            match socket.bind(&addr.into()) {
                Err(error) if error.kind() == ErrorKind::AddrInUse => {}
                result => return result,
            }
        }
        Err(ErrorKind::AddrInUse.into())
    }
}

/// Time after the last response to a heartbeat until the next one. With a server that responds to every heartbeat, a response to each would never end.
const HEARTBEAT_PAUSE: Duration = Duration::from_secs(10);

/// The load on the connections.
pub trait Job {
    /// Handles a packet of connection `conn`; `now` is the time of its read.
    fn packet(&mut self, conn: usize, packet: Inbound<'_>, now: Instant, out: &mut Outbox<'_>);
}

/// A job while connecting, which expects no packets.
#[derive(Debug)]
pub struct NoJob;

impl Job for NoJob {
    fn packet(&mut self, _conn: usize, _packet: Inbound<'_>, _now: Instant, _out: &mut Outbox<'_>) {}
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Connecting,
    Upgrading,
    Handshaking,
    Open,
    Closed,
}

#[derive(Debug)]
struct Conn {
    stream: Option<TcpStream>,
    tls: Option<Box<ClientTls>>,
    stage: Stage,
    /// Path of the upgrade request, unless it is that of the transport.
    path: Option<String>,
    tail: Vec<u8>,
    unsent: Vec<u8>,
    heartbeat_at: Instant,
    /// Messages of a session that can be resumed.
    received: ReceivedPackets,
    /// Whether the connection is in the queue of acknowledgements.
    is_ack_planned: bool,
}

/// The table of connections.
#[derive(Debug)]
pub struct Engine {
    poll: Poll,
    /// Addresses of the server, at least one. Connections take them in turn, as behind a load balancer.
    pub targets: Vec<SocketAddr>,
    /// Protocol of the server.
    pub dialect: Dialect,
    /// Whether the clients can resume their sessions, so that both sides count messages.
    pub resumes: bool,
    /// TLS configuration of new connections.
    pub tls: Option<Arc<ClientConfig>>,
    /// Paths of the upgrade requests of the next connections, for a server that gives each client its own.
    pub paths: VecDeque<String>,
    /// Time after a message within which the server asks for its acknowledgement.
    ack_delay: Duration,
    /// Connections that have to acknowledge messages, ordered by the time for it.
    acks: VecDeque<(Instant, usize)>,
    conns: Vec<Conn>,
    scratch: Vec<u8>,
    out: Vec<u8>,
    source: Option<Source>,
    connecting_count: usize,
    open_count: usize,
    failed_count: usize,
    first_failure: Option<String>,
    deadline: Instant,
}

impl Engine {
    /// A table without connections. `limit` is the timeout for the whole run.
    ///
    /// # Errors
    ///
    /// When the system has no descriptor for the poll.
    pub fn new(target: SocketAddr, dialect: Dialect, limit: Duration) -> Result<Self> {
        Ok(Self {
            poll: Poll::new().context("no poll")?,
            targets: vec![target],
            dialect,
            resumes: false,
            tls: None,
            paths: VecDeque::new(),
            ack_delay: Duration::ZERO,
            acks: VecDeque::new(),
            conns: Vec::new(),
            scratch: vec![0; SCRATCH_LEN],
            out: Vec::new(),
            source: None,
            connecting_count: 0,
            open_count: 0,
            failed_count: 0,
            first_failure: None,
            deadline: Instant::now() + limit,
        })
    }

    /// Number of open connections.
    #[must_use]
    pub fn open_count(&self) -> usize {
        self.open_count
    }

    /// Number of connections that failed or were closed by the server.
    #[must_use]
    pub fn failed_count(&self) -> usize {
        self.failed_count
    }

    /// Opens later connections from another loopback address, where all ports are free.
    pub fn set_source(&mut self, last_octet: u8) {
        self.source = Some(Source { ip: Ipv4Addr::new(127, 0, 0, last_octet), next_port: SOURCE_PORT_FIRST });
    }

    /// Opens `count` more connections and waits until each is ready for messages.
    ///
    /// # Errors
    ///
    /// When one cannot be opened: the run would measure fewer connections.
    pub fn open(&mut self, count: usize) -> Result<()> {
        self.open_during(&mut NoJob, count)
    }

    /// Like [`open`](Self::open), while `job` keeps receiving packets.
    pub(crate) fn open_during(&mut self, job: &mut impl Job, count: usize) -> Result<()> {
        let open_goal = self.open_count + count;
        let mut unstarted = count;
        while self.open_count < open_goal {
            while unstarted > 0 && self.connecting_count < CONNECTING_MAX {
                self.start_one().context("cannot start a connection")?;
                unstarted -= 1;
            }
            self.turn(job, Duration::from_millis(100))?;
            if let Some(failure) = &self.first_failure {
                bail!("{} of {open_goal} connections open, then: {failure}", self.open_count);
            }
        }
        Ok(())
    }

    /// Closes every connection.
    pub fn close_all(&mut self) {
        self.conns.clear();
        self.acks.clear();
        self.open_count = 0;
        self.connecting_count = 0;
    }

    /// Handles events for this duration.
    ///
    /// # Errors
    ///
    /// When the poll fails or the run times out.
    pub fn run_for(&mut self, job: &mut impl Job, time: Duration) -> Result<()> {
        let end = Instant::now() + time;
        loop {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(());
            }
            self.turn(job, left)?;
        }
    }

    /// Waits at most `timeout` for events and handles them.
    ///
    /// # Errors
    ///
    /// When the poll fails or the run times out.
    pub fn turn(&mut self, job: &mut impl Job, timeout: Duration) -> Result<()> {
        if Instant::now() > self.deadline {
            bail!("the run took longer than its limit");
        }
        let timeout = self.send_due_acks().map_or(timeout, |next| next.min(timeout));
        let mut events = Events::with_capacity(EVENTS_PER_TURN);
        match self.poll.poll(&mut events, Some(timeout)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(()),
            result => result.context("poll failed")?,
        }
        for event in &events {
            let index = event.token().0;
            if let Err(failure) = self.handle(index, event.is_writable(), job) {
                self.fail(index, &failure);
            }
        }
        Ok(())
    }

    /// Sends the packets that `fill` adds to connection `index`, if it is open.
    pub fn send(&mut self, index: usize, fill: impl FnOnce(&mut Outbox<'_>)) {
        if self.conns.get(index).is_none_or(|conn| conn.stage != Stage::Open) {
            return;
        }
        let mut bytes = std::mem::take(&mut self.out);
        fill(&mut Outbox { dialect: self.dialect, bytes: &mut bytes });
        let result = self.conns[index].write(&bytes);
        bytes.clear();
        self.out = bytes;
        if let Err(failure) = result {
            self.fail(index, &failure);
        }
    }

    /// Sends the acknowledgements whose time has come. Returns the time until the next one.
    fn send_due_acks(&mut self) -> Option<Duration> {
        while let Some(&(at, index)) = self.acks.front() {
            if let Some(left) = at.checked_duration_since(Instant::now()) {
                return Some(left);
            }
            self.acks.pop_front();
            self.conns[index].is_ack_planned = false;
            if let Some(count) = self.conns[index].received.take_ack() {
                self.send(index, |out| put_ack(count, out));
            }
        }
        None
    }

    /// Counts a message. It is acknowledged at once if many are not, and otherwise after the server's delay.
    fn count_received(&mut self, index: usize, packet: &Inbound<'_>, now: Instant, out: &mut Outbox<'_>) {
        let (Inbound::Reply { body, .. } | Inbound::Push(body)) = packet else { return };
        let conn = &mut self.conns[index];
        if conn.received.receive(body.len())
            && let Some(count) = conn.received.take_ack()
        {
            put_ack(count, out);
        } else if !std::mem::replace(&mut conn.is_ack_planned, true) {
            self.acks.push_back((now + self.ack_delay, index));
        }
    }

    fn target_of(&self, index: usize) -> SocketAddr {
        self.targets[index % self.targets.len()]
    }

    fn start_one(&mut self) -> io::Result<()> {
        let target = self.target_of(self.conns.len());
        let socket = Socket::new(Domain::IPV4, Type::STREAM, Some(Protocol::TCP))?;
        socket.set_nonblocking(true)?;
        socket.set_tcp_nodelay(true)?;
        if let Some(source) = &mut self.source {
            source.bind(&socket)?;
        }

        if let Err(error) = socket.connect(&target.into()) {
            // EINPROGRESS: the connect continues.
            if error.raw_os_error() != Some(115) && error.kind() != ErrorKind::WouldBlock {
                return Err(error);
            }
        }

        let mut stream = TcpStream::from_std(socket.into());
        let token = Token(self.conns.len());
        self.poll.registry().register(&mut stream, token, Interest::READABLE | Interest::WRITABLE)?;

        let tls = self.tls.clone().map(|config| ClientTls::new(config, target.ip())).transpose()?;
        let path = self.paths.pop_front();
        self.conns.push(Conn { tls: tls.map(Box::new), path, ..Conn::new(Some(stream), Stage::Connecting) });
        self.connecting_count += 1;
        Ok(())
    }

    fn handle(&mut self, index: usize, is_writable: bool, job: &mut impl Job) -> io::Result<()> {
        // The connection of this event was closed before.
        let Some(conn) = self.conns.get_mut(index).filter(|conn| conn.stage != Stage::Closed) else {
            return Ok(());
        };
        if is_writable {
            if conn.stage == Stage::Connecting {
                self.connected(index)?;
            } else {
                conn.flush()?;
            }
        }
        self.read(index, job)
    }

    fn connected(&mut self, index: usize) -> io::Result<()> {
        let (target, dialect) = (self.target_of(index), self.dialect);
        let conn = &mut self.conns[index];
        match conn.stream.as_ref().map(TcpStream::take_error) {
            Some(Ok(None)) => {}
            Some(Ok(Some(error)) | Err(error)) => return Err(error),
            None => return Ok(()),
        }

        if dialect.transport != Transport::Tcp {
            conn.stage = Stage::Upgrading;
            let mut bytes = Vec::new();
            let path = conn.path.as_deref().unwrap_or_else(|| dialect.transport.path());
            if dialect.transport.is_event_stream() {
                write!(bytes, "GET {path} HTTP/1.1\r\nhost: {target}\r\n\r\n")?;
            } else {
                put_upgrade_request(target, path, &mut bytes).map_err(io::Error::other)?;
            }
            return conn.write(&bytes);
        }

        self.begin_handshake(index)
    }

    fn begin_handshake(&mut self, index: usize) -> io::Result<()> {
        if self.dialect.is_raw {
            self.opened(index);
            return Ok(());
        }
        let mut bytes = Vec::new();
        let mut out = Outbox { dialect: self.dialect, bytes: &mut bytes };
        if self.resumes {
            out.put_resumable_handshake(index);
        } else {
            out.put_handshake();
        }
        let conn = &mut self.conns[index];
        conn.stage = Stage::Handshaking;
        conn.write(&bytes)
    }

    fn opened(&mut self, index: usize) {
        self.conns[index].stage = Stage::Open;
        self.connecting_count -= 1;
        self.open_count += 1;
    }

    /// Reads until the socket is empty: the poll reports only new input.
    fn read(&mut self, index: usize, job: &mut impl Job) -> io::Result<()> {
        loop {
            let Some(conn) = self.conns.get_mut(index) else { return Ok(()) };
            let Some(stream) = conn.stream.as_mut() else { return Ok(()) };
            let len = match stream.read(&mut self.scratch) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(len) => len,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                // Until the connect is done, a read fails with this error.
                Err(error) if error.kind() == ErrorKind::NotConnected && conn.stage == Stage::Connecting => {
                    return Ok(());
                }
                Err(error) => return Err(error),
            };

            self.received(index, len, job)?;
            if len < SCRATCH_LEN {
                return Ok(());
            }
        }
    }

    fn received(&mut self, index: usize, len: usize, job: &mut impl Job) -> io::Result<()> {
        let conn = &mut self.conns[index];
        let mut tail = std::mem::take(&mut conn.tail);
        if let Some(tls) = &mut conn.tls {
            tls.decrypt(&self.scratch[..len], &mut tail)?;
            // Sends the next records of the handshake.
            conn.write(&[])?;
            return self.parse(index, &tail, job);
        }
        let scratch = std::mem::take(&mut self.scratch);
        let result = if tail.is_empty() {
            self.parse(index, &scratch[..len], job)
        } else {
            let joined = [&tail[..], &scratch[..len]].concat();
            self.parse(index, &joined, job)
        };
        self.scratch = scratch;
        result
    }

    fn parse(&mut self, index: usize, mut input: &[u8], job: &mut impl Job) -> io::Result<()> {
        if self.conns[index].stage == Stage::Upgrading && !self.upgraded(index, &mut input)? {
            return Ok(());
        }

        let now = Instant::now();
        let dialect = self.dialect;
        let mut bytes = std::mem::take(&mut self.out);
        let mut out = Outbox { dialect, bytes: &mut bytes };

        while let Some(packet) =
            next_packet(dialect, &mut input).map_err(|Broken(why)| io::Error::other(why))?
        {
            match packet {
                Inbound::Heartbeat => {
                    let last = &mut self.conns[index].heartbeat_at;
                    if !dialect.transport.has_packets()
                        || now.saturating_duration_since(*last) > HEARTBEAT_PAUSE
                    {
                        *last = now;
                        out.put_heartbeat();
                    }
                }
                Inbound::Handshake(body) if self.conns[index].stage == Stage::Handshaking => {
                    let is_accepted = body.windows(10).any(|window| window == b"\"code\":200");
                    if dialect.transport.has_packets() && !is_accepted {
                        return Err(io::Error::other("the handshake was refused"));
                    }
                    if self.resumes {
                        self.ack_delay = ack_delay_of(body)?;
                    }
                    out.put_handshake_ack();
                    self.opened(index);
                }
                Inbound::Received => {}
                packet => {
                    if self.resumes {
                        self.count_received(index, &packet, now, &mut out);
                    }
                    job.packet(index, packet, now, &mut out);
                }
            }
        }

        let conn = &mut self.conns[index];
        conn.tail.extend_from_slice(input);
        let result = if bytes.is_empty() { Ok(()) } else { conn.write(&bytes) };
        bytes.clear();
        self.out = bytes;
        result
    }

    /// Parses the response to the upgrade request. `false` means that it is incomplete.
    fn upgraded(&mut self, index: usize, input: &mut &[u8]) -> io::Result<bool> {
        let parsed = parse_response(input).map_err(io::Error::other)?;
        let Some((head, head_len)) = parsed else {
            self.conns[index].tail.extend_from_slice(input);
            return Ok(false);
        };
        if head.status != 200 || !self.dialect.transport.is_event_stream() {
            head.check_response(UPGRADE_KEY).map_err(io::Error::other)?;
        }
        *input = input.get(head_len..).unwrap_or_default();
        self.begin_handshake(index)?;
        Ok(true)
    }

    fn fail(&mut self, index: usize, failure: &io::Error) {
        let Some(conn) = self.conns.get_mut(index) else { return };
        match conn.stage {
            Stage::Closed => return,
            Stage::Open => self.open_count -= 1,
            Stage::Connecting | Stage::Upgrading | Stage::Handshaking => self.connecting_count -= 1,
        }
        self.failed_count += 1;
        if self.first_failure.is_none() {
            self.first_failure = Some(format!("connection {index}, {:?}: {failure}", conn.stage));
        }
        *conn = Conn::new(None, Stage::Closed);
    }
}

impl Conn {
    fn new(stream: Option<TcpStream>, stage: Stage) -> Self {
        Self {
            stream,
            tls: None,
            stage,
            path: None,
            tail: Vec::new(),
            unsent: Vec::new(),
            heartbeat_at: Instant::now(),
            received: ReceivedPackets::default(),
            is_ack_planned: false,
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let records = self.tls.as_mut().map(|tls| tls.encrypt(bytes)).transpose()?;
        let bytes = records.as_deref().unwrap_or(bytes);
        if !self.unsent.is_empty() {
            self.unsent.extend_from_slice(bytes);
            return self.flush();
        }
        let sent = self.write_some(bytes)?;
        self.unsent.extend_from_slice(&bytes[sent..]);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.unsent.is_empty() {
            return Ok(());
        }
        let bytes = std::mem::take(&mut self.unsent);
        let sent = self.write_some(&bytes)?;
        self.unsent.extend_from_slice(&bytes[sent..]);
        Ok(())
    }

    /// Writes as much as the socket accepts, and returns the number of bytes.
    fn write_some(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(stream) = self.stream.as_mut() else { return Ok(bytes.len()) };
        let mut sent = 0;
        while sent < bytes.len() {
            match stream.write(&bytes[sent..]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(len) => sent += len,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(sent)
    }
}

fn put_ack(count: u64, out: &mut Outbox<'_>) {
    let mut ack = Vec::new();
    encode_ack(count, &mut ack);
    out.put_packet(kind::RECEIVED, ack.get(PACKET_HEADER_LEN..).unwrap_or_default(), &[]);
}

/// The delay of acknowledgements in the response to a handshake.
fn ack_delay_of(response: &[u8]) -> io::Result<Duration> {
    let response: serde_json::Value = serde_json::from_slice(response)?;
    let ack_ms = response.pointer("/sys/resume/ack_ms").and_then(serde_json::Value::as_u64);
    ack_ms.map(Duration::from_millis).ok_or_else(|| io::Error::other("the server does not offer resume"))
}
