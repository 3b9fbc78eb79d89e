//! Moves a session past the older *instances* of a room that it enters: rooms with the same key and a lower
//! token. One may still run on a paused or cut-off node, or its pushes may wait in a stalled link.
//!
//! Invariant: once the session's gate knows of an entry, it queues no push from an older instance that the
//! session is in, or has left without a confirmation. A room's move is no entry, so it drops nothing.

#[cfg(test)]
mod tests;

use dunlin_cluster_proto::rooms::RoomId;

use crate::room::{Membership, with_session_rooms};
use crate::session::Session;

/// Rooms remembered per session: several times the default limit on a client's subscriptions.
const LEAVING_MAX: usize = 1_024;

/// The remote rooms that have yet to confirm that the session has left, and so may still push to it.
#[derive(Default)]
struct Leaving(Vec<RoomId>);

pub(super) fn begin_leave(session: &Session, room: RoomId) {
    session.with_scratch(Leaving::default, |leaving| {
        leaving.0.retain(|other| *other != room);
        if leaving.0.len() == LEAVING_MAX {
            leaving.0.remove(0);
        }
        leaving.0.push(room);
    });
}

/// Call this on the host's response, which follows the room's pushes.
pub(super) fn confirm_leave(session: &Session, room: &RoomId) {
    session.with_scratch(Leaving::default, |leaving| leaving.0.retain(|other| other != room));
}

/// Call this before the session's memberships change, because the entry replaces the older ones.
pub(super) fn move_past_older(session: &Session, room: &RoomId) {
    let entered: Option<Vec<RoomId>> = with_session_rooms(session, |rooms| {
        rooms.all().filter(|other| is_older(other, room)).map(id_of).collect()
    });
    let left: Option<Vec<RoomId>> = session.read_scratch(|leaving: &Leaving| {
        leaving.0.iter().filter(|other| other.key == room.key && other.token < room.token).cloned().collect()
    });

    for older in entered.into_iter().chain(left).flatten() {
        session.move_past(older.digest());
    }
}

/// Takes a session that can be in several of the service's rooms out of this node's older instance.
pub(super) fn leave_older_local(session: &Session, room: &RoomId) {
    let is_meant = |other: &Membership| other.host().is_none() && is_older(other, room);
    for older in with_session_rooms(session, |rooms| rooms.leave_where(is_meant)).into_iter().flatten() {
        older.leave(session);
    }
}

/// Whether the session is in an instance that supersedes `room`.
pub(super) fn is_in_newer(session: &Session, room: &RoomId) -> bool {
    session.has_membership(|other| has_key_of(other, room) && id_of(other).token > room.token)
}

fn is_older(membership: &Membership, room: &RoomId) -> bool {
    has_key_of(membership, room) && id_of(membership).token < room.token
}

fn has_key_of(membership: &Membership, room: &RoomId) -> bool {
    *membership.key() == *room.key.key && *membership.service() == *room.key.service
}

fn id_of(membership: &Membership) -> RoomId {
    match membership {
        Membership::Here(room) => room.id(),
        Membership::Away(room) => room.id(),
    }
}
