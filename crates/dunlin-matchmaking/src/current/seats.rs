//! [`Seats`]: the rooms that `find` has given one user, and the search that starts with them.
//!
//! Invariant: these are only hints. The game's room decides whether the user still has the seat, so it never
//! has to release one.

use std::time::Duration;

use dunlin::service::UserSeat;
use dunlin::{Error, Result, Rooms, Users};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::calls::{in_time, is_transient, reason};
use crate::limits::{SEAT_TIME, SEATS_PER_USER_MAX};
use crate::request::{Request, fits};

/// The latest comes first.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Seats(Vec<Seat>);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Seat {
    user: String,
    service: String,
    key: String,
    /// The filter that found the room, whose own info may change during the game.
    wish: Value,
}

impl Seats {
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add(&mut self, seat: Seat) {
        self.0.retain(|other| other.service != seat.service || other.wish != seat.wish);
        self.0.insert(0, seat);
        self.0.truncate(SEATS_PER_USER_MAX);
    }

    /// Forgets the seats that the user no longer has.
    pub(super) async fn verify(&mut self, rooms: &Rooms) -> Result<()> {
        let states = try_join_all(self.0.iter().map(|seat| seat.check(rooms, Duration::ZERO))).await?;
        let mut states = states.into_iter();
        self.0.retain(|_| matches!(states.next(), Some(UserSeat::Kept { .. })));
        Ok(())
    }
}

impl Seat {
    pub(super) fn new(request: &Request, user: &str, key: &str) -> Self {
        // The other fields are in the room's info, whose size is limited.
        let mut wish = request.wish.clone();
        if let Some(fields) = wish.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        Self { user: user.to_owned(), service: request.service().to_owned(), key: key.to_owned(), wish }
    }

    /// Adds the seat to the user's record. The user has it even if that fails.
    pub(super) async fn record(self, rooms: &Rooms, record_key: String) {
        let record = rooms.room(record_key);
        if let Err(error) = in_time(record.call::<()>("$current_match.add_seat", &self)).await {
            tracing::warn!(service = self.service, key = self.key, %error, "cannot record a user's seat");
        }
    }

    /// Fails while the room is out of reach, because a new seat would split its players.
    async fn check(&self, rooms: &Rooms, time: Duration) -> Result<UserSeat> {
        match in_time(rooms.return_to(&self.service, &self.key, &self.user, time)).await {
            // A broken room must not lock its players out of the game.
            Err(error) if matches!(reason(&error), Some("parked" | "not_loaded")) => Ok(UserSeat::Missing),
            Err(error) if !is_transient(&error) && error.code() != Error::OVERLOADED => Ok(UserSeat::Missing),
            result => result,
        }
    }
}

/// Runs a single user's search. `record_key` is the key of that user's record.
pub(super) async fn find(
    rooms: &Rooms,
    users: &Users,
    record_key: &str,
    mut request: Request,
) -> Result<String> {
    let Seats(mut seats) = rooms.room(record_key).call("$current_match.list_seats", &()).await?;
    seats.retain(|seat| seat.service == request.service() && fits(&seat.wish, &request.wish));
    for seat in seats {
        match seat.check(rooms, SEAT_TIME).await? {
            UserSeat::Kept { .. } => return Ok(seat.key),
            UserSeat::Quit => request.avoided.push(seat.key),
            _ => {}
        }
    }

    let user = request.users.first().cloned().unwrap_or_default();
    let key = match find_membership(rooms, users, &request, &user).await? {
        Some(key) => key,
        None => request.search(rooms).await?,
    };
    Seat::new(&request, &user, &key).record(rooms, record_key.to_owned()).await;
    Ok(key)
}

/// Finds a matching room that the user has entered by its key, or whose record a crash has lost.
async fn find_membership(
    rooms: &Rooms,
    users: &Users,
    request: &Request,
    user: &str,
) -> Result<Option<String>> {
    for room in users.rooms_in(user, &[request.service()]).await? {
        let seat = Seat::new(request, user, &room.key);
        // The first check changes nothing in a room that doesn't match.
        if let UserSeat::Kept { info } = seat.check(rooms, Duration::ZERO).await?
            && fits(&info, &request.wish)
            && matches!(seat.check(rooms, SEAT_TIME).await?, UserSeat::Kept { .. })
        {
            return Ok(Some(seat.key));
        }
    }
    Ok(None)
}
