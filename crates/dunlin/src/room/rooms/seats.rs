//! Seat reservations for a room on any node, through an internal route that every room service provides.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Rooms;
use crate::context::CallOptions;
use crate::error::{Error, Result};
use crate::room::actor::job::Work;
use crate::room::call::{RoomTarget, call_room, room_key};
use crate::room::handle::{Room, own_room};
use crate::room::state::players::Departure;
use crate::room::state::rejection;
use crate::serializer::exact;
use crate::service::{BoxFuture, Call, Reply, RouteKind, RouteSpec, route_fn};

/// The internal route's method name. Its payload is a JSON [`Reservation`].
const METHOD: &str = "$reserve";

#[derive(Debug, Serialize, Deserialize)]
struct Reservation {
    key: String,
    users: Vec<String>,
    time: Duration,
    /// Whether the room must be open and listed.
    needs_listing: bool,
    /// Whether the room was opened for these users.
    is_first: bool,
    #[serde(default)]
    purpose: Purpose,
}

#[derive(Debug, Default, Serialize, Deserialize)]
enum Purpose {
    #[default]
    Plain,
    /// A matchmaker sends the users to the room.
    Offer { needs_company: bool },
    /// The response is this user's [`UserSeat`].
    Return { user: String },
}

/// The result of [`Rooms::return_to`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum UserSeat {
    /// The user is a member, is expected back, or has a reservation.
    Kept {
        /// The room's [information](Room::set_info).
        info: Value,
    },
    /// The user has left on purpose, or was removed.
    Quit,
    /// The user has no seat, or the room is gone.
    Missing,
}

/// A room after its [first reservation](Rooms::reserve_first).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewRoom {
    /// The room's [information](Room::set_info), or `None` if it can't be decoded.
    pub info: Option<Value>,
    /// The seats that remain for other users, or `None` if the host's response is malformed.
    pub free_seats: Option<usize>,
}

impl NewRoom {
    /// The free seats take a line before the information.
    fn encode(room: &Room) -> Bytes {
        format!("{}\n{}", room.free_seats(), room.info()).into()
    }

    fn decode(body: &[u8]) -> Self {
        let text = std::str::from_utf8(body).unwrap_or_default();
        let (first_line, info) = text.split_once('\n').unwrap_or_default();
        Self { info: exact::read(info.as_bytes()).ok(), free_seats: first_line.parse().ok() }
    }
}

impl Reservation {
    fn new<U: AsRef<str>>(key: &str, users: &[U], time: Duration) -> Self {
        let users = users.iter().map(|user| user.as_ref().to_owned()).collect();
        Self {
            key: key.to_owned(),
            users,
            time,
            needs_listing: false,
            is_first: false,
            purpose: Purpose::Plain,
        }
    }

    /// Reserves the seats, and returns the response body.
    fn apply(&self, room: &Room) -> Result<Bytes> {
        if let Purpose::Return { user } = &self.purpose {
            return encode(&seat_of(room, user, self.time)).map(Bytes::from);
        }

        if self.is_first {
            room.list_unless_hidden();
        }
        if self.needs_listing && !room.is_listed() {
            if self.is_first && room.count() == 0 {
                room.end();
            }
            return Err(rejection::no_room());
        }

        if matches!(self.purpose, Purpose::Offer { needs_company: true }) && room.is_deserted_for(&self.users)
        {
            return Err(rejection::deserted());
        }

        room.reserve(&self.users, self.time)?;
        if matches!(self.purpose, Purpose::Offer { .. }) {
            room.handle_offered(&self.users);
        }
        if self.is_first {
            return Ok(NewRoom::encode(room));
        }
        Ok(if self.needs_listing { Bytes::copy_from_slice(room.info().as_bytes()) } else { Bytes::new() })
    }
}

fn seat_of(room: &Room, user: &str, time: Duration) -> UserSeat {
    let users = [user.to_owned()];
    let is_member = !room.members_of_uid(user).is_empty();
    let departure = room.departure_of(user);
    if !is_member && departure == Some(Departure::Quit) {
        return UserSeat::Quit;
    }

    // A member needs a reservation too, because its old session may close before the new one enters.
    let may_reserve = !time.is_zero() && (is_member || (departure.is_some() && room.is_listed()));
    let is_reserved =
        room.extend_reservation(user, time) || (may_reserve && room.reserve(&users, time).is_ok());
    if !is_member && !is_reserved {
        return UserSeat::Missing;
    }

    if !time.is_zero() {
        room.handle_offered(&users);
    }
    UserSeat::Kept { info: exact::read(room.info().as_bytes()).unwrap_or_default() }
}

fn encode(value: &impl Serialize) -> Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(|error| Error::internal("internal error").with_cause(error))
}

impl Rooms {
    /// Reserves a seat for each of `users`, and opens the room if it doesn't exist. A reservation lasts until
    /// one of the user's sessions enters, or until `time` (at most a day) has passed. A session belongs to a
    /// user once it logs in or you call [`Session::bind`](crate::Session::bind). The room can cancel the
    /// reservation by [lowering its limit](Room::set_members_max).
    ///
    /// A reservation for a current member uses no extra seat, and remains after that member leaves.
    ///
    /// # Errors
    ///
    /// Code 409 with the reason `full` if too few seats are free, in which case none are reserved. Other
    /// errors come from [`Cluster::call`](crate::Cluster::call), or from `#[init]` if this opens the room.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future early, the seats may still be reserved.
    pub async fn reserve<U: AsRef<str> + Sync>(
        &self,
        service: &str,
        key: &str,
        users: &[U],
        time: Duration,
    ) -> Result<()> {
        self.reserve_boxed(service, Reservation::new(key, users, time)).await.map(drop)
    }

    /// Like [`reserve`](Self::reserve), but for a room that you found in a [list](Self::list) and that may
    /// have ended or been hidden since. It never opens a new room.
    ///
    /// Returns the room's current [information](Room::set_info), or `None` if it can't be decoded.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use dunlin::{Msg, Result, Rooms, Uid};
    ///
    /// /// Reserves a seat at a table that the player has picked from a list, unless it has closed since.
    /// async fn pick_table(rooms: Rooms, Uid(user): Uid, Msg(table): Msg<String>) -> Result<()> {
    ///     rooms.reserve_listed("Table", &table, &[&*user], Duration::from_secs(15)).await?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// Code 404 with the reason `no_room` unless the room exists and is listed. Otherwise the same as
    /// `reserve`.
    ///
    /// # Cancel safety
    ///
    /// Same as `reserve`.
    pub async fn reserve_listed<U: AsRef<str> + Sync>(
        &self,
        service: &str,
        key: &str,
        users: &[U],
        time: Duration,
    ) -> Result<Option<Value>> {
        let reservation = Reservation { needs_listing: true, ..Reservation::new(key, users, time) };
        Ok(exact::read(&self.reserve_boxed(service, reservation).await?).ok())
    }

    /// Like [`reserve_listed`](Self::reserve_listed), but for a matchmaker. From then on, each user has one
    /// seat in the room, so a newer session replaces an older one.
    ///
    /// # Errors
    ///
    /// Same as `reserve_listed`. Also code 409 with the reason `deserted` if all of the room's members have
    /// been offline for a few seconds.
    ///
    /// # Cancel safety
    ///
    /// Same as `reserve`.
    pub async fn offer(&self, service: &str, key: &str, users: &[String], time: Duration) -> Result<()> {
        let purpose = Purpose::Offer { needs_company: true };
        let reservation = Reservation { needs_listing: true, purpose, ..Reservation::new(key, users, time) };
        self.reserve_boxed(service, reservation).await.map(drop)
    }

    /// Same as [`offer`](Self::offer), even if the room is deserted.
    ///
    /// # Errors
    ///
    /// Same as `reserve_listed`.
    ///
    /// # Cancel safety
    ///
    /// Same as `reserve`.
    pub async fn offer_deserted(
        &self,
        service: &str,
        key: &str,
        users: &[String],
        time: Duration,
    ) -> Result<()> {
        let purpose = Purpose::Offer { needs_company: false };
        let reservation = Reservation { needs_listing: true, purpose, ..Reservation::new(key, users, time) };
        self.reserve_boxed(service, reservation).await.map(drop)
    }

    /// Asks whether a user still has a seat in a room, even a hidden or locked one. If so, the room counts as
    /// [offered](Self::offer), and the seat is reserved for at least `time`. A user whose session has closed
    /// gets a seat back too, if the room is listed and has space. With a `time` of zero, nothing changes.
    ///
    /// This loads a saved room, but never opens a new one.
    ///
    /// # Errors
    ///
    /// Same as [`Cluster::call`](crate::Cluster::call), except for code 404.
    ///
    /// # Cancel safety
    ///
    /// Same as `reserve`.
    pub async fn return_to(&self, service: &str, key: &str, user: &str, time: Duration) -> Result<UserSeat> {
        let purpose = Purpose::Return { user: user.to_owned() };
        let reservation =
            Reservation { needs_listing: true, purpose, ..Reservation::new::<&str>(key, &[], time) };
        match self.reserve_boxed(service, reservation).await {
            Ok(body) => Ok(serde_json::from_slice(&body).unwrap_or(UserSeat::Missing)),
            Err(error) if error.code() == Error::NOT_FOUND => Ok(UserSeat::Missing),
            Err(error) => Err(error),
        }
    }

    /// Like [`offer`](Self::offer), but for a room that you have just opened for `users`, which this call
    /// lists. If it has hidden itself and is empty, no player could find it, so it ends.
    ///
    /// # Errors
    ///
    /// Same as `reserve_listed`.
    ///
    /// # Cancel safety
    ///
    /// Same as `reserve`.
    pub async fn reserve_first<U: AsRef<str> + Sync>(
        &self,
        service: &str,
        key: &str,
        users: &[U],
        time: Duration,
    ) -> Result<NewRoom> {
        let purpose = Purpose::Offer { needs_company: false };
        let reservation = Reservation {
            needs_listing: true,
            is_first: true,
            purpose,
            ..Reservation::new(key, users, time)
        };
        Ok(NewRoom::decode(&self.reserve_boxed(service, reservation).await?))
    }

    #[inline(never)]
    fn reserve_boxed<'a>(
        &'a self,
        service: &'a str,
        reservation: Reservation,
    ) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move {
            if let Some(room) = own_room()
                && **room.service() == *service
                && room.key() == reservation.key
                && Arc::ptr_eq(&room.app()?, &self.cluster().app()?)
            {
                return reservation.apply(&room);
            }

            let body = encode(&reservation)?;
            let route = format!("{service}.{METHOD}");
            self.cluster().call_raw(&route, body, &CallOptions::default()).await
        })
    }
}

pub(in crate::room) fn route() -> RouteSpec {
    let mut spec = RouteSpec::new(METHOD, RouteKind::Request, |_| {}, || route_fn(reserve));
    spec.is_internal = true;
    spec.names_room = true;
    spec
}

async fn reserve(call: Call) -> Result<Reply> {
    let reservation = serde_json::from_slice(call.body());
    let reservation: Reservation =
        reservation.map_err(|error| Error::bad_request("malformed reservation").with_cause(error))?;
    let key = room_key(&reservation.key)?;
    let target = if reservation.needs_listing { RoomTarget::Join(key) } else { RoomTarget::Enter(key) };
    let work: Work =
        Box::new(move |_, room, _| Box::pin(async move { reservation.apply(room).map(Reply::raw) }));
    call_room(call, target, work).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_of_a_response_has_the_free_seats() {
        assert_eq!(NewRoom::decode(b""), NewRoom { info: None, free_seats: None });
        assert_eq!(NewRoom::decode(b"3\n7"), NewRoom { info: Some(7.into()), free_seats: Some(3) });
    }
}
