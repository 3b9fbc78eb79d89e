//! [`CurrentMatch`]: a per-user room that points to the user's match.
//!
//! Invariants: the pointer changes only after the match is gone or reports that the user has left it. A match
//! therefore never has to release its users, and a lost match locks no user out. With a store, a claim is
//! saved before it is confirmed. Without one, a new record first asks the rooms that the user is in. The same
//! room remembers the user's seats (`current/seats.rs`).

mod seats;

use std::sync::Arc;
use std::time::Duration;

use dunlin::{Deferred, Error, Msg, Result, Room, Rooms, Users, service};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use self::seats::{Seat, Seats};
use crate::calls::{in_time, is_unknown_route, mistake, reason, service_of};
use crate::limits::{CLAIM_CHECK_TIME, ROOM_KEY_LEN_MAX};
use crate::lineup::{LineupCall, LineupState, Progress, Step};
use crate::request::Request;

/// Tracks each user's match across all queues and nodes. Register it with `App::rooms::<CurrentMatch>()`, and
/// call [`Queue::tick_exclusive`](crate::Queue::tick_exclusive) in your queues. The
/// [`Matchmaker`](crate::Matchmaker) registers it too, to remember where its users have seats.
///
/// Its records survive a graceful shutdown, and also a crash if the application has a store.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct CurrentMatch {
    claim: Option<Claim>,
    #[serde(default, skip_serializing_if = "Seats::is_empty")]
    seats: Seats,
    /// Makes the user's searches run one at a time, so that two tabs get one room.
    #[serde(skip)]
    searching: Arc<Mutex<()>>,
    /// Whether it has looked for a match whose claim a crash has lost.
    #[serde(skip)]
    has_recovered: bool,
    /// The request for which that has failed. Lookups try again, so that no queue takes the user for free.
    #[serde(skip)]
    unrecovered: Option<ClaimRequest>,
}

/// The match that a user is in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct MatchInfo {
    /// Service of the match's room.
    pub service: String,
    /// Key of the match's room.
    pub key: String,
    /// `false` while the match waits for its players, and may still be cancelled.
    pub has_started: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Claim {
    user: String,
    /// The match's route that calls `Lineup::handle`.
    route: String,
    key: String,
}

impl Claim {
    /// Asks the match about the user. Fails with 404 if the user isn't in it.
    async fn check(&self, rooms: &Rooms) -> Result<MatchInfo> {
        let Self { user, route, key } = self;
        let call = LineupCall::<()>(Step::Check { due: Vec::new(), player: Some(user.clone()), queue: None });
        let room = rooms.room(key.as_str());
        let LineupState(progress) = in_time(room.call::<LineupState>(route, &call)).await?;

        Ok(MatchInfo {
            service: service_of(route).to_owned(),
            key: key.clone(),
            has_started: matches!(progress, Progress::Started),
        })
    }
}

/// A match's request for a user.
#[derive(Debug, Serialize, Deserialize)]
struct ClaimRequest {
    claim: Claim,
    /// The routes of other kinds of matches that the user may be in.
    other_routes: Vec<String>,
}

impl ClaimRequest {
    /// Finds another match among the rooms that the user is in.
    async fn find_other_match(&self, rooms: &Rooms, users: &Users) -> Result<Option<Claim>> {
        let Self { claim, other_routes } = self;
        let routes = || std::iter::once(&claim.route).chain(other_routes);
        let services: Vec<&str> = routes().map(|route| service_of(route)).collect();

        for room in users.rooms_in(&claim.user, &services).await? {
            let Some(route) = routes().find(|route| service_of(route) == room.service) else { continue };
            let other = Claim { user: claim.user.clone(), route: route.clone(), key: room.key };
            // The requesting match may be waiting for this response.
            if other == *claim {
                continue;
            }

            match other.check(rooms).await {
                Ok(_) => return Ok(Some(other)),
                Err(error) if error.code() == Error::NOT_FOUND => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}

impl CurrentMatch {
    /// Returns the user's current match, or `None` if it has ended, was lost, or has removed the user.
    ///
    /// # Errors
    ///
    /// Code 503 or 504 while a node or the store is unreachable; retry later. The same goes for 529
    /// `node_full`. Code 500 if no node has registered `CurrentMatch`; the error's cause explains the fix.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't affect the user's match.
    pub async fn find(rooms: &Rooms, user: &str) -> Result<Option<MatchInfo>> {
        let record = rooms.room(key_of(user));
        match record.call("$current_match.look_up", &()).await {
            Err(error) if reason(&error) == Some("no_room") => Ok(None),
            outcome => outcome.map_err(explain),
        }
    }

    /// Claims a user for a match. Returns `false` if the user is in another one.
    ///
    /// The match must list the user before it handles its next call, or the claim counts as stale.
    pub(crate) async fn claim(
        rooms: &Rooms,
        route: &str,
        key: &str,
        user: &str,
        other_routes: &[String],
    ) -> Result<bool> {
        let claim = Claim { user: user.to_owned(), route: route.to_owned(), key: key.to_owned() };
        let request = ClaimRequest { claim, other_routes: other_routes.to_vec() };
        let record = rooms.room(key_of(user));
        in_time(record.call("$current_match.take", &request)).await.map_err(explain)
    }

    /// Returns the room in which a single user has a seat. Otherwise finds seats, and records them.
    pub(crate) async fn find_seats(rooms: &Rooms, request: &Request) -> Result<String> {
        if let [user] = &*request.users {
            match rooms.room(key_of(user)).call("$current_match.find_seat", request).await {
                // Rooms that aren't saved don't depend on the store.
                Err(error) if reason(&error) == Some("not_loaded") => return request.search(rooms).await,
                result => return result,
            }
        }

        let key = request.search(rooms).await?;
        let records =
            request.users.iter().map(|user| Seat::new(request, user, &key).record(rooms, key_of(user)));
        join_all(records).await;
        Ok(key)
    }

    /// Looks for the user's match among the open rooms, if a request is waiting for that.
    async fn recover(&mut self, rooms: &Rooms, users: &Users) -> Result<()> {
        let Some(request) = &self.unrecovered else { return Ok(()) };
        self.claim = request.find_other_match(rooms, users).await?;
        self.has_recovered = true;
        self.unrecovered = None;
        Ok(())
    }

    /// Asks the claimed match whether the user is still in it.
    async fn verify(&mut self, rooms: &Rooms) -> Result<Option<MatchInfo>> {
        let Some(claim) = &self.claim else { return Ok(None) };
        let response = claim.check(rooms).await;

        match response {
            Ok(current) => Ok(Some(current)),
            // Keep the claim: the service's nodes may only be down, and return with the stored match.
            Err(error) if is_unknown_route(&error) => Ok(None),
            Err(error) if error.code() == Error::NOT_FOUND => {
                self.claim = None;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

#[service(room, name = "$current_match", stored_if_possible = "10s")]
impl CurrentMatch {
    #[request(internal)]
    async fn look_up(&mut self, rooms: Rooms, users: Users) -> Result<Option<MatchInfo>> {
        self.recover(&rooms, &users).await?;
        self.verify(&rooms).await
    }

    #[request(internal, open, deferred)]
    async fn take(
        &mut self,
        room: Room,
        rooms: Rooms,
        users: Users,
        Msg(request): Msg<ClaimRequest>,
    ) -> Result<Deferred<bool>> {
        let claim = request.claim.clone();
        if self.claim.is_none() && !self.has_recovered && !room.is_saved() {
            check_eventually(&room)?;
            self.unrecovered = Some(request);
            self.recover(&rooms, &users).await?;
        }

        if self.claim.as_ref() != Some(&claim) && self.verify(&rooms).await?.is_some() {
            return Ok(Deferred::ready(false));
        }
        check_after(&room, CLAIM_CHECK_TIME)?;
        self.claim = Some(claim);
        let saved = room.save();
        Ok(Deferred::new(async move {
            if room.is_saved() && !saved.await {
                return Err(Error::unavailable("cannot save the user's current match"));
            }
            Ok(true)
        }))
    }

    /// The search is deferred, so that it delays no queue, and stops with its caller.
    #[request(internal, open, deferred)]
    async fn find_seat(
        &mut self,
        room: Room,
        rooms: Rooms,
        users: Users,
        Msg(request): Msg<Request>,
    ) -> Result<Deferred<String>> {
        check_eventually(&room)?;
        let searching = self.searching.clone();
        Ok(Deferred::new(async move {
            let _guard = searching.lock().await;
            seats::find(&rooms, &users, room.key(), request).await
        }))
    }

    #[request(internal, open)]
    async fn list_seats(&mut self) -> Result<Seats> {
        Ok(self.seats.clone())
    }

    #[request(internal, open)]
    async fn add_seat(&mut self, room: Room, Msg(seat): Msg<Seat>) -> Result<()> {
        check_eventually(&room)?;
        self.seats.add(seat);
        // The game's room is saved later than this, so the search needn't wait.
        drop(room.save());
        Ok(())
    }

    /// Deletes the record once its match and seats are gone. Backs off exponentially, because each check
    /// resets an abandoned match's idle timeout, and loads a stored match.
    #[request(internal)]
    async fn expire(&mut self, room: Room, rooms: Rooms, Msg(delay): Msg<Duration>) -> Result<()> {
        self.seats.verify(&rooms).await?;
        if self.verify(&rooms).await?.is_some() || !self.seats.is_empty() {
            return check_after(&room, delay.saturating_mul(2));
        }
        room.end();
        Ok(())
    }

    /// Without a store, the record ends with its node, so its deadline has nothing left to delete.
    #[before_shutdown]
    async fn cancel_expiry(&mut self, room: Room) {
        if !room.is_saved() {
            room.cancel_timer("expire");
        }
    }
}

/// The deadline also keeps the room open on a node without a store.
fn check_after(room: &Room, delay: Duration) -> Result<()> {
    room.set_deadline("expire", delay, "$current_match.expire", &delay).map(drop)
}

fn check_eventually(room: &Room) -> Result<()> {
    if room.due_time("expire").is_some() { Ok(()) } else { check_after(room, CLAIM_CHECK_TIME) }
}

/// The key of a user's room. A user ID that isn't a valid key is replaced by its FNV-1a hash, which is stable
/// across releases.
fn key_of(user: &str) -> String {
    if (1..=ROOM_KEY_LEN_MAX).contains(&user.len()) {
        return user.to_owned();
    }
    let step = |hash: u128, byte: u8| (hash ^ u128::from(byte)).wrapping_mul((1 << 88) + 0x13b);
    format!("${:032x}", user.bytes().fold(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d, step))
}

fn explain(error: Error) -> Error {
    if is_unknown_route(&error) {
        return mistake("no node tracks matches: add `.rooms::<CurrentMatch>()` to the `App`".to_owned());
    }
    error
}
