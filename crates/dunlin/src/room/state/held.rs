//! Held seats: places for sessions that are still leaving their previous rooms.
//!
//! Invariant: a held seat stays available to its session until it is used or released, the limit is lowered,
//! or another session of its user enters.

use std::sync::Arc;

use tokio::time::Instant;

use super::{Full, Member, Role, RoomState};

/// A place for a session that will enter once it has left its previous room.
#[derive(Debug, Clone)]
pub(super) struct Hold {
    session: u64,
    /// Unset for a guest or a spectator.
    user: Option<Arc<str>>,
    role: Role,
    /// Another session of the user that has come since. While it has a place, this one is spare.
    rival: Option<u64>,
}

impl Hold {
    const fn new(session: u64, user: Option<Arc<str>>, role: Role) -> Self {
        Self { session, user, role, rival: None }
    }
}

impl<M: Member> RoomState<M> {
    pub(super) fn count_held(&self, role: Role) -> usize {
        self.held.iter().filter(|hold| hold.role == role).count()
    }

    pub(super) fn is_held_for(&self, id: u64, role: Role) -> bool {
        self.held.iter().any(|hold| hold.session == id && hold.role == role)
    }

    /// Holds a seat for a session until it is admitted, or until [`release`](Self::release).
    pub(in crate::room) fn hold(&mut self, member: &M, now: Instant) -> Result<(), Full> {
        if self.successor.take() != Some(member.id()) && !self.has_place(member, now) {
            return Err(Full);
        }
        if !self.has_own_place(member) {
            self.held.push(Hold::new(member.id(), member.user(), Role::Member));
        }
        Ok(())
    }

    /// Same as [`hold`](Self::hold), for a spectator.
    pub(in crate::room) fn hold_for_spectator(&mut self, id: u64, spectators_max: usize) -> Result<(), Full> {
        if !self.has_spectator_place(id, spectators_max) {
            return Err(Full);
        }
        self.held.push(Hold::new(id, None, Role::Spectator));
        Ok(())
    }

    /// The IDs of the sessions for which a seat is held, with their users.
    pub(in crate::room) fn held_seats(&self) -> impl Iterator<Item = (u64, Option<&str>)> {
        let seats = self.held.iter().filter(|hold| hold.role == Role::Member);
        seats.map(|hold| (hold.session, hold.user.as_deref()))
    }

    /// Holds a seat that the room has held on its previous host.
    pub(in crate::room) fn restore_held(&mut self, id: u64, user: Option<Arc<str>>) {
        self.held.push(Hold::new(id, user, Role::Member));
    }

    /// If the room has no other place for `member`, frees a seat that is held for a session whose user has
    /// come with another one, such as `member` itself. That session may have been replaced long before its
    /// call gives up. If it does enter, it takes its user's seat, as in any full room.
    ///
    /// `member` doesn't become a successor, because a successor doesn't wait for the user's previous room.
    pub(in crate::room) fn take_over_hold(&mut self, member: &M, now: Instant) {
        let user = member.user();
        let is_of_same_user = |hold: &Hold| user.is_some() && hold.user == user;
        for hold in self.held.iter_mut().filter(|hold| is_of_same_user(hold) && hold.session != member.id()) {
            hold.rival = Some(member.id());
        }
        if self.successor == Some(member.id()) || self.has_place(member, now) {
            return;
        }

        let own = self.held.iter().position(is_of_same_user);
        if let Some(index) = own.or_else(|| self.held.iter().position(|hold| self.is_spare(hold))) {
            self.held.remove(index);
        }
    }

    fn is_spare(&self, hold: &Hold) -> bool {
        hold.rival.is_some_and(|id| self.contains(id) || self.is_held_for(id, Role::Member))
    }

    /// Frees whatever is held for a session.
    pub(in crate::room) fn release(&mut self, id: u64) {
        self.held.retain(|hold| hold.session != id);
        self.held.shrink_to_fit();
    }

    /// Cancels the members' held seats beyond the first `free`. Returns how many seats remain free.
    pub(super) fn keep_held(&mut self, mut free: usize) -> usize {
        self.held.retain(|Hold { role, .. }| {
            let is_kept = *role == Role::Spectator || free > 0;
            free = free.saturating_sub(usize::from(*role == Role::Member));
            is_kept
        });
        free
    }
}
