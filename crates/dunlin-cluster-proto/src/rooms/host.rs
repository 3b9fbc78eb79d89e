//! Tracks a node's rooms and reports them to their owners.
//!
//! ```text
//!      Open                 opened                  Shut, or it ends by itself
//! none ────▶ being opened ────────▶ open ─────────────────────────────────────▶ none
//! ```
//!
//! Invariants: a key has one room at a time; a room isn't opened if its token's view is older than this
//! host's, because the current owner wouldn't know about it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use dunlin_ids::NodeId;

use super::ended::{self, Ended};
use super::finder::Finder;
use super::lease::{Lease, Period};
use super::limits::REPORT_ROOMS_MAX;
use super::message::{
    Find, FindMode, Found, Hosted, HostedRoom, Hosts, MapKey, OpenError, RoomId, RoomKey, RoomMessage,
};
use super::output::RoomOutput;
use crate::Time;
use crate::directory::token::RoomToken;
use crate::directory::{Partition, Placement};

/// This node's rooms.
#[derive(Debug)]
pub(super) struct Host {
    node: NodeId,
    placement: Arc<Placement>,
    /// Nodes reachable over an outbound link, plus this node.
    linked: BTreeSet<NodeId>,
    rooms: BTreeMap<MapKey, Room>,
    ended: Ended,
    /// Services with strict rooms.
    strict: BTreeSet<Arc<str>>,
    /// Services whose rooms are saved in a store.
    pub(super) saved: BTreeSet<Arc<str>>,
    lease: Lease,
    /// A renewal waiting for a view: the lease's expiry and the view number.
    early: Option<(Time, u64)>,
    /// Lookups that confirm strict rooms, each with the period in which it started.
    searches: BTreeMap<u64, (RoomId, Period)>,
    load: u32,
    /// The number of rooms when the load was last measured.
    measured_rooms: usize,
    pub(super) out: VecDeque<RoomOutput>,
}

#[derive(Debug, Clone, Copy)]
struct Room {
    token: RoomToken,
    /// The owner waiting for the room to open.
    opener: Option<NodeId>,
    /// Whether a call has reached the room. Until then, its owner may still open another one.
    is_called: bool,
    /// Whether its store could not have recorded the token of a successor, although its service is saved.
    is_unstored: bool,
    /// The last period in which the room was opened or confirmed, or `None` if another host may have it. Only
    /// applies to strict rooms.
    confirmed: Option<Period>,
    /// The successor to open once this room has ended.
    next: Option<(RoomToken, NodeId)>,
}

impl Host {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            placement: Arc::default(),
            linked: BTreeSet::from([node]),
            rooms: BTreeMap::new(),
            ended: Ended::default(),
            strict: BTreeSet::new(),
            saved: BTreeSet::new(),
            lease: Lease::default(),
            early: None,
            searches: BTreeMap::new(),
            load: 0,
            measured_rooms: 0,
            out: VecDeque::new(),
        }
    }

    pub(super) fn rooms(&self) -> impl Iterator<Item = RoomId> {
        self.rooms.iter().map(|((_, key), room)| RoomId { key: key.clone(), token: room.token })
    }

    fn room_mut(&mut self, id: &RoomId) -> Option<&mut Room> {
        let room = self.rooms.get_mut(&id.key.map_key())?;
        if room.token == id.token { Some(room) } else { None }
    }

    /// Handles the result of opening a room.
    pub(super) fn handle_opened(&mut self, now: Time, id: &RoomId, result: Result<(), OpenError>) {
        let Some(room) = self.room_mut(id) else { return };
        let Some(opener) = room.opener.take() else { return };
        let is_open = result.is_ok();
        self.send(opener, RoomMessage::Opened { room: id.clone(), result });
        if !is_open {
            // The room was already reported to a newer owner.
            self.handle_ended(now, id);
        }
    }

    /// Notes that a room received its first call.
    pub(super) fn handle_called(&mut self, id: &RoomId) {
        if let Some(room) = self.room_mut(id) {
            room.is_called = true;
        }
    }

    pub(super) fn set_unstored(&mut self, id: &RoomId, is_unstored: bool) {
        if let Some(room) = self.room_mut(id) {
            room.is_unstored = is_unstored;
        }
    }

    /// Whether no room has this key.
    pub(super) fn is_free(&self, key: &RoomKey) -> bool {
        !self.rooms.contains_key(&key.map_key())
    }

    /// Sets the list of hosts. While this host is unlisted, its services stay unchanged.
    pub(super) fn handle_hosts(&mut self, hosts: &Hosts) {
        if let Some(offer) = hosts.get(&self.node) {
            self.strict.clone_from(&offer.strict);
        }
    }

    /// Whether the lease is interrupted, so that no strict room runs.
    pub(super) fn is_cut_off(&self, now: Time) -> bool {
        self.lease.period(now).is_none()
    }

    /// The deadline for a strict room to run, or `None` if it may not run now.
    pub(super) fn runs_until(&self, now: Time, id: &RoomId) -> Option<Time> {
        let room = self.rooms.get(&id.key.map_key())?;
        if room.token == id.token { self.lease.covers(now, room.confirmed) } else { None }
    }

    /// Handles a renewal of this node's record. A new period starts once this node's view is at least `view`.
    pub(super) fn handle_renewed(&mut self, now: Time, until: Time, view: u64, finder: &mut Finder) {
        if self.placement.view() < view {
            self.early = Some((until, view));
        } else if self.lease.renew(now, until) {
            for id in self.rooms().collect::<Vec<_>>() {
                self.confirm(now, &id, finder);
            }
        }
    }

    /// Retries a renewal that was waiting for a view.
    pub(super) fn retry_renewal(&mut self, now: Time, finder: &mut Finder) {
        if let Some((until, view)) = self.early.take() {
            self.handle_renewed(now, until, view, finder);
        }
    }

    /// Notes that a room's state is being sent to another host, which may run it from now on.
    pub(super) fn doubt(&mut self, id: &RoomId) {
        if let Some(room) = self.room_mut(id) {
            room.confirmed = None;
        }
    }

    /// Asks a strict room's owner to confirm it, unless the room is running or the lease has lapsed.
    pub(super) fn confirm(&mut self, now: Time, id: &RoomId, finder: &mut Finder) {
        let Some(period) = self.lease.period(now) else { return };
        let is_strict = self.strict.contains(&id.key.service);
        if is_strict && self.room_mut(id).is_some_and(|room| room.confirmed != Some(period)) {
            let search = finder.find(now, id.key.clone(), FindMode::Confirm(id.token));
            self.searches.insert(search, (id.clone(), period));
        }
    }

    /// Handles a lookup's result if the host started that lookup.
    pub(super) fn handle_found(
        &mut self,
        now: Time,
        search: u64,
        found: &Found,
        finder: &mut Finder,
    ) -> bool {
        let Some((id, period)) = self.searches.remove(&search) else { return false };
        let node = self.node;
        let Some(room) = self.room_mut(&id) else { return true };

        match found {
            Found::At { host, token } if (*host, *token) == (node, id.token) => {
                room.confirmed = room.confirmed.max(Some(period));
                self.out.push_back(RoomOutput::Confirmed(id));
            }
            Found::At { .. } => self.out.push_back(RoomOutput::End(id)),
            _ => self.confirm(now, &id, finder),
        }
        true
    }

    /// Adds a room that moved here. Returns `false` if another room was opened with its key in the meantime.
    pub(super) fn take(&mut self, id: &RoomId) -> bool {
        let is_free = self.is_free(&id.key);
        if is_free {
            let room = Room {
                token: id.token,
                opener: None,
                is_called: true,
                is_unstored: false,
                confirmed: None,
                next: None,
            };
            self.rooms.insert(id.key.map_key(), room);
        } else {
            self.report_end(id, false);
        }
        is_free
    }

    /// Handles an incoming room that failed to start, which its original host may then keep.
    pub(super) fn handle_not_begun(&mut self, now: Time, id: &RoomId) {
        if let Some(room) = self.room_mut(id) {
            room.is_called = false;
        }
        self.handle_ended(now, id);
    }

    /// Handles a room ending.
    pub(super) fn handle_ended(&mut self, now: Time, id: &RoomId) {
        let Some(Room { is_called, next, .. }) = self.room_mut(id).map(|room| *room) else { return };
        self.rooms.remove(&id.key.map_key());
        if is_called {
            self.ended.add(id);
        }
        self.report_end(id, is_called);
        if let Some((token, opener)) = next {
            self.handle_open(now, opener, RoomId { key: id.key.clone(), token });
        }
    }

    /// Notifies the owner that this host does not have a room.
    pub(super) fn report_end(&mut self, id: &RoomId, has_run: bool) {
        if let Some(owner) = self.placement.owner(id.key.partition()) {
            let [running, ended] = ended::reported(id.clone());
            let rooms = if has_run { vec![running, ended] } else { vec![ended] };
            self.send(owner, RoomMessage::Hosted(Hosted { rooms, ..self.hosted() }));
        }
    }

    /// Sends owners the share of time that this node spends on rooms. The same load is news if the number of
    /// rooms has changed, because owners count new rooms as average ones until they are measured.
    pub(super) fn set_load(&mut self, load: u32) {
        if self.load == load && self.measured_rooms == self.rooms.len() {
            return;
        }

        self.load = load;
        self.measured_rooms = self.rooms.len();
        for owner in self.placement.clone().nodes() {
            self.send(*owner, RoomMessage::Hosted(self.hosted()));
        }
    }

    pub(super) fn handle_view(&mut self, placement: &Arc<Placement>) {
        if placement.view() <= self.placement.view() {
            return;
        }
        let old = std::mem::replace(&mut self.placement, placement.clone());
        for owner in placement.nodes() {
            self.report(*owner, |partition| placement.is_gained(&old, partition));
        }
    }

    /// Handles an outbound link going up or down.
    pub(super) fn handle_link(&mut self, node: NodeId, is_up: bool) {
        if !is_up {
            self.linked.remove(&node);
        } else if self.linked.insert(node) && self.placement.nodes().contains(&node) {
            self.report(node, |_| true);
        }
    }

    /// Handles an owner's request to open a room.
    pub(super) fn handle_open(&mut self, now: Time, owner: NodeId, id: RoomId) {
        let is_outdated = id.token.view() < self.placement.view();
        let period = self.lease.period(now);

        match self.rooms.get_mut(&id.key.map_key()) {
            _ if is_outdated || (period.is_none() && self.strict.contains(&id.key.service)) => {
                let result = Err(OpenError::Rejected);
                self.send(owner, RoomMessage::Opened { room: id, result });
            }
            None => {
                let token = id.token;
                let opener = Some(owner);
                let room = Room {
                    token,
                    opener,
                    is_called: false,
                    is_unstored: false,
                    confirmed: period,
                    next: None,
                };
                self.rooms.insert(id.key.map_key(), room);
                self.out.push_back(RoomOutput::Open(id));
            }
            // The owner didn't know about this room. End it before starting the newer one.
            Some(room) if room.token < id.token => {
                room.next = Some((id.token, owner));
                let previous = RoomId { token: room.token, ..id };
                self.out.push_back(RoomOutput::End(previous));
            }
            Some(_) => {}
        }
    }

    /// Handles an owner's request to end a room. A former owner doesn't know whether the current one has
    /// found the room; a newer owner asks again when it receives this host's report.
    pub(super) fn handle_shut(&mut self, owner: NodeId, id: RoomId) {
        if self.placement.owner(id.key.partition()) != Some(owner) {
            return;
        }
        let Some(room) = self.rooms.get_mut(&id.key.map_key()) else { return };
        if room.token == id.token {
            self.out.push_back(RoomOutput::End(id));
        } else if room.next.as_ref().is_some_and(|(token, _)| *token == id.token) {
            room.next = None;
        }
    }

    /// Ends the rooms opened before `view`, unless a store would reject them or the owners have spared their
    /// service.
    pub(super) fn end_before(&mut self, view: u64, was_spared: impl Fn(&str) -> bool) {
        for ((_, key), room) in &self.rooms {
            let is_stored = self.saved.contains(&key.service) && !room.is_unstored;
            if room.token.view() < view && !is_stored && !was_spared(&key.service) {
                self.out.push_back(RoomOutput::End(RoomId { key: key.clone(), token: room.token }));
            }
        }
    }

    /// Handles another node's lookup among the local rooms.
    pub(super) fn handle_find(&mut self, from: NodeId, find: &Find) {
        let found = match self.rooms.get(&find.key.map_key()) {
            Some(room) if room.is_called => Found::At { host: self.node, token: room.token },
            _ => Found::NoRoom,
        };
        self.send(from, RoomMessage::Found { id: find.id, found });
    }

    /// Sends an owner the rooms in its partitions.
    fn report(&mut self, owner: NodeId, is_meant: impl Fn(Partition) -> bool) {
        let is_meant =
            |partition: Partition| self.placement.owner(partition) == Some(owner) && is_meant(partition);
        let rooms = self.rooms.iter().filter(|((_, key), _)| is_meant(key.partition()));
        let rooms = rooms.map(|((_, key), room)| RoomId { key: key.clone(), token: room.token });
        let rooms = rooms.map(|room| HostedRoom { room, is_ended: false });
        // Put these first so that a room's two entries land in the same message.
        const { assert!(REPORT_ROOMS_MAX.is_multiple_of(2)) };
        let ended = self.ended.rooms().filter(|id| is_meant(id.key.partition())).flat_map(ended::reported);
        let rooms: Vec<HostedRoom> = ended.chain(rooms).collect();

        let mut partitions: Vec<Partition> =
            Partition::all().filter(|partition| is_meant(*partition)).collect();
        let mut chunks = rooms.chunks(REPORT_ROOMS_MAX).peekable();
        loop {
            let rooms = chunks.next().map(<[HostedRoom]>::to_vec).unwrap_or_default();
            let is_last = chunks.peek().is_none();
            let hosted =
                Hosted { rooms, partitions: std::mem::take(&mut partitions), is_last, ..self.hosted() };
            self.send(owner, RoomMessage::Hosted(hosted));
            if is_last {
                return;
            }
        }
    }

    /// A message without rooms.
    fn hosted(&self) -> Hosted {
        Hosted { view: self.placement.view(), load: self.load, ..Hosted::default() }
    }

    fn send(&mut self, to: NodeId, message: RoomMessage) {
        // The report on the next link covers whatever a node misses while disconnected.
        if self.linked.contains(&to) || !message.is_from_opener() {
            self.out.push_back(RoomOutput::Send { to, message });
        }
    }
}
