//! Lists the rooms that move when their node shuts down, and keeps *late* services, such as channels, running
//! while theirs still move.

use std::collections::BTreeSet;
use std::sync::Arc;

use dunlin_cluster_proto::rooms::RoomId;
use futures_util::future::join_all;

use super::{LocalService, LocalServices};
use crate::room::handle::Room;
use crate::room::state::rank::{Rank, Stakes};

/// The late services of a node that is shutting down.
#[derive(Default)]
pub(super) struct LateServices {
    /// Those whose rooms are still moving.
    moving: BTreeSet<Arc<str>>,
    /// Those that were still moving when the other rooms ended.
    deferred: BTreeSet<Arc<str>>,
}

impl LocalServices {
    /// Lists the rooms of these services that can move to other nodes, the most valuable first.
    pub(crate) fn movable(&self, is_meant: impl Fn(&str) -> bool) -> Vec<RoomId> {
        let mut services = self.services(|service| service.may_move());
        services.retain(|name, _| is_meant(name));

        let mut rooms: Vec<_> = services.values().flat_map(|service| self.ranked(&**service)).collect();
        // Token order is roughly allocation order, in which rooms are freed faster.
        rooms.sort_unstable_by_key(|(rank, room)| (*rank, room.token));
        rooms.into_iter().map(|(_, room)| room).collect()
    }

    /// Whether one of these services has a room that can only move once it has opened.
    pub(crate) fn has_opening_room(&self, is_meant: impl Fn(&str) -> bool) -> bool {
        let mut services = self.services(|service| service.may_move());
        services.retain(|name, _| is_meant(name));
        services.values().any(|service| service.table().lock().by_key.values().any(Room::is_opening))
    }

    fn ranked(&self, service: &dyn LocalService) -> Vec<(Rank, RoomId)> {
        let moves_late = service.moves_late();
        let is_stored = service.is_stored() && !self.loses_saves(service);

        let rooms = service.table().lock();
        let rank = |room: &Room| {
            let can_end = is_stored || rooms.expendable.contains(room.key());
            Rank::of(Stakes { moves_late, has_members: room.count() > 0, can_end })
        };
        rooms.by_key.values().filter(|room| room.can_move()).map(|room| (rank(room), room.id())).collect()
    }

    /// Whether the service's rooms would lose their changes if they ended here, because the store is failing.
    fn loses_saves(&self, service: &dyn LocalService) -> bool {
        service.is_saved() && self.storage.as_ref().is_some_and(|storage| storage.is_failing())
    }

    /// Returns the late services that have rooms to move, among those that are meant. Their rooms don't end
    /// before [`end_late_moves`](Self::end_late_moves).
    pub(crate) fn begin_late_moves(&self, is_meant: impl Fn(&str) -> bool) -> BTreeSet<Arc<str>> {
        let services =
            self.services(|service| service.moves_late() && service.may_move() && service.count() > 0);
        let names: BTreeSet<_> = services.into_keys().filter(|name| is_meant(name)).collect();
        self.late.lock().moving.clone_from(&names);
        names
    }

    /// Postpones the end of a service's rooms if they are still moving. Returns whether it did.
    pub(in crate::room) fn defer_end(&self, service: &Arc<str>) -> bool {
        let mut late = self.late.lock();
        let is_moving = late.moving.contains(service);
        if is_moving {
            late.deferred.insert(service.clone());
        }
        is_moving
    }

    pub(in crate::room) fn is_deferred(&self, service: &str) -> bool {
        self.late.lock().deferred.contains(service)
    }

    /// Ends the rooms whose end was postponed, and waits for them.
    pub(in crate::room) async fn end_late_moves(&self) {
        self.late.lock().moving.clear();
        let services = self.services(|service| self.is_deferred(&service.table().name));
        join_all(services.values().map(|service| service.table().stop())).await;
    }
}
