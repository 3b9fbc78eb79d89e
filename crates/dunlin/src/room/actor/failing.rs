//! Notices a room that keeps panicking, and reports it for operators.
//!
//! Only a room's own code earns it a strike: its main tick, and the hook that runs when it loads. A client
//! chooses a handler's input, so a panic there must cost no one else.

use std::panic::{AssertUnwindSafe, resume_unwind};

use futures_util::FutureExt as _;

use super::Actor;
use crate::service::panic_text;

/// The message of the last tick or hook, if that panicked.
#[derive(Default)]
pub(super) struct LastPanic(Option<Box<str>>);

impl LastPanic {
    /// Runs `work`, and passes its panic on.
    pub(super) async fn watch<T>(&mut self, work: impl Future<Output = T>) -> T {
        self.0 = None;
        AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(|panic| {
            self.0 = Some(panic_text(&*panic).into());
            resume_unwind(panic)
        })
    }
}

impl Actor {
    /// Aborts the room with a strike if its last tick or hook panicked.
    pub(super) fn strike_if_panicked(&mut self, what: &str) {
        let Some(message) = self.panic.0.take() else { return };
        let table = &self.mounted.table;

        // A database outage can make every room panic, and an abort would lose what they haven't saved.
        let is_outage = table.storage().is_some_and(|storage| storage.may_be_down());
        if table.parking_services().is_some() && !is_outage {
            self.instance.room.strike(&format!("{what}: {message}"));
        }
    }

    /// Shares an ending room's strike, so that its next host knows of it.
    pub(super) async fn share_strike(&mut self) {
        if self.mounted.table.strikes_of(self.instance.room.key()).is_some() {
            // It logs a failure.
            self.parts.rooms.share_strikes().await.ok();
        }
    }
}
