//! A small gate around the real state machines: [`Resumable`], [`ServerProtocol`] and the decoders. Faults
//! are built in here, so the real code has none of them.

use std::collections::VecDeque;

use bytes::Bytes;
use dunlin_wire::resume::{ResumeReason, ResumeRequest, ResumeResponse, Returned, encode_ack};
use dunlin_wire::{
    HandshakeRequest, HandshakeResponse, MessageHead, Millis, PacketDecoder, PacketKind, ServerEvent,
    ServerProtocol, ServerSys,
};
use fastrand::Rng;

use super::super::{Denied, Loss, Resumable, Secret, Token, Tombstones, session_ended};
use super::fault::Fault;
use super::world::SimGate;
use crate::edge::SlotKey;
use crate::session::SessionId;

const BODY_LEN_MAX: usize = 1 << 16;

/// Short, so that some clients stay away for longer.
const GRACE_MS: u64 = 10_000;

/// A minimal gate with an optional planted fault.
pub(super) struct PlainGate {
    fault: Option<Fault>,
    rng: Rng,
    now: Millis,
    lines: Vec<Line>,
    sessions: Vec<Live>,
    tombstones: Tombstones,
    handled: Vec<u32>,
    replay_bytes_max: usize,
}

struct Line {
    decoder: PacketDecoder,
    protocol: ServerProtocol,
    session: Option<usize>,
    output: Vec<u8>,
    is_closed: bool,
}

struct Live {
    resumable: Resumable,
    line: Option<usize>,
    /// Packets, and whether each is a push.
    queue: VecDeque<(Bytes, bool)>,
    /// Calls and when each responds, in order.
    calls: VecDeque<(Millis, u64, Vec<u8>)>,
    /// The end of the last grace period that began, for the fault that does not stop it.
    grace_timer: Millis,
    is_over: bool,
}

impl PlainGate {
    pub(super) fn new(seed: u64, fault: Option<Fault>) -> Self {
        let mut rng = Rng::with_seed(seed ^ 0x9e37);
        // Only some gates have too little room, so that most runs may lose nothing.
        let replay_bytes_max = if fault.is_none() && rng.u8(..) < 64 { 400 } else { 1 << 20 };
        Self {
            fault,
            rng,
            now: Millis::ZERO,
            lines: Vec::new(),
            sessions: Vec::new(),
            tombstones: Tombstones::new(100, 0),
            handled: Vec::new(),
            replay_bytes_max,
        }
    }

    fn has(&self, fault: Fault) -> bool {
        self.fault == Some(fault)
    }

    fn secret(&mut self) -> Secret {
        Secret::new(self.rng.u128(..).to_be_bytes())
    }

    fn handle_handshake(&mut self, line: usize, body: &[u8]) {
        let mut sys = HandshakeRequest::parse(body).expect("the client is correct").sys;
        let mut request = ResumeRequest::take_from(&mut sys).expect("the client resumes");
        let token =
            request.token.as_deref().map(|token| Token::parse(token).expect("the gate has issued it"));
        let secret = self.secret();
        let returned = token.map(|token| self.handle_reconnect(line, &token, &mut request, secret));
        let session = match (token, returned) {
            (Some(token), Some(returned)) if returned.continues() => token.slot.index as usize,
            _ => {
                let resumable = Resumable::new(&request, secret);
                let (queue, calls) = (VecDeque::new(), VecDeque::new());
                let (line, grace_timer) = (Some(line), Millis::MAX);
                self.sessions.push(Live { resumable, line, queue, calls, grace_timer, is_over: false });
                self.sessions.len() - 1
            }
        };
        self.lines[line].session = Some(session);
        self.lines[line].protocol.accept(self.now);
        self.respond(line, session, secret, returned);
        if self.has(Fault::TokenRevokedEarly) {
            self.sessions[session].resumable.handle_established(self.now);
        }
    }

    fn handle_reconnect(
        &mut self,
        line: usize,
        token: &Token,
        request: &mut ResumeRequest,
        secret: Secret,
    ) -> Returned {
        let at = token.slot.index as usize;
        if self.sessions[at].is_over {
            let found = self.tombstones.find(self.now, token.session, &token.secret);
            return session_ended(found.map_or(ResumeReason::Unknown, |found| found.ending.reason));
        }
        if self.has(Fault::CounterReset) {
            request.received = Some(0);
        }
        if self.has(Fault::ReplayedAgain) {
            // The least that the gate accepts.
            request.received =
                (0..).find(|count| self.sessions[at].resumable.sent.replay_after(Some(*count)).is_ok());
        }
        let is_counted_early = self.has(Fault::InputCountedEarly);
        let live = &mut self.sessions[at];
        let verdict = live.resumable.handle_reconnect(request, &token.secret, secret, 0);
        match verdict {
            Ok(mut returned) => {
                if is_counted_early {
                    returned.received +=
                        live.line.map_or(0, |line| u64::from(!self.lines[line].decoder.is_idle()));
                }
                if let Some(old) = live.line.replace(line) {
                    self.lines[old].session = None;
                    self.lines[old].is_closed = true;
                }
                if self.fault == Some(Fault::QueueLost) {
                    live.queue.clear();
                }
                returned
            }
            Err(Denied::Moved) => session_ended(ResumeReason::Moved),
            Err(Denied::Over(reason)) => {
                self.end(at, reason);
                session_ended(reason)
            }
        }
    }

    fn respond(&mut self, line: usize, session: usize, secret: Secret, returned: Option<Returned>) {
        let slot = SlotKey { index: u32::try_from(session).unwrap(), generation: 0 };
        let token = Token { process: 1, session: SessionId::of(session as u64), shard: 0, slot, secret };
        let mut response = ResumeResponse::default();
        (response.token, response.grace_ms, response.ack_ms) = (token.encode(), GRACE_MS, 2_000);
        response.returned = returned.map(|mut returned| {
            if self.has(Fault::WrongDirection) {
                returned.received = returned.sent;
            }
            returned
        });
        let mut sys = ServerSys::default();
        response.put_into(&mut sys);
        let mut body = Vec::new();
        HandshakeResponse { code: 200, sys: Some(sys), ..HandshakeResponse::default() }.encode(&mut body);
        dunlin_wire::encode_packet(PacketKind::Handshake, &body, &mut self.lines[line].output).unwrap();
    }

    fn handle_established(&mut self, session: usize) {
        let live = &mut self.sessions[session];
        let output = &mut self.lines[live.line.unwrap()].output;
        if live.resumable.handle_established(self.now).is_some() {
            live.resumable.replay().for_each(|packet| output.extend_from_slice(packet));
        }
    }

    fn handle_message(&mut self, session: usize, body: &[u8]) {
        let live = &mut self.sessions[session];
        let message = dunlin_wire::decode_incoming(body).expect("the client is correct");
        self.handled.push(u32::from_be_bytes(message.payload.try_into().unwrap()));
        if let Some(id) = message.id {
            let earliest = live.calls.back().map_or(self.now, |(at, ..)| *at).max(self.now);
            let takes_ms = if self.rng.bool() { 0 } else { self.rng.u64(0..3_000) };
            live.calls.push_back((earliest.plus(takes_ms), id, message.payload.to_vec()));
        }
        if live.resumable.received.receive(body.len()) {
            self.acknowledge(session);
        }
    }

    fn acknowledge(&mut self, session: usize) {
        let live = &mut self.sessions[session];
        if let (Some(line), Some(count)) = (live.line, live.resumable.received.take_ack()) {
            encode_ack(count, &mut self.lines[line].output);
        }
    }

    fn end(&mut self, at: usize, reason: ResumeReason) {
        let live = &mut self.sessions[at];
        live.is_over = true;
        self.tombstones.insert(
            self.now,
            SessionId::of(at as u64),
            live.resumable.tombstone(reason.into(), false),
        );
        if let Some(line) = live.line.take() {
            self.lines[line].is_closed = true;
        }
    }

    /// Sends what waits for a client that is there.
    fn flush(&mut self, at: usize) {
        let is_uncounted = self.has(Fault::PushUncounted);
        let live = &mut self.sessions[at];
        let Some(line) = live.line.map(|line| &mut self.lines[line]) else { return };
        if !line.protocol.is_working() {
            return;
        }
        for (packet, is_push) in live.queue.drain(..) {
            line.output.extend_from_slice(&packet);
            if !is_uncounted || !is_push || self.rng.bool() {
                live.resumable.record(packet, is_push, self.replay_bytes_max);
            }
        }
    }
}

fn data_packet(head: &MessageHead<'_>, payload: &[u8]) -> Bytes {
    let mut packet = Vec::new();
    dunlin_wire::encode_data_packet(head, false, payload, BODY_LEN_MAX, &mut packet).expect("it fits");
    packet.into()
}

impl SimGate for PlainGate {
    fn connect(&mut self) {
        let (decoder, protocol) = (PacketDecoder::new(), ServerProtocol::new(self.now));
        self.lines.push(Line { decoder, protocol, session: None, output: Vec::new(), is_closed: false });
    }

    fn receive(&mut self, at: usize, mut bytes: &[u8]) {
        while !self.lines[at].is_closed && !bytes.is_empty() {
            let line = &mut self.lines[at];
            let session = line.session;
            if let Some(session) = session.filter(|_| line.protocol.is_working()) {
                let resumable = &mut self.sessions[session].resumable;
                if resumable.acks.is_next(&line.decoder, bytes) {
                    if let Some(count) = resumable.acks.decode(&mut bytes).expect("the client is correct") {
                        // A planted fault can make the counts differ. The run must then fail by itself.
                        let counted = resumable.handle_ack(count);
                        assert!(counted.is_ok() || self.fault.is_some(), "the client miscounts: {counted:?}");
                    }
                    continue;
                }
            }
            let Some(packet) = line.decoder.decode(&mut bytes, BODY_LEN_MAX).expect("the client is correct")
            else {
                break;
            };
            match (line.protocol.handle_packet(self.now, packet).expect("the client is correct"), session) {
                (Some(ServerEvent::HandshakeRequested(body)), _) => self.handle_handshake(at, &body),
                (Some(ServerEvent::Established), Some(session)) => self.handle_established(session),
                (Some(ServerEvent::Message(body)), Some(session)) => self.handle_message(session, &body),
                (event, _) => assert!(matches!(event, None | Some(ServerEvent::Heartbeat)), "{event:?}"),
            }
        }
    }

    fn lose(&mut self, at: usize) {
        let is_epoch_checked = !self.has(Fault::EpochUnchecked);
        for session in 0..self.sessions.len() {
            let live = &mut self.sessions[session];
            if live.line == Some(at) {
                live.line = None;
                live.resumable.handle_loss(self.now, GRACE_MS, Loss::Closed);
                live.grace_timer = live.resumable.grace_ends_at();
            } else if !is_epoch_checked && !live.is_over && live.line.is_some_and(|line| line > at) {
                self.end(session, ResumeReason::Unknown);
            }
        }
        self.lines[at].is_closed = true;
    }

    fn take_output(&mut self, at: usize) -> (Vec<u8>, bool) {
        if let Some(session) = self.lines[at].session {
            self.flush(session);
        }
        (std::mem::take(&mut self.lines[at].output), self.lines[at].is_closed)
    }

    fn session_count(&self) -> usize {
        self.sessions.len()
    }

    fn push(&mut self, session: usize, payload: Vec<u8>) -> bool {
        let live = &mut self.sessions[session];
        if !live.is_over {
            live.queue.push_back((data_packet(&MessageHead::Push { route: "onSim".into() }, &payload), true));
        }
        !live.is_over
    }

    fn advance(&mut self, by_ms: u64) {
        self.now = self.now.plus(by_ms);
        let is_timer_kept = self.has(Fault::GraceTimerKept);
        for at in 0..self.sessions.len() {
            let live = &mut self.sessions[at];
            while let Some((due, id, payload)) = live.calls.pop_front() {
                if due > self.now {
                    live.calls.push_front((due, id, payload));
                    break;
                }
                live.queue.push_back((
                    data_packet(&MessageHead::Response { id, is_error: false }, &payload),
                    false,
                ));
            }
            let is_expired = live.line.is_none() && live.resumable.grace_ends_at() <= self.now;
            let is_due = is_expired || (is_timer_kept && live.grace_timer <= self.now);
            if is_due && !live.is_over {
                self.end(at, ResumeReason::Expired);
            } else if self.rng.u8(..) < 10
                && live.line.is_some_and(|line| self.lines[line].protocol.is_working())
            {
                self.acknowledge(at);
            }
        }
    }

    fn handled(&self) -> Vec<u32> {
        self.handled.clone()
    }

    fn grace_ms(&self) -> u64 {
        GRACE_MS
    }

    fn is_tight(&self) -> bool {
        self.replay_bytes_max < 1 << 20
    }

    fn check(&self) -> Result<(), String> {
        match self.sessions.iter().find(|live| live.resumable.kept_len() > self.replay_bytes_max) {
            Some(live) => Err(format!("a replay buffer has {} bytes", live.resumable.kept_len())),
            None => Ok(()),
        }
    }
}
