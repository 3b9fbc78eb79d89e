//! Echo: each connection sends a batch of requests, waits for all responses, and sends the next batch.
//!
//! Each response is checked: its id must belong to an open request of the batch, and its body must be that of the request.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hdrhistogram::Histogram;

use crate::dialect::{Outbox, echo_body, request_id};
use crate::engine::{Engine, Job};
use crate::inbound::Inbound;
use crate::kernel::Meters;
use crate::report::{self, Report};

/// Name of the route that echoes, on every server that has routes.
pub const ROUTE: &str = "Bench.Echo";
/// Route by which a connection enters the room, and the key of the room.
const JOIN: (&str, &[u8]) = ("BenchRoom.Join", b"\"bench\"");
/// Time without a response after which the remaining requests count as lost.
const SILENCE: Duration = Duration::from_secs(2);

/// Handler of the requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum Handler {
    /// A handler with concurrent calls.
    #[default]
    Route,
    /// A serial service: one call after another.
    Serial,
    /// A room, which all connections enter first.
    Room,
    /// A web application that the server calls over HTTP.
    Http,
    /// A login of another user on each request.
    Login,
}

impl Handler {
    const fn route(self) -> &'static str {
        match self {
            Self::Route => ROUTE,
            Self::Serial => "BenchSerial.Echo",
            Self::Room => "BenchRoom.Echo",
            Self::Http => "BenchHttp.echo",
            Self::Login => "BenchLogin.Change",
        }
    }
}

/// Options of the load.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct EchoPlan {
    /// Number of connections.
    #[arg(long, default_value_t = 64)]
    pub connections: usize,
    /// Requests of a batch, at most 64.
    #[arg(long, default_value_t = 1)]
    pub depth: u32,
    /// Handler of the requests.
    #[arg(long, value_enum, default_value_t)]
    pub handler: Handler,
    /// Duration of the measurement.
    #[arg(long, default_value_t = 2000)]
    pub duration_ms: u64,
    /// Duration of the load before the measurement.
    #[arg(long, default_value_t = 500)]
    pub warm_up_ms: u64,
}

#[derive(Debug, Clone)]
struct Batch {
    first_sequence: u64,
    open_mask: u64,
    sent_at: Instant,
}

/// The state of an echo run.
#[derive(Debug)]
struct Echo {
    depth: u32,
    route: &'static str,
    batches: Vec<Batch>,
    is_sending: bool,
    replies: u64,
    wrong: u64,
    times_ns: Histogram<u64>,
}

/// Runs the load and returns the report.
///
/// # Errors
///
/// When a connection cannot be opened, or processor time cannot be read.
pub fn run(engine: &mut Engine, meters: &Meters, plan: EchoPlan) -> Result<Report> {
    let EchoPlan { connections, depth, handler, duration_ms, warm_up_ms } = plan;
    anyhow::ensure!((1..=64).contains(&depth), "the depth is 1 to 64");

    engine.open(connections)?;
    if handler == Handler::Room {
        enter(engine, connections)?;
    }

    let start = Batch { first_sequence: 0, open_mask: 0, sent_at: Instant::now() };
    let mut echo = Echo {
        depth,
        route: handler.route(),
        batches: vec![start; connections],
        is_sending: true,
        replies: 0,
        wrong: 0,
        times_ns: report::times()?,
    };

    for conn in 0..connections {
        engine.send(conn, |out| echo.send_batch(conn, Instant::now(), out));
    }
    engine.run_for(&mut echo, Duration::from_millis(warm_up_ms))?;
    echo.times_ns.reset();

    let (replies_before, cpu_before, begin) = (echo.replies, meters.cpu()?, Instant::now());
    engine.run_for(&mut echo, Duration::from_millis(duration_ms))?;
    let (cpu_ns, elapsed) = (meters.cpu_since(&cpu_before)?, begin.elapsed());

    let mut report =
        Report { connections: Some(engine.open_count()), failed: engine.failed_count(), ..Report::default() };
    report.set_server_costs(echo.replies - replies_before, elapsed, &cpu_ns);
    report.set_times(&echo.times_ns);

    echo.is_sending = false;
    report.lost = Some(drain(engine, &mut echo)?);
    report.wrong = Some(echo.wrong);
    Ok(report)
}

/// Number of missing responses.
struct Entering(usize);

impl Job for Entering {
    fn packet(&mut self, _: usize, packet: Inbound<'_>, _: Instant, _: &mut Outbox<'_>) {
        if matches!(packet, Inbound::Reply { .. }) {
            self.0 = self.0.saturating_sub(1);
        }
    }
}

/// Makes all connections enter the room.
fn enter(engine: &mut Engine, connections: usize) -> Result<()> {
    let (mut entering, begin) = (Entering(connections), Instant::now());
    for conn in 0..connections {
        engine.send(conn, |out| out.put_request(0, JOIN.0, JOIN.1));
    }
    while entering.0 > 0 {
        engine.turn(&mut entering, Duration::from_millis(50))?;
        ensure!(
            begin.elapsed() < Duration::from_secs(5),
            "{} connections did not enter the room",
            entering.0
        );
    }
    Ok(())
}

/// Waits for the missing responses, and counts those that do not arrive.
fn drain(engine: &mut Engine, echo: &mut Echo) -> Result<u64> {
    let mut last_progress = (echo.replies, Instant::now());
    while echo.missing() > 0 && last_progress.1.elapsed() < SILENCE {
        engine.turn(echo, Duration::from_millis(50))?;
        if echo.replies != last_progress.0 {
            last_progress = (echo.replies, Instant::now());
        }
    }
    Ok(echo.missing())
}

impl Echo {
    fn missing(&self) -> u64 {
        self.batches.iter().map(|batch| u64::from(batch.open_mask.count_ones())).sum()
    }

    fn send_batch(&mut self, conn: usize, now: Instant, out: &mut Outbox<'_>) {
        let Some(batch) = self.batches.get_mut(conn) else { return };
        batch.first_sequence += u64::from(self.depth);
        batch.open_mask = u64::MAX >> (64 - self.depth);
        batch.sent_at = now;
        for offset in 0..u64::from(self.depth) {
            let sequence = batch.first_sequence + offset;
            out.put_request(sequence, self.route, &echo_body(conn, sequence));
        }
    }
}

impl Job for Echo {
    fn packet(&mut self, conn: usize, packet: Inbound<'_>, now: Instant, out: &mut Outbox<'_>) {
        let Some(batch) = self.batches.get_mut(conn) else { return };
        let Inbound::Reply { id, body } = packet else {
            self.wrong += 1;
            return;
        };

        // Ids wrap around, so the index in the batch is the distance modulo their number.
        let offset =
            (0..u64::from(self.depth)).find(|offset| request_id(batch.first_sequence + offset) == id);
        let Some(offset) = offset.filter(|offset| batch.open_mask & (1 << offset) != 0) else {
            self.wrong += 1;
            return;
        };

        batch.open_mask &= !(1 << offset);
        if body != echo_body(conn, batch.first_sequence + offset) {
            self.wrong += 1;
        }

        self.replies += 1;
        let waited = now.saturating_duration_since(batch.sent_at);
        self.times_ns.saturating_record(u64::try_from(waited.as_nanos()).unwrap_or(u64::MAX));

        if batch.open_mask == 0 && self.is_sending {
            self.send_batch(conn, now, out);
        }
    }
}
