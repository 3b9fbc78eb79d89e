//! What a room tells a matchmaker about its users. `state/players.rs` remembers those who have left.
//!
//! Invariant: once a matchmaker has offered a room, a user's newer session replaces the older one there, so
//! that no user plays against themselves.

use std::time::Duration;

use tokio::time::Instant;

use super::Room;
use crate::room::limits::SEAT_TIME_MAX;
use crate::room::state::players::Departure;
use crate::session::Session;

impl Room {
    /// Gives each user one seat from now on: a newer session replaces the user's older one, even if the room
    /// has space for both. A matchmaker does this to the rooms that it [offers](crate::Rooms::offer).
    pub fn seat_users_once(&self) {
        self.handle_offered(&[]);
    }

    /// Records that a matchmaker sends these users here.
    pub(in crate::room) fn handle_offered(&self, users: &[String]) {
        let mut locked = self.lock();
        let players = locked.listing.players.get_or_insert_default();
        for user in users {
            players.handle_offered(user);
        }
    }

    /// Whether the room has members, all of whom have been offline for a while, and expects no one else.
    pub(in crate::room) fn is_deserted_for(&self, users: &[String]) -> bool {
        let members = self.members();
        let is_own =
            |member: &Session| member.uid().is_some_and(|uid| users.iter().any(|user| **user == *uid));
        if members.is_empty() || members.iter().any(|member| member.is_connected() || is_own(member)) {
            return false;
        }

        let locked = self.lock();
        let players = locked.listing.players.as_ref();
        let may_be_reloading = players.is_some_and(|players| players.may_be_reloading(Instant::now()));
        !may_be_reloading && locked.state.taken() == members.len()
    }

    pub(in crate::room) fn departure_of(&self, user: &str) -> Option<Departure> {
        self.lock().listing.players.as_ref()?.departure_of(user)
    }

    /// Returns whether a seat is reserved for the user, and then keeps it for at least `time`.
    pub(in crate::room) fn extend_reservation(&self, user: &str, time: Duration) -> bool {
        let now = Instant::now();
        let is_reserved = self.lock().state.extend_reservation(user, now + time.min(SEAT_TIME_MAX), now);
        self.wake();
        is_reserved
    }
}
