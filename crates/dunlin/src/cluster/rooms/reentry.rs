//! Makes a write fail with 503 `lost` instead of 404 `no_room` while its client has yet to re-enter a lost
//! room.
//!
//! The room's owner can't tell such a client from one that never entered, but the client's gate can. This
//! applies to services that are ordered per room, because only they declare what a call does, and in which
//! room.

use std::sync::Arc;

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::room::rejection;
use crate::service::{Call, CallRole, PerRoomCall, Reply, RouteEntry, Strand};
use crate::session::{Home, Session};

/// Rooms remembered per session: several times the default limit on a client's subscriptions.
const AWAITED_MAX: usize = 1_024;

/// The rooms that a fault keeps a session out of, until it enters or leaves them.
#[derive(Default)]
struct Awaited(Vec<Strand>);

/// A local client's call to a service that is ordered per room.
pub(super) struct Reentry(Option<(Session, Arc<RouteEntry>, Bytes)>);

impl Reentry {
    pub(super) fn of(call: &Call) -> Self {
        let applies =
            call.entry().room_order.is_some() && matches!(*call.session().home(), Home::Shard { .. });
        if !applies {
            return Self(None);
        }
        Self(Some((call.session().clone(), call.entry().clone(), call.body().clone())))
    }

    /// Records the outcome of entering and leaving, and corrects a write's error.
    pub(super) fn check(self, result: Result<Reply>) -> Result<Reply> {
        let Some((session, entry, body)) = self.0 else { return result };
        // Don't parse the payload again unless something has failed.
        if result.is_ok() && session.read_scratch(|rooms: &Awaited| rooms.0.is_empty()) != Some(false) {
            return result;
        }

        let Some(PerRoomCall { strand, role }) = PerRoomCall::of(&entry, &body) else { return result };
        let is_awaited = session.read_scratch(|rooms: &Awaited| rooms.0.contains(&strand)) == Some(true);
        match (role, &result) {
            // After its gate has crashed, a client subscribes again with a new session.
            (CallRole::Enter, Err(error)) if matches!(error.code(), Error::UNAVAILABLE | Error::TIMEOUT) => {
                await_reentry(&session, strand);
            }
            (CallRole::Enter | CallRole::Leave, _) if is_awaited => {
                session.with_scratch(Awaited::default, |rooms| rooms.0.retain(|room| *room != strand));
            }
            // The owner may learn of the crash before this gate does.
            (CallRole::Write, Err(error))
                if error.details() == rejection::no_room().details()
                    && (is_awaited || session.has_membership(|membership| membership.strand() == strand)) =>
            {
                return Err(rejection::lost());
            }
            _ => {}
        }
        result
    }
}

/// Records that a fault keeps the session out of a room.
pub(super) fn await_reentry(session: &Session, room: Strand) {
    session.with_scratch(Awaited::default, |rooms| {
        if rooms.0.len() < AWAITED_MAX && !rooms.0.contains(&room) {
            rooms.0.push(room);
        }
    });
}
