//! Finished rooms. With `lingers`, a closed room keeps its key and its members' final state for a while. It
//! has no value or mailbox, so each call is rejected on the caller's own task. Read next:
//! `state/life.rs`, which decides when to store, move and drop it.

use std::time::Duration;

use bytes::Bytes;
use dunlin_files::chain;
use dunlin_wire::sync::PATCH_ROUTE;
use tokio::time::Instant;

use super::Room;
use crate::context::{deadline_in, runtime_unix_ms};
use crate::error::Error;
use crate::group::deliver;
use crate::room::state::codec::write_finished;
use crate::room::state::life::Event;
use crate::room::state::packed::{Finished, PackedRoom};
use crate::room::state::refusal;
use crate::session::{Outgoing, Session};

impl Room {
    /// Marks the room as finished, and wakes the calls that are waiting for it to end.
    pub(in crate::room) fn set_finished(&self, finished: Finished) {
        // The wall clock accounts for time in the store. `wait` caps the effect of a clock that was set back.
        let left_ms = finished.until_ms.saturating_sub(runtime_unix_ms());
        let wait = Duration::from_millis(left_ms).min(finished.wait);
        self.lock().finished = Some(Box::new(finished));
        self.record(Event::Finished { until: deadline_in(wait) });
        // Close the empty group, so that a surviving clone can't add members.
        self.0.group.close().ok();
        self.0.over.notify_waiters();
    }

    /// Whether the room is finished and still handles calls for its key on this node.
    pub(in crate::room) fn is_lingering(&self) -> bool {
        self.lock().life.lingers_until().is_some_and(|until| Instant::now() < until)
    }

    /// Returns the error for a call to a finished room. If a former member is entering, this first sends it
    /// its final state.
    pub(in crate::room) fn reject_finished(&self, session: &Session, is_entering: bool) -> Error {
        let id = session.id();
        let user = session.uid();
        let state_of =
            |finished: &Finished| finished.state_of(id, user.as_deref()).map(Bytes::copy_from_slice);
        if is_entering && !session.is_placeholder() {
            let state = self.lock().finished.as_deref().and_then(state_of);
            if let (Some(state), Ok(app)) = (state, self.app()) {
                let mut push = Outgoing::raw(&app, PATCH_ROUTE, state);
                if let Err(error) = deliver(&app, std::slice::from_ref(session), &mut push, |_| true) {
                    self.table().log_unsynced(self, None, &chain(&error));
                }
            }
        }
        refusal::finished(self.key())
    }

    /// Serializes a finished room for another node or a store. Logs any failure and returns `None`.
    pub(in crate::room) fn pack_finished(&self) -> Option<Bytes> {
        let wait = self.lock().life.finished_until()?.saturating_duration_since(Instant::now());
        let finished = self.lock().finished.as_deref().map(|finished| Finished { wait, ..finished.clone() });
        let packed =
            PackedRoom { finished, scheduled: Vec::new(), save_wait: None, ..self.packed(Vec::new()) };
        let written = write_finished(packed);
        if let Err(error) = &written {
            self.table().log_unwritable(self, error);
        }
        written.ok()
    }
}
