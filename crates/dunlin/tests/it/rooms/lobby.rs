//! Lists of rooms and reserved seats on one node.

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin::{
    App, ClientConfig, Error, ListedRoom, LocalClient, Msg, Result, Room, Rooms, Session, SessionId, State,
    service,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{because, rejected, rejection};
use crate::support::Journal;

const PLACES: usize = 12;

#[derive(Default)]
struct Hall {
    guests: BTreeSet<SessionId>,
}

#[derive(Serialize, Deserialize)]
struct Visit {
    hall: String,
    is_refused: bool,
}

#[service(room, ephemeral, members_max = 12)]
impl Hall {
    #[request(enter = hall)]
    async fn visit(&mut self, session: Session, Msg(visit): Msg<Visit>) -> Result<()> {
        sleep(Duration::from_millis(fastrand::u64(..3))).await;
        if visit.is_refused {
            return Err(Error::new(1001, "not today"));
        }
        self.guests.insert(session.id());
        assert!(self.guests.len() <= PLACES, "{} guests", self.guests.len());
        Ok(())
    }

    #[request]
    async fn leave(&mut self, room: Room, session: Session) -> Result<bool> {
        Ok(room.remove(&session))
    }

    #[request]
    async fn describe(&mut self, room: Room, Msg(info): Msg<Value>) -> Result<()> {
        room.set_info(&info)
    }

    #[left]
    async fn gone(&mut self, session: Session) {
        assert!(self.guests.remove(&session.id()));
    }
}

fn halls() -> App {
    let log_in = |session: Session, Msg(name): Msg<String>| async move { Ok(session.bind(name).await?) };
    let page = |rooms: Rooms, Msg(after): Msg<Option<String>>| async move {
        rooms.list::<Value>("Hall").page(after.as_deref(), 2).await
    };
    App::for_tests().rooms::<Hall>().route("Users.log_in", log_in).route("Lobby.page", page)
}

async fn guest(app: &App, name: &str) -> LocalClient {
    let client = app.connect().await.unwrap();
    client.request::<()>("Users.log_in", name).await.unwrap();
    client
}

async fn visit(client: &LocalClient, hall: &str) -> Result<(), (u32, String)> {
    let visit = Visit { hall: hall.to_owned(), is_refused: false };
    client.request::<()>("Hall.visit", visit).await.map_err(|error| rejection(&error))
}

/// Enters, fails to enter and leaves at random. Returns how often the room was full.
async fn wander(client: LocalClient) -> usize {
    let mut full = 0;
    for _ in 0..10 {
        sleep(Duration::from_millis(fastrand::u64(..500))).await;
        if fastrand::u8(..4) == 0 {
            // It may not be in any hall.
            client.request::<bool>("Hall.leave", ()).await.ok();
            continue;
        }
        let visit = Visit { hall: fastrand::u8(..20).to_string(), is_refused: fastrand::bool() };
        match client.request::<()>("Hall.visit", visit).await.map_err(|error| rejection(&error)) {
            Ok(()) => {}
            Err((1001, _)) => {}
            Err(error) => {
                assert_eq!(error, because(409, "full"));
                full += 1;
            }
        }
    }
    full
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_thousand_sessions_never_fill_a_room_beyond_its_limit_and_leave_all_seats_free() {
    let app = halls();
    let rooms = app.local().await.unwrap().rooms();
    let mut guests = Vec::new();
    for number in 0..1_000 {
        let client = guest(&app, &number.to_string()).await;
        guests.push(tokio::spawn(wander(client)));
    }
    for _ in 0..200 {
        sleep(Duration::from_millis(20)).await;
        let users = [0; 3].map(|_| fastrand::u16(..1_000).to_string());
        let time = Duration::from_millis(fastrand::u64(..2_000));
        if let Err(error) = rooms.reserve("Hall", &fastrand::u8(..20).to_string(), &users, time).await {
            assert_eq!(error.code(), Error::CONFLICT, "{error}");
        }
    }
    let mut full = 0;
    for guest in guests {
        full += guest.await.unwrap();
    }
    assert!(full > 100, "the halls were full {full} times only");
    sleep(Duration::from_secs(3)).await;
    let users: Vec<String> = (0..=PLACES).map(|number| format!("late-{number}")).collect();
    for hall in (0..20).map(|hall: u8| hall.to_string()) {
        let reserve = |count| rooms.reserve("Hall", &hall, &users[..count], Duration::from_secs(1));
        assert_eq!(reserve(PLACES + 1).await.unwrap_err().code(), Error::CONFLICT);
        reserve(PLACES).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_reserved_seat_is_kept_for_its_user_until_its_time_is_over() {
    let app = halls();
    let rooms = app.local().await.unwrap().rooms();
    let users: Vec<String> = (0..PLACES).map(|number| number.to_string()).collect();
    let begin = Instant::now();
    rooms.reserve("Hall", "pond", &users, Duration::from_secs(15)).await.unwrap();
    let (first, outsider) = (guest(&app, "0").await, guest(&app, "stranger").await);
    assert_eq!(visit(&outsider, "pond").await, Err(because(409, "full")));
    assert_eq!(rejected(&app.connect().await.unwrap(), "Hall.$reserve", ()).await.0, 404, "for nodes only");
    assert_eq!(visit(&first, "pond").await, Ok(()));
    let full = rooms.reserve("Hall", "pond", &["stranger"], Duration::from_secs(1)).await.unwrap_err();
    assert_eq!(full.details().unwrap()["reason"], "full");
    sleep(Duration::from_secs(15) - begin.elapsed()).await;
    assert_eq!(visit(&outsider, "pond").await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_client_gets_the_list_in_pages_with_the_latest_information() {
    let app = halls();
    let mut guests = Vec::new();
    for hall in ["lake", "pond", "sea"] {
        let client = app.connect().await.unwrap();
        visit(&client, hall).await.unwrap();
        client.request::<()>("Hall.describe", ()).await.unwrap();
        guests.push(client);
    }
    sleep(Duration::from_secs(60)).await;
    for size in 0..9 {
        guests[1].request::<()>("Hall.describe", json!({ "size": size })).await.unwrap();
    }
    let too_long = "i".repeat(1_024);
    assert_eq!(rejected(&guests[1], "Hall.describe", too_long).await.0, 500);
    sleep(Duration::from_millis(300)).await;
    let page = async |after: Option<&str>| {
        let page: Vec<ListedRoom<Value>> = guests[0].request("Lobby.page", after).await.unwrap();
        let mut page = page.into_iter();
        (page.next().map(|room| room.key), page.next())
    };
    let (lake, pond) = page(None).await;
    let pond = pond.unwrap();
    assert_eq!((lake.as_deref(), &*pond.key, &pond.info), (Some("lake"), "pond", &json!({ "size": 8 })));
    assert_eq!((pond.members, pond.members_max, pond.age.as_secs()), (1, PLACES, 60));
    assert_eq!(page(Some("pond")).await, (Some("sea".to_owned()), None));
    assert_eq!(page(Some("sea")).await, (None, None));
}

/// Lists its own service as it ends.
#[derive(Default)]
struct Kiosk {
    has_visitor: bool,
}

#[service(room, ephemeral)]
impl Kiosk {
    #[request(enter = hall)]
    async fn visit(&mut self, Msg(_visit): Msg<Visit>) -> Result<()> {
        self.has_visitor = true;
        Ok(())
    }

    #[shutdown]
    async fn close(&mut self, rooms: Rooms, State(journal): State<Journal>) {
        if self.has_visitor {
            let page = rooms.list::<Value>("Kiosk").page(None, 9).await;
            journal.note(format!("{:?}", page.map_err(|error| error.code())));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopping_server_fails_a_list_instead_of_returning_an_empty_one() {
    let journal = Journal::default();
    let server = App::for_tests().state(journal.clone()).rooms::<Kiosk>().local().await.unwrap();
    let client = server.connect_with(ClientConfig::default()).await.unwrap();
    let visit = Visit { hall: "a".to_owned(), is_refused: false };
    client.request::<()>("Kiosk.visit", visit).await.unwrap();

    server.stop().await;
    assert_eq!(journal.entries(), ["Err(503)"]);
}
