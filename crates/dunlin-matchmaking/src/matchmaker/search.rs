//! [`Search`]: one request for seats. It makes the calls, `vacancies.rs` and `openings.rs` count, and
//! `breaker.rs` stops filters whose rooms keep failing.
//!
//! Invariants: searches choose their steps one at a time under a lock, and perform them concurrently; a
//! search that is dropped leaves no other one waiting.

use std::sync::{Arc, Weak};

use dunlin::service::{NewRoom, OpeningCharge};
use dunlin::{Error, Result, Room, Rooms};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::breaker::{Breaker, Failure, Failures, Origin, Verdict};
use super::openings::Openings;
use super::vacancies::{Preferences, Vacancies};
use crate::calls::{explain_opening, in_time, is_transient, mistake, new_key, reason};
use crate::limits::{OPEN_TIME, SEAT_TIME, TRIAL_TIME};
use crate::request::{Payment, Request, fits};

/// What the matchmaker knows of its service's rooms.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Seating {
    vacancies: Vacancies,
    /// After a move, these rooms appear in the next host's list.
    #[serde(skip)]
    openings: Openings<Waiter>,
    /// A deployment moves the matchmaker, and may have fixed the rooms.
    #[serde(skip)]
    breaker: Breaker,
}

/// A search's interest in a room that another one is opening.
#[derive(Debug, Clone)]
struct Waiter {
    progress: watch::Receiver<Progress>,
    /// Each keeps one of the room's seats from later searches. There is at least one.
    places: Vec<Arc<()>>,
}

impl Waiter {
    fn with_seats(mut self, count: usize) -> Self {
        self.places.resize(count.max(1), self.places[0].clone());
        self
    }
}

/// How far an opening has come.
#[derive(Debug)]
enum Progress {
    Pending,
    Opened { key: String },
    Failed { route: String, wish: Value, error: Error },
}

enum Step {
    Reserve {
        key: String,
    },
    /// Another search is opening a room with enough seats.
    Await(Waiter),
    Open(OwnOpening),
}

/// A room that this search opens. Dropping it lets the waiting searches continue.
struct OwnOpening {
    seating: Weak<Mutex<Seating>>,
    key: String,
    charge: Option<OpeningCharge>,
    is_trial: bool,
    progress: watch::Sender<Progress>,
    waiters: Weak<()>,
}

impl Drop for OwnOpening {
    fn drop(&mut self) {
        if let Some(seating) = self.seating.upgrade() {
            seating.lock().openings.end(&self.key);
        }
    }
}

pub(super) struct Search {
    /// Gone once the matchmaker has left this node.
    pub(super) seating: Weak<Mutex<Seating>>,
    /// The matchmaker's room, whose key is the game's service.
    pub(super) room: Room,
    pub(super) rooms: Rooms,
    pub(super) request: Request,
}

impl Search {
    /// Returns the key of the room that has reserved the seats.
    pub(super) async fn run(self) -> Result<String> {
        let mut preferences = Preferences { avoided: self.request.avoided.clone(), ..Preferences::default() };
        match self.find_or_open(&mut preferences).await {
            // Offline players are better than none.
            Err(error) if !is_transient(&error) => {
                self.reserve_deserted(preferences.deserted).await.ok_or(error)
            }
            result => result,
        }
    }

    async fn find_or_open(&self, preferences: &mut Preferences) -> Result<String> {
        let mut waiter = None;
        loop {
            let step = self.with_seating(|seating| self.choose(seating, preferences));
            drop(waiter.take());

            match step.ok_or_else(moved)?? {
                Step::Reserve { key } => {
                    if self.reserve(&key, preferences).await {
                        return Ok(key);
                    }
                }
                Step::Await(own) => {
                    preferences.awaited = self.wait_for(&mut waiter.insert(own).progress).await?;
                }
                Step::Open(opening) => return self.open(opening).await,
            }

            // Slow calls can let the cached list go stale.
            self.refresh_list().await?;
        }
    }

    pub(super) async fn refresh_list(&self) -> Result<()> {
        if self.with_seating(|seating| seating.vacancies.needs_list(self.room.age())) != Some(true) {
            return Ok(());
        }

        let list = self.rooms.list::<Value>(self.room.key()).filter(|listed| !listed.is_full());
        let mut list = list.page(None, usize::MAX).await?;

        self.with_seating(|seating| {
            // A new room's first seats belong to the search that opens it.
            list.retain(|listed| !seating.openings.contains(&listed.key));
            seating.vacancies.handle_list(self.room.age(), list);
            seating.openings.expire_sizes(self.room.age());
        });
        Ok(())
    }

    fn choose(&self, seating: &mut Seating, preferences: &Preferences) -> Result<Step> {
        let Request { wish, users, payment, .. } = &self.request;
        if let Some(key) = seating.vacancies.claim(self.room.age(), wish, users, preferences) {
            return Ok(Step::Reserve { key });
        }
        if let Some(waiter) = seating.openings.join(wish, users) {
            return Ok(Step::Await(waiter.with_seats(users.len())));
        }

        let origin = Origin::of(&self.request);
        let is_trial = match seating.breaker.decide(self.room.age(), origin, &self.failures()) {
            Verdict::Open => false,
            Verdict::Trial => true,
            Verdict::Parked => return Err(parked()),
        };
        let charge = match payment {
            Some(Payment { opener, id }) => Some(self.rooms.charge_opening(*opener, self.room.key(), id)?),
            None => None,
        };

        let key = new_key();
        seating.breaker.handle_opening(self.room.age(), key.clone(), origin, is_trial);
        if is_trial {
            seating.openings.forget_size(wish);
        }

        let progress = watch::Sender::new(Progress::Pending);
        let place = Arc::new(());
        let waiters = Arc::downgrade(&place);
        seating.openings.begin(
            key.clone(),
            wish,
            users,
            Waiter { progress: progress.subscribe(), places: vec![place] },
        );
        Ok(Step::Open(OwnOpening { seating: self.seating.clone(), key, charge, is_trial, progress, waiters }))
    }

    fn failures(&self) -> Failures {
        let rooms = self.rooms.with_strikes(self.room.key()).into_iter();
        rooms.map(|room| (room.key, Failure::new(&room.cause, room.strikes, room.was_untouched))).collect()
    }

    /// Returns whether the room has reserved the seats.
    async fn reserve(&self, key: &str, preferences: &mut Preferences) -> bool {
        let users = &self.request.users;
        let reserved = in_time(self.rooms.offer(self.room.key(), key, users, SEAT_TIME)).await;

        let now = self.room.age();
        self.with_seating(|Seating { vacancies, .. }| match &reserved {
            Ok(()) => vacancies.handle_reserved(key),
            Err(error) if reason(error) == Some("deserted") => {
                vacancies.handle_deserted(now, key, users);
                preferences.deserted.push(key.to_owned());
            }
            Err(error) => vacancies.handle_rejected(now, key, users, error.code()),
        });
        reserved.is_ok()
    }

    /// Returns the first of these rooms that reserves the seats.
    async fn reserve_deserted(&self, keys: Vec<String>) -> Option<String> {
        let Request { wish, users, .. } = &self.request;
        for key in keys {
            if in_time(self.rooms.offer_deserted(self.room.key(), &key, users, SEAT_TIME)).await.is_ok() {
                self.with_seating(|seating| seating.vacancies.grant(self.room.age(), &key, wish, users));
                return Some(key);
            }
        }
        None
    }

    /// Returns the key of another search's room, if it has opened. That search's timeouts bound the wait.
    async fn wait_for(&self, progress: &mut watch::Receiver<Progress>) -> Result<Option<String>> {
        // The channel closes once the opening is off the books, so the next step can't choose it again.
        while progress.changed().await.is_ok() {}

        match &*progress.borrow() {
            Progress::Opened { key } => Ok(Some(key.clone())),
            // The same call would fail again, for one waiting search after the other.
            Progress::Failed { route, wish, error }
                if *route == self.request.open_route && *wish == self.request.wish =>
            {
                Err(error.copied())
            }
            Progress::Failed { .. } | Progress::Pending => Ok(None),
        }
    }

    async fn open(&self, mut opening: OwnOpening) -> Result<String> {
        let Request { open_route, wish, users, .. } = &self.request;
        let key = opening.key.clone();

        let result = self.open_and_reserve(&key, opening.charge.take(), opening.is_trial).await;
        self.with_seating(|seating| seating.breaker.handle_outcome(&key, result.is_ok()));
        let new_room = match result {
            Ok(new_room) => new_room,
            // The room may still be large enough for the other searches.
            Err(error) if reason(&error) == Some("full") => return Err(error),
            Err(error) => {
                let failed =
                    Progress::Failed { route: open_route.clone(), wish: wish.clone(), error: error.copied() };
                opening.progress.send_replace(failed);
                return Err(error);
            }
        };

        self.with_seating(|seating| {
            let now = self.room.age();
            if let Some(free) = new_room.free_seats {
                seating.openings.handle_size(now, wish, free.saturating_add(users.len()));
            }
            seating.vacancies.handle_opened(now, &key, wish, new_room);
            seating.vacancies.keep_for(&key, opening.waiters.clone());
            seating.vacancies.grant(now, &key, wish, users);
        });
        opening.progress.send_replace(Progress::Opened { key: key.clone() });
        Ok(key)
    }

    async fn open_and_reserve(
        &self,
        key: &str,
        charge: Option<OpeningCharge>,
        is_trial: bool,
    ) -> Result<NewRoom> {
        let Request { open_route, wish, users, .. } = &self.request;
        let room = self.rooms.room(key);
        let opened = timeout(OPEN_TIME, room.call::<()>(open_route, wish)).await;
        if let Err(error) = opened.unwrap_or_else(|_| Err(still_opening())) {
            if let Some(charge) = charge {
                charge.handle_failure(&error);
            }
            return Err(explain_opening(open_route, error));
        }

        if is_trial {
            self.await_trial(key).await?;
        }

        let reserved = in_time(self.rooms.reserve_first(self.room.key(), key, users, SEAT_TIME)).await;
        let new_room = reserved.map_err(|error| match error.code() {
            Error::NOT_FOUND => {
                mistake(format!("the room that `{open_route}` opened has hidden itself or ended"))
            }
            _ => error,
        })?;

        // A room that doesn't match its own filter would never be reused: each player would get a new one.
        if let Some(info) = &new_room.info
            && !fits(info, wish)
        {
            return Err(mistake(format!(
                "`{open_route}` opened a room whose info {info} does not match the wish (filter): call \
                 `room.set_info` there with each field of the wish"
            )));
        }
        Ok(new_room)
    }

    /// Lets a new room run without players, and fails if it earns a strike.
    async fn await_trial(&self, key: &str) -> Result<()> {
        sleep(TRIAL_TIME).await;
        match self.failures().get(key) {
            None => Ok(()),
            Some(failure) if failure.was_untouched => Err(parked()),
            // `find` retries this with another room.
            Some(_) => Err(Error::unavailable("the new room has failed")),
        }
    }

    fn with_seating<T>(&self, work: impl FnOnce(&mut Seating) -> T) -> Option<T> {
        let seating = self.seating.upgrade()?;
        Some(work(&mut seating.lock()))
    }
}

/// `find` retries after this error, and so reaches the matchmaker's next host.
fn moved() -> Error {
    Error::unavailable("the matchmaker has moved").with_details(json!({ "reason": "moved" }))
}

fn parked() -> Error {
    Error::unavailable("new rooms with this filter keep failing").with_details(json!({ "reason": "parked" }))
}

/// `find` doesn't retry after this error: the room's code may be looping, and would in the next one too.
fn still_opening() -> Error {
    Error::timeout("the new room has not opened in time").with_details(json!({ "reason": "opening" }))
}
