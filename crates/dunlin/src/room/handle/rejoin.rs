//! Members keep their seats and turns through an outage, for the `rejoin` time, and learn how far their room
//! rolled back. `state/expected.rs` tracks the members that a room is waiting for.

use std::time::Duration;

use tokio::time::Instant;

use super::Room;
use super::node::meter::RoomMeter;
use super::places::is_unreachable;
use crate::context::deadline_in;
use crate::room::state::life::Event;
use crate::room::state::packed::{Opening, PackedRoom};
use crate::room::state::{Left, Parting};
use crate::session::{CloseReason, Session};

impl Room {
    /// Returns the members that the room is [waiting for](crate::service::RoomMount::rejoin) after an outage,
    /// ordered by session ID. Use it to show players as away.
    ///
    /// They also appear in [`members`](Self::members). Use only their sessions' IDs and users.
    ///
    /// A logged-in member becomes expected when the room is loaded from a save that includes it, when its
    /// gate is lost or shuts down, when its user logs in again, and when it fails to follow a move. It keeps
    /// the room open, and pushes to it are dropped. If its own session enters or watches again, `#[left]`
    /// doesn't run. Another of the user's sessions replaces it by entering, even with `keeps_sessions`, but
    /// not by watching.
    ///
    /// The time keeps running during a move. It restarts when the room is loaded, and while no member can
    /// return because the node is isolated or has no gate. Clients keep a *pace* of a fifth of that time,
    /// between 1.5 and 30 s.
    ///
    /// If the user returns with a new session, `#[left]` runs with `Left::Replaced`, and then the entering
    /// handler. If the time runs out, `#[left]` runs with `Left::Closed`. If you remove the member or the
    /// room ends first, it runs with `Left::Removed` or `Left::Ended`, and the client isn't notified.
    ///
    /// ```
    /// use dunlin::{Room, Session};
    ///
    /// /// Returns the users that an outage has disconnected.
    /// fn awaited(room: &Room) -> Vec<String> {
    ///     room.expected().iter().filter_map(Session::uid).map(|user| user.to_string()).collect()
    /// }
    /// ```
    #[must_use]
    pub fn expected(&self) -> Vec<Session> {
        self.lock().state.expected()
    }

    /// Starts a new timeline for a room that was loaded from the store, and waits for its members.
    pub(in crate::room) fn handle_loaded<V>(&self, loaded: &PackedRoom<V>) {
        self.table().count(RoomMeter::restored);
        self.begin_timeline(loaded);
        let Some(time) = self.table().options.rejoin else { return };
        {
            let mut locked = self.lock();
            // They couldn't return while the room was down, so restart their timeouts.
            let expected = locked.state.expected();
            for member in &expected {
                locked.state.expect(member, deadline_in(time));
            }
        }

        // The members who were present at the save become expected only now.
        self.expel_stragglers();
        let members = self.expected().len();
        if members > 0 {
            let service = &**self.service();
            let key = self.key();
            tracing::info!(
                service,
                key,
                members,
                "restored a room from its last save; waiting for its members"
            );
        }
    }

    /// Starts a new timeline for a moved room if none of its sessions followed it. Its previous host may have
    /// missed the move's confirmation and resumed the room, and whatever they do there will be undone.
    pub(in crate::room) fn handle_arrived<V>(&self, moved: &PackedRoom<V>, expelled_count: usize) {
        let is_deserted = expelled_count > 0 && expelled_count == moved.follower_count();
        if is_deserted {
            self.begin_timeline(moved);
        }
    }

    fn begin_timeline<V>(&self, packed: &PackedRoom<V>) {
        if self.is_built_in() {
            return;
        }

        let mut locked = self.lock();
        locked.opening = Some(Opening::at(packed.time()));
        locked.past_timelines = packed.timelines_until_now();
    }

    /// Adds a member that isn't connected to this node, and waits for it for `wait`, which defaults to the
    /// whole `rejoin` time. Without that option, or without a user, the member leaves immediately.
    pub(super) fn add_missing(&self, member: Session, wait: Option<Duration>) {
        let time = self.rejoin_time(&member);
        let mut locked = self.lock();
        locked.life.handle(Instant::now(), Event::Outage);
        let Some(time) = time else { return locked.state.add_left(member, Left::Closed) };
        locked.state.expect(&member, deadline_in(wait.unwrap_or(time).min(time)));
        drop(locked);
        self.table().count(|meter| meter.members.increment(1.0));
        self.handle_connection_change();
    }

    /// How long the room would keep this member's seat.
    fn rejoin_time(&self, member: &Session) -> Option<Duration> {
        let time = self.table().options.rejoin?;
        if member.uid().is_some() { Some(time) } else { None }
    }

    /// Handles a member whose session has closed, but whose user may return with a new one. Returns `false`
    /// if the member should leave as usual.
    pub(super) fn handle_cut_off(&self, member: &Session) -> bool {
        let Some(time) = self.rejoin_time(member) else { return false };
        let is_outage = match member.close_reason() {
            Some(
                CloseReason::GateLost
                | CloseReason::Stranded
                | CloseReason::Shutdown
                | CloseReason::BackendStopped,
            ) => true,
            // The user's next login can close the session before this node notices that its gate is lost.
            Some(CloseReason::Replaced) => is_unreachable(member),
            // A client can cause this, so it must not suspend a turn's deadline.
            Some(CloseReason::Relogin) => false,
            _ => return false,
        };

        let mut locked = self.lock();
        if !locked.state.contains(member.id().get()) {
            return false;
        }
        if is_outage {
            locked.life.handle(Instant::now(), Event::Outage);
        }

        if locked.state.has_successor(member) {
            drop(locked);
            return self.leave_with(member, Left::Replaced, Parting::AtOnce);
        }

        locked.state.expect(member, deadline_in(time));
        drop(locked);

        if let Some(mut inbox) = self.inbox() {
            inbox.handle_left(member);
        }
        self.handle_connection_change();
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
        let extension = match self.table().options.rejoin {
            Some(time) if !time.is_zero() && !self.was_reachable_for(time) => Some(time),
            _ => None,
        };

        for (member, why) in overdue {
            if let Some(time) = extension
                && self.expect_for(&member, time)
            {
                continue;
            }
            self.leave_with(&member, why, Parting::AtOnce);
        }
    }

    /// Whether members could have returned during the last `time`. They may have no gate while this node
    /// shuts down, which can outlast `rejoin`.
    fn was_reachable_for(&self, time: Duration) -> bool {
        let is_stopping = self.table().started().is_ok_and(|started| started.parts.losses.is_stopping());
        !is_stopping && !self.is_isolated() && self.cluster().is_none_or(|cluster| cluster.has_had_gate(time))
    }

    /// Whether this node has disconnected its clients. Resumable ones are then detached, and not expected.
    pub(super) fn is_isolated(&self) -> bool {
        self.app().is_ok_and(|app| app.rejects_clients())
    }

    /// Starts or restarts a member's timeout. Returns `false` if the session isn't a member.
    fn expect_for(&self, member: &Session, time: Duration) -> bool {
        let mut locked = self.lock();
        let is_member = locked.state.contains(member.id().get());
        if is_member {
            locked.state.expect(member, deadline_in(time));
        }
        is_member
    }

    /// Disconnects a member from a room that shuts down, but leaves its seat for the last save. Returns
    /// `false` if the session can't be expected.
    pub(super) fn keep_seat(&self, session: &Session) -> bool {
        let is_kept = self.rejoin_time(session).is_some_and(|time| self.expect_for(session, time));
        if is_kept {
            // A closed session has already left the group, so an error is expected.
            self.0.group.remove(session).ok();
            self.end_membership(session, Left::Ended);
            // The seat is this user's, even if the session has another one by the last save.
            let kept = Session::ended(session.id(), session.uid(), session.app().clone());
            self.lock().state.replace_member(kept);
            // Save even an unchanged value, so that clients see no rollback of the room's clock.
            self.record(Event::Changed);
        }
        is_kept
    }

    /// Removes the expected members from an ending room.
    pub(in crate::room) fn drop_expected(&self) {
        for member in self.expected() {
            self.leave(&member, Left::Ended);
        }
    }

    /// Forgets the members of an ended room without `#[left]`, because the store has their seats.
    pub(in crate::room) fn forget_members(&self) {
        self.lock().founder = None;
        self.forget_seats();

        let members = self.lock().state.take_members();
        for _ in &members {
            self.table().count(|meter| meter.members.decrement(1.0));
        }
    }
}
