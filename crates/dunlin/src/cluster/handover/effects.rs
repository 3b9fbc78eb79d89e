//! Feeds events to a session's state machine, and runs the resulting steps and effects.
//!
//! Frames that a link rejects are dropped here. Either the state machine resends them on the next link, or
//! the other node notices the lost link and continues without them.

use std::sync::Arc;

use dunlin_cluster_proto::frame::{Frame, Gap, Installed, Late, Rehome};
use dunlin_cluster_proto::handover::Epoch;
use dunlin_cluster_proto::handover::event::{Announcement, Effect, Event, Facts, Step};
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use dunlin_registry::nodes::NodeRecord;

use super::frames::confirmation;
use super::groups::moving_groups;
use super::{AgentPlace, Entry, Handovers, revoke};
use crate::cluster::mesh::Mesh;
use crate::cluster::mesh::convert::{ended, reason_of_text};
use crate::cluster::mesh::delivery::notify;
use crate::cluster::mesh::forward::lost;
use crate::cluster::mesh::gate_link::GateLink;
use crate::cluster::rooms::{self, RoomsPin};
use crate::edge::MoveEvent;
use crate::event::SessionGap;
use crate::session::{CloseReason, RemoteGate as _, Session, SessionId};

impl Handovers {
    /// Handles an event. Does nothing if the session has no entry.
    pub(in crate::cluster) fn handle(&self, id: SessionId, event: Event) {
        self.handle_from(None, id, event);
    }

    /// Same as [`Self::handle`], for an event that arrived on a gate's link.
    pub(super) fn handle_from(&self, sender: Option<&Arc<GateLink>>, id: SessionId, event: Event) {
        let mut sessions = self.sessions.lock();
        let Some(entry) = sessions.get_mut(&id) else { return };
        let shell = Shell {
            handovers: self,
            mesh: &self.mesh,
            sender,
            session: entry.session.clone(),
            agent: entry.agent.clone(),
        };

        // Steps run under the lock, so that those of concurrent events can't interleave.
        let mut next = Some(event);
        let mut effects = Vec::new();
        while let Some(event) = next.take() {
            let output = entry.residence.handle(self.now(), event, &shell);
            for step in output.steps {
                if let Some(follow_up) = shell.run_step(entry, step) {
                    next = Some(follow_up);
                }
            }
            effects.extend(output.effects);
        }
        drop(sessions);

        // Effects may take the lock again.
        for effect in effects {
            shell.run_effect(effect);
        }
        self.changed.notify_waiters();
    }
}

/// Provides the facts for one session's event, and performs its output.
struct Shell<'a> {
    handovers: &'a Handovers,
    mesh: &'a Mesh,
    sender: Option<&'a Arc<GateLink>>,
    session: Session,
    agent: AgentPlace,
}

impl Shell<'_> {
    /// Runs while the entries are locked. Returns the step's follow-up event, if any.
    fn run_step(&self, entry: &mut Entry, step: Step) -> Option<Event> {
        let Self { handovers, mesh, session, .. } = self;
        let id = session.id();
        let epoch = entry.residence.installed_since();

        match step {
            Step::RepeatInstalled(gate) => self.send(gate, Installed { session: id.get(), epoch }),
            Step::EnterClaimedRooms => rooms::enter_rooms(mesh, session, &entry.claimed_rooms),
            Step::TakeOver => self.take_over(entry),
            Step::Announce(nodes) => return Some(self.announce_all(nodes, epoch)),
            Step::RepeatAnnouncement(node, announcement) => {
                self.announce(node, announcement, epoch);
            }
            Step::Release(node) => {
                self.send(node, Rehome { session: id.get(), epoch, client: None, waits: false });
            }
            Step::Confirm { node, through, epoch } => {
                self.gate(through)?.send(confirmation(id, node, epoch)).ok()?;
            }
            Step::Detour(gate) => session.set_detour(Some(self.gate(gate)?)),
            Step::HoldPushes => session.buffer_for_move(),
            Step::EndDetour => {
                session.set_detour(None);
                session.release_after_move();
            }
            Step::SendRooms(gate) => rooms::send_rooms(mesh, session, &*self.gate(gate)?),
            Step::WakeAt(time) => handovers.timers.add(time, id),
        }
        None
    }

    fn run_effect(&self, effect: Effect) {
        let Self { handovers, mesh, session, .. } = self;
        let id = session.id();

        match effect {
            Effect::Leave(gate) => self.leave(gate),
            Effect::SendDone(gate, nodes) => self.send_done(gate, &nodes),
            Effect::Revoke(revoked) => revoke(mesh, id, revoked, None),
            Effect::Discard => self.discard(),
            // The session may already be closed.
            Effect::End(reason) => session.end(reason_of_text(&reason)).unwrap_or_default(),
            Effect::ContinueWithout(gate) => {
                handovers.reach.arrive(session, gate, None);
                session.fail_elsewhere(&lost());
            }
            Effect::BeginCalls => self.agent.send(MoveEvent::Settled),
            Effect::ReportGap(node) => handovers.gaps.report_missed(session, node),
            Effect::ReportCopyLost(node) if node == mesh.id() => self.report_own_copy_lost(),
            Effect::ReportCopyLost(node) => {
                handovers.gaps.report_state_lost(std::slice::from_ref(session), node, mesh.nodes().get(node));
            }
            Effect::SendUnreached { node, to } => {
                self.send(to, Gap { sessions: vec![id.get()], is_state_lost: true, from: node.0 });
            }
            Effect::EndCopy(node) => self.end_copy(node),
            Effect::Then(event) => handovers.handle(id, event),
        }
    }

    /// Notifies a session that had used this node, but found no copy of itself here.
    fn report_own_copy_lost(&self) {
        let Self { handovers, session, .. } = self;
        let read = |entry: &Entry| {
            // A lost gate may have taken its own report of a loss with it.
            let overtaken =
                entry.overtaken.clone().filter(|calls| !entry.residence.has_abandoned(calls.from));
            (entry.claimed_rooms.clone(), overtaken)
        };
        let (claimed, overtaken) = handovers.sessions.lock().get(&session.id()).map(read).unwrap_or_default();

        let is_lost = overtaken.is_none_or(|calls| !calls.have_arrived(session));
        if is_lost {
            handovers.gaps.report_own_copy_lost(session, &claimed);
        }
    }

    /// Drops what the session needed while its previous gates could still call this node.
    fn take_over(&self, entry: &mut Entry) {
        entry.claimed_rooms = Vec::new();
        entry.overtaken = None;

        let next = entry.residence.moved_to();
        for gate in self.mesh.gates.lock().values() {
            if Some(gate.node()) != next {
                gate.remove_session(self.session.id());
            }
        }
    }

    /// Returns the event that lists the announcements that were sent.
    fn announce_all(&self, nodes: Vec<(NodeId, Announcement)>, epoch: Epoch) -> Event {
        let mut sent = Vec::new();
        for (node, announcement) in nodes {
            if self.announce(node, announcement, epoch) {
                sent.push((node, announcement));
            }
        }
        Event::Announced(sent)
    }

    /// Tells a node with a copy that the session is here. Returns whether the link accepted the frame.
    fn announce(&self, node: NodeId, announcement: Announcement, epoch: Epoch) -> bool {
        let Some(peer) = self.peer(node) else { return false };
        let id = self.session.id();
        let waits = announcement == Announcement::Hold;

        let send =
            |client| peer.send(Rehome { session: id.get(), epoch, client: Some(client), waits }).is_ok();
        let is_sent = self.session.announce_to(&peer, send);
        if is_sent {
            self.mesh.copied.add(&self.session, node);
        }
        is_sent
    }

    /// Drops this gate's stale copy of the session.
    fn discard(&self) {
        let id = self.session.id();
        self.forget_login();

        // The gates that have called this node lose their copy with it.
        for gate in self.mesh.gates.lock().values().filter(|gate| gate.known_session(id).is_some()) {
            gate.remove_session(id);
            gate.send_state_lost([id]);
        }
        self.agent.send(MoveEvent::Revoked);
    }

    /// Sends a frame on the link that this node opened.
    fn send(&self, node: NodeId, frame: impl Into<Frame>) {
        if let Some(peer) = self.peer(node) {
            peer.send(frame).ok();
        }
    }

    /// Includes a node whose record has expired, because it still pushes for as long as its link lasts.
    fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.mesh.links.peer_or_expired(node)
    }

    /// Returns the link that a gate opened. If that is lost, falls back to the event's sender.
    fn gate(&self, node: NodeId) -> Option<Arc<GateLink>> {
        self.mesh.gate(node).or_else(|| self.sender.cloned())
    }

    fn forget_login(&self) {
        if let Some(logins) = &self.session.app().logins {
            logins.forget(self.session.id());
        }
    }

    fn leave(&self, to: NodeId) {
        let Self { handovers, session, .. } = self;
        let Some(gate) = self.gate(to) else { return };
        gate.add_session(session.clone());
        session.leave_for(gate);
        // This gate has kept queuing pushes since it granted the claim.
        handovers.reach.send_receipts(session, session.app().groups.receipts().latest(session.id()));

        // The session's state may have changed since the claim was granted.
        let granted = match handovers.sessions.lock().get_mut(&session.id()) {
            Some(entry) => entry.granted.take(),
            None => None,
        };

        if let Some(granted) = granted {
            session.send_if_ahead_of(&granted.client);
            // The queue has overflowed since, so the count that the client got on resuming is too low.
            if session.dropped_while_away() > granted.dropped {
                notify(session, &SessionGap::counted(SessionGap::LINK));
            }
        }

        // A pending login now starts again on the next gate, behind any logout that preceded it.
        self.forget_login();
        self.agent.send(MoveEvent::Left);
    }

    fn send_done(&self, to: NodeId, nodes: &[NodeId]) {
        let Self { handovers, mesh, session, .. } = self;
        let pushes = handovers.reach.depart(session, &moving_groups(mesh, session, to));

        // This gate still runs the session's concurrent calls, and relays their pushes.
        session.expect_pushes();
        session.report_holding();
        // It may also stop before the notice is due.
        session.send_due_gap();

        let session = session.id().get();
        let known_to = nodes.iter().map(|node| node.0).collect();
        let done = Late { session, ends_ordered_call: true, known_to, ..pushes };
        if let Some(gate) = self.gate(to) {
            gate.send(done).ok();
        }
    }

    fn end_copy(&self, node: NodeId) {
        let Self { handovers, mesh, session, .. } = self;
        if let Some(peer) = session.copy_on(node) {
            // A node that loses its link closes all copies anyway.
            peer.send(ended(session.id(), &CloseReason::GateLost, false)).ok();
        }
        session.forget_node(node);
        mesh.copied.remove(session.id(), node);
        handovers.gaps.report_state_lost(std::slice::from_ref(session), node, None);
    }
}

impl Facts for Shell<'_> {
    fn own(&self) -> NodeId {
        self.mesh.id()
    }

    fn copies(&self) -> Vec<NodeId> {
        let nodes = self.session.with_copies(|copies| copies.peers().map(|peer| peer.node_id()).collect());
        nodes.unwrap_or_default()
    }

    fn are_rooms_held(&self) -> bool {
        RoomsPin::exists(&self.session)
    }

    fn is_registered(&self, node: NodeId) -> bool {
        self.mesh.has_node(node) || self.peer(node).is_some()
    }

    fn may_push(&self, node: NodeId) -> bool {
        self.mesh.nodes().get(node).is_none_or(|node| !node.services.is_empty())
    }

    fn confirms(&self, node: NodeId) -> bool {
        let confirms = |record: &NodeRecord| !record.is_bridged();
        let expired = || self.peer(node).map(|peer| confirms(&peer.record()));
        self.mesh.nodes().get(node).map(confirms).or_else(expired).unwrap_or(false)
    }

    fn has_stopped(&self, node: NodeId) -> bool {
        self.handovers.stopped.lock().contains(&node)
    }

    fn is_linked(&self, node: NodeId) -> bool {
        self.peer(node).is_some_and(|peer| peer.has_link())
    }

    fn is_lost(&self, node: NodeId) -> bool {
        self.mesh.links.is_lost(node)
    }
}
