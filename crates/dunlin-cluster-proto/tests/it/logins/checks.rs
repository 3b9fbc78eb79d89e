//! The simulated users' sessions and their invariants.

use std::collections::BTreeMap;

use dunlin_cluster_proto::logins::{LoginKey, LoginToken, Outcome};
use dunlin_ids::{NodeId, SessionId};

use crate::Verdict;

/// The state of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// Waits for the outcome of its login.
    LoggingIn,
    /// Logged in.
    In(Option<LoginToken>),
    /// Ending. Its handlers finish at this time.
    Ending(u64),
}

/// A session of a user.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) gate: NodeId,
    pub(crate) key: LoginKey,
    pub(crate) state: State,
    /// Whether it has ended, and its gate is about to notify the owner.
    pub(crate) is_over: bool,
    has_client: bool,
    began_at: u64,
    /// The user's greatest token when the login started.
    floor: Option<LoginToken>,
    token: Option<LoginToken>,
}

/// All sessions, and the tokens so far.
#[derive(Default)]
pub(crate) struct Logins {
    pub(crate) sessions: BTreeMap<SessionId, Session>,
    last: u64,
    /// The greatest token of each user.
    tokens: BTreeMap<LoginKey, LoginToken>,
    /// The greatest token of a displaced session, by user.
    displaced: BTreeMap<LoginKey, LoginToken>,
}

/// The state of the cluster when a login ends.
#[derive(Clone, Copy)]
pub(crate) struct Conditions {
    /// Whether all nodes can reach each other.
    pub(crate) is_calm: bool,
    /// Whether they have had the same view for some time.
    pub(crate) has_one_view: bool,
}

impl Logins {
    pub(crate) fn begin(&mut self, gate: NodeId, key: &LoginKey, has_client: bool, now: u64) -> SessionId {
        self.last += 1;
        let id = SessionId::of(self.last);
        let floor = self.tokens.get(key).copied();
        let session = Session {
            gate,
            key: key.clone(),
            state: State::LoggingIn,
            is_over: false,
            has_client,
            began_at: now,
            floor,
            token: None,
        };
        self.sessions.insert(id, session);
        id
    }

    /// Records a login's outcome.
    pub(crate) fn finish(
        &mut self,
        id: SessionId,
        outcome: Outcome,
        now: u64,
        conditions: Conditions,
    ) -> Verdict {
        let session = self.sessions.get_mut(&id).ok_or("the login of no session has an outcome")?;
        let State::LoggingIn = session.state else { return Err(format!("session {id} has two outcomes")) };
        let time_max = if session.has_client { 2_600 } else { 7_000 };
        if now - session.began_at > time_max {
            return Err(format!("session {id} waited for {} ms", now - session.began_at));
        }
        let Outcome::LoggedIn(token) = outcome else {
            session.state = State::Ending(now);
            return Ok(());
        };
        session.state = State::In(None);
        let key = session.key.clone();
        if let Some(token) = token {
            self.take_token(id, token, conditions.has_one_view)?;
        } else if conditions.is_calm {
            return Err(format!("session {id} has no token"));
        }
        let mut others = self.sessions.iter().filter(|(other, session)| **other != id && session.key == key);
        match others.find(|(_, other)| other.state != State::LoggingIn && !other.is_over) {
            Some((other, session)) if conditions.is_calm && session.token.is_some() => {
                Err(format!("session {id} was let in before {other} had ended, which is {session:?}"))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn take_token(&mut self, id: SessionId, token: LoginToken, has_one_view: bool) -> Verdict {
        let Some(session) = self.sessions.get_mut(&id) else { return Ok(()) };
        if session.floor.is_some_and(|floor| floor >= token) && has_one_view {
            return Err(format!("token {token} of session {id} is not above {:?}", session.floor));
        }
        session.token = Some(token);
        if let State::In(known) = &mut session.state {
            *known = Some(token);
        }
        let greatest = self.tokens.entry(session.key.clone()).or_insert(token);
        *greatest = token.max(*greatest);
        Ok(())
    }

    /// Starts ending a session, whose handlers take some time to finish.
    pub(crate) fn displace(&mut self, id: SessionId, ends_at: u64) -> Verdict {
        let session = self.sessions.get_mut(&id).ok_or("no session is to end")?;
        let State::In(token) = session.state else { return Err(format!("session {id} is to end again")) };
        session.state = State::Ending(ends_at);
        if let Some(token) = token {
            let greatest = self.displaced.entry(session.key.clone()).or_insert(token);
            *greatest = token.max(*greatest);
        }
        Ok(())
    }

    /// With no logins pending, checks that each user has one session, that its token exceeds all displaced
    /// ones, and that owners know exactly these sessions.
    pub(crate) fn check_rest(&self, known: &BTreeMap<SessionId, (LoginKey, NodeId)>) -> Verdict {
        let mut users = BTreeMap::new();
        for (id, session) in &self.sessions {
            let State::In(Some(token)) = session.state else {
                return Err(format!("session {id} is not at rest: {session:?}"));
            };
            if let Some(other) = users.insert(&session.key, id) {
                return Err(format!("sessions {other} and {id} belong to the same user"));
            }
            if self.displaced.get(&session.key).is_some_and(|displaced| *displaced >= token) {
                return Err(format!("session {id} has stayed instead of a newer one: {session:?}"));
            }
            if known.get(id) != Some(&(session.key.clone(), session.gate)) {
                return Err(format!("no owner knows session {id}: {session:?}"));
            }
        }
        match known.keys().find(|id| !self.sessions.contains_key(id)) {
            Some(id) => Err(format!("session {id} has ended, and an owner has it")),
            None => Ok(()),
        }
    }
}
