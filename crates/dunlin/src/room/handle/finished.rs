//! Finished rooms. A closed room *lingers*: it keeps its key and its members' final state for a while. It
//! has no value or mailbox, so each call is rejected on the caller's own task. Read next:
//! `state/life.rs`, which decides when to store, move and drop it.

use std::collections::BTreeSet;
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
use crate::room::state::packed::{Finished, PackedMember, PackedRoom};
use crate::room::state::rejection;
use crate::service::Call;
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

    /// Whether the room has ended, and only keeps its key and its final state.
    #[doc(hidden)] // Hidden because only operators see such a room. It runs no handler.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.lock().finished.is_some()
    }

    /// Whether the room is finished and still handles calls for its key on this node.
    pub(in crate::room) fn is_lingering(&self) -> bool {
        self.lock().life.lingers_until().is_some_and(|until| Instant::now() < until)
    }

    /// Remembers the members of a room that is about to finish, and returns those that are away.
    pub(in crate::room) fn note_last_members(&self) -> Vec<PackedMember> {
        let members = self.members();
        let absent = members.iter().filter(|member| !is_connected(member)).map(PackedMember::of).collect();
        self.lock().last_members = members;
        absent
    }

    /// Ends a finished room early for a call that would open the key's next room. Returns `false` if the
    /// service keeps its keys finished, or if a member may still come for its result.
    pub(in crate::room) fn yield_key_to(&self, call: &Call) -> bool {
        let is_awaited = self.accepts_ticket(call, false) == Some(true)
            || self.has_left_session_behind(call.session())
            || self.has_absent_members();
        if is_awaited || self.table().options.keeps_keys_finished {
            return false;
        }

        self.notify(Event::KeyWanted);
        true
    }

    /// Whether the user was a member through another session, which its client never closed. That connection
    /// may have been dead at the end, without anyone knowing.
    fn has_left_session_behind(&self, session: &Session) -> bool {
        let Some(user) = session.uid() else { return false };
        let members = self.lock().last_members.clone();
        let own: Vec<_> = members.iter().filter(|member| member.uid().as_ref() == Some(&user)).collect();
        !own.is_empty() && own.iter().all(|member| member.id() != session.id() && !member.has_client_left())
    }

    fn has_absent_members(&self) -> bool {
        let members = self.lock().last_members.clone();
        // A resumed session has received the end, and a closed one without a user can't ask for it.
        let is_settled =
            |member: &&Session| is_connected(member) || (member.is_closed() && member.uid().is_none());
        let settled: BTreeSet<_> = members.iter().filter(is_settled).map(Session::id).collect();

        let mut locked = self.lock();
        let Some(finished) = &mut locked.finished else { return false };
        finished.absent.retain(|member| !settled.contains(&member.session));
        !finished.absent.is_empty()
    }

    /// Records that a session, and so its user, has learned of the end.
    fn mark_informed(&self, session: &Session) {
        let user = session.uid();
        let is_own = |id, uid: Option<&str>| id == session.id() || (uid.is_some() && uid == user.as_deref());

        let mut members = self.lock().last_members.clone();
        members.retain(|member| !is_own(member.id(), member.uid().as_deref()));
        let mut locked = self.lock();
        locked.last_members = members;
        if let Some(finished) = &mut locked.finished {
            finished.absent.retain(|member| !is_own(member.session, member.uid.as_deref()));
        }
    }

    /// Returns the error for a call to a finished room. If a former member is entering, this first sends it
    /// its final state.
    pub(in crate::room) fn reject_finished(&self, call: &Call, is_entering: bool, is_creator: bool) -> Error {
        if self.is_wrong_for(call, is_creator) {
            return rejection::no_room();
        }
        // A crash may have undone the client's calls before the room finished.
        if self.accepts_ticket(call, is_creator) == Some(true) {
            self.send_opened(call, is_creator);
        }

        let session = call.session();
        let id = session.id();
        let user = session.uid();
        let state_of =
            |finished: &Finished| finished.state_of(id, user.as_deref()).map(Bytes::copy_from_slice);
        if is_entering && !session.is_placeholder() {
            self.mark_informed(session);
            let state = self.lock().finished.as_deref().and_then(state_of);
            if let (Some(state), Ok(app)) = (state, self.app()) {
                let mut push = Outgoing::raw(&app, PATCH_ROUTE, state);
                push.set_room(Some(self.digest()));
                if let Err(error) = deliver(&app, std::slice::from_ref(session), &mut push, |_| true) {
                    self.table().log_unsynced(self, None, &chain(&error));
                }
            }
        }
        rejection::finished(self.key())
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

fn is_connected(member: &Session) -> bool {
    !member.is_closed() && !member.is_detached()
}
