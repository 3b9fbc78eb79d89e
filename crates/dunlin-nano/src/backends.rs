//! Go nodes with services. Each is an ordinary peer of this node, except that its frames are sent as unary
//! calls.
//!
//! A Go node's message identifies a session or call, but not its sender. Call IDs are therefore prefixed with
//! a per-node slot, and this module tracks which sessions have called which node. A Go node can call other Go
//! nodes on a session's behalf, so all of them are notified when a session ends.
//!
//! Invariants: a response reaches its caller no matter which node sends it; as soon as an unreachable node
//! reconnects, it is notified of the sessions that ended in the meantime.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_cluster_proto::frame::{Answer, Call, Close, Ended, Frame, FrameMessage, Outcome};
use dunlin_files::chain;
use dunlin_ids::SessionId;
use dunlin_links::Peer;
use dunlin_links::bridge::{BridgedPeer, LocalNode, address, redial_backoff};
use dunlin_registry::nodes::NodeRecord;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::calls::{Calls, EndReason, Translator};
use crate::connection::Connection;
use crate::convert::{self, UnaryCall};
use crate::ended::EndedSessions;
use crate::id::{CallId, GoSessionId};
use crate::limits::RESPONSE_TIMEOUT_MS;
use crate::messages::{NotifyMessage, PushMessage, ResponseMessage};

/// The low bits of a call ID, which count the calls to one node.
const CALL_BITS: u32 = 40;

/// The high bits of a call ID, which hold the node's slot.
const SLOT_BITS: u32 = u64::BITS - CALL_BITS;

/// The session ID range for this node's own calls. It is positive when signed, and gates' session IDs are
/// hardly ever this large.
const NODE_SESSIONS: std::ops::Range<u64> = 1 << 62..1 << 63;

/// How often a connection checks whether its node is still in the registry.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// All Go nodes with services.
#[derive(Debug)]
pub(crate) struct Backends {
    node: Arc<LocalNode>,
    /// The session for this node's own calls, distinct from every other node's.
    node_session: SessionId,
    slots: Mutex<Slots>,
    /// Sessions whose end at least one backend has learned of. Others may still list them.
    ended: Mutex<EndedSessions>,
}

/// Backends by the slot in their call IDs.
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

/// The local sessions that a backend knows about.
#[derive(Debug, Default)]
struct KnownSessions {
    /// Sessions that have called the backend.
    called: HashSet<SessionId>,
    /// Live sessions, collected while the host is listing them.
    alive: HashSet<SessionId>,
}

impl Backends {
    pub(crate) fn new(node: Arc<LocalNode>) -> Arc<Self> {
        // Start at random, so that late responses to a previous process match no call.
        let slots = Slots { last: fastrand::u64(..1 << (SLOT_BITS - 1)), backends: BTreeMap::new() };
        let node_session = SessionId::of(fastrand::u64(NODE_SESSIONS));
        Arc::new(Self { node, node_session, slots: Mutex::new(slots), ended: Mutex::default() })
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

    /// Handles a response. Returns whether the slot in its ID belongs to a node.
    pub(crate) fn handle_response(&self, response: ResponseMessage) -> bool {
        let backend = self.slots.lock().backends.get(&(response.id >> CALL_BITS)).cloned();
        let Some(backend) = backend else { return false };
        backend.respond(CallId(response.id), convert::reply(response.data));
        true
    }

    /// Handles a push to a session. Returns whether the session has called a Go node.
    pub(crate) fn handle_push(&self, push: PushMessage) -> bool {
        let session = GoSessionId(push.session_id).into();
        self.handle_frame(session, convert::pushed(push))
    }

    /// Handles a request to end a session. Returns whether the session has called a Go node.
    pub(crate) fn handle_close(&self, session: GoSessionId) -> bool {
        let session = SessionId::from(session);
        self.handle_frame(session, Close { session: session.get(), ..Close::default() })
    }

    /// Handles a Go node's `s.RPC` for one of this gate's sessions, and waits until the host has queued it.
    pub(crate) async fn handle_rpc(&self, notify: NotifyMessage) -> Result<(), Status> {
        let session = SessionId::from(GoSessionId(notify.session_id));
        if session == self.node_session {
            return Err(Status::failed_precondition("the session has no client"));
        }
        let backend = match self.called_by(session) {
            Some(backend) if !self.ended.lock().contains(session.into()) => backend,
            _ => return Err(Status::not_found("the session has ended")),
        };

        let call = Call { session: session.get(), route: notify.route, body: notify.data, ..Call::default() };
        let host = self.node.host.clone();
        let (queued, is_queued) = oneshot::channel();
        self.node.host.defer(Box::new(move || {
            host.handle_peer_frame(backend.peer.peer(), call.into());
            queued.send(()).ok();
        }));

        match timeout(self.node.config.timing.silence_max, is_queued).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Status::unavailable("the session's gate is not responding")),
        }
    }

    fn handle_frame(&self, session: SessionId, frame: impl Into<Frame>) -> bool {
        let Some(backend) = self.called_by(session) else { return false };
        self.node.host.handle_peer_frame(backend.peer.peer(), frame.into());
        true
    }

    /// Any backend that the session has called.
    fn called_by(&self, session: SessionId) -> Option<Arc<Backend>> {
        let backends: Vec<Arc<Backend>> = self.slots.lock().backends.values().cloned().collect();
        backends.into_iter().find(|backend| backend.sessions.lock().called.contains(&session))
    }

    /// Notifies the other backends that a session ended, since the excluded one may have called them on its
    /// behalf.
    fn send_ended(&self, except_slot: u64, session: SessionId) {
        for backend in self.slots.lock().backends.values().filter(|backend| backend.slot != except_slot) {
            // A disconnected backend gets the list of live sessions when it reconnects.
            backend.peer.peer().send(convert::ended(session)).ok();
        }
    }
}

impl Backend {
    fn respond(&self, call: CallId, outcome: Outcome) {
        self.peer.handle_response(Answer { id: call.0, outcome: Some(outcome) });
    }
}

impl KnownSessions {
    /// Handles a batch of live sessions. After the last batch, returns the sessions that have ended.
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
        match frame.message {
            Some(FrameMessage::Call(call)) => {
                if call.session != 0 {
                    backend.sessions.lock().called.insert(SessionId::of(call.session));
                }
                calls.push(convert::forward(backends.node.addr(), backends.node_session, call));
            }
            Some(FrameMessage::Ended(Ended { session, .. })) => {
                let session = SessionId::of(session);
                backends.ended.lock().insert(session.into());
                let was_known = backend.sessions.lock().called.remove(&session);
                calls.push(UnaryCall::session_closed(session));
                if was_known {
                    backends.send_ended(backend.slot, session);
                }
            }
            Some(FrameMessage::Alive(alive)) => {
                let ended = backend.sessions.lock().handle_alive(alive.sessions, alive.is_last);
                calls.extend(ended.into_iter().map(UnaryCall::session_closed));
            }
            // nano has no shared session attributes.
            _ => {}
        }
    }

    fn handle_accepted(&self, call: CallId) {
        self.backend.respond(call, convert::reply(Bytes::new()));
    }

    fn handle_rejected(&self, call: CallId, status: &Status) {
        let name = &self.backend.peer.peer().record().name;
        tracing::debug!(node = name, %status, "a nano node rejected a call");
        if call != CallId::NONE {
            self.backend.respond(call, convert::rejection(status));
        }
    }
}

/// Keeps a connection to a backend until it is gone from the registry or this node stops.
async fn run(backends: Arc<Backends>, backend: Arc<Backend>) {
    let node = &backends.node;
    let peer = &backend.peer;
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

/// Connects to a backend and sends its calls until the connection closes. Returns whether it connected.
async fn run_connection(backends: &Backends, backend: &Backend) -> bool {
    let node = &backends.node;
    let peer = &backend.peer;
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

/// Waits until a peer is gone, and then until its last calls must have completed.
async fn drained(peer: &BridgedPeer) {
    while !peer.is_gone() {
        sleep(CHECK_INTERVAL).await;
    }
    sleep(Duration::from_millis(RESPONSE_TIMEOUT_MS.into())).await;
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
