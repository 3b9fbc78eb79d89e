//! Users' seats in a room: reservations, the seat that is held during a switch, and a session taking over the
//! seat of its user's older session.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Room;
use crate::error::Result;
use crate::room::limits::SEAT_TIME_MAX;
use crate::room::state::succession::{Outdated, Predecessor, replaced};
use crate::room::state::{Full, Left, Role, rejection};
use crate::session::{Session, SessionId};

/// A place that a room keeps free while a session leaves its previous room. Dropping it frees the place,
/// unless the session has taken it.
pub(in crate::room) struct HeldSeat {
    room: Room,
    session: SessionId,
    /// Whether the session's user already had this seat.
    pub(in crate::room) is_return: bool,
}

impl Drop for HeldSeat {
    fn drop(&mut self) {
        self.room.lock().state.release(self.session.get());
        self.room.wake();
    }
}

impl Room {
    /// Reserves a seat for each of `users`, like [`Rooms::reserve`](crate::Rooms::reserve) but from inside
    /// the room. In `#[left]`, the member's seat is already free, so you can reserve it for the user's
    /// return.
    ///
    /// `#[left]` can't reserve a seat in a locked room, so reserve the players' seats while they are members.
    ///
    /// # Errors
    ///
    /// Code 409 with the reason `full` if too few seats are free, in which case none are reserved.
    pub fn reserve<U: AsRef<str>>(&self, users: &[U], time: Duration) -> Result<()> {
        self.reserve_for(&mut users.iter().map(AsRef::as_ref), time)
    }

    fn reserve_for(&self, users: &mut dyn Iterator<Item = &str>, time: Duration) -> Result<()> {
        let users = users.map(Arc::from).collect();
        let now = Instant::now();
        let reserved = self.lock().state.reserve(users, now + time.min(SEAT_TIME_MAX), now);
        self.wake();
        reserved.map_err(|Full| rejection::full())
    }

    /// Returns the room's current maximum number of members.
    #[must_use]
    pub fn members_max(&self) -> usize {
        self.lock().state.members_max
    }

    pub(in crate::room) fn free_seats(&self) -> usize {
        let locked = self.lock();
        locked.state.members_max.saturating_sub(locked.state.taken())
    }

    /// Whether a session that is about to enter takes a seat that its user already had.
    pub(in crate::room) fn is_returning(&self, session: &Session) -> bool {
        self.lock().state.is_returning(session.id().get())
    }

    /// Keeps a place free for a session. Only the room's task may call this, so that no entry is under way.
    pub(in crate::room) fn hold_seat(&self, session: &Session, role: Role) -> Result<HeldSeat> {
        let spectators_max = self.table().options.spectators_max;
        let is_return = self.is_returning(session);
        let held = match role {
            Role::Member => self.lock().state.hold(session, Instant::now()),
            Role::Spectator => self.lock().state.hold_for_spectator(session.id().get(), spectators_max),
        };

        held.map_err(|Full| rejection::full())?;
        Ok(HeldSeat { room: self.clone(), session: session.id(), is_return })
    }

    pub(in crate::room) fn pack_held_seats(&self) -> Vec<(SessionId, Option<String>)> {
        let locked = self.lock();
        locked.state.held_seats().map(|(id, user)| (SessionId::of(id), user.map(str::to_owned))).collect()
    }

    /// Holds the seats of a room that has moved here, until their calls have followed it or timed out.
    pub(in crate::room) fn restore_held_seats(&self, held: &[(SessionId, Option<String>)]) {
        let Ok(app) = self.app() else { return };
        let timeout = app.gate.request_timeout;

        for (session, user) in held {
            self.lock().state.restore_held(session.get(), user.as_deref().map(Arc::from));
            let seat = HeldSeat { room: self.clone(), session: *session, is_return: false };
            tokio::spawn(async move {
                sleep(timeout).await;
                drop(seat);
            });
        }
    }

    /// Removes the members that an entering session replaces. Their `#[left]` must run before its call.
    pub(in crate::room) fn make_place(&self, session: &Session) -> Result<()> {
        self.end_previous_users_seat(session);
        if session.is_closed() || self.contains(session) {
            return Ok(());
        }
        let Some(user) = session.uid() else {
            self.lock().state.take_over_hold(session, Instant::now());
            return Ok(());
        };

        if self.replace_expected(&user) {
            self.lock().state.promise_place(session.id().get());
            return Ok(());
        }
        if !self.table().options.replaces_sessions {
            return Ok(());
        }

        let members = session.app().sessions.of_uid(&user).into_iter().filter(|other| self.contains(other));
        let members = members.map(predecessor).collect();
        let is_full = !self.lock().state.has_place(session, Instant::now());
        let is_offered = self.lock().listing.players.is_some();
        let replaced = replaced(session.login().as_ref(), members, is_full || is_offered);
        for member in replaced.map_err(|Outdated| rejection::later_login())? {
            if self.leave(&member, Left::Replaced) {
                self.lock().state.promise_place(session.id().get());
            }
        }
        self.lock().state.take_over_hold(session, Instant::now());
        Ok(())
    }
}

/// Whether the member is on another gate, whose link to this node is down.
pub(super) fn is_unreachable(member: &Session) -> bool {
    let remote = member.app().room_cluster.get().zip(member.gate());
    remote.is_some_and(|(cluster, gate)| !cluster.has_link_from(gate))
}

/// Whether the room can't reach the member's client.
pub(super) fn is_absent(member: &Session) -> bool {
    is_unreachable(member) || member.is_closed() || member.is_detached()
}

fn predecessor(member: Session) -> Predecessor<Session> {
    let is_absent = is_absent(&member);
    Predecessor { login: member.login(), is_absent, connected_at: member.connected_at(), member }
}
