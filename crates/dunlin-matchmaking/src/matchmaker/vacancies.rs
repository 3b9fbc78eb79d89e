//! Cache of a service's rooms that may have free seats. A state machine that uses the room's clock.
//!
//! The room list is up to half a second old, so the searches correct it. A claim or a rejection lowers the
//! free count, and a room that just reserved seats stays cached even if it isn't listed yet. A count that is
//! too high only costs a rejected call.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use dunlin::service::NewRoom;
use dunlin::{Error, ListedRoom};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

use crate::limits::{DESERTED_TRIES_MAX, FAILURE_PAUSE, LIST_INTERVAL, LIST_LAG, SEAT_TIME};
use crate::request::fits;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Vacancies {
    #[serde(serialize_with = "only_kept")]
    rooms: BTreeMap<String, Vacancy>,
    /// Each group's latest reservation, keyed by its first user.
    grants: BTreeMap<String, Grant>,
    #[serde(skip)]
    listed_at: Option<Duration>,
    /// The rooms whose players were all offline, each with the time of that rejection.
    #[serde(skip)]
    deserted: BTreeMap<String, Duration>,
}

/// What a search has learned so far.
#[derive(Debug, Default)]
pub(super) struct Preferences {
    /// A room whose opening the users have waited for.
    pub(super) awaited: Option<String>,
    /// The rooms that the user has left.
    pub(super) avoided: Vec<String>,
    /// The rooms that have rejected this search, because all their players are offline.
    pub(super) deserted: Vec<String>,
}

impl Preferences {
    fn skips(&self, key: &str) -> bool {
        self.avoided.iter().chain(&self.deserted).any(|other| other == key)
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Vacancy {
    info: Value,
    /// The free seats that no search has claimed.
    free: u32,
    /// The room stays cached until then, even if unlisted. Zero if it is known only from the list.
    kept_until: Duration,
    /// Whether a call failed. The list can't update such a room before `kept_until`.
    has_failed: bool,
    /// Has a strong reference for each user who has waited for the room to open, and has yet to claim.
    #[serde(skip)]
    waiters: Weak<()>,
}

impl Vacancy {
    /// The free seats, without one for each waiter that comes first.
    fn free_for(&self, is_waiter: bool) -> u32 {
        if is_waiter { self.free } else { self.free.saturating_sub(count(self.waiters.strong_count())) }
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Grant {
    key: String,
    wish: Value,
    until: Duration,
}

impl Vacancies {
    /// Chooses the room that should reserve seats for `users`, and counts those seats as taken.
    pub(super) fn claim(
        &mut self,
        now: Duration,
        wish: &Value,
        users: &[String],
        preferences: &Preferences,
    ) -> Option<String> {
        // Try the previous room first, so that a retry doesn't reserve a second set of seats elsewhere.
        if let Some(key) = self.earlier_room(now, users, wish)
            && !preferences.skips(&key)
        {
            self.grant(now, &key, wish, users);
            return Some(key);
        }

        let seats = count(users.len());
        let awaited = preferences.awaited.as_deref();
        let deserted = &self.deserted;
        let tries_deserted = preferences.deserted.len() < DESERTED_TRIES_MAX;
        let is_eligible =
            |key: &str| !preferences.skips(key) && (tries_deserted || !deserted.contains_key(key));

        let rooms = self.rooms.iter_mut().filter(|(key, _)| is_eligible(key));
        let vacant = rooms.filter(|(key, room)| room.free_for(Some(key.as_str()) == awaited) >= seats.max(1));
        let matching = vacant.filter(|(_, room)| fits(&room.info, wish));
        // Deserted rooms come last, and searches take turns with them.
        let (key, room) = matching.min_by_key(|(key, room)| {
            (Some(key.as_str()) != awaited, deserted.get(*key).copied(), room.free)
        })?;
        room.free -= seats;
        room.kept_until = now + LIST_LAG;

        let key = key.clone();
        self.grant(now, &key, wish, users);
        Some(key)
    }

    /// Sends the users' retries to this room.
    pub(super) fn grant(&mut self, now: Duration, key: &str, wish: &Value, users: &[String]) {
        if let Some(user) = users.first() {
            let grant = Grant { key: key.to_owned(), wish: wish.clone(), until: now + SEAT_TIME };
            self.grants.insert(user.clone(), grant);
        }
    }

    /// The room where these users still have a reservation for this filter.
    fn earlier_room(&self, now: Duration, users: &[String], wish: &Value) -> Option<String> {
        let grant = self.grants.get(users.first()?)?;
        if grant.wish == *wish && now < grant.until { Some(grant.key.clone()) } else { None }
    }

    pub(super) fn needs_list(&self, now: Duration) -> bool {
        self.listed_at.is_none_or(|at| at + LIST_INTERVAL <= now)
    }

    pub(super) fn handle_list(&mut self, now: Duration, list: Vec<ListedRoom<Value>>) {
        self.listed_at = Some(now);
        self.grants.retain(|_, grant| now < grant.until);
        self.rooms.retain(|_, room| now < room.kept_until);
        for ListedRoom { key, members, members_max, info, .. } in list {
            let room = self.rooms.entry(key).or_default();
            if !room.has_failed {
                room.info = info;
                room.free = count(members_max.saturating_sub(members));
            }
        }
        self.deserted.retain(|key, _| self.rooms.contains_key(key));
    }

    pub(super) fn handle_opened(&mut self, now: Duration, key: &str, wish: &Value, room: NewRoom) {
        let vacancy = Vacancy {
            info: room.info.unwrap_or_else(|| wish.clone()),
            free: room.free_seats.map_or(u32::MAX, count),
            kept_until: now + LIST_LAG,
            has_failed: false,
            waiters: Weak::new(),
        };
        self.rooms.insert(key.to_owned(), vacancy);
    }

    /// Keeps a new room's seats for its waiters, so that a later search can't take them in the meantime.
    pub(super) fn keep_for(&mut self, key: &str, waiters: Weak<()>) {
        if let Some(room) = self.rooms.get_mut(key) {
            room.waiters = waiters;
        }
    }

    pub(super) fn handle_reserved(&mut self, key: &str) {
        self.deserted.remove(key);
    }

    /// Records that a room rejected a claim because all its players are offline.
    pub(super) fn handle_deserted(&mut self, now: Duration, key: &str, users: &[String]) {
        self.revoke(key, users);
        self.deserted.insert(key.to_owned(), now);
        if let Some(room) = self.rooms.get_mut(key) {
            room.free = room.free.saturating_add(count(users.len()));
        }
    }

    fn revoke(&mut self, key: &str, users: &[String]) {
        if let Some(user) = users.first()
            && self.grants.get(user).is_some_and(|grant| grant.key == key)
        {
            self.grants.remove(user);
        }
    }

    /// Records that a room rejected a claim with this error code, so that the next claim chooses another.
    pub(super) fn handle_rejected(&mut self, now: Duration, key: &str, users: &[String], code: u32) {
        self.revoke(key, users);

        let Some(room) = self.rooms.get_mut(key) else { return };
        if room.has_failed {
            return;
        }
        match code {
            Error::CONFLICT => room.free = count(users.len()).saturating_sub(1),
            Error::NOT_FOUND => room.free = 0,
            _ => {
                room.free = 0;
                room.has_failed = true;
                room.kept_until = now + FAILURE_PAUSE;
            }
        }
    }
}

fn count(seats: usize) -> u32 {
    u32::try_from(seats).unwrap_or(u32::MAX)
}

/// Keeps a move small by omitting the rooms that the next host can read from its own list.
fn only_kept<S: Serializer>(rooms: &BTreeMap<String, Vacancy>, serializer: S) -> Result<S::Ok, S::Error> {
    let kept: BTreeMap<_, _> = rooms.iter().filter(|(_, room)| !room.kept_until.is_zero()).collect();
    kept.serialize(serializer)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_later_search_leaves_a_new_rooms_seats_to_its_waiters() {
        let mut vacancies = Vacancies::default();
        vacancies.rooms.insert("new".to_owned(), Vacancy { free: 3, ..Vacancy::default() });
        let ann = Arc::new(());
        let bob = ann.clone();
        vacancies.keep_for("new", Arc::downgrade(&ann));
        let mut is_seated = |user: &str, awaited: Option<&str>| {
            let preferences = Preferences { awaited: awaited.map(str::to_owned), ..Preferences::default() };
            vacancies.claim(Duration::ZERO, &Value::Null, &[user.to_owned()], &preferences).is_some()
        };

        assert!(is_seated("cy", None));
        assert!(!is_seated("dan", None));
        assert!(is_seated("ann", Some("new")));

        // Bob's search was canceled.
        drop((ann, bob));
        assert!(is_seated("dan", None));
    }
}
