//! Ends this node's copies of other gates' sessions, and notifies whatever relies on them.

use std::collections::VecDeque;
use std::sync::Arc;

use dunlin_cluster_proto::frame::Holding;
use dunlin_ids::NodeId;
use parking_lot::Mutex;

use super::keys::Keys;
use super::kicks::Kicks;
use super::mesh::Mesh;
use super::mesh::gate_link::GateLink;
use crate::context::contain;
use crate::event::SessionGap;
use crate::session::{Addressee, CloseReason, Outgoing, RemoteGate as _, Session, SessionId};

/// How many lost gates a node keeps gap notices for. Those that have died never collect theirs.
const LOST_GATES_MAX: usize = 64;

pub(super) struct Endings {
    pub(super) mesh: Arc<Mesh>,
    pub(super) keys: Arc<Keys>,
    pub(super) kicks: Arc<Kicks>,
    /// Oldest first.
    pub(super) overdue_gaps: Mutex<VecDeque<OverdueGaps>>,
}

/// The sessions of a lost gate that it may have spared, because it didn't learn what this node held for them.
pub(super) struct OverdueGaps {
    gate: NodeId,
    /// Each with its gap's reason.
    sessions: Vec<(Addressee, &'static str)>,
}

impl Endings {
    /// Closes one of a gate's sessions and runs its callbacks. Application hooks run only if `has_hooks`.
    pub(super) fn end_session(&self, gate: &GateLink, id: SessionId, reason: &CloseReason, has_hooks: bool) {
        let Some(session) = gate.remove_session(id) else { return };
        // The session may have moved to another gate.
        if !gate.is_home_of(&session) {
            return;
        }

        self.keys.end_session(id);
        session.finish(reason, || {
            if !has_hooks {
                return;
            }
            for hook in &gate.app().hooks.on_closed {
                contain("on_closed hook", || hook(&session, reason));
            }
        });
    }

    pub(super) fn end_all(
        &self,
        gate: &GateLink,
        reason: &CloseReason,
        has_hooks: impl Fn(SessionId) -> bool,
    ) {
        let ids: Vec<SessionId> = gate.sessions.lock().keys().copied().collect();
        for id in ids {
            self.end_session(gate, id, reason, has_hooks(id));
        }
    }

    /// Keeps gap notices for a lost gate's next link. Call it before ending the gate's `sessions`.
    pub(super) fn keep_overdue_gaps(&self, gate: &GateLink, sessions: &[Session]) {
        let gap_of = |session: &Session| match session.unconfirmed_holding()? {
            Holding::Nothing => None,
            Holding::Pushes => Some((Addressee::of(session), SessionGap::LINK)),
            Holding::State => Some((Addressee::of(session), SessionGap::STATE)),
        };
        let sessions: Vec<_> =
            sessions.iter().filter(|session| gate.is_home_of(session)).filter_map(gap_of).collect();
        // A bridge disconnects its clients itself.
        if sessions.is_empty() || gate.is_bridged {
            return;
        }

        let mut overdue = self.overdue_gaps.lock();
        if overdue.len() >= LOST_GATES_MAX {
            overdue.pop_front();
        }
        overdue.push_back(OverdueGaps { gate: gate.node(), sessions });
    }

    /// Sends the notices that were kept for a gate, at the start of its new link. They are pushes rather than
    /// `Gap` frames, which would end the seats that a session has since taken through another gate.
    pub(super) fn send_overdue_gaps(&self, gate: &GateLink) {
        let mut overdue = self.overdue_gaps.lock();
        let Some(index) = overdue.iter().position(|gaps| gaps.gate == gate.node()) else { return };
        let gaps = overdue.remove(index);
        drop(overdue);

        for (session, reason) in gaps.into_iter().flat_map(|gaps| gaps.sessions) {
            if let Ok(gap) = Outgoing::event(gate.app(), &SessionGap::counted(reason)) {
                // A full link reports the push that it rejects.
                gate.push(gap.content(), &[session]).ok();
            }
        }
    }

    pub(super) fn report_ended_copies(&self, sessions: &[Session]) {
        for session in sessions {
            self.kicks.handle_lost_copy(session);
            self.report_to_other_gates(session);
        }
    }

    /// Reports the end of a copy to the session's next gate, if that has called before announcing the move.
    pub(super) fn report_to_other_gates(&self, session: &Session) {
        let has_copy = |other: &&Arc<GateLink>| {
            session.is_closed()
                && other.known_session(session.id()).is_some_and(|known| known.is_same(session))
        };
        let others: Vec<Arc<GateLink>> = self.mesh.gates.lock().values().filter(has_copy).cloned().collect();
        for other in others {
            other.remove_session(session.id());
            other.send_state_lost([session.id()]);
        }
    }
}
