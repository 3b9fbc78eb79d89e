//! [`Matchmaker`]: join or create. Each game service has one matchmaker room, which assigns its seats.
//!
//! Invariants: the room waits for no call to the game, because each search runs as a deferred response
//! (`matchmaker/search.rs`). A room opens only if every matching one, open or opening, has its seats spoken
//! for. The game's room makes the final decision on each seat, so a stale count can't overfill it.

mod breaker;
mod openings;
mod search;
mod vacancies;

use std::sync::Arc;

use dunlin::{Deferred, Msg, Result, Room, Rooms, service};
use parking_lot::Mutex;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::time::{Instant, sleep};

use self::search::{Search, Seating};
use crate::calls::{is_transient, is_unknown_route, mistake, new_key};
use crate::current::CurrentMatch;
use crate::limits::{RETRY_PAUSE, RETRY_TIME};
use crate::request::{Payment, Request};

/// Finds seats in a room that matches a filter, or opens a new room. Register it with
/// `App::rooms::<Matchmaker>()`, and call [`find`](Self::find).
#[derive(Debug, Default)]
pub struct Matchmaker {
    /// Shared with the running searches.
    seating: Arc<Mutex<Seating>>,
}

impl Matchmaker {
    /// Reserves seats for all `users` in one room for 15 seconds, and returns the room's key.
    ///
    /// A single user who still has a seat in a matching room gets that room, even if it is locked or hidden.
    /// One who has left a room on purpose gets another. A room whose players are all offline is offered only
    /// if no new one can open.
    ///
    /// `wish` is a filter: a listed room matches if each of its fields equals that field of the room's
    /// [info](Room::set_info). `None` and `()` match anything. The matching room with the fewest free seats
    /// wins. If none has enough, this calls `open_route` with the filter. That route must be a
    /// `#[request(internal, open)]` of the same service, and must set the info that the filter asks for.
    /// Rooms that opened in another way are offered only if they have [listed](Room::set_listed) themselves.
    ///
    /// A retry within the 15 seconds returns the same room. After code 503 or 504, such as when a node has
    /// crashed, this function retries for up to 6 seconds. An error that
    /// [your code returned](dunlin::Error::is_from_application) is final. So is code 504 with the reason
    /// `opening`, if `open_route` doesn't respond within 5 seconds.
    ///
    /// If a filter's rooms earn two [strikes](Room::strike) with one cause, its next room first runs for 3
    /// seconds without players. If that one fails too, the filter opens no room for 5 minutes, or until the
    /// strikes are released.
    ///
    /// A new room is charged to the [client](Rooms::opener) whose handler took `rooms` as an argument.
    ///
    /// # Errors
    ///
    /// Any error from `open_route` or [`Rooms::call`]. Code 409 with the reason `full` if a new room is too
    /// small for the users. Code 500 for a setup mistake; the error's cause explains the fix. If a new room
    /// is needed, code 429 `rooms` if the client has opened too many, 529 `node_full` if nodes are full, or
    /// 503 `parked` if such rooms keep failing.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future early, the seats may still be reserved.
    pub async fn find<U: AsRef<str> + Sync>(
        rooms: &Rooms,
        open_route: &str,
        wish: &(impl Serialize + Sync + ?Sized),
        users: &[U],
    ) -> Result<String> {
        let users = users.iter().map(|user| user.as_ref().to_owned()).collect();
        let payment = rooms.opener().map(|opener| Payment { opener, id: new_key() });
        // As in a room's info, an `f32` must keep its short form, which `to_value` would lose.
        let wish = serde_json::to_vec(wish)
            .and_then(|json| serde_json::from_slice(&json))
            .map_err(|error| mistake(format!("the wish (filter) for `{open_route}` is not JSON: {error}")))?;
        let request =
            Request { open_route: open_route.to_owned(), wish, users, payment, avoided: Vec::new() };

        let began = Instant::now();
        loop {
            let error = match CurrentMatch::find_seats(rooms, &request).await {
                Ok(key) => return Ok(key),
                Err(error) => error,
            };
            if is_unknown_route(&error) {
                let remedy = "add `.rooms::<Matchmaker>()` to the `App`";
                return Err(mistake(format!("no node has the matchmaker for `{open_route}`: {remedy}")));
            }
            if !is_transient(&error) || began.elapsed() >= RETRY_TIME {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

#[service(room, in_memory, name = "$matchmaker", mailbox = 8192, needs_rooms = CurrentMatch)]
impl Matchmaker {
    /// This room's key is the name of the game's service.
    #[request(internal, open, deferred)]
    async fn seat(
        &mut self,
        room: Room,
        rooms: Rooms,
        Msg(request): Msg<Request>,
    ) -> Result<Deferred<String>> {
        let search = Search { seating: Arc::downgrade(&self.seating), room, rooms, request };
        // Only a node's first read of a list waits. Doing it here keeps a crowd from reading it all at once.
        search.refresh_list().await?;
        Ok(Deferred::new(search.run()))
    }
}

impl Serialize for Matchmaker {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.seating.lock().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Matchmaker {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let seating = Seating::deserialize(deserializer)?;
        Ok(Self { seating: Arc::new(Mutex::new(seating)) })
    }
}
