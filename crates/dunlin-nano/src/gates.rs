//! Go gates whose clients call this node's services. The host sees each gate as an incoming link made of
//! unary calls.
//!
//! A gate sends its address with every call, but not when a session ends. In that case the gate is inferred
//! from the connection, or from connections opened at the same time, since a Go node opens several at once.
//! Session IDs don't identify the gate: nano 0.5.0 counts from 1 at each gate, and unless `WithNodeId` is
//! set, newer gates embed the process ID, which is 1 in every container. The ID is only a fallback, for
//! connections from nodes that forward for several gates.
//!
//! Invariants: each gate is accepted once and forgotten once; one gate's responses and pushes never wait for
//! another gate.

mod stranded;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use dunlin_cluster_proto::frame::Frame;
use dunlin_files::chain;
use dunlin_ids::NodeId;
use dunlin_links::LinkHandler;
use dunlin_links::bridge::{BatchStream, FrameSender, LocalNode, redial_backoff};
use dunlin_links::limits::HELLO_TIMEOUT;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::anchors::Anchors;
use crate::calls::{Calls, EndReason, Translator};
use crate::connection::Connection;
use crate::convert::UnaryCall;
use crate::gate_sessions::{GateSessions, SessionError, SessionIds};
use crate::id::{CallId, GoSessionId};
use crate::limits::NODES_MAX;
use crate::messages::GoCall;
use crate::siblings::Siblings;

/// Session IDs below this count from 1 at each gate. Larger ones start with a millisecond timestamp and
/// rarely collide across gates.
const COUNTED_MAX: GoSessionId = GoSessionId(1 << 40);

/// The time within which a Go node opens all of its connections to another node.
const POOL_SPAN: Duration = Duration::from_secs(1);

/// How many connection start times to remember per gate: several times as many as it opens at once.
const OPENED_MAX: usize = 64;

/// All gates with sessions at this node.
#[derive(Debug)]
pub(crate) struct Gates {
    node: Arc<LocalNode>,
    pub(crate) siblings: Arc<Siblings>,
    session_ids: Arc<SessionIds>,
    by_addr: Mutex<HashMap<String, Arc<Gate>>>,
    /// The Go nodes in the cluster.
    nodes: Mutex<NodeIds>,
}

/// Go nodes' record IDs, by address.
pub(crate) type NodeIds = HashMap<String, BTreeSet<NodeId>>;

/// An inbound connection, with the gates named in its calls. Clones refer to the same connection.
#[derive(Debug, Clone)]
pub(crate) struct CallerConnection {
    opened_at: Instant,
    gates: Arc<Mutex<NamedGates>>,
}

#[derive(Debug, Default)]
enum NamedGates {
    #[default]
    None,
    /// Holds the gate's address.
    One(String),
    /// The connection of a node that forwards for several gates.
    Several,
}

pub(crate) struct Gate {
    addr: String,
    /// The ID that the host sees. A gate that returns after being forgotten gets a new one.
    id: NodeId,
    /// Its record in the registry, as soon as there is one.
    record: Mutex<Option<NodeId>>,
    /// `None` once the gate is forgotten. Calls are handled under this lock, in arrival order.
    handler: Mutex<Option<Box<dyn LinkHandler>>>,
    sessions: Mutex<GateSessions>,
    pub(crate) anchors: Mutex<Anchors>,
    /// When the gate's most recent connections were opened.
    opened: Mutex<VecDeque<Instant>>,
    sender: Arc<FrameSender>,
    /// Canceled to end the gate's task, and when that has ended.
    stop: CancellationToken,
}

impl fmt::Debug for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gate").field("addr", &self.addr).field("id", &self.id).finish_non_exhaustive()
    }
}

impl CallerConnection {
    /// A connection that has just been opened.
    pub(crate) fn new() -> Self {
        Self { opened_at: Instant::now(), gates: Arc::default() }
    }

    fn named_gate(&self) -> Option<String> {
        match &*self.gates.lock() {
            NamedGates::One(addr) => Some(addr.clone()),
            NamedGates::None | NamedGates::Several => None,
        }
    }

    /// Records a call's gate. Returns whether it is the first on this connection.
    fn handle_gate(&self, addr: &str) -> bool {
        let mut gates = self.gates.lock();
        match &*gates {
            NamedGates::None => {
                *gates = NamedGates::One(addr.to_owned());
                return true;
            }
            NamedGates::One(first) if first != addr => *gates = NamedGates::Several,
            NamedGates::One(_) | NamedGates::Several => {}
        }
        false
    }
}

impl Gates {
    pub(crate) fn new(node: Arc<LocalNode>) -> Arc<Self> {
        Arc::new_cyclic(|gates: &Weak<Self>| Self {
            siblings: Siblings::new(node.clone(), gates.clone()),
            node,
            session_ids: Arc::new(SessionIds::new(fastrand::u64(..))),
            by_addr: Mutex::default(),
            nodes: Mutex::default(),
        })
    }

    pub(crate) fn find(&self, addr: &str) -> Option<Arc<Gate>> {
        self.by_addr.lock().get(addr).cloned()
    }

    /// Handles a session ending at any gate. Most of these sessions never called this node.
    pub(crate) fn handle_session_closed(&self, connection: Option<&CallerConnection>, session: GoSessionId) {
        let has_session = |gate: &Arc<Gate>| gate.has(session);
        let is_counted = session.0 < COUNTED_MAX.0;
        let gate = match connection.and_then(|connection| self.gate_of(connection)) {
            Some(gate) if is_counted || has_session(&gate) => Some(gate),
            _ if is_counted && connection.is_some() => None,
            _ => self.by_addr.lock().values().find(|gate| has_session(gate)).cloned(),
        };

        if let Some(gate) = gate
            && has_session(&gate)
        {
            let is_known_to_siblings = gate.anchors.lock().has_called(session);
            gate.handle_closed(session);
            if is_known_to_siblings {
                self.siblings.report_ended(&gate.addr, &[session]);
            }
        } else if let Some(addr) = connection.and_then(CallerConnection::named_gate)
            && let Some(gate) = self.find(&addr)
        {
            // A Go backend may be about to seat the session, and nothing would release that seat.
            gate.anchors.lock().handle_closed(session);
        }
    }

    /// The gate that was named on a connection, or else on a connection that was opened at the same time.
    fn gate_of(&self, connection: &CallerConnection) -> Option<Arc<Gate>> {
        let by_addr = self.by_addr.lock();
        match &*connection.gates.lock() {
            NamedGates::One(addr) => by_addr.get(addr).cloned(),
            NamedGates::Several => None,
            NamedGates::None => {
                let distance = |gate: &Arc<Gate>| Some((gate.distance(connection.opened_at)?, gate.clone()));
                let (distance, gate) =
                    by_addr.values().filter_map(distance).min_by_key(|(distance, _)| *distance)?;
                if distance <= POOL_SPAN { Some(gate) } else { None }
            }
        }
    }

    /// Updates the cluster's Go nodes, ending the sessions of gates that have left.
    pub(crate) fn handle_nodes(&self, nodes: &NodeIds) {
        self.nodes.lock().clone_from(nodes);
        for gate in self.by_addr.lock().values() {
            let ids = nodes.get(&gate.addr);
            let mut record = gate.record.lock();
            match *record {
                None => *record = ids.and_then(|ids| ids.last().copied()),
                Some(id) if ids.is_some_and(|ids| ids.contains(&id)) => {}
                Some(_) => gate.stop.cancel(),
            }
        }
    }

    /// Returns a call's gate, accepting the gate on its first call.
    pub(crate) fn gate(
        self: &Arc<Self>,
        connection: Option<&CallerConnection>,
        addr: &str,
    ) -> Result<Arc<Gate>, Status> {
        let gate = self.gate_at(addr)?;
        if let Some(connection) = connection
            && connection.handle_gate(addr)
        {
            gate.handle_opened(connection.opened_at);
        }
        Ok(gate)
    }

    fn gate_at(self: &Arc<Self>, addr: &str) -> Result<Arc<Gate>, Status> {
        let mut by_addr = self.by_addr.lock();
        if let Some(gate) = by_addr.get(addr)
            && !gate.stop.is_cancelled()
        {
            return Ok(gate.clone());
        }

        if addr.is_empty() {
            return Err(Status::invalid_argument("the call has no gate address"));
        }
        if by_addr.len() >= NODES_MAX || self.node.stop.is_cancelled() {
            return Err(Status::resource_exhausted("too many gates"));
        }

        // Read under the lock of `by_addr`: otherwise a concurrent `handle_nodes` could miss the new gate.
        let record = self.nodes.lock().get(addr).and_then(|ids| ids.last().copied());
        let id = NodeId(fastrand::u64(1..));
        let (handler, sender) = self.node.accept(id, addr);
        let gate = Arc::new(Gate {
            addr: addr.to_owned(),
            id,
            record: Mutex::new(record),
            opened: Mutex::default(),
            handler: Mutex::new(Some(handler)),
            sessions: Mutex::new(GateSessions::new(addr, self.session_ids.clone())),
            anchors: Mutex::new(Anchors::new(self.node.record.node_id())),
            sender: sender.clone(),
            stop: self.node.stop.child_token(),
        });

        by_addr.insert(addr.to_owned(), gate.clone());
        tracing::info!(gate = addr, "a nano gate started calling this node's services");
        self.node.tasks.spawn(run(self.clone(), gate.clone(), sender.batches()));
        Ok(gate)
    }

    fn forget(&self, gate: &Arc<Gate>) {
        {
            let mut by_addr = self.by_addr.lock();
            // The gate may have returned already, under the same address.
            if by_addr.get(&gate.addr).is_some_and(|current| Arc::ptr_eq(current, gate)) {
                by_addr.remove(&gate.addr);
            }
        }
        gate.sender.close();
        let handler = gate.handler.lock().take();
        drop(handler);
        self.node.forget(gate.id);
    }
}

impl Gate {
    fn handle_opened(&self, opened_at: Instant) {
        let mut opened = self.opened.lock();
        opened.push_back(opened_at);
        if opened.len() > OPENED_MAX {
            opened.pop_front();
        }
    }

    /// The time between `opened_at` and the nearest opening of one of this gate's connections.
    fn distance(&self, opened_at: Instant) -> Option<Duration> {
        let distance = |other: &Instant| opened_at.max(*other) - opened_at.min(*other);
        self.opened.lock().iter().map(distance).min()
    }

    /// Passes a call to the host.
    pub(crate) fn handle_call(&self, call: GoCall) -> Result<(), Status> {
        let mut handler = self.handler.lock();
        let handler = handler.as_mut().ok_or_else(|| Status::unavailable("the gate was disconnected"))?;
        let frame = match call {
            GoCall::Request(request) => self.sessions.lock().handle_request(request)?,
            GoCall::Notify(notify) => self.sessions.lock().handle_notify(notify)?,
        };
        handler.handle_frame(frame);
        Ok(())
    }

    /// Whether this node has run or relayed one of the session's calls.
    fn has(&self, session: GoSessionId) -> bool {
        let has_run = self.sessions.lock().has(session);
        has_run || self.anchors.lock().has_called(session)
    }

    pub(crate) fn handle_closed(&self, session: GoSessionId) {
        self.anchors.lock().handle_closed(session);

        let mut handler = self.handler.lock();
        let ended = self.sessions.lock().handle_closed(session);
        if let (Some(handler), Some(ended)) = (handler.as_mut(), ended) {
            handler.handle_frame(ended);
        }
    }
}

impl From<SessionError> for Status {
    fn from(error: SessionError) -> Self {
        match error {
            SessionError::Ended => Self::not_found(error.to_string()),
            SessionError::TooMany | SessionError::Overloaded => Self::resource_exhausted(error.to_string()),
        }
    }
}

impl Translator for Gate {
    fn handle_frame(&self, frame: Frame, calls: &mut Vec<UnaryCall>) {
        self.sessions.lock().handle_frame(frame, calls);
    }

    fn handle_accepted(&self, _call: CallId) {}

    fn handle_rejected(&self, _call: CallId, status: &Status) {
        // Usually the client has just disconnected.
        tracing::debug!(gate = self.addr, %status, "a nano gate rejected a response or a push");
    }
}

/// Sends responses and pushes to a gate until it is gone.
async fn run(gates: Arc<Gates>, gate: Arc<Gate>, batches: BatchStream) {
    let mut calls = Calls::new(batches);
    let reason = gate.stop.run_until_cancelled(run_connections(&gates.node, &gate, &mut calls)).await;
    let reason = reason.unwrap_or("it left the cluster, or this node is stopping");
    tracing::info!(gate = gate.addr, reason, "closed a nano gate's sessions");
    gates.forget(&gate);

    // A gate that is still in the cluster may still have these clients.
    if !gate.stop.is_cancelled() {
        let stranded = gate.anchors.lock().dependents(gates.node.record.node_id());
        gates.close_sessions(&gate.addr, &stranded).await;
        gate.stop.cancel();
    }
}

/// Keeps reconnecting to a gate. Returns the reason for giving up.
async fn run_connections(node: &LocalNode, gate: &Gate, calls: &mut Calls) -> &'static str {
    let mut deadline = Instant::now() + HELLO_TIMEOUT;
    loop {
        let Ok(connection) = timeout_at(deadline, connect(node, &gate.addr)).await else {
            return "cannot connect";
        };
        let reason = tokio::select! {
            reason = calls.run(&connection, gate, node.config.timing) => reason,
            () = gate.sender.overflowed() => return "it is not reading from its connection",
        };
        if reason == EndReason::NoMoreFrames {
            return "no more frames";
        }
        tracing::debug!(gate = gate.addr, %reason, "a connection to a nano gate ended");
        deadline = Instant::now() + node.config.timing.comeback;
    }
}

/// Retries until connected.
async fn connect(node: &LocalNode, addr: &str) -> Connection {
    let mut backoff = redial_backoff();
    loop {
        match Connection::open(&node.connector, &node.tasks, addr).await {
            Ok(connection) => return connection,
            Err(error) => {
                tracing::debug!(gate = addr, error = chain(&error), "cannot connect to a nano gate");
            }
        }
        sleep(backoff.pause(fastrand::f64())).await;
    }
}
