//! A room's side of its move (live migration), whose path is in `crates/dunlin/docs/rooms.md`. A room that is
//! loaded from a store is restored in the same way.
//!
//! ```text
//! previous host   stop ─▶ carry, while calls wait in the mailbox ─▶ ask the members to follow, or resume
//! next host       take ─▶ each member follows, is reported absent, or is expelled ─▶ resume
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_ids::SessionId;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::listing::Listing;
use super::membership::RemoteRoom;
use super::node::OnStopped;
use super::{Locked, Room};
use crate::context::runtime_unix_ms;
use crate::error::Result;
use crate::room::state::followers::Followers;
use crate::room::state::life::Event;
use crate::room::state::packed::{PackedMember, PackedRoom};
use crate::room::state::strikes::Exposure;
use crate::room::state::ticket::Identity;
use crate::room::state::{EndReason, Left, Role, rejection};
use crate::session::Session;

/// Interval for polling whether the responses to entering calls have been sent.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct Moving {
    /// A pending request to stop the room.
    pub(super) on_stopped: Option<OnStopped>,
    /// Tells the stopped room its next host, or `None` to resume here.
    outcome: Option<oneshot::Sender<Option<RemoteRoom>>>,
    /// Whether another node has taken the room. Its task may not know that yet.
    is_taken: bool,
    /// Sessions of a moved or loaded room that haven't followed it to this node yet.
    following: BTreeMap<SessionId, Follower>,
    /// The spectators at the time the room stopped. The next host waits for these.
    stopped_spectators: Vec<SessionId>,
    /// The expected members at that time. The next host doesn't wait for these to follow.
    stopped_expected: BTreeSet<SessionId>,
    /// Counts the expected sessions on behalf of the previous host.
    followers: Option<Followers>,
}

/// A session that the room is waiting for.
#[derive(Clone)]
struct Follower {
    role: Role,
    /// Only recorded for members.
    uid: Option<String>,
}

impl Moving {
    /// Stops waiting for a session. Returns `None` if the room wasn't waiting for it.
    fn take_follower(&mut self, session: SessionId) -> Option<Follower> {
        let follower = self.following.remove(&session)?;
        if let Some(followers) = &self.followers {
            followers.change(|counts| counts.expected -= 1);
        }
        Some(follower)
    }

    /// Stops waiting for all members, and returns them.
    fn expel(&mut self) -> BTreeMap<SessionId, Follower> {
        let count = self.following.len();
        if let Some(followers) = self.followers.take() {
            followers.change(|counts| {
                counts.expected -= count;
                counts.expelled += count;
            });
        }
        std::mem::take(&mut self.following)
    }
}

impl Locked {
    fn moving(&mut self) -> &mut Moving {
        self.moving.get_or_insert_default()
    }

    /// Whether a member of a moved or loaded room has yet to follow it.
    pub(super) fn awaits_member(&self, session: SessionId) -> bool {
        let follower = self.moving.as_ref().and_then(|moving| moving.following.get(&session));
        follower.is_some_and(|follower| follower.role == Role::Member)
    }
}

/// On the previous host.
impl Room {
    /// The factor by which to scale a move's timeouts.
    pub(in crate::room) fn slowness(&self) -> u32 {
        self.cluster().map_or(1, |cluster| cluster.slowness())
    }

    pub(crate) fn can_move(&self) -> bool {
        // Any node can load a finished room from the store.
        let is_only_copy = self.is_lingering() && !self.is_saved();
        let locked = self.lock();
        let is_taken = locked.moving.as_ref().is_some_and(|moving| moving.is_taken);
        !is_taken && (is_only_copy || locked.life.is_open())
    }

    /// Asks the room's task to stop between two calls. The caller must then call
    /// [`finish_move`](Self::finish_move).
    pub(crate) fn request_stop(&self, on_stopped: OnStopped) {
        self.lock().moving().on_stopped = Some(on_stopped);
        self.wake();
    }

    /// Responds to the request to stop. Without a `state`, the room stays here.
    pub(in crate::room) fn respond_to_stop(&self, state: Option<Bytes>) {
        let on_stopped = self.lock().moving().on_stopped.take();
        on_stopped.expect("the room only stops on request")(state);
    }

    /// Waits until every member's entering call has sent its response. A gate must receive that response
    /// before it learns the next host.
    pub(in crate::room) async fn entry_responses_sent(&self) {
        while self.audience().iter().any(|member| member.is_buffering() && !member.is_closed()) {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Packs everything except the room's value, for the next host or a store.
    pub(in crate::room) fn packed(&self, tick_waits: Vec<Duration>) -> PackedRoom<()> {
        let locked = self.lock();
        let now = Instant::now();
        let member = |member: Session| PackedMember {
            wait: locked.state.expected_until(member.id().get()).map(|at| at.saturating_duration_since(now)),
            ..PackedMember::of(&member)
        };
        let seat =
            |(user, until): (&Arc<str>, Instant)| (user.to_string(), until.saturating_duration_since(now));

        // A loaded room can be saved before its first call has run `#[left]` for its previous members.
        let awaited = locked.moving.iter().flat_map(|moving| moving.following.clone());
        let awaited = awaited.filter_map(|(session, Follower { role, uid })| {
            if role == Role::Member {
                Some(PackedMember { session, uid, wait: None, is_dropped: false })
            } else {
                None
            }
        });

        let mut members: Vec<_> = locked.state.known_members().map(member).chain(awaited).collect();
        if let Some(presence) = &locked.presence {
            for member in &mut members {
                member.is_dropped = presence.is_dropped(&member.player());
            }
        }

        PackedRoom {
            value: (),
            version: None,
            members,
            spectators: locked.state.spectators().iter().map(Session::id).collect(),
            members_max: locked.state.members_max,
            tick_waits,
            scheduled: locked.schedule.pack(now, runtime_unix_ms()),
            seats: locked.state.seats().map(seat).collect(),
            entry: Some(locked.listing.pack()),
            identity: locked.opening.map(|_| locked.identity.number),
            creator: locked.identity.creator.clone(),
            ends_when_idle: !locked.life.outlives_members(),
            is_closed: locked.life.is_closing(),
            opening: locked.opening,
            past_timelines: locked.past_timelines.clone(),
            finished: None,
            save_wait: locked.life.saves().map(|saves| saves.wait(now)),
            sync: None,
            clearances: Vec::new(),
            held: Vec::new(),
            exact: None,
        }
    }

    /// Returns the receiver for [`finish_move`](Self::finish_move). Call this before packing the room.
    pub(in crate::room) fn move_outcome(&self) -> oneshot::Receiver<Option<RemoteRoom>> {
        let (sender, outcome) = oneshot::channel();
        let mut locked = self.lock();
        let spectators = locked.state.spectators().iter().map(Session::id).collect();
        let expected = locked.state.expected().iter().map(Session::id).collect();
        let moving = locked.moving();
        moving.outcome = Some(sender);
        moving.stopped_expected = expected;
        moving.stopped_spectators = spectators;
        outcome
    }

    /// Passes the stopped room its next host, or `None` to resume here.
    pub(crate) fn finish_move(&self, next: Option<RemoteRoom>) {
        let outcome = self.lock().moving().outcome.take();
        let Some(outcome) = outcome else { return };

        let has_moved = next.is_some();
        self.lock().moving().is_taken = has_moved;

        // A task that has stopped waiting has resumed the room here.
        let is_late = outcome.send(next).is_err();
        if is_late && has_moved {
            self.supersede();
        }
    }

    pub(crate) fn has_moved(&self) -> bool {
        self.lock().life.has_moved()
    }

    /// Asks the members to follow the room to its next host. Calls that arrive here from now on go there too.
    pub(in crate::room) fn ask_members_to_follow(&self, next: &RemoteRoom) {
        // Flush while the members are still here: a task with a clone of the room may have queued events or
        // removed sessions since the last round.
        self.broadcast_all(self.take_sync_events());
        self.send_farewells(self.take_farewells());

        // Read these before `take_members` clears their marks. The next host takes over waiting for them.
        let expected = self.expected();
        // Use one lock, so that a caller that sees the room ending also sees that it has moved. Taking the
        // members skips `#[left]`, because they remain members on the next host.
        let mut locked = self.lock();
        locked.life.handle(Instant::now(), Event::Moved);
        let mut absent = std::mem::take(&mut locked.moving().stopped_spectators);
        let stopped_expected = std::mem::take(&mut locked.moving().stopped_expected);
        let mut members = locked.state.take_members();
        let spectators = locked.state.take_spectators();
        drop(locked);

        let cluster = self.cluster();
        // The next host waits for everyone in the packed room, so tell it who has left since then.
        absent.retain(|session| !spectators.contains_key(&session.get()));
        while let Some((member, _)) = self.next_left() {
            absent.push(member.id());
        }
        self.forget_seats();
        if let Some(cluster) = &cluster {
            for session in absent {
                cluster.send_absent(session, next);
            }
            for member in expected.iter().filter(|member| !stopped_expected.contains(&member.id())) {
                cluster.send_cut_off(member.id(), next);
            }
        }

        for _ in &members {
            self.0.table.count(|meter| meter.members.decrement(1.0));
        }
        // Expected members count in the gauge above, but have no live session that could follow.
        members.retain(|member| !expected.contains(member));
        for member in members.into_iter().chain(spectators.into_values()) {
            // Remove it first, so that no broadcast from here follows the move. This fails for a closed
            // session.
            self.0.group.remove(&member).ok();
            if let Some(cluster) = &cluster {
                cluster.ask_to_follow(&member, self, next);
            }
        }

        if let Some(cluster) = cluster
            && self.is_closing()
        {
            // The room was ended after it was packed, so the next host must end it.
            cluster.end_moved_room(next);
        }
    }
}

/// On the next host, or on the node that loaded the room.
impl Room {
    /// Restores everything except the room's value. If the room has moved, its members are expected to
    /// follow.
    pub(in crate::room) fn unpack<V>(&self, room: &PackedRoom<V>) {
        let mut locked = self.lock();
        let now = Instant::now();
        locked.exposure = Exposure::Players;
        locked.state.members_max = room.members_max;
        locked.life.handle(now, Event::Restored);
        if !room.ends_when_idle {
            locked.life.handle(now, Event::WasStored);
        }
        if room.is_closed {
            locked.life.handle(now, Event::End(EndReason::Closed));
        }
        locked.schedule.unpack(&room.scheduled, now);
        let seats = room.seats.iter().map(|(user, time)| (user.as_str().into(), now + *time));
        locked.state.add_seats(seats);
        if let Some(entry) = &room.entry {
            locked.listing = Listing::unpack(entry, now);
        }
        locked.opening = locked.opening.map(|new| room.opening.unwrap_or(new));
        locked.identity =
            Identity { number: room.identity.unwrap_or_default(), creator: room.creator.clone() };
        locked.has_issued_ticket = true;
        locked.clearances.unpack(&room.clearances);
        locked.past_timelines.clone_from(&room.past_timelines);
        if let Some(presence) = &mut locked.presence {
            for member in room.members.iter().filter(|member| member.is_dropped) {
                presence.restore_dropped(member.player());
            }
        }

        let (missing, present): (Vec<_>, Vec<_>) =
            room.members.iter().cloned().partition(|member| member.wait.is_some());
        let members = present
            .into_iter()
            .map(|member| (member.session, Follower { role: Role::Member, uid: member.uid }));
        let spectators =
            room.spectators.iter().map(|session| (*session, Follower { role: Role::Spectator, uid: None }));
        locked.moving().following = members.chain(spectators).collect();
        drop(locked);

        if let Some(finished) = &room.finished {
            self.set_finished(finished.clone());
        }
        let Ok(app) = self.app() else { return };
        for PackedMember { session, uid, wait, .. } in missing {
            self.add_missing(Session::ended(session, uid.map(Arc::from), app.clone()), wait);
        }
        for member in &room.members {
            self.record_seat(member.session, member.uid.as_deref().map(Arc::from));
        }
    }

    /// Starts counting the room's expected sessions in `followers`.
    pub(in crate::room) fn count_followers(&self, followers: Followers) {
        let mut locked = self.lock();
        let moving = locked.moving();
        followers.change(|counts| counts.expected += moving.following.len());
        moving.followers = Some(followers);
    }

    /// Whether the room is waiting for the session to follow it.
    pub(crate) fn awaits_follower(&self, session: SessionId) -> bool {
        self.lock().moving.as_ref().is_some_and(|moving| moving.following.contains_key(&session))
    }

    /// Stops waiting for a member that left before it could follow.
    pub(crate) fn handle_absent(&self, session: SessionId) {
        let Ok(app) = self.app() else { return };
        let mut locked = self.lock();
        let Some(Follower { role, uid }) = locked.moving().take_follower(session) else { return self.wake() };
        locked.clearances.remove(session);
        if role == Role::Member {
            locked.state.add_left(Session::ended(session, uid.map(Arc::from), app), Left::Closed);
        }
        self.wake();
    }

    /// Keeps the seat of a member that was cut off during the move, and stops waiting for it to follow.
    pub(crate) fn expect_follower(&self, session: SessionId) {
        let Ok(app) = self.app() else { return };
        let follower = self.lock().moving().take_follower(session);
        if let Some(Follower { role: Role::Member, uid }) = follower {
            self.lock().clearances.remove(session);
            self.add_missing(Session::ended(session, uid.map(Arc::from), app), None);
        }
        self.wake();
    }

    /// Restores the membership of a session that has followed the room.
    ///
    /// # Errors
    ///
    /// Code 409 if the session wasn't in the room, or followed too late.
    pub(crate) fn follow(&self, session: &Session) -> Result<()> {
        let follower = self.lock().moving().following.get(&session.id()).cloned();
        let Follower { role, uid } = follower.ok_or_else(rejection::not_in_room)?;
        self.accept(session, role);
        self.lock().moving().take_follower(session.id());
        if uid.is_some() && session.uid().as_deref() != uid.as_deref() {
            self.handle_missed_logout(session, uid.map(Arc::from));
        }
        self.review(session);
        self.wake();
        Ok(())
    }

    pub(in crate::room) async fn all_followed(&self) {
        while !self.lock().moving().following.is_empty() {
            self.changed().await;
        }
    }

    /// Gives up on the members that haven't followed, and returns their number. They leave, unless the room
    /// has `rejoin`.
    pub(in crate::room) fn expel_stragglers(&self) -> usize {
        let stragglers = match &mut self.lock().moving {
            Some(moving) => moving.expel(),
            None => return 0,
        };
        let Ok(app) = self.app() else { return 0 };

        let count = stragglers.len();
        for (id, Follower { role, uid }) in stragglers {
            self.lock().clearances.remove(id);
            if role == Role::Member {
                self.add_missing(Session::ended(id, uid.map(Arc::from), app.clone()), None);
            }
        }
        count
    }
}
