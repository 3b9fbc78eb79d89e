//! Connections to this node's *siblings*: the other dunlin nodes, which route Go nodes' calls as it does.
//!
//! A sibling is lost when its process stops responding, by the same timing as a link. Its record doesn't
//! decide that, because early in a migration, the node that has crashed is often the only voter.
//!
//! Invariant: a cluster without Go nodes opens none of these connections.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use dunlin_ids::NodeId;
use dunlin_links::bridge::{LocalNode, address, redial_backoff};
use dunlin_links::limits::HELLO_TIMEOUT;
use dunlin_registry::nodes::NodeRecord;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Code;

use crate::anchors::Responses;
use crate::connection::{CallError, Connection};
use crate::id::GoSessionId;
use crate::limits::{ENDED_BATCH_MAX, NODES_MAX};
use crate::messages::{ClaimRequest, EndedRequest, GoCall, LeaveRequest, PingRequest, RelayRequest};

/// Learns of lost siblings.
pub(crate) trait LossHandler: Send + Sync {
    fn handle_lost(self: Arc<Self>, sibling: NodeId);
}

#[derive(Debug)]
pub(crate) struct Siblings {
    node: Arc<LocalNode>,
    losses: Weak<dyn LossHandler>,
    /// The addresses of the siblings in the registry.
    listed: Mutex<BTreeMap<NodeId, String>>,
    /// The siblings that this node has needed. Each stays until it is both lost and unlisted.
    watched: Mutex<BTreeMap<NodeId, watch::Receiver<State>>>,
}

#[derive(Debug)]
enum State {
    Connecting,
    Connected(Arc<Connection>),
    Lost,
}

impl Siblings {
    pub(crate) fn new(node: Arc<LocalNode>, losses: Weak<dyn LossHandler>) -> Arc<Self> {
        Arc::new(Self { node, losses, listed: Mutex::default(), watched: Mutex::default() })
    }

    pub(crate) fn handle_nodes(&self, nodes: &[&NodeRecord]) {
        let siblings = nodes.iter().filter(|node| !node.is_bridged());
        let addrs = siblings.filter_map(|node| Some((node.node_id(), address(node)?.to_owned())));
        // This also excludes the record of this node's previous process.
        *self.listed.lock() = addrs.filter(|(_, addr)| addr != self.node.addr()).collect();
    }

    /// The siblings at an address. After a restart, there are two until the first one's record expires.
    pub(crate) fn at(self: &Arc<Self>, addr: &str) -> Vec<NodeId> {
        let mut siblings = Vec::new();
        for (id, _) in self.listed.lock().iter().filter(|(_, listed)| *listed == addr) {
            self.watch(*id, addr);
            siblings.push(*id);
        }
        siblings
    }

    /// Stays connected to a sibling from now on, and reports its loss.
    pub(crate) fn watch(self: &Arc<Self>, id: NodeId, addr: &str) {
        let mut watched = self.watched.lock();
        if watched.contains_key(&id) || watched.len() >= NODES_MAX {
            return;
        }

        let (state, receiver) = watch::channel(State::Connecting);
        watched.insert(id, receiver);
        let watcher = Watcher { siblings: self.clone(), id, addr: addr.to_owned(), state };
        self.node.tasks.spawn(self.node.stop.clone().run_until_cancelled_owned(watcher.run()));
    }

    /// Sends a claim to all siblings.
    pub(crate) async fn claim(self: &Arc<Self>, claim: &ClaimRequest) -> Responses {
        let ask = |id| async move {
            let connection = self.connection(id).await?;
            let limit = self.node.config.timing.silence_max;
            connection.within(limit, connection.sibling().claim(claim.clone())).await.ok()
        };
        let siblings = self.all();
        let results = join_all(siblings.iter().copied().map(ask)).await;

        let mut responses = Responses::default();
        for (id, result) in siblings.into_iter().zip(results) {
            match result {
                Some(response) if response.takes_calls => responses.taker = Some(id),
                Some(_) => {}
                None => responses.unreachable.push(id),
            }
        }
        responses
    }

    /// Passes a call to the first reachable one of `siblings`, and waits until that has queued it.
    pub(crate) async fn relay(&self, siblings: &[NodeId], call: GoCall) -> Result<(), CallError> {
        for id in siblings {
            let Some(connection) = self.connection(*id).await else { continue };
            let request = RelayRequest { call: Some(call) };
            let limit = self.node.config.timing.silence_max;
            return connection.within(limit, connection.sibling().relay(request)).await.map(drop);
        }
        Err(CallError::Closed)
    }

    /// Tells all siblings of a session's first visit to this node. Its call doesn't wait for that.
    pub(crate) fn report_visit(self: &Arc<Self>, visit: &ClaimRequest) {
        for id in self.all() {
            let sending = self.clone().send_visit(id, visit.clone());
            self.node.tasks.spawn(self.node.stop.clone().run_until_cancelled_owned(sending));
        }
    }

    async fn send_visit(self: Arc<Self>, id: NodeId, visit: ClaimRequest) {
        let Some(connection) = self.connection(id).await else { return };
        let limit = self.node.config.timing.silence_max;
        connection.within(limit, connection.sibling().visit(visit)).await.ok();
    }

    /// Tells all siblings that this node stops cleanly. One that misses this disconnects all its visitors.
    pub(crate) async fn report_leave(self: &Arc<Self>) {
        let tell = |id| async move {
            let Some(connection) = self.connection(id).await else { return };
            let request = LeaveRequest { node: self.node.record.id };
            let limit = self.node.config.timing.silence_max;
            connection.within(limit, connection.sibling().leave(request)).await.ok();
        };
        join_all(self.all().into_iter().map(tell)).await;
    }

    /// Tells all siblings that these sessions have ended. The gate does too, but without naming itself.
    pub(crate) fn report_ended(self: &Arc<Self>, gate_addr: &str, sessions: &[GoSessionId]) {
        for batch in sessions.chunks(ENDED_BATCH_MAX) {
            let session_ids = batch.iter().map(|session| session.0).collect();
            let request = EndedRequest { gate_addr: gate_addr.to_owned(), session_ids };
            for id in self.all() {
                let sending = self.clone().send_ended(id, request.clone());
                self.node.tasks.spawn(self.node.stop.clone().run_until_cancelled_owned(sending));
            }
        }
    }

    async fn send_ended(self: Arc<Self>, id: NodeId, request: EndedRequest) {
        // A sibling that has lost this node ends these sessions anyway.
        let Some(connection) = self.connection(id).await else { return };
        let limit = self.node.config.timing.silence_max;
        connection.within(limit, connection.sibling().ended(request)).await.ok();
    }

    fn all(self: &Arc<Self>) -> Vec<NodeId> {
        for (id, addr) in &*self.listed.lock() {
            self.watch(*id, addr);
        }
        self.watched.lock().keys().copied().collect()
    }

    /// Waits until a sibling is connected or lost.
    async fn connection(&self, id: NodeId) -> Option<Arc<Connection>> {
        let mut state = self.watched.lock().get(&id)?.clone();
        let state = state.wait_for(|state| !matches!(state, State::Connecting)).await.ok()?;
        match &*state {
            State::Connected(connection) => Some(connection.clone()),
            State::Connecting | State::Lost => None,
        }
    }
}

/// The task that keeps one sibling's connection.
struct Watcher {
    siblings: Arc<Siblings>,
    id: NodeId,
    addr: String,
    state: watch::Sender<State>,
}

impl Watcher {
    async fn run(self) {
        let timing = self.siblings.node.config.timing;
        let mut limit = HELLO_TIMEOUT;
        loop {
            if let Ok(Some(connection)) = timeout(limit, self.connect()).await {
                self.run_connection(Arc::new(connection)).await;
                limit = timing.comeback;
                continue;
            }

            let was_lost = matches!(self.state.send_replace(State::Lost), State::Lost);
            let is_listed = self.siblings.listed.lock().contains_key(&self.id);
            // Its claims may have arrived even while it was unreachable from here, so report its end again.
            if (!was_lost || !is_listed)
                && let Some(losses) = self.siblings.losses.upgrade()
            {
                losses.handle_lost(self.id);
            }
            if !is_listed {
                self.siblings.watched.lock().remove(&self.id);
                return;
            }
            sleep(timing.heartbeat).await;
        }
    }

    /// Retries until connected. Returns `None` if the sibling's process has ended, or has no bridge.
    async fn connect(&self) -> Option<Connection> {
        let node = &self.siblings.node;
        let mut backoff = redial_backoff();
        loop {
            let connection = Connection::open_unless_refused(node, &self.addr).await?;
            match self.ping(&connection).await {
                Ok(id) if id == self.id => return Some(connection),
                Ok(_) => return None,
                // A node that was built without the bridge must not delay claims.
                Err(CallError::Rejected(status)) if status.code() == Code::Unimplemented => return None,
                Err(_) => {}
            }
            sleep(backoff.pause(fastrand::f64())).await;
        }
    }

    /// Offers a connection to callers until it closes or falls silent.
    async fn run_connection(&self, connection: Arc<Connection>) {
        self.state.send_replace(State::Connected(connection.clone()));
        let heartbeat = self.siblings.node.config.timing.heartbeat;
        while timeout(heartbeat, connection.closed()).await.is_err() {
            if self.ping(&connection).await.is_err() {
                break;
            }
        }
        self.state.send_replace(State::Connecting);
    }

    /// Returns the ID of the node that responds.
    async fn ping(&self, connection: &Connection) -> Result<NodeId, CallError> {
        let limit = self.siblings.node.config.timing.silence_max;
        let response = connection.within(limit, connection.sibling().ping(PingRequest {})).await?;
        Ok(NodeId(response.node))
    }
}
