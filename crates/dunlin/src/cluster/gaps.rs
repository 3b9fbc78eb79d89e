//! Gap notices: a client either receives every push from other nodes, or is notified of the gap.
//!
//! Links deliver each push once and in order, even across reconnects. Whatever they can't deliver is reported
//! here on the gate, in order with that node's pushes. The causes are a lost link
//! ([`ClusterHost::handle_loss`]), a [`Gap`] frame, or an interrupted handover (`dunlin-handover`). The
//! client receives `$room.lost` for its rooms on that node, then `$session.gap`. Both are normal pushes, so
//! they are queued for an offline client and follow a session to its next gate.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin_cluster::frame::{Gap, RoomState};
use dunlin_cluster::{Loss, Peer};
use dunlin_directory::Located;
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState};
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};

use super::ClusterHost;
use crate::cluster::calls::gate_link::GateLink;
use crate::cluster::rooms;
use crate::cluster::rooms::lose_rooms;
use crate::cluster::subsystem::SessionEvent;
use crate::event::{Event, SessionGap};
use crate::room::RoomLost;
use crate::session::{CloseReason, Outgoing, Session, SessionId};

/// Minimum wait for gates to confirm the last pushes, even past the shutdown deadline: one round trip.
const PARTING_TIME_MIN: Duration = Duration::from_millis(250);

/// Pushes a notice. It skips any detour through the session's previous gate, which may be the cause.
pub(in crate::cluster) fn notify(session: &Session, event: &impl Event) {
    if let Ok(outgoing) = Outgoing::event(session.app(), event) {
        // A client with a full queue is disconnected, or learns about dropped pushes when it resumes.
        session.send(&mut Outgoing::relayed(session.app(), outgoing.content().clone())).ok();
    }
}

/// On the session's gate.
impl ClusterHost {
    /// Notifies a session that pushes from `node` (any node if `None`) may be missing. It stays in its rooms.
    pub(in crate::cluster) fn report_missed(&self, session: &Session, node: Option<NodeId>) {
        let _pin = rooms::pin_rooms(session);
        if !self.pass_gap_on(session, node.unwrap_or_else(|| self.id()), false) {
            let rooms = rooms::rooms_of(self, session).into_iter();
            for room in rooms.filter(|room| node.is_none_or(|node| node.0 == room.from)) {
                notify(session, &RoomLost::new(&room.service, &room.key));
            }
            notify(session, &SessionGap::counted(SessionGap::LINK));
        }
    }

    /// Notifies sessions that `node` has closed its copies of them, and removes them from that node's rooms.
    pub(in crate::cluster) fn report_state_lost(
        &self,
        sessions: &[Session],
        node: NodeId,
        record: Option<&NodeRecord>,
    ) {
        let mut here = Vec::new();
        for session in sessions {
            let _pin = rooms::pin_rooms(session);
            session.outdate_copy(node);
            if !self.pass_gap_on(session, node, true) {
                lose_rooms(session, |stay| stay.host() == Some(node));
                notify(session, &SessionGap::counted(SessionGap::STATE));
                here.push(session.clone());
            }
        }
        self.run_lost_hooks(&here, node, record);
    }

    /// Notifies a session that moved here that this node lost its copy. `rooms` comes from the previous gate.
    pub(in crate::cluster) fn report_own_copy_lost(&self, session: &Session, rooms: &[RoomState]) {
        for room in rooms.iter().filter(|room| room.from == self.id().0) {
            notify(session, &RoomLost::new(&room.service, &room.key));
        }
        self.report_state_lost(std::slice::from_ref(session), self.id(), self.record().as_deref());
    }

    /// Forwards a gap to the session's new gate. Returns `false` if this gate still tracks its rooms.
    fn pass_gap_on(&self, session: &Session, from: NodeId, is_state_lost: bool) -> bool {
        let Some(gate) = rooms::gate_after_move(self, session) else { return false };
        // A gate that loses this link notifies the session anyway.
        gate.send(Gap { sessions: vec![session.id().get()], is_state_lost, from: from.0 }).ok();
        true
    }

    /// Runs the [`App::on_lost`](crate::App::on_lost) hooks for `node`'s services that have no rooms.
    fn run_lost_hooks(&self, sessions: &[Session], node: NodeId, record: Option<&NodeRecord>) {
        let Some(app) = self.app.upgrade().filter(|app| !app.hooks.on_lost.is_empty()) else { return };
        let has_rooms = |service: &str| {
            record.map_or_else(
                || rooms::has_rooms(self, service),
                |record| record.room_service(service).is_some(),
            )
        };
        let mut lost = Vec::new();
        for session in sessions {
            let others = session.unbind_node(node).into_iter().filter(|service| !has_rooms(service));
            lost.extend(others.map(|service| (session.clone(), service)));
        }
        if !lost.is_empty() {
            // Use a task, so that the hooks don't delay the link.
            tokio::spawn(async move {
                lost.iter().for_each(|(session, service)| app.hooks.lost(session, service));
            });
        }
    }

    pub(super) fn handle_gap(&self, peer: &Peer, gap: &Gap) {
        let node = if gap.from == 0 { peer.node_id() } else { NodeId(gap.from) };
        let sessions: Vec<Session> =
            gap.sessions.iter().filter_map(|id| self.session(SessionId::of(*id))).collect();
        if gap.is_state_lost {
            return self.report_state_lost(&sessions, node, self.nodes().get(node));
        }
        for session in &sessions {
            self.report_missed(session, Some(node));
            if node != peer.node_id() {
                // The move's confirmation may be among the lost frames, and the client is now notified.
                self.handle_session_event(session, SessionEvent::GapRelayed(node));
            }
        }
    }

    /// Handles a link to `peer` that has closed and can't be resumed.
    pub(super) fn handle_loss(&self, peer: &Peer, loss: Loss) {
        let (node, record) = (peer.node_id(), peer.record());
        let others: Vec<Session> =
            self.subsystems().flat_map(|subsystem| subsystem.handle_loss(self, peer, loss)).collect();
        let ids: Vec<SessionId> = self.copied.known_to(node).into_iter().map(SessionId::of).collect();
        let mut sessions = self.copied.get_all(&ids);
        // Sessions that have moved are notified by their new gates, which have their own links to the node.
        sessions.retain(|session| rooms::gate_after_move(self, session).is_none());
        sessions.extend(others);
        if record.services.is_empty() {
            // The node was only a previous gate of these sessions, and stored nothing for them.
            sessions.clear();
        }
        let mut notified = sessions.len();
        match loss {
            // The node has already listed the sessions that lose anything besides rooms.
            Loss::Stopped => {
                sessions.iter().for_each(|session| lose_rooms(session, |stay| stay.host() == Some(node)));
                self.run_lost_hooks(&sessions, node, Some(&record));
            }
            _ => self.report_state_lost(&sessions, node, Some(&record)),
        }
        self.copied.forget_node(node);
        self.subsystems().for_each(|subsystem| subsystem.handle_loss_reported(self, node));
        if loss != Loss::Stopped {
            notified += self.report_to_users(&record, &sessions);
            if notified > 0 {
                tracing::warn!(
                    node = %record.name,
                    sessions = notified,
                    "notified sessions that pushes from a node may be missing"
                );
            }
        }
    }

    /// Notifies sessions, except `notified`, whose user pushes may be lost with `owner`. Returns the count.
    fn report_to_users(&self, owner: &NodeRecord, notified: &[Session]) -> usize {
        let logins = self.logins.directory().filter(|_| owner.can(NodeRecord::OWNER));
        let (Some(app), Some(logins)) = (self.app.upgrade(), logins) else { return 0 };
        // Other nodes have taken over its users, and the directory no longer shows which users those were.
        let is_replaced = owner.state() == NodeState::Up && !self.has_node(owner.node_id());
        // If this gate was cut off, the node may have taken over the users that this one owns.
        let has_other_owner =
            |uid: Arc<str>| matches!(logins.locate(&uid), Located::At(other) if other != owner.node_id());
        let notified: HashSet<SessionId> = notified.iter().map(Session::id).collect();
        let mut sessions = app.sessions.find("", None, usize::MAX);
        sessions.retain(|session| {
            !notified.contains(&session.id()) && (is_replaced || !session.uid().is_some_and(has_other_owner))
        });
        for session in &sessions {
            self.report_missed(session, Some(owner.node_id()));
        }
        sessions.len()
    }
}

/// On a node with copies of sessions.
impl ClusterHost {
    /// Tells each gate which sessions lose values, groups, timers or callbacks when this node stops. Then
    /// waits until the gates have received all pushes.
    pub(in crate::cluster) async fn part(&self, deadline: Instant) {
        self.is_parting.store(true, Ordering::Release);
        let gates: Vec<Arc<GateLink>> = self.gates.lock().values().cloned().collect();
        let is_strict = self.app.upgrade().is_some_and(|app| app.gate.strict_stop);
        let count_gaps = |count: usize| self.router.parts().losses.count(|losses| losses.gaps += count);
        for gate in &gates {
            let mut sessions = gate.known_sessions();
            sessions.retain(|session| gate.is_home_of(session) && session.local_part().is_some());
            gate.send_state_lost(sessions.iter().map(Session::id));
            if let Some((part, name)) = sessions.first().filter(|_| is_strict).and_then(Session::local_part) {
                tracing::warn!(
                    sessions = sessions.len(),
                    part,
                    name,
                    "sessions lost state that cannot move to another node"
                );
                count_gaps(sessions.len());
            }
        }
        let now = Instant::now();
        let deadline = deadline.max(now + PARTING_TIME_MIN);
        // The wait for a gate ends with its link, so it scales with the link timing.
        let part = async |gate: &Arc<GateLink>| {
            let sessions = gate.session_count();
            if timeout_at(deadline, gate.part()).await.is_err() && sessions > 0 {
                tracing::warn!(sessions, "a gate did not acknowledge this node's last pushes");
                count_gaps(sessions);
            }
        };
        // A gate that misses anything notifies all sessions that have called this node.
        join_all(gates.iter().map(part)).await;
    }

    /// Whether [`part`](Self::part) has begun, after which links reject frames for clients.
    pub(in crate::cluster) fn is_parting(&self) -> bool {
        self.is_parting.load(Ordering::Acquire)
    }

    /// Closes the copies of a gate's sessions, because its link is lost or this node is shutting down.
    pub(super) fn end_copies(&self, gate: &GateLink) {
        if self.is_parting() {
            // Sessions that have moved away are still alive, so don't run their close hooks here.
            return gate.end_all(&CloseReason::BackendStopped, |id| self.departed_session(id).is_none());
        }
        let sessions = gate.known_sessions();
        gate.end_all(&CloseReason::GateLost, |_| true);
        self.report_ended_copies(&sessions);
    }

    /// Ends the copy of one session, and notifies each gate that uses it.
    pub(in crate::cluster) fn end_copy(&self, session: &Session) {
        let Some(gate) = session.gate().and_then(|gate| self.gate(gate)) else { return };
        gate.end_session(session.id(), &CloseReason::GateLost, true);
        gate.send_state_lost([session.id()]);
        self.report_ended_copies(std::slice::from_ref(session));
    }

    fn report_ended_copies(&self, sessions: &[Session]) {
        for session in sessions {
            self.kicks.handle_lost_copy(session);
            self.report_to_other_gates(session);
        }
    }

    /// Reports the end of a copy to the session's next gate, if that has called before announcing the move.
    pub(in crate::cluster) fn report_to_other_gates(&self, session: &Session) {
        let has_copy = |other: &&Arc<GateLink>| {
            session.is_closed()
                && other.known_session(session.id()).is_some_and(|known| known.is_same(session))
        };
        let others: Vec<Arc<GateLink>> = self.gates.lock().values().filter(has_copy).cloned().collect();
        for other in others {
            other.forget_session(session.id());
            other.send_state_lost([session.id()]);
        }
    }
}
