//! The rooms that are still opening, and the seats that searches expect in them. A state machine that uses
//! the room's clock.
//!
//! A room's size is unknown until it is open. So all searches wait for a filter's first room, and later rooms
//! open concurrently, on the assumption that they are as large.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value;

use crate::limits::SIZE_TIME;
use crate::request::fits;

/// `S` is the signal on which searches wait for a room.
#[derive(Debug)]
pub(super) struct Openings<S> {
    by_key: BTreeMap<String, Opening<S>>,
    /// By the filter's JSON.
    sizes: BTreeMap<String, Size>,
}

#[derive(Debug)]
struct Opening<S> {
    wish: Value,
    size: usize,
    users: BTreeSet<String>,
    signal: S,
}

#[derive(Debug)]
struct Size {
    seats: usize,
    until: Duration,
}

impl<S> Opening<S> {
    /// The seats that these users need in addition. A retry needs none.
    fn count_new(&self, users: &[String]) -> usize {
        users.iter().filter(|user| !self.users.contains(*user)).count()
    }

    fn free(&self) -> usize {
        self.size.saturating_sub(self.users.len())
    }
}

impl<S: Clone> Openings<S> {
    pub(super) fn contains(&self, key: &str) -> bool {
        self.by_key.contains_key(key)
    }

    /// Counts the users toward the fullest matching room that should have seats for them.
    pub(super) fn join(&mut self, wish: &Value, users: &[String]) -> Option<S> {
        let matching = self.by_key.values_mut().filter(|room| fits(&room.wish, wish));
        let vacant = matching.filter(|room| room.count_new(users) <= room.free());
        let room = vacant.min_by_key(|room| (room.count_new(users), room.free()))?;

        room.users.extend(users.iter().cloned());
        Some(room.signal.clone())
    }

    pub(super) fn begin(&mut self, key: String, wish: &Value, users: &[String], signal: S) {
        let size = self.sizes.get(&wish.to_string()).map_or(usize::MAX, |size| size.seats);
        let users = users.iter().cloned().collect();
        self.by_key.insert(key, Opening { wish: wish.clone(), size, users, signal });
    }

    pub(super) fn end(&mut self, key: &str) {
        self.by_key.remove(key);
    }

    pub(super) fn handle_size(&mut self, now: Duration, wish: &Value, seats: usize) {
        self.sizes.insert(wish.to_string(), Size { seats, until: now + SIZE_TIME });
    }

    /// Makes the filter's next room open alone.
    pub(super) fn forget_size(&mut self, wish: &Value) {
        self.sizes.remove(&wish.to_string());
    }

    pub(super) fn expire_sizes(&mut self, now: Duration) {
        self.sizes.retain(|_, size| now < size.until);
    }
}

impl<S> Default for Openings<S> {
    fn default() -> Self {
        Self { by_key: BTreeMap::new(), sizes: BTreeMap::new() }
    }
}
