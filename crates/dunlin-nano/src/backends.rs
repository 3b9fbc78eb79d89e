//! Go nodes with services. Each is a peer of this node like any other, and its frames are sent as unary calls.
//!
//! A message from a Go node names a session or a call, but not its sender. So the IDs of the calls to each node begin with a number of that node, and
//! this module notes which sessions have been at which node. A Go node can call other Go nodes for a session, so the end of a session is sent to all of them.
//!
//! Invariants: the answer to a call reaches its caller, whichever node sends it; a node that could not be reached is notified of the sessions that ended
//! meanwhile as soon as it is connected.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_cluster::Peer;
use dunlin_cluster::bridge::{BridgedPeer, LocalNode, address, redial_backoff};
use dunlin_cluster::frame::{Answer, Close, Ended, Frame, Outcome, Said};
use dunlin_files::chain;
use dunlin_ids::SessionId;
use dunlin_lock::Mutex;
use dunlin_registry::nodes::NodeRecord;
use tokio::time::sleep;
use tonic::Status;

use crate::calls::{Calls, EndReason, Translator};
use crate::connection::Connection;
use crate::convert::{self, UnaryCall};
use crate::id::{CallId, GoSessionId};
use crate::limits::ANSWER_TIMEOUT_MS;
use crate::messages::{PushMessage, ResponseMessage};

/// Bits of a call's ID that count the calls to one node.
const CALL_BITS: u32 = 40;

/// Bits of a call's ID above them, with the slot of the node.
const SLOT_BITS: u32 = u64::BITS - CALL_BITS;

/// Range of the session ID for calls that this node makes itself. It is positive as a signed number, and the IDs of gates' sessions are hardly ever so large.
const NODE_SESSIONS: std::ops::Range<u64> = 1 << 62..1 << 63;

/// How often a connection checks whether its node is still in the registry.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// All Go nodes with services.
#[derive(Debug)]
pub(crate) struct Backends {
    node: Arc<LocalNode>,
    /// Session of the calls that this node makes itself, different from those of all other nodes.
    node_session: SessionId,
    slots: Mutex<Slots>,
}

/// Backends by the numbers in the IDs of their calls.
#[derive(Debug)]
struct Slots {
    last: u64,
    backends: BTreeMap<u64, Arc<Backend>>,
}

#[derive(Debug)]
struct Backend {
    slot: u64,
    peer: BridgedPeer,
    sessions: Mutex<KnownSessions>,
}

/// The sessions of this node that a backend knows.
#[derive(Debug, Default)]
struct KnownSessions {
    /// Sessions that have called the backend.
    called: HashSet<SessionId>,
    /// Sessions that are still alive, while the host is listing them.
    alive: HashSet<SessionId>,
}

impl Backends {
    pub(crate) fn new(node: Arc<LocalNode>) -> Arc<Self> {
        // A random start, so that late answers to calls of an earlier process match no call.
        let slots = Slots { last: fastrand::u64(..1 << (SLOT_BITS - 1)), backends: BTreeMap::new() };
        let node_session = SessionId::of(fastrand::u64(NODE_SESSIONS));
        Arc::new(Self { node, node_session, slots: Mutex::new(slots) })
    }

    /// Adds a Go node with services, and keeps a connection to it until its peer is gone.
    pub(crate) fn add(self: &Arc<Self>, record: &NodeRecord) -> Arc<Peer> {
        let backend = {
            let mut slots = self.slots.lock();
            slots.last = (slots.last + 1) % (1 << SLOT_BITS);
            let slot = slots.last;
            let last_call = (slot << CALL_BITS) | fastrand::u64(1..1 << (CALL_BITS - 1));
            let peer = BridgedPeer::new(record.clone(), last_call);
            let backend = Arc::new(Backend { slot, peer, sessions: Mutex::default() });
            slots.backends.insert(slot, backend.clone());
            backend
        };
        let peer = backend.peer.peer().clone();
        self.node.tasks.spawn(run(self.clone(), backend));
        peer
    }

    /// Takes the answer to a call. Returns whether a node has the slot in its ID.
    pub(crate) fn handle_response(&self, response: ResponseMessage) -> bool {
        let backend = self.slots.lock().backends.get(&(response.id >> CALL_BITS)).cloned();
        let Some(backend) = backend else { return false };
        backend.answer(CallId(response.id), convert::reply(response.data));
        true
    }

    /// Takes a push to a session. Returns whether the session has called a Go node.
    pub(crate) fn handle_push(&self, push: PushMessage) -> bool {
        let session = GoSessionId(push.session_id).into();
        self.handle_frame(session, convert::pushed(push))
    }

    /// Takes a request to end a session. Returns whether the session has called a Go node.
    pub(crate) fn handle_close(&self, session: GoSessionId) -> bool {
        let session = SessionId::from(session);
        self.handle_frame(session, Close { session: session.get(), ..Close::default() })
    }

    fn handle_frame(&self, session: SessionId, frame: impl Into<Frame>) -> bool {
        let backends: Vec<Arc<Backend>> = self.slots.lock().backends.values().cloned().collect();
        let Some(backend) = backends.iter().find(|backend| backend.sessions.lock().called.contains(&session))
        else {
            return false;
        };
        self.node.host.handle_peer_frame(backend.peer.peer(), frame.into());
        true
    }

    /// Sends the end of a session to all backends but one: that one may have called them for the session.
    fn send_ended(&self, except_slot: u64, session: SessionId) {
        for backend in self.slots.lock().backends.values().filter(|backend| backend.slot != except_slot) {
            // A backend that is not connected gets the list of sessions that are alive when it is.
            backend.peer.peer().send(convert::ended(session)).ok();
        }
    }
}

impl Backend {
    fn answer(&self, call: CallId, outcome: Outcome) {
        self.peer.handle_answer(Answer { id: call.0, outcome: Some(outcome) });
    }
}

impl KnownSessions {
    /// Takes a part of the list of sessions that are alive. After the last part it returns the sessions that have ended.
    fn handle_alive(&mut self, sessions: Vec<u64>, is_last: bool) -> Vec<SessionId> {
        self.alive.extend(sessions.into_iter().map(SessionId::of));
        if !is_last {
            return Vec::new();
        }
        let alive = std::mem::take(&mut self.alive);
        let ended: Vec<SessionId> = self.called.difference(&alive).copied().collect();
        self.called.retain(|session| alive.contains(session));
        ended
    }
}

struct BackendTranslator<'a> {
    backends: &'a Backends,
    backend: &'a Backend,
}

impl Translator for BackendTranslator<'_> {
    fn handle_frame(&self, frame: Frame, calls: &mut Vec<UnaryCall>) {
        let Self { backends, backend } = self;
        match frame.said {
            Some(Said::Call(call)) => {
                if call.session != 0 {
                    backend.sessions.lock().called.insert(SessionId::of(call.session));
                }
                calls.push(convert::forward(backends.node.addr(), backends.node_session, call));
            }
            Some(Said::Ended(Ended { session, .. })) => {
                let session = SessionId::of(session);
                let was_known = backend.sessions.lock().called.remove(&session);
                calls.push(UnaryCall::session_closed(session));
                if was_known {
                    backends.send_ended(backend.slot, session);
                }
            }
            Some(Said::Alive(alive)) => {
                let ended = backend.sessions.lock().handle_alive(alive.sessions, alive.is_last);
                calls.extend(ended.into_iter().map(UnaryCall::session_closed));
            }
            // nano has no shared attributes of sessions.
            _ => {}
        }
    }

    fn handle_accepted(&self, call: CallId) {
        self.backend.answer(call, convert::reply(Bytes::new()));
    }

    fn handle_refused(&self, call: CallId, status: &Status) {
        let name = &self.backend.peer.peer().record().name;
        tracing::debug!(node = name, %status, "a nano node rejected a call");
        if call != CallId::NONE {
            self.backend.answer(call, convert::refusal(status));
        }
    }
}

/// Keeps a connection to a backend until it is gone from the registry or this node stops.
async fn run(backends: Arc<Backends>, backend: Arc<Backend>) {
    let (node, peer) = (&backends.node, &backend.peer);
    let mut backoff = redial_backoff();
    let running = async {
        while !peer.is_gone() {
            if run_connection(&backends, &backend).await {
                backoff.reset();
            }
            sleep(backoff.pause(fastrand::f64())).await;
        }
    };
    node.stop.run_until_cancelled(running).await;
    peer.disconnect();
    backends.slots.lock().backends.remove(&backend.slot);
    node.host.leave(peer.peer());
}

/// Connects to a backend and makes its calls until the connection ends. Returns whether there was a connection.
async fn run_connection(backends: &Backends, backend: &Backend) -> bool {
    let (node, peer) = (&backends.node, &backend.peer);
    let record = peer.peer().record();
    let Some(addr) = address(&record) else { return false };
    let connection = match Connection::open(&node.connector, &node.tasks, addr).await {
        Ok(connection) => connection,
        Err(error) => {
            tracing::debug!(node = record.name, error = chain(&error), "cannot connect to a nano node");
            return false;
        }
    };
    let sender = peer.connect(node);
    let mut calls = Calls::new(sender.clone().batches());
    tracing::info!(node = record.name, "connected to a nano node");
    let translator = BackendTranslator { backends, backend };
    let reason = tokio::select! {
        reason = calls.run(&connection, &translator, node.config.timing) => reason,
        () = drained(peer) => EndReason::NoMoreFrames,
        () = sender.overflowed() => EndReason::CallTimedOut,
    };
    peer.disconnect();
    tracing::warn!(node = record.name, %reason, "the connection to a nano node ended");
    true
}

/// Waits until a peer is gone, and then until its last calls must have an answer.
async fn drained(peer: &BridgedPeer) {
    while !peer.is_gone() {
        sleep(CHECK_INTERVAL).await;
    }
    sleep(Duration::from_millis(ANSWER_TIMEOUT_MS.into())).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_that_are_not_listed_as_alive_have_ended() {
        let ids = |sessions: &[u64]| sessions.iter().copied().map(SessionId::of).collect::<HashSet<_>>();
        let mut sessions = KnownSessions { called: ids(&[1, 2, 3, 4, 5]), alive: HashSet::new() };
        assert!(sessions.handle_alive(vec![1, 9], false).is_empty());
        let ended = sessions.handle_alive(vec![3], true);
        assert_eq!(ended.into_iter().collect::<HashSet<_>>(), ids(&[2, 4, 5]));
        assert_eq!(sessions.called, ids(&[1, 3]));
        let ended = sessions.handle_alive(vec![3], true);
        assert_eq!(ended, [SessionId::of(1)], "the first list does not count any more");
    }
}
