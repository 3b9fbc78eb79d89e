//! The logins in this node's partitions.
//!
//! A login takes its user's slot immediately, but the response waits until the displaced session has ended.
//!
//! Invariants: a user's logins are ordered by arrival; each token is greater than any that this node has
//! issued or seen; a session's entry is removed when the session ends, its gate's links are lost, or the
//! partition moves, whichever comes first.

mod early;
mod slot;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use dunlin_ids::{NodeId, SessionId};

use self::early::EarlyReports;
use self::slot::{Contest, LoginSlot, Occupant, RequestId, since_ms};
use super::limits::{COMPLETE_WAIT, DISPLACE_TIMEOUT, STRICT_COMPLETE_WAIT};
use super::login::{LoginId, LoginKey};
use super::message::{Check, LoginRequest, LoginResult, LoginStatus, Message, Report, ReportEntry};
use super::sums::Sums;
use crate::Time;
use crate::directory::limits::VIEW_WAIT;
use crate::directory::token::LoginToken;
use crate::directory::{Authority, Partition, Placement, Tenure};

/// This node's owner role.
#[derive(Debug)]
pub(crate) struct Owner {
    tenure: Tenure<GateData>,
    slots: BTreeMap<Partition, BTreeMap<LoginKey, LoginSlot>>,
    /// Requests waiting for a view or for reports, in arrival order.
    waiting: VecDeque<WaitingRequest>,
    early: EarlyReports,
    /// The view that each gate has published in the registry.
    published_views: BTreeMap<NodeId, u64>,
    /// Slots with displaced sessions, ordered by the deadline for those sessions to end.
    leaving: BTreeSet<(Time, LoginKey)>,
    newest: LoginToken,
    sums: Sums,
    /// Whether logins fail while a gate's report is missing.
    pub(crate) is_strict: bool,
    /// The time until which this node can rely on its registry record, or `None` without a registry.
    pub(crate) registered_until: Option<Time>,
    pub(crate) repairs: u64,
    pub(crate) displaced: u64,
    /// Messages to gates.
    pub(crate) out: VecDeque<(NodeId, Message)>,
}

/// Per-gate state other than sessions.
#[derive(Debug, Default)]
struct GateData {
    /// Sessions from a previous link that the gate hasn't reported on the current one.
    unconfirmed: BTreeMap<SessionId, LoginKey>,
    /// Partitions whose checksums differed in its last check.
    suspects: BTreeSet<Partition>,
}

/// A deferred request.
#[derive(Debug)]
struct WaitingRequest {
    gate: NodeId,
    partition: Partition,
    arrived: Time,
    /// The deadline for the wait.
    until: Time,
    request: LoginRequest,
}

/// The next step for a request.
enum Decision {
    Admit,
    Wait(Time),
    Reject(LoginStatus),
}

impl Owner {
    pub(crate) fn new(node: NodeId) -> Self {
        Self {
            tenure: Tenure::new(node),
            slots: BTreeMap::new(),
            waiting: VecDeque::new(),
            early: EarlyReports::default(),
            published_views: BTreeMap::new(),
            leaving: BTreeSet::new(),
            newest: LoginToken::new(0, 0),
            sums: Sums::default(),
            is_strict: false,
            registered_until: None,
            repairs: 0,
            displaced: 0,
            out: VecDeque::new(),
        }
    }

    /// All sessions in this node's partitions, each with its gate.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = (&LoginKey, NodeId, SessionId)> {
        let slots = self.slots.values().flatten();
        slots.filter_map(|(key, slot)| {
            slot.occupant.as_ref().map(|occupant| (key, occupant.gate, occupant.session))
        })
    }

    pub(crate) fn session_count(&self) -> u64 {
        self.sums.count()
    }

    /// A user's logged-in sessions.
    pub(crate) fn sessions_of(&self, uid: &Arc<str>) -> impl Iterator<Item = (NodeId, SessionId)> {
        let first = LoginKey::new(uid.clone(), "");
        let slots = self
            .slots
            .get(&Partition::of(uid))
            .into_iter()
            .flat_map(move |slots| slots.range(first.clone()..));
        let slots = slots.take_while(|(key, _)| key.uid == *uid).map(|(_, slot)| slot);
        let occupants = slots.filter(|slot| slot.is_settled()).filter_map(|slot| slot.occupant.as_ref());
        occupants.map(|occupant| (occupant.gate, occupant.session))
    }

    /// Whether all gates have reported this user's sessions.
    pub(crate) fn knows_all_of(&self, uid: &str) -> bool {
        self.tenure.authority(self.tenure.view(), Partition::of(uid)) == Authority::IsComplete
    }

    /// Applies a new view. Lost partitions are dropped, and new ones start empty.
    pub(crate) fn handle_view(&mut self, now: Time, placement: &Arc<Placement>) {
        if !self.tenure.handle_view(placement) {
            return;
        }
        self.drop_lost_partitions();
        for (gate, report) in self.early.take() {
            self.handle_report(now, gate, report);
        }
        self.retry_waiting(now);
    }

    fn drop_lost_partitions(&mut self) {
        let lost = self.slots.keys().copied().filter(|partition| !self.tenure.owns(*partition));
        for partition in lost.collect::<Vec<_>>() {
            let slots = self.slots.remove(&partition).unwrap_or_default();
            for occupant in slots.into_values().filter_map(|slot| slot.occupant) {
                self.sums.remove(occupant.gate, partition, occupant.session);
            }
        }

        debug_assert!(
            self.slots.keys().all(|partition| self.tenure.owns(*partition)),
            "the entries of a partition are removed with it"
        );
    }

    /// Sets the list of gates.
    pub(crate) fn handle_gates(&mut self, now: Time, listed: &BTreeSet<NodeId>) {
        let view = self.tenure.view();
        self.tenure.reporters.set_listed(listed, view);
        self.retry_waiting(now);
    }

    pub(crate) fn handle_published_views(&mut self, now: Time, views: BTreeMap<NodeId, u64>) {
        self.published_views = views;
        self.retry_waiting(now);
    }

    /// Handles a new link from a gate, whose next message will be its session report.
    pub(crate) fn handle_gate_up(&mut self, gate: NodeId) {
        let sessions = self.sessions().filter(|(_, other, _)| *other == gate);
        let unconfirmed = sessions.map(|(key, _, session)| (session, key.clone())).collect();
        let state = self.tenure.reporters.get_mut(gate);
        state.is_linked = true;
        state.data.unconfirmed = unconfirmed;
    }

    /// Handles a gate's link going down. It may still reconnect.
    pub(crate) fn handle_gate_down(&mut self, gate: NodeId) {
        self.tenure.reporters.get_mut(gate).is_linked = false;
        self.waiting.retain(|waiting| waiting.gate != gate);
        self.early.remove_gate(gate);
        let leaving = std::mem::take(&mut self.leaving);
        for (_, key) in &leaving {
            self.update_slot(key, |slot| slot.forget_gate(gate));
        }
        self.leaving = leaving;
    }

    /// Handles a gate that didn't reconnect in time, whose sessions are considered ended.
    pub(crate) fn handle_gate_lost(&mut self, gate: NodeId) {
        let sessions = self.sessions().filter(|(_, other, _)| *other == gate);
        for (key, session) in sessions.map(|(key, _, session)| (key.clone(), session)).collect::<Vec<_>>() {
            self.remove(&key, session);
        }
    }

    pub(crate) fn handle_message(&mut self, now: Time, gate: NodeId, message: Message) {
        match message {
            Message::Login(request) => self.handle_login(now, gate, request),
            Message::Displaced(id) | Message::Logout(id) => self.handle_end(&id),
            Message::Report(report) => {
                self.handle_report(now, gate, report);
                self.retry_waiting(now);
            }
            Message::Check(check) => self.handle_check(gate, &check),
            _ => {}
        }
    }

    /// Handles timeouts.
    pub(crate) fn handle_timeout(&mut self, now: Time) {
        while let Some((until, key)) = self.leaving.first()
            && *until <= now
        {
            let key = key.clone();
            self.leaving.pop_first();
            self.update_slot(&key, |slot| slot.expire(now));
        }
        self.retry_waiting(now);
    }

    pub(crate) fn next_timeout(&self) -> Option<Time> {
        let waiting = self.waiting.iter().map(|waiting| waiting.until);
        self.leaving.first().map(|(until, _)| *until).into_iter().chain(waiting).min()
    }

    fn handle_login(&mut self, now: Time, gate: NodeId, request: LoginRequest) {
        let partition = Partition::of(&request.login.key.uid);
        self.handle_waiting(now, WaitingRequest { gate, partition, arrived: now, until: now, request });
    }

    /// Whether the other nodes may have a newer view, in which any token issued here would lose to an older
    /// login. If a majority of owners are still linked, it's more likely that the voters have lost quorum.
    fn is_left_behind(&self, now: Time) -> bool {
        self.registered_until.is_some_and(|until| until <= now) && !self.tenure.has_most_owners()
    }

    /// Whether every missing report is from a gate that has no link to send it on and has left the previous
    /// owner. As with any lost gate, its sessions are displaced when it reconnects.
    fn lacks_only_unlinked(&self, partition: Partition) -> bool {
        self.tenure.lacks_only_informed(partition, &self.published_views)
    }

    fn decide(&self, now: Time, waiting: &WaitingRequest) -> Decision {
        if self.is_left_behind(now) {
            return Decision::Reject(LoginStatus::Unavailable);
        }

        let wait_then = |timeout, fallback| {
            let until = waiting.arrived + timeout;
            if now < until { Decision::Wait(until) } else { fallback }
        };

        match self.tenure.authority(waiting.request.view, waiting.partition) {
            Authority::SenderIsBehind => Decision::Reject(LoginStatus::NewerView),
            Authority::IsNoOwner => Decision::Reject(LoginStatus::Unavailable),
            Authority::IsComplete => Decision::Admit,
            Authority::IsBehind => wait_then(VIEW_WAIT, Decision::Reject(LoginStatus::Unavailable)),
            Authority::IsIncomplete if self.lacks_only_unlinked(waiting.partition) => Decision::Admit,
            // The gate that has not reported may still get tokens from the previous owner.
            Authority::IsIncomplete if self.is_strict => {
                wait_then(STRICT_COMPLETE_WAIT, Decision::Reject(LoginStatus::Unavailable))
            }
            Authority::IsIncomplete => wait_then(COMPLETE_WAIT, Decision::Admit),
        }
    }

    /// Points a session's entry at the gate that has taken it over. This can't wait for the decision on the
    /// request, because the previous gate may stop meanwhile, and would no longer relay pushes to the user.
    fn follow_move(&mut self, waiting: &WaitingRequest) {
        let WaitingRequest { gate, partition, arrived, ref request, .. } = *waiting;
        let slot = self.slots.get_mut(&partition).and_then(|slots| slots.get_mut(&request.login.key));
        let Some(occupant) = slot.and_then(|slot| slot.occupant.as_mut()) else { return };
        let has_moved = occupant.session == request.login.session && occupant.gate != gate;
        if has_moved && !occupant.supersedes(&request.login, since_ms(arrived, request.age)) {
            self.sums.remove(occupant.gate, partition, occupant.session);
            self.sums.add(gate, partition, occupant.session);
            occupant.gate = gate;
        }
    }

    fn handle_waiting(&mut self, now: Time, waiting: WaitingRequest) {
        match self.decide(now, &waiting) {
            Decision::Admit => self.admit(now, waiting.gate, &waiting.request),
            Decision::Wait(until) => {
                self.follow_move(&waiting);
                self.waiting.push_back(WaitingRequest { until, ..waiting });
            }
            Decision::Reject(status) => self.respond(waiting.gate, waiting.request.id, status),
        }
    }

    fn retry_waiting(&mut self, now: Time) {
        for waiting in std::mem::take(&mut self.waiting) {
            self.handle_waiting(now, waiting);
        }
    }

    /// Assigns the slot to a new login, unless the current session takes precedence.
    fn admit(&mut self, now: Time, gate: NodeId, request: &LoginRequest) {
        let login = &request.login;
        let since_ms = since_ms(now, request.age);
        let partition = Partition::of(&login.key.uid);
        let slot = self.slots.entry(partition).or_default().entry(login.key.clone()).or_default();
        let token = match slot.contest(gate, login, since_ms) {
            Contest::Vacant => self.next_token(),
            Contest::SameSession(token) => token,
            Contest::FromPreviousGate(token) => {
                return self.respond(gate, request.id, LoginStatus::Ok(token));
            }
            Contest::OccupantWins => return self.respond(gate, request.id, LoginStatus::Replaced),
            Contest::LoginWins => {
                if let Some(delay) = slot.delay(now, login, request.delayed) {
                    return self.respond(gate, request.id, LoginStatus::Later(delay));
                }
                self.displace(now, &login.key);
                self.next_token()
            }
        };

        let is_free = self.occupy(&login.key, Occupant::new(gate, login, since_ms, token));
        if is_free || !request.waits_for_displaced {
            self.respond(gate, request.id, LoginStatus::Ok(token));
        } else {
            // The response follows once the displaced session has ended.
            self.update_slot(&login.key, |slot| slot.wait(RequestId { gate, id: request.id }));
        }
    }

    /// Puts a session into a slot that is empty or already its own. Returns `false` while a displaced session
    /// is still ending.
    fn occupy(&mut self, key: &LoginKey, occupant: Occupant) -> bool {
        let partition = Partition::of(&key.uid);
        let slot = self.slots.entry(partition).or_default().entry(key.clone()).or_default();
        self.newest = self.newest.max(occupant.token);
        let gate = occupant.gate;
        let session = occupant.session;
        if let Some(old) = slot.occupant.replace(occupant) {
            self.sums.remove(old.gate, partition, old.session);
        }

        self.sums.add(gate, partition, session);
        !slot.has_leaving()
    }

    /// Displaces the session in a slot.
    fn displace(&mut self, now: Time, key: &LoginKey) {
        let partition = Partition::of(&key.uid);
        let Some(slot) = self.slots.get_mut(&partition).and_then(|slots| slots.get_mut(key)) else { return };
        let Some(occupant) = slot.occupant.take() else { return };
        self.sums.remove(occupant.gate, partition, occupant.session);
        self.displaced += 1;
        if let Some(RequestId { gate, id }) = slot.take_waiting() {
            // It was never logged in. Its gate ends it on receiving this response.
            return self.respond(gate, id, LoginStatus::Replaced);
        }
        self.end(now, key, occupant.gate, occupant.session);
    }

    /// Asks a gate to end a session. The user's next login waits until it has.
    fn end(&mut self, now: Time, key: &LoginKey, gate: NodeId, session: SessionId) {
        // An unlinked gate reports the session when it reconnects.
        if !self.tenure.reporters.is_linked(gate) {
            return;
        }
        let until = now + DISPLACE_TIMEOUT;
        let slots = self.slots.entry(Partition::of(&key.uid)).or_default();
        slots.entry(key.clone()).or_default().add_leaving(gate, session, until);
        self.leaving.insert((until, key.clone()));
        self.out.push_back((gate, Message::Displace(LoginId { key: key.clone(), session })));
    }

    /// Handles a session ending or its user logging out.
    fn handle_end(&mut self, id: &LoginId) {
        self.waiting.retain(|waiting| waiting.request.login.session != id.session);
        self.early.remove_session(id.session);
        self.remove(&id.key, id.session);
    }

    fn remove(&mut self, key: &LoginKey, session: SessionId) {
        let partition = Partition::of(&key.uid);
        let mut removed = None;
        self.update_slot(key, |slot| {
            removed = slot.occupant.take_if(|occupant| occupant.session == session);
            if removed.is_some() {
                slot.take_waiting();
            }
            slot.forget(session);
        });

        if let Some(occupant) = removed {
            self.sums.remove(occupant.gate, partition, session);
        }
    }

    /// Updates a slot. Once no displaced session remains, responds to the occupant's request, or removes the
    /// slot if it is vacant.
    fn update_slot(&mut self, key: &LoginKey, update: impl FnOnce(&mut LoginSlot)) {
        let partition = Partition::of(&key.uid);
        let Entry::Occupied(mut slots) = self.slots.entry(partition) else { return };
        let Some(slot) = slots.get_mut().get_mut(key) else { return };
        update(slot);
        if slot.has_leaving() {
            return;
        }

        let token = slot.occupant.as_ref().map(|occupant| occupant.token);
        let waiting = slot.take_waiting();
        if slot.occupant.is_none() {
            slots.get_mut().remove(key);
            if slots.get().is_empty() {
                slots.remove();
            }
        }

        if let (Some(token), Some(RequestId { gate, id })) = (token, waiting) {
            self.respond(gate, id, LoginStatus::Ok(token));
        }
    }

    fn handle_report(&mut self, now: Time, gate: NodeId, report: Report) {
        if report.view > self.tenure.view() {
            return self.early.push(gate, report);
        }

        let Report { view, entries, partitions, is_last } = report;
        let removed = self.remove_unreported(gate, &partitions, &entries);
        let mut added = 0;
        for entry in &entries {
            self.tenure.reporters.get_mut(gate).data.unconfirmed.remove(&entry.login.session);
            if self.take_reported(now, gate, entry) {
                added += 1;
            }
        }

        // Only the response to a failed check names partitions.
        if !partitions.is_empty() {
            self.repairs += removed + added;
        }

        if is_last {
            let unconfirmed = std::mem::take(&mut self.tenure.reporters.get_mut(gate).data.unconfirmed);
            for (session, key) in unconfirmed {
                self.remove(&key, session);
            }
            self.tenure.reporters.set_reported(gate, view);
        }
    }

    /// Adds a reported session. Returns `true` if it was missing here.
    fn take_reported(&mut self, now: Time, gate: NodeId, entry: &ReportEntry) -> bool {
        let ReportEntry { login, age, token: Some(token) } = entry else { return false };
        let partition = Partition::of(&login.key.uid);
        if !self.tenure.owns(partition) {
            return false;
        }

        let slot = self.slots.get(&partition).and_then(|slots| slots.get(&login.key));
        if slot.is_some_and(|slot| slot.is_leaving(login.session)) {
            return false;
        }

        match slot.and_then(|slot| slot.occupant.as_ref()) {
            // While a session moves, both gates may report it.
            Some(occupant) if occupant.session == login.session => {
                let is_current = occupant.gate == gate || occupant.supersedes(login, since_ms(now, *age));
                if is_current {
                    return false;
                }
            }
            Some(occupant) if occupant.token > *token => {
                self.displaced += 1;
                self.end(now, &login.key, gate, login.session);
                return true;
            }
            Some(_) => self.displace(now, &login.key),
            None => {}
        }

        self.occupy(&login.key, Occupant::new(gate, login, since_ms(now, *age), *token));
        true
    }

    /// Removes a gate's sessions in these partitions that its report omits. Returns how many were removed.
    fn remove_unreported(&mut self, gate: NodeId, partitions: &[Partition], entries: &[ReportEntry]) -> u64 {
        let known: BTreeSet<SessionId> = entries.iter().map(|entry| entry.login.session).collect();
        let slots = partitions.iter().filter_map(|partition| self.slots.get(partition)).flatten();
        let occupants =
            slots.filter_map(|(key, slot)| slot.occupant.as_ref().map(|occupant| (key, occupant)));
        let is_stale = |occupant: &Occupant| occupant.gate == gate && !known.contains(&occupant.session);
        let stale = occupants.filter(|(_, occupant)| is_stale(occupant));
        let stale: Vec<(LoginKey, SessionId)> =
            stale.map(|(key, occupant)| (key.clone(), occupant.session)).collect();
        for (key, session) in &stale {
            self.remove(key, *session);
        }
        stale.len() as u64
    }

    /// Compares a gate's checksums with this owner's. In-flight messages also cause mismatches, but those
    /// clear by the next check.
    fn handle_check(&mut self, gate: NodeId, check: &Check) {
        if check.view != self.tenure.view() {
            return;
        }

        let theirs: BTreeMap<_, _> = check.sums.iter().copied().collect();
        let ours: BTreeMap<_, _> = self.sums.of(gate).collect();
        let partitions: BTreeSet<Partition> = theirs.keys().chain(ours.keys()).copied().collect();
        let differs = |partition: &Partition| theirs.get(partition) != ours.get(partition);
        let differing = partitions.into_iter().filter(differs);
        let state = &mut self.tenure.reporters.get_mut(gate).data;
        let (again, once): (BTreeSet<_>, BTreeSet<_>) =
            differing.partition(|partition| state.suspects.contains(partition));
        state.suspects = once;
        if !again.is_empty() {
            let view = check.view;
            let partitions = again.into_iter().collect();
            self.out.push_back((gate, Message::Differ { view, partitions }));
        }
    }

    fn next_token(&mut self) -> LoginToken {
        self.newest = self.newest.next(self.tenure.view(), self.tenure.node());
        self.newest
    }

    fn respond(&mut self, gate: NodeId, id: u64, status: LoginStatus) {
        let view = self.tenure.view();
        self.out.push_back((gate, Message::LoginResult(LoginResult { id, view, status })));
    }
}
