//! Pushes keep their order while the nodes with copies of a session learn of its new gate.
//!
//! Until then they send through the previous gate. Each one then holds its pushes back, and sends a confirmation the old way; when that arrives, so have its
//! earlier pushes. The new gate does the same with its own pushes if it has answered calls of the session before: they take a *detour* through the previous gate.
//!
//! Invariants: a node whose confirmation is missing sends its next push only after the client was notified of a gap; a gate collects the confirmations of
//! its move also if the session has moved on, and the next gate announces its move after that.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster::frame::{Gap, Installed, Late, Rehome};
use dunlin_cluster::{Loss, Peer};
use dunlin_handover::limits::PASS_TIMEOUT;
use dunlin_ids::NodeId;
use dunlin_registry::nodes::NodeRecord;
use dunlin_wire::ClientAbilities;
use tokio::time::{Instant, sleep, timeout_at};

use super::Entry;
use crate::cluster::ClusterHost;
use crate::cluster::calls::gate_link::GateLink;
use crate::cluster::downgrade::for_peer;
use crate::session::{Home, RemoteGate as _, Session, SessionId};

/// Interval between two checks whether pushes still pass through a stopping gate.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// How long a session waits for the confirmations. Links with the default times have delivered their frames by then, or are lost; with a shorter wait, old
/// pushes could arrive behind the notice of the gap.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(4);

/// Nodes of which a gate remembers that they have stopped in order: more than stop while one session moves.
const STOPPED_MAX: usize = 64;

/// A gate that had the session.
impl ClusterHost {
    /// A session that has moved to another gate.
    pub(in crate::cluster) fn moved_session(&self, id: SessionId) -> Option<Session> {
        let sessions = self.handovers.sessions();
        sessions
            .get(&id)
            .filter(|entry| entry.residence.moved_to().is_some())
            .map(|entry| entry.session.clone())
    }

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
        let node = NodeId(late.passed_by);
        let next_gate = |entry: &Entry| {
            entry.residence.moved_to().filter(|_| !entry.residence.awaited_nodes().contains(&node))
        };
        let place = self.handovers.sessions().get(&id).map(next_gate);
        match place {
            // Behind the node's earlier messages.
            Some(Some(gate)) => {
                if let Some(gate) = self.gate(gate) {
                    // If the link has ended, the new gate stops waiting.
                    gate.send(late).ok();
                }
                if let Some(entry) = self.handovers.sessions().get_mut(&id) {
                    entry.leaving.handle_passed(node);
                }
            }
            Some(None) => self.end_passing(id, node),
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
                // It is repeated on the next link.
                peer.send(Rehome { session: id.get(), epoch, ..Rehome::default() }).ok();
            }
            if node == self.id() && entry.residence.awaited_nodes().contains(&node) {
                entry.session.end_detour();
                // A session that has moved on has no detour.
                entry.session.release_pushes();
            }
            entry.residence.handle_passed(node)
        };
        if is_last {
            self.begin_calls(id);
        }
    }

    /// Lets a session continue that waits for the confirmation of a node.
    pub(in crate::cluster) fn stop_awaiting(&self, id: SessionId, node: NodeId) {
        let awaits = |entry: &Entry| entry.residence.awaited_nodes().contains(&node);
        let is_awaited = self.handovers.sessions().get(&id).is_some_and(awaits);
        if is_awaited {
            self.end_passing(id, node);
        }
    }

    /// Continues without the nodes that do not confirm a move in time.
    pub(super) fn limit_passing(&self, id: SessionId) {
        let app = self.app.upgrade();
        let Some(cluster) = app.and_then(|app| app.cluster.get().map(Arc::downgrade)) else { return };
        let epoch = self.handovers.sessions().get(&id).map(|entry| entry.residence.installed_since());
        tokio::spawn(async move {
            sleep(CONFIRM_TIMEOUT).await;
            let Some(cluster) = cluster.upgrade() else { return };
            let awaited = {
                let sessions = cluster.handovers.sessions();
                let entry =
                    sessions.get(&id).filter(|entry| Some(entry.residence.installed_since()) == epoch);
                entry.map(|entry| entry.residence.awaited_nodes().to_vec())
            };
            awaited.into_iter().flatten().for_each(|node| cluster.give_up_passing(id, node));
        });
    }

    /// The session, unless it has moved on.
    pub(super) fn session_here(&self, id: SessionId) -> Option<Session> {
        let sessions = self.handovers.sessions();
        sessions
            .get(&id)
            .filter(|entry| entry.residence.moved_to().is_none())
            .map(|entry| entry.session.clone())
    }

    fn give_up_passing(&self, id: SessionId, node: NodeId) {
        let session = self.handovers.sessions().get(&id).map(|entry| entry.session.clone());
        if let Some(session) = session {
            self.report_missed(&session, Some(node));
        }
        self.end_passing(id, node);
    }

    /// The link to a node is lost: sessions stop waiting for confirmations from it, and for those that had to come through it.
    pub(in crate::cluster) fn interrupt_passing(&self, lost: NodeId) {
        let mut waits = Vec::new();
        for (id, entry) in self.handovers.sessions().iter() {
            let is_missing = |node: &&NodeId| entry.before.last() == Some(&lost) || **node == lost;
            waits.extend(entry.residence.awaited_nodes().iter().filter(is_missing).map(|node| (*id, *node)));
        }
        for (id, node) in waits {
            if node == lost {
                // The node has no later pushes. Unless it has stopped in order, the session was notified.
                self.end_passing(id, node);
            } else {
                self.give_up_passing(id, node);
            }
        }
    }

    /// The sessions that have moved here, and of which a lost node has a copy without knowing that.
    pub(in crate::cluster) fn unannounced_moves(&self, node: NodeId, loss: Loss) -> Vec<Session> {
        if loss == Loss::Stopped {
            let mut stopped = self.handovers.stopped();
            stopped.truncate(STOPPED_MAX - 1);
            stopped.push_front(node);
        }
        let mut sessions = Vec::new();
        for entry in self.handovers.sessions().values_mut().filter(|entry| entry.known_to.contains(&node)) {
            if loss == Loss::Stopped {
                entry.known_to.retain(|known| *known != node);
            }
            sessions.extend(entry.residence.is_settled().then(|| entry.session.clone()));
        }
        sessions
    }

    /// The sessions in the middle of a move, to or from this gate, whose pushes of a node may have come on the link to it.
    pub(in crate::cluster) fn moving_sessions(&self, node: NodeId) -> Vec<Session> {
        let sessions = self.handovers.sessions();
        let moving =
            sessions.values().filter(|entry| !entry.residence.is_settled() && entry.passes_pushes_of(node));
        moving.map(|entry| entry.session.clone()).collect()
    }

    /// Informs nodes with copies of a session that it is here: all of them, or `only` one whose link has begun. Returns whether to wait for their confirmations,
    /// which come `through` the previous gate.
    pub(super) fn rehome(&self, id: SessionId, only: Option<NodeId>, through: Option<NodeId>) -> bool {
        let (Some(session), Some(links)) = (self.session_here(id), self.links()) else { return false };
        let nodes = links.nodes();
        // Earlier gates without services have no pushes for the session.
        let may_push = |node: NodeId| nodes.get(node).is_none_or(|node| !node.services.is_empty());
        if only.is_some_and(may_push) {
            // Its pushes may overtake those that it has sent through the previous gate.
            self.report_missed(&session, only);
        }
        let waits = self.send_rehomes(id, only, through);
        let unreached = self.handovers.sessions().get(&id).map(|entry| entry.known_to.clone());
        for node in unreached.into_iter().flatten().filter(|node| only.is_none() && may_push(*node)) {
            // A node whose link may still return is handled when that is decided.
            if links.is_lost(node) {
                self.report_unreached(id, node);
                self.report_state_lost(std::slice::from_ref(&session), node, nodes.get(node));
            }
        }
        waits
    }

    fn send_rehomes(&self, id: SessionId, only: Option<NodeId>, through: Option<NodeId>) -> bool {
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
            if *node == self.id() || self.handovers.stopped().contains(node) {
                return false;
            }
            let Some(peer) = links.peer(*node).filter(|_| only.is_none_or(|only| only == *node)) else {
                return true;
            };
            let waits = can_wait && is_in_order(*node);
            let rehome = Rehome { session: id.get(), epoch, client: Some(client.clone()), waits };
            let is_sent = peer.send(for_peer(&peer, rehome)).is_ok();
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
        for entry in self.handovers.sessions().values().filter(|entry| entry.residence.is_settled()) {
            let Entry { session, residence, .. } = entry;
            if session.with_copies(|copies| copies.peers().any(|peer| peer.node_id() == node)) == Some(true) {
                let (epoch, waits) = (residence.installed_since(), residence.awaited_nodes().contains(&node));
                let client = Some(session.description());
                peer.send(for_peer(peer, Rehome { session: session.id().get(), epoch, client, waits })).ok();
            }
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

    /// Holds back the pushes of this node that take a detour, and sends a confirmation behind the earlier ones. Returns whether there is a detour.
    fn confirm_detour(&self, session: &Session) -> bool {
        let Some(detour) = session.detour() else { return false };
        session.hold_pushes();
        if let Some(gate) = self.gate(detour.node()) {
            // Without it the session's wait ends with a gap.
            gate.send(Late { session: session.id().get(), passed_by: self.id().0, ..Late::default() }).ok();
        }
        true
    }
}

/// A node that answers calls of the session.
impl ClusterHost {
    /// A session of another gate has moved to `gate`.
    pub(in crate::cluster) fn handle_rehome(&self, gate: &Arc<GateLink>, rehome: &Rehome) {
        let id = SessionId::of(rehome.session);
        let passed = Late { session: rehome.session, passed_by: self.id().0, ..Late::default() };
        let is_later = |entry: &&Entry| entry.residence.installed_since() > rehome.epoch;
        let moved_here =
            self.handovers.sessions().get(&id).filter(is_later).map(|entry| entry.session.clone());
        if let Some(session) = moved_here {
            // The session has gone on to this node. Pushes that are held back follow when that move is complete.
            if rehome.waits {
                let earlier =
                    session.replace_detour(gate.clone()).and_then(|detour| self.gate(detour.node()));
                // If the link has ended, the gate stops waiting.
                earlier.as_ref().unwrap_or(gate).send(passed).ok();
            }
            return;
        }
        let holder = self.remote_copy(id).and_then(|session| Some((self.gate(session.gate()?)?, session)));
        let Some((holder, session)) = holder else {
            gate.add_unknown_session(id, rehome);
            gate.send_state_lost([id]);
            if rehome.waits {
                // If the link has ended, the gate stops waiting.
                gate.send(passed).ok();
            }
            return;
        };
        if holder.node() == gate.node() {
            let is_new = gate.note_move(id, rehome.epoch);
            if rehome.waits {
                // If the first call came from the new gate, nothing was sent through the one before. Otherwise the gate repeats its message on a new link.
                if is_new {
                    gate.send(passed).ok();
                }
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
            gate.send(Gap { sessions: vec![rehome.session], ..Gap::default() }).ok();
            gate.send(passed).ok();
        }
        if let Some(client) = &rehome.client {
            session.drop_earlier_user(client);
            session.refresh(client);
        }
    }
}
