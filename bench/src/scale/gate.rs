//! The gate under test: its process, its processor time and memory, and its clients.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::others::Line;
use super::server::ServerPlan;
use crate::channels::item;
use crate::dialect::{Dialect, Outbox, Transport};
use crate::engine::{Engine, Job};
use crate::inbound::Inbound;
use crate::kernel::{CpuSample, Meter};

/// Timeout for a run.
pub(super) const LIMIT: Duration = Duration::from_secs(300);
/// Connections that stay open from the beginning, so that memory that a gate allocates only once is not counted.
const FIRST_CLIENTS: usize = 200;

/// A running gate. Its process is killed when this is dropped.
#[derive(Debug)]
pub(super) struct Gate {
    child: Child,
    /// Address for clients.
    pub(super) addr: SocketAddr,
    /// Address of the metrics.
    admin: SocketAddr,
    /// Its processor time and memory.
    pub(super) meter: Meter,
    /// Client of the requests that control the gate.
    pub(super) line: Line,
}

impl Drop for Gate {
    fn drop(&mut self) {
        // It may have ended by itself.
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

impl Gate {
    /// Starts this program as the gate.
    pub(super) fn start(plan: ServerPlan) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["scale-gate", "--routes", &plan.routes.to_string()]);
        command.args(plan.channels_max.map(|count| format!("--channels-max={count}")));
        command.args(plan.node.map(|addr| format!("--node={addr}")));
        command.args(plan.voter.map(|addr| format!("--voter={addr}")));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut first = String::new();
        BufReader::new(child.stdout.take().context("no output")?).read_line(&mut first)?;
        let mut addrs = first.split_whitespace().map(str::parse);
        let (Some(Ok(addr)), Some(Ok(admin))) = (addrs.next(), addrs.next()) else {
            anyhow::bail!("the gate printed {first:?}");
        };
        let (meter, line) = (Meter::new(child.id()), Line::open(addr)?);
        Ok(Self { child, addr, admin, meter, line })
    }

    /// Clients of this gate. The initial ones are connected.
    pub(super) fn clients(&self) -> Result<Engine> {
        let dialect = Dialect { transport: Transport::Tcp, is_raw: false };
        let mut clients = Engine::new(self.addr, dialect, LIMIT)?;
        clients.open(FIRST_CLIENTS)?;
        Ok(clients)
    }

    /// Stops the node, and returns the time until its process has ended.
    pub(super) fn stop(mut self) -> Result<Duration> {
        self.line.close()?;
        let begin = Instant::now();
        // `wait` closes standard input. The stop has its own timeout.
        ensure!(self.child.wait()?.success(), "the node has failed");
        Ok(begin.elapsed())
    }

    /// The response of the admin port, with its head.
    pub(super) fn get(&self, path: &str) -> Result<String> {
        let mut stream = TcpStream::connect(self.admin)?;
        write!(stream, "GET {path} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n", self.admin)?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        ensure!(response.starts_with("HTTP/1.1 200"), "{path} was not answered");
        Ok(response)
    }

    /// Processor time since an earlier sample.
    pub(super) fn cpu_since(&self, earlier: &CpuSample) -> Result<Duration> {
        Ok(Duration::from_nanos(self.meter.cpu()?.since(earlier)))
    }

    /// Waits until the number that `route` returns is reached, because clients are gone.
    pub(super) fn wait_for(&mut self, route: &str, is_reached: impl Fn(u64) -> bool) -> Result<()> {
        let begin = Instant::now();
        while !is_reached(self.line.ask(route, "")?) {
            ensure!(begin.elapsed() < LIMIT, "the gate has not noticed that its clients are gone");
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }
}

/// Sends a request on each of these connections and waits for all responses. `body` returns the body for a connection. Returns the number of errors.
pub(super) fn ask_all(
    clients: &mut Engine,
    conns: std::ops::Range<usize>,
    route: &str,
    body: impl Fn(usize) -> String,
) -> Result<usize> {
    /// Requests without a response at most, so that no socket buffer fills up.
    const AT_ONCE: usize = 256;
    let mut responses = Counted::default();
    for first in conns.clone().step_by(AT_ONCE) {
        let last = (first + AT_ONCE).min(conns.end);
        for conn in first..last {
            clients.send(conn, |out| out.put_request(0, route, body(conn).as_bytes()));
        }
        while responses.replies < last - conns.start {
            ensure!(clients.failed_count() == 0, "a connection was lost");
            clients.turn(&mut responses, Duration::from_millis(100))?;
        }
    }
    Ok(responses.errors)
}

/// Counts received packets.
#[derive(Debug, Default)]
pub(super) struct Counted {
    /// Number of responses.
    pub(super) replies: usize,
    /// Number of responses that are errors.
    errors: usize,
    /// Number of pushes.
    pub(super) pushes: usize,
    /// Number of pushes with an item of a channel.
    pub(super) items: usize,
}

impl Job for Counted {
    fn packet(&mut self, _conn: usize, packet: Inbound<'_>, _now: Instant, _out: &mut Outbox<'_>) {
        match packet {
            Inbound::Reply { body, .. } => {
                self.replies += 1;
                self.errors += usize::from(body.starts_with(br#"{"code":"#));
            }
            Inbound::Push(body) => {
                self.pushes += 1;
                if body.starts_with(br#"{"channel":"#) {
                    self.items += item::stamps(body).flatten().count();
                }
            }
            Inbound::Handshake(_) | Inbound::Heartbeat | Inbound::Received | Inbound::Steered => {}
        }
    }
}
