//! Filtering and paging for [`Rooms::list`]. `handle/node/lists.rs` keeps the lists up to date.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::rooms::RoomList as List;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Rooms;
use crate::error::Result;
use crate::room::state::rejection;
use crate::serializer::exact;
use crate::service::BoxFuture;

/// A room in a [list](Rooms::list). With serde its age is a number of seconds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ListedRoom<T> {
    /// Key of the room.
    pub key: String,
    /// Number of members and reserved seats.
    pub members: usize,
    /// Maximum number of members.
    pub members_max: usize,
    /// Time since the room was opened.
    #[serde(with = "seconds")]
    #[cfg_attr(feature = "schema", schemars(with = "f64"))]
    pub age: Duration,
    /// Value of [`Room::set_info`](crate::Room::set_info).
    pub info: T,
}

impl<T> ListedRoom<T> {
    /// Returns whether all of the room's seats are occupied or reserved.
    #[must_use]
    pub const fn is_full(&self) -> bool {
        self.members >= self.members_max
    }
}

type Filter<'a, T> = Box<dyn Fn(&ListedRoom<T>) -> bool + Send + 'a>;

/// A query for a service's rooms, returned by [`Rooms::list`].
#[must_use = "`page` returns the rooms"]
pub struct RoomList<'a, T> {
    rooms: &'a Rooms,
    service: &'a str,
    filters: Vec<Filter<'a, T>>,
}

impl<'a, T: DeserializeOwned> RoomList<'a, T> {
    pub(super) const fn new(rooms: &'a Rooms, service: &'a str) -> Self {
        Self { rooms, service, filters: Vec::new() }
    }

    /// Keeps only the rooms for which `filter` returns `true`.
    pub fn filter(mut self, filter: impl Fn(&ListedRoom<T>) -> bool + Send + 'a) -> Self {
        self.filters.push(Box::new(filter));
        self
    }

    /// Returns the first `len` rooms whose keys sort after `after`, in key order. To fetch the next page,
    /// pass this page's last key as `after`.
    ///
    /// # Errors
    ///
    /// Code 503 while the node is starting, and once a single server has begun to stop the service's rooms.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn page(self, after: Option<&str>, len: usize) -> Result<Vec<ListedRoom<T>>> {
        let (list, now) = read_list(self.rooms, self.service).await?;
        let mut rooms = rooms_after(&list, now, after.unwrap_or_default());
        let mut page = Vec::new();
        while page.len() < len
            && let Some(ListedRoom { key, members, members_max, age, info }) = rooms.next()
        {
            let Ok(info) = exact::read(info.as_bytes()) else { continue };
            let room = ListedRoom { key, members, members_max, age, info };
            if self.filters.iter().all(|filter| filter(&room)) {
                page.push(room);
            }
        }
        Ok(page)
    }
}

#[inline(never)]
fn read_list<'a>(rooms: &'a Rooms, service: &'a str) -> BoxFuture<'a, Result<(List, Time)>> {
    Box::pin(async move {
        let app = rooms.cluster().app()?;
        let services = &app.own_routes()?.parts().rooms;
        let list = services.list(&app, service).await;

        // A single server's rooms leave the list as it stops, although the saved ones will return.
        let is_stopping = services.get(service).is_some_and(|local| local.table().lock().is_stopping);
        if is_stopping && app.room_cluster.get().is_none() {
            return Err(rejection::no_host("the node is stopping"));
        }
        Ok(list)
    })
}

fn rooms_after<'a>(
    list: &'a List,
    now: Time,
    after: &'a str,
) -> Box<dyn Iterator<Item = ListedRoom<Arc<str>>> + 'a> {
    Box::new(list.after(now, after).map(|(key, room)| ListedRoom {
        key: key.to_string(),
        members: usize::try_from(room.members).unwrap_or(usize::MAX),
        members_max: usize::try_from(room.members_max).unwrap_or(usize::MAX),
        age: room.age,
        info: room.info,
    }))
}

impl<T> fmt::Debug for RoomList<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RoomList").field("service", &self.service).finish_non_exhaustive()
    }
}

/// Serializes a duration as a number of seconds.
mod seconds {
    use std::time::Duration;

    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(time: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(time.as_secs_f64())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        Duration::try_from_secs_f64(f64::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}
