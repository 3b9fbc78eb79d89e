//! A node of the directory of rooms: it searches, owns keys, and has rooms, which can move. Messages between these parts of one node are delivered here.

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
use crate::limits::CARRY_TIMEOUT;
use crate::login::Time;
use crate::placement::Placement;

/// A node of the directory of rooms. After each other call, [`poll_output`](Self::poll_output) must be called until it returns `None`. At
/// [`next_timeout`](Self::next_timeout), [`handle_timeout`](Self::handle_timeout) must be called.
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
    /// The [load](Self::set_load) of a node that cannot run a further room now. It gets none while another node can.
    pub const LOAD_BLOCKED: u32 = u32::MAX;

    /// A node without a view. Searches wait for one.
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

    /// Notes that a store refuses the rooms of a service once they were replaced. So they continue when this node returns after an absence, even if a
    /// host that may have had their successors is lost.
    pub fn add_saved_service(&mut self, service: &str) {
        self.host.saved.insert(service.into());
    }

    /// Multiplies the time for which a room that moves waits for its next host, for links that may be slow. Call it before the first move.
    pub fn set_slowness(&mut self, factor: u32) {
        self.mover.carry_timeout = CARRY_TIMEOUT.saturating_mul(factor);
    }

    /// Sets how long hosts keep their rooms after the registry has gone back to a state without them. It must
    /// exceed the TTL of their records. Default: 6 s.
    pub const fn set_rollback_wait(&mut self, wait: Time) {
        self.rollback.wait = Some(wait);
    }

    /// Sets whether a room of this owner that fails to open with code 503 is tried on a second host. It is by
    /// default.
    pub const fn set_retries_opening(&mut self, retries: bool) {
        self.owner.retries_opening = retries;
    }

    /// The host that has sent the room of [`RoomOutput::Begin`].
    #[must_use]
    pub fn sender_of(&self, room: &RoomId) -> Option<NodeId> {
        self.mover.sender_of(room)
    }

    /// Starts to search for a room, and returns the number of the search. [`RoomOutput::Found`] reports the result.
    pub fn find(&mut self, now: Time, key: RoomKey, mode: FindMode) -> u64 {
        self.now = now;
        self.finder.find(now, key, mode)
    }

    /// Another host that should create a room in place of this one, because it has less load. `key` is the
    /// random key that the room would get here.
    pub fn better_creator(&mut self, key: &RoomKey) -> Option<NodeId> {
        self.owner.choose_creator(key, self.node)
    }

    /// Ends a search whose result is not needed.
    pub fn forget(&mut self, search: u64) {
        self.finder.forget(search);
    }

    /// Whether the owner of a key can be asked now.
    #[must_use]
    pub fn reaches_owner(&self, key: &RoomKey) -> bool {
        self.finder.reaches_owner(key)
    }

    /// A room of [`RoomOutput::Open`] is open, or could not be opened.
    pub fn handle_opened(&mut self, now: Time, room: &RoomId, result: Result<(), OpenError>) {
        self.now = now;
        self.host.handle_opened(now, room, result);
    }

    /// A room of this node has got its first call. From then on it is found without its owner, too.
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

    /// A room of this node has ended.
    pub fn handle_ended(&mut self, now: Time, room: &RoomId) {
        self.now = now;
        self.host.handle_ended(now, room);
        self.mover.handle_ended(room);
    }

    /// Starts to move a room of this node to another one. [`RoomOutput::Moved`] or [`RoomOutput::Kept`] reports the result.
    pub fn move_room(&mut self, now: Time, room: RoomId) {
        self.now = now;
        self.mover.start(now, room, &mut self.finder);
    }

    /// Notes to which host a room should move next. It has an effect on the owner of the room, before the request
    /// of [`move_room`](Self::move_room) arrives there. The owner selects another host if that one cannot take it.
    pub fn handle_wish(&mut self, key: &RoomKey, next: NodeId) {
        self.owner.handle_wish(key, next);
    }

    /// A room of [`RoomOutput::Stop`] has stopped. Without its state it cannot move.
    pub fn handle_stopped(&mut self, now: Time, room: &RoomId, state: Option<Bytes>) {
        self.now = now;
        if state.is_some() {
            self.host.doubt(room);
        }
        self.mover.handle_stopped(now, room, state, &self.finder);
    }

    /// A room of [`RoomOutput::Read`] was read, or could not be.
    pub fn handle_read(&mut self, now: Time, room: &RoomId, is_read: bool) {
        self.now = now;
        self.mover.handle_read(now, room, is_read, &mut self.finder);
    }

    /// A room of [`RoomOutput::Begin`] has begun, or could not begin.
    pub fn handle_begun(&mut self, now: Time, room: &RoomId, has_begun: bool) {
        self.now = now;
        if !has_begun {
            self.host.handle_not_begun(now, room);
        }
        self.mover.answer(room, has_begun);
    }

    /// This node's record in the registry was renewed: its strict rooms may run until `until`, which has to be before the record could expire. If the node
    /// [`is_cut_off`](Self::is_cut_off), `view` is the number of the view that the registry had after the renewal; otherwise it may be 0.
    pub fn handle_renewed(&mut self, now: Time, until: Time, view: u64) {
        self.now = now;
        self.host.handle_renewed(now, until, view, &mut self.finder);
    }

    /// Whether this node could not renew its record in time, so that no strict room runs.
    #[must_use]
    pub fn is_cut_off(&self, now: Time) -> bool {
        self.host.is_cut_off(now)
    }

    /// Until when a strict room of this node may run handlers and ticks, unless the record is renewed; `None` if it may not start one now.
    #[must_use]
    pub fn runs_until(&self, now: Time, room: &RoomId) -> Option<Time> {
        self.host.runs_until(now, room)
    }

    /// Whether this node decides about some keys. A node that stops does so until the others have replaced it.
    #[must_use]
    pub fn is_owner(&self) -> bool {
        self.owner.has_partitions()
    }

    /// Sets the share of time that this node works for rooms, in thousandths. Nodes with less load get more rooms.
    pub fn set_load(&mut self, now: Time, load: u32) {
        self.now = now;
        self.host.set_load(load);
    }

    /// Takes a new view. Earlier views are ignored.
    pub fn handle_view(&mut self, now: Time, placement: &Arc<Placement>) {
        self.now = now;
        // The host refuses outdated requests before a later owner gets its report.
        self.host.handle_view(placement);
        self.owner.handle_view(now, placement);
        self.finder.handle_view(placement);
        self.absence.handle_view(placement, |owner| self.finder.is_linked(owner));
        self.end_outdated();
        self.host.retry_renewal(now, &mut self.finder);
    }

    /// Takes the revision of the registry, and that at which the record of each node was created. Must be
    /// called before the list of hosts from these records.
    pub fn handle_records(&mut self, now: Time, revision: u64, records: BTreeMap<NodeId, u64>) {
        self.now = now;
        self.absence.revived.extend(self.rollback.handle_records(now, revision, records));
    }

    /// Takes the list of all hosts, including this node. Must be called before the first view.
    pub fn handle_hosts(&mut self, now: Time, hosts: &Arc<Hosts>) {
        self.now = now;
        self.host.handle_hosts(hosts);
        self.rollback.handle_hosts(hosts);
        self.owner.handle_hosts(now, &self.rollback.hosts());
        self.finder.handle_hosts(now, hosts);
        self.absence.handle_hosts(hosts);
        self.end_outdated();
    }

    /// Takes the hosts that are unfit. Must be called before a view that lacks them. After a change of
    /// the absent ones, call [`handle_hosts`](Self::handle_hosts).
    pub fn handle_unfit(&mut self, now: Time, unfit: Unfit) {
        self.now = now;
        self.absence.is_cut_off = unfit.cut_off.contains(&self.node);
        self.absence.spared.clone_from(&unfit.spared);
        self.owner.handle_unfit(now, unfit);
    }

    /// Ends the rooms of this node that a lost host may have replaced.
    fn end_outdated(&mut self) {
        if let Some(view) = self.absence.poll_outdated(|host| self.owner.is_lost(host)) {
            self.host.end_before(view, |service| self.absence.was_spared(service));
        }
    }

    /// A link from this node to another one has begun or ended. It carries messages with [`RoomMessage::is_from_opener`], and their answers.
    pub fn handle_link(&mut self, now: Time, node: NodeId, is_up: bool) {
        self.now = now;
        self.host.handle_link(node, is_up);
        self.finder.handle_link(node, is_up);
        if !is_up {
            self.mover.handle_link_end(now, node, &mut self.finder);
        }
    }

    /// A link from another node to this one has begun or ended.
    pub fn handle_host_link(&mut self, now: Time, host: NodeId, is_up: bool) {
        self.now = now;
        self.owner.handle_host_link(now, host, is_up);
        self.end_outdated();
    }

    /// Takes a message of another node.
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
                self.mover.handle_carry(from, carry, is_free);
            }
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

    /// The next thing to do.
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
                    // The room was between two hosts.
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
        output.or_else(|| self.mover.out.pop_front()).or_else(|| {
            let (to, message) = self.owner.out.pop_front()?;
            Some(RoomOutput::Send { to, message })
        })
    }

    /// The rooms in the partitions of this node, each with its host.
    pub fn owned_rooms(&self) -> impl Iterator<Item = (RoomId, NodeId)> {
        self.owner.rooms()
    }

    /// The rooms of this node, as their owners know them.
    pub fn hosted_rooms(&self) -> impl Iterator<Item = RoomId> {
        self.host.rooms()
    }
}
