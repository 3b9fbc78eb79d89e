//! The rows in which a client changes rooms. Each of its *trips* leads to a new zone, on any node.

use std::time::Duration;

use dunlin::{App, Event as _, Msg, Result, Room, Session, State, service};
use dunlin_client::RequestError;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::client::GridClient;
use super::history::Event;
use super::sabotage::Sabotage;
use super::services::{Action, Observer, Request};
use crate::bug::Bug;

/// How long a zone's handlers wait. A script's next step begins within that time.
const LOADING_TIME: Duration = Duration::from_millis(20);

/// A round is skipped if the previous trip takes this much longer, so that none is left over at rest.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);

/// Longer than any stall that a link survives.
const TRIP_TIMEOUT: Duration = Duration::from_secs(5);

/// How a client gets to its next zone.
#[derive(Clone, Copy)]
pub(super) enum Way {
    /// Its server seats it, and it replies to the zone's push while the entering handler still runs.
    Seated,
    /// It waits until it has left the previous zone, and then enters by itself.
    LeavingFirst,
    /// It enters the next zone and calls it, without waiting for anything.
    Switching,
}

#[derive(Serialize, Deserialize, dunlin::Event)]
#[event("onWelcome")]
struct Welcome {
    trip: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct Zone {}

#[service(room)]
impl Zone {
    #[request(enter)]
    async fn enter(
        &mut self,
        session: Session,
        State(observer): State<Observer>,
        Msg(key): Msg<String>,
    ) -> Result<()> {
        let (client, trip) = parse_key(&key);
        observer.histories[client].record(Event::Entering(trip));

        // The client may change gates before the push as well as after it.
        if fastrand::bool() {
            sleep(LOADING_TIME).await;
        }
        session.push(&Welcome { trip })?;
        sleep(LOADING_TIME).await;
        Ok(())
    }

    /// Returns the trip that leads to this zone.
    #[request]
    async fn answer(&mut self, room: Room) -> Result<u64> {
        Ok(parse_key(room.key()).1)
    }

    #[left]
    async fn leave(&mut self, room: Room, State(observer): State<Observer>) {
        sleep(LOADING_TIME).await;
        let (client, trip) = parse_key(room.key());
        observer.histories[client].record(Event::LeaveHookFinished(trip));
    }
}

pub(super) fn add_to(app: App) -> App {
    app.rooms::<Zone>().route("There.seat", seat)
}

/// Returns a zone's client and trip.
fn parse_key(key: &str) -> (usize, u64) {
    let parse = |(client, trip): (&str, &str)| client.parse().ok().zip(trip.parse().ok());
    key.split_once('-').and_then(parse).expect("`make_trip` writes the keys")
}

/// Seats the session, either before the response or in a task that outlives this call.
async fn seat(session: Session, State(observer): State<Observer>, Msg(request): Msg<Request>) -> Result<()> {
    let (client, trip) = parse_key(&request.room);
    let seating = async move {
        if Bug::WelcomeBeforeSeating.is_planted() {
            session.push(&Welcome { trip }).ok();
            sleep(LOADING_TIME).await;
        }
        if let Err(error) = session.call::<()>("Zone.enter", &request.room).await {
            observer.histories[client].record(Event::TripFailed(format!("{error:?}")));
        }
    };

    if fastrand::bool() {
        seating.await;
    } else {
        tokio::spawn(seating);
    }
    Ok(())
}

pub(super) async fn travel(client: &GridClient, way: Way, trip: u64) {
    let Ok(_previous) = timeout(QUEUE_TIMEOUT, client.sending.lock()).await else { return };

    client.history.record(Event::Departed(trip));
    client.history.record(match timeout(TRIP_TIMEOUT, make_trip(client, way, trip)).await {
        Ok(Ok(ran_in)) => Event::Responded { trip, ran_in },
        Ok(Err(error)) => Event::TripFailed(format!("{error:?}")),
        Err(_) => Event::TripFailed("timed out".to_owned()),
    });
}

/// Returns the trip in whose zone the client's first call ran.
async fn make_trip(client: &GridClient, way: Way, trip: u64) -> std::result::Result<u64, RequestError> {
    let connection = &client.connection;
    let room = format!("{}-{trip}", client.index);

    match way {
        Way::Seated => {
            let mut welcomes = connection.subscribe(Welcome::ROUTE);
            let responding = async {
                while let Some(push) = welcomes.recv().await {
                    if push.json::<Welcome>().is_ok_and(|welcome| welcome.trip == trip) {
                        break;
                    }
                }
                connection.request("Zone.answer", &()).await
            };

            let request =
                Request { server: client.server().0.to_owned(), room, call: 0, action: Action::Seat };
            let seating = connection.request::<_, ()>("There.seat", &request);
            tokio::try_join!(biased; seating, responding).map(|((), ran_in)| ran_in)
        }
        Way::Switching => {
            let entering = connection.request::<_, ()>("Zone.enter", &room);
            let responding = connection.request("Zone.answer", &());
            tokio::try_join!(biased; entering, responding).map(|((), ran_in)| ran_in)
        }
        Way::LeavingFirst => {
            if client.sabotage != Some(Sabotage::LeaveNotAwaited) {
                connection.leave_room("Zone", None).await?;
            }
            client.history.record(Event::LeaveConfirmed);

            connection.request::<_, ()>("Zone.enter", &room).await?;
            connection.request("Zone.answer", &()).await
        }
    }
}
