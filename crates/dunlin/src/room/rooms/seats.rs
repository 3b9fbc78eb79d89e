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
        Self { key: key.to_owned(), users, time, needs_listing: false, is_first: false }
    }

    /// Reserves the seats, and returns the response body.
    fn apply(&self, room: &Room) -> Result<Bytes> {
        if self.is_first {
            room.list_unless_hidden();
        }
        if self.needs_listing && !room.is_listed() {
            if self.is_first && room.count() == 0 {
                room.end();
            }
            return Err(rejection::no_room());
        }

        room.reserve(&self.users, self.time)?;
        if self.is_first {
            return Ok(NewRoom::encode(room));
        }
        Ok(if self.needs_listing { Bytes::copy_from_slice(room.info().as_bytes()) } else { Bytes::new() })
    }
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

    /// Like [`reserve_listed`](Self::reserve_listed), but for a room that you have just opened for `users`,
    /// which this call lists. If it has hidden itself and is empty, no player could find it, so it ends.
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
        let reservation =
            Reservation { needs_listing: true, is_first: true, ..Reservation::new(key, users, time) };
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

            let body = serde_json::to_vec(&reservation);
            let body = body.map_err(|error| Error::internal("internal error").with_cause(error))?;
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
