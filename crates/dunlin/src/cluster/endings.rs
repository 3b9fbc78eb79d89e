//! Ends this node's copies of other gates' sessions, and notifies whatever relies on them.

use std::sync::Arc;

use super::keys::Keys;
use super::kicks::Kicks;
use super::mesh::Mesh;
use super::mesh::gate_link::GateLink;
use crate::context::contain;
use crate::session::{CloseReason, RemoteGate as _, Session, SessionId};

pub(super) struct Endings {
    pub(super) mesh: Arc<Mesh>,
    pub(super) keys: Arc<Keys>,
    pub(super) kicks: Arc<Kicks>,
}

impl Endings {
    /// Closes one of a gate's sessions and runs its callbacks. Application hooks run only if `has_hooks`.
    pub(super) fn end_session(&self, gate: &GateLink, id: SessionId, reason: &CloseReason, has_hooks: bool) {
        let ended = gate.remove_session(id);
        // The session may have moved to another gate.
        let Some(session) = ended.filter(|session| gate.is_home_of(session)) else { return };
        self.keys.end_session(id);
        session.finish(reason, || {
            for hook in gate.app().hooks.on_closed.iter().filter(|_| has_hooks) {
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
