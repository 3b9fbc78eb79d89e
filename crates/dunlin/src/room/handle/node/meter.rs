//! Room metrics for one service. Room keys are never labels, because clients choose them.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};

use crate::room::state::EndReason;

pub(in crate::room) struct RoomMeter {
    service: Arc<str>,
    rooms: Gauge,
    members: Gauge,
    opened: Counter,
    refused: Counter,
    turn_seconds: Histogram,
    /// Registered on first use, so only services with ticks export it.
    tick_seconds: OnceLock<Histogram>,
}

impl RoomMeter {
    pub(in crate::room) fn new(service: &Arc<str>) -> Self {
        let labels = [("service", service.to_string())];
        let opened = |result: &'static str| counter!("dunlin_rooms_opened_total", "service" => service.to_string(), "result" => result);
        Self {
            service: service.clone(),
            rooms: gauge!("dunlin_rooms", &labels),
            members: gauge!("dunlin_room_members", &labels),
            opened: opened("ok"),
            refused: opened("error"),
            turn_seconds: histogram!("dunlin_room_turn_seconds", &labels),
            tick_seconds: OnceLock::new(),
        }
    }

    pub(in crate::room) fn add_room(&self) {
        self.rooms.increment(1.0);
    }

    pub(super) fn remove_room(&self) {
        self.rooms.decrement(1.0);
    }

    pub(in crate::room) fn opened(&self, is_ok: bool) {
        if is_ok { &self.opened } else { &self.refused }.increment(1);
    }

    pub(in crate::room) fn restored(&self) {
        counter!("dunlin_rooms_restored_total", "service" => self.service.to_string()).increment(1);
    }

    pub(in crate::room) fn ended(&self, why: EndReason) {
        let labels = [("service", self.service.to_string()), ("reason", why.name().to_owned())];
        counter!("dunlin_rooms_ended_total", &labels).increment(1);
    }

    pub(in crate::room) fn entered(&self) {
        self.members.increment(1.0);
    }

    pub(in crate::room) fn left(&self) {
        self.members.decrement(1.0);
    }

    /// Records an attempted move, for which the room stopped at `began`.
    pub(in crate::room) fn moved(&self, has_moved: bool, began: Instant) {
        let service = || self.service.to_string();
        let result = if has_moved { "ok" } else { "kept" };
        counter!("dunlin_room_moves_total", "service" => service(), "result" => result).increment(1);
        histogram!("dunlin_room_move_seconds", "service" => service()).record(began.elapsed());
    }

    pub(in crate::room) fn finished_call(&self, time: Duration) {
        self.turn_seconds.record(time);
    }

    pub(in crate::room) fn finished_tick(&self, time: Duration) {
        let register = || histogram!("dunlin_room_tick_seconds", "service" => self.service.to_string());
        self.tick_seconds.get_or_init(register).record(time);
    }
}

/// Metrics for synchronized state. Services without parts don't export them.
pub(in crate::room) struct SyncMeter {
    seconds: Histogram,
    bytes: Counter,
    snapshots: Counter,
    skipped: Counter,
    errors: Counter,
}

impl SyncMeter {
    pub(in crate::room) fn new(service: &str) -> Self {
        let labels = [("service", service.to_owned())];
        Self {
            seconds: histogram!("dunlin_room_sync_seconds", &labels),
            bytes: counter!("dunlin_room_sync_bytes_total", &labels),
            snapshots: counter!("dunlin_room_sync_snapshots_total", &labels),
            skipped: counter!("dunlin_room_sync_skipped_total", &labels),
            errors: counter!("dunlin_room_sync_errors_total", &labels),
        }
    }

    pub(in crate::room) fn finished_round(&self, began: Instant) {
        self.seconds.record(began.elapsed());
    }

    /// Counts the bytes and snapshots that a round sent, summed over all members.
    pub(in crate::room) fn sent(&self, len: usize, snapshots: u64) {
        self.bytes.increment(u64::try_from(len).unwrap_or(u64::MAX));
        self.snapshots.increment(snapshots);
    }

    /// Counts the members that received nothing in a round, because they lag or because a part failed.
    pub(in crate::room) fn left_out(&self, skipped: u64, failed: u64) {
        self.skipped.increment(skipped);
        self.errors.increment(failed);
    }
}
