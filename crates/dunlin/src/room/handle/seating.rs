//! How sessions enter and leave a room. Keeps the room's seats, its broadcast group and each session's list
//! of rooms consistent, although a session can close on another thread at any point.

use std::sync::{Arc, Weak};

use tokio::time::Instant;

use super::Room;
use super::membership::{Membership, with_session_rooms};
use crate::error::Result;
use crate::room::state::event::{RoomEnded, RoomLeft, RoomLost};
use crate::room::state::life;
use crate::room::state::presence::Player;
use crate::room::state::strikes::Exposure;
use crate::room::state::{EndReason, Entered, Full, Left, Member, Parting, Role, rejection};
use crate::session::{Home, Session, SessionId};

/// Tells, without a lock, whether a member has left since the watch began, even if it has entered again.
#[derive(Debug, Clone)]
pub(in crate::room) struct SeatWatch(Weak<()>);

impl SeatWatch {
    pub(in crate::room) fn has_left(&self) -> bool {
        self.0.strong_count() == 0
    }
}

impl Room {
    /// Starts watching a member's seat. Returns `None` if the session isn't a member.
    pub(in crate::room) fn watch_seat(&self, member: SessionId) -> Option<SeatWatch> {
        let mut locked = self.lock();
        if !locked.state.contains(member.get()) {
            return None;
        }

        let seat = locked.watched_seats.entry(member).or_default();
        Some(SeatWatch(Arc::downgrade(seat)))
    }

    /// Whether a session is a member or a spectator.
    pub(crate) fn includes(&self, session: &Session) -> bool {
        self.lock().state.includes(session.id().get())
    }

    /// Whether a session receives the room's pushes. An expected member has a seat, but receives none.
    pub(crate) fn is_in_audience(&self, session: &Session) -> bool {
        let id = session.id().get();
        let locked = self.lock();
        locked.state.includes(id) && !locked.state.is_expected(id)
    }

    /// The members that receive pushes, followed by the spectators.
    pub(in crate::room) fn audience(&self) -> Vec<Session> {
        self.lock().state.audience()
    }

    /// Checks that there is space for the session, before its entering handler runs.
    pub(in crate::room) fn admit(&self, session: &Session, role: Role) -> Result<()> {
        // `#[left]` must run first, so the client has to retry.
        if self.end_previous_users_seat(session) {
            return Err(rejection::revoked());
        }

        let mut locked = self.lock();
        locked.exposure = Exposure::Players;
        let admitted = match role {
            Role::Member => locked.state.admit(session, Instant::now()),
            Role::Spectator => locked.state.admit_spectator(session, self.0.table.options.spectators_max),
        };
        admitted.map_err(|Full| rejection::full())
    }

    /// Makes a session a member or spectator, and removes it from its previous room of this service. Returns
    /// whether it is new to the room. The session can close on another thread at any point.
    pub(in crate::room) fn accept(&self, session: &Session, role: Role) -> bool {
        // Record the room first, so that a session that closes as a member always finds it and leaves.
        let membership = Membership::Here(self.clone());
        let has_many = self.0.table.options.has_many;
        let previous =
            with_session_rooms(session, |rooms| rooms.enter_membership(membership, has_many)).flatten();

        let mut locked = self.lock();
        // Read this before entering, which clears the mark. A returning member doesn't count as new.
        let is_back = locked.state.is_expected(session.id().get());
        let entered = match role {
            Role::Member => locked.state.enter(session.without_call()),
            Role::Spectator => locked.state.watch(session.without_call()),
        };
        let is_member = locked.state.contains(session.id().get());
        drop(locked);

        if is_member {
            self.record_seat(session.id(), session.uid());
        }

        // Invite existing members too: a reloaded page has lost its invitation.
        if is_member
            && self.0.table.options.gathers
            && let Some(cluster) = self.cluster()
        {
            cluster.invite(self, session);
        }

        match entered {
            Entered::New if role == Role::Member => self.0.table.count(|meter| meter.members.increment(1.0)),
            Entered::AlreadyMember if !is_back => return false,
            Entered::New | Entered::AlreadyMember => {}
            // The member left during its call and `#[left]` is about to run, so undo the record above.
            Entered::HasLeft => {
                with_session_rooms(session, |rooms| rooms.leave(&Membership::Here(self.clone())));
                return false;
            }
        }

        self.note_founder(session);
        self.handle_seated(session);
        self.complete_seating(session, previous);
        !is_back
    }

    /// If this copy of a session has closed, returns the open copy that is in the room instead. Calls and
    /// handles can outlive the link to their gate, whose next link creates a new copy with the same ID.
    pub(in crate::room) fn newer_copy(&self, session: &Session) -> Option<Session> {
        if !session.is_closed() {
            return None;
        }

        let copy = self.lock().state.member_or_spectator(session.id().get()).cloned();
        copy.filter(|copy| !copy.is_closed())
    }

    /// Subscribes a seated session to the room's broadcasts, and removes it from its `previous` room.
    fn complete_seating(&self, session: &Session, previous: Option<Membership>) {
        // This fails if the session has closed in the meantime. The last step handles that.
        self.0.group.add(session).ok();
        if !self.includes(session) {
            // A logout on another thread has ended the seat before the session was in the group.
            self.0.group.remove(session).ok();
        }

        if let Some(previous) = previous {
            // This may lock another room, so this room's lock must already be released.
            previous.leave(session);
        }

        // Check last: if the session closed before it became a member, its cleanup found nothing to remove.
        if session.is_closed() {
            self.leave(session, Left::Closed);
        }
    }

    /// Lets `#[left]` remove what a failed entering handler has added for a session that got no seat.
    pub(in crate::room) fn handle_failed_entry(&self, session: &Session) {
        self.lock().state.add_left(session.without_call(), Left::Failed);
    }

    /// Completes an entering call. If the handler removed the session, it leaves now.
    pub(in crate::room) fn finish_entry(&self, session: &Session) {
        let removal = self.lock().state.finish_entry();
        if let Some(parting) = removal {
            self.leave_with(session, Left::Removed, parting);
        }
    }

    /// Waits until a member's running entering call, if any, has seated it again or has failed.
    pub(crate) async fn wait_for_reentry(&self, member: &Session) {
        if !self.lock().state.is_reentering(member.id().get()) {
            return;
        }

        // A room that rejects the job is ending, or is too busy to wait for.
        if let Ok(next_job) = self.mailbox().ask(None, |_| Box::pin(std::future::ready(()))) {
            next_job.await.ok();
        }
    }

    pub(super) fn remove_with(&self, session: &Session, parting: Parting) -> bool {
        // A session that is entering with the current call only leaves in `finish_entry`.
        if !self.is_built_in() && self.lock().state.remove_entrant(session.id().get(), parting) {
            return true;
        }

        // Only an open copy can notify the client.
        let newer_copy = self.newer_copy(session);
        self.leave_with(newer_copy.as_ref().unwrap_or(session), Left::Removed, parting)
    }

    /// Removes a member or spectator. Returns `false` if the session is neither.
    pub(in crate::room) fn leave(&self, session: &Session, why: Left) -> bool {
        let why = if why == Left::Closed && session.is_ended_by_logout() { Left::LoggedOut } else { why };

        // A member that an outage has disconnected may keep its seat.
        if why == Left::Closed && self.handle_cut_off(session) {
            return true;
        }

        self.leave_with(session, why, self.0.table.options.parting)
    }

    /// Removes a session if it is still here, and waits until its `#[left]` has finished. If the room moves
    /// first, the session follows it instead, and its gate learns that before this returns.
    pub(crate) async fn leave_and_wait(&self, session: &Session, why: Left) -> Result<()> {
        let session = session.clone();
        let leaving = async {
            // Leaving in the room's task keeps a move from coming between the removal and the hook.
            let removal = self.mailbox().ask(None, move |instance| {
                if instance.room.newer_copy(&session).is_none() {
                    instance.room.leave(&session, why);
                }
                Box::pin(std::future::ready(()))
            });
            removal?.await?;

            // The task runs pending hooks before its next job.
            self.mailbox().ask(None, |_| Box::pin(std::future::ready(())))?.await
        };

        let result = leaving.await;
        if result.is_err() && self.is_ending() {
            self.wait_until_over().await;
            return Ok(());
        }
        result
    }

    pub(super) fn leave_with(&self, session: &Session, why: Left, parting: Parting) -> bool {
        let mut event = RoomLeft::new(&self.0.table.name, self.key(), why);
        let has_farewell = event.is_some() && parting != Parting::AtOnce;

        // Lock the inbox first, so that the room's task sees the farewell before it runs `#[left]`.
        let inbox = if has_farewell { self.open_inbox() } else { self.inbox() };
        let mut locked = self.lock();
        let Some(role) = locked.state.remove(session.id().get(), why) else { return false };
        locked.clearances.remove(session.id());
        if why == Left::Removed {
            locked.identity.handle_removed(session.id());
        }
        drop(locked);

        // A closed session has already left the group, so an error is expected.
        self.0.group.remove(session).ok();
        if let Some(mut inbox) = inbox {
            // The room's task sends the event at the end of the farewell.
            if has_farewell && let Some(notice) = event.take() {
                inbox.add_farewell(session, notice, parting);
            } else {
                inbox.handle_left(session);
            }
        }

        if role == Role::Member {
            self.0.table.count(|meter| meter.members.decrement(1.0));
        } else {
            // No hook runs for a spectator, so nothing else would update a part that shows them.
            self.request_round();
        }
        if has_farewell {
            // The gate forgets the seat now, so a crash before the farewell would go unnoticed.
            session.expect_pushes();
        }
        self.end_membership(session, why);
        if let Some(event) = event {
            // A client that cannot be notified is disconnected.
            session.without_call().push(&event).ok();
        }

        self.wake();
        true
    }

    /// Makes a session and its gate forget this room.
    pub(super) fn end_membership(&self, session: &Session, why: Left) {
        with_session_rooms(session, |rooms| rooms.leave(&Membership::Here(self.clone())));
        if why != Left::Closed
            && let Home::Gate(gate) = &*session.home()
            && let Some(cluster) = self.cluster()
        {
            cluster.send_left(gate.node(), session, self, why);
        }
    }

    /// Removes all members and spectators from an ending room. With `keeps_seats`, logged-in members become
    /// expected instead.
    pub(in crate::room) fn dismiss(&self, why: EndReason, keeps_seats: bool) {
        let audience = self.audience();
        if why == EndReason::Aborted {
            self.broadcast(&RoomLost::new(&self.0.table.name, self.key())).ok();
        } else if !audience.is_empty() {
            let event = RoomEnded::new(&self.0.table.name, self.key(), why.name());
            // A member that cannot be notified is disconnected.
            self.broadcast(&event).ok();
        }

        for session in audience {
            if keeps_seats && self.keep_seat(&session) {
                continue;
            }
            self.leave(&session, Left::Ended);
        }
        if !keeps_seats {
            self.drop_expected();
        }
    }

    /// Takes the next member whose `#[left]` is pending, and frees its seat.
    pub(in crate::room) fn next_left(&self) -> Option<(Session, Left)> {
        let mut locked = self.lock();
        let (member, why) = locked.state.next_left()?;
        // A room that tracks players by user must keep one who still plays in another tab.
        let why =
            if !self.is_built_in() && locked.state.has_other_seat(&member) { Left::Replaced } else { why };

        if let Some(presence) = &mut locked.presence {
            presence.handle_seat_change();
            if why != Left::Replaced {
                presence.handle_gone(&Player::of(&member));
                presence.handle_gone(&Player::Guest { session: member.id().get() });
            }
        }

        if let Some(players) = &mut locked.listing.players
            && let Some(user) = member.uid()
        {
            players.handle_left(user, why);
        }

        locked.watched_seats.remove(&member.id());
        locked.life.handle(Instant::now(), life::Event::Left);
        Some((member, why))
    }
}

impl Member for Session {
    fn id(&self) -> u64 {
        Self::id(self).get()
    }

    fn user(&self) -> Option<Arc<str>> {
        self.uid()
    }
}
