//! The `rejoin` option: members keep their seats through a crash, and learn how far their room rolled back.
//! `state/expected.rs` tracks the members that a room is waiting for.

use std::time::Duration;

use tokio::time::Instant;

use super::Room;
use super::node::meter::RoomMeter;
use crate::context::deadline_in;
use crate::room::state::event::RoomOpened;
use crate::room::state::packed::{Opening, PackedRoom};
use crate::room::state::{Left, Parting};
use crate::session::{CloseReason, Session};

impl Room {
    /// Returns the members that a room with [`rejoin`](crate::service::RoomMount::rejoin) is waiting for
    /// after a crash, ordered by session ID. Use it to show players as away.
    ///
    /// They also appear in [`members`](Self::members). Their sessions are closed, and keep only the ID and
    /// user.
    #[must_use]
    pub fn expected(&self) -> Vec<Session> {
        self.lock().state.expected()
    }

    /// Starts a new timeline for a room that was loaded from the store, and waits for its members.
    pub(in crate::room) fn handle_loaded<V>(&self, loaded: &PackedRoom<V>) {
        self.table().count(RoomMeter::restored);
        let Some(time) = self.table().options.rejoin else { return };
        let members = {
            let mut locked = self.lock();
            let saved_at = loaded.entry.as_ref().map_or(Duration::ZERO, |entry| entry.age);
            locked.opening = Some(Opening::at(saved_at));
            // They couldn't return while the room was down, so restart their timeouts.
            let expected = locked.state.expected();
            expected.iter().for_each(|member| locked.state.expect(member, deadline_in(time)));
            expected.len()
        };
        if members > 0 {
            let (service, key) = (&**self.service(), self.key());
            tracing::info!(
                service,
                key,
                members,
                "restored a room from its last save; waiting for its members"
            );
        }
        self.drop_followers();
    }

    /// Adds a member that isn't connected to this node, and waits for it for `wait`, which defaults to the
    /// whole `rejoin` time. Without that option, or without a user, the member leaves immediately.
    pub(super) fn add_missing(&self, member: Session, wait: Option<Duration>) {
        let Some(time) = self.table().options.rejoin.filter(|_| member.uid().is_some()) else {
            return self.lock().state.add_left(member, Left::Closed);
        };
        self.lock().state.expect(&member, deadline_in(wait.unwrap_or(time).min(time)));
        self.table().count(|meter| meter.members.increment(1.0));
    }

    /// Handles a member whose session has closed, but whose user may return with a new one. Returns `false`
    /// if the member should leave as usual.
    pub(super) fn handle_cut_off(&self, member: &Session) -> bool {
        let Some(time) = self.table().options.rejoin else { return false };
        // The user's next login can close the session before this node notices that its gate is lost.
        let may_return = matches!(member.close_reason(), Some(CloseReason::GateLost | CloseReason::Replaced));
        if !may_return || member.uid().is_none() {
            return false;
        }
        let mut locked = self.lock();
        if !locked.state.contains(member.id().get()) {
            return false;
        }
        if locked.state.has_successor(member) {
            drop(locked);
            return self.leave_with(member, Left::Replaced, Parting::AtOnce);
        }
        locked.state.expect(member, deadline_in(time));
        drop(locked);
        if let Some(mut inbox) = self.inbox() {
            inbox.handle_left(member, None);
        }
        self.wake();
        true
    }

    /// Removes a user's expected members, because a newer session is entering. Returns whether there were
    /// any.
    pub(super) fn replace_expected(&self, user: &str) -> bool {
        let mut has_replaced = false;
        for member in self.expected().iter().filter(|member| member.uid().as_deref() == Some(user)) {
            has_replaced |= self.leave_with(member, Left::Replaced, Parting::AtOnce);
        }
        has_replaced
    }

    /// Removes the members that didn't return in time.
    pub(in crate::room) fn drop_overdue(&self) {
        let overdue = self.lock().state.overdue(Instant::now());
        for (member, why) in overdue {
            self.leave_with(&member, why, Parting::AtOnce);
        }
    }

    /// Sends [`RoomOpened`] to a session that has entered, if the room has `rejoin`.
    pub(in crate::room) fn send_opened(&self, session: &Session) {
        let opening = self.lock().opening;
        if let Some(opening) = opening {
            // A client that cannot be notified is disconnected.
            session.push(&RoomOpened::new(self.service(), self.key(), opening)).ok();
        }
    }
}
