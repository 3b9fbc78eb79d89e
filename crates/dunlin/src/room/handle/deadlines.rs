//! Computes the wake time at which a stored room must reopen for its next deadline. Also reports the
//! timers that an ending room drops. Read next: `call/waking.rs`, which reopens stored rooms.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::Room;
use super::listing::Listing;
use crate::context::runtime_unix_ms;
use crate::room::limits::{IDLE_MAX, WAKE_STEP_MS};
use crate::room::state::EndReason;
use crate::room::state::packed::PackedCall;
use crate::room::state::survival::cleanup_time;
use crate::room::store::storage::{Change, Storage};

impl Room {
    /// Builds the room's next change for the store, with its current wake time. Don't await between
    /// serializing `value` and calling this, or the two may disagree.
    pub(in crate::room) fn next_change(&self, storage: &Storage, value: Option<Bytes>) -> Change {
        storage.next_change(self.id(), value, self.wake_time())
    }

    /// When the stored room must be reopened, in Unix milliseconds.
    pub(in crate::room) fn wake_time(&self) -> Option<u64> {
        let locked = self.lock();
        if let Some(finished) = &locked.finished {
            return Some(finished.until_ms);
        }

        let deadline_ms = locked.schedule.next_deadline().and_then(|due| {
            // A database may reject a later date. If the room wakes early, it saves a new wake time.
            let wait = due.saturating_duration_since(Instant::now()).min(IDLE_MAX);
            let wake_ms = runtime_unix_ms().saturating_add(u64::try_from(wait.as_millis()).ok()?);
            Some(wake_ms - wake_ms % WAKE_STEP_MS)
        });

        // A stored seat's leave hook must run before its user's list of seats expires.
        let has_listed_seats = self.0.table.orders_switches() && !locked.seat_records.is_empty();
        let cleanup_ms = if locked.life.outlives_members() && !has_listed_seats {
            None
        } else {
            Some(cleanup_time(runtime_unix_ms(), locked.life.idle, locked.identity.number))
        };
        deadline_ms.into_iter().chain(cleanup_ms).min()
    }

    /// Advances a loaded room's clock and timers by the time since its save, if it has a deadline. A move
    /// skips this, because the clock skew between nodes can exceed the move's duration.
    pub(in crate::room) fn catch_up(&self, loaded: &[PackedCall]) {
        let Some(deadline) = loaded.iter().find_map(|call| call.deadline.as_ref()) else { return };
        let closed = Duration::from_millis(runtime_unix_ms().saturating_sub(deadline.saved_at_ms));
        let mut locked = self.lock();
        let now = Instant::now();
        locked.schedule.advance(closed, now);
        let mut entry = locked.listing.pack();
        entry.age = entry.age.saturating_add(closed);
        locked.listing = Listing::unpack(&entry, now);
    }

    /// Reports scheduled calls that will never run, because the room has ended and isn't stored.
    pub(in crate::room) fn report_dropped_timers(&self, why: EndReason) {
        // A shutdown drops ordinary timers by design. A saved room's deadlines are already in the store.
        let is_lost = |is_deadline: bool| match why {
            EndReason::Idle => !self.is_built_in(),
            EndReason::Stopped => is_deadline && !self.0.table.is_saved(),
            EndReason::Closed | EndReason::Rejected | EndReason::Superseded | EndReason::Aborted => false,
        };

        let mut dropped: Vec<_> = self.lock().schedule.calls().map(|(_, call)| call.clone()).collect();
        dropped.retain(|call| is_lost(call.is_deadline()));

        for call in dropped {
            let route = call.route.as_str();
            let key = self.key();
            self.count_failed_timer(call.is_deadline(), "dropped");
            if call.is_deadline() {
                tracing::error!(
                    route,
                    key,
                    reason = why.name(),
                    "dropped a deadline because its room ended first"
                );
            } else if let Some(left_out) = self.0.table.dropped_timers.admit() {
                let hint = "use `set_deadline` for a call that must run, or cancel the timer";
                tracing::warn!(
                    route,
                    key,
                    hint,
                    left_out,
                    "dropped a timer because its idle room ended first"
                );
            }
        }
    }

    pub(super) fn count_failed_timer(&self, is_deadline: bool, reason: &'static str) {
        let kind = if is_deadline { "deadline" } else { "timer" };
        let labels =
            [("service", self.service().to_string()), ("kind", kind.into()), ("reason", reason.into())];
        metrics::counter!("dunlin_room_timers_failed_total", &labels).increment(1);
    }
}
