//! The login of one user on one class of devices: the current session, displaced sessions that are still ending, and the request that waits for them.

use std::time::Duration;

use dunlin_ids::{NodeId, SessionId};

use crate::limits::{DISPLACEMENTS_WINDOW, displacement_delay};
use crate::login::{Login, Time};
use crate::token::LoginToken;

/// One entry of the directory.
#[derive(Debug, Default)]
pub(super) struct LoginSlot {
    pub(super) occupant: Option<Occupant>,
    /// Data that few slots have.
    extra: Option<Box<Extra>>,
}

/// A session that is logged in, or about to be.
#[derive(Debug)]
pub(super) struct Occupant {
    pub(super) gate: NodeId,
    pub(super) session: SessionId,
    client: u64,
    connection: u32,
    /// When it asked to log in, in milliseconds on the owner's clock; negative before the start of the owner.
    since_ms: i64,
    pub(super) token: LoginToken,
}

#[derive(Debug, Default)]
struct Extra {
    /// Gate and number of the occupant's request, if it has no answer yet.
    waiting: Option<(NodeId, u64)>,
    leaving: Vec<Leaving>,
    /// Displacements by clients without an ID since `counted_since`.
    displacements: u32,
    counted_since: Time,
}

/// A displaced session that has not ended yet.
#[derive(Debug)]
struct Leaving {
    gate: NodeId,
    session: SessionId,
    until: Time,
}

pub(super) fn since_ms(now: Time, age: Duration) -> i64 {
    let ms = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX / 2);
    ms(now) - ms(age)
}

impl Occupant {
    pub(super) fn new(gate: NodeId, login: &Login, since_ms: i64, token: LoginToken) -> Self {
        let Login { session, client, connection, .. } = *login;
        Self { gate, session, client, connection, since_ms, token }
    }

    /// Whether this session stays although the user logs in with another one. An automatic reconnect does not displace a session, and of two sessions that were
    /// logged in without an owner the later one stays.
    pub(super) fn stays(&self, login: &Login, since_ms: i64) -> bool {
        let is_reconnect = match login.client {
            0 => false,
            // A move renews a session's time, even if its client has given it up for this one.
            client if client == self.client && (2..login.connection).contains(&self.connection) => {
                return false;
            }
            client if client == self.client => self.connection > login.connection,
            _ => login.connection > 1,
        };
        is_reconnect || self.is_after(since_ms)
    }

    /// Whether its gate took the session over after the gate that sends `login`. The time alone isn't enough,
    /// because a stalled link makes a request seem recent.
    pub(super) const fn supersedes(&self, login: &Login, since_ms: i64) -> bool {
        let has_reconnected =
            login.client != 0 && login.client == self.client && self.connection > login.connection;
        has_reconnected || self.is_after(since_ms)
    }

    /// Whether its gate has got the login later than at this time.
    const fn is_after(&self, since_ms: i64) -> bool {
        self.since_ms > since_ms
    }
}

impl LoginSlot {
    fn extra(&mut self) -> &mut Extra {
        self.extra.get_or_insert_default()
    }

    /// Returns how much longer a login must wait before it may displace the occupant. Otherwise the displacement is counted.
    pub(super) fn delay(&mut self, now: Time, login: &Login, delayed: Duration) -> Option<Duration> {
        if login.client != 0 {
            return None;
        }
        let extra = self.extra();
        if now.saturating_sub(extra.counted_since) > DISPLACEMENTS_WINDOW {
            (extra.displacements, extra.counted_since) = (0, now);
        }
        let missing = displacement_delay(extra.displacements).saturating_sub(delayed);
        if missing.is_zero() {
            extra.displacements += 1;
        }
        Some(missing).filter(|missing| !missing.is_zero())
    }

    /// Notes that the occupant waits for the answer to its request.
    pub(super) fn wait(&mut self, gate: NodeId, request: u64) {
        self.extra().waiting = Some((gate, request));
    }

    /// Takes the request of the occupant, if it has no answer yet.
    pub(super) fn take_waiting(&mut self) -> Option<(NodeId, u64)> {
        self.extra.as_mut()?.waiting.take()
    }

    /// Whether the occupant's login has succeeded.
    pub(super) fn is_settled(&self) -> bool {
        self.extra.as_ref().is_none_or(|extra| extra.waiting.is_none())
    }

    /// Adds a displaced session. The next login waits for its end until `until`.
    pub(super) fn add_leaving(&mut self, gate: NodeId, session: SessionId, until: Time) {
        self.extra().leaving.push(Leaving { gate, session, until });
    }

    pub(super) fn is_leaving(&self, session: SessionId) -> bool {
        self.extra
            .as_ref()
            .is_some_and(|extra| extra.leaving.iter().any(|leaving| leaving.session == session))
    }

    pub(super) fn has_leaving(&self) -> bool {
        self.extra.as_ref().is_some_and(|extra| !extra.leaving.is_empty())
    }

    /// A displaced session has ended.
    pub(super) fn forget(&mut self, session: SessionId) {
        self.retain(|leaving| leaving.session != session);
    }

    /// The link from a gate has ended: its displaced sessions are no longer waited for, and its requests cannot be answered.
    pub(super) fn forget_gate(&mut self, gate: NodeId) {
        self.retain(|leaving| leaving.gate != gate);
        if let Some(extra) = self.extra.as_mut() {
            extra.waiting.take_if(|(waiting, _)| *waiting == gate);
        }
    }

    /// Removes displaced sessions that take too long to end.
    pub(super) fn expire(&mut self, now: Time) {
        self.retain(|leaving| leaving.until > now);
    }

    fn retain(&mut self, is_kept: impl Fn(&Leaving) -> bool) {
        if let Some(extra) = self.extra.as_mut() {
            extra.leaving.retain(is_kept);
        }
    }
}
