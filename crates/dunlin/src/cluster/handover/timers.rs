//! The timer queue for all of a node's session moves, driven by one task.

use std::collections::BTreeSet;
use std::sync::Arc;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::handover::event::Event;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout_at;

use super::Handovers;
use crate::session::SessionId;

/// Deadlines are never canceled, as they expire within seconds. The state machine ignores obsolete ones.
#[derive(Default)]
pub(super) struct Timers {
    deadlines: Mutex<BTreeSet<(Time, SessionId)>>,
    added: Notify,
}

impl Timers {
    pub(super) fn add(&self, time: Time, id: SessionId) {
        self.deadlines.lock().insert((time, id));
        self.added.notify_one();
    }

    fn take_due(&self, now: Time) -> Option<SessionId> {
        let mut deadlines = self.deadlines.lock();
        let (time, _) = deadlines.first()?;
        if *time > now {
            return None;
        }
        deadlines.pop_first().map(|(_, id)| id)
    }
}

impl Handovers {
    pub(super) async fn run_timers(self: Arc<Self>) {
        loop {
            while let Some(id) = self.timers.take_due(self.now()) {
                self.handle(id, Event::Timer);
            }
            let next = self.timers.deadlines.lock().first().map(|(time, _)| *time * self.mesh.waits.slowness);
            let added = self.timers.added.notified();
            match next {
                Some(next) => timeout_at(self.began + next, added).await.unwrap_or_default(),
                None => added.await,
            }
        }
    }
}
