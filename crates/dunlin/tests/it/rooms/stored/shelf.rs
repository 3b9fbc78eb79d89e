//! An in-memory store that can fail.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use dunlin::internal::seats::SEATS_PREFIX;
use dunlin::{RoomStore, RoomStoreError, RoomToken};
use futures_util::future::pending;

/// How a [`Shelf`] behaves.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Mood {
    #[default]
    Works,
    Fails,
    Hangs,
}

/// An in-memory room store. Clones share the rooms.
#[derive(Clone, Default)]
pub(crate) struct Shelf(Arc<Mutex<Content>>);

/// The token and the value of each room, by service and key.
type Rows = BTreeMap<(String, String), (RoomToken, Bytes)>;

#[derive(Default)]
pub(crate) struct Content {
    pub(crate) mood: Mood,
    pub(crate) rooms: Rows,
    /// The users' lists of seats, which dunlin stores like rooms.
    seat_lists: Rows,
    /// Accepted saves of rooms.
    pub(crate) saves: usize,
    /// Saves of superseded rooms.
    pub(crate) rejected: usize,
    /// Calls to `contains`.
    pub(crate) lookups: usize,
    /// How long their responses take.
    pub(crate) lookup_time: Option<Duration>,
    /// How long a save takes.
    pub(crate) save_time: Option<Duration>,
}

impl Shelf {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap()
    }

    pub(crate) fn set(&self, mood: Mood) {
        self.lock().mood = mood;
    }

    async fn work<T>(
        &self,
        work: impl FnOnce(&mut Content) -> Result<T, RoomStoreError>,
    ) -> Result<T, RoomStoreError> {
        let mood = self.lock().mood;
        match mood {
            Mood::Works => work(&mut self.lock()),
            Mood::Fails => Err(RoomStoreError::failed("the shelf is broken")),
            Mood::Hangs => pending().await,
        }
    }
}

impl Content {
    fn rows_of(&mut self, service: &str) -> &mut Rows {
        if service.starts_with(SEATS_PREFIX) { &mut self.seat_lists } else { &mut self.rooms }
    }

    /// The entry of a room, unless it belongs to a later one.
    fn entry(
        &mut self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<&mut (RoomToken, Bytes)>, RoomStoreError> {
        match self.rows_of(service).get_mut(&(service.to_owned(), key.to_owned())) {
            Some((stored, _)) if *stored > token => Err(RoomStoreError::Superseded),
            entry => Ok(entry),
        }
    }
}

impl RoomStore for Shelf {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        self.work(|content| {
            let entry = content.entry(service, key, token)?;
            Ok(entry.map(|(stored, value)| {
                *stored = token;
                value.clone()
            }))
        })
        .await
    }

    async fn save(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        value: Bytes,
    ) -> Result<(), RoomStoreError> {
        let save_time = self.lock().save_time;
        if let Some(time) = save_time {
            tokio::time::sleep(time).await;
        }

        self.work(|content| {
            if let Err(error) = content.entry(service, key, token) {
                content.rejected += 1;
                return Err(error);
            }
            content.saves += usize::from(!service.starts_with(SEATS_PREFIX));
            content.rows_of(service).insert((service.to_owned(), key.to_owned()), (token, value));
            Ok(())
        })
        .await
    }

    async fn remove(&self, service: &str, key: &str, token: RoomToken) -> Result<(), RoomStoreError> {
        self.work(|content| {
            content.entry(service, key, token)?;
            content.rows_of(service).remove(&(service.to_owned(), key.to_owned()));
            Ok(())
        })
        .await
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        self.lock().lookups += 1;
        let is_stored =
            self.work(|content| Ok(content.rooms.contains_key(&(service.to_owned(), key.to_owned())))).await;

        let lookup_time = self.lock().lookup_time;
        if let Some(time) = lookup_time {
            tokio::time::sleep(time).await;
        }
        is_stored
    }
}
