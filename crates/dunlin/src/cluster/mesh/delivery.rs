//! Delivers the cluster's notices to a client.

use crate::event::Event;
use crate::session::{Outgoing, Session};

/// Pushes a notice. It skips any detour through the session's previous gate, which may be the cause.
pub(in crate::cluster) fn notify(session: &Session, event: &impl Event) {
    if let Ok(outgoing) = Outgoing::event(session.app(), event) {
        // A client with a full queue is disconnected, or learns about dropped pushes when it resumes.
        session.send(&mut Outgoing::relayed(session.app(), outgoing.content().clone())).ok();
    }
}
