//! Gap notices: a client either receives every push from other nodes, or is notified of the gap.
//!
//! Links deliver each push once and in order, even across reconnects. Whatever they can't deliver is reported
//! here on the gate, in order with that node's pushes. The causes are a lost link
//! (`hub/outgoing.rs`), a [`Gap`] frame, or an interrupted handover (`handover.rs`). The
//! client receives `$room.lost` for its rooms on that node, then `$session.gap`. Both are normal pushes, so
//! they are queued for an offline client and follow a session to its next gate.
//!
//! Here, a lost link affects the sessions for which the node held something (`session/handle/holding.rs`).
//! `reach/receiving.rs` notifies those that it may have addressed by a group's name or by an ID.

use std::sync::Arc;

use dunlin_cluster_proto::frame::{Gap, Holding, RoomState};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::NodeRecord;

use super::mesh::Mesh;
use super::mesh::delivery::notify;
use super::rooms::{self, DistributedRooms, lose_rooms};
use crate::event::SessionGap;
use crate::room::RoomLost;
use crate::session::Session;

/// Notifies this gate's sessions of gaps.
pub(super) struct Gaps {
    pub(super) mesh: Arc<Mesh>,
    pub(super) rooms: Arc<DistributedRooms>,
}

impl Gaps {
    /// Notifies a session that pushes from `node` (any node if `None`) may be missing. It stays in its rooms.
    pub(super) fn report_missed(&self, session: &Session, node: Option<NodeId>) {
        let _pin = self.rooms.pin_rooms(session);
        if !self.pass_gap_on(session, node.unwrap_or_else(|| self.mesh.id()), false) {
            let rooms = rooms::rooms_of(&self.mesh, session).into_iter();
            for room in rooms.filter(|room| node.is_none_or(|node| node.0 == room.from)) {
                notify(session, &RoomLost::new(&room.service, &room.key));
            }
            notify(session, &SessionGap::counted(SessionGap::LINK));
        }
    }

    /// Handles the loss of a node that has copies of `sessions`. Returns those that were notified.
    pub(super) fn report_node_lost(&self, sessions: Vec<Session>, record: &NodeRecord) -> Vec<Session> {
        let node = record.node_id();
        let mut stranded = Vec::new();
        let mut missed = Vec::new();
        let mut spared = Vec::new();
        for session in sessions {
            match session.holding_on(node) {
                Holding::State => stranded.push(session),
                Holding::Pushes => missed.push(session),
                Holding::Nothing => spared.push(session),
            }
        }

        self.report_state_lost(&stranded, node, Some(record));
        for session in &missed {
            self.report_missed(session, Some(node));
        }

        // The node's services may have kept something of their own for these.
        self.run_lost_hooks(&missed, node, Some(record));
        self.run_lost_hooks(&spared, node, Some(record));

        stranded.extend(missed);
        stranded
    }

    /// Notifies sessions that `node` has closed its copies of them, and removes them from that node's rooms.
    pub(super) fn report_state_lost(&self, sessions: &[Session], node: NodeId, record: Option<&NodeRecord>) {
        let mut here = Vec::new();
        for session in sessions {
            let _pin = self.rooms.pin_rooms(session);
            session.outdate_copy(node);
            if !self.pass_gap_on(session, node, true) {
                lose_rooms(session, |membership| membership.host() == Some(node));
                notify(session, &SessionGap::counted(SessionGap::STATE));
                here.push(session.clone());
            }
        }
        self.run_lost_hooks(&here, node, record);
    }

    /// Notifies a session that moved here that this node lost its copy. `rooms` comes from the previous gate.
    pub(super) fn report_own_copy_lost(&self, session: &Session, rooms: &[RoomState]) {
        for room in rooms.iter().filter(|room| room.from == self.mesh.id().0) {
            notify(session, &RoomLost::new(&room.service, &room.key));
        }
        self.report_state_lost(std::slice::from_ref(session), self.mesh.id(), Some(&self.mesh.record));
    }

    /// Forwards a gap to the session's new gate. Returns `false` if this gate still tracks its rooms.
    fn pass_gap_on(&self, session: &Session, from: NodeId, is_state_lost: bool) -> bool {
        let Some(gate) = self.rooms.gate_after_move(session) else { return false };
        // A gate that loses this link notifies the session anyway.
        gate.send(Gap { sessions: vec![session.id().get()], is_state_lost, from: from.0 }).ok();
        true
    }

    /// Runs the [`App::on_lost`](crate::App::on_lost) hooks for `node`'s services that have no rooms.
    pub(super) fn run_lost_hooks(&self, sessions: &[Session], node: NodeId, record: Option<&NodeRecord>) {
        let Some(app) = self.mesh.app.upgrade() else { return };
        if app.hooks.on_lost.is_empty() {
            return;
        }

        let has_rooms = |service: &str| {
            record.map_or_else(
                || rooms::has_rooms(&self.mesh, service),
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
                for (session, service) in &lost {
                    app.hooks.lost(session, service);
                }
            });
        }
    }
}
