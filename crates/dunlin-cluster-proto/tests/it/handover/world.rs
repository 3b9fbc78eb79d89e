//! Three gates, two backends, and clients that switch gates. Checks what clients and handlers observe.

mod pushes;
mod shell;

use std::collections::{BTreeMap, BTreeSet};

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::handover::event::{Event as Move, Origin};
use dunlin_cluster_proto::handover::{ClaimDecision, Epoch, Reclaim, Residence, Revocation, Search};
use dunlin_ids::NodeId;
use fastrand::Rng;

use self::pushes::{Outlet, PUSHERS};
use super::fault::Fault;
use super::gate::{Copies, Copy, State, Token};
use super::network::{Claim, ClaimResponse, Event, Frame, Network, Packet, Way};
use crate::Verdict;

const GATES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const BACKENDS: [NodeId; 2] = [NodeId(8), NodeId(9)];
const CLIENTS: usize = 2;
/// How long clients send messages and change their gates.
const BUSY_MS: u64 = 8_000;
/// How long everything may take to settle.
const REST_MS: u64 = 6_000;

/// The network faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// Frames are late, and some arrive twice.
    Delays,
    /// Links also break, losing their frames.
    LostLinks,
}

struct Client {
    received: Vec<Packet>,
    /// Number of messages, which are numbered from 1.
    sent: u32,
    connection: u32,
    /// The gate to which it is connected.
    gate: Option<NodeId>,
    token: Token,
    claim: Option<PendingClaim>,
    retry_at: u64,
    pushed: u32,
    /// Messages that handlers have received.
    started: Vec<u32>,
    /// Messages being handled.
    running: BTreeSet<u32>,
    /// The client was given a new session, because its gate continued this one while cut off from a newer
    /// copy.
    has_ended: bool,
    /// Two gates have served the session, and one has discarded its copy.
    was_split: bool,
    /// A gate stopped waiting for a confirmation, and had the session back by the time it arrived.
    was_late: bool,
    /// Nodes whose copies an old gate has ended.
    ended_copies: BTreeSet<NodeId>,
}

/// What happened to the sessions.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) moves: usize,
    pub(crate) ended: usize,
}

/// A connection whose gate is searching for the session.
#[derive(Clone, Copy)]
struct PendingClaim {
    gate: NodeId,
    id: u64,
    search: Search,
    until: u64,
}

pub(crate) struct World {
    rng: Rng,
    now: u64,
    trouble: Trouble,
    fault: Option<Fault>,
    network: Network,
    copies: Copies,
    clients: Vec<Client>,
    outlets: BTreeMap<(NodeId, usize), Outlet>,
    timers: Vec<(Time, NodeId, usize)>,
    last_claim: u64,
    last_token: u64,
    moves: usize,
}

impl World {
    pub(crate) fn new(seed: u64, trouble: Trouble, fault: Option<Fault>) -> Self {
        let mut copies = BTreeMap::new();
        let mut clients = Vec::new();
        let mut outlets = BTreeMap::<_, Outlet>::new();
        for session in 0..CLIENTS {
            let gate = GATES[session % GATES.len()];
            let state = State { connection: 1, tokens: [(gate, 0); 2], ..State::default() };
            copies.insert((gate, session), Copy::new(Residence::default(), state, PUSHERS.into()));
            for node in PUSHERS {
                outlets.entry((node, session)).or_default().leave_for(gate);
            }
            clients.push(Client {
                received: Vec::new(),
                sent: 0,
                connection: 1,
                gate: Some(gate),
                token: (gate, 0),
                claim: None,
                retry_at: 0,
                pushed: 0,
                started: Vec::new(),
                running: BTreeSet::new(),
                has_ended: false,
                was_split: false,
                was_late: false,
                ended_copies: BTreeSet::new(),
            });
        }
        let (rng, network) = (Rng::with_seed(seed), Network::default());
        Self {
            rng,
            now: 0,
            trouble,
            fault,
            network,
            copies,
            clients,
            outlets,
            timers: Vec::new(),
            last_claim: 0,
            last_token: 0,
            moves: 0,
        }
    }

    /// Runs until everything settles, and returns how often sessions moved and ended.
    pub(crate) fn run(mut self) -> Verdict<Counts> {
        self.advance(BUSY_MS, true)?;
        for client in &mut self.clients {
            client.retry_at = client.retry_at.min(self.now + 500);
        }
        self.advance(REST_MS, false)?;
        (0..CLIENTS).for_each(|session| self.push(session));
        self.advance(REST_MS, false)?;
        self.check_rest()?;
        let ended = self.clients.iter().filter(|client| client.has_ended).count();
        Ok(Counts { moves: self.moves, ended })
    }

    fn has(&self, fault: Fault) -> bool {
        self.fault == Some(fault)
    }

    fn advance(&mut self, ms: u64, is_busy: bool) -> Verdict {
        let end = self.now + ms;
        while self.now < end {
            self.now += self.rng.u64(1..30);
            while let Some(events) = self.network.next(self.now) {
                for event in events {
                    self.handle_event(event)?;
                }
            }
            for session in 0..CLIENTS {
                self.run_client(session, is_busy)?;
            }
            self.finish_calls()?;
            let now = self.time();
            for (_, gate, session) in self.timers.extract_if(.., |timer| timer.0 <= now).collect::<Vec<_>>() {
                self.handle(gate, session, Move::Timer);
            }
            if is_busy && self.trouble == Trouble::LostLinks && self.rng.u8(..) < 4 {
                let nodes = [GATES[0], GATES[1], GATES[2], BACKENDS[0]];
                let link = Way { from: nodes[self.rng.usize(..4)], to: nodes[self.rng.usize(..4)] };
                self.lose(link)?;
            }
        }
        Ok(())
    }

    fn lose(&mut self, link: Way) -> Verdict {
        let until = self.now + self.rng.u64(50..3_000);
        let events = if link.from == link.to { Vec::new() } else { self.network.lose(link, until) };
        events.into_iter().try_for_each(|event| self.handle_event(event))
    }

    fn send(&mut self, way: Way, frame: Frame) {
        self.network.send(way, frame, self.now, &mut self.rng);
    }

    fn revoke(&mut self, by: NodeId, session: usize, revoked: Option<Revocation>) {
        if let Some(Revocation { gate, epoch }) = revoked.filter(|_| !self.has(Fault::RevokeMissing)) {
            self.send(Way { from: by, to: gate }, Frame::Revoke { session, epoch });
        }
    }

    fn copy(&mut self, gate: NodeId, session: usize) -> &mut Copy {
        self.copies.get_mut(&(gate, session)).unwrap()
    }

    /// Steps a client and its network.
    fn run_client(&mut self, session: usize, is_busy: bool) -> Verdict {
        if self.clients[session].has_ended {
            return Ok(());
        }
        if is_busy && self.rng.u8(..) < 60 {
            self.push(session);
        }
        let client = &mut self.clients[session];
        if let Some(claim) = client.claim.filter(|claim| claim.until <= self.now) {
            // The gate responds with a transient error.
            (client.claim, client.retry_at) = (None, self.now.max(claim.until) + 50);
        }
        match client.gate {
            None if client.claim.is_none() && client.retry_at <= self.now => self.connect(session),
            Some(gate) => {
                let is_served = self.copies.get(&(gate, session)).is_some_and(Copy::is_here);
                if !is_served || (is_busy && self.rng.u8(..) < 8) {
                    let client = &mut self.clients[session];
                    (client.gate, client.retry_at) = (None, self.now + self.rng.u64(0..300));
                } else {
                    self.exchange(session, gate, is_busy)?;
                }
            }
            None => {}
        }
        Ok(())
    }

    /// A connected client gets its packets and sends messages.
    fn exchange(&mut self, session: usize, gate: NodeId, is_busy: bool) -> Verdict {
        let copy = self.copies.get_mut(&(gate, session)).unwrap();
        let client = &mut self.clients[session];
        client.received.extend(copy.state.packets.iter().skip(client.received.len()));
        let responses = client.received.iter().filter(|packet| matches!(packet, Packet::Response(_))).count();
        if is_busy && (client.sent as usize) < responses + 4 && self.rng.u8(..) < 40 {
            client.sent += 1;
            copy.state.waiting.push_back(client.sent);
            self.start_next(gate, session)?;
        }
        Ok(())
    }

    fn connect(&mut self, session: usize) {
        let gate = GATES[self.rng.usize(..GATES.len())];
        let client = &mut self.clients[session];
        client.connection += 1;
        let (issuer, _) = client.token;
        let first = match self.copies.get(&(gate, session)) {
            Some(copy) => match copy.residence.gate_for(copy.state.tokens.contains(&client.token)) {
                // The gate that has issued the token has taken the session in the meantime.
                None if issuer != gate && !copy.state.tokens.contains(&client.token) => issuer,
                None => return self.return_to(gate, session),
                Some(_) if copy.residence.is_frozen() || copy.residence.is_departing() => {
                    client.retry_at = self.now + 50;
                    return;
                }
                // Another gate that has issued the token is ahead of what this one knows.
                Some(other) if issuer == gate => other,
                Some(_) => issuer,
            },
            None => issuer,
        };
        self.last_claim += 1;
        let claim = PendingClaim {
            gate,
            id: self.last_claim,
            search: Search::new(gate, first),
            until: self.now + 1_000,
        };
        self.clients[session].claim = Some(claim);
        self.ask(session, claim);
    }

    fn ask(&mut self, session: usize, claim: PendingClaim) {
        let Client { connection, token, .. } = self.clients[session];
        let way = Way { from: claim.gate, to: claim.search.gate() };
        self.send(way, Frame::Claim(Claim { id: claim.id, session, connection, token }));
    }

    /// The client returns to a gate that has its session.
    fn return_to(&mut self, gate: NodeId, session: usize) {
        if !self.reclaim(gate, session) {
            self.clients[session].retry_at = self.now + 50;
            return;
        }
        self.last_token += 1;
        let copy = self.copies.get_mut(&(gate, session)).unwrap();
        let client = &mut self.clients[session];
        copy.state.connection = client.connection;
        copy.state.tokens = [client.token, (gate, self.last_token)];
        if self.rng.u8(..) < 40 {
            // The response is lost, so the client keeps its token.
            client.retry_at = self.now + self.rng.u64(0..300);
        } else {
            (client.gate, client.token) = (Some(gate), (gate, self.last_token));
        }
    }

    const fn time(&self) -> Time {
        Time::from_millis(self.now)
    }

    /// Takes back a session that another gate may have claimed. Returns `false` while that gate may still
    /// confirm.
    fn reclaim(&mut self, gate: NodeId, session: usize) -> bool {
        let (now, is_repeated) = (self.time(), self.has(Fault::CallsRepeated));
        let copy = self.copies.get_mut(&(gate, session)).unwrap();
        let has_waiting_calls = copy.residence.has_waiting_calls() || is_repeated;
        let Reclaim::Here { revoked } = copy.residence.reclaim(now) else { return false };
        if !has_waiting_calls {
            let waiting = std::mem::take(&mut copy.state.waiting);
            copy.state.packets.extend(waiting.into_iter().map(Packet::Response));
        }
        self.revoke(gate, session, revoked);
        if let Some(revoked) = revoked {
            self.handle(gate, session, Move::TakenBack(revoked.gate, !has_waiting_calls));
        }
        true
    }

    fn handle_event(&mut self, event: Event) -> Verdict {
        match event {
            Event::Frame { way, frame } => self.handle_frame(way, frame)?,
            Event::LinkLost(way) => {
                (0..CLIENTS).for_each(|session| self.handle_loss(way.to, session, way.from));
            }
            Event::LinkBack(way) => {
                (0..CLIENTS).for_each(|session| self.handle(way.to, session, Move::Linked(way.from)));
            }
        }
        Ok(())
    }

    fn handle_frame(&mut self, way: Way, frame: Frame) -> Verdict {
        let Way { from, to: gate } = way;
        match frame {
            Frame::Claim(claim) => {
                let response = self.respond_to_claim(way, &claim);
                self.send(way.back(), Frame::Claimed { id: claim.id, response });
            }
            Frame::Claimed { id, response } => self.handle_response(way, id, response)?,
            Frame::Installed { session, epoch } => self.handle(gate, session, Move::Installed(from, epoch)),
            Frame::Push { session, packet } => self.handle_push(way, session, packet),
            Frame::Late { session, packet } => self.handle_packet(gate, session, packet),
            Frame::Done { session, nodes } => self.handle(gate, session, Move::Done(from, nodes)),
            Frame::Confirmation { session, node, epoch } => {
                self.handle_confirmation(gate, session, node, epoch);
            }
            Frame::Unreached { session, node } => self.handle(gate, session, Move::Unreached(node)),
            Frame::Revoke { session, epoch } => self.handle(gate, session, Move::Revoked(from, epoch, None)),
            Frame::Rehome { session, epoch, announcement } => {
                self.handle_rehome(way, session, epoch, announcement);
            }
        }
        Ok(())
    }

    fn respond_to_claim(&mut self, way: Way, claim: &Claim) -> ClaimResponse {
        let (gate, Claim { session, connection, token, .. }) = (way.to, *claim);
        let Some(copy) = self.copies.get(&(gate, session)) else { return ClaimResponse::Busy };
        if copy.is_discarded {
            return ClaimResponse::Rejected;
        }
        if let Some(to) = copy.residence.gate_for(copy.state.tokens.contains(&token)) {
            return ClaimResponse::Moved(to);
        }
        if !copy.state.tokens.contains(&token) {
            return ClaimResponse::Rejected;
        }
        if connection <= copy.state.connection || !self.reclaim(gate, session) {
            return ClaimResponse::Busy;
        }
        let now = self.time();
        let copy = self.copies.get_mut(&(gate, session)).unwrap();
        let state = Box::new(copy.export());
        copy.state.connection = connection;
        match copy.residence.handle_claim(now, way.from) {
            ClaimDecision::Granted { epoch, .. } => ClaimResponse::Granted { epoch, state },
            ClaimDecision::Moved { .. } | ClaimDecision::Busy => ClaimResponse::Busy,
        }
    }

    fn handle_response(&mut self, way: Way, id: u64, response: ClaimResponse) -> Verdict {
        let Way { from, to: gate } = way;
        let is_asked = |claim: &PendingClaim| claim.id == id && claim.search.gate() == from;
        let asked = self.clients.iter().position(|client| client.claim.as_ref().is_some_and(is_asked));
        let Some(session) = asked else { return Ok(()) };
        let client = &mut self.clients[session];
        let Some(mut claim) = client.claim.take() else { return Ok(()) };
        match response {
            ClaimResponse::Busy => client.retry_at = self.now + 50,
            ClaimResponse::Rejected if self.trouble == Trouble::Delays => {
                return Err(format!("gate {from} refused client {session}"));
            }
            ClaimResponse::Rejected => client.has_ended = true,
            ClaimResponse::Moved(to) => {
                if claim.search.handle_moved(to) {
                    client.claim = Some(claim);
                    self.ask(session, claim);
                }
            }
            ClaimResponse::Granted { epoch, state } => {
                self.moves += 1;
                self.install(way, session, epoch, *state);
                if self.trouble == Trouble::LostLinks && self.now < BUSY_MS && self.rng.u8(..) < 16 {
                    // The rare moment in which both gates have the session.
                    self.lose(way)?;
                }
                self.return_to(gate, session);
            }
        }
        Ok(())
    }

    fn install(&mut self, way: Way, session: usize, epoch: Epoch, state: State) {
        let Way { from, to: gate } = way;
        let known = self.outlet(gate, session).known.take();
        let detour = known.map(|known| known.gate()).filter(|_| !self.has(Fault::DetourMissing));
        self.outlet(gate, session).detour = detour;
        let last_stay = self.copies.remove(&(gate, session)).map(|copy| copy.residence);
        let origin = Origin { copies: state.known_to.clone(), detour, has_lost_copy: false, last_stay };
        let mut copy = Copy::new(Residence::arriving(epoch, from, origin), state, [from].into());
        copy.is_held &= !self.has(Fault::CallsNotHeld);
        self.copies.insert((gate, session), copy);
        self.send(way.back(), Frame::Installed { session, epoch });
    }

    /// Handles a client-bound packet that a gate received or created.
    fn handle_packet(&mut self, gate: NodeId, session: usize, packet: Packet) {
        if let Some(known) = self.outlet(gate, session).known {
            return self.send(Way { from: gate, to: known.gate() }, Frame::Late { session, packet });
        }
        let copy = self.copy(gate, session);
        let is_expected = match packet {
            Packet::Push(..) | Packet::Gap => true,
            Packet::Response(message) => copy.state.elsewhere.remove(&message),
        };
        if is_expected {
            copy.state.packets.push(packet);
        }
    }

    fn start_next(&mut self, gate: NodeId, session: usize) -> Verdict {
        let copy = self.copies.get_mut(&(gate, session)).unwrap();
        if copy.running.is_some() || copy.is_held || copy.residence.is_frozen() {
            return Ok(());
        }
        let Some(message) = copy.state.waiting.pop_front() else { return Ok(()) };
        copy.running = Some((message, self.now + self.rng.u64(0..400)));
        let client = &mut self.clients[session];
        if client.started.contains(&message) {
            return Err(format!("message {message} of client {session} was handled twice"));
        }
        let is_next = client.started.last().copied().unwrap_or_default() + 1 == message;
        if self.trouble == Trouble::Delays && !(client.running.is_empty() && is_next) {
            let (started, running) = (&client.started, &client.running);
            return Err(format!("message {message} began after {started:?} while {running:?} ran"));
        }
        client.started.push(message);
        client.running.insert(message);
        Ok(())
    }

    fn finish_calls(&mut self) -> Verdict {
        let is_due = |copy: &Copy| copy.running.is_some_and(|(_, until)| until <= self.now);
        let due = self.copies.iter().filter(|(_, copy)| is_due(copy)).map(|(key, _)| *key);
        for (gate, session) in due.collect::<Vec<_>>() {
            let copy = self.copies.get_mut(&(gate, session)).unwrap();
            let Some((message, _)) = copy.running.take() else { continue };
            self.clients[session].running.remove(&message);
            if copy.is_here() {
                copy.state.packets.push(Packet::Response(message));
            } else {
                self.handle_packet(gate, session, Packet::Response(message));
                self.report_idle(gate, session);
            }
        }
        let all: Vec<_> = self.copies.keys().copied().collect();
        all.into_iter().try_for_each(|(gate, session)| self.start_next(gate, session))
    }

    fn check_rest(&self) -> Verdict {
        for (session, client) in self.clients.iter().enumerate().filter(|(_, client)| !client.has_ended) {
            let serving: Vec<NodeId> = GATES
                .into_iter()
                .filter(|gate| self.copies.get(&(*gate, session)).is_some_and(Copy::is_here))
                .collect();
            if serving.len() != 1 || client.gate != serving.first().copied() {
                return Err(format!(
                    "client {session} is at {:?}, and {serving:?} have its session",
                    client.gate
                ));
            }
            let knows_gate =
                |node: &NodeId| self.outlets[&(*node, session)].known.unwrap().gate() == serving[0];
            if self.trouble == Trouble::Delays && !BACKENDS.iter().all(knows_gate) {
                return Err(format!("a backend does not know the gate of session {session}"));
            }
            let mut received = client.received.clone();
            received.retain(|packet| *packet != Packet::Gap);
            received.sort_unstable();
            if let Some(pair) = received.windows(2).find(|pair| pair[0] == pair[1]) {
                return Err(format!("client {session} got {:?} twice", pair[0]));
            }
            let mut responses = (1..=client.sent).map(Packet::Response);
            if let Some(missing) = responses.find(|response| !client.received.contains(response)) {
                return Err(format!("client {session} did not get {missing:?}"));
            }
            self.check_pushes(session)?;
        }
        Ok(())
    }
}
