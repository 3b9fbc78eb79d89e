//! How a logout or another login change affects a session's rooms. By default, rooms keep their members.
//!
//! Each node applies a logout when it learns of it. The gate doesn't wait for the room's host, which may be
//! paused or cut off: it notifies the client itself, and drops the room's later pushes.

use std::sync::Arc;

use super::{Membership, RemoteRoom, with_session_rooms};
use crate::error::Result;
use crate::room::handle::Room;
use crate::room::state::session_rooms::SessionRooms;
use crate::room::state::{Left, refusal};
use crate::service::{BoxFuture, CallRole, PerRoomCall, Reply, RoomOrder};
use crate::session::Session;

/// What happens to a member whose user logs out.
#[derive(Debug, Clone, Copy)]
pub(in crate::room) enum OnLogout {
    Stay,
    Leave,
    /// The member stays, and this task runs.
    Run(MemberTask),
}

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
        let task_of = |membership: &Membership| {
            let Membership::Here(room) = membership else { return None };
            let OnRenewal { task, follows_values } = room.table().options.on_renewal?;
            (is_renewal || follows_values).then(|| (room.clone(), task))
        };
        let tasks = self.read_scratch(|rooms: &SessionRooms<Membership>| {
            rooms.all().filter_map(task_of).collect::<Vec<_>>()
        });
        for (room, task) in tasks.into_iter().flatten() {
            room.spawn_for(self, task);
        }
    }

    /// Revokes the room access of a user who has just logged out.
    pub(crate) fn log_out_of_rooms(&self) {
        self.revoke_subscribing();
        let memberships = with_session_rooms(self, |rooms| rooms.all().cloned().collect::<Vec<_>>());
        for membership in memberships.iter().flatten() {
            match membership {
                Membership::Here(room) => room.handle_logout(self),
                Membership::Away(room) => self.log_out_of_remote(room),
            }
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
        result.and_then(|_| Err(refusal::revoked()))
    }

    fn log_out_of_remote(&self, room: &RemoteRoom) {
        let cluster = self.app().room_cluster.get();
        let Some(cluster) = cluster.filter(|cluster| cluster.leaves_at_logout(self, room)) else { return };
        with_session_rooms(self, |rooms| rooms.leave(&Membership::Away(room.clone())));
        cluster.leave_room(self, room, Left::Changed);
        self.push_logout(cluster.room_order(&room.service).as_deref(), &room.key);
    }

    /// Tells the client that a logout has removed it from a room, if the service declares a push for that.
    fn push_logout(&self, order: Option<&RoomOrder>, key: &str) {
        if let Some((route, body)) = order.and_then(|order| order.logout_push_for(key)) {
            // Even if the client misses this, it receives nothing more from the room.
            self.push_raw(route, body).ok();
        }
    }
}

impl Room {
    /// Applies a logout that happened while the session was entering as `user`, and so missed this room.
    pub(in crate::room) fn check_user(&self, session: &Session, user: Option<&Arc<str>>) {
        if user.is_some() && session.uid().as_ref() != user {
            self.handle_logout(session);
        }
    }

    fn handle_logout(&self, session: &Session) {
        match self.table().options.on_logout {
            OnLogout::Stay => {}
            OnLogout::Leave => {
                session.push_logout(self.table().order.as_deref(), self.key());
                self.leave(session, Left::Removed);
            }
            OnLogout::Run(task) => self.spawn_for(session, task),
        }
    }

    fn spawn_for(&self, session: &Session, task: MemberTask) {
        if let Ok(started) = self.table().started() {
            // Spawning fails only after the node has shut down.
            started.parts.tasks.spawn(task(self.clone(), session.clone())).ok();
        }
    }
}
