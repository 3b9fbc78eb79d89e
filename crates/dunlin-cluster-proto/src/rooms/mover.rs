//! Moves rooms to and from this host.
//!
//! ```text
//! host       Move ──▶ owner        selects the next host. Then the room stops
//! host      Carry ──▶ next host    reads the state of the room, once it has all pieces
//! next host  Take ──▶ owner        from now on the next host has the room
//! next host Carried ─▶ host        drops the room
//! ```
//!
//! If the host gets a rejection or no response, it sends `Keep` to the owner. The owner grants the room to
//! whichever host asks first.
//!
//! Invariants: a room stops before its state is sent, and resumes only on the host that the owner names; each
//! move resolves once, by its deadline.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use dunlin_ids::NodeId;

use super::finder::Finder;
use super::host::Host;
use super::limits::{CARRY_TIMEOUT, PIECE_LEN, PIECES_TIMEOUT, size_allowance};
use super::message::{Carried, Carry, FindMode, Found, PieceAck, RoomId, RoomMessage};
use super::output::RoomOutput;
use super::pieces::{Arrival, Incoming, Outgoing, Transfer};
use crate::Time;
use crate::directory::token::RoomToken;

/// Tracks this host's outgoing and incoming room moves.
#[derive(Debug)]
pub(super) struct Mover {
    node: NodeId,
    /// The factor for all timeouts.
    pub(super) slowness: u32,
    leaving: BTreeMap<RoomId, Leaving>,
    /// The rooms that are [`Leaving::Carried`], by deadline.
    carried: BTreeSet<(Time, RoomId)>,
    outgoing: Outgoing,
    incoming: Incoming,
    /// Incoming rooms, each with its original host and its token there.
    arriving: BTreeMap<RoomId, (NodeId, RoomToken)>,
    /// Pending owner lookups, each with its room.
    searches: BTreeMap<u64, RoomId>,
    out: VecDeque<RoomOutput>,
}

/// The stage of an outgoing move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Leaving {
    /// The owner is selecting the next host.
    Asked,
    /// The room is finishing its current call.
    Stopping { next: NodeId, token: RoomToken },
    /// The state is on its way to the next host, which must respond by the deadline.
    Carried { next: NodeId, token: RoomToken, until: Time },
    /// The owner is deciding which host resumes the room.
    Undecided,
}

impl Mover {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            slowness: 1,
            leaving: BTreeMap::new(),
            carried: BTreeSet::new(),
            outgoing: Outgoing::default(),
            incoming: Incoming::default(),
            arriving: BTreeMap::new(),
            searches: BTreeMap::new(),
            out: VecDeque::new(),
        }
    }

    /// Starts moving a local room.
    pub(super) fn start(
        &mut self,
        now: Time,
        room: RoomId,
        preferred_host: Option<NodeId>,
        finder: &mut Finder,
    ) {
        if !self.leaving.contains_key(&room) {
            self.ask(now, &room, FindMode::Move { token: room.token, preferred_host }, finder);
            self.leaving.insert(room, Leaving::Asked);
        }
    }

    /// Handles a room having stopped. It cannot move without its state.
    pub(super) fn handle_stopped(&mut self, now: Time, room: &RoomId, state: Option<Bytes>, finder: &Finder) {
        let Some(&Leaving::Stopping { next, token }) = self.leaving.get(room) else { return };
        let state = match state {
            Some(state) if finder.is_linked(next) => state,
            _ => return self.keep(room),
        };

        let mut transfer = Transfer::new(room.clone(), token, state);
        let responds_by = now + CARRY_TIMEOUT * self.slowness;
        if transfer.state.len() <= PIECE_LEN {
            self.await_response(room, next, token, responds_by);
            self.send(next, RoomMessage::Carry(transfer.take_piece()));
        } else {
            self.await_response(room, next, token, now + PIECES_TIMEOUT * self.slowness);
            self.outgoing.add(next, transfer, responds_by);
        }
    }

    /// Handles an acknowledgment. After a state's last one, the next host gets time to read it.
    pub(super) fn handle_piece_ack(&mut self, now: Time, from: NodeId, ack: &PieceAck) {
        let responds_by = now + CARRY_TIMEOUT * self.slowness;
        let Some(Transfer { room, state, .. }) = self.outgoing.handle_ack(from, ack, responds_by) else {
            return;
        };

        if let Some(&Leaving::Carried { next, token, until }) = self.leaving.get(&room) {
            let reads_by = responds_by + size_allowance(state.len()) * self.slowness;
            self.carried.remove(&(until, room.clone()));
            self.await_response(&room, next, token, until.min(reads_by));
        }
    }

    fn await_response(&mut self, room: &RoomId, next: NodeId, token: RoomToken, until: Time) {
        self.leaving.insert(room.clone(), Leaving::Carried { next, token, until });
        self.carried.insert((until, room.clone()));
    }

    /// Handles the next host's response.
    pub(super) fn handle_carried(
        &mut self,
        now: Time,
        from: NodeId,
        Carried { room, is_taken }: &Carried,
        finder: &mut Finder,
    ) {
        match self.leaving.get(room) {
            Some(Leaving::Carried { next, token, .. }) if *next == from && *is_taken => {
                self.finish(room, from, *token);
            }
            Some(Leaving::Carried { next, .. }) if *next == from => self.decide(now, room, finder),
            _ => {}
        }
    }

    /// Handles the link to another host going down.
    pub(super) fn handle_link_end(&mut self, now: Time, host: NodeId, finder: &mut Finder) {
        self.decide_where(now, finder, |next, _| next == host);
    }

    /// Handles the link from another host going down.
    pub(super) fn handle_host_link_end(&mut self, host: NodeId) {
        self.incoming.handle_link_end(host);
    }

    pub(super) fn handle_timeout(&mut self, now: Time, finder: &mut Finder) {
        self.incoming.handle_timeout(now);
        for room in self.outgoing.stalled_rooms(now) {
            self.decide(now, &room, finder);
        }
        self.decide_where(now, finder, |_, until| until <= now);
    }

    pub(super) fn next_timeout(&self) -> Option<Time> {
        let response = self.carried.first().map(|(until, _)| *until);
        [response, self.outgoing.next_timeout(), self.incoming.next_timeout()].into_iter().flatten().min()
    }

    pub(super) fn poll_output(&mut self) -> Option<RoomOutput> {
        self.out.pop_front().or_else(|| {
            let (to, carry) = self.outgoing.poll_piece()?;
            Some(RoomOutput::Send { to, message: RoomMessage::Carry(carry) })
        })
    }

    /// Cancels the move of a local room that ended.
    pub(super) fn handle_ended(&mut self, room: &RoomId) {
        if self.leaving.contains_key(room) {
            self.keep(room);
        }
    }

    /// Handles an incoming room, or a piece of one. `is_free` means that no local room has its key.
    pub(super) fn handle_carry(&mut self, now: Time, from: NodeId, carry: Carry, is_free: bool) {
        let is_whole = carry.offset == 0 && carry.piece.len() == carry.state_len;
        let state = if is_whole { Some(carry.piece.clone()) } else { self.add_piece(now, from, &carry) };
        let Some(state) = state else { return };

        let RoomId { key, token } = carry.room;
        let room = RoomId { key, token: carry.next };
        self.arriving.insert(room.clone(), (from, token));
        if is_free {
            self.out.push_back(RoomOutput::Read { room, state });
        } else {
            self.respond(&room, false);
        }
    }

    /// Acknowledges or rejects a piece, and returns its state if that is complete.
    fn add_piece(&mut self, now: Time, from: NodeId, carry: &Carry) -> Option<Bytes> {
        // The sender's deadline counts from a later moment, and must still come first.
        let until = now + 2 * CARRY_TIMEOUT * self.slowness;
        let (received_len, state) = match self.incoming.handle_piece(from, carry, until) {
            Arrival::Added(received_len) => (received_len, None),
            Arrival::Complete(state) => (state.len(), Some(state)),
            Arrival::Rejected => {
                self.send(from, RoomMessage::Carried(Carried { room: carry.room.clone(), is_taken: false }));
                return None;
            }
            Arrival::Ignored => return None,
        };

        let room = RoomId { key: carry.room.key.clone(), token: carry.next };
        self.send(from, RoomMessage::PieceAck(PieceAck { room, received_len }));
        state
    }

    /// Handles the result of reading an incoming room.
    pub(super) fn handle_read(&mut self, now: Time, room: &RoomId, is_read: bool, finder: &mut Finder) {
        if !is_read {
            self.respond(room, false);
        } else if self.arriving.contains_key(room) {
            self.ask(now, room, FindMode::Take(room.token), finder);
        }
    }

    /// The host that sent an incoming room.
    pub(super) fn sender_of(&self, room: &RoomId) -> Option<NodeId> {
        self.arriving.get(room).map(|(from, _)| *from)
    }

    /// Responds to the host that sent a room.
    pub(super) fn respond(&mut self, room: &RoomId, is_taken: bool) {
        if let Some((from, token)) = self.arriving.remove(room) {
            let room = RoomId { key: room.key.clone(), token };
            self.send(from, RoomMessage::Carried(Carried { room, is_taken }));
        }
    }

    /// Handles a lookup's result if the mover started that lookup.
    pub(super) fn handle_found(&mut self, search: u64, found: &Found, host: &mut Host) -> bool {
        let Some(room) = self.searches.remove(&search) else { return false };
        let place = match found {
            Found::At { host, token } => Some((*host, *token)),
            _ => None,
        };
        let is_here = place == Some((self.node, room.token));

        if self.arriving.contains_key(&room) {
            if is_here && host.take(&room) {
                self.out.push_back(RoomOutput::Begin(room));
            } else {
                if place.is_none() {
                    // The lookup may have ended before the response arrived, so the owner could still grant
                    // the room.
                    host.report_end(&room, false);
                }
                self.respond(&room, false);
                self.out.push_back(RoomOutput::Discard(room));
            }
            return true;
        }

        match (self.leaving.get_mut(&room), place) {
            (Some(leaving @ Leaving::Asked), Some((next, token))) if next != self.node => {
                *leaving = Leaving::Stopping { next, token };
                self.out.push_back(RoomOutput::Stop(room));
            }
            (Some(Leaving::Undecided), Some((next, token))) if !is_here => self.finish(&room, next, token),
            (Some(_), _) => self.keep(&room),
            (None, _) => {}
        }
        true
    }

    fn send(&mut self, to: NodeId, message: RoomMessage) {
        self.out.push_back(RoomOutput::Send { to, message });
    }

    /// Asks the owner of a room.
    fn ask(&mut self, now: Time, room: &RoomId, mode: FindMode, finder: &mut Finder) {
        self.searches.insert(finder.find(now, room.key.clone(), mode), room.clone());
    }

    /// Asks the owner which host resumes a room.
    fn decide(&mut self, now: Time, room: &RoomId, finder: &mut Finder) {
        self.ask(now, room, FindMode::Keep(room.token), finder);
        self.forget(room);
        self.leaving.insert(room.clone(), Leaving::Undecided);
    }

    /// Drops an outgoing move's stage, deadline and unsent pieces.
    fn forget(&mut self, room: &RoomId) {
        if let Some(Leaving::Carried { until, .. }) = self.leaving.remove(room) {
            self.carried.remove(&(until, room.clone()));
            self.outgoing.cancel(room);
        }
    }

    fn decide_where(&mut self, now: Time, finder: &mut Finder, is_meant: impl Fn(NodeId, Time) -> bool) {
        let is_meant = |leaving: &Leaving| matches!(leaving, Leaving::Carried { next, until, .. } if is_meant(*next, *until));
        let meant =
            self.leaving.iter().filter(|(_, leaving)| is_meant(leaving)).map(|(room, _)| room.clone());
        for room in meant.collect::<Vec<_>>() {
            self.decide(now, &room, finder);
        }
    }

    /// Ends a move with the room staying here.
    fn keep(&mut self, room: &RoomId) {
        self.forget(room);
        self.out.push_back(RoomOutput::Kept(room.clone()));
    }

    /// Ends a move with the room on another host.
    fn finish(&mut self, room: &RoomId, host: NodeId, token: RoomToken) {
        self.forget(room);
        self.out.push_back(RoomOutput::Moved { room: room.clone(), host, token });
    }
}
