//! [`Matchmaker`]: join or create. Each game service has one matchmaker room, which assigns its seats.
//!
//! Invariants: requests run one at a time, so a room is opened only after every known matching room has
//! rejected the users. The game's room makes the final decision on each seat, so a stale list can't overfill
//! it.

mod vacancies;

use dunlin::{Error, Msg, Result, Room, Rooms, service};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use self::vacancies::{Vacancies, fits};
use crate::calls::{explain_opening, in_time, is_unknown_route, mistake, new_key, service_of};
use crate::limits::{RETRY_PAUSE, RETRY_TIME, SEAT_TIME};

/// Finds seats in a room that matches a filter, or opens a new room. Register it with
/// `App::rooms::<Matchmaker>()`, and call [`find`](Self::find).
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Matchmaker {
    vacancies: Vacancies,
}

#[derive(Serialize, Deserialize)]
struct Request<W> {
    open_route: String,
    wish: W,
    users: Vec<String>,
}

impl Matchmaker {
    /// Reserves seats for all `users` in one room for 15 seconds, and returns the room's key.
    ///
    /// `wish` is a filter: a listed room matches if each of its fields equals that field of the room's
    /// [info](Room::set_info). `None` and `()` match anything. The matching room with the fewest free seats
    /// wins. If none has enough, this calls `open_route` with the filter. That route must be a
    /// `#[request(internal, open)]` of the same service, and must set the room's info.
    ///
    /// A retry within the 15 seconds returns the same room. After code 503 or 504, such as when a node has
    /// crashed, this function retries for up to 6 seconds. An error that
    /// [your code returned](Error::is_from_application) is final. `open_route` must respond within 2 seconds,
    /// or it is retried as if its node had crashed.
    ///
    /// # Errors
    ///
    /// Any error from `open_route` or [`Rooms::call`]. Code 409 with the reason `full` if a new room is too
    /// small for the users. Code 500 for a setup mistake; the error's cause explains the fix.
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
        let request = Request { open_route: open_route.to_owned(), wish, users };
        let (matchmaker, began) = (rooms.room(service_of(open_route)), Instant::now());
        loop {
            let error = match matchmaker.call("$matchmaker.seat", &request).await {
                Ok(key) => return Ok(key),
                Err(error) => error,
            };
            if is_unknown_route(&error) {
                let remedy = "add `.rooms::<Matchmaker>()` to the `App`";
                return Err(mistake(format!("no node has the matchmaker for `{open_route}`: {remedy}")));
            }
            let is_transient = matches!(error.code(), Error::UNAVAILABLE | Error::TIMEOUT);
            if !is_transient || error.is_from_application() || began.elapsed() >= RETRY_TIME {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

#[service(room, name = "$matchmaker", moves, unlisted, mailbox = 8192)]
impl Matchmaker {
    /// This room's key is the name of the game's service.
    #[request(internal, open)]
    async fn seat(&mut self, room: Room, rooms: Rooms, Msg(request): Msg<Request<Value>>) -> Result<String> {
        let Request { open_route, wish, users } = request;
        // Try the previous room first, so that a retry doesn't reserve a second set of seats elsewhere.
        let mut earlier = self.vacancies.earlier_room(room.age(), &users, &wish);
        loop {
            // Checked on every attempt, because slow calls can let the cached list go stale.
            if self.vacancies.needs_list(room.age()) {
                let list = rooms.list::<Value>(room.key()).filter(|listed| !listed.is_full());
                let list = list.page(None, usize::MAX).await?;
                self.vacancies.handle_list(room.age(), list);
            }
            let Some(key) = earlier.take().or_else(|| self.vacancies.best(&wish, users.len())) else { break };
            let reserved = in_time(rooms.reserve_listed(room.key(), &key, &users, SEAT_TIME)).await;
            match reserved {
                Ok(_) => return Ok(self.vacancies.handle_reserved(room.age(), key, &users, wish)),
                // Lowers the room's free count, so that `best` moves on to the next candidate.
                Err(error) => self.vacancies.handle_refused(room.age(), &key, users.len(), error.code()),
            }
        }
        // Open and reserve within this call, so that the next request already sees the new room.
        let key = new_key();
        let opened = in_time(rooms.room(key.as_str()).call::<()>(&open_route, &wish)).await;
        opened.map_err(|error| explain_opening(&open_route, error))?;
        let reserved = in_time(rooms.reserve_listed(room.key(), &key, &users, SEAT_TIME)).await;
        let info = reserved.map_err(|error| match error.code() {
            Error::NOT_FOUND => {
                mistake(format!("the room that `{open_route}` opened is unlisted or has ended"))
            }
            _ => error,
        })?;
        // A room that doesn't match its own filter would never be reused: each player would get a new one.
        if let Some(info) = info.filter(|info| !fits(info, &wish)) {
            return Err(mistake(format!(
                "`{open_route}` opened a room whose info {info} does not match the wish (filter): call \
                 `room.set_info` there with each field of the wish"
            )));
        }
        Ok(self.vacancies.handle_reserved(room.age(), key, &users, wish))
    }
}
