//! Tracks a Go gate's sessions that have called this node's services, and their pending requests.
//!
//! A Go gate's clients number their own requests, and nano 0.5.0 gates number their sessions from 1, so
//! sessions and requests are assigned local IDs. A session also gets an *alias*, which every node derives
//! from the gate's address and its ID there. It is no substitute for the local ID, because a restarted gate
//! reuses its IDs, and a node can know one client both directly and through an anchor.
//!
//! Invariants: ending a session removes all of its data; a late call doesn't revive an ended session.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dunlin_cluster_proto::frame::{Call, Client, Frame, FrameMessage};
use dunlin_ids::SessionId;
use dunlin_links::limits::WAITING_CALLS_MAX;
use sha2::{Digest as _, Sha256};

use crate::convert::{self, UnaryCall};
use crate::ended::EndedSessions;
use crate::id::{CallId, GoSessionId};
use crate::limits::{RESPONSE_TIMEOUT_MS, SESSIONS_MAX};
use crate::messages::{NotifyMessage, RequestMessage};

/// The reason for rejecting a Go gate's call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SessionError {
    #[error("the session has ended")]
    Ended,
    #[error("too many sessions from this gate")]
    TooMany,
    #[error("too many pending requests from this gate")]
    Overloaded,
}

/// The node number in these sessions' IDs. Dunlin nodes use numbers below 512.
const NODE: u16 = 512;

/// The node number in aliases, so that none equals a session's ID.
const ALIAS_NODE: u16 = 513;

/// Generates IDs for the sessions of all Go gates at this node.
#[derive(Debug)]
pub(crate) struct SessionIds(AtomicU64);

impl SessionIds {
    /// Creates a generator that counts up from `first`.
    pub(crate) const fn new(first: u64) -> Self {
        Self(AtomicU64::new(first))
    }

    fn next(&self) -> SessionId {
        SessionId::new(NODE, self.0.fetch_add(1, Ordering::Relaxed))
    }
}

/// One session.
#[derive(Debug)]
struct GateSession {
    id: SessionId,
    /// Pending requests.
    requests: HashSet<CallId>,
}

/// The sessions of one Go gate.
#[derive(Debug)]
pub(crate) struct GateSessions {
    gate_addr: String,
    ids: Arc<SessionIds>,
    sessions: HashMap<GoSessionId, GateSession>,
    /// Maps local session IDs to the gate's.
    gate_ids: HashMap<SessionId, GoSessionId>,
    /// Pending requests, each with its session and client-side ID.
    requests: HashMap<CallId, (GoSessionId, CallId)>,
    last_request: u64,
    ended: EndedSessions,
}

impl GateSessions {
    /// A gate without sessions.
    pub(crate) fn new(gate_addr: &str, ids: Arc<SessionIds>) -> Self {
        Self {
            gate_addr: gate_addr.to_owned(),
            ids,
            sessions: HashMap::new(),
            gate_ids: HashMap::new(),
            requests: HashMap::new(),
            last_request: 0,
            ended: EndedSessions::default(),
        }
    }

    /// Records a request and returns its frame.
    pub(crate) fn handle_request(&mut self, request: RequestMessage) -> Result<Frame, SessionError> {
        if self.requests.len() >= WAITING_CALLS_MAX {
            return Err(SessionError::Overloaded);
        }
        let number = GoSessionId(request.session_id);
        let id = self.last_request + 1;
        let (session, client) = self.session(number)?;
        session.requests.insert(CallId(id));
        let session = session.id.get();
        self.last_request = id;
        self.requests.insert(CallId(id), (number, CallId(request.id)));
        let route = request.route;
        let body = request.data;
        let timeout_ms = RESPONSE_TIMEOUT_MS;
        Ok(Call { id, session, route, body, timeout_ms, client, is_notify: false, ..Call::default() }.into())
    }

    /// Handles a notification and returns its frame.
    pub(crate) fn handle_notify(&mut self, notify: NotifyMessage) -> Result<Frame, SessionError> {
        let (session, client) = self.session(GoSessionId(notify.session_id))?;
        let session = session.id.get();
        let route = notify.route;
        let body = notify.data;
        let timeout_ms = RESPONSE_TIMEOUT_MS;
        Ok(Call { id: 0, session, route, body, timeout_ms, client, is_notify: true, ..Call::default() }
            .into())
    }

    /// Looks up a session by the gate's ID. For a new session, also returns the client description for its
    /// first frame.
    fn session(&mut self, number: GoSessionId) -> Result<(&mut GateSession, Option<Client>), SessionError> {
        let is_full = self.sessions.len() >= SESSIONS_MAX;
        match self.sessions.entry(number) {
            Entry::Occupied(session) => Ok((session.into_mut(), None)),
            Entry::Vacant(_) if self.ended.contains(number) => Err(SessionError::Ended),
            Entry::Vacant(_) if is_full => Err(SessionError::TooMany),
            Entry::Vacant(entry) => {
                let id = self.ids.next();
                self.gate_ids.insert(id, number);
                let client = Client { alias: alias(&self.gate_addr, number).get(), ..Client::default() };
                Ok((entry.insert(GateSession { id, requests: HashSet::new() }), Some(client)))
            }
        }
    }

    pub(crate) fn has(&self, number: GoSessionId) -> bool {
        self.sessions.contains_key(&number)
    }

    /// Removes a session that has ended. Returns the frame for its end, or `None` for an unknown session.
    pub(crate) fn handle_closed(&mut self, number: GoSessionId) -> Option<Frame> {
        let session = self.sessions.remove(&number)?;
        self.gate_ids.remove(&session.id);
        for id in &session.requests {
            self.requests.remove(id);
        }
        self.ended.insert(number);
        Some(convert::ended(session.id).into())
    }

    /// Translates a frame, appending the resulting calls to the gate. Frames for ended sessions are dropped.
    pub(crate) fn handle_frame(&mut self, frame: Frame, calls: &mut Vec<UnaryCall>) {
        match frame.message {
            Some(FrameMessage::Answer(response)) => {
                let id = CallId(response.id);
                // Unknown if the session has ended or the request already got a response.
                let Some((go_session, go_id)) = self.requests.remove(&id) else { return };
                if let Some(session) = self.sessions.get_mut(&go_session) {
                    session.requests.remove(&id);
                }
                if let Some(outcome) = response.outcome {
                    calls.push(convert::response(go_session, go_id, outcome));
                }
            }
            Some(FrameMessage::Push(push)) => {
                let numbers = push.sessions.iter().filter_map(|id| self.gate_ids.get(&SessionId::of(*id)));
                calls.extend(numbers.map(|number| convert::push(*number, &push)));
            }
            Some(FrameMessage::Close(close)) => {
                if let Some(&number) = self.gate_ids.get(&SessionId::of(close.session)) {
                    calls.push(UnaryCall::close_session(number));
                }
            }
            // nano has no shared session attributes, and its nodes have their own health check.
            _ => {}
        }
    }
}

/// With 100,000 clients online, about one new client in 200 billion gets the alias of another.
fn alias(gate_addr: &str, number: GoSessionId) -> SessionId {
    let digest = Sha256::new().chain_update(number.0.to_be_bytes()).chain_update(gate_addr).finalize();
    let bytes: &[u8] = &digest;
    SessionId::new(ALIAS_NODE, u64::from_be_bytes(*bytes.first_chunk().expect("SHA-256 has 32 bytes")))
}

#[cfg(test)]
mod tests {
    use dunlin_cluster_proto::frame::{Answer, Outcome, Reply};

    use super::*;

    fn request(session_id: i64, id: u64) -> RequestMessage {
        RequestMessage { session_id, id, route: "Room.Say".to_owned(), ..RequestMessage::default() }
    }

    fn call(sessions: &mut GateSessions, session: i64, id: u64) -> Call {
        match sessions.handle_request(request(session, id)).unwrap().message {
            Some(FrameMessage::Call(call)) => call,
            other => panic!("{other:?}"),
        }
    }

    fn response(sessions: &mut GateSessions, id: u64) -> Option<(i64, u64)> {
        let outcome = Some(Outcome::Reply(Reply::default()));
        let mut calls = Vec::new();
        sessions.handle_frame(Answer { id, outcome }.into(), &mut calls);
        calls.pop().map(|call| match call {
            UnaryCall::Response(response) => (response.session_id, response.id),
            other => panic!("{other:?}"),
        })
    }

    fn sessions() -> GateSessions {
        GateSessions::new("gate:1", Arc::new(SessionIds::new(u64::MAX)))
    }

    #[test]
    fn clients_with_equal_request_ids_get_their_own_responses_and_each_only_once() {
        let mut sessions = sessions();
        let (one, two) = (call(&mut sessions, 5, 1), call(&mut sessions, 6, 1));
        assert!(one.client.is_some() && call(&mut sessions, 5, 2).client.is_none());
        assert!(one.session != two.session && one.session >> 54 == 512 && two.session >> 54 == 512);
        assert_eq!(response(&mut sessions, two.id), Some((6, 1)));
        assert_eq!(response(&mut sessions, one.id), Some((5, 1)));
        assert_eq!(response(&mut sessions, one.id), None);
    }

    #[test]
    fn calls_after_the_end_of_their_session_are_rejected_and_leave_nothing_behind() {
        let mut sessions = sessions();
        let before = call(&mut sessions, 5, 1);
        assert!(sessions.handle_closed(GoSessionId(5)).is_some());
        assert!(sessions.handle_closed(GoSessionId(5)).is_none());
        assert_eq!(response(&mut sessions, before.id), None);
        assert_eq!(sessions.handle_request(request(5, 2)), Err(SessionError::Ended));
        let notify = NotifyMessage { session_id: 5, ..NotifyMessage::default() };
        assert_eq!(sessions.handle_notify(notify), Err(SessionError::Ended));
        assert!(sessions.requests.is_empty() && sessions.sessions.is_empty() && sessions.gate_ids.is_empty());
    }
}
