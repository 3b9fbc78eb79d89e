//! One node's room directory, which looks up, owns, hosts and moves rooms, and routes local messages between
//! these roles.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use dunlin_ids::NodeId;

use super::absence::Absence;
use super::finder::Finder;
use super::host::Host;
use super::message::{FindMode, Hosts, OpenError, RoomId, RoomKey, RoomMessage};
use super::mover::Mover;
use super::output::RoomOutput;
use super::owner::Owner;
use super::rollback::Rollback;
use super::unfit::Unfit;
use crate::Time;
use crate::directory::Placement;

/// One node's room directory. After any other call, call [`poll_output`](Self::poll_output) until it returns
/// `None`. Call [`handle_timeout`](Self::handle_timeout) when [`next_timeout`](Self::next_timeout) is
/// reached.
#[derive(Debug)]
pub struct RoomDirectory {
    node: NodeId,
    now: Time,
    absence: Absence,
    finder: Finder,
    host: Host,
    mover: Mover,
    owner: Owner,
    rollback: Rollback,
}

impl RoomDirectory {
    /// The [load](Self::set_load) of a node that currently can't run another room. It is assigned none as
    /// long as another node can.
    pub const LOAD_BLOCKED: u32 = u32::MAX;

    /// Added to the [load](Self::set_load) of a full node. It is assigned rooms only if all others are full
    /// or blocked.
    pub const LOAD_FULL: u32 = 1 << 30;

    /// Creates a directory with no view. Lookups wait for one.
    #[must_use]
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            now: Time::ZERO,
            absence: Absence::new(node),
            finder: Finder::new(node),
            host: Host::new(node),
            mover: Mover::new(node),
            owner: Owner::new(node),
            rollback: Rollback::default(),
        }
    }

    /// Notes that a store fences off this service's replaced rooms. Its rooms therefore continue when this
    /// node returns from an absence, even if a host that may have run their successors is lost.
    pub fn add_saved_service(&mut self, service: &str) {
        self.host.saved.insert(service.into());
    }

    /// Scales how long a moving room waits for its next host, to allow for slow links. Call this before the
    /// first move.
    pub const fn set_slowness(&mut self, factor: u32) {
        self.mover.slowness = factor;
    }

    /// Sets how long hosts keep their rooms after the registry rolls back to a state without them. Must
    /// exceed their records' TTL. Defaults to 6 s.
    pub const fn set_rollback_wait(&mut self, wait: Time) {
        self.rollback.wait = Some(wait);
    }

    /// The host that sent the room in [`RoomOutput::Begin`].
    #[must_use]
    pub fn sender_of(&self, room: &RoomId) -> Option<NodeId> {
        self.mover.sender_of(room)
    }

    /// Starts a room lookup and returns its ID. [`RoomOutput::Found`] reports the result.
    pub fn find(&mut self, now: Time, key: RoomKey, mode: FindMode) -> u64 {
        self.now = now;
        self.finder.find(now, key, mode)
    }

    /// Returns a less loaded host that should create the room instead of this one. `key` is the random key
    /// that the room would get here.
    pub fn better_creator(&mut self, key: &RoomKey) -> Option<NodeId> {
        self.owner.choose_creator(key, self.node)
    }

    /// Cancels a lookup.
    pub fn forget(&mut self, search: u64) {
        self.finder.forget(search);
    }

    /// Whether a key's owner is currently reachable.
    #[must_use]
    pub fn reaches_owner(&self, key: &RoomKey) -> bool {
        self.finder.reaches_owner(key)
    }

    /// Reports the result of [`RoomOutput::Open`].
    pub fn handle_opened(&mut self, now: Time, room: &RoomId, result: Result<(), OpenError>) {
        self.now = now;
        self.host.handle_opened(now, room, result);
    }

    /// Notes that a local room received its first call. From then on it can be found even without its owner.
    pub fn handle_called(&mut self, room: &RoomId) {
        self.host.handle_called(room);
    }

    /// Notes that a room of a [saved service](Self::add_saved_service) isn't in its store yet. A successor
    /// would leave no token there, so after an absence the room ends like one without a store.
    pub fn handle_unstored(&mut self, room: &RoomId) {
        self.host.set_unstored(room, true);
    }

    /// Notes that such a room was saved. Returns `false`, and has no effect, while this node still awaits the
    /// reports that show whether the room was replaced during an absence.
    pub fn handle_stored(&mut self, room: &RoomId) -> bool {
        let is_resolved = self.absence.is_resolved();
        if is_resolved {
            self.host.set_unstored(room, false);
        }
        is_resolved
    }

    /// Notes that a local room ended.
    pub fn handle_ended(&mut self, now: Time, room: &RoomId) {
        self.now = now;
        self.host.handle_ended(now, room);
        self.mover.handle_ended(room);
    }

    /// Starts moving a local room to another node: to `preferred_host` if that can take the room, and
    /// otherwise to the owner's choice. [`RoomOutput::Moved`] or [`RoomOutput::Kept`] reports the result.
    pub fn move_room(&mut self, now: Time, room: RoomId, preferred_host: Option<NodeId>) {
        self.now = now;
        self.mover.start(now, room, preferred_host, &mut self.finder);
    }

    /// Reports the result of [`RoomOutput::Stop`]. The room cannot move if `state` is `None`.
    pub fn handle_stopped(&mut self, now: Time, room: &RoomId, state: Option<Bytes>) {
        self.now = now;
        if state.is_some() {
            self.host.doubt(room);
        }
        self.mover.handle_stopped(now, room, state, &self.finder);
    }

    /// Reports the result of [`RoomOutput::Read`].
    pub fn handle_read(&mut self, now: Time, room: &RoomId, is_read: bool) {
        self.now = now;
        self.mover.handle_read(now, room, is_read, &mut self.finder);
    }

    /// Reports the result of [`RoomOutput::Begin`].
    pub fn handle_begun(&mut self, now: Time, room: &RoomId, has_begun: bool) {
        self.now = now;
        if !has_begun {
            self.host.handle_not_begun(now, room);
        }
        self.mover.respond(room, has_begun);
    }

    /// Notes that this node's registry record was renewed. Its strict rooms may run until `until`, which must
    /// precede the record's earliest possible expiry. If the node [`is_cut_off`](Self::is_cut_off), `view` is
    /// the registry's view number after the renewal; otherwise it may be 0.
    pub fn handle_renewed(&mut self, now: Time, until: Time, view: u64) {
        self.now = now;
        self.host.handle_renewed(now, until, view, &mut self.finder);
    }

    /// Whether this node could not renew its record in time, so that no strict room runs.
    #[must_use]
    pub fn is_cut_off(&self, now: Time) -> bool {
        self.host.is_cut_off(now)
    }

    /// The deadline for a local strict room to run handlers and ticks, unless the record is renewed. Returns
    /// `None` if it may not start one now.
    #[must_use]
    pub fn runs_until(&self, now: Time, room: &RoomId) -> Option<Time> {
        self.host.runs_until(now, room)
    }

    /// Whether this node owns any keys. A stopping node does until the others have replaced it.
    #[must_use]
    pub fn is_owner(&self) -> bool {
        self.owner.has_partitions()
    }

    /// Sets the share of time that this node spends on rooms, in thousandths. Less loaded nodes get more
    /// rooms.
    pub fn set_load(&mut self, now: Time, load: u32) {
        self.now = now;
        self.host.set_load(load);
    }

    /// Applies a new view. Older views are ignored.
    pub fn handle_view(&mut self, now: Time, placement: &Arc<Placement>) {
        self.now = now;
        // The host must reject stale requests before a newer owner receives its report.
        self.host.handle_view(placement);
        self.owner.handle_view(now, placement);
        self.finder.handle_view(placement);
        self.absence.handle_view(placement, |owner| self.finder.is_linked(owner));
        self.end_outdated();
        self.host.retry_renewal(now, &mut self.finder);
    }

    /// Sets the registry's revision and the creation revision of each node's record. Must be called before
    /// passing the host list derived from these records.
    pub fn handle_records(&mut self, now: Time, revision: u64, records: BTreeMap<NodeId, u64>) {
        self.now = now;
        self.absence.revived.extend(self.rollback.handle_records(now, revision, records));
    }

    /// Sets the list of hosts, including this node. Must be called before the first view.
    pub fn handle_hosts(&mut self, now: Time, hosts: &Arc<Hosts>) {
        self.now = now;
        self.host.handle_hosts(hosts);
        self.rollback.handle_hosts(hosts);
        self.owner.handle_hosts(now, &self.rollback.hosts());
        self.finder.handle_hosts(now, hosts);
        self.absence.handle_hosts(hosts);
        self.end_outdated();
    }

    /// Sets the unfit (unhealthy) hosts. Must be called before a view that excludes them. If the absent hosts
    /// changed, call [`handle_hosts`](Self::handle_hosts) afterward.
    pub fn handle_unfit(&mut self, now: Time, unfit: Unfit) {
        self.now = now;
        self.absence.is_cut_off = unfit.cut_off.contains(&self.node);
        self.absence.spared.clone_from(&unfit.spared);
        self.owner.handle_unfit(now, unfit);
    }

    /// Ends the local rooms that a lost host may have replaced.
    fn end_outdated(&mut self) {
        if let Some(view) = self.absence.poll_outdated(|host| self.owner.is_lost(host)) {
            self.host.end_before(view, |service| self.absence.was_spared(service));
        }
    }

    /// Handles an outbound link going up or down. The link carries [`RoomMessage::is_from_opener`] messages
    /// and their responses.
    pub fn handle_link(&mut self, now: Time, node: NodeId, is_up: bool) {
        self.now = now;
        self.host.handle_link(node, is_up);
        self.finder.handle_link(node, is_up);
        if !is_up {
            self.mover.handle_link_end(now, node, &mut self.finder);
        }
    }

    /// Handles an inbound link going up or down.
    pub fn handle_host_link(&mut self, now: Time, host: NodeId, is_up: bool) {
        self.now = now;
        self.owner.handle_host_link(now, host, is_up);
        if !is_up {
            self.mover.handle_host_link_end(host);
        }
        self.end_outdated();
    }

    /// Handles a message from another node.
    pub fn handle_message(&mut self, now: Time, from: NodeId, message: RoomMessage) {
        self.now = now;

        match message {
            RoomMessage::Find(find) if find.view == 0 => self.host.handle_find(from, &find),
            RoomMessage::Find(find) => self.owner.handle_find(now, from, find),
            RoomMessage::Found { id, found } => self.finder.handle_found(now, id, found),
            RoomMessage::Open(room) => self.host.handle_open(now, from, room),
            RoomMessage::Opened { room, result } => self.owner.handle_opened(now, from, &room, result),
            RoomMessage::Shut(room) => self.host.handle_shut(from, room),
            RoomMessage::Hosted(hosted) => {
                self.absence.handle_hosted(from, &hosted);
                self.owner.handle_hosted(now, from, hosted);
            }
            RoomMessage::Carry(carry) => {
                let is_free = self.host.is_free(&carry.room.key);
                self.mover.handle_carry(now, from, carry, is_free);
            }
            RoomMessage::PieceAck(ack) => self.mover.handle_piece_ack(now, from, &ack),
            RoomMessage::Carried(carried) => {
                self.mover.handle_carried(now, from, &carried, &mut self.finder);
            }
        }
    }

    /// Handles timeouts.
    pub fn handle_timeout(&mut self, now: Time) {
        self.now = now;
        if self.rollback.handle_timeout(now) {
            self.owner.handle_hosts(now, &self.rollback.hosts());
            self.end_outdated();
        }
        self.owner.handle_timeout(now);
        self.mover.handle_timeout(now, &mut self.finder);
        self.finder.handle_timeout(now);
    }

    /// When [`handle_timeout`](Self::handle_timeout) must be called next.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Time> {
        let parts = [self.owner.next_timeout(), self.finder.next_timeout(), self.mover.next_timeout()];
        parts.into_iter().flatten().chain(self.rollback.next_timeout()).min()
    }

    /// Returns the next action to perform.
    pub fn poll_output(&mut self) -> Option<RoomOutput> {
        loop {
            match self.next_output()? {
                RoomOutput::Send { to, message } if to == self.node => {
                    self.handle_message(self.now, to, message);
                }
                RoomOutput::Found { search, found } => {
                    if !self.host.handle_found(self.now, search, &found, &mut self.finder)
                        && !self.mover.handle_found(search, &found, &mut self.host)
                    {
                        return Some(RoomOutput::Found { search, found });
                    }
                }
                output => {
                    // The room was in transit.
                    if let RoomOutput::Begin(room) | RoomOutput::Kept(room) = &output {
                        self.host.confirm(self.now, room, &mut self.finder);
                    }
                    return Some(output);
                }
            }
        }
    }

    fn next_output(&mut self) -> Option<RoomOutput> {
        let output = self.host.out.pop_front().or_else(|| self.finder.out.pop_front());
        output.or_else(|| self.mover.poll_output()).or_else(|| {
            let (to, message) = self.owner.out.pop_front()?;
            Some(RoomOutput::Send { to, message })
        })
    }

    /// The rooms in this node's partitions, each with its host.
    pub fn owned_rooms(&self) -> impl Iterator<Item = (RoomId, NodeId)> {
        self.owner.rooms()
    }

    /// This node's rooms, as known to their owners.
    pub fn hosted_rooms(&self) -> impl Iterator<Item = RoomId> {
        self.host.rooms()
    }
}
