//! One room's seats: its members, its spectators, and those who have left.
//!
//! It knows nothing of sessions, tasks or clocks: members are values with an ID, and times are arguments.
//! Read next: `life.rs`, which decides when the room saves, moves and ends.
//!
//! Invariants:
//!
//! - Each member leaves exactly once.
//! - A member keeps its seat until `#[left]` is called, so the application never sees more than
//!   `members_max`.
//! - A reserved seat stays available to its user until it is used or expires, or the limit is lowered.
//! - No session is both a member and a spectator.

pub(super) mod blackout;
pub(super) mod codec;
pub(super) mod event;
mod expected;
pub(super) mod followers;
mod held;
pub(super) mod life;
pub(super) mod openings;
pub(super) mod packed;
pub(super) mod players;
pub(super) mod presence;
pub(super) mod rank;
pub(super) mod receipts;
pub(crate) mod rejection;
mod reservations;
pub(super) mod samples;
pub(super) mod saves;
pub(super) mod schedule;
pub(super) mod session_rooms;
pub(super) mod strikes;
pub(super) mod succession;
pub(super) mod survival;
#[cfg(test)]
mod tests;
pub(super) mod ticket;
pub(super) mod turns;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use hashbrown::HashMap;
use tokio::time::Instant;

use self::held::Hold;
use self::reservations::Reservations;
use crate::capacity::shrink_if_sparse;

/// Why a member left its room.
#[doc(alias = "LeaveReason")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Left {
    /// The session closed, or an expected member didn't return in time.
    Closed,
    /// The session switched to another room of the same service, or a handler called
    /// [`Session::leave_room`](crate::Session::leave_room). Or the room was waiting for the member after an
    /// outage, and its user has entered another of the service's rooms with a new session.
    Changed,
    /// [`Room::remove`](crate::Room::remove) was called, or `admit` has rejected the member's new claims.
    Removed,
    /// The room is ending.
    Ended,
    /// The caller stopped waiting for the response to the entering call, so the client doesn't know that it
    /// became a member. Or `admit` couldn't decide on the member's new claims. The client enters again.
    Unanswered,
    /// The user stays in the room: with a newer session, whose entering call runs next, or with another one
    /// that is already a member. This takes the place of any other reason.
    Replaced,
    /// The client asked to leave. That includes closing a handle to which it tied its membership, and
    /// reloading the page without reopening that handle.
    Released,
    /// The user logged out, failed a recheck, or turned out to be a guest or another user. The hook's session
    /// is closed, and still has the previous user, its claims and its shared values.
    LoggedOut,
    /// The session never became a member: its entering handler failed after it had changed the room's value.
    /// An `ephemeral` room can't tell that, so its handler must leave nothing behind.
    ///
    /// To detect a change, dunlin compares 4,096 items of the room's collections, and the length and first
    /// items of any further one. In an `ephemeral` room, the hook runs after 499 or any 5xx error.
    Failed,
}

/// What a removed session receives before `$room.left`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Parting {
    /// A last sync round, and the events queued for it.
    WithLastState,
    /// Only those events. The round would show what the room has changed since the removal.
    WithEvents,
    AtOnce,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum EndReason {
    /// [`Room::end`](crate::Room::end) was called.
    Closed,
    Idle,
    /// The call that opened the room failed.
    Rejected,
    /// The node is shutting down.
    Stopped,
    /// Another node runs a newer room with this key, because this one was unreachable or has moved.
    Superseded,
    /// [`Room::abort`](crate::Room::abort) was called.
    Aborted,
}

impl EndReason {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::Idle => "idle",
            Self::Rejected => "refused",
            Self::Stopped => "stopped",
            Self::Superseded => "superseded",
            Self::Aborted => "aborted",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Member,
    /// Receives state and events, but takes no seat. `#[left]` doesn't run when it leaves.
    Spectator,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Full;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Entered {
    New,
    AlreadyMember,
    /// The session was a member, but left after the call began.
    HasLeft,
}

/// What the seats mean for the room's life.
#[derive(Debug, Default)]
pub(super) struct Occupancy {
    /// Whether the room has members, spectators or reservations.
    is_occupied: bool,
    has_leavers: bool,
    was_vacated: bool,
    /// When the next reservation expires.
    reserved_until: Option<Instant>,
    /// When the next expected member times out.
    expected_until: Option<Instant>,
}

/// A session that can be a member of a room.
pub(super) trait Member: Clone {
    fn id(&self) -> u64;

    /// The session's user, who may have a reserved seat.
    fn user(&self) -> Option<Arc<str>>;
}

/// An admitted session whose entry isn't complete.
#[derive(Debug, Clone)]
struct Entrant<M> {
    session: M,
    /// Set if the application has removed the session in the meantime.
    removal: Option<Parting>,
}

#[derive(Debug, Clone)]
#[repr(C)] // Keeps the first three fields, which every call reads, in adjacent cache lines.
pub(super) struct RoomState<M> {
    /// Not a `BTreeMap`, which would allocate space for eleven members in every room.
    members: HashMap<u64, M, foldhash::fast::RandomState>,
    /// Members that have left, but whose `#[left]` hasn't run yet.
    left: VecDeque<(M, Left)>,
    /// The admitted session whose call is running, unless it is already a member.
    entering: Option<M>,
    /// The members that the room is waiting for after an outage, each with its timeout.
    expected: BTreeMap<u64, Instant>,
    spectators: BTreeMap<u64, M>,
    /// Unlike `entering`, this covers spectators and expected members too, and lasts until `finish_entry`.
    entrant: Option<Entrant<M>>,
    /// The ID of the member whose entering call is running again.
    reentrant: Option<u64>,
    pub(super) members_max: usize,
    seats: Reservations,
    held: Vec<Hold>,
    /// The session that has replaced a member, and will be admitted next.
    successor: Option<u64>,
    /// Whether a spectator has left or a reservation has expired since the last `occupancy`.
    was_vacated: bool,
    /// Grows whenever a member comes, goes or changes.
    pub(super) members_version: u64,
}

impl<M: Member> RoomState<M> {
    pub(super) fn new(members_max: usize) -> Self {
        Self {
            members: HashMap::default(),
            left: VecDeque::new(),
            expected: BTreeMap::new(),
            spectators: BTreeMap::new(),
            was_vacated: false,
            entrant: None,
            reentrant: None,
            members_max,
            seats: Reservations::default(),
            held: Vec::new(),
            successor: None,
            entering: None,
            members_version: 0,
        }
    }

    /// Whether no session is in the room, entering it, or holding a reservation.
    pub(super) fn is_empty(&self) -> bool {
        self.taken() == 0 && self.spectators.is_empty() && self.entrant.is_none() && self.held.is_empty()
    }

    pub(super) fn count(&self) -> usize {
        self.members.len()
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        self.members.contains_key(&id)
    }

    pub(super) fn member(&self, id: u64) -> Option<&M> {
        self.members.get(&id)
    }

    pub(super) fn member_or_spectator(&self, id: u64) -> Option<&M> {
        self.member(id).or_else(|| self.spectators.get(&id))
    }

    /// The members, ordered by ID.
    pub(super) fn members(&self) -> Vec<M> {
        // Sorting by the map's keys reads no session.
        let mut members: Vec<(u64, &M)> = self.members.iter().map(|(id, member)| (*id, member)).collect();
        members.sort_unstable_by_key(|(id, _)| *id);
        members.into_iter().map(|(_, member)| member.clone()).collect()
    }

    /// The members that have one of these IDs or are expected, ordered by ID.
    pub(super) fn members_among_or_expected(&self, mut ids: Vec<u64>) -> Vec<M> {
        ids.extend(self.expected.keys());
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter().filter_map(|id| self.member(id).cloned()).collect()
    }

    /// The spectators, ordered by ID.
    pub(super) fn spectators(&self) -> Vec<M> {
        self.spectators.values().cloned().collect()
    }

    /// The members that aren't expected, followed by the spectators.
    pub(super) fn audience(&self) -> Vec<M> {
        let present = self.members().into_iter().filter(|member| !self.is_expected(member.id()));
        present.chain(self.spectators()).collect()
    }

    /// Whether a session is a member or a spectator.
    pub(super) fn includes(&self, id: u64) -> bool {
        self.contains(id) || self.spectators.contains_key(&id)
    }

    /// The session whose call is about to bring it into the room.
    pub(super) fn newcomer(&self) -> Option<M> {
        let session = &self.entrant.as_ref()?.session;
        if !self.includes(session.id()) || self.is_expected(session.id()) {
            Some(session.clone())
        } else {
            None
        }
    }

    /// The number of occupied or reserved seats.
    pub(super) fn taken(&self) -> usize {
        self.members.len() + self.left.len() + self.seats.vacant() + self.count_held(Role::Member)
    }

    /// Whether a seat is available to the session. That is always true for members and users with a
    /// reservation.
    pub(super) fn has_place(&mut self, member: &M, now: Instant) -> bool {
        self.was_vacated |= self.seats.expire(now);
        self.taken() < self.members_max || self.has_own_place(member)
    }

    /// Whether [`taken`](Self::taken) already counts a seat for the session.
    fn has_own_place(&self, member: &M) -> bool {
        self.contains(member.id())
            || self.is_held_for(member.id(), Role::Member)
            || member.user().is_some_and(|user| self.seats.is_vacant(&user))
    }

    fn has_spectator_place(&self, id: u64, spectators_max: usize) -> bool {
        self.includes(id)
            || self.is_held_for(id, Role::Spectator)
            || self.spectators.len() + self.count_held(Role::Spectator) < spectators_max
    }

    /// Whether an entering session has replaced one of its user's, or is a member itself.
    pub(super) fn is_returning(&self, id: u64) -> bool {
        self.successor == Some(id) || self.contains(id)
    }

    /// Guarantees the next admission to a session that replaced a member, even if the limit has been lowered.
    pub(super) fn promise_place(&mut self, id: u64) {
        self.successor = Some(id);
    }

    /// Lets a session's entering call run, if a seat is available to it.
    pub(super) fn admit(&mut self, member: &M, now: Instant) -> Result<(), Full> {
        if self.successor.take() != Some(member.id()) && !self.has_place(member, now) {
            return Err(Full);
        }
        self.release(member.id());

        if !self.contains(member.id()) {
            if let Some(user) = member.user() {
                self.seats.handle_admitted(&user);
            }
            self.entering = Some(member.clone());
            self.entrant = Some(Entrant { session: member.clone(), removal: None });
        } else if self.is_expected(member.id()) {
            self.entrant = Some(Entrant { session: member.clone(), removal: None });
        } else {
            self.reentrant = Some(member.id());
        }
        Ok(())
    }

    /// Whether a member's entering call is running again.
    pub(super) fn is_reentering(&self, id: u64) -> bool {
        self.reentrant == Some(id)
    }

    /// Lets a session's `watch` call run, unless the room has too many spectators.
    pub(super) fn admit_spectator(&mut self, session: &M, spectators_max: usize) -> Result<(), Full> {
        if !self.has_spectator_place(session.id(), spectators_max) {
            return Err(Full);
        }
        self.release(session.id());

        self.entrant = if self.contains(session.id()) {
            None
        } else {
            Some(Entrant { session: session.clone(), removal: None })
        };
        Ok(())
    }

    /// Marks the admitted session to leave after its call. Returns `false` if `id` isn't that session, or if
    /// it is already marked.
    pub(super) fn remove_entrant(&mut self, id: u64, parting: Parting) -> bool {
        match &mut self.entrant {
            Some(Entrant { session, removal: removal @ None }) if session.id() == id => {
                *removal = Some(parting);
                true
            }
            _ => false,
        }
    }

    /// Completes the admitted session's entry. Returns how it must leave, if it was removed during its call.
    pub(super) fn finish_entry(&mut self) -> Option<Parting> {
        self.reentrant = None;
        self.entrant.take()?.removal
    }

    /// Reserves seats until `until`, for all of `users` or for none. If a user is already a member, the
    /// reservation applies to that member's seat.
    pub(super) fn reserve(
        &mut self,
        users: BTreeSet<Arc<str>>,
        until: Instant,
        now: Instant,
    ) -> Result<(), Full> {
        self.was_vacated |= self.seats.expire(now);
        let with_user = |member: M| Some((member.user()?, member.id()));
        let members: BTreeMap<Arc<str>, u64> = self.known_members().filter_map(with_user).collect();
        let is_new = |user: &&Arc<str>| !members.contains_key(*user) && !self.seats.is_vacant(user);
        let new = users.iter().filter(is_new).count();

        let gets_seat = |user: Arc<str>| {
            !members.contains_key(&user) && (users.contains(&user) || self.seats.is_vacant(&user))
        };
        let needs_place = self.entering.as_ref().is_some_and(|member| !member.user().is_some_and(gets_seat));
        let is_own = |user: &Arc<str>| self.entering.as_ref().and_then(M::user).as_ref() == Some(user);
        let needs_more = users.iter().filter(is_new).any(|user| !is_own(user));
        if needs_more && self.taken() + new + usize::from(needs_place) > self.members_max {
            return Err(Full);
        }

        for user in users {
            let member = members.get(&user).copied();
            self.seats.insert(user, until, member);
        }
        Ok(())
    }

    /// Changes the limit. Lowering it cancels the held and reserved seats that no longer fit, and keeps those
    /// of members and of the entering session.
    pub(super) fn set_members_max(&mut self, members_max: usize, now: Instant) {
        let is_lower = members_max < self.members_max;
        self.members_max = members_max;
        if !is_lower {
            return;
        }

        let occupied = self.members.len() + self.left.len() + usize::from(self.entering.is_some());
        let free = members_max.saturating_sub(occupied);
        let taken_before = self.taken();

        // These sessions come first, because they are already leaving their previous rooms.
        let free = self.keep_held(free);

        self.seats.expire(now);
        self.seats.keep_vacant(free, self.entering.as_ref().and_then(M::user).as_deref());
        self.was_vacated |= self.taken() < taken_before;
    }

    /// Restores the reservations of a moved or loaded room.
    pub(super) fn add_seats(&mut self, seats: impl IntoIterator<Item = (Arc<str>, Instant)>) {
        for (user, until) in seats {
            self.seats.insert(user, until, None);
        }
    }

    /// Returns whether a seat is reserved for the user, and then keeps it at least until `until`.
    pub(super) fn extend_reservation(&mut self, user: &str, until: Instant, now: Instant) -> bool {
        self.was_vacated |= self.seats.expire(now);
        self.seats.extend(user, until)
    }

    /// The reservations, each with its user and expiry time.
    pub(super) fn seats(&self) -> impl Iterator<Item = (&Arc<str>, Instant)> {
        self.seats.iter()
    }

    /// Makes an admitted session a member.
    pub(super) fn enter(&mut self, member: M) -> Entered {
        let id = member.id();
        self.entering = None;
        if self.has_just_left(id) {
            return Entered::HasLeft;
        }

        if let Some(user) = member.user() {
            self.seats.handle_entered(&user, id);
        }
        self.spectators.remove(&id);
        self.expected.remove(&id);
        self.members_version += 1;
        if self.members.insert(id, member).is_none() { Entered::New } else { Entered::AlreadyMember }
    }

    /// Makes an admitted session a spectator. A member stays a member.
    pub(super) fn watch(&mut self, session: M) -> Entered {
        match session.id() {
            id if self.has_just_left(id) => Entered::HasLeft,
            id if self.is_expected(id) => self.enter(session),
            id if self.includes(id) => Entered::AlreadyMember,
            id => {
                self.spectators.insert(id, session);
                Entered::New
            }
        }
    }

    /// Whether the session's `#[left]` is still pending. If it reentered now, the application would never
    /// learn that it is back.
    pub(super) fn has_just_left(&self, id: u64) -> bool {
        self.left.iter().any(|(leaver, _)| leaver.id() == id)
    }

    /// Replaces the member that has the same ID, if there is one.
    pub(super) fn replace_member(&mut self, member: M) {
        if let Some(known) = self.members.get_mut(&member.id()) {
            *known = member;
            self.members_version += 1;
        }
    }

    /// Removes a member or a spectator, and returns which it was.
    pub(super) fn remove(&mut self, id: u64, why: Left) -> Option<Role> {
        if self.spectators.remove(&id).is_none() {
            let was_member = self.leave(id, why);
            return if was_member { Some(Role::Member) } else { None };
        }
        self.was_vacated = true;
        Some(Role::Spectator)
    }

    /// Removes a member. Returns `false` if the session wasn't one.
    pub(super) fn leave(&mut self, id: u64, why: Left) -> bool {
        let Some(member) = self.members.remove(&id) else { return false };
        shrink_if_sparse(&mut self.members);
        self.members_version += 1;
        self.expected.remove(&id);
        self.left.push_back((member, why));
        true
    }

    /// Removes all members without running `#[left]`, because they move or are stored with the room.
    pub(super) fn take_members(&mut self) -> Vec<M> {
        let members = self.members();
        self.members.clear();
        self.members_version += 1;
        self.expected.clear();
        members
    }

    pub(super) fn take_spectators(&mut self) -> BTreeMap<u64, M> {
        std::mem::take(&mut self.spectators)
    }

    /// Schedules `#[left]` for a session that has no seat, such as one that couldn't follow the room here.
    pub(super) fn add_left(&mut self, member: M, why: Left) {
        self.left.push_back((member, why));
    }

    /// Takes the next member whose `#[left]` is pending, and frees its seat.
    pub(super) fn next_left(&mut self) -> Option<(M, Left)> {
        let leaver = self.left.pop_front()?;
        let (member, why) = &leaver;
        // A user that the room has removed must not get past its lock.
        if *why == Left::Removed && self.taken() >= self.members_max {
            self.seats.cancel_occupied(member.id());
        }
        self.seats.handle_left(member.id());
        Some(leaver)
    }

    /// Whether the user of a session that has left has another one that is a member, or whose `#[left]` is
    /// still to come.
    pub(super) fn has_other_seat(&self, leaver: &M) -> bool {
        let Some(user) = leaver.user() else { return false };
        let mut others = self.members.values().chain(self.left.iter().map(|(member, _)| member));
        others.any(|other| other.user().as_ref() == Some(&user))
    }

    pub(super) fn finish_call(&mut self) {
        self.entering = None;
    }

    /// Whether any `#[left]` is pending.
    pub(super) fn has_leavers(&self) -> bool {
        !self.left.is_empty()
    }

    /// The members as the application sees them: this includes those whose `#[left]` is pending.
    pub(super) fn known_members(&self) -> impl Iterator<Item = M> {
        self.members().into_iter().chain(self.left.iter().map(|(member, _)| member.clone()))
    }

    /// Drops expired reservations, and summarizes the seats.
    pub(super) fn occupancy(&mut self, now: Instant) -> Occupancy {
        let was_vacated = self.seats.expire(now) | std::mem::take(&mut self.was_vacated);
        let reserved_until = self.seats.iter().map(|(_, until)| until).min();
        let is_empty = self.members.is_empty() && self.left.is_empty() && self.spectators.is_empty();
        Occupancy {
            is_occupied: !is_empty || reserved_until.is_some() || !self.held.is_empty(),
            has_leavers: self.has_leavers(),
            was_vacated,
            reserved_until,
            expected_until: self.expected.values().min().copied(),
        }
    }
}
