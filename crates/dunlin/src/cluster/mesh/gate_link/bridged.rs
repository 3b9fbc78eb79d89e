//! Acts in place of a Go nano gate, which knows nothing about rooms and losses.
//!
//! The bridge takes all of a session's calls to a room service to one node, its *anchor*. That node tracks
//! the seats, so all notices pass it, and it treats them as a gate does in `session/losses.rs`.

use super::GateLink;
use crate::cluster::mesh::convert;
use crate::session::{CloseReason, PushContent, RemoteGate as _, Session, SessionId};

impl GateLink {
    pub(super) fn intercept_notice(&self, push: &PushContent<'_>, ids: Vec<SessionId>) {
        let (Ok(router), Some(gate)) = (self.app.own_routes(), self.weak.upgrade()) else { return };
        let notice = convert::push(push, &[]);

        // Use a task, because the caller may have locked a session.
        let intercepting = async move {
            let sessions: Vec<Session> = ids.into_iter().filter_map(|id| gate.known_session(id)).collect();
            for session in sessions {
                session.intercept_notice(&convert::content(&notice));
            }
        };
        // Only a node that has stopped rejects the task, and its bridge disconnects these clients.
        router.parts().tasks.spawn(intercepting).ok();
    }

    /// Disconnects clients whose state on this node is gone, so that no hook could restore it.
    pub(super) fn disconnect_stranded(&self, sessions: impl IntoIterator<Item = SessionId>) {
        for session in sessions {
            self.request_end(session, &CloseReason::Stranded);
        }
    }
}
