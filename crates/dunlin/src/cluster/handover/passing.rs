//! Pushes keep their order while the nodes with copies of a session learn of its new gate.
//!
//! Until then they send through the previous gate. Each one then holds its pushes back, and sends a confirmation the old way; when that arrives, so have its
//! earlier pushes. The new gate does the same with its own pushes if it has answered calls of the session before: they take a *detour* through the previous gate.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster::Peer;
use dunlin_cluster::frame::{Installed, Late, Rehome};
use dunlin_handover::limits::PASS_TIMEOUT;
use dunlin_ids::NodeId;
use dunlin_registry::nodes::NodeRecord;
use dunlin_wire::ClientAbilities;
use tokio::time::{Instant, sleep, timeout_at};

use super::Entry;
use crate::cluster::ClusterHost;
use crate::cluster::gate_link::GateLink;
use crate::session::{Home, RemoteGate as _, Session, SessionId};

/// Interval between two checks whether pushes still pass through a stopping gate.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// A gate that had the session.
impl ClusterHost {
    /// Waits until no node sends pushes through this gate any more, for [`PASS_TIMEOUT`] at most. They would be lost with its links.
    pub(crate) async fn pushes_passed(&self, deadline: Instant) {
        let is_in_use = || self.handovers.sessions().values().any(Entry::is_passed_through);
        let passing = async {
            while is_in_use() {
                sleep(CHECK_INTERVAL).await;
            }
        };
        timeout_at(deadline.min(Instant::now() + PASS_TIMEOUT), passing).await.ok();
    }
}

/// A gate that gets the session.
impl ClusterHost {
    /// A node confirms that a session has moved: all that it has sent through the old gate has arrived there.
    pub(super) fn handle_passed(&self, id: SessionId, late: Late) {
        let place = self.handovers.sessions().get(&id).map(|entry| entry.residence.moved_to());
        match place {
            // Behind the node's earlier messages.
            Some(Some(gate)) => {
                let node = NodeId(late.passed_by);
                if let Some(gate) = self.gate(gate) {
                    // If the link has ended, the new gate stops waiting.
                    gate.send(late).ok();
                }
                if let Some(entry) = self.handovers.sessions().get_mut(&id) {
                    entry.leaving.handle_passed(node);
                }
            }
            Some(None) => self.end_passing(id, NodeId(late.passed_by)),
            None => {}
        }
    }

    /// Lets a node send its pushes again. After the last node the session's calls start.
    fn end_passing(&self, id: SessionId, node: NodeId) {
        let is_last = {
            let mut sessions = self.handovers.sessions();
            let Some(entry) = sessions.get_mut(&id) else { return };
            if let Some(peer) = self.links().and_then(|links| links.peer(node)) {
                let epoch = entry.residence.installed_since();
                // A new link has the same effect.
                peer.send(Rehome { session: id.get(), epoch, ..Rehome::default() }).ok();
            }
            if node == self.id() && entry.residence.awaited_nodes().contains(&node) {
                entry.session.end_detour();
            }
            entry.residence.handle_passed(node)
        };
        if is_last {
            self.begin_calls(id);
        }
    }

    /// Continues without the nodes that do not confirm a move in time.
    pub(super) fn limit_passing(&self, id: SessionId) {
        let app = self.app.upgrade();
        let Some(cluster) = app.and_then(|app| app.cluster.get().map(Arc::downgrade)) else { return };
        tokio::spawn(async move {
            sleep(PASS_TIMEOUT).await;
            let Some(cluster) = cluster.upgrade() else { return };
            let awaited = {
                let sessions = cluster.handovers.sessions();
                sessions.get(&id).map(|entry| entry.residence.awaited_nodes().to_vec())
            };
            awaited.into_iter().flatten().for_each(|node| cluster.end_passing(id, node));
        });
    }

    /// Informs nodes with copies of a session that it is here: all of them, or `only` one whose link has begun. Returns whether to wait for their confirmations,
    /// which come `through` the previous gate.
    pub(super) fn rehome(&self, id: SessionId, only: Option<NodeId>, through: Option<NodeId>) -> bool {
        let Some(links) = self.links() else { return false };
        let nodes = links.nodes();
        let is_in_order =
            |node: NodeId| nodes.get(node).is_some_and(|node| node.can(NodeRecord::MOVE_IN_ORDER));
        let can_wait = through.is_some_and(is_in_order);
        let mut awaited = Vec::new();
        let mut sessions = self.handovers.sessions();
        let Some(entry) = sessions.get_mut(&id) else { return false };
        let (session, epoch) = (entry.session.clone(), entry.residence.installed_since());
        let client = session.description();
        if only.is_none() {
            self.gates().values().for_each(|gate| gate.forget_session(id));
            if can_wait && self.confirm_detour(&session) {
                awaited.push(self.id());
            } else {
                session.end_detour();
            }
        }
        entry.known_to.retain(|node| {
            if *node == self.id() {
                return false;
            }
            let Some(peer) = links.peer(*node).filter(|_| only.is_none_or(|only| only == *node)) else {
                return true;
            };
            let waits = can_wait && is_in_order(*node);
            let rehome = Rehome { session: id.get(), epoch, client: Some(client.clone()), waits };
            let is_sent = peer.send(rehome).is_ok();
            if is_sent {
                awaited.extend(Some(*node).filter(|_| waits));
                session.add_copy(&peer);
                self.copied.add(&session, *node);
            }
            !is_sent
        });
        let waits = !awaited.is_empty();
        if waits {
            entry.residence.await_nodes(awaited);
        }
        waits
    }

    /// A link to a node has begun: it gets what may have been lost with the one before.
    pub(in crate::cluster) fn handle_linked(&self, peer: &Peer) {
        let node = peer.node_id();
        for entry in self.handovers.sessions().values().filter(|entry| entry.before.contains(&node)) {
            let (session, epoch) = (entry.session.id().get(), entry.residence.installed_since());
            peer.send(Installed { session, epoch }).ok();
        }
        let is_missing = |entry: &&Entry| entry.known_to.contains(&node) && entry.residence.is_settled();
        let missing: Vec<SessionId> = {
            let sessions = self.handovers.sessions();
            sessions.values().filter(is_missing).map(|entry| entry.session.id()).collect()
        };
        for id in missing {
            self.rehome(id, Some(node), None);
        }
    }

    /// Holds back the pushes of this node that take a detour, and sends a confirmation behind the earlier ones. Returns whether it was sent.
    fn confirm_detour(&self, session: &Session) -> bool {
        let Some(gate) = session.detour().and_then(|gate| self.gate(gate.node())) else { return false };
        session.hold_pushes();
        gate.send(Late { session: session.id().get(), passed_by: self.id().0, ..Late::default() }).is_ok()
    }
}

/// A node that answers calls of the session.
impl ClusterHost {
    /// A session of another gate has moved to `gate`.
    pub(in crate::cluster) fn handle_rehome(&self, gate: &Arc<GateLink>, rehome: &Rehome) {
        let id = SessionId::of(rehome.session);
        let passed = Late { session: rehome.session, passed_by: self.id().0, ..Late::default() };
        let holder = self.remote_copy(id).and_then(|session| Some((self.gate(session.gate()?)?, session)));
        let Some((holder, session)) = holder else {
            gate.add_unknown_session(id, rehome);
            if rehome.waits {
                // If the link has ended, the gate stops waiting.
                gate.send(passed).ok();
            }
            return;
        };
        if holder.node() == gate.node() {
            if rehome.waits {
                // The first call came from the new gate, so nothing was sent through the one before.
                gate.send(passed).ok();
                return;
            }
            // The gate has everything that was sent through the one before.
            return session.release_pushes();
        }
        let Some((session, known)) = holder.release_session(id, gate.node(), rehome.epoch) else { return };
        if rehome.waits {
            session.hold_pushes();
        }
        session.move_home(Home::Gate(gate.clone()), ClientAbilities::default());
        gate.add_moved_session(session.clone(), known);
        if rehome.waits && holder.send(passed.clone()).is_err() {
            gate.send(passed).ok();
        }
        if let Some(client) = &rehome.client {
            session.refresh(client);
        }
    }
}
