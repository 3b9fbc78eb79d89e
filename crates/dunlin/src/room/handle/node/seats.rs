//! [`UserSeats`]: finds a user's seats in this node's rooms. `../users.rs` keeps it up to date.

use std::sync::Arc;

use dunlin_cluster_proto::rooms::RoomId;
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::LocalServices;
use crate::capacity::{push_tight, shrink_if_sparse};
use crate::room::handle::Room;
use crate::session::SessionId;

#[derive(Default)]
pub(super) struct UserSeats(Mutex<HashMap<Arc<str>, Vec<Arc<Seat>>, foldhash::quality::RandomState>>);

struct Seat {
    user: Arc<str>,
    room: RoomId,
    session: SessionId,
}

/// Keeps a seat in [`UserSeats`] until it is dropped.
pub(in crate::room) struct SeatEntry {
    seats: Arc<UserSeats>,
    seat: Arc<Seat>,
}

impl LocalServices {
    pub(in crate::room) fn add_seat(&self, user: Arc<str>, room: RoomId, session: SessionId) -> SeatEntry {
        let seat = Arc::new(Seat { user: user.clone(), room, session });
        push_tight(self.seats.0.lock().entry(user).or_default(), seat.clone());
        SeatEntry { seats: self.seats.clone(), seat }
    }

    /// Returns each of the user's seats as its room and its session.
    pub(in crate::room) fn seats_of(&self, user: &str) -> Vec<(Room, SessionId)> {
        let seats = self.seats.0.lock().get(user).cloned().unwrap_or_default();
        let with_room = |seat: Arc<Seat>| {
            let RoomId { key, token } = &seat.room;
            Some((self.room(&key.service, &key.key, *token)?, seat.session))
        };
        seats.into_iter().filter_map(with_room).collect()
    }
}

impl SeatEntry {
    pub(in crate::room) fn user(&self) -> &str {
        &self.seat.user
    }
}

impl Drop for SeatEntry {
    fn drop(&mut self) {
        let mut by_user = self.seats.0.lock();
        let seats = by_user.get_mut(self.user()).expect("a seat is listed until its entry is dropped");
        seats.retain(|seat| !Arc::ptr_eq(seat, &self.seat));
        if seats.is_empty() {
            by_user.remove(self.user());
            shrink_if_sparse(&mut by_user);
        }
    }
}
