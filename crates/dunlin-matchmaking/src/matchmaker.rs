//! [`Matchmaker`]: one room for each service of the game, which hands out its seats.
//!
//! Invariants: requests run one at a time, so a room is opened only after every known fitting room has
//! refused; the game's room has the last word on each seat, so an outdated list never overfills it.

mod vacancies;

use dunlin::{Error, Msg, Result, Room, Rooms, service};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use self::vacancies::{Vacancies, fits};
use crate::calls::{explain_opening, in_time, is_unknown_route, mistake, new_key, service_of};
use crate::limits::{RETRY_PAUSE, RETRY_TIME, SEAT_TIME};

/// Finds seats in any fitting room of a service, or opens a new one. Add it with
/// `App::rooms::<Matchmaker>()`, and call [`find`](Self::find).
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Matchmaker {
    vacancies: Vacancies,
}

/// The payload of `$matchmaker.seat`.
#[derive(Serialize, Deserialize)]
struct Request<W> {
    open_route: String,
    wish: W,
    users: Vec<String>,
}

impl Matchmaker {
    /// Reserves seats for all of these users in one room for 15 seconds, and returns its key.
    ///
    /// A listed room fits if its [information](Room::set_info) has each field of `wish` with an equal value;
    /// `None` and `()` fit anything. The fitting room with the fewest free seats is chosen. If none has
    /// enough, `open_route` is called with the wish: a `#[request(internal, open)]` of the same service
    /// that sets the information.
    ///
    /// A repeated call within these 15 seconds gets the same room. After code 503 or 504, as when a node
    /// has crashed, it retries for up to 6 seconds.
    ///
    /// # Errors
    ///
    /// The error of `open_route`; code 409 with the reason `full` if a new room is too small for the users;
    /// code 500 with the remedy as its cause for a mistake in the setup; otherwise as of [`Rooms::call`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the seats may be reserved all the same.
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
            if !matches!(error.code(), Error::UNAVAILABLE | Error::TIMEOUT) || began.elapsed() >= RETRY_TIME {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

#[service(room, name = "$matchmaker", moves, unlisted, mailbox = 8192)]
impl Matchmaker {
    /// The key of this room is the name of the game's service.
    #[request(internal, open)]
    async fn seat(&mut self, room: Room, rooms: Rooms, Msg(request): Msg<Request<Value>>) -> Result<String> {
        let Request { open_route, wish, users } = request;
        let mut earlier = self.vacancies.earlier_room(room.age(), &users, &wish);
        loop {
            if self.vacancies.needs_list(room.age()) {
                let list = rooms.list::<Value>(room.key()).filter(|listed| !listed.is_full());
                let list = list.page(None, usize::MAX).await?;
                self.vacancies.handle_list(room.age(), list);
            }
            let Some(key) = earlier.take().or_else(|| self.vacancies.best(&wish, users.len())) else { break };
            let reserved = in_time(rooms.reserve_listed(room.key(), &key, &users, SEAT_TIME)).await;
            match reserved {
                Ok(_) => return Ok(self.vacancies.handle_reserved(room.age(), key, &users, wish)),
                Err(error) => self.vacancies.handle_refused(room.age(), &key, users.len(), error.code()),
            }
        }
        let key = new_key();
        let opened = in_time(rooms.room(key.as_str()).call::<()>(&open_route, &wish)).await;
        opened.map_err(|error| explain_opening(&open_route, error))?;
        let reserved = in_time(rooms.reserve_listed(room.key(), &key, &users, SEAT_TIME)).await;
        let info = reserved.map_err(|error| match error.code() {
            Error::NOT_FOUND => {
                mistake(format!("the room that `{open_route}` has opened is unlisted, or has ended"))
            }
            _ => error,
        })?;
        // Otherwise each player would get a room of their own.
        if let Some(info) = info.filter(|info| !fits(info, &wish)) {
            return Err(mistake(format!(
                "`{open_route}` has opened a room whose information {info} does not fit the wish: \
                 call `room.set_info` there with each field of the wish"
            )));
        }
        Ok(self.vacancies.handle_reserved(room.age(), key, &users, wish))
    }
}
