//! Clients and a network that cuts, delays and splits, in one loop from one seed. The results of clients and
//! handlers are checked after each step.
//!
//! The clients are the real [`ClientProtocol`]. A cut drops bytes in transit. The gate may still receive some
//! of them later, and may notice the cut late or never.

use std::collections::{BTreeMap, VecDeque};

use dunlin_wire::resume::{ResumeReason, Returned};
use dunlin_wire::{ClientConfig, ClientEvent, ClientProtocol, ClientState, Millis};
use fastrand::Rng;

use super::fault::Fault;

/// How long the network and the programs work before everything comes to rest.
const BUSY_STEPS: usize = 400;
/// How long everything may take to come to rest.
const REST_STEPS: usize = 200;

/// A violated guarantee, as text.
type Verdict<T> = Result<T, String>;

/// A gate as the simulation uses it. Its handler `Sim.echo` notes the payload and returns it, perhaps later.
pub(in crate::edge) trait SimGate {
    /// A client opens a connection, which gets the next number from 0.
    fn connect(&mut self);
    /// Bytes of a client arrive. They may belong to a connection that is over.
    fn receive(&mut self, line: usize, bytes: &[u8]);
    /// The gate learns that a connection is lost.
    fn lose(&mut self, line: usize);
    /// Takes the output of a connection, and returns whether the gate has closed it.
    fn take_output(&mut self, line: usize) -> (Vec<u8>, bool);
    /// Sessions opened so far; they are numbered from 0.
    fn session_count(&self) -> usize;
    /// Pushes to a session. `false` when it is over.
    fn push(&mut self, session: usize, payload: Vec<u8>) -> bool;
    /// Time passes, and timers run.
    fn advance(&mut self, by_ms: u64);
    /// The payloads that handlers have got so far.
    fn handled(&self) -> Vec<u32>;
    /// How long a session outlives its connection.
    fn grace_ms(&self) -> u64;
    /// Whether the replay buffer may be too small.
    fn is_tight(&self) -> bool;
    /// Checks the gate's own bounds.
    fn check(&self) -> Verdict<()>;
}

/// One client and its connection.
struct Client {
    protocol: ClientProtocol,
    line: Option<usize>,
    to_gate: VecDeque<(u64, Vec<u8>)>,
    to_client: VecDeque<(u64, Vec<u8>)>,
    /// The gate has the acknowledgement of the handshake, so that an absence that begins now is a new one.
    is_settled: bool,
    /// It was so at least once in this session. A gate forgets a session whose first handshake was never acknowledged.
    has_opened: bool,
    away_since: u64,
    retry_at: u64,
    /// The number of each pending request.
    waiting: BTreeMap<u64, u32>,
    /// All numbers that the current session was sent.
    sent: Vec<u32>,
    /// Requests that have timed out. The client does not send them again at a return.
    given_up: Vec<u32>,
    /// The pushes of the current session, and how many of them are lost.
    got: Vec<(u32, u32)>,
    lost: u64,
}

/// Remains of a connection that was cut: bytes that arrive late, and the event of its end.
struct Ghost {
    line: usize,
    late: VecDeque<(u64, Vec<u8>)>,
    lost_at: u64,
}

/// Clients, network and gate.
pub(in crate::edge) struct World<G> {
    rng: Rng,
    gate: G,
    fault: Option<Fault>,
    now: u64,
    lines: usize,
    clients: Vec<Client>,
    ghosts: Vec<Ghost>,
    /// Pushes to each session.
    pushed: Vec<u32>,
    next_number: u32,
    returns: usize,
}

impl<G: SimGate> World<G> {
    pub(in crate::edge) fn new(seed: u64, gate: G, fault: Option<Fault>) -> Self {
        let clients = (0..3).map(|client| Client {
            protocol: ClientProtocol::resumable(config(), client, Millis::ZERO).expect("the handshake fits"),
            line: None,
            to_gate: VecDeque::new(),
            to_client: VecDeque::new(),
            is_settled: false,
            has_opened: false,
            away_since: 0,
            retry_at: 0,
            waiting: BTreeMap::new(),
            sent: Vec::new(),
            given_up: Vec::new(),
            got: Vec::new(),
            lost: 0,
        });
        let clients = clients.collect();
        let rng = Rng::with_seed(seed);
        Self {
            rng,
            gate,
            fault,
            now: 0,
            lines: 0,
            clients,
            ghosts: Vec::new(),
            pushed: Vec::new(),
            next_number: 0,
            returns: 0,
        }
    }

    /// Runs until everything is idle, and returns how often a session was resumed.
    pub(in crate::edge) fn run(mut self) -> Verdict<usize> {
        for _ in 0..BUSY_STEPS {
            self.step()?;
            for client in 0..self.clients.len() {
                self.act(client)?;
            }
            for session in 0..self.gate.session_count() {
                if self.rng.u8(..) < 60 {
                    self.push(session);
                }
            }
        }
        for client in &mut self.clients {
            client.retry_at = client.retry_at.min(self.now + 1_000);
        }
        for _ in 0..REST_STEPS {
            self.step()?;
        }
        // One more push to each session, so that each client knows which one it has.
        (0..self.gate.session_count()).for_each(|session| self.push(session));
        for _ in 0..REST_STEPS {
            self.step()?;
        }
        self.check_end()?;
        Ok(self.returns)
    }

    fn step(&mut self) -> Verdict<()> {
        let by_ms = self.rng.u64(1..200);
        self.now += by_ms;
        self.gate.advance(by_ms);
        self.run_ghosts();
        for client in 0..self.clients.len() {
            self.connect(client)?;
            self.carry(client)?;
        }
        self.gate.check()
    }

    /// What arrives late from connections that are over.
    fn run_ghosts(&mut self) {
        let Self { ghosts, gate, now, .. } = self;
        ghosts.retain_mut(|ghost| {
            while let Some((_, bytes)) = ghost.late.pop_front_if_due(*now) {
                gate.receive(ghost.line, &bytes);
            }
            let is_over = ghost.lost_at <= *now;
            if is_over {
                gate.lose(ghost.line);
            }
            !is_over
        });
    }

    fn connect(&mut self, client: usize) -> Verdict<()> {
        let client = &mut self.clients[client];
        if client.line.is_some() || client.retry_at > self.now {
            return Ok(());
        }
        if client.protocol.state() == ClientState::Closed {
            client.protocol.reconnect(Millis(self.now)).map_err(|error| error.to_string())?;
        }
        self.gate.connect();
        client.line = Some(self.lines);
        self.lines += 1;
        Ok(())
    }

    /// Moves bytes between a client and the gate, and hands the client's events to its program.
    fn carry(&mut self, at: usize) -> Verdict<()> {
        self.handle_events(at)?;
        let now = Millis(self.now);
        let client = &mut self.clients[at];
        client.protocol.handle_timeout(now);
        let Some(line) = client.line else { return Ok(()) };
        let mut packets = Vec::new();
        while client.protocol.poll_transmit(&mut packets) {}
        send(&mut client.to_gate, &packets, self.now, &mut self.rng);
        while let Some((_, bytes)) = client.to_gate.pop_front_if_due(self.now) {
            self.gate.receive(line, &bytes);
        }
        client.is_settled |= client.protocol.state() == ClientState::Working && client.to_gate.is_empty();
        client.has_opened |= client.is_settled;
        let (output, is_closed) = self.gate.take_output(line);
        send(&mut client.to_client, &output, self.now, &mut self.rng);
        while let Some((_, bytes)) = client.to_client.pop_front_if_due(self.now) {
            client.protocol.handle_bytes(now, &bytes).map_err(|error| format!("client {at}: {error:?}"))?;
        }
        if is_closed {
            return Err(format!("the gate closed connection {line}, which works"));
        }
        Ok(())
    }

    fn handle_events(&mut self, at: usize) -> Verdict<()> {
        while let Some(event) = self.clients[at].protocol.poll_event() {
            self.handle_event(at, event).map_err(|wrong| format!("client {at}: {wrong}"))?;
        }
        Ok(())
    }

    fn handle_event(&mut self, at: usize, event: ClientEvent) -> Verdict<()> {
        let client = &mut self.clients[at];
        match event {
            ClientEvent::Connected { .. } => {}
            ClientEvent::Resumed { returned: Returned { lost, .. }, .. } => {
                self.returns += 1;
                client.lost += lost;
                if lost > 0 && !self.gate.is_tight() {
                    return Err(format!("{lost} pushes are lost"));
                }
            }
            ClientEvent::SessionLost { reason, outstanding } => {
                return self.take_loss(at, reason, &outstanding);
            }
            ClientEvent::Response { id, result } => {
                let number = client.waiting.remove(&id).ok_or("an answer without a request")?;
                if result.as_deref() != Ok(&number.to_be_bytes()) {
                    return Err(format!("request {number} was answered with {result:?}"));
                }
            }
            ClientEvent::TimedOut { id } => {
                client.given_up.push(client.waiting.remove(&id).ok_or("a time-out without a request")?);
            }
            ClientEvent::Push { payload, .. } => {
                let [session, number] =
                    [0, 4].map(|at| u32::from_be_bytes(payload[at..at + 4].try_into().unwrap()));
                if client.got.last().is_some_and(|last| *last >= (session, number) || last.0 != session) {
                    return Err(format!(
                        "push {number} of session {session} came after {:?}",
                        client.got.last()
                    ));
                }
                client.got.push((session, number));
            }
            other => return Err(format!("unexpected {other:?}")),
        }
        Ok(())
    }

    fn take_loss(&mut self, at: usize, reason: Option<ResumeReason>, outstanding: &[u64]) -> Verdict<()> {
        let client = &mut self.clients[at];
        let away_ms = self.now - client.away_since;
        let had_opened = std::mem::take(&mut client.has_opened);
        match reason {
            Some(ResumeReason::Expired) if away_ms >= self.gate.grace_ms() => {}
            Some(ResumeReason::Overflow) if self.gate.is_tight() => {}
            Some(ResumeReason::Unknown) if !had_opened => {}
            reason => return Err(format!("the session is lost after {away_ms} ms: {reason:?}")),
        }
        if !client.waiting.keys().eq(outstanding) {
            return Err(format!("unanswered: {outstanding:?}, not {:?}", client.waiting));
        }
        let waiting = std::mem::take(&mut client.waiting);
        (client.sent, client.got, client.lost) = (Vec::new(), Vec::new(), 0);
        if self.fault == Some(Fault::RepeatedInNewSession) {
            let now = Millis(self.now);
            for number in waiting.into_values() {
                let id = client.protocol.request(now, "Sim.echo", &number.to_be_bytes(), 100_000);
                client.waiting.insert(id.map_err(|error| error.to_string())?, number);
            }
        }
        Ok(())
    }

    /// A client's program does something, or its network does.
    fn act(&mut self, at: usize) -> Verdict<()> {
        if self.clients[at].line.is_some() && self.rng.u8(..) < 12 {
            self.cut(at);
            return Ok(());
        }
        self.handle_events(at)?;
        let client = &mut self.clients[at];
        if client.protocol.state() != ClientState::Working || self.rng.u8(..) > 100 {
            return Ok(());
        }
        let number = self.next_number;
        self.next_number += 1;
        let payload = number.to_be_bytes();
        if self.rng.bool() {
            let timeout_ms = self.rng.u64(1_000..200_000);
            let id = client.protocol.request(Millis(self.now), "Sim.echo", &payload, timeout_ms);
            client.waiting.insert(id.expect("few requests wait"), number);
        } else {
            client.protocol.notify("Sim.echo", &payload).expect("few bytes wait");
        }
        client.sent.push(number);
        Ok(())
    }

    fn cut(&mut self, at: usize) {
        let client = &mut self.clients[at];
        let Some(line) = client.line.take() else { return };
        if std::mem::take(&mut client.is_settled) {
            client.away_since = self.now;
        }
        client.protocol.disconnect();
        if self.fault == Some(Fault::AckedBeforeHandled) {
            while client.protocol.poll_event().is_some() {}
        }
        client.to_client.clear();
        let mut late = std::mem::take(&mut client.to_gate);
        late.truncate(self.rng.usize(0..=late.len()));
        late.iter_mut().for_each(|(due, _)| *due += self.rng.u64(0..3_000));
        // Late bytes keep their order, as the connection did.
        let mut last = 0;
        late.iter_mut().for_each(|(due, _)| {
            last = last.max(*due);
            *due = last;
        });
        let away_ms_max = if self.rng.u8(..) < 40 { self.gate.grace_ms() * 2 } else { 2_000 };
        client.retry_at = self.now + self.rng.u64(0..away_ms_max);
        let is_noticed = self.rng.u8(..) < 200;
        let lost_at = if is_noticed { last.max(self.now) + self.rng.u64(0..5_000) } else { u64::MAX };
        self.ghosts.push(Ghost { line, late, lost_at });
    }

    fn push(&mut self, session: usize) {
        self.pushed.resize(self.pushed.len().max(session + 1), 0);
        let number = self.pushed[session];
        let numbers = [u32::try_from(session).unwrap(), number];
        if self.gate.push(session, numbers.into_iter().flat_map(u32::to_be_bytes).collect()) {
            self.pushed[session] += 1;
        }
    }

    /// At rest, everything has arrived where it was sent, once.
    fn check_end(&self) -> Verdict<()> {
        let mut handled = self.gate.handled();
        for (at, client) in self.clients.iter().enumerate() {
            let own: Vec<u32> =
                handled.iter().copied().filter(|number| client.sent.contains(number)).collect();
            let is_due = |number: &&u32| own.contains(number) || !client.given_up.contains(number);
            if !own.iter().eq(client.sent.iter().filter(is_due)) {
                return Err(format!("client {at} sent {:?}, and handlers got {own:?}", client.sent));
            }
            if !client.waiting.is_empty() {
                return Err(format!("client {at} has no answer to {:?}", client.waiting));
            }
            let (session, _) = client.got.last().ok_or("a client without a push")?;
            let pushed = u64::from(self.pushed[*session as usize]);
            if client.got.len() as u64 + client.lost != pushed {
                let got = client.got.len();
                return Err(format!(
                    "client {at} got {got} pushes of {pushed}, and {} are lost",
                    client.lost
                ));
            }
        }
        handled.sort_unstable();
        match handled.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(pair) => Err(format!("message {} was handled twice", pair[0])),
            None => Ok(()),
        }
    }
}

fn config() -> ClientConfig {
    ClientConfig { handshake_timeout_ms: u64::MAX, ..ClientConfig::default() }
}

/// Puts bytes on their way, in pieces that arrive in order.
fn send(pipe: &mut VecDeque<(u64, Vec<u8>)>, bytes: &[u8], now: u64, rng: &mut Rng) {
    let mut rest = bytes;
    while !rest.is_empty() {
        let (piece, after) = rest.split_at(rng.usize(1..=rest.len()));
        let earliest = pipe.back().map_or(now, |(due, _)| *due);
        pipe.push_back((earliest + rng.u64(0..80), piece.to_vec()));
        rest = after;
    }
}

trait Due {
    /// The first piece, if it has arrived.
    fn pop_front_if_due(&mut self, now: u64) -> Option<(u64, Vec<u8>)>;
}

impl Due for VecDeque<(u64, Vec<u8>)> {
    fn pop_front_if_due(&mut self, now: u64) -> Option<(u64, Vec<u8>)> {
        if self.front()?.0 > now { None } else { self.pop_front() }
    }
}
