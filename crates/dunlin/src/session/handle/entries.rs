//! Runs a session's entries into one service's rooms one at a time, whether its client or a handler makes
//! them. Otherwise two rooms could load the player before either has saved it. Read first: `seatings.rs`.
//!
//! Invariants: an entry takes its turn once, on the session's gate; it waits only for earlier ones; a call
//! that is part of an entry, or that a room of the service waits for, takes no turn.

use std::sync::Arc;

use super::Session;
use super::seatings::{PendingSeat, Settled};
use crate::error::Result;
use crate::service::{Call, CallOrigin, RouteInfo, is_application_name, is_within_entry};

/// A session's running and waiting entries. The limits on its calls bound them.
#[derive(Default)]
struct Entries(Vec<(Arc<RouteInfo>, Settled)>);

/// Holds back the session's later entries until it is dropped.
pub(crate) struct EntryTurn {
    session: Session,
    settled: Settled,
}

impl EntryTurn {
    /// Whether a call is an entry that takes turns. A service with an order per room has its own rules.
    pub(crate) fn applies_to(call: &Call) -> bool {
        call.info().may_seat && call.entry().room_order.is_none() && is_application_name(call.route())
    }

    /// Waits for the turn of a client's own entry. Returns `None` for any other call, and if it has its turn.
    pub(crate) async fn of_client(call: &Call) -> Result<Option<Self>> {
        if call.origin() != CallOrigin::Client || !Self::applies_to(call) || is_within_entry() {
            return Ok(None);
        }

        let (turn, earlier) = Self::begin(call);
        if let Some(earlier) = earlier {
            earlier.wait().await;
            call.session().uid_of_call()?;
        }
        Ok(Some(turn))
    }

    /// Registers an entry, and returns the earlier ones that it must wait for.
    pub(crate) fn begin(call: &Call) -> (Self, Option<PendingSeat>) {
        let route = call.entry().info();
        let turn = Self { session: call.session().without_call(), settled: Settled::default() };

        let earlier = turn.session.with_scratch(Entries::default, |Entries(entries)| {
            let in_service = entries.iter().filter(|(other, _)| other.service() == route.service());
            let earlier = PendingSeat::of(in_service.map(|(_, settled)| settled.clone()).collect());
            entries.push((route.clone(), turn.settled.clone()));
            earlier
        });
        (turn, earlier.flatten())
    }
}

impl Drop for EntryTurn {
    fn drop(&mut self) {
        self.session.with_scratch(Entries::default, |Entries(entries)| {
            entries.retain(|(_, settled)| !Arc::ptr_eq(settled, &self.settled));
            entries.shrink_to_fit();
        });
        self.settled.set(()).ok();
    }
}
