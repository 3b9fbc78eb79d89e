//! This node's share of the login directory. It drives the state machine from `dunlin-cluster-proto` and
//! applies the results to sessions. A standalone node owns all logins; `directory/cluster.rs` adds
//! clustering.

mod cluster;

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::{Arc, Weak};

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Placement, View};
use dunlin_cluster_proto::logins::limits::NAME_LEN_MAX;
use dunlin_cluster_proto::logins::{Directory as Machine, Login, LoginKey, LoginToken, Outcome, Output};
use dunlin_ids::NodeId;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::pending::{PendingLogin, Waiters};
use super::stats::Counts;
use super::{LoginCluster, LoginStats, Logins};
use crate::context::{Directory, DirectoryShell, unix_us};
use crate::session::{BindError, ClientId, CloseReason, Session, SessionId, SessionLogin};

/// The node ID of a standalone node.
const ALONE: NodeId = NodeId(1);

/// Tracks the logins of this node's sessions, and the logins that this node owns.
pub(crate) struct LoginDirectory {
    settings: Logins,
    shell: DirectoryShell<State>,
    counts: Counts,
}

pub(crate) struct State {
    pub(crate) directory: Machine,
    sessions: HashMap<SessionId, SessionEntry>,
    /// `None` if this node owns all logins.
    cluster: Option<Weak<dyn LoginCluster>>,
}

/// A local session that is logging in or logged in.
struct SessionEntry {
    session: Session,
    key: LoginKey,
    waiters: Waiters,
    began: Instant,
    /// See [`SessionLogin::since_us`].
    since_us: u64,
    is_decided: bool,
    /// Whether to submit the login as the client's first connection, which displaces any other client's
    /// session.
    poses_as_first: bool,
}

impl SessionEntry {
    fn renewed(&self, token: Option<LoginToken>) -> Effect {
        let login = SessionLogin { token, class: self.key.class.clone(), since_us: self.since_us };
        Effect::Renew(self.session.clone(), login)
    }

    /// Returns the connection number by which the owner ranks this login against the user's other session.
    const fn connection_rank(&self, client_id: ClientId) -> u32 {
        if self.poses_as_first {
            return 1;
        }

        match client_id.connection {
            unknown_or_first @ (0 | 1) => unknown_or_first,
            // A first connection's session counts as 2 once it has moved. With the same number, it would
            // displace the session that its client has opened instead.
            later => later.saturating_add(1),
        }
    }

    fn add_waiter(&mut self) -> Submission {
        Submission { outcome: self.waiters.add(), since_us: self.since_us }
    }
}

/// A login that the directory has yet to decide on.
struct Submission {
    outcome: oneshot::Receiver<Outcome>,
    /// See [`SessionLogin::since_us`].
    since_us: u64,
}

/// A side effect on sessions or handlers, applied after the lock is released.
pub(crate) enum Effect {
    Notify(Waiters, Outcome),
    Renew(Session, SessionLogin),
    End(Session),
}

impl LoginDirectory {
    pub(crate) fn new(settings: Logins) -> Arc<Self> {
        let state = State { directory: Machine::new(ALONE), sessions: HashMap::new(), cluster: None };
        Arc::new(Self { settings, shell: DirectoryShell::new(state), counts: Counts::default() })
    }

    /// Lets this node decide on logins by itself. `started_at_ms` is the process's start in Unix
    /// milliseconds, which makes tokens keep increasing across restarts.
    pub(crate) fn begin_alone(&self, started_at_ms: u64) {
        let view = View { number: started_at_ms.max(1), nodes: vec![ALONE] };
        self.with(|state, now| {
            state.directory.handle_gates(now, &BTreeSet::from([ALONE]));
            state.directory.handle_view(now, &Arc::new(Placement::new(view)));
        });
    }

    pub(crate) fn cluster(&self) -> Option<Arc<dyn LoginCluster>> {
        self.shell.read(|state, _| state.cluster.as_ref()?.upgrade())
    }

    /// Asks the user's owner for the login, and binds the session once it is granted.
    pub(crate) async fn log_in(&self, session: &Session, uid: Arc<str>) -> Result<(), BindError> {
        if session.is_bound_to(&uid)? {
            return Ok(());
        }

        let class = self.settings.class_of(session);
        if uid.len() > NAME_LEN_MAX || class.len() > NAME_LEN_MAX {
            return Err(BindError::TooLong);
        }

        let key = LoginKey::new(uid.clone(), class);
        let Submission { outcome, since_us } =
            self.with(|state, now| state.submit(now, session, &key, &self.settings))?;
        // From here on, dropping this future withdraws the login.
        let pending = PendingLogin { directory: self, session: session.id(), outcome };
        let bind = |token: Option<LoginToken>| {
            if token.is_none() {
                self.end_others(session, &key);
            }
            session.bind_to(&uid, Some(&SessionLogin { token, class: key.class.clone(), since_us }))
        };
        pending.finish(bind).await
    }

    /// Closes the user's other local sessions, for a login that no node could decide on.
    fn end_others(&self, session: &Session, key: &LoginKey) {
        for other in session.app().sessions.of_uid(&key.uid) {
            let is_same = self
                .shell
                .read(|state, _| state.sessions.get(&other.id()).is_some_and(|entry| entry.key == *key));
            if is_same && other != *session {
                // It may already be closed.
                other.end(CloseReason::Replaced).ok();
            }
        }
    }

    /// Removes the login of a session that has closed or logged out.
    pub(crate) fn log_out(&self, session: SessionId) {
        let removed = self.with(|state, now| {
            state.directory.log_out(now, session);
            state.sessions.remove(&session)
        });
        // Drop it outside the lock: it may be the session's last handle, which drops its values.
        drop(removed);
    }

    /// Removes a login that no handler is waiting for anymore, unless the session is already bound.
    pub(super) fn withdraw(&self, session: SessionId) {
        let is_abandoned = self.with(|state, _| {
            let entry = state.sessions.get(&session);
            entry.is_some_and(|entry| !entry.waiters.is_any() && entry.session.uid().is_none())
        });
        if is_abandoned {
            self.log_out(session);
        }
    }

    pub(crate) fn stats(&self) -> LoginStats {
        self.shell.read(|state, _| LoginStats {
            ok: self.counts.ok.get(),
            without_token: self.counts.without_token.get(),
            replaced: self.counts.replaced.get(),
            unavailable: self.counts.unavailable.get(),
            displaced: state.directory.displaced(),
            entries: state.directory.session_count(),
            view: state.directory.view(),
            repairs: state.directory.repairs(),
        })
    }

    fn finish(&self, state: &mut State, session: SessionId, outcome: Outcome, effects: &mut Vec<Effect>) {
        let Some(entry) = state.sessions.get_mut(&session) else { return };
        entry.is_decided = true;
        metrics::histogram!("dunlin_login_seconds").record(entry.began.elapsed());

        match outcome {
            Outcome::LoggedIn(token) => {
                let count = if token.is_some() { &self.counts.ok } else { &self.counts.without_token };
                count.add(1);
                // An adopted session is already bound, and has no waiter that would store its token.
                effects.push(entry.renewed(token));
            }
            Outcome::Replaced => {
                self.counts.replaced.add(1);
                effects.push(Effect::End(entry.session.clone()));
            }
            Outcome::Unavailable => self.counts.unavailable.add(1),
        }
        effects.push(Effect::Notify(std::mem::take(&mut entry.waiters), outcome));
    }
}

impl Directory for LoginDirectory {
    type State = State;
    type Effect = Effect;

    fn shell(&self) -> &DirectoryShell<State> {
        &self.shell
    }

    fn next_timeout(state: &State) -> Option<Time> {
        state.directory.next_timeout()
    }

    fn handle_timeout(state: &mut State, now: Time) {
        state.directory.handle_timeout(now);
    }

    fn take_effects(&self, state: &mut State, now: Time) -> Vec<Effect> {
        let mut effects = Vec::new();

        while let Some(output) = state.directory.poll_output() {
            match output {
                Output::Send { to, message } => {
                    if let Some(cluster) = state.cluster.as_ref().and_then(Weak::upgrade) {
                        cluster.send_login(to, message);
                    }
                }
                Output::Finished { session, outcome } => {
                    if matches!(outcome, Outcome::Replaced) && state.poses_as_first(session) {
                        state.retry_as_reconnect(now, session, &self.settings);
                    } else {
                        self.finish(state, session, outcome, &mut effects);
                    }
                }
                Output::Renewed { session, token } => {
                    if let Some(entry) = state.sessions.get(&session) {
                        effects.push(entry.renewed(Some(token)));
                    }
                }
                Output::End { session } => {
                    if let Some(session) = state.session(session) {
                        effects.push(Effect::End(session));
                    }
                }
            }
        }

        effects
    }

    fn apply(&self, effect: Effect) {
        match effect {
            Effect::Notify(waiters, outcome) => waiters.notify(outcome),
            Effect::Renew(session, login) => session.renew_login(&login),
            // It may already be closed.
            Effect::End(session) => drop(session.end(CloseReason::Replaced)),
        }
    }
}

impl SessionEntry {
    fn new(session: &Session, key: LoginKey) -> Self {
        // The owner treats later connections as automatic reconnects, but the user asked for this one.
        let poses_as_first = session.is_manual() && session.client_id().connection > 1;
        // A session that moved here is already logged in.
        let since_us = session.login().map_or_else(unix_us, |login| login.since_us);
        let is_decided = session.login_token().is_some();
        Self {
            session: session.clone(),
            key,
            waiters: Waiters::default(),
            began: Instant::now(),
            since_us,
            is_decided,
            poses_as_first,
        }
    }
}

impl State {
    /// Starts a login, or joins the one that the session is already waiting for.
    fn submit(
        &mut self,
        now: Time,
        session: &Session,
        key: &LoginKey,
        settings: &Logins,
    ) -> Result<Submission, BindError> {
        if let Some(entry) = self.sessions.get_mut(&session.id()) {
            if entry.key != *key {
                return Err(BindError::AlreadyBound { uid: entry.key.uid.clone() });
            }
            if !entry.is_decided {
                return Ok(entry.add_waiter());
            }
        }

        let mut entry = SessionEntry::new(session, key.clone());
        let submission = entry.add_waiter();
        self.begin(now, entry, settings);
        Ok(submission)
    }

    /// Passes a login to the state machine. Only a session that has moved here already has a token.
    fn begin(&mut self, now: Time, entry: SessionEntry, settings: &Logins) {
        let id = entry.session.id();
        let client_id = entry.session.client_id();
        let client = client_id.client;
        let connection = entry.connection_rank(client_id);

        let login = Login { key: entry.key.clone(), session: id, client, connection };
        match entry.session.login_token() {
            Some(token) => self.directory.take_over(now, login, settings.options, token),
            None => self.directory.log_in(now, login, settings.options),
        }
        self.sessions.insert(id, entry);
    }

    /// Retries a rejected manual login with its real connection number, because the session that won may be
    /// an older one from the same client.
    fn retry_as_reconnect(&mut self, now: Time, id: SessionId, settings: &Logins) {
        if let Some(entry) = self.sessions.remove(&id) {
            self.begin(now, SessionEntry { poses_as_first: false, ..entry }, settings);
        }
    }

    fn poses_as_first(&self, id: SessionId) -> bool {
        self.sessions.get(&id).is_some_and(|entry| entry.poses_as_first)
    }

    fn session(&self, id: SessionId) -> Option<Session> {
        self.sessions.get(&id).map(|entry| entry.session.clone())
    }
}

impl fmt::Debug for LoginDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginDirectory").field("settings", &self.settings).finish_non_exhaustive()
    }
}
