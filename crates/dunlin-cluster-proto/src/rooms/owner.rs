//! Maps each key in this node's partitions to its room's host.
//!
//! Invariants: each token is greater than any that this node has issued or seen; a room is opened once all
//! hosts have reported for its partition, or have had enough time to; an entry is removed along with its
//! room, its host's record, or its partition.
//!
//! `owner/choice.rs` selects hosts, `owner/reports.rs` applies their reports, and `owner/moves.rs`
//! arbitrates moves.

mod choice;
mod moves;
mod reports;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use dunlin_ids::NodeId;

use super::ended::Ended;
use super::limits::{HOST_WAIT, OPEN_TIMEOUT};
use super::message::{
    Find, FindMode, Found, HostOffer, Hosts, OpenError, RoomError, RoomId, RoomKey, RoomMessage,
};
use super::unfit::Unfit;
use crate::Time;
use crate::directory::limits::VIEW_WAIT;
use crate::directory::token::RoomToken;
use crate::directory::{Authority, Partition, Placement, Tenure};

/// The error code for failures caused by the host rather than the room, such as an unreachable store.
const UNAVAILABLE: u32 = 503;

/// This node's owner role.
#[derive(Debug)]
pub(super) struct Owner {
    tenure: Tenure<HostData>,
    /// The hosts in the registry.
    listed: Arc<Hosts>,
    /// The listed hosts, plus those that have left the registry but are still in the view.
    hosts: Arc<Hosts>,
    unfit: Unfit,
    entries: BTreeMap<Partition, BTreeMap<RoomKey, Entry>>,
    /// Entry count per service and host.
    counts: BTreeMap<(Arc<str>, NodeId), u32>,
    ended: Ended,
    /// Partitions that hosts have reported for a view this node doesn't have yet, each with that view.
    early: BTreeMap<Partition, u64>,
    /// Requests waiting for a view, reports or a host.
    waiting: Vec<WaitingFind>,
    /// Their earliest deadline.
    waiting_until: Option<Time>,
    /// Rooms being opened, ordered by when the owner will try another host.
    opening: BTreeSet<(Time, RoomKey)>,
    newest: RoomToken,
    /// Messages to other nodes and to this one.
    pub(super) out: VecDeque<(NodeId, RoomMessage)>,
}

/// Per-host state other than rooms.
#[derive(Debug, Default)]
struct HostData {
    /// Rooms from a previous link that the host hasn't reported on the current one.
    unconfirmed: BTreeSet<RoomId>,
    /// The view of its last report, if this node did not have that view yet.
    early_view: u64,
    /// The load in its last message.
    load: u32,
    /// Its rooms in this node's partitions when that load was measured.
    measured_rooms: u32,
    /// Rooms sent to it since then that it hasn't taken yet.
    arriving: u32,
}

/// A key's room.
#[derive(Debug)]
struct Entry {
    host: NodeId,
    token: RoomToken,
    /// Set until the room is open.
    opening: Option<Box<Opening>>,
    /// The host that the room is moving to, and its token there.
    next: Option<(NodeId, RoomToken)>,
    /// The next host of its latest attempt to move, even after that has failed.
    tried: Option<NodeId>,
}

impl Entry {
    /// An open room.
    const fn of(host: NodeId, token: RoomToken) -> Self {
        Self { host, token, opening: None, next: None, tried: None }
    }

    const fn found(&self) -> Found {
        Found::At { host: self.host, token: self.token }
    }

    /// Lets a host resume a room. If it still holds the room, the next host can no longer take it.
    fn keep(&mut self, host: NodeId, token: RoomToken) -> Found {
        if (self.host, self.token) == (host, token) {
            self.next = None;
        }
        self.found()
    }
}

#[derive(Debug)]
struct Opening {
    until: Time,
    askers: Vec<Asker>,
    /// The hosts that have already failed to open the room.
    tried: Vec<NodeId>,
    /// The last error that one of them returned.
    failure: Option<RoomError>,
}

/// A node and its request ID.
#[derive(Debug, Clone, Copy)]
struct Asker {
    node: NodeId,
    request: u64,
}

#[derive(Debug)]
struct WaitingFind {
    from: NodeId,
    arrived: Time,
    find: Find,
}

/// The next step for a request.
enum Decision {
    Response(Found),
    Wait(Time),
    /// Share the result of an open that is already in progress.
    Join,
    Open,
    /// The request concerns one of the sender's rooms.
    OfSender,
}

impl Owner {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            tenure: Tenure::new(node),
            listed: Arc::default(),
            hosts: Arc::default(),
            unfit: Unfit::default(),
            entries: BTreeMap::new(),
            counts: BTreeMap::new(),
            ended: Ended::default(),
            early: BTreeMap::new(),
            waiting: Vec::new(),
            waiting_until: None,
            opening: BTreeSet::new(),
            newest: RoomToken::new(0, 0),
            out: VecDeque::new(),
        }
    }

    /// All rooms in this node's partitions, each with its host.
    pub(super) fn rooms(&self) -> impl Iterator<Item = (RoomId, NodeId)> {
        let entries = self.entries.values().flatten();
        entries.map(|(key, entry)| (RoomId { key: key.clone(), token: entry.token }, entry.host))
    }

    /// Whether this node owns any keys.
    pub(super) fn has_partitions(&self) -> bool {
        self.tenure.has_partitions()
    }

    pub(super) fn handle_view(&mut self, now: Time, placement: &Arc<Placement>) {
        if !self.tenure.handle_view(placement) {
            return;
        }

        let reports = self.tenure.reporters.data().map(|(host, data)| (host, data.early_view));
        for (host, view) in reports.filter(|(_, view)| *view <= placement.view()).collect::<Vec<_>>() {
            self.tenure.reporters.set_reported(host, view);
        }
        self.early.retain(|_, view| *view > placement.view());

        let is_kept =
            |partition: &Partition| self.tenure.owns(*partition) || self.early.contains_key(partition);
        let lost = self.entries.keys().copied().filter(|partition| !is_kept(partition));
        for partition in lost.collect::<Vec<_>>() {
            for key in self.keys_where(Some(partition), |_| true) {
                self.remove(&key, &Found::NewerView);
            }
        }

        if self.hosts.len() > self.listed.len() {
            self.handle_hosts(now, &self.listed.clone());
        }
        self.retry_waiting(now);
    }

    /// Sets the list of hosts. An unlisted host's rooms are lost, unless it is still linked, in which case
    /// they count again when it returns.
    pub(super) fn handle_hosts(&mut self, now: Time, hosts: &Arc<Hosts>) {
        // Only a missed view tells a returning host that its rooms may have successors; see `absence.rs`.
        let mut awaited = hosts.clone();
        for (host, offer) in self.hosts.iter().filter(|(host, _)| !hosts.contains_key(host)) {
            if self.tenure.is_in_view(*host) {
                Arc::make_mut(&mut awaited).insert(*host, HostOffer { takes_new: false, ..offer.clone() });
            }
        }
        self.listed = hosts.clone();
        self.hosts = awaited;

        let reporters = self.hosts.keys().chain(self.unfit.absent.keys()).copied().collect();
        self.tenure.reporters.set_listed(&reporters, 0);
        self.drop_lost(now);
        self.retry_waiting(now);
    }

    pub(super) fn handle_unfit(&mut self, now: Time, unfit: Unfit) {
        // A host that is no longer absent may have returned, which only the next list shows.
        if std::mem::replace(&mut self.unfit, unfit).absent == self.unfit.absent {
            self.retry_waiting(now);
        }
    }

    /// Handles an inbound link going up or down. The first message on a link is the host's room report.
    pub(super) fn handle_host_link(&mut self, now: Time, host: NodeId, is_up: bool) {
        let rooms = self.rooms().filter(|(_, other)| is_up && *other == host);
        let unconfirmed = rooms.map(|(room, _)| room).collect();
        let state = self.tenure.reporters.get_mut(host);
        state.is_linked = is_up;
        state.data.unconfirmed = unconfirmed;
        self.drop_lost(now);
        self.retry_waiting(now);
    }

    pub(super) fn handle_find(&mut self, now: Time, from: NodeId, find: Find) {
        self.handle_waiting(now, WaitingFind { from, arrived: now, find });
    }

    /// Handles the result of a host opening a room.
    pub(super) fn handle_opened(
        &mut self,
        now: Time,
        host: NodeId,
        id: &RoomId,
        result: Result<(), OpenError>,
    ) {
        let is_meant =
            |entry: &Entry| (entry.host, entry.token) == (host, id.token) && entry.opening.is_some();
        if !self.entry(&id.key).is_some_and(is_meant) {
            return;
        }
        match result {
            Ok(()) => self.settle(&id.key),
            Err(OpenError::Failed(error)) => self.handle_failed(now, host, &id.key, error),
            Err(OpenError::Rejected) => self.try_another(now, &id.key),
        }
    }

    /// Handles a failure to open a room. If the host may be at fault, retries on a healthy one.
    fn handle_failed(&mut self, now: Time, host: NodeId, key: &RoomKey, error: RoomError) {
        if error.is_node_full()
            && let Some(next) = self.choose_untried(key, host)
        {
            return self.pass_on(key, next, error);
        }

        let is_fit = |other: NodeId| other != host && !self.unfit.avoids(other, &key.service);
        let is_hosts_fault = error.is_node_full() || error.code == UNAVAILABLE;
        let may_succeed = is_hosts_fault && self.takers(&key.service).any(is_fit);
        match self.entry_mut(key).and_then(|entry| entry.opening.as_mut()) {
            Some(opening) if may_succeed && opening.tried.is_empty() => {
                opening.failure = Some(error);
                self.try_another(now, key);
            }
            _ => self.remove(key, &Found::Failed(error)),
        }
    }

    /// Handles timeouts.
    pub(super) fn handle_timeout(&mut self, now: Time) {
        while let Some((until, key)) = self.opening.first()
            && *until <= now
        {
            let key = key.clone();
            self.try_another(now, &key);
        }
        if self.waiting_until.is_some_and(|until| until <= now) {
            self.retry_waiting(now);
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.opening.first().map(|(until, _)| *until).into_iter().chain(self.waiting_until).min()
    }

    fn entry(&self, key: &RoomKey) -> Option<&Entry> {
        self.entries.get(&key.partition())?.get(key)
    }

    fn entry_mut(&mut self, key: &RoomKey) -> Option<&mut Entry> {
        self.entries.get_mut(&key.partition())?.get_mut(key)
    }

    fn keys_where(&self, partition: Option<Partition>, is_meant: impl Fn(&Entry) -> bool) -> Vec<RoomKey> {
        let entries = match partition {
            Some(partition) => self.entries.range(partition..=partition),
            None => self.entries.range(..),
        };
        let entries = entries.flat_map(|(_, entries)| entries).filter(|(_, entry)| is_meant(entry));
        entries.map(|(key, _)| key.clone()).collect()
    }

    fn decide(&self, now: Time, waiting: &WaitingFind) -> Decision {
        let Find { view, key, mode, .. } = &waiting.find;
        let wait = |time, late| {
            let until = waiting.arrived + time;
            if now >= until { late } else { Decision::Wait(until) }
        };

        let is_complete = match self.tenure.authority(*view, key.partition()) {
            Authority::SenderIsBehind => return Decision::Response(Found::NewerView),
            Authority::IsNoOwner => return Decision::Response(Found::Unavailable),
            Authority::IsBehind => return wait(VIEW_WAIT, Decision::Response(Found::Unavailable)),
            Authority::IsIncomplete => self.tenure.has_reports(key.partition(), |host| {
                // An absent host has neither a room with a new key, nor the room that another host asks
                // about.
                let may_have_it =
                    self.hosts.contains_key(&host) || matches!(mode, FindMode::Enter | FindMode::Look);
                may_have_it && self.is_awaited(host, &key.service)
            }),
            Authority::IsComplete => true,
        };

        if !mode.is_by_key() {
            let late = Decision::Response(Found::Unavailable);
            // A host that this node does not know may have lost its strict rooms to others.
            let is_known = !matches!(mode, FindMode::Confirm(_)) || self.listed.contains_key(&waiting.from);
            return if is_complete && is_known { Decision::OfSender } else { wait(HOST_WAIT, late) };
        }

        match self.entry(key) {
            Some(entry) if entry.opening.is_some() => Decision::Join,
            Some(entry) if self.is_awaited(entry.host, &key.service) => {
                if self.hosts.contains_key(&entry.host) && self.tenure.reporters.is_linked(entry.host) {
                    Decision::Response(entry.found())
                } else {
                    wait(HOST_WAIT, Decision::Response(Found::Lost))
                }
            }
            // Another host may run the room.
            _ if !is_complete => wait(HOST_WAIT, Decision::Response(Found::Unavailable)),
            _ if *mode == FindMode::Look => Decision::Response(Found::NoRoom),
            _ => Decision::Open,
        }
    }

    fn handle_waiting(&mut self, now: Time, waiting: WaitingFind) {
        let asker = Asker { node: waiting.from, request: waiting.find.id };
        match self.decide(now, &waiting) {
            Decision::Response(found) => self.respond(asker, found),
            Decision::Wait(until) => {
                self.waiting_until = self.waiting_until.into_iter().chain([until]).min();
                self.waiting.push(waiting);
            }
            Decision::Join => {
                let entry = self.entry_mut(&waiting.find.key);
                if let Some(opening) = entry.and_then(|entry| entry.opening.as_mut()) {
                    opening.askers.push(asker);
                }
            }
            Decision::OfSender => {
                let found = self.decide_for_host(waiting.from, &waiting.find.key, waiting.find.mode);
                self.respond(asker, found);
            }
            Decision::Open => {
                // The existing room's host is unlisted or cut off.
                self.shut(&waiting.find.key);

                let Find { key, mode, .. } = waiting.find;
                let takes_it =
                    mode == FindMode::Create && self.best_takers(&key.service, None).contains(&asker.node);
                let host = if takes_it { Some(asker.node) } else { self.choose(&key.service, None) };

                let opening = Opening {
                    until: now + OPEN_TIMEOUT,
                    askers: vec![asker],
                    tried: Vec::new(),
                    failure: None,
                };
                self.open(key, host, opening);
            }
        }
    }

    fn retry_waiting(&mut self, now: Time) {
        self.waiting_until = None;
        for waiting in std::mem::take(&mut self.waiting) {
            self.handle_waiting(now, waiting);
        }
    }

    /// Asks the host, if any, to open a room.
    fn open(&mut self, key: RoomKey, host: Option<NodeId>, opening: Opening) {
        let Some(host) = host else {
            return opening.askers.into_iter().for_each(|asker| self.respond(asker, Found::NoHost));
        };
        let token = self.next_token();
        self.opening.insert((opening.until, key.clone()));
        self.out.push_back((host, RoomMessage::Open(RoomId { key: key.clone(), token })));
        let entry = Entry { opening: Some(Box::new(opening)), ..Entry::of(host, token) };
        self.put(key, entry);
    }

    /// Returns a token greater than any that this node has issued or seen.
    fn next_token(&mut self) -> RoomToken {
        self.newest = self.newest.next(self.tenure.view(), self.tenure.node());
        self.newest
    }

    fn is_strict(&self, service: &Arc<str>) -> bool {
        self.hosts.values().any(|offer| offer.strict.contains(service))
    }

    /// The hosts that accept new rooms for a service.
    fn takers(&self, service: &Arc<str>) -> impl Iterator<Item = NodeId> {
        let hosts =
            self.hosts.iter().filter(|(_, offer)| offer.takes_new && offer.services.contains(service));
        hosts.map(|(host, _)| *host).filter(|host| self.tenure.reporters.is_linked(*host))
    }

    /// The accepting hosts other than `avoided` that are healthy for a service, or all of them if none is.
    fn best_takers(&self, service: &Arc<str>, avoided: Option<NodeId>) -> Vec<NodeId> {
        let hosts = self.takers(service).filter(|host| Some(*host) != avoided);
        let (unfit, fit): (Vec<_>, Vec<_>) = hosts.partition(|host| self.unfit.avoids(*host, service));
        if fit.is_empty() { unfit } else { fit }
    }

    /// Retries once on another host. The host that didn't open the room must not do so later.
    fn try_another(&mut self, now: Time, key: &RoomKey) {
        self.shut(key);
        let Some(Entry { host, token, opening: Some(opening), .. }) = self.take(key) else { return };
        let next = if opening.tried.is_empty() { self.choose(&key.service, Some(host)) } else { None };
        if next.is_some() {
            let opening = Opening { until: now + OPEN_TIMEOUT, tried: vec![host], ..*opening };
            return self.open(key.clone(), next, opening);
        }
        // Hosts reject the tokens of an older view, so a retry in the newer one may succeed. They don't
        // report a view that lacks this node, so one that is stopping assumes that there is a newer view.
        let is_stopping = self.hosts.get(&self.tenure.node()).is_some_and(|own| !own.takes_new);
        let reported_views = self.tenure.reporters.data().map(|(_, data)| data.early_view);
        let is_outdated = reported_views.chain([self.tenure.view()]).any(|view| view > token.view());
        let found = if is_outdated || is_stopping { Found::NewerView } else { Found::NoHost };
        let found = opening.failure.map_or(found, Found::Failed);
        opening.askers.into_iter().for_each(|asker| self.respond(asker, found.clone()));
    }

    /// Passes a retry that a full host has rejected to `next`. It keeps its deadline, so that the askers wait
    /// no longer than for two hosts.
    fn pass_on(&mut self, key: &RoomKey, next: NodeId, error: RoomError) {
        self.shut(key);
        let Some(Entry { host, opening: Some(mut opening), .. }) = self.take(key) else { return };

        opening.tried.push(host);
        opening.failure = Some(error);
        self.open(key.clone(), Some(next), *opening);
    }

    /// Marks a key's room as open.
    fn settle(&mut self, key: &RoomKey) {
        let Some(entry) = self.entry_mut(key) else { return };
        let Some(opening) = entry.opening.take() else { return };
        let found = entry.found();
        self.opening.remove(&(opening.until, key.clone()));
        opening.askers.into_iter().for_each(|asker| self.respond(asker, found.clone()));
    }

    /// Asks the host of a key's room to end it.
    fn shut(&mut self, key: &RoomKey) {
        if let Some((host, token)) = self.entry(key).map(|entry| (entry.host, entry.token)) {
            self.out.push_back((host, RoomMessage::Shut(RoomId { key: key.clone(), token })));
        }
    }

    /// Whether a host's rooms keep their keys. An absent host's do if they exist only in its memory. A host
    /// that is cut off from this node can neither report, move nor end its rooms, so only strict ones do
    /// then.
    fn is_awaited(&self, host: NodeId, service: &Arc<str>) -> bool {
        if !self.hosts.contains_key(&host) {
            return self.unfit.may_still_run(host, service);
        }
        let is_cut_off = self.unfit.cut_off.contains(&host) && !self.tenure.reporters.is_linked(host);
        !is_cut_off || self.is_strict(service)
    }

    /// Whether a host has left the list and has no link.
    pub(super) fn is_lost(&self, host: NodeId) -> bool {
        !self.hosts.contains_key(&host) && !self.tenure.reporters.is_linked(host)
    }

    /// Removes the entries of lost hosts.
    fn drop_lost(&mut self, now: Time) {
        for key in self.keys_where(None, |entry| self.is_lost(entry.host)) {
            match self.entry(&key) {
                Some(entry) if entry.opening.is_some() => self.try_another(now, &key),
                Some(entry) if self.is_awaited(entry.host, &key.service) => {}
                _ => self.remove(&key, &Found::NoRoom),
            }
        }
    }

    /// Removes an entry and responds to the requests waiting for its room.
    fn remove(&mut self, key: &RoomKey, found: &Found) {
        let opening = self.take(key).and_then(|entry| entry.opening);
        for asker in opening.into_iter().flat_map(|opening| opening.askers) {
            self.respond(asker, found.clone());
        }
    }

    /// Inserts or replaces a key's entry.
    fn put(&mut self, key: RoomKey, entry: Entry) {
        self.take(&key);
        *self.counts.entry((key.service.clone(), entry.host)).or_default() += 1;
        self.entries.entry(key.partition()).or_default().insert(key, entry);
    }

    fn take(&mut self, key: &RoomKey) -> Option<Entry> {
        let partition = key.partition();
        let entries = self.entries.get_mut(&partition)?;
        let entry = entries.remove(key)?;
        if entries.is_empty() {
            self.entries.remove(&partition);
        }
        let counted = (key.service.clone(), entry.host);
        if let Some(count @ 2..) = self.counts.remove(&counted) {
            self.counts.insert(counted, count - 1);
        }
        if let Some(opening) = &entry.opening {
            self.opening.remove(&(opening.until, key.clone()));
        }
        Some(entry)
    }

    fn respond(&mut self, asker: Asker, found: Found) {
        self.out.push_back((asker.node, RoomMessage::Found { id: asker.request, found }));
    }
}
