//! Reports lost rooms. The log names each one, and a stop counts each one once.

use super::handle::Room;
use crate::service::AppParts;

impl AppParts {
    /// Reports the rooms that are still open at the deadline of a stop.
    pub(crate) fn report_open_rooms(&self) {
        for room in self.rooms.rooms() {
            self.report_lost_room(&room, "a handler, a hook or the store took longer than stop_timeout");
        }
    }

    /// Reports the rooms that could not be moved and have no store. `is_unmoved` selects those for which another node was available.
    #[cfg(feature = "cluster")]
    pub(crate) fn report_unmoved_rooms(&self, is_unmoved: impl Fn(&Room) -> bool) {
        for room in self.rooms.rooms().iter().filter(|room| !room.table().is_saved() && is_unmoved(room)) {
            self.report_lost_room(room, "it could not be moved to another node");
        }
    }

    /// Reports a room that is still in its table, unless it was reported before.
    ///
    /// The line has no rate limit: clients cannot repeat it, and operators need every key.
    pub(super) fn report_lost_room(&self, room: &Room, cause: &str) {
        if !room.table().mark_lost(room) {
            return;
        }
        let (service, key) = (&**room.service(), room.key());
        tracing::error!(service, key, cause, "a room is lost, with any changes that were not saved");
        if self.losses.is_stopping() {
            self.losses.count(|losses| losses.rooms += 1);
        }
    }
}
