//! Numbers a session's entries into remote rooms, so that an order to leave doesn't undo a later entry.
//!
//! A handler's call skips the session's queue on the host, so it can seat the session again while the gate's
//! `$room.leave` is still on its way or waiting. The host numbers each address that it sends, and the gate
//! names the latest number that it knows. If they differ, the gate is about to learn of the new entry.

use std::sync::Arc;

use dunlin_cluster_proto::rooms::RoomToken;

use crate::session::Session;

/// The session's latest entry in each service that allows it one room, as far as this node knows.
#[derive(Default)]
struct Entries(Vec<Entry>);

struct Entry {
    service: Arc<str>,
    room: RoomToken,
    number: u64,
}

impl Entries {
    fn of(&self, service: &str) -> Option<&Entry> {
        self.0.iter().find(|entry| *entry.service == *service)
    }
}

/// Returns the number for a new entry on the room's host.
pub(super) fn next_number(session: &Session, service: &str) -> u64 {
    let latest = session.read_scratch(|entries: &Entries| Some(entries.of(service)?.number));
    latest.flatten().unwrap_or(0).wrapping_add(1)
}

/// `number` is 0 if the session has followed the room to its host, without entering it there.
pub(super) fn record(session: &Session, service: &Arc<str>, room: RoomToken, number: u64) {
    session.with_scratch(Entries::default, |entries| {
        entries.0.retain(|entry| entry.service != *service);
        entries.0.push(Entry { service: service.clone(), room, number });
    });
}

/// Returns the number of the latest entry in a service, if it led into this room.
pub(super) fn number_in(session: &Session, service: &str, room: RoomToken) -> Option<u64> {
    session.read_scratch(|entries: &Entries| {
        let entry = entries.of(service)?;
        if entry.room == room { Some(entry.number) } else { None }
    })?
}

/// Call this when the session leaves this gate, which won't hear of its next entries.
pub(super) fn forget(session: &Session) {
    session.take_scratch::<Entries>();
}
