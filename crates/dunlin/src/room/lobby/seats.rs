//! Reserves seats in a room on any node: a route that each service with rooms has.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::context::CallOptions;
use crate::error::{Error, Result};
use crate::room::actor::own_room;
use crate::room::call::{RoomTarget, call_room, room_key};
use crate::room::job::Work;
use crate::room::rooms::Rooms;
use crate::service::{BoxFuture, Call, Reply, RouteKind, RouteSpec, route_fn};

/// Method that reserves seats. Its payload is a [`Reservation`] as JSON.
const METHOD: &str = "$reserve";

/// Seats that are to be reserved.
#[derive(Debug, Serialize, Deserialize)]
struct Reservation {
    key: String,
    users: Vec<String>,
    time: Duration,
}

impl Rooms {
    /// Reserves a seat for each of these users in a room, which is opened if it does not exist. A seat stays free for its user until a session of the user
    /// has entered the room, or until `time` is over, at most for a day. Sessions get their user by [`Session::bind`](crate::Session::bind) or with their login.
    ///
    /// The seat of a user who is a member takes no further place, and stays when the member leaves.
    ///
    /// # Errors
    ///
    /// Code 409 with the reason `full` if the room has too few free places; no seat is reserved then. Other errors are those of
    /// [`Cluster::call`](crate::Cluster::call), and of `#[init]` if the room is opened.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the seats may be reserved all the same.
    pub async fn reserve<U: AsRef<str> + Sync>(
        &self,
        service: &str,
        key: &str,
        users: &[U],
        time: Duration,
    ) -> Result<()> {
        let users = users.iter().map(|user| user.as_ref().to_owned()).collect();
        self.reserve_boxed(service, key, users, time).await
    }

    #[inline(never)]
    fn reserve_boxed<'a>(
        &'a self,
        service: &'a str,
        key: &'a str,
        users: Vec<String>,
        time: Duration,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if let Some(room) = own_room().filter(|room| **room.service() == *service && room.key() == key)
                && Arc::ptr_eq(&room.app()?, &self.cluster().app()?)
            {
                return room.reserve(&users, time);
            }
            let reservation = Reservation { key: key.to_owned(), users, time };
            let body = serde_json::to_vec(&reservation);
            let body = body.map_err(|error| Error::internal("internal error").with_cause(error))?;
            let route = format!("{service}.{METHOD}");
            self.cluster().call_raw(&route, body, &CallOptions::default()).await.map(drop)
        })
    }
}

/// The route of one service.
pub(in crate::room) fn route() -> RouteSpec {
    let mut spec = RouteSpec::new(METHOD, RouteKind::Request, |_| {}, || route_fn(reserve));
    (spec.is_internal, spec.names_room) = (true, true);
    spec
}

async fn reserve(call: Call) -> Result<Reply> {
    let reservation = serde_json::from_slice(call.body());
    let Reservation { key, users, time } =
        reservation.map_err(|error| Error::bad_request("malformed reservation").with_cause(error))?;
    let target = RoomTarget::Enter(room_key(&key)?);
    let work: Work = Box::new(move |_, room, _| {
        Box::pin(async move { room.reserve(&users, time).map(|()| Reply::empty()) })
    });
    call_room(call, target, work).await
}
