//! Sends the states of moving rooms in pieces, and reassembles them. `mover.rs` decides what becomes of the
//! rooms.
//!
//! Invariants: a link has at most [`PIECES_WINDOW_LEN`] unacknowledged bytes of pieces, however many rooms
//! move; a receiver keeps at most [`INCOMPLETE_LEN_MAX`] for a sender, and only while that makes progress.

use std::collections::BTreeMap;

use bytes::Bytes;
use dunlin_ids::NodeId;

use super::limits::{INCOMPLETE_LEN_MAX, PIECE_LEN, PIECES_WINDOW_LEN, STATE_LEN_MAX};
use super::message::{Carry, PieceAck, RoomId, RoomKey};
use crate::Time;
use crate::directory::token::RoomToken;

/// The states that this host is sending, by receiver.
#[derive(Debug, Default)]
pub(super) struct Outgoing(BTreeMap<NodeId, Sending>);

#[derive(Debug)]
struct Sending {
    /// Never empty.
    transfers: Vec<Transfer>,
    /// The deadline for the next acknowledgment.
    until: Time,
}

#[derive(Debug)]
pub(super) struct Transfer {
    pub(super) room: RoomId,
    next: RoomToken,
    pub(super) state: Bytes,
    sent_len: usize,
    acked_len: usize,
}

impl Transfer {
    pub(super) const fn new(room: RoomId, next: RoomToken, state: Bytes) -> Self {
        Self { room, next, state, sent_len: 0, acked_len: 0 }
    }

    /// Takes the next piece, without copying it.
    pub(super) fn take_piece(&mut self) -> Carry {
        let offset = self.sent_len;
        self.sent_len += self.unsent_len().min(PIECE_LEN);

        let piece = self.state.slice(offset..self.sent_len);
        Carry { room: self.room.clone(), next: self.next, state_len: self.state.len(), offset, piece }
    }

    const fn unsent_len(&self) -> usize {
        self.state.len() - self.sent_len
    }

    const fn has_begun(&self) -> bool {
        self.sent_len > 0
    }
}

impl Outgoing {
    /// Queues a state. `until` is the deadline for the first acknowledgment on an idle link.
    pub(super) fn add(&mut self, to: NodeId, transfer: Transfer, until: Time) {
        let sending = self.0.entry(to).or_insert(Sending { transfers: Vec::new(), until });
        sending.transfers.push(transfer);
    }

    /// Returns the transfer that this completes, if any. `until` is the deadline for the next acknowledgment.
    pub(super) fn handle_ack(&mut self, from: NodeId, ack: &PieceAck, until: Time) -> Option<Transfer> {
        let sending = self.0.get_mut(&from)?;
        let is_meant = |own: &Transfer| own.next == ack.room.token && own.room.key == ack.room.key;
        let index = sending.transfers.iter().position(is_meant)?;
        let transfer = sending.transfers.get_mut(index)?;
        if ack.received_len <= transfer.acked_len || ack.received_len > transfer.sent_len {
            return None;
        }

        transfer.acked_len = ack.received_len;
        sending.until = until;
        if transfer.acked_len < transfer.state.len() {
            return None;
        }

        let complete = sending.transfers.remove(index);
        if sending.transfers.is_empty() {
            self.0.remove(&from);
        }
        Some(complete)
    }

    pub(super) fn cancel(&mut self, room: &RoomId) {
        self.0.retain(|_, sending| {
            sending.transfers.retain(|transfer| transfer.room != *room);
            !sending.transfers.is_empty()
        });
    }

    pub(super) fn poll_piece(&mut self) -> Option<(NodeId, Carry)> {
        self.0.iter_mut().find_map(|(to, sending)| Some((*to, sending.poll_piece()?)))
    }

    /// Returns the rooms whose receiver has stopped acknowledging. The caller must cancel them.
    pub(super) fn stalled_rooms(&self, now: Time) -> Vec<RoomId> {
        let stalled = self.0.values().filter(|sending| sending.until <= now);
        stalled.flat_map(|sending| &sending.transfers).map(|transfer| transfer.room.clone()).collect()
    }

    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.0.values().map(|sending| sending.until).min()
    }
}

impl Sending {
    fn poll_piece(&mut self) -> Option<Carry> {
        let unacked_len: usize = self.transfers.iter().map(|own| own.sent_len - own.acked_len).sum();
        if unacked_len + PIECE_LEN > PIECES_WINDOW_LEN {
            return None;
        }

        let begun = self.transfers.iter().filter(|own| own.has_begun());
        let begun_len: usize = begun.map(|own| own.state.len()).sum();
        let fits = |own: &Transfer| own.has_begun() || begun_len + own.state.len() <= INCOMPLETE_LEN_MAX;

        // Each of these rooms is paused, so the one that can resume soonest goes first.
        let ready = self.transfers.iter_mut().filter(|own| own.unsent_len() > 0 && fits(own));
        ready.min_by_key(|own| own.unsent_len()).map(Transfer::take_piece)
    }
}

/// The states that are arriving at this host, by sender.
#[derive(Debug, Default)]
pub(super) struct Incoming(BTreeMap<NodeId, Receiving>);

#[derive(Debug, Default)]
struct Receiving {
    states: BTreeMap<RoomKey, Incomplete>,
    /// The deadline for the next piece.
    until: Time,
}

#[derive(Debug)]
struct Incomplete {
    next: RoomToken,
    state_len: usize,
    bytes: Vec<u8>,
}

/// What has become of a piece.
pub(super) enum Arrival {
    /// It was added to a state that has this many bytes so far.
    Added(usize),
    Complete(Bytes),
    /// Its state is too large, or lacks an earlier piece.
    Rejected,
    /// Its state was rejected or has timed out before.
    Ignored,
}

impl Incoming {
    /// Adds a piece. `until` is the deadline for the sender's next one.
    pub(super) fn handle_piece(&mut self, from: NodeId, carry: &Carry, until: Time) -> Arrival {
        let receiving = self.0.entry(from).or_default();
        receiving.until = until;

        let arrival = receiving.handle_piece(carry);
        if matches!(arrival, Arrival::Complete(_) | Arrival::Rejected) {
            receiving.states.remove(&carry.room.key);
        }
        if receiving.states.is_empty() {
            self.0.remove(&from);
        }
        arrival
    }

    pub(super) fn handle_link_end(&mut self, from: NodeId) {
        self.0.remove(&from);
    }

    pub(super) fn handle_timeout(&mut self, now: Time) {
        self.0.retain(|_, receiving| receiving.until > now);
    }

    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.0.values().map(|receiving| receiving.until).min()
    }
}

impl Receiving {
    fn handle_piece(&mut self, carry: &Carry) -> Arrival {
        if carry.offset == 0 && !self.begin(carry) {
            return Arrival::Rejected;
        }
        let state = match self.states.get_mut(&carry.room.key) {
            Some(state) if state.next == carry.next => state,
            _ => return Arrival::Ignored,
        };

        // An overloaded link drops pieces.
        if carry.offset != state.bytes.len() || carry.piece.len() > state.state_len - carry.offset {
            return Arrival::Rejected;
        }

        state.bytes.extend_from_slice(&carry.piece);
        if state.bytes.len() < state.state_len {
            Arrival::Added(state.bytes.len())
        } else {
            Arrival::Complete(std::mem::take(&mut state.bytes).into())
        }
    }

    /// Allocates a state, in place of any earlier attempt's. Returns `false` if it doesn't fit.
    fn begin(&mut self, carry: &Carry) -> bool {
        self.states.remove(&carry.room.key);
        let kept_len: usize = self.states.values().map(|state| state.state_len).sum();
        // The minimum bounds the number of states.
        let has_valid_len = (PIECE_LEN..=STATE_LEN_MAX).contains(&carry.state_len);
        if !has_valid_len || kept_len + carry.state_len > INCOMPLETE_LEN_MAX {
            return false;
        }

        let mut bytes = Vec::new();
        if bytes.try_reserve_exact(carry.state_len).is_err() {
            return false;
        }
        let state = Incomplete { next: carry.next, state_len: carry.state_len, bytes };
        self.states.insert(carry.room.key.clone(), state);
        true
    }
}
