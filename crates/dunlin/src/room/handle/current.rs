//! Tells code that has no `Room` argument which room is running it.

use super::Room;

tokio::task_local! {
    /// The room whose code is being polled. Also set in local calls from its handlers, hooks and ticks.
    pub(in crate::room) static OWN_ROOM: Room;
}

pub(crate) fn own_room() -> Option<Room> {
    OWN_ROOM.try_with(Room::clone).ok()
}

#[inline]
pub(crate) fn own_room_digest() -> Option<u64> {
    OWN_ROOM.try_with(Room::digest).ok()
}
