//! Records which users have seats in a room, so that [`Users::rooms`](crate::Users::rooms) and a user's next
//! session can find them. Read next: `../call/abandoned.rs`.
//!
//! Invariant: a logged-in member has a record from its entry until its `#[left]` hook has finished, or until
//! its room has moved or ended.

use std::sync::Arc;

use hashbrown::HashMap;

use super::membership::Membership;
use super::node::seats::SeatEntry;
use super::places::is_absent;
use super::{Locked, Room};
use crate::capacity::shrink_if_sparse;
use crate::context::SeatAnnouncement;
use crate::room::state::{Left, Parting};
use crate::session::{Session, SessionId};

/// A room's records, by member. Drop a record only after unlocking the room, because that takes other locks.
pub(super) type SeatRecords = HashMap<SessionId, SeatRecord, foldhash::fast::RandomState>;

pub(super) struct SeatRecord {
    entry: SeatEntry,
    /// Set if other nodes' rooms may have to wait for this seat's hook.
    _announcement: Option<SeatAnnouncement>,
}

/// What has become of a recorded seat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum SeatStatus {
    Connected,
    /// The room has just moved here, and doesn't know yet whether the member will follow.
    Following,
    /// Its client has lost the connection, or an outage has cut it off from the room.
    Abandoned,
    /// Its member has left, and the hook hasn't finished.
    Leaving,
}

impl Locked {
    fn has_seat(&self, session: SessionId) -> bool {
        let id = session.get();
        self.state.contains(id) || self.state.has_just_left(id) || self.awaits_member(session)
    }
}

impl Room {
    /// Records a seat, unless its member has already gone.
    pub(super) fn record_seat(&self, session: SessionId, user: Option<Arc<str>>) {
        let Some(user) = user else { return };
        let Ok(started) = self.table().started() else { return };
        if self.is_built_in() {
            return;
        }
        if self.lock().seat_records.get(&session).is_some_and(|record| record.entry.user() == &*user) {
            return;
        }

        let announcement = self.announce_seat(&user);
        let entry = started.parts.rooms.add_seat(user, self.id(), session);
        let record = SeatRecord { entry, _announcement: announcement };

        let mut locked = self.lock();
        let unused =
            if locked.has_seat(session) { locked.seat_records.insert(session, record) } else { Some(record) };
        drop(locked);
        drop(unused);
    }

    fn announce_seat(&self, user: &str) -> Option<SeatAnnouncement> {
        Some(self.app().ok()?.cluster.get()?.announce_seat(self.service(), user))
    }

    /// Drops a seat's record after its `#[left]` hook, unless the session has a seat again.
    pub(in crate::room) fn forget_seat(&self, session: SessionId) {
        let mut locked = self.lock();
        let record = if locked.has_seat(session) { None } else { locked.seat_records.remove(&session) };
        shrink_if_sparse(&mut locked.seat_records);
        drop(locked);
        drop(record);
    }

    /// Drops all records of a room that has moved or ended.
    pub(super) fn forget_seats(&self) {
        let records = std::mem::take(&mut self.lock().seat_records);
        drop(records);
    }

    pub(in crate::room) fn seat_status(&self, session: SessionId) -> SeatStatus {
        let locked = self.lock();
        let Some(member) = locked.state.member(session.get()).cloned() else {
            return if locked.awaits_member(session) { SeatStatus::Following } else { SeatStatus::Leaving };
        };
        let is_expected = locked.state.is_expected(session.get());
        drop(locked);

        if is_expected || is_absent(&member) { SeatStatus::Abandoned } else { SeatStatus::Connected }
    }

    /// Stops keeping an abandoned seat, because its user has gone to another room.
    pub(in crate::room) fn give_up_seat(&self, session: SessionId) {
        let Some(member) = self.member(session) else { return };
        if self.leave_with(&member, Left::Changed, Parting::AtOnce) {
            // This is for a client that resumes its session. A closed one needs no notice.
            member.push(&Membership::Here(self.clone()).left_notice()).ok();
        }
    }
}

impl Session {
    /// Records the seats that this session took before it logged in.
    pub(crate) fn record_seats(&self) {
        for membership in self.memberships() {
            if let Membership::Here(room) = membership {
                room.record_seat(self.id(), self.uid());
            }
        }
    }
}
