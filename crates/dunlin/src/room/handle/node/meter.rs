//! Room metrics for one service. Room keys are never labels, because clients choose them.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};

use crate::room::state::EndReason;
use crate::room::utilization::Shortage;

pub(in crate::room) struct RoomMeter {
    service: Arc<str>,
    pub(in crate::room) rooms: Gauge,
    pub(in crate::room) members: Gauge,
    pub(super) unsavable: Gauge,
    opened: Counter,
    rejected: Counter,
    pub(super) call_seconds: Histogram,
    /// Registered on first use, so only services with ticks export it.
    tick_seconds: OnceLock<Histogram>,
    ticks_skipped: OnceLock<Counter>,
}

impl RoomMeter {
    pub(in crate::room) fn new(service: &Arc<str>) -> Self {
        let labels = [("service", service.to_string())];
        let opened = |result: &'static str| counter!("dunlin_rooms_opened_total", "service" => service.to_string(), "result" => result);
        // Prometheus doesn't count a series' first sample as an increase.
        for shortage in Shortage::ALL {
            rejections(service, shortage).increment(0);
        }
        counter!("dunlin_room_strikes_total", &labels).increment(0);

        Self {
            service: service.clone(),
            rooms: gauge!("dunlin_rooms", &labels),
            members: gauge!("dunlin_room_members", &labels),
            unsavable: gauge!("dunlin_rooms_unsavable", &labels),
            opened: opened("ok"),
            rejected: opened("error"),
            call_seconds: histogram!("dunlin_room_turn_seconds", &labels),
            tick_seconds: OnceLock::new(),
            ticks_skipped: OnceLock::new(),
        }
    }

    pub(in crate::room) fn opened(&self, is_ok: bool) {
        if is_ok { &self.opened } else { &self.rejected }.increment(1);
    }

    pub(super) fn rejected(&self, shortage: Shortage) {
        rejections(&self.service, shortage).increment(1);
    }

    pub(in crate::room) fn restored(&self) {
        counter!("dunlin_rooms_restored_total", "service" => self.service.to_string()).increment(1);
    }

    pub(in crate::room) fn ended(&self, why: EndReason) {
        let labels = [("service", self.service.to_string()), ("reason", why.name().to_owned())];
        counter!("dunlin_rooms_ended_total", &labels).increment(1);
    }

    /// Records an attempted move, for which the room stopped at `began`.
    pub(in crate::room) fn moved(&self, has_moved: bool, began: Instant) {
        let service = || self.service.to_string();
        let result = if has_moved { "ok" } else { "kept" };
        counter!("dunlin_room_moves_total", "service" => service(), "result" => result).increment(1);
        histogram!("dunlin_room_move_seconds", "service" => service()).record(began.elapsed());
    }

    pub(in crate::room) fn finished_tick(&self, time: Duration) {
        let register = || histogram!("dunlin_room_tick_seconds", "service" => self.service.to_string());
        self.tick_seconds.get_or_init(register).record(time);
    }

    pub(in crate::room) fn skipped_ticks(&self, count: u64) {
        let register = || counter!("dunlin_room_ticks_skipped_total", "service" => self.service.to_string());
        self.ticks_skipped.get_or_init(register).increment(count);
    }
}

fn rejections(service: &str, shortage: Shortage) -> Counter {
    counter!("dunlin_rooms_rejected_total", "service" => service.to_owned(), "cause" => shortage.name())
}

/// Metrics for synchronized state. Services without parts don't export them.
pub(in crate::room) struct SyncMeter {
    pub(in crate::room) seconds: Histogram,
    /// This and `snapshots` are summed over all members.
    pub(in crate::room) bytes: Counter,
    pub(in crate::room) snapshots: Counter,
    /// Members that received nothing in a round because they lag.
    pub(in crate::room) skipped: Counter,
    /// Members that received nothing in a round because a part failed.
    pub(in crate::room) errors: Counter,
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
}
