//! Clients that are not part of the measured case. Each sends echo requests continuously; the longest delay counts.
//!
//! The load and these clients use the gate's cores. What a client itself waits for a core is therefore subtracted; what the gate waits is not.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};

use crate::dialect::{Dialect, Outbox, Transport, kind};
use crate::inbound::{Inbound, next_packet};

const TCP: Dialect = Dialect { transport: Transport::Tcp, is_raw: false };
/// Time between two requests.
const PAUSE: Duration = Duration::from_millis(1);
/// Response timeout.
const PATIENCE: Duration = Duration::from_secs(30);

/// A client that sends one request at a time.
#[derive(Debug)]
pub(super) struct Line {
    stream: TcpStream,
    received: Vec<u8>,
}

impl Line {
    /// Connects, with the handshake.
    pub(super) fn open(target: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(target).context("cannot connect")?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let mut line = Self { stream, received: Vec::new() };
        line.send(|out| out.put_handshake())?;
        line.wait_for(|packet| matches!(packet, Inbound::Handshake(_)).then_some(()))?;
        line.send(|out| out.put_packet(kind::ACK, &[], &[]))?;
        Ok(line)
    }

    /// Sends a request and waits for the response, which is a number.
    pub(super) fn ask(&mut self, route: &str, body: &str) -> Result<u64> {
        self.send(|out| out.put_request(0, route, body.as_bytes()))?;
        let response = self.wait_for(|packet| match packet {
            Inbound::Reply { body, .. } => Some(body.to_vec()),
            _ => None,
        })?;
        let response = String::from_utf8(response)?;
        response.parse().with_context(|| format!("{route} was answered with {response:?}"))
    }

    /// Closes the connection.
    pub(super) fn close(&self) -> Result<()> {
        Ok(self.stream.shutdown(Shutdown::Both)?)
    }

    fn send(&mut self, fill: impl FnOnce(&mut Outbox<'_>)) -> Result<()> {
        let mut bytes = Vec::new();
        fill(&mut Outbox { dialect: TCP, bytes: &mut bytes });
        Ok(self.stream.write_all(&bytes)?)
    }

    /// Reads packets until one matches.
    fn wait_for<T>(&mut self, wanted: impl Fn(Inbound<'_>) -> Option<T>) -> Result<T> {
        let mut buffer = [0; 4096];
        loop {
            let mut rest = &self.received[..];
            let mut found = None;
            while found.is_none()
                && let Some(packet) = next_packet(TCP, &mut rest).map_err(|broken| anyhow!(broken.0))?
            {
                found = wanted(packet);
            }
            let read = self.received.len() - rest.len();
            self.received.drain(..read);
            if let Some(found) = found {
                return Ok(found);
            }
            let len = self.stream.read(&mut buffer).context("no answer")?;
            ensure!(len > 0, "the end");
            self.received.extend_from_slice(&buffer[..len]);
        }
    }
}

/// The clients, on a thread of their own.
#[derive(Debug)]
pub(super) struct Others {
    is_over: Arc<AtomicBool>,
    thread: JoinHandle<Result<Duration>>,
}

impl Others {
    /// Number of clients, so that each shard has some.
    pub(super) const COUNT: u64 = 8;

    /// Connects the clients and starts their requests. Returns after each has had a response, since the first one takes longer.
    pub(super) fn start(target: SocketAddr) -> Result<Self> {
        let mut lines = (0..Self::COUNT).map(|_| Line::open(target)).collect::<Result<Vec<_>>>()?;
        lines.iter_mut().try_for_each(|line| line.ask("Scale.echo", "1").map(drop))?;

        let is_over = Arc::new(AtomicBool::new(false));
        let stop = is_over.clone();
        let thread = std::thread::spawn(move || {
            let (account, mut waited_max) = (CoreAccount::open()?, Duration::ZERO);
            while !stop.load(Ordering::Relaxed) {
                for line in &mut lines {
                    let (begin, own) = (Instant::now(), account.waited()?);
                    line.ask("Scale.echo", "1")?;
                    let own = account.waited()?.saturating_sub(own);
                    waited_max = waited_max.max(begin.elapsed().saturating_sub(own));
                    std::thread::sleep(PAUSE);
                }
            }
            Ok(waited_max)
        });

        Ok(Self { is_over, thread })
    }

    /// The longest delay of any of them.
    pub(super) fn finish(self) -> Result<Duration> {
        self.is_over.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow!("the other clients panicked"))?
    }
}

/// The kernel's account of a thread. It stays open, since opening a file waits while the load opens connections and the table of descriptors grows.
struct CoreAccount(File);

impl CoreAccount {
    /// The account of the current thread. Only on Linux.
    fn open() -> Result<Self> {
        Ok(Self(File::open("/proc/thread-self/schedstat").context("cannot open schedstat")?))
    }

    /// How long the thread has waited for a core while it could run.
    fn waited(&self) -> Result<Duration> {
        let mut text = [0; 64];
        let len = self.0.read_at(&mut text, 0).context("cannot read schedstat")?;
        let text = std::str::from_utf8(text.get(..len).unwrap_or_default())?;
        let waited = text.split_whitespace().nth(1).context("schedstat has no waiting time")?;
        Ok(Duration::from_nanos(waited.parse()?))
    }
}
