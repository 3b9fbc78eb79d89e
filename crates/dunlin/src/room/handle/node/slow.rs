//! Counts the runs in which rooms block their thread, and finds the neighbors that wait behind slow rooms.
//! `utilization/slow.rs` decides which rooms are slow.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin_cluster_proto::rooms::RoomId;

use super::table::Table;
use super::{LocalService, LocalServices};
use crate::room::handle::Room;
use crate::room::utilization::{SlowRoom, Threads};
use crate::service::is_application_name;

/// The most slow rooms that a node's report names. Its list of failing rooms has them all.
const NAMED_ROOMS_MAX: usize = 3;

impl Room {
    /// Reports that the room's code has run for `time` without yielding its thread.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-scripts`.
    pub fn count_long_run(&self, time: Duration) {
        let table = self.table();
        if let Some(threads) = table.threads()
            && let Ok(started) = table.started()
        {
            started.parts.rooms.monitor.count_long_run(self.id().key, threads, time);
        }
    }
}

impl Table {
    /// The threads that run the rooms' code, if the rooms are the application's and can hold up each other.
    pub(super) fn threads(&self) -> Option<Threads> {
        if !is_application_name(&self.name) {
            return None;
        }
        if self.options.is_external {
            return Some(Threads::External);
        }
        if self.options.is_light { None } else { Some(Threads::Rooms) }
    }
}

impl LocalServices {
    /// Names a few of the slow rooms that hold up the others. Clients choose keys, so those are escaped.
    pub(crate) fn slow_room_names(&self) -> Vec<String> {
        let slow = self.monitor.slow_rooms().into_iter().filter(|slow| slow.holds_up).take(NAMED_ROOMS_MAX);
        slow.map(|slow| format!("{} {:?}", slow.room.service, slow.room.key)).collect()
    }

    /// Counts the rooms that slow ones hold up, for each service that has any and whose rooms can move.
    pub(crate) fn held_up_counts(&self) -> BTreeMap<String, u32> {
        let slow = self.monitor.slow_rooms();
        let mut counts = BTreeMap::new();
        for (name, service) in self.services(|service| service.may_move() && is_held_up(service, &slow)) {
            let slow_count = slow.iter().filter(|slow| slow.room.service == name).count();
            let count = service.count().saturating_sub(slow_count);
            if count > 0 {
                counts.insert(name.to_string(), count.try_into().unwrap_or(u32::MAX));
            }
        }
        counts
    }

    /// Returns a service's rooms that slow ones hold up, and that are ready to move.
    pub(crate) fn held_up_rooms(&self, service: &dyn LocalService) -> Vec<RoomId> {
        let slow = self.monitor.slow_rooms();
        if !is_held_up(service, &slow) {
            return Vec::new();
        }

        let mut rooms = service.movable();
        rooms.retain(|room| slow.iter().all(|slow| slow.room != room.key));
        rooms
    }
}

fn is_held_up(service: &dyn LocalService, slow: &[SlowRoom]) -> bool {
    let threads = service.table().threads();
    slow.iter().any(|slow| slow.holds_up && Some(slow.threads) == threads)
}
