//! Tracks the *seatings* on a session's gate: the running calls with which handlers seat it in a room.
//!
//! A client's own entering call is ordered with its other calls, but a seating is not. And the room's handler
//! can push to the client long before the gate knows the new seat.
//!
//! Invariants: a call that the client makes during a seating in the same service waits for it; a call waits
//! only for seatings that began before it, and never for one that it is a part of.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dunlin_wire::member::RELEASE_ROUTE;
use tokio::sync::SetOnce;

use super::Session;
use crate::service::{RouteEntry, RouteInfo};

/// Set once a seating has finished. The room's address precedes its response, so the gate knows the seat.
pub(super) type Settled = Arc<SetOnce<()>>;

/// A session's running seatings with their routes. The limit on its handlers' calls bounds them.
#[derive(Default)]
struct Seatings(Vec<(Arc<RouteInfo>, Settled)>);

/// Registers a seating until its call finishes or is canceled.
pub(crate) struct Seating {
    session: Session,
    settled: Settled,
}

/// The seatings that one call waits for.
pub(crate) struct PendingSeat(Vec<Settled>);

impl PendingSeat {
    pub(super) fn of(pending: Vec<Settled>) -> Option<Self> {
        if pending.is_empty() { None } else { Some(Self(pending)) }
    }

    pub(crate) async fn wait(self) {
        for settled in self.0 {
            settled.wait().await;
        }
    }
}

impl Session {
    pub(crate) fn begin_seating(&self, route: &RouteEntry) -> Seating {
        let settled = Settled::default();
        self.change_seatings(|seatings| seatings.0.push((route.info().clone(), settled.clone())));
        Seating { session: self.clone(), settled }
    }

    /// Whether [`pending_seat`](Self::pending_seat) may find anything. It's cheap enough for every call.
    #[inline]
    pub(crate) fn is_being_seated(&self) -> bool {
        self.0.is_being_seated.load(Ordering::Acquire)
    }

    /// Returns what a call to `entry` must wait for, if anything.
    pub(crate) fn pending_seat(&self, entry: &RouteEntry) -> Option<PendingSeat> {
        // This route names its service only in the payload.
        let is_leaving = **entry.name() == *RELEASE_ROUTE;
        let is_affected = |route: &RouteInfo| is_leaving || route.service() == entry.info().service();

        let pending: Vec<Settled> = self.read_scratch(|seatings: &Seatings| {
            let running = seatings.0.iter().filter(|(route, _)| is_affected(route));
            running.map(|(_, settled)| settled.clone()).collect()
        })?;
        PendingSeat::of(pending)
    }

    fn change_seatings(&self, change: impl FnOnce(&mut Seatings)) {
        self.with_scratch(Seatings::default, |seatings| {
            change(seatings);
            self.0.is_being_seated.store(!seatings.0.is_empty(), Ordering::Release);
        });
    }
}

impl Drop for Seating {
    fn drop(&mut self) {
        let is_own = |settled: &Settled| Arc::ptr_eq(settled, &self.settled);
        self.session.change_seatings(|seatings| seatings.0.retain(|(_, settled)| !is_own(settled)));
        self.settled.set(()).ok();
    }
}
