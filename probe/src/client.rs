//! A client: it sends a few requests at a time, checks everything that it receives, and connects to the next gate when its own is lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Error, Result, bail};
use dunlin::Event as _;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, sleep_until};

use crate::checker::{Checker, Violation};
use crate::clients::Clients;
use crate::connection::{Connection, Received};
use crate::messages::{Handled, NEXT, Request, Response, Tick};
use crate::session::Session;

/// Requests that are sent together, and requests without a response at most.
const BATCH: usize = 2;
const OPEN_MAX: usize = 6;

/// Time after an error response, or until the next attempt to connect.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Time after which a request counts as lost: the 10 s of a gate's timeout, a pause of the gate for 5 s, and a margin.
const LOST_TIME: Duration = Duration::from_secs(20);

/// The processes that sent the last response.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Route {
    gate: String,
    connection: u64,
    backend: String,
    incarnation: u64,
}

pub(crate) struct Client {
    all: Arc<Clients>,
    index: usize,
    /// Number of the gate that it uses or tries next.
    gate: usize,
    connections: u64,
    route: Option<Route>,
    /// Number of marks that were compared with the route.
    marks_seen: usize,
    /// Marks of nodes on this client's route, with the route at that time. They stay until a response arrives by another one.
    marks_open: Vec<(usize, Route)>,
}

/// The current connection.
struct Conversation {
    connection: Connection,
    checker: Checker,
    gate: String,
    /// Times of the requests without a response.
    sent: BTreeMap<u64, Instant>,
    next_batch: Instant,
    is_kicked: bool,
    /// When the client leaves a gate that is stopping.
    leave_at: Option<Instant>,
}

impl Client {
    pub(crate) const fn new(all: Arc<Clients>, index: usize) -> Self {
        Self { all, index, gate: index, connections: 0, route: None, marks_seen: 0, marks_open: Vec::new() }
    }

    /// Sends requests until the end of the run, and waits for the last responses.
    pub(crate) async fn run(mut self) {
        while !self.all.is_over() {
            let (name, addr) = self.all.gate(self.gate).clone();
            match Connection::open(addr, self.all.resumes.then(Session::new)).await {
                Ok(connection) => self.converse(connection, name).await,
                Err(_) => {
                    self.all.report.counts().connections_refused += 1;
                    sleep(RETRY_PAUSE).await;
                }
            }
            self.gate += 1;
        }
    }

    async fn converse(&mut self, connection: Connection, gate: String) {
        self.connections += 1;
        self.all.report.counts().connections += 1;
        let checker = Checker::new(format!("client {}, connection {}", self.index, self.connections));
        // The clients do not begin at the same time.
        let next_batch = Instant::now() + self.all.pause.mul_f64(fastrand::f64());
        let sent = BTreeMap::new();
        let mut conversation =
            Conversation { connection, checker, gate, sent, next_batch, is_kicked: false, leave_at: None };
        let mut result = self.exchange(&mut conversation).await;
        while result.is_err() && self.resume(&mut conversation).await {
            result = self.exchange(&mut conversation).await;
        }
        // The gate may have closed the connection.
        conversation.connection.end().await.ok();
        let Conversation { checker, gate, is_kicked, .. } = conversation;
        for number in checker.out_of_order() {
            let description = || format!("{} at {gate}: request {number}", checker.client());
            self.all.report.violation(Violation::Order, description);
        }
        let mut counts = self.all.report.counts();
        counts.restarted += checker.restarted() as u64;
        counts.overtaken += checker.overtaken();
        if let Err(error) = result {
            let reason = if is_kicked { "by a stop" } else { "by a loss" };
            *counts.cut.entry(reason).or_default() += checker.open() as u64;
            if error.downcast_ref::<dunlin_wire::PacketError>().is_some() {
                counts.malformed += 1;
            }
        }
    }

    /// Continues the session on another gate. Returns `false` if it has ended.
    async fn resume(&mut self, conversation: &mut Conversation) -> bool {
        let until = Instant::now() + LOST_TIME;
        while conversation.connection.has_session() && Instant::now() < until {
            self.gate += 1;
            let (name, addr) = self.all.gate(self.gate).clone();
            match conversation.connection.reopen(addr).await {
                Ok(None) => {
                    self.all.report.counts().resumed += 1;
                    self.connections += 1;
                    conversation.gate = name;
                    (conversation.is_kicked, conversation.leave_at) = (false, None);
                    return true;
                }
                Ok(Some(reason)) => {
                    *self.all.report.counts().sessions_lost.entry(reason.as_str()).or_default() += 1;
                    return false;
                }
                Err(_) => {
                    self.all.report.counts().connections_refused += 1;
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
        false
    }

    async fn exchange(&mut self, conversation: &mut Conversation) -> Result<()> {
        let all = self.all.clone();
        loop {
            let oldest = conversation.sent.first_key_value().map(|(_, sent)| *sent + LOST_TIME);
            let may_send = !all.is_over() && conversation.checker.open() + BATCH <= OPEN_MAX;
            tokio::select! {
                received = conversation.connection.next() => {
                    // All of them, because they count as received: the next gate does not send them again.
                    let mut result = Ok(());
                    for received in received? {
                        result = result.and(self.handle(conversation, received).await);
                    }
                    result?;
                    conversation.connection.acknowledge().await?;
                }
                () = sleep_until(conversation.next_batch), if may_send => self.send(conversation).await?,
                () = sleep_until(oldest.unwrap_or(conversation.next_batch)), if oldest.is_some() => {
                    let mut counts = all.report.counts();
                    counts.lost += conversation.checker.open() as u64;
                    let Conversation { checker, gate, .. } = conversation;
                    counts.describe(|| format!("no response: {} at {gate}", checker.client()));
                    return Ok(());
                }
                () = sleep_until(conversation.leave_at.unwrap_or(conversation.next_batch)),
                    if conversation.leave_at.is_some() => bail!("the gate stops"),
                () = all.over(), if !all.is_over() => {}
            }
            if all.is_over() && conversation.checker.open() == 0 {
                return Ok(());
            }
        }
    }

    async fn send(&self, conversation: &mut Conversation) -> Result<()> {
        conversation.next_batch = Instant::now() + self.all.pause.mul_f64(0.5 + fastrand::f64());
        for _ in 0..BATCH {
            let number = conversation.checker.next_request();
            conversation.sent.insert(number, Instant::now());
            self.all.report.counts().asked += 1;
            let client = conversation.checker.client().to_owned();
            let request = serde_json::to_vec(&Request { client, number })?;
            conversation.connection.request(number, NEXT, &request).await?;
        }
        Ok(())
    }

    async fn handle(&mut self, conversation: &mut Conversation, received: Received) -> Result<()> {
        let result = match &received {
            Received::Response { number, body } => {
                conversation.sent.remove(number);
                self.handle_response(conversation, *number, &self.parse(body)?)
            }
            Received::Error { number, body } => {
                conversation.sent.remove(number);
                conversation.next_batch = Instant::now() + RETRY_PAUSE;
                let code = self.parse::<ErrorBody>(body)?.code;
                *self.all.report.counts().refused.entry(code).or_default() += 1;
                conversation.checker.handle_error(*number)
            }
            // The notice excuses nothing: the checker has its own rules for the pushes that a fault may lose.
            Received::Push { route, .. } if route == dunlin::SessionGap::ROUTE => Ok(()),
            Received::Push { route, body } => {
                self.all.report.counts().pushes += 1;
                if route != Tick::ROUTE {
                    conversation.checker.handle_push(&self.parse::<Handled>(body)?)
                } else if self.all.resumes {
                    conversation.checker.handle_tick(self.parse(body)?)
                } else {
                    // A backend loses pushes while its link to the gate is lost.
                    Ok(())
                }
            }
            Received::Kick { within } => {
                conversation.is_kicked = true;
                conversation.leave_at = within.map(|within| Instant::now() + within.mul_f64(fastrand::f64()));
                Ok(())
            }
            Received::Heartbeat => return conversation.connection.heartbeat().await,
        };
        if let Err(violation) = result {
            let Conversation { checker, gate, .. } = conversation;
            let description = || format!("{} at {gate}: {}", checker.client(), received.describe());
            self.all.report.violation(violation, description);
        }
        Ok(())
    }

    fn handle_response(
        &mut self,
        conversation: &mut Conversation,
        number: u64,
        response: &Response,
    ) -> Result<(), Violation> {
        self.all.report.counts().answered += 1;
        if self.route.is_none() {
            self.all.add_served();
        }
        self.set_route(Route {
            gate: conversation.gate.clone(),
            connection: self.connections,
            backend: response.node.clone(),
            incarnation: response.state.incarnation,
        });
        conversation.checker.handle_response(number, response)?;
        if self.all.resumes { conversation.checker.check_ticks(response) } else { Ok(()) }
    }

    /// Records the route of a response, and which nodes with faults the client has left by it.
    fn set_route(&mut self, route: Route) {
        if let Some(before) = &self.route {
            let marks = self.all.report.marks();
            for (index, mark) in marks.iter().enumerate().skip(self.marks_seen) {
                if before.gate == mark.node || before.backend == mark.node {
                    self.marks_open.push((index, before.clone()));
                }
            }
            self.marks_seen = marks.len();
            let nodes: Vec<String> = marks.iter().map(|mark| mark.node.clone()).collect();
            drop(marks);
            self.marks_open.retain(|(index, before)| {
                let is_gate = nodes.get(*index) == Some(&before.gate);
                let has_moved = if is_gate {
                    before.connection != route.connection
                } else {
                    before.incarnation != route.incarnation
                };
                if has_moved {
                    self.all.report.moved(*index);
                }
                !has_moved
            });
        }
        self.route = Some(route);
    }

    fn parse<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T> {
        serde_json::from_slice(body).map_err(|error| {
            let mut counts = self.all.report.counts();
            counts.malformed += 1;
            counts.describe(|| format!("malformed body: {}", String::from_utf8_lossy(body)));
            Error::new(error)
        })
    }
}

/// Body of an error response.
#[derive(Debug, Deserialize)]
struct ErrorBody {
    code: u32,
}
