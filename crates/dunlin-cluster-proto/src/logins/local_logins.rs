//! The logins of a node's own sessions, and the requests to their owners.
//!
//! ```text
//!          request            result: ok                      Displace
//! waiting ─────▶ asked ──────────────────────▶ logged in ──────────────▶ ending ─ session ends ─▶ Displaced
//!    │             ├─ result: replaced ▶ end     ▲  │ retries the request
//!    └─ no reply ──┴─────────────────────────────┘◀─┘ until it has a token
//! ```
//!
//! Invariants: a login resolves exactly once, by its deadline; only the result of a session's latest request
//! counts; an owner that was asked about a session is notified when it ends.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use dunlin_ids::{NodeId, SessionId};

use super::limits::{CHECK_INTERVAL, LOGIN_TIMEOUT, OWNER_WAIT, REPEAT_PAUSE, REPORT_ENTRIES_MAX};
use super::login::{Login, LoginId, LoginOptions, Outcome};
use super::message::{Check, LoginRequest, LoginResult, LoginStatus, Message, Report, ReportEntry};
use super::sums::Sums;
use crate::Time;
use crate::directory::token::LoginToken;
use crate::directory::{Partition, Placement};

/// An action for the node to perform.
#[derive(Debug)]
pub(crate) enum LocalOutput {
    Send { owner: NodeId, message: Message },
    Finished { session: SessionId, outcome: Outcome },
    Renewed { session: SessionId, token: LoginToken },
    End { session: SessionId },
}

/// All logins of this node's sessions.
#[derive(Debug, Default)]
pub(crate) struct LocalLogins {
    node: NodeId,
    placement: Arc<Placement>,
    /// Linked owners.
    owners: BTreeSet<NodeId>,
    logins: BTreeMap<SessionId, LocalLogin>,
    /// Maps each current request to its session.
    requests: BTreeMap<u64, SessionId>,
    last_request: u64,
    /// Sessions ordered by their next timeout.
    due: BTreeSet<(Time, SessionId)>,
    check_at: Time,
    sums: Sums,
    /// `None` if this node accepts tokens at any time.
    pub(crate) lease: Option<Lease>,
    pub(crate) out: VecDeque<LocalOutput>,
}

/// The condition under which a strict node accepts tokens.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Lease {
    /// This node's record cannot expire before this time.
    until: Time,
    /// The oldest view that this node may use. Owners in newer views didn't wait for it while its record was
    /// missing.
    view: u64,
}

/// A session that is logging in or logged in.
#[derive(Debug)]
pub(crate) struct LocalLogin {
    login: Login,
    partition: Partition,
    options: LoginOptions,
    since: Time,
    /// Total time by which the owner has delayed the login.
    delayed: Duration,
    token: Option<LoginToken>,
    /// The deadline for the outcome, or `None` once resolved.
    deadline: Option<Time>,
    request: Option<u64>,
    /// When to retry the request.
    retry_at: Option<Time>,
    /// The session's time in `due`.
    armed: Option<Time>,
    is_ending: bool,
    /// Owners waiting for the session to end.
    displaced_by: Vec<NodeId>,
}

impl LocalLogin {
    /// Whether the caller is still waiting for the outcome.
    const fn is_pending(&self) -> bool {
        self.deadline.is_some()
    }

    fn entry(&self, now: Time) -> ReportEntry {
        ReportEntry { login: self.login.clone(), age: now.saturating_sub(self.since), token: self.token }
    }

    fn to_request(&self, now: Time, id: u64, view: u64) -> LoginRequest {
        LoginRequest {
            id,
            view,
            login: self.login.clone(),
            age: now.saturating_sub(self.since),
            delayed: self.delayed,
            waits_for_displaced: self.options.waits_for_displaced,
        }
    }
}

impl LocalLogins {
    pub(crate) fn new(node: NodeId) -> Self {
        Self { node, owners: BTreeSet::from([node]), ..Self::default() }
    }

    /// Adds a session and asks its owner. A session with a token is already logged in.
    pub(crate) fn begin(
        &mut self,
        now: Time,
        login: Login,
        options: LoginOptions,
        token: Option<LoginToken>,
    ) {
        let session = login.session;
        let partition = Partition::of(&login.key.uid);
        self.log_out(session);
        if token.is_some() {
            self.sums.add(self.node, partition, session);
        }

        let local = LocalLogin {
            partition,
            login,
            options,
            since: now,
            delayed: Duration::ZERO,
            token,
            deadline: if token.is_none() { Some(now + LOGIN_TIMEOUT) } else { None },
            request: None,
            retry_at: None,
            armed: None,
            is_ending: false,
            displaced_by: Vec::new(),
        };

        self.logins.insert(session, local);
        self.ask(now, session);
    }

    /// Logs a session out because it ended, its user logged out, or the caller stopped waiting for the
    /// outcome.
    pub(crate) fn log_out(&mut self, session: SessionId) {
        let Some(local) = self.forget(session) else { return };
        let id = local.login.id();
        if let Some(owner) = self.placement.owner(local.partition)
            && !local.displaced_by.contains(&owner)
        {
            self.send(owner, Message::Logout(id.clone()));
        }

        for owner in local.displaced_by {
            self.send(owner, Message::Displaced(id.clone()));
        }
    }

    /// Drops the login of a session without informing its owner.
    pub(crate) fn forget(&mut self, session: SessionId) -> Option<LocalLogin> {
        let mut local = self.logins.remove(&session)?;
        cancel_request(&mut self.requests, &mut local);
        if let Some(at) = local.armed {
            self.due.remove(&(at, session));
        }
        self.remove_from_sums(&local);
        Some(local)
    }

    /// Applies a new view.
    pub(crate) fn handle_view(&mut self, now: Time, placement: &Arc<Placement>) {
        if placement.view() <= self.placement.view() {
            return;
        }
        let old = std::mem::replace(&mut self.placement, placement.clone());
        for owner in placement.nodes() {
            self.report(now, *owner, |partition| placement.is_gained(&old, partition));
        }
        self.retry_where(now, |_| true);
    }

    /// Extends the lease.
    pub(crate) fn handle_renewed(&mut self, now: Time, until: Time, view: u64) {
        let was_cut_off = self.is_cut_off(now);
        let Some(lease) = &mut self.lease else { return };
        *lease = Lease { until: lease.until.max(until), view: lease.view.max(view) };
        if was_cut_off && !self.is_cut_off(now) {
            self.retry_where(now, |_| true);
        }
    }

    pub(crate) fn is_cut_off(&self, now: Time) -> bool {
        self.lease.is_some_and(|lease| now >= lease.until || self.placement.view() < lease.view)
    }

    /// Handles a link to an owner going up or down.
    pub(crate) fn handle_owner(&mut self, now: Time, owner: NodeId, is_up: bool) {
        if is_up {
            self.owners.insert(owner);
            self.report(now, owner, |_| true);
        } else {
            self.owners.remove(&owner);
        }
        let placement = self.placement.clone();
        self.retry_where(now, |partition| placement.owner(partition) == Some(owner));
    }

    pub(crate) fn handle_message(&mut self, now: Time, owner: NodeId, message: Message) {
        match message {
            Message::LoginResult(result) => self.handle_result(now, &result),
            Message::Displace(id) => self.handle_displace(owner, id),
            Message::Differ { view, partitions } if view == self.placement.view() => {
                self.repair(now, owner, partitions);
            }
            _ => {}
        }
    }

    /// Handles timeouts.
    pub(crate) fn handle_timeout(&mut self, now: Time) {
        while let Some(&(at, session)) = self.due.first()
            && at <= now
        {
            self.due.pop_first();
            let Some(local) = self.logins.get_mut(&session) else { continue };
            local.armed = None;
            if local.deadline.is_some_and(|deadline| deadline <= now) {
                self.give_up(now, session);
            } else if local.retry_at.is_some_and(|at| at <= now) {
                self.ask(now, session);
            }
            self.arm(session);
        }

        if self.has_checks() && now >= self.check_at {
            self.check_at = now + CHECK_INTERVAL;
            self.check();
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Time> {
        let due = self.due.first().map(|(at, _)| *at);
        let check = if self.has_checks() { Some(self.check_at) } else { None };
        due.into_iter().chain(check).min()
    }

    /// Sends a request for a session to its owner, if there is a link to it and this node could accept the
    /// token.
    fn ask(&mut self, now: Time, session: SessionId) {
        let may_ask = !self.is_cut_off(now);
        let Some(local) = self.logins.get_mut(&session) else { return };
        cancel_request(&mut self.requests, local);
        let owner = match self.placement.owner(local.partition) {
            Some(owner) if may_ask && self.owners.contains(&owner) => Some(owner),
            _ => None,
        };

        // A caller waits only until the deadline. A session that is already logged in keeps retrying.
        if local.is_pending() {
            let latest = local.since + local.delayed + LOGIN_TIMEOUT;
            local.deadline = Some(if owner.is_some() { latest } else { latest.min(now + OWNER_WAIT) });
            local.retry_at = None;
        } else {
            local.retry_at = Some(now + REPEAT_PAUSE);
        }

        if let Some(owner) = owner {
            self.last_request += 1;
            local.request = Some(self.last_request);
            self.requests.insert(self.last_request, session);
            let request = local.to_request(now, self.last_request, self.placement.view());
            self.send(owner, Message::Login(request));
        }
        self.arm(session);
    }

    /// Retries the requests for all unconfirmed sessions in the matching partitions.
    fn retry_where(&mut self, now: Time, is_selected: impl Fn(Partition) -> bool) {
        let needs_retry = |local: &LocalLogin| {
            (local.token.is_none() || local.retry_at.is_some())
                && !local.is_ending
                && is_selected(local.partition)
        };
        let retried = self.logins.iter().filter(|(_, local)| needs_retry(local)).map(|(session, _)| *session);
        for session in retried.collect::<Vec<_>>() {
            self.ask(now, session);
        }
    }

    fn handle_result(&mut self, now: Time, result: &LoginResult) {
        // A response to a superseded request may come from an older view's owner.
        let Some(session) = self.requests.remove(&result.id) else { return };

        // Without a lease, the owner may have been replaced.
        let status = if self.is_cut_off(now) { LoginStatus::Unavailable } else { result.status };
        let Some(local) = self.logins.get_mut(&session) else { return };
        debug_assert_eq!(local.request, Some(result.id), "only the newest request of a session counts");
        local.request = None;

        match status {
            LoginStatus::Ok(token) => self.admit(now, session, Some(token)),
            LoginStatus::Replaced => self.replace(session),
            // The request is retried in that view.
            LoginStatus::NewerView => {}
            LoginStatus::Unavailable if local.is_pending() => self.give_up(now, session),
            LoginStatus::Unavailable => {}
            LoginStatus::Later(delay) => {
                local.delayed += delay;
                local.retry_at = Some(now + delay);
                local.deadline = local.deadline.map(|deadline| deadline + delay);
            }
        }
        self.arm(session);
    }

    /// Logs a session in, provisionally without a token if no owner responded.
    fn admit(&mut self, now: Time, session: SessionId, token: Option<LoginToken>) {
        let Some(local) = self.logins.get_mut(&session) else { return };
        let was_pending = local.deadline.take().is_some();
        local.retry_at = if token.is_none() { Some(now + REPEAT_PAUSE) } else { None };
        if token.is_some() {
            // The checksums only cover sessions that an owner has confirmed.
            if local.token.is_none() && !local.is_ending {
                self.sums.add(self.node, local.partition, session);
            }
            local.token = token;
        }

        if was_pending {
            self.finish(session, Outcome::LoggedIn(token));
        } else if let Some(token) = token {
            self.out.push_back(LocalOutput::Renewed { session, token });
        }
    }

    /// Handles a login that no owner responded to in time.
    fn give_up(&mut self, now: Time, session: SessionId) {
        if self.logins.get(&session).is_some_and(|local| local.options.is_strict) {
            self.log_out(session);
            return self.finish(session, Outcome::Unavailable);
        }
        self.admit(now, session, None);
    }

    /// Handles a session losing to the user's newer login.
    fn replace(&mut self, session: SessionId) {
        let Some(local) = self.logins.get_mut(&session) else { return };
        if !local.is_pending() {
            return self.end(session);
        }
        if let Some(at) = local.armed {
            self.due.remove(&(at, session));
        }
        self.logins.remove(&session);
        self.finish(session, Outcome::Replaced);
    }

    fn handle_displace(&mut self, owner: NodeId, id: LoginId) {
        let local = match self.logins.get_mut(&id.session) {
            Some(local) if local.login.key == id.key => local,
            _ => return self.send(owner, Message::Displaced(id)),
        };
        if !local.displaced_by.contains(&owner) {
            local.displaced_by.push(owner);
        }

        let was_pending = local.deadline.take().is_some();
        if was_pending {
            local.is_ending = true;
            cancel_request(&mut self.requests, local);
            self.finish(id.session, Outcome::Replaced);
        } else {
            self.end(id.session);
        }
        self.arm(id.session);
    }

    /// Asks the caller to end a logged-in session.
    fn end(&mut self, session: SessionId) {
        let Some(local) = self.logins.get_mut(&session) else { return };
        local.retry_at = None;
        cancel_request(&mut self.requests, local);
        if local.is_ending {
            return;
        }

        if local.token.is_some() {
            self.sums.remove(self.node, local.partition, session);
        }

        local.is_ending = true;
        self.out.push_back(LocalOutput::End { session });
    }

    fn remove_from_sums(&mut self, local: &LocalLogin) {
        if local.token.is_some() && !local.is_ending {
            self.sums.remove(self.node, local.partition, local.login.session);
        }
    }

    /// Reports to an owner the locally logged-in sessions in its partitions.
    fn report(&mut self, now: Time, owner: NodeId, is_selected: impl Fn(Partition) -> bool) {
        let is_selected =
            |partition: Partition| self.placement.owner(partition) == Some(owner) && is_selected(partition);
        let local =
            self.logins.values().filter(|local| local.token.is_some() && is_selected(local.partition));
        let entries: Vec<ReportEntry> = local.map(|local| local.entry(now)).collect();
        let view = self.placement.view();

        // Even an empty report is sent, because the owner waits for every gate's.
        let mut chunks = entries.chunks(REPORT_ENTRIES_MAX).peekable();
        loop {
            let entries = chunks.next().map(<[_]>::to_vec).unwrap_or_default();
            let is_last = chunks.peek().is_none();
            self.send(owner, Message::Report(Report { view, entries, partitions: Vec::new(), is_last }));
            if is_last {
                return;
            }
        }
    }

    /// Sends an owner all sessions in the partitions where the tables differ.
    fn repair(&mut self, now: Time, owner: NodeId, partitions: Vec<Partition>) {
        let is_selected = |local: &&LocalLogin| !local.is_ending && partitions.contains(&local.partition);
        let entries = self.logins.values().filter(is_selected).map(|local| local.entry(now)).collect();
        let view = self.placement.view();
        self.send(owner, Message::Report(Report { view, entries, partitions, is_last: false }));
    }

    /// Whether tables can differ: a single node has only its own.
    fn has_checks(&self) -> bool {
        self.placement.nodes().len() > 1
    }

    fn check(&mut self) {
        let placement = self.placement.clone();
        for owner in placement.nodes() {
            let is_owned = |(partition, _): &(Partition, _)| placement.owner(*partition) == Some(*owner);
            let sums = self.sums.of(self.node).filter(is_owned).collect();
            self.send(*owner, Message::Check(Check { view: placement.view(), sums }));
        }
    }

    /// Sends a message to an owner, or drops it if the link is down. The next link's initial report makes up
    /// for it.
    fn send(&mut self, owner: NodeId, message: Message) {
        if self.owners.contains(&owner) {
            self.out.push_back(LocalOutput::Send { owner, message });
        }
    }

    fn finish(&mut self, session: SessionId, outcome: Outcome) {
        let is_pending = self.logins.get(&session).is_some_and(LocalLogin::is_pending);
        debug_assert!(!is_pending, "a login has one outcome");
        self.out.push_back(LocalOutput::Finished { session, outcome });
    }

    /// Updates the time of a session in `due`.
    fn arm(&mut self, session: SessionId) {
        let Some(local) = self.logins.get_mut(&session) else { return };
        let next = local.deadline.into_iter().chain(local.retry_at).min();
        if local.armed == next {
            return;
        }

        if let Some(at) = std::mem::replace(&mut local.armed, next) {
            self.due.remove(&(at, session));
        }

        if let Some(at) = next {
            self.due.insert((at, session));
        }
    }
}

/// Ignores the result of the session's current request.
fn cancel_request(requests: &mut BTreeMap<u64, SessionId>, local: &mut LocalLogin) {
    if let Some(request) = local.request.take() {
        requests.remove(&request);
    }
}
