//! Moves rooms to and from this host.
//!
//! ```text
//! host       Move ──▶ owner        selects the next host. Then the room stops
//! host      Carry ──▶ next host    reads the state of the room
//! next host  Take ──▶ owner        from now on the next host has the room
//! next host Carried ─▶ host        drops the room
//! ```
//!
//! If the host gets a rejection or no response, it sends `Keep` to the owner. The owner grants the room to
//! whichever host asks first.
//!
//! Invariants: a room stops before its state is sent, and resumes only on the host that the owner names; each
//! move resolves once, by its deadline.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use dunlin_ids::NodeId;

use super::finder::Finder;
use super::host::Host;
use super::message::{Carried, Carry, FindMode, Found, RoomId, RoomMessage};
use super::output::RoomOutput;
use crate::limits::CARRY_TIMEOUT;
use crate::login::Time;
use crate::token::RoomToken;

/// Tracks this host's outgoing and incoming room moves.
#[derive(Debug)]
pub(super) struct Mover {
    node: NodeId,
    /// [`CARRY_TIMEOUT`], or a multiple.
    pub(super) carry_timeout: Time,
    leaving: BTreeMap<RoomId, Leaving>,
    /// Rooms whose state was sent, in deadline order. The first is always still [`Leaving::Carried`] with
    /// that deadline.
    carried: VecDeque<(Time, RoomId)>,
    /// Incoming rooms, each with its original host and its token there.
    arriving: BTreeMap<RoomId, (NodeId, RoomToken)>,
    /// Pending owner lookups, each with its room.
    searches: BTreeMap<u64, RoomId>,
    pub(super) out: VecDeque<RoomOutput>,
}

/// The stage of an outgoing move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Leaving {
    /// The owner is selecting the next host.
    Asked,
    /// The room is finishing its current call.
    Stopping { next: NodeId, token: RoomToken },
    /// The state was sent to the next host, which must respond by the deadline.
    Carried { next: NodeId, token: RoomToken, until: Time },
    /// The owner is deciding which host resumes the room.
    Undecided,
}

impl Mover {
    pub(super) const fn new(node: NodeId) -> Self {
        Self {
            node,
            carry_timeout: CARRY_TIMEOUT,
            leaving: BTreeMap::new(),
            carried: VecDeque::new(),
            arriving: BTreeMap::new(),
            searches: BTreeMap::new(),
            out: VecDeque::new(),
        }
    }

    /// Starts moving a local room.
    pub(super) fn start(&mut self, now: Time, room: RoomId, finder: &mut Finder) {
        if !self.leaving.contains_key(&room) {
            self.ask(now, &room, FindMode::Move(room.token), finder);
            self.leaving.insert(room, Leaving::Asked);
        }
    }

    /// Handles a room having stopped. It cannot move without its state.
    pub(super) fn handle_stopped(&mut self, now: Time, room: &RoomId, state: Option<Bytes>, finder: &Finder) {
        let Some(leaving) = self.leaving.get_mut(room) else { return };
        let Leaving::Stopping { next, token } = *leaving else { return };
        let Some(state) = state.filter(|_| finder.is_linked(next)) else { return self.keep(room) };
        *leaving = Leaving::Carried { next, token, until: now + self.carry_timeout };
        self.carried.push_back((now + self.carry_timeout, room.clone()));
        let message = RoomMessage::Carry(Carry { room: room.clone(), next: token, state });
        self.out.push_back(RoomOutput::Send { to: next, message });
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

    pub(super) fn handle_timeout(&mut self, now: Time, finder: &mut Finder) {
        self.decide_where(now, finder, |_, until| until <= now);
    }

    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.carried.front().map(|(until, _)| *until)
    }

    /// Cancels the move of a local room that ended.
    pub(super) fn handle_ended(&mut self, room: &RoomId) {
        if self.leaving.contains_key(room) {
            self.keep(room);
        }
    }

    /// Handles an incoming room. `is_free` means that no local room has its key.
    pub(super) fn handle_carry(&mut self, from: NodeId, carry: Carry, is_free: bool) {
        let Carry { room: RoomId { key, token }, next, state } = carry;
        let room = RoomId { key, token: next };
        self.arriving.insert(room.clone(), (from, token));
        if is_free {
            self.out.push_back(RoomOutput::Read { room, state });
        } else {
            self.answer(&room, false);
        }
    }

    /// Handles the result of reading an incoming room.
    pub(super) fn handle_read(&mut self, now: Time, room: &RoomId, is_read: bool, finder: &mut Finder) {
        if !is_read {
            self.answer(room, false);
        } else if self.arriving.contains_key(room) {
            self.ask(now, room, FindMode::Take(room.token), finder);
        }
    }

    /// The host that sent an incoming room.
    pub(super) fn sender_of(&self, room: &RoomId) -> Option<NodeId> {
        self.arriving.get(room).map(|(from, _)| *from)
    }

    /// Responds to the host that sent a room.
    pub(super) fn answer(&mut self, room: &RoomId, is_taken: bool) {
        if let Some((from, token)) = self.arriving.remove(room) {
            let room = RoomId { key: room.key.clone(), token };
            let message = RoomMessage::Carried(Carried { room, is_taken });
            self.out.push_back(RoomOutput::Send { to: from, message });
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
                self.answer(&room, false);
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

    /// Asks the owner of a room.
    fn ask(&mut self, now: Time, room: &RoomId, mode: FindMode, finder: &mut Finder) {
        self.searches.insert(finder.find(now, room.key.clone(), mode), room.clone());
    }

    /// Asks the owner which host resumes a room.
    fn decide(&mut self, now: Time, room: &RoomId, finder: &mut Finder) {
        self.ask(now, room, FindMode::Keep(room.token), finder);
        self.leaving.insert(room.clone(), Leaving::Undecided);
        self.drop_answered();
    }

    /// Restores the invariant of `carried`.
    fn drop_answered(&mut self) {
        while let Some((due, room)) = self.carried.front()
            && !matches!(self.leaving.get(room), Some(Leaving::Carried { until, .. }) if until == due)
        {
            self.carried.pop_front();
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
        self.leaving.remove(room);
        self.drop_answered();
        self.out.push_back(RoomOutput::Kept(room.clone()));
    }

    /// Ends a move with the room on another host.
    fn finish(&mut self, room: &RoomId, host: NodeId, token: RoomToken) {
        self.leaving.remove(room);
        self.drop_answered();
        self.out.push_back(RoomOutput::Moved { room: room.clone(), host, token });
    }
}
