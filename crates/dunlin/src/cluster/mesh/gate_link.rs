//! A remote gate as this node sees it: the link to it, and copies of its sessions that have called this node.

mod bridged;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use dunlin_cluster_proto::frame::{Altered, Answer, BindResult, Client, Frame, Gap, Late, Outcome};
use dunlin_cluster_proto::handover::KnownGate;
use dunlin_cluster_proto::handover::event::{Announcement, CopyEffect};
use dunlin_ids::NodeId;
use dunlin_links::limits::FRAME_SESSIONS_MAX;
use dunlin_links::{Cluster as Links, IncomingLink, SendError};
use dunlin_registry::nodes::NodeTable;
use dunlin_wire::Millis;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::convert;
use super::remote_session::RemoteSession;
use super::requests::Requests;
use crate::context::{AppContext, ms};
use crate::error::{Error, Result};
use crate::service::{BoxFuture, Reply};
use crate::session::{
    Addressee, BindError, CloseReason, Home, PushContent, PushError, REMOTE_SESSIONS_MAX, RemoteGate,
    Session, SessionId, SessionSeed, Source, Transport,
};

const _: () = assert!(REMOTE_SESSIONS_MAX <= FRAME_SESSIONS_MAX, "a push to many sessions is one frame");

/// The error for a call whose session may still be alive, although this node's copy has closed.
pub(in crate::cluster) fn copy_lost() -> Error {
    Error::unavailable("the node has lost its copy of the session")
}

/// A gate whose clients' calls run on this node. It outlives individual links.
pub(in crate::cluster) struct GateLink {
    /// For the tasks that the link spawns.
    weak: Weak<Self>,
    node: NodeId,
    app: Arc<AppContext>,
    nodes: watch::Receiver<Arc<NodeTable>>,
    /// The origin of [`now`](Self::now).
    began: Instant,
    /// The current link, or the last one.
    pub(in crate::cluster) link: Mutex<Arc<IncomingLink>>,
    pub(in crate::cluster) sessions: Mutex<HashMap<SessionId, RemoteSession>>,
    pub(in crate::cluster) binds: Requests<BindResult>,
    /// The calls that this node's handlers have asked the gate to make as their sessions.
    pub(in crate::cluster) session_calls: Requests<Outcome>,
    /// Number of running and queued calls.
    running: AtomicUsize,
    next_queue_id: AtomicU64,
    /// Whether `link` is still open.
    is_linked: AtomicBool,
    /// Whether the gate speaks another protocol. Such a gate knows nothing about rooms, logins and moves.
    pub(in crate::cluster) is_bridged: bool,
}

impl GateLink {
    pub(in crate::cluster) fn new(
        link: &Arc<IncomingLink>,
        app: Arc<AppContext>,
        links: &Links,
    ) -> Arc<Self> {
        Arc::new_cyclic(|weak| Self {
            weak: weak.clone(),
            node: link.node_id(),
            app,
            nodes: links.subscribe(),
            began: Instant::now(),
            link: Mutex::new(link.clone()),
            sessions: Mutex::default(),
            binds: Requests::default(),
            session_calls: Requests::default(),
            running: AtomicUsize::new(0),
            next_queue_id: AtomicU64::new(0),
            is_linked: AtomicBool::new(false),
            is_bridged: link.is_bridged(),
        })
    }

    pub(super) fn nodes(&self) -> Arc<NodeTable> {
        self.nodes.borrow().clone()
    }

    /// The clock that times the ordering of each session's calls.
    pub(in crate::cluster) fn now(&self) -> Millis {
        Millis(ms(self.began.elapsed()))
    }

    pub(in crate::cluster) fn running(&self) -> usize {
        self.running.load(Ordering::Acquire)
    }

    pub(in crate::cluster) fn known_sessions(&self) -> Vec<Session> {
        self.sessions.lock().values().map(|known| known.session.clone()).collect()
    }

    fn link(&self) -> Arc<IncomingLink> {
        self.link.lock().clone()
    }

    /// Whether the gate has a link to this node, even an interrupted one.
    pub(in crate::cluster) fn is_linked(&self) -> bool {
        self.is_linked.load(Ordering::Relaxed)
    }

    pub(in crate::cluster) fn is_connected(&self) -> bool {
        self.is_linked() && self.link().is_connected()
    }

    pub(in crate::cluster) fn set_linked(&self, is_up: bool) {
        self.is_linked.store(is_up, Ordering::Relaxed);
    }

    pub(in crate::cluster) fn send(&self, frame: impl Into<Frame>) -> Result<(), SendError> {
        self.link().send(frame)
    }

    /// Tells the gate that this node has lost its state for these sessions.
    pub(in crate::cluster) fn send_state_lost(&self, sessions: impl IntoIterator<Item = SessionId>) {
        if self.is_bridged {
            return self.disconnect_stranded(sessions);
        }
        self.send_gap(sessions, true);
    }

    /// Tells the gate that these sessions may have missed pushes.
    pub(in crate::cluster) fn send_gap(
        &self,
        sessions: impl IntoIterator<Item = SessionId>,
        is_state_lost: bool,
    ) {
        let sessions: Vec<u64> = sessions.into_iter().map(SessionId::get).collect();
        for sessions in sessions.chunks(FRAME_SESSIONS_MAX) {
            // A gate that misses this has lost the link, and notifies its sessions anyway.
            self.send(Gap { sessions: sessions.to_vec(), is_state_lost, from: 0 }).ok();
        }
    }

    /// Tells the gate that this node is shutting down, and waits until it has received all pushes.
    pub(in crate::cluster) async fn part(&self) {
        self.link().part().await;
    }

    /// Sends a call's result. Does nothing for ID 0, which expects no response.
    pub(in crate::cluster) fn respond(&self, id: u64, result: Result<Reply>) {
        if id == 0 {
            return;
        }
        if let Err(error) = &result {
            self.app.stats.errors.add(1);
            tracing::debug!(id, code = error.code(), message = error.message(), "a forwarded call failed");
        }
        let len = result.as_ref().map_or(0, |reply| reply.body().len());
        let outcome = Some(convert::outcome(result));
        if self.send(Answer { id, outcome }) == Err(SendError::Overloaded) {
            self.reject_response(id, len);
        }
    }

    /// Replaces a response of `len` bytes that the link has rejected. A full link has room for short ones. If
    /// even that is used up, the gate responds to its client when the call times out.
    #[cold]
    fn reject_response(&self, id: u64, len: usize) {
        let error = if len > self.app.gate.packet_body_out_max {
            tracing::error!(
                bytes = len,
                "replaced a response with an error: it exceeds the packet size limit"
            );
            Error::internal("internal error")
        } else {
            self.app.stats.overloads.add(1);
            Error::overloaded("too many messages are queued for the client's gate")
        };
        self.send(Answer { id, outcome: Some(convert::outcome(Err(error))) }).ok();
    }

    /// Sends a notification's result, batched with later frames.
    pub(in crate::cluster) fn respond_patiently(&self, id: u64, reply: Reply) {
        // This reply is empty, so a 529 wouldn't fit a full queue either. The gate logs a timeout.
        self.link().send_patient(Answer { id, outcome: Some(convert::outcome(Ok(reply))) }).ok();
    }

    pub(in crate::cluster) fn begin_call(&self) {
        self.running.fetch_add(1, Ordering::AcqRel);
    }

    pub(in crate::cluster) fn end_call(&self) {
        let running = self.running.fetch_sub(1, Ordering::AcqRel);
        debug_assert!(running > 0, "a call ended twice");
    }

    /// Merges the gate's full state, and sends it what it has missed.
    pub(in crate::cluster) fn merge_state(&self, session: &Session, client: &Client) {
        session.merge(client, Source::Gate(self.node));
        if self.is_home_of(session) {
            session.send_if_ahead_of(client);
            if let Some(reason) = session.close_reason() {
                self.request_end(session.id(), &reason);
            }
        }
    }

    /// Creates a copy of one of the gate's sessions, unless the gate has yet to resend its state.
    pub(in crate::cluster) fn new_copy(
        self: &Arc<Self>,
        id: SessionId,
        client: Option<&Client>,
    ) -> Option<Session> {
        // A bridged gate would never resend the state, so create the copy without it.
        let is_possible = client.is_some() || self.is_bridged;
        if is_possible { Some(Session::new(seed(id, Home::Gate(self.clone()), client))) } else { None }
    }

    pub(in crate::cluster) fn is_home_of(&self, session: &Session) -> bool {
        matches!(&*session.home(), Home::Gate(gate) if gate.node() == self.node)
    }

    /// Removes a session without closing it, and rejects its queued calls.
    pub(in crate::cluster) fn remove_session(&self, id: SessionId) -> Option<Session> {
        let mut removed = self.sessions.lock().remove(&id)?;
        for job in removed.waiting.take_where(|_| true) {
            // A gate that handed the session over waits for this response, even during shutdown.
            self.respond(job.reply_to.id, Err(copy_lost()));
            self.end_call();
        }
        Some(removed.session)
    }
}

/// Sessions that move between gates.
impl GateLink {
    /// Approximate number of bytes queued on the link.
    pub(in crate::cluster) fn queued_len(&self) -> usize {
        self.link().queued_len()
    }

    pub(in crate::cluster) fn known_session(&self, id: SessionId) -> Option<Session> {
        self.sessions.lock().get(&id).map(|known| known.session.clone())
    }

    /// Adds a session that isn't known to have moved to this gate.
    pub(in crate::cluster) fn add_session(&self, session: Session) {
        self.add_moved_session(session, KnownGate::new(self.node));
    }

    /// Adds or replaces a session. Calls that the gate already sent for it keep their order.
    pub(in crate::cluster) fn add_moved_session(&self, session: Session, known: KnownGate) {
        let mut sessions = self.sessions.lock();
        match sessions.get_mut(&session.id()) {
            Some(remote) => (remote.session, remote.known) = (session, known),
            None => {
                let queue_id = self.next_queue_id.fetch_add(1, Ordering::Relaxed);
                sessions.insert(session.id(), RemoteSession::new(session, known, queue_id));
            }
        }
    }

    /// Feeds a move announcement to the copy's state machine. Removes the copy if its gate changes.
    pub(in crate::cluster) fn follow_move(
        &self,
        id: SessionId,
        to: NodeId,
        epoch: u64,
        announcement: Announcement,
    ) -> Option<(Session, KnownGate, Vec<CopyEffect>)> {
        let mut sessions = self.sessions.lock();
        let remote = sessions.get_mut(&id)?;
        let effects = remote.known.follow(to, epoch, announcement);
        let session = remote.session.clone();
        let known = remote.known;
        drop(sessions);
        if effects.contains(&CopyEffect::ChangeGate) {
            // Its calls have finished, because the new gate waited for them.
            self.remove_session(id)?;
        }
        Some((session, known, effects))
    }
}

impl RemoteGate for GateLink {
    fn node(&self) -> NodeId {
        self.node
    }

    fn app(&self) -> &Arc<AppContext> {
        &self.app
    }

    fn is_bridged(&self) -> bool {
        self.is_bridged
    }

    fn push(&self, push: &PushContent<'_>, sessions: &[Addressee]) -> Result<(), PushError> {
        debug_assert!(sessions.len() <= REMOTE_SESSIONS_MAX, "a push to {} sessions", sessions.len());
        if self.is_bridged && push.is_notice() {
            self.intercept_notice(push, sessions.iter().map(|session| session.id).collect());
            return Ok(());
        }

        let sent = self.send(convert::push(push, sessions));
        if sent.is_err() {
            self.app.log_if_oversized(&push.route, push.size());
        }
        sent.map_err(|error| match error {
            SendError::Overloaded => PushError::QueueFull { disconnecting: false },
            _ => PushError::Unreachable,
        })
    }

    fn update(&self, update: Altered) {
        // If the gate misses this, either the copy ends, or `merge_state` sends it to the next gate.
        self.send(update).ok();
    }

    fn is_serving(&self, session: SessionId) -> bool {
        self.sessions.lock().get(&session).is_some_and(|remote| remote.order.must_wait(Some(&remote.waiting)))
    }

    fn forward(&self, session: SessionId, packet: Bytes) {
        // If the link is lost, the gate fails the session's requests itself and notifies the client.
        self.send(Late { session: session.get(), packet, ..Late::default() }).ok();
    }

    fn request_end(&self, session: SessionId, reason: &CloseReason) {
        // As in `forward`, a gate that misses this has lost the link and notifies the client.
        self.send(convert::close(session, reason)).ok();
    }

    fn log_in<'a>(
        &'a self,
        session: &'a Session,
        uid: &'a Arc<str>,
    ) -> Option<BoxFuture<'a, Result<(), BindError>>> {
        if self.has_logins() { Some(Box::pin(self.ask_to_log_in(session, uid))) } else { None }
    }
}

pub(in crate::cluster) fn seed(id: SessionId, home: Home, client: Option<&Client>) -> SessionSeed {
    let is_websocket = client.is_some_and(|client| client.is_websocket);
    SessionSeed {
        id,
        home,
        remote_addr: client.and_then(|client| client.remote_addr.parse().ok()),
        alias: client.map(|client| SessionId::of(client.alias)).filter(|alias| *alias != SessionId::NONE),
        transport: if is_websocket { Transport::WebSocket } else { Transport::Tcp },
        // Only the gate encodes packets for the client.
        abilities: dunlin_wire::ClientAbilities::default(),
        kind: dunlin_wire::ClientKind::Dunlin,
    }
}
