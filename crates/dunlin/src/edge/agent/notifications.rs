//! Decides which failed notifications the client must learn of. `session/losses.rs` sends the gap notice.
//!
//! Every failed call ends on the client's gate, wherever it ran, so one rule covers all causes and layouts.

use dunlin_wire::RouteBytes;

use super::routes::resolve_name;
use super::{Agent, AgentContext};
use crate::error::Error;
use crate::service::{RouteEntry, is_ack_route};

impl Agent {
    /// Handles the error of a notification, which has no response that could carry it.
    pub(super) fn handle_failed_notification(&self, route: &str, error: &Error, ctx: &AgentContext<'_>) {
        // A protocol adapter would take the notice for missing pushes.
        if self.entered.is_some() {
            return;
        }
        let Some(session) = self.session.as_ref() else { return };

        let is_lost = match resolve_name(RouteBytes::Name(route.as_bytes()), ctx.shard) {
            Some(entry) => is_lost(&entry, error),
            None => !is_ack_route(route),
        };
        if !is_lost {
            return;
        }

        // Any client can cause the other errors, so they must not raise an alert.
        if error.is_fault() {
            metrics::counter!("dunlin_notifications_lost_total").increment(1);
        }
        session.report_lost_notification();
    }
}

/// Whether a notification that failed with `error` may not have run, and its sender would miss the effect.
fn is_lost(entry: &RouteEntry, error: &Error) -> bool {
    // Client libraries send these on their own, and recover from their loss.
    if entry.skips_layers() {
        return false;
    }

    // They also leave a room whenever they may still be a member.
    let is_leave = entry.room_order.as_ref().is_some_and(|order| order.is_leave(entry.name()));
    if is_leave && matches!(error.code(), Error::NOT_FOUND | Error::CONFLICT) {
        return false;
    }

    // An entry's error may come from the room's `admit` or its opening, which precede the handler.
    !error.is_from_application() || entry.info().may_seat
}
