//! The one place at which a feature plugs into the cluster: it gets the events of links, its own frames, and the calls to its built-in routes.
//!
//! Calls, answers and pushes do not come here; `calls/` handles them directly.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster::frame::{self, Said};
use dunlin_cluster::{Loss, Peer};
use dunlin_ids::NodeId;
use tokio::time::timeout;

use super::ClusterHost;
use super::calls::gate_link::GateLink;
use crate::error::Result;
use crate::service::{BoxFuture, Reply, RouteEntry, Router};
use crate::session::{CloseReason, Session, SessionId};

/// How long a call waits for a node that joins. Other nodes see its record at most one poll of the registry
/// before the node itself.
const BEGIN_WAIT: Duration = Duration::from_secs(2);

/// The node that has sent a frame, by the link on which it came.
#[derive(Clone, Copy)]
pub(super) enum Sender<'a> {
    /// The link that this node has opened.
    Peer(&'a Arc<Peer>),
    /// The link that the other node has opened.
    Gate(&'a Arc<GateLink>),
}

impl Sender<'_> {
    pub(super) fn node(self) -> NodeId {
        match self {
            Self::Peer(peer) => peer.node_id(),
            Self::Gate(gate) => crate::session::RemoteGate::node(&**gate),
        }
    }
}

/// What has happened to a session on this node.
#[derive(Clone, Copy)]
pub(super) enum SessionEvent<'a> {
    Ended(&'a CloseReason),
    /// An earlier gate has missed frames of this node, and the client was notified.
    GapRelayed(NodeId),
    /// A change of its rooms is complete, and its client is at another gate.
    RoomsReleased,
}

/// A feature of clusters, which owns its state. [`ClusterHost`] only holds it and passes events on.
pub(super) trait Subsystem: Sync {
    /// Called once, when this node has joined. Links may be up already.
    fn begin(&self, _host: &Arc<ClusterHost>) {}

    /// What a node that stops waits for before it ends its links.
    fn finish<'a>(&'a self, _host: &'a ClusterHost) -> Option<BoxFuture<'a, ()>> {
        None
    }

    /// Called when a link from this node to another one begins or ends. In between it loses no frame.
    fn handle_link(&self, _host: &ClusterHost, _peer: &Peer, _is_up: bool) {}

    /// Called when a link from another node to this one begins or ends.
    fn handle_gate_link(&self, _host: &ClusterHost, _gate: NodeId, _is_up: bool) {}

    /// Called when no link continues the last one from this node to another one.
    /// Returns the sessions to notify, besides those that have called that node from this gate.
    fn handle_loss(&self, _host: &ClusterHost, _peer: &Peer, _loss: Loss) -> Vec<Session> {
        Vec::new()
    }

    /// Called when the sessions were notified of that loss.
    fn handle_loss_reported(&self, _host: &ClusterHost, _node: NodeId) {}

    /// Called when no link continues the last one from another node to this one.
    fn handle_gate_lost(&self, _host: &ClusterHost, _gate: NodeId) {}

    /// Handles a frame of this feature, and returns any other.
    fn handle_frame(&self, _host: &ClusterHost, _sender: Sender<'_>, said: Said) -> Option<Said> {
        Some(said)
    }

    /// Called for sessions of this gate and for copies, without a lock of the session.
    fn handle_session(&self, _host: &ClusterHost, _session: &Session, _event: SessionEvent<'_>) {}

    /// Called with a gate's first call of a session. Returns the session if it is, or was, one of this gate.
    fn session_for_call(
        &self,
        _host: &ClusterHost,
        _gate: &Arc<GateLink>,
        _id: SessionId,
    ) -> Option<Session> {
        None
    }

    /// A session that has left this gate, and for which frames may still arrive.
    fn departed_session(&self, _host: &ClusterHost, _id: SessionId) -> Option<Session> {
        None
    }

    /// Whether this gate still routes the calls of such a session to its rooms.
    fn keeps_rooms_of(&self, _host: &ClusterHost, _session: &Session) -> bool {
        false
    }

    /// Whether the pushes of a node to such a session are dropped.
    fn drops_pushes(&self, _host: &ClusterHost, _id: SessionId, _from: NodeId) -> bool {
        false
    }

    /// A built-in route whose calls keep their place among those of their session.
    fn built_in_route(&self, _router: &Router, _route: &str) -> Option<Arc<RouteEntry>> {
        None
    }

    /// Answers a call to a built-in route that runs at once, in its place among the frames of the link.
    fn answer_at_once(
        &self,
        _host: &ClusterHost,
        _gate: &Arc<GateLink>,
        _call: &frame::Call,
    ) -> Option<Result<Reply>> {
        None
    }
}

impl ClusterHost {
    /// All features. A session's move is announced on a new link before its other frames, so handovers are first.
    pub(super) fn subsystems(&self) -> impl Iterator<Item = &dyn Subsystem> {
        let all: [&dyn Subsystem; 6] =
            [&self.handovers, &self.rooms, &self.keys, &self.logins, &self.kicks, &self.balance];
        all.into_iter()
    }

    /// Starts all features, when this node has joined.
    pub(crate) fn begin_subsystems(self: &Arc<Self>) {
        self.subsystems().for_each(|subsystem| subsystem.begin(self));
        self.begun.set(()).ok();
    }

    /// Lets a call that has come while the node joins wait for that. Boxed, because it is rare.
    pub(super) async fn wait_until_begun(&self) {
        if !self.begun.initialized() {
            Box::pin(timeout(BEGIN_WAIT, self.begun.wait())).await.ok();
        }
    }

    pub(super) fn handle_session_event(&self, session: &Session, event: SessionEvent<'_>) {
        self.subsystems().for_each(|subsystem| subsystem.handle_session(self, session, event));
    }

    /// Gives a frame to its feature.
    pub(super) fn handle_feature_frame(&self, sender: Sender<'_>, said: Said) {
        let unhandled =
            self.subsystems().try_fold(said, |said, subsystem| subsystem.handle_frame(self, sender, said));
        if unhandled.is_some() {
            tracing::debug!(node = sender.node().0, "ignored an unexpected frame");
        }
    }
}
