//! Remembers the rooms that a session has *moved past*, by entering a newer room with the same key. Such a
//! room may still run on a paused or cut-off node, and its pushes would mix with those of its successor.
//!
//! Each push names its room by a digest. `cluster/rooms/instances.rs` decides which rooms are past.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use super::Session;

/// Rooms remembered per session: several times the default limit on a client's subscriptions.
#[cfg(feature = "cluster")]
const PAST_ROOMS_MAX: usize = 1_024;

/// Digests, oldest first.
#[derive(Default)]
struct PastRooms(VecDeque<u64>);

impl Session {
    /// Whether the session must not receive a push from this room. It's cheap enough for every push.
    #[inline]
    pub(crate) fn has_moved_past(&self, room: Option<u64>) -> bool {
        room.is_some_and(|room| self.0.has_past_rooms.load(Ordering::Acquire) && self.is_past_room(room))
    }

    #[cold]
    fn is_past_room(&self, room: u64) -> bool {
        self.read_scratch(|past: &PastRooms| past.0.contains(&room)) == Some(true)
    }

    /// Drops the room's pushes to this session from now on.
    #[cfg(feature = "cluster")]
    pub(crate) fn move_past(&self, room: u64) {
        self.with_scratch(PastRooms::default, |past| {
            past.0.retain(|other| *other != room);
            if past.0.len() == PAST_ROOMS_MAX {
                past.0.pop_front();
            }
            past.0.push_back(room);
            self.0.has_past_rooms.store(true, Ordering::Release);
        });
    }

    /// Returns the digests for the session's next gate.
    #[cfg(feature = "cluster")]
    pub(crate) fn past_rooms(&self) -> Vec<u64> {
        self.read_scratch(|past: &PastRooms| past.0.iter().copied().collect()).unwrap_or_default()
    }

    /// Continues from the previous gate, whose list replaces any from an earlier visit.
    #[cfg(feature = "cluster")]
    pub(crate) fn restore_past_rooms(&self, rooms: &[u64]) {
        self.take_scratch::<PastRooms>();
        for &room in rooms.iter().take(PAST_ROOMS_MAX) {
            self.move_past(room);
        }
    }

    /// Undoes [`move_past`](Self::move_past), because the session is in that room again.
    #[cfg(feature = "cluster")]
    pub(crate) fn return_to(&self, room: u64) {
        if self.has_moved_past(Some(room)) {
            self.with_scratch(PastRooms::default, |past| past.0.retain(|other| *other != room));
        }
    }
}
