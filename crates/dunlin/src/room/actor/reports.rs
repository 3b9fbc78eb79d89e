//! Logs and metrics for lost rooms, expelled members and paused rooms. A lost room is reported once.

use metrics::counter;
use tokio::time::{Instant, timeout_at};

use crate::room::handle::Room;
use crate::service::AppParts;

impl AppParts {
    /// Reports the rooms that are still open at the shutdown deadline, unless their end was deferred.
    pub(crate) fn report_open_rooms(&self) {
        self.report_open_rooms_of(|service| !self.rooms.is_deferred(service));
    }

    /// Ends the rooms whose end was deferred for their moves, and reports those that miss the deadline.
    pub(crate) async fn end_late_rooms(&self, deadline: Instant) {
        timeout_at(deadline, self.rooms.end_late_moves()).await.ok();
        self.report_open_rooms_of(|service| self.rooms.is_deferred(service));
    }

    fn report_open_rooms_of(&self, is_meant: impl Fn(&str) -> bool) {
        let services = self.rooms.services(|service| is_meant(&service.table().name));
        for room in services.values().flat_map(|service| service.rooms()) {
            self.report_lost_room(&room, "a handler, a hook or the store took longer than stop_timeout");
        }
    }

    /// Reports members that didn't follow their room to this node.
    pub(super) fn report_expelled(&self, room: &Room, members: usize) {
        if members == 0 {
            return;
        }

        let service = &**room.service();
        let key = room.key();
        counter!("dunlin_room_members_expelled_total", "service" => service.to_owned())
            .increment(u64::try_from(members).unwrap_or(u64::MAX));
        if let Some(left_out) = self.expulsions.admit() {
            let hint = "if the machine stalls, raise the timeouts in `cluster.timing`";
            tracing::warn!(
                service,
                key,
                members,
                hint,
                left_out,
                "a room has moved here without some of its members"
            );
        }
    }

    /// Reports a strict room that starts rejecting calls.
    pub(super) fn report_paused(&self, room: &Room) {
        let service = &**room.service();
        let key = room.key();
        counter!("dunlin_room_pauses_total", "service" => service.to_owned()).increment(1);
        if let Some(left_out) = self.pauses.admit() {
            let hint = "check the registry, or raise cluster.timing.lease_ttl if the machine stalls";
            tracing::warn!(
                service,
                key,
                hint,
                left_out,
                "a strict room is paused, because its node's lease was not renewed or confirmed in time"
            );
        }
    }

    /// Reports the rooms that couldn't be moved; for saved and durable rooms, only their members.
    /// `is_unmoved` selects the rooms for which another node was available.
    pub(crate) fn report_unmoved_rooms(&self, is_unmoved: impl Fn(&Room) -> bool) {
        let mut members = 0;
        for room in self.rooms.rooms().iter().filter(|room| is_unmoved(room)) {
            match room.table().is_saved() || room.table().options.is_durable {
                true => members += room.count(),
                false => self.report_lost_room(room, "it could not be moved to another node"),
            }
        }

        if members > 0 {
            let hint = "raise `node.stop_timeout`";
            tracing::warn!(
                members,
                hint,
                "saved rooms could not be moved; their members must enter them again"
            );
            self.losses.count(|losses| losses.members += members);
        }
    }

    /// Reports a room as lost, at most once, unless it is durable. The room must still be in its table.
    ///
    /// The log line isn't rate limited: clients can't trigger it repeatedly, and operators need every key.
    /// `dunlin-node` exempts this module's errors from its own limit, by the module's path.
    pub(super) fn report_lost_room(&self, room: &Room, cause: &str) {
        if room.table().options.is_durable || !room.table().mark_lost(room) {
            return;
        }

        let service = &**room.service();
        let key = room.key();
        counter!("dunlin_room_losses_total", "source" => "host").increment(1);
        tracing::error!(service, key, cause, "lost a room and its unsaved changes");
        if self.losses.is_stopping() {
            self.losses.count(|losses| losses.rooms += 1);
        }
    }
}
