//! [`Pauses`]: tells rooms that their node has slept, and doesn't know yet whether they were replaced.
//!
//! All timers are overdue after a pause, and fire in any order. So the node doesn't report a pause. It keeps
//! extending a time until which it counts as awake, and a pause lets that time pass. Read next:
//! `cluster/rooms/pauses.rs`, which extends it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::Instant;

use crate::context::ms;

const FOREVER: u64 = u64::MAX;

pub(crate) struct Pauses {
    origin: Instant,
    /// In milliseconds since `origin`. Outside a cluster, it is `FOREVER`.
    awake_until: AtomicU64,
    /// Whether the node may have dropped out of the registry during its last pause.
    was_absent: AtomicBool,
    changes: Notify,
}

impl Pauses {
    pub(super) fn new() -> Self {
        Self {
            origin: Instant::now(),
            awake_until: FOREVER.into(),
            was_absent: false.into(),
            changes: Notify::new(),
        }
    }

    /// Lets rooms run until this time, or forever.
    pub(crate) fn extend(&self, until: Option<Instant>, was_absent: bool) {
        self.was_absent.store(was_absent, Ordering::Relaxed);
        self.awake_until.store(until.map_or(FOREVER, |until| self.ms_at(until)), Ordering::Release);
        self.changes.notify_waiters();
    }

    /// Whether a room that opened at this time has to wait. One that opened after the pause doesn't.
    pub(in crate::room) fn holds(&self, opened_at: Instant) -> bool {
        let until = self.awake_until.load(Ordering::Acquire);
        until != FOREVER && until < self.ms_at(Instant::now()) && self.ms_at(opened_at) <= until
    }

    pub(in crate::room) fn was_absent(&self) -> bool {
        self.was_absent.load(Ordering::Relaxed)
    }

    /// Waits for the next call of `extend`.
    pub(in crate::room) fn extended(&self) -> Notified<'_> {
        self.changes.notified()
    }

    fn ms_at(&self, time: Instant) -> u64 {
        ms(time.saturating_duration_since(self.origin))
    }
}
