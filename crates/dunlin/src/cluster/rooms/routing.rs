//! Decides which gate routes a session's calls to its rooms while the session moves between gates.

use std::sync::Weak;

use super::DistributedRooms;
use crate::session::{Home, Session, SessionId};

/// What rooms need from the handover, which builds on them.
pub(in crate::cluster) trait MovingSessions: Send + Sync {
    /// Whether this gate still routes a departed session's calls to its rooms.
    fn keeps_rooms_of(&self, session: &Session) -> bool;

    /// A change to a remote session's rooms has finished. No session lock is held.
    fn handle_rooms_released(&self, session: SessionId);
}

/// Counts a session's live [`RoomsPin`] guards.
#[derive(Default)]
struct PinCount(usize);

/// Stops a gate from handing a session's rooms to the next gate while it is changing them.
pub(in crate::cluster) struct RoomsPin(Session, Weak<dyn MovingSessions>);

impl RoomsPin {
    pub(in crate::cluster) fn exists(session: &Session) -> bool {
        session.with_scratch(PinCount::default, |pins| pins.0 > 0) == Some(true)
    }
}

impl Drop for RoomsPin {
    fn drop(&mut self) {
        self.0.with_scratch(PinCount::default, |pins| pins.0 -= 1);
        if self.0.is_remote()
            && let Some(moving) = self.1.upgrade()
        {
            moving.handle_rooms_released(self.0.id());
        }
    }
}

impl DistributedRooms {
    /// Whether this node routes the session's room calls: it is the gate, or was when a running call started.
    pub(in crate::cluster) fn routes_calls_of(&self, session: &Session) -> bool {
        match &*session.home() {
            Home::Shard { .. } => true,
            Home::Gate(_) if !session.has_moved() => false,
            Home::Gate(_) => self.moving.upgrade().is_some_and(|moving| moving.keeps_rooms_of(session)),
            Home::NoClient(_) => false,
        }
    }

    /// While the returned guard exists, [`Self::routes_calls_of`] can't become `false`.
    pub(in crate::cluster) fn pin_rooms(&self, session: &Session) -> RoomsPin {
        session.with_scratch(PinCount::default, |pins| pins.0 += 1);
        RoomsPin(session.clone(), self.moving.clone())
    }
}
