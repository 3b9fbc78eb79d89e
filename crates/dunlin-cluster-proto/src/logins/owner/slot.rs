//! Login state for one user and device class: the current session, displaced sessions that are still ending,
//! and the request waiting for them.

use std::time::Duration;

use dunlin_ids::{NodeId, SessionId};

use crate::Time;
use crate::directory::token::LoginToken;
use crate::logins::limits::{DISPLACEMENTS_WINDOW, displacement_delay};
use crate::logins::login::Login;

/// A directory entry.
#[derive(Debug, Default)]
pub(super) struct LoginSlot {
    pub(super) occupant: Option<Occupant>,
    /// Rarely needed state.
    extra: Option<Box<Extra>>,
}

/// A session that is logged in, or about to be.
#[derive(Debug)]
pub(super) struct Occupant {
    pub(super) gate: NodeId,
    pub(super) session: SessionId,
    client: u64,
    connection: u32,
    /// When it asked to log in, in milliseconds on the owner's clock. Negative if that was before the owner
    /// started.
    since_ms: i64,
    pub(super) token: LoginToken,
}

#[derive(Debug, Default)]
struct Extra {
    /// The occupant's pending request.
    waiting: Option<RequestId>,
    leaving: Vec<Leaving>,
    /// Displacements by clients without an ID since `counted_since`.
    displacements: u32,
    counted_since: Time,
}

/// Identifies a login request. Each gate numbers its own.
#[derive(Debug)]
pub(super) struct RequestId {
    pub(super) gate: NodeId,
    pub(super) id: u64,
}

/// How a login compares with its slot's occupant. A token is the occupant's.
pub(super) enum Contest {
    Vacant,
    /// The occupant retries its request, or has moved to the requesting gate.
    SameSession(LoginToken),
    /// A gate that the occupant has since left retries its request on a new link.
    FromPreviousGate(LoginToken),
    OccupantWins,
    LoginWins,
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

    /// Whether this session takes precedence over the user's new login. An automatic reconnect doesn't
    /// displace a session, and if two sessions logged in without an owner, the newer one wins.
    fn stays(&self, login: &Login, since_ms: i64) -> bool {
        let is_newer = self.is_after(since_ms);

        // Without a client ID, a reconnect looks like any other login.
        if login.client == 0 {
            return is_newer;
        }

        // Another client may displace this session only with its first connection.
        if login.client != self.client {
            let is_reconnect = login.connection > 1;
            return is_reconnect || is_newer;
        }

        // Both are from one client, whose later connection wins. Past its first connection, this session may
        // have moved, which refreshes its timestamp even if the client has abandoned it.
        let is_abandoned = (2..login.connection).contains(&self.connection);
        if is_abandoned {
            return false;
        }
        self.connection > login.connection || is_newer
    }

    /// Whether its gate took the session over after the gate that sends `login`. The time alone isn't enough,
    /// because a stalled link makes a request seem recent.
    pub(super) const fn supersedes(&self, login: &Login, since_ms: i64) -> bool {
        let has_reconnected =
            login.client != 0 && login.client == self.client && self.connection > login.connection;
        has_reconnected || self.is_after(since_ms)
    }

    /// Whether its gate received the login after the given time.
    const fn is_after(&self, since_ms: i64) -> bool {
        self.since_ms > since_ms
    }
}

impl LoginSlot {
    fn extra(&mut self) -> &mut Extra {
        self.extra.get_or_insert_default()
    }

    pub(super) fn contest(&self, gate: NodeId, login: &Login, since_ms: i64) -> Contest {
        let Some(occupant) = &self.occupant else { return Contest::Vacant };

        if occupant.session != login.session {
            if occupant.stays(login, since_ms) { Contest::OccupantWins } else { Contest::LoginWins }
        } else if occupant.gate != gate && occupant.supersedes(login, since_ms) {
            Contest::FromPreviousGate(occupant.token)
        } else {
            Contest::SameSession(occupant.token)
        }
    }

    /// Returns how much longer a login must wait before it may displace the occupant. Otherwise the
    /// displacement is counted.
    pub(super) fn delay(&mut self, now: Time, login: &Login, delayed: Duration) -> Option<Duration> {
        if login.client != 0 {
            return None;
        }

        let extra = self.extra();
        if now.saturating_sub(extra.counted_since) > DISPLACEMENTS_WINDOW {
            extra.displacements = 0;
            extra.counted_since = now;
        }

        let missing = displacement_delay(extra.displacements).saturating_sub(delayed);
        if !missing.is_zero() {
            return Some(missing);
        }

        extra.displacements += 1;
        None
    }

    /// Records the occupant's pending request.
    pub(super) fn wait(&mut self, request: RequestId) {
        self.extra().waiting = Some(request);
    }

    /// Takes the occupant's pending request, if any.
    pub(super) fn take_waiting(&mut self) -> Option<RequestId> {
        self.extra.as_mut()?.waiting.take()
    }

    /// Whether the occupant's login has succeeded.
    pub(super) fn is_settled(&self) -> bool {
        self.extra.as_ref().is_none_or(|extra| extra.waiting.is_none())
    }

    /// Adds a displaced session. The next login waits for it to end, with `until` as the deadline.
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

    /// Removes a displaced session that has ended.
    pub(super) fn forget(&mut self, session: SessionId) {
        self.retain(|leaving| leaving.session != session);
    }

    /// Handles a gate's link going down: stops waiting for its displaced sessions, and drops its requests,
    /// which can no longer get a response.
    pub(super) fn forget_gate(&mut self, gate: NodeId) {
        self.retain(|leaving| leaving.gate != gate);
        if let Some(extra) = &mut self.extra
            && extra.waiting.as_ref().is_some_and(|request| request.gate == gate)
        {
            extra.waiting = None;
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
