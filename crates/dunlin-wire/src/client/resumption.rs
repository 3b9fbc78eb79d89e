//! State of a client's session between two connections.
//!
//! Decoded events survive the end of a connection, so a packet counts as received once its event is queued.

use std::collections::VecDeque;

use super::unsent::UnsentPackets;
use crate::gather::{GateDecoder, GateError};
use crate::handshake::{ClientSys, HandshakeResponse};
use crate::limits::PACKET_HEADER_LEN;
use crate::message::{Message, MessageHead, decode_message};
use crate::packet::{PacketDecoder, PacketKind};
use crate::resume::{
    AckDecoder, AckError, ReceivedPackets, ReplayError, ResumeOutcome, ResumeReason, ResumeRequest,
    ResumeResponse, Returned, SentPackets, SentState, client_of, encode_ack,
};
use crate::time::Millis;

/// A client's resumable session.
#[derive(Debug)]
pub(super) struct Resumption {
    /// Fields for the next handshake.
    request: ResumeRequest,
    received: ReceivedPackets,
    sent: SentPackets<Box<[u8]>>,
    /// Unnumbered data packets that the server hasn't received: they were never sent, or the server reported
    /// them lost.
    waiting: VecDeque<Box<[u8]>>,
    acks: AckDecoder,
    ack_ms: u64,
    ack_at: Option<Millis>,
    /// Whether the server supports acknowledgments on this connection.
    is_granted: bool,
    /// The address of the session's gate.
    url: Option<String>,
    /// ID of that gate.
    gate: Option<String>,
    gate_packets: GateDecoder,
}

impl Resumption {
    pub(super) fn new(client: u64) -> Self {
        Self {
            request: ResumeRequest::new(client, 0),
            received: ReceivedPackets::default(),
            sent: SentPackets::default(),
            waiting: VecDeque::new(),
            acks: AckDecoder::default(),
            ack_ms: 0,
            ack_at: None,
            is_granted: false,
            url: None,
            gate: None,
            gate_packets: GateDecoder::default(),
        }
    }

    /// The address of the session's gate, if it has a direct one.
    pub(super) fn url(&self) -> Option<&str> {
        if self.has_session() { self.url.as_deref() } else { None }
    }

    /// The ID of the session's gate, if it is part of a cluster.
    pub(super) fn gate(&self) -> Option<&str> {
        if self.has_session() { self.gate.as_deref() } else { None }
    }

    /// Whether there is a session to resume.
    pub(super) const fn has_session(&self) -> bool {
        self.request.token.is_some()
    }

    /// Drops the session, because the server ended it or the client won't reconnect.
    pub(super) fn forget(&mut self) {
        self.request.token = None;
        self.waiting = VecDeque::new();
    }

    /// Length of the packets kept for the next connection, in bytes. None are waiting while the client is
    /// connected.
    pub(super) fn kept_len(&self) -> usize {
        self.sent.kept_len()
    }

    /// Begins the next connection: adds the client, the connection and the session to its handshake.
    pub(super) fn begin(&mut self, sys: &mut ClientSys) {
        match client_of(sys) {
            // The caller counts connections for a client that outlives this state machine.
            Some((client, connection)) => {
                self.request.client = client;
                self.request.connection = connection;
            }
            None => self.request.connection += 1,
        }
        self.request.received = if self.has_session() { Some(self.received.count()) } else { None };
        self.request.put_into(sys);
        self.acks = AckDecoder::default();
        self.gate_packets = GateDecoder::default();
        self.is_granted = false;
    }

    /// Ends a connection. Data packets that were not sent are kept for the next one.
    pub(super) fn end(&mut self, unsent: &mut UnsentPackets) {
        let mut packet = Vec::new();
        while unsent.pop(&mut packet) {
            if is_data(&packet) {
                self.waiting.push_back(packet.as_slice().into());
            }
            packet.clear();
        }
        self.ack_at = None;
    }

    /// Processes the server's handshake. `None` for the client's first session.
    pub(super) fn handle_response(
        &mut self,
        response: &mut HandshakeResponse,
    ) -> Result<Option<Returned>, ReplayError> {
        let reply = response.sys.as_mut().and_then(ResumeResponse::take_from);
        let is_return = self.has_session();
        self.is_granted = reply.is_some() && response.is_ok();
        let reply = reply.unwrap_or_default();

        self.ack_ms = reply.ack_ms;
        self.url = reply.url;
        self.gate = reply.gate;

        let unsupported = || Returned::without_session(ResumeOutcome::New, ResumeReason::Unsupported);
        let returned = if is_return { Some(reply.returned.unwrap_or_else(unsupported)) } else { None };
        match returned {
            Some(returned) if returned.continues() => {
                let Returned { received, sent, .. } = returned;
                self.sent.replay_after(Some(received))?;
                self.sent.resume_after(Some(received));
                self.waiting = self.sent.kept().cloned().chain(self.waiting.drain(..)).collect();
                let empty = SentState { sent: received, acked: received, missing: 0, kept: Vec::new() };
                self.sent = SentPackets::from_state(empty).unwrap_or_default();
                self.received = ReceivedPackets::from_count(sent);
            }
            _ => {
                self.sent = SentPackets::default();
                self.received = ReceivedPackets::default();
                self.waiting = VecDeque::new();
            }
        }

        self.request.token = if reply.token.is_empty() { None } else { Some(reply.token) };
        Ok(returned)
    }

    /// Queues the packets that the server hasn't received. Abandoned requests are skipped: they would run
    /// after their failure was reported.
    pub(super) fn replay(&mut self, out: &mut Vec<u8>, is_awaited: impl Fn(u64) -> bool) {
        for packet in std::mem::take(&mut self.waiting) {
            if request_id(&packet).is_none_or(&is_awaited) {
                out.extend_from_slice(&packet);
            }
        }
    }

    /// Counts a packet that is being sent.
    pub(super) fn handle_transmit(&mut self, packet: &[u8]) {
        if self.is_granted && is_data(packet) {
            // No limit here: the owner's limit is checked before a packet is queued.
            self.sent.record(packet.into(), false, usize::MAX);
        }
    }

    /// Processes an acknowledgment at the front of `input`. Returns `false` if there is none.
    pub(super) fn handle_ack(
        &mut self,
        packets: &PacketDecoder,
        input: &mut &[u8],
    ) -> Result<bool, AckError> {
        if !self.is_granted || !self.acks.is_next(packets, input) {
            return Ok(false);
        }
        if let Some(count) = self.acks.decode(input)? {
            self.sent.handle_ack(count)?;
        }
        Ok(true)
    }

    /// Skips packet 7 at the front of `input`; the handshake response has the same ID. Returns `false` if
    /// there is none.
    pub(super) fn skip_gate(&mut self, input: &mut &[u8]) -> Result<bool, GateError> {
        if !self.gate_packets.is_next(input) {
            return Ok(false);
        }
        self.gate_packets.decode(input).map(|_| true)
    }

    /// Counts a data packet whose event is queued, and sends or schedules the acknowledgment.
    pub(super) fn handle_received(&mut self, now: Millis, body_len: usize, unsent: &mut UnsentPackets) {
        if !self.is_granted {
            return;
        }
        if self.received.receive(body_len) {
            self.acknowledge(unsent);
        } else if self.ack_at.is_none() {
            self.ack_at = Some(now.plus(self.ack_ms));
        }
    }

    /// When [`Self::acknowledge`] is due.
    pub(super) const fn ack_at(&self) -> Option<Millis> {
        self.ack_at
    }

    /// Queues an acknowledgment if packets were received since the last one.
    pub(super) fn acknowledge(&mut self, unsent: &mut UnsentPackets) {
        self.ack_at = None;
        if self.is_granted
            && let Some(count) = self.received.take_ack()
        {
            encode_ack(count, unsent.tail());
        }
    }
}

fn request_id(packet: &[u8]) -> Option<u64> {
    match decode_message(packet.get(PACKET_HEADER_LEN..)?) {
        Ok(Message { head: MessageHead::Request { id, .. }, .. }) => Some(id),
        _ => None,
    }
}

fn is_data(packet: &[u8]) -> bool {
    packet.first() == Some(&(PacketKind::Data as u8))
}
