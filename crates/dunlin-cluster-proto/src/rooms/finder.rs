//! A node's room lookups.
//!
//! A lookup asks the key's owner. If there is no link to the owner, which may have died, it asks all hosts
//! instead. Existing rooms are then found immediately, and only rooms that need opening or are moving wait
//! for the next owner.
//!
//! Invariants: a lookup resolves exactly once, by its deadline; only a response to its latest request counts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use dunlin_ids::NodeId;

use super::limits::{FIND_PAUSE, FIND_TIMEOUT, LAST_FIND_TIMEOUT};
use super::message::{Find, FindMode, Found, Hosts, RoomKey, RoomMessage};
use super::output::RoomOutput;
use crate::Time;
use crate::directory::{Partition, Placement};

/// This node's pending lookups.
#[derive(Debug)]
pub(super) struct Finder {
    placement: Arc<Placement>,
    hosts: Arc<Hosts>,
    /// Nodes reachable over an outbound link, plus this node.
    linked: BTreeSet<NodeId>,
    searches: BTreeMap<u64, Search>,
    /// Maps each current request to its lookup.
    requests: BTreeMap<u64, u64>,
    /// The last ID assigned to a lookup or request.
    last: u64,
    /// Lookups ordered by their next timeout.
    due: BTreeSet<(Time, u64)>,
    pub(super) out: VecDeque<RoomOutput>,
}

#[derive(Debug)]
struct Search {
    key: RoomKey,
    partition: Partition,
    mode: FindMode,
    /// The deadline for finding a room.
    until: Time,
    /// The latest request's ID.
    request: u64,
    /// The owner that was asked; `None` if hosts were asked.
    owner: Option<NodeId>,
    /// The lookup's time in `due`.
    armed: Time,
}

impl Finder {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            placement: Arc::default(),
            hosts: Arc::default(),
            linked: BTreeSet::from([node]),
            searches: BTreeMap::new(),
            requests: BTreeMap::new(),
            last: 0,
            due: BTreeSet::new(),
            out: VecDeque::new(),
        }
    }

    /// Starts a lookup and returns its ID.
    pub(super) fn find(&mut self, now: Time, key: RoomKey, mode: FindMode) -> u64 {
        let until = now + if self.do_all_hosts_stop() { LAST_FIND_TIMEOUT } else { FIND_TIMEOUT };
        let id = self.next_number();
        let partition = key.partition();
        let search = Search { key, partition, mode, until, request: 0, owner: None, armed: until };
        self.searches.insert(id, search);
        self.due.insert((until, id));
        self.ask(id);
        id
    }

    /// Cancels a lookup.
    pub(super) fn forget(&mut self, id: u64) {
        if let Some(search) = self.searches.remove(&id) {
            self.due.remove(&(search.armed, id));
            self.requests.remove(&search.request);
        }
    }

    /// Whether a key's owner is currently reachable.
    pub(super) fn reaches_owner(&self, key: &RoomKey) -> bool {
        self.placement.owner(key.partition()).is_some_and(|owner| self.linked.contains(&owner))
    }

    /// Whether this node has a link to another one.
    pub(super) fn is_linked(&self, node: NodeId) -> bool {
        self.linked.contains(&node)
    }

    pub(super) fn handle_view(&mut self, placement: &Arc<Placement>) {
        if placement.view() > self.placement.view() {
            self.placement = placement.clone();
            self.ask_where(|_| true);
        }
    }

    pub(super) fn handle_hosts(&mut self, now: Time, hosts: &Arc<Hosts>) {
        self.hosts = hosts.clone();
        if self.do_all_hosts_stop() {
            for (id, armed) in self.due.iter().map(|(armed, id)| (*id, *armed)).collect::<Vec<_>>() {
                self.searches
                    .entry(id)
                    .and_modify(|search| search.until = search.until.min(now + LAST_FIND_TIMEOUT));
                self.arm(id, armed);
            }
        }
    }

    fn do_all_hosts_stop(&self) -> bool {
        !self.hosts.is_empty() && self.hosts.values().all(|host| !host.takes_new)
    }

    /// Handles an outbound link going up or down.
    pub(super) fn handle_link(&mut self, node: NodeId, is_up: bool) {
        if is_up {
            self.linked.insert(node);
        } else {
            self.linked.remove(&node);
        }
        let placement = self.placement.clone();
        self.ask_where(|search| search.owner.is_none() || placement.owner(search.partition) == Some(node));
    }

    pub(super) fn handle_found(&mut self, now: Time, request: u64, found: Found) {
        let Some(id) = self.requests.get(&request).copied() else { return };
        let Some(search) = self.searches.get(&id) else { return };
        match found {
            // Another host may have the room, or the next owner opens it.
            Found::NoRoom if search.owner.is_none() => {}
            Found::NewerView | Found::Unavailable => {
                self.requests.remove(&request);
                self.arm(id, now + FIND_PAUSE);
            }
            found => self.finish(id, found),
        }
    }

    /// Handles timeouts.
    pub(super) fn handle_timeout(&mut self, now: Time) {
        while let Some(&(at, id)) = self.due.first()
            && at <= now
        {
            let Some(search) = self.searches.get(&id) else { return };
            let until = search.until;
            if until <= now {
                self.finish(id, Found::NoHost);
            } else {
                self.arm(id, until);
                self.ask(id);
            }
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.due.first().map(|(at, _)| *at)
    }

    fn next_number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    /// Asks the owner, or all hosts if the owner isn't linked. Only the owner can settle a move.
    fn ask(&mut self, id: u64) {
        let request = self.next_number();
        let Some(search) = self.searches.get_mut(&id) else { return };
        self.requests.remove(&search.request);
        self.requests.insert(request, id);
        search.request = request;
        search.owner = match self.placement.owner(search.partition) {
            Some(owner) if self.linked.contains(&owner) => Some(owner),
            _ => None,
        };

        let key = &search.key;
        let message = |view, mode| RoomMessage::Find(Find { id: request, view, key: key.clone(), mode });
        if let Some(owner) = search.owner {
            let message = message(self.placement.view(), search.mode);
            return self.out.push_back(RoomOutput::Send { to: owner, message });
        }

        if !search.mode.is_by_key() {
            return;
        }
        let hosts = self.hosts.iter().filter(|(_, offer)| offer.services.contains(&key.service));
        for (host, _) in hosts.filter(|(host, _)| self.linked.contains(host)) {
            self.out.push_back(RoomOutput::Send { to: *host, message: message(0, FindMode::Look) });
        }
    }

    fn ask_where(&mut self, is_meant: impl Fn(&Search) -> bool) {
        let meant = self.searches.iter().filter(|(_, search)| is_meant(search)).map(|(id, _)| *id);
        for id in meant.collect::<Vec<_>>() {
            self.ask(id);
        }
    }

    /// Sets a lookup's next timeout.
    fn arm(&mut self, id: u64, at: Time) {
        let Some(search) = self.searches.get_mut(&id) else { return };
        self.due.remove(&(search.armed, id));
        search.armed = at.min(search.until);
        self.due.insert((search.armed, id));
    }

    fn finish(&mut self, id: u64, found: Found) {
        self.forget(id);
        self.out.push_back(RoomOutput::Found { search: id, found });
    }
}
