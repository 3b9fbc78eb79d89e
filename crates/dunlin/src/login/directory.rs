//! The directory of logins on this node. A node without a cluster owns all of them; `directory/cluster.rs` has what only a cluster needs.

#[cfg(feature = "cluster")]
mod cluster;

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::{Arc, Weak};

use dunlin_directory::limits::NAME_LEN_MAX;
use dunlin_directory::{
    Directory as Machine, Login, LoginKey, LoginToken, Outcome, Output, Placement, Time, View,
};
use dunlin_ids::NodeId;
use tokio::time::Instant;

use super::pending::{PendingLogin, Waiters};
use super::stats::Counts;
use super::{LoginCluster, LoginStats, Logins};
use crate::context::{Directory, DirectoryShell, unix_us};
use crate::session::{BindError, ClientId, CloseReason, Session, SessionId, SessionLogin};

/// ID of a node without a cluster.
const ALONE: NodeId = NodeId(1);

/// The logins of this node's sessions, and those that it owns.
pub(crate) struct LoginDirectory {
    settings: Logins,
    shell: DirectoryShell<State>,
    counts: Counts,
}

pub(crate) struct State {
    pub(crate) directory: Machine,
    sessions: HashMap<SessionId, SessionEntry>,
    /// `None`: this node owns all logins.
    cluster: Option<Weak<dyn LoginCluster>>,
}

/// A session of this node that logs in or is logged in.
struct SessionEntry {
    session: Session,
    key: LoginKey,
    waiters: Waiters,
    began: Instant,
    /// See [`SessionLogin::since_us`].
    since_us: u64,
    /// The login has an outcome.
    is_decided: bool,
    /// The login is asked for as the first connection of its client, which displaces the session of any other client.
    is_manual: bool,
}

impl SessionEntry {
    fn renewed(&self, token: Option<LoginToken>) -> Effect {
        let login = SessionLogin { token, class: self.key.class.clone(), since_us: self.since_us };
        Effect::Renew(self.session.clone(), login)
    }
}

/// An effect of a change on sessions and handlers, applied when the lock is released.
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

    /// Lets this node decide on logins alone. `started_at_ms` is the start of the process in Unix milliseconds: the tokens of a restarted node are
    /// greater than its earlier ones.
    pub(crate) fn begin_alone(&self, started_at_ms: u64) {
        let view = View { number: started_at_ms.max(1), nodes: vec![ALONE] };
        self.with(|state, now| {
            state.directory.handle_gates(now, &BTreeSet::from([ALONE]));
            state.directory.handle_view(now, &Arc::new(Placement::new(view)));
        });
    }

    /// The cluster whose nodes decide on logins together; `None` if this node decides alone.
    pub(crate) fn cluster(&self) -> Option<Arc<dyn LoginCluster>> {
        self.shell.read(|state, _| state.cluster.as_ref()?.upgrade())
    }

    /// Logs a session in, and binds it to the user.
    pub(crate) async fn log_in(&self, session: &Session, uid: Arc<str>) -> Result<(), BindError> {
        if session.is_bound_to(&uid)? {
            return Ok(());
        }
        let class = self.settings.class_of(session);
        if uid.len() > NAME_LEN_MAX || class.len() > NAME_LEN_MAX {
            return Err(BindError::TooLong);
        }
        let key = LoginKey::new(uid.clone(), class);
        let (outcome, since_us) = self.with(|state, now| match state.sessions.get_mut(&session.id()) {
            Some(entry) if entry.key != key => Err(BindError::AlreadyBound { uid: entry.key.uid.clone() }),
            Some(entry) if !entry.is_decided => Ok((entry.waiters.add(), entry.since_us)),
            _ => {
                let mut waiters = Waiters::default();
                let outcome = waiters.add();
                let entry = SessionEntry::new(session, key.clone(), waiters);
                let since_us = entry.since_us;
                state.begin(now, entry, &self.settings);
                Ok((outcome, since_us))
            }
        })?;
        let pending = PendingLogin { directory: self, session: session.id(), outcome };
        let bind = |token: Option<LoginToken>| {
            if token.is_none() {
                self.end_others(session, &key);
            }
            session.bind_to(&uid, Some(&SessionLogin { token, class: key.class.clone(), since_us }))
        };
        pending.finish(bind).await
    }

    /// Ends the user's other sessions on this node, for a login on which no node has decided.
    fn end_others(&self, session: &Session, key: &LoginKey) {
        for other in session.app().sessions.of_uid(&key.uid) {
            let is_same = self
                .shell
                .read(|state, _| state.sessions.get(&other.id()).is_some_and(|entry| entry.key == *key));
            if is_same && other != *session {
                // It may have ended in the meantime.
                other.end(CloseReason::Replaced).ok();
            }
        }
    }

    /// Removes the login of a session that has ended, or whose user has logged out.
    pub(crate) fn log_out(&self, session: SessionId) {
        let removed = self.with(|state, now| {
            state.directory.log_out(now, session);
            state.sessions.remove(&session)
        });
        // After the lock is released: this may be the last handle of the session, whose values are dropped with it.
        drop(removed);
    }

    /// Removes a login for which no handler waits any more, unless the session is bound already.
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
                Output::Finished { session, outcome: Outcome::Replaced }
                    if state.repeat_manual(now, session, &self.settings) => {}
                Output::Finished { session, outcome } => {
                    self.finish(state, session, outcome, &mut effects);
                }
                Output::Renewed { session, token } => {
                    let entry = state.sessions.get(&session);
                    effects.extend(entry.map(|entry| entry.renewed(Some(token))));
                }
                Output::End { session } => {
                    effects.extend(state.session(session).map(Effect::End));
                }
            }
        }
        effects
    }

    fn apply(&self, effect: Effect) {
        match effect {
            Effect::Notify(waiters, outcome) => waiters.notify(outcome),
            Effect::Renew(session, login) => session.renew_login(&login),
            // It may have ended in the meantime.
            Effect::End(session) => drop(session.end(CloseReason::Replaced)),
        }
    }
}

impl SessionEntry {
    fn new(session: &Session, key: LoginKey, waiters: Waiters) -> Self {
        let is_manual = session.is_manual() && session.client_id().connection > 1;
        // A session that has moved here has its login already.
        let since_us = session.login().map_or_else(unix_us, |login| login.since_us);
        let is_decided = session.login_token().is_some();
        Self {
            session: session.clone(),
            key,
            waiters,
            began: Instant::now(),
            since_us,
            is_decided,
            is_manual,
        }
    }
}

impl State {
    /// Begins the login of a session.
    fn begin(&mut self, now: Time, entry: SessionEntry, settings: &Logins) {
        let id = entry.session.id();
        let ClientId { client, connection } = entry.session.client_id();
        let connection = if entry.is_manual { 1 } else { connection };
        let login = Login { key: entry.key.clone(), session: id, client, connection };
        match entry.session.login_token() {
            Some(token) => self.directory.take_over(now, login, settings.options, token),
            None => self.directory.log_in(now, login, settings.options),
        }
        self.sessions.insert(id, entry);
    }

    /// Repeats a manual login that was refused, with the real number of its connection: the session that stayed may be an earlier one of the same client.
    /// `false`: the refusal is final.
    fn repeat_manual(&mut self, now: Time, id: SessionId, settings: &Logins) -> bool {
        if !self.sessions.get(&id).is_some_and(|entry| entry.is_manual) {
            return false;
        }
        let Some(entry) = self.sessions.remove(&id) else { return false };
        self.begin(now, SessionEntry { is_manual: false, ..entry }, settings);
        true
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
