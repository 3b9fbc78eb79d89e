//! The record of one client: its events in order, and its session's copies on all nodes.

use std::fmt;

use dunlin::{Session, SessionId};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::secrets::Login;

/// Pushes are numbered in the order in which they are sent, and so are calls.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    /// A node starts to send this push.
    Sent(u64),
    /// The sender learned that this push failed.
    Failed(u64),
    Received(u64),
    /// The client learned of a possible loss.
    Notice(String),
    /// The client's call reached its server, after this many notices.
    Rejoined(usize),
    /// The client sends a call that changes the user.
    Switching(u64),
    /// The client sends any other call.
    Called(u64),
    /// The session had no user when its gate began to forward this call.
    ForwardedAsGuest(u64),
    /// A call ran as the user whom another call logged in. The handshake counts as call 0.
    Ran {
        session: SessionId,
        call: u64,
        user: Option<u64>,
    },
    /// The client received the response to a call that logged its user out, and possibly another one in.
    Switched {
        session: SessionId,
        call: u64,
        has_user: bool,
    },
    CallFailed(u64, String),
    /// A node replaced or removed this value of the shared `role`, possibly in one of the client's calls.
    Overwritten {
        old: u64,
        call: Option<u64>,
    },
    /// The client received a push that is only for this login.
    Secret(Login),
    /// The client received the push that follows this login's end.
    Farewell(Login),
    /// A call saw a value of this login, although the session had another user or none.
    Inherited(Login),
    /// A node starts to recheck the client's user.
    Rechecking,
    /// The validator has begun to check the client.
    Validating,
    /// The client begins this trip to a new zone.
    Departed(u64),
    /// The client's first call to a trip's zone ran in the zone of the trip `ran_in`.
    Responded {
        trip: u64,
        ran_in: u64,
    },
    TripFailed(String),
    /// The zone of this trip has begun its entering handler.
    Entering(u64),
    /// The zone of this trip has finished `#[left]`.
    LeaveHookFinished(u64),
    /// The client learned that it has left its zone.
    LeaveConfirmed,
}

pub(crate) struct History {
    began: Instant,
    events: Mutex<Vec<(Instant, Event)>>,
    sessions: Mutex<Vec<(&'static str, Session)>>,
    /// The sessions that the validator has seen. A shared value couldn't mark them, because a logout ends it.
    ids: Mutex<Vec<SessionId>>,
}

impl History {
    pub(crate) fn new() -> Self {
        Self {
            began: Instant::now(),
            events: Mutex::default(),
            sessions: Mutex::default(),
            ids: Mutex::default(),
        }
    }

    pub(crate) fn record(&self, event: Event) {
        self.events.lock().push((Instant::now(), event));
    }

    pub(crate) fn events(&self) -> Vec<Event> {
        self.events.lock().iter().map(|(_, event)| event.clone()).collect()
    }

    pub(crate) fn add_session(&self, id: SessionId) {
        self.ids.lock().push(id);
    }

    pub(crate) fn has_session(&self, id: SessionId) -> bool {
        self.ids.lock().contains(&id)
    }

    /// Remembers the handle that a node has passed to the application.
    pub(crate) fn add_copy(&self, node: &'static str, session: &Session) {
        let mut sessions = self.sessions.lock();
        sessions.retain(|(other, known)| *other != node || known != session);
        sessions.push((node, session.clone()));
    }

    /// Returns a session's open copies with their nodes, the most recently used one last.
    pub(crate) fn copies(&self, id: SessionId) -> Vec<(&'static str, Session)> {
        self.sessions
            .lock()
            .iter()
            .filter(|(_, copy)| copy.id() == id && !copy.is_closed())
            .cloned()
            .collect()
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let events = self.events.lock();
        events
            .iter()
            .try_for_each(|(at, event)| writeln!(f, "{:>7} ms {event:?}", (*at - self.began).as_millis()))
    }
}
