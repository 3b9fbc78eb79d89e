//! Calls: each client has one request at a time, whose response must be the same object.

use std::time::Instant;

use anyhow::Result;
use hdrhistogram::Histogram;

use super::clients::{Clients, put_call};
use super::payload::{Stamp, stamps};
use super::{GamePlan, TURN_TIME};
use crate::dialect::{Outbox, request_id};
use crate::engine::{Engine, Job};
use crate::inbound::Inbound;
use crate::kernel::Meters;
use crate::report::{self, Report};

/// Options of the load.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(super) struct CallsPlan {
    /// The kind of handler that serves the requests.
    #[arg(value_enum)]
    callee: Callee,
    /// Number of clients.
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// Number of rooms, if rooms serve the requests.
    #[arg(long, default_value_t = 8)]
    rooms: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Callee {
    /// A handler without state.
    Handler,
    /// The room of the client.
    Room,
    /// A web application that the server calls over HTTP.
    Application,
}

/// The last request of a client.
#[derive(Debug, Clone, Copy, Default)]
struct Call {
    number: u64,
    /// When the pending request was sent.
    sent_at: Option<Instant>,
}

/// Clients that call. They are the first connections of the engine.
#[derive(Debug)]
pub(super) struct Calls {
    route: String,
    calls: Vec<Call>,
    /// Whether each response immediately triggers the next request.
    is_repeating: bool,
    responses: u64,
    pub(super) wrong: u64,
    pub(super) times_ns: Histogram<u64>,
}

/// Runs the load and returns the report.
pub(super) fn run(engine: &mut Engine, meters: &Meters, game: &GamePlan, plan: CallsPlan) -> Result<Report> {
    let clients = match plan.callee {
        Callee::Handler => Clients::open(engine, game, "Plain", 1, plan.clients),
        Callee::Room => Clients::open(engine, game, "Table", plan.rooms, plan.clients),
        Callee::Application => Clients::open(engine, game, "Web", 1, plan.clients),
    }?;

    if plan.callee == Callee::Room {
        clients.join(engine)?;
    }

    let mut calls = Calls { is_repeating: true, ..Calls::new(clients)? };
    for conn in 0..clients.count {
        engine.send(conn, |out| calls.call(conn, Instant::now(), out));
    }

    engine.run_for(&mut calls, game.warm_up())?;
    calls.times_ns.reset();

    let (before, cpu, begin) = (calls.responses, meters.cpu()?, Instant::now());
    engine.run_for(&mut calls, game.duration())?;

    let mut report = Report::default();
    report.set_server_costs(calls.responses - before, begin.elapsed(), &meters.cpu_since(&cpu)?);
    report.set_times(&calls.times_ns);

    calls.is_repeating = false;
    let end = Instant::now();
    while calls.missing() > 0 && end.elapsed() < game.patience() {
        engine.turn(&mut calls, TURN_TIME)?;
    }
    Ok(Report { lost: Some(calls.missing()), wrong: Some(calls.wrong), ..report })
}

impl Calls {
    pub(super) fn new(clients: Clients) -> Result<Self> {
        Ok(Self {
            route: clients.route("echo"),
            calls: vec![Call::default(); clients.count],
            is_repeating: false,
            responses: 0,
            wrong: 0,
            times_ns: report::times()?,
        })
    }

    /// Sends a client's next request, unless its previous one is still pending.
    pub(super) fn call(&mut self, conn: usize, now: Instant, out: &mut Outbox<'_>) {
        let call = &mut self.calls[conn];
        if call.sent_at.is_none() {
            *call = Call { number: call.number + 1, sent_at: Some(now) };
            put_call(out, &self.route, Stamp::new(conn, call.number));
        }
    }

    /// Number of pending requests.
    pub(super) fn missing(&self) -> u64 {
        self.calls.iter().map(|call| u64::from(call.sent_at.is_some())).sum()
    }
}

impl Job for Calls {
    fn packet(&mut self, conn: usize, packet: Inbound<'_>, now: Instant, out: &mut Outbox<'_>) {
        let call = &mut self.calls[conn];
        let (Inbound::Reply { id, body }, Some(sent_at)) = (packet, call.sent_at) else {
            self.wrong += 1;
            return;
        };
        call.sent_at = None;
        // With the other protocols only the stamp identifies the request.
        let has_id = !out.dialect.transport.has_packets() || id == request_id(call.number);
        if has_id && stamps(body).eq([Some(Stamp::new(conn, call.number))]) {
            self.responses += 1;
            self.times_ns.saturating_record(u64::try_from((now - sent_at).as_nanos()).unwrap_or(u64::MAX));
        } else {
            self.wrong += 1;
        }
        if self.is_repeating {
            self.call(conn, now, out);
        }
    }
}
