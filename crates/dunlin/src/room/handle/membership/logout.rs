//! How a logout or another login change affects a session's rooms. A logout ends every seat.
//!
//! Each node applies a logout when it learns of it. The gate doesn't wait for the room's host, which may be
//! paused or cut off: it notifies the client itself, and drops the room's later pushes. Read next:
//! `../clearances.rs`, for changed claims.

use std::sync::Arc;

use super::{Membership, RemoteRoom, with_session_rooms};
use crate::error::Result;
use crate::room::handle::Room;
use crate::room::state::event::RoomLeft;
use crate::room::state::session_rooms::SessionRooms;
use crate::room::state::{Left, Parting, rejection};
use crate::service::{BoxFuture, CallRole, PerRoomCall, Reply, RoomOrder, Strand};
use crate::session::{PushContent, Session};

pub(in crate::room) type MemberTask = fn(Room, Session) -> BoxFuture<'static, ()>;

/// The task to run when a member renews its login.
#[derive(Debug, Clone, Copy)]
pub(in crate::room) struct OnRenewal {
    pub(in crate::room) task: MemberTask,
    /// Whether it also runs when claims or shared values change.
    pub(in crate::room) follows_values: bool,
}

impl Session {
    /// Notifies this node's rooms that the login was renewed, or that its values changed if not `is_renewal`.
    pub(crate) fn report_login_change(&self, is_renewal: bool) {
        self.refresh_private_parts();

        let task_of = |membership: &Membership| {
            let Membership::Here(room) = membership else { return None };
            let OnRenewal { task, follows_values } = room.table().options.on_renewal?;
            if is_renewal || follows_values { Some((room.clone(), task)) } else { None }
        };
        let tasks = self.read_scratch(|rooms: &SessionRooms<Membership>| {
            rooms.all().filter_map(task_of).collect::<Vec<_>>()
        });
        for (room, task) in tasks.into_iter().flatten() {
            room.spawn_for(self, task);
        }
    }

    /// Ends the seats of a user who has just logged out. `former` stands in for that user. Returns the seats
    /// that this node must [report](Self::report_logout).
    pub(crate) fn log_out_of_rooms(&self, former: &Self) -> Vec<Membership> {
        self.revoke_subscribing();
        let mut ended = Vec::new();
        for membership in self.memberships() {
            let must_report = match &membership {
                Membership::Here(room) => room.handle_logout(self, former),
                Membership::Away(room) => self.log_out_of_remote(room),
            };
            if must_report {
                ended.push(membership);
            }
        }
        ended
    }

    /// Tells the client that a logout has ended its seat.
    pub(crate) fn report_logout(&self, seat: &Membership) {
        let session = self.without_call();
        let order = self.order_of(seat);

        // Even if the client misses this, it receives nothing more from the room.
        match order.as_ref().and_then(|order| order.logout_push_for(seat.key())) {
            Some((route, body)) => session.push_raw(route, body).ok(),
            None => session.push(&RoomLeft::logged_out(seat.service(), seat.key())).ok(),
        };
    }

    /// Whether a push for `generation` must be dropped, because its user has logged out since.
    pub(crate) fn is_for_previous_user(&self, push: &PushContent<'_>, generation: u32) -> bool {
        if generation >= self.generation() || push.is_notice() {
            return false;
        }

        // A room that outlasts logouts shows everyone the same.
        let is_from = |seat: &Membership| {
            self.order_of(seat).is_some_and(|order| {
                Strand::of_push(std::iter::once(&order), &push.route, &push.body) == Some(seat.strand())
            })
        };
        !self.memberships().iter().any(is_from)
    }

    fn order_of(&self, seat: &Membership) -> Option<Arc<RoomOrder>> {
        match seat {
            Membership::Here(room) => room.table().order.clone(),
            Membership::Away(room) => self.app().room_cluster.get()?.room_order(&room.service),
        }
    }

    /// Undoes a subscription that raced with a logout, before its response is sent. The logout didn't find
    /// the room among the session's rooms, and the room's host may have missed it.
    pub(crate) fn confirm_subscription(&self, call: PerRoomCall, result: Result<Reply>) -> Result<Reply> {
        if call.role != CallRole::Enter || !self.is_revoked(call.strand) {
            return result;
        }
        let memberships = with_session_rooms(self, |rooms| {
            rooms.leave_where(|membership| membership.strand() == call.strand)
        });
        for membership in memberships.iter().flatten() {
            membership.leave(self);
        }
        self.drop_room_pushes(call.strand);
        result.and_then(|_| Err(rejection::revoked()))
    }

    /// Forgets a seat on another node, which ends it once it learns of the logout.
    fn log_out_of_remote(&self, room: &RemoteRoom) -> bool {
        let Some(cluster) = self.app().room_cluster.get() else { return false };
        if !cluster.tracks_rooms_of(self) || cluster.outlasts_logout(self, room) {
            return false;
        }

        with_session_rooms(self, |rooms| rooms.leave(&Membership::Away(room.clone())));
        true
    }
}

impl Room {
    /// Applies a logout that happened while the session was entering as `user`, and so missed this room.
    pub(in crate::room) fn handle_missed_logout(&self, session: &Session, user: Option<Arc<str>>) {
        let former = Session::ended(session.id(), user, session.app().clone());
        if self.handle_logout(session, &former) {
            session.report_logout(&Membership::Here(self.clone()));
        }
    }

    /// Whether an entering call must fail, because its user has logged out. A call that is ordered per room
    /// fails later, in [`Session::confirm_subscription`].
    pub(in crate::room) fn rejects_outdated(&self, session: &Session) -> bool {
        let table = self.table();
        table.order.is_none() && table.options.on_logout.is_none() && session.is_call_outdated()
    }

    /// Ends a seat that is kept for this session, if its user has logged out in the meantime. Returns whether
    /// there was one.
    pub(in crate::room) fn end_previous_users_seat(&self, session: &Session) -> bool {
        let kept = {
            let locked = self.lock();
            let id = session.id().get();
            if locked.state.is_expected(id) { locked.state.member(id).cloned() } else { None }
        };
        match kept {
            Some(kept) if kept.uid() != session.uid() => {
                self.leave_with(&kept, Left::LoggedOut, Parting::AtOnce)
            }
            _ => false,
        }
    }

    /// Returns whether this node must tell the client.
    fn handle_logout(&self, session: &Session, former: &Session) -> bool {
        if let Some(task) = self.table().options.on_logout {
            self.spawn_for(&session.without_call(), task);
            return false;
        }

        // `#[left]` runs later, and must see the user who has left instead of the next one.
        self.lock().state.replace_member(former.clone());
        let has_left = self.leave_with(session, Left::LoggedOut, Parting::AtOnce);
        has_left && self.cluster().is_none_or(|cluster| cluster.tracks_rooms_of(session))
    }

    fn spawn_for(&self, session: &Session, task: MemberTask) {
        if let Ok(started) = self.table().started() {
            // Spawning fails only after the node has shut down.
            started.parts.tasks.spawn(task(self.clone(), session.clone())).ok();
        }
    }
}
