//! Numbers a session's entries into remote rooms, so that an order to leave doesn't undo a later entry.
//!
//! A handler's call skips the session's queue on the host, so it can seat the session again while the gate's
//! `$room.leave` is still on its way or waiting. The host numbers each address that it sends, and the gate
//! names the latest number that it knows. If they differ, the gate is about to learn of the new entry.

use dunlin_cluster_proto::rooms::RoomId;

use crate::session::Session;

/// The session's latest entry in each service that allows it one room, as far as this node knows.
#[derive(Default)]
struct Entries(Vec<Entry>);

struct Entry {
    /// A token alone names no room, because it is only unique for one key.
    room: RoomId,
    number: u64,
}

impl Entries {
    fn of(&self, service: &str) -> Option<&Entry> {
        self.0.iter().find(|entry| *entry.room.key.service == *service)
    }

    fn record(&mut self, room: RoomId, number: u64) {
        self.0.retain(|entry| entry.room.key.service != room.key.service);
        self.0.push(Entry { room, number });
    }

    fn number_in(&self, room: &RoomId) -> Option<u64> {
        self.0.iter().find(|entry| entry.room == *room).map(|entry| entry.number)
    }
}

/// Returns the number for a new entry on the room's host.
pub(super) fn next_number(session: &Session, service: &str) -> u64 {
    let latest = session.read_scratch(|entries: &Entries| Some(entries.of(service)?.number));
    latest.flatten().unwrap_or(0).wrapping_add(1)
}

/// `number` is 0 if the session has followed the room to its host, without entering it there.
pub(super) fn record(session: &Session, room: RoomId, number: u64) {
    session.with_scratch(Entries::default, |entries| entries.record(room, number));
}

/// Returns the number of the latest entry in a service, if it led into this room.
pub(super) fn number_in(session: &Session, room: &RoomId) -> Option<u64> {
    session.read_scratch(|entries: &Entries| entries.number_in(room))?
}

/// Call this when the session leaves this gate, which won't hear of its next entries.
pub(super) fn forget(session: &Session) {
    session.take_scratch::<Entries>();
}

#[cfg(test)]
mod tests {
    use dunlin_cluster_proto::rooms::{RoomKey, RoomToken};

    use super::*;

    #[test]
    fn an_entry_does_not_count_for_another_room_with_the_same_token() {
        let zone = |key| RoomId { key: RoomKey::new("Zone", key), token: RoomToken::new(3, 4) };
        let mut entries = Entries::default();

        entries.record(zone("town"), 1);
        assert_eq!(entries.number_in(&zone("town")), Some(1));
        assert_eq!(entries.number_in(&zone("crypt")), None);

        entries.record(zone("crypt"), 2);
        assert_eq!(entries.number_in(&zone("town")), None);
    }
}
