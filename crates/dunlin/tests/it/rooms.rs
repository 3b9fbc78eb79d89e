//! Rooms on one node: who may enter, what happens when a room ends, and the guarantees for members.

#[cfg(feature = "cluster")]
mod blackouts;
mod ending;
mod idle;
mod lobby;
mod locks;
pub(crate) mod matches;
mod openings;
pub(crate) mod order;
mod outside;
mod seats;
pub(crate) mod stored;
mod survival;
mod threads;
mod turns;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use dunlin::{
    App, CallError, Error, Left, LocalClient, Msg, Raw, Result, Room, Rooms, RouteOptions, Session, State,
    service,
};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::support::Journal;
use crate::variants::Variant;

/// A table for three players, which records its events.
#[derive(Default)]
struct Table {
    players: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Join {
    table: String,
    name: String,
}

#[service(room, ephemeral, client, json_fallback, members_max = 3, idle = "30s")]
impl Table {
    #[init]
    async fn open(&mut self, room: Room, State(journal): State<Journal>) -> Result<()> {
        if room.key() == "cursed" {
            return Err(Error::new(1001, "no table of this name"));
        }
        journal.note(format!("{} opens", room.key()));
        Ok(())
    }

    /// Adds a player, after a second if the name asks for that.
    #[request(enter = table)]
    async fn join(&mut self, room: Room, Msg(join): Msg<Join>) -> Result<Vec<String>> {
        match &*join.name {
            "nobody" => return Err(Error::new(1002, "no name")),
            "slow" => sleep(Duration::from_secs(1)).await,
            _ => {}
        }
        assert!(self.players.len() < 3, "over-full: {:?} in {}", self.players, room.key());
        if !self.players.contains(&join.name) {
            self.players.push(join.name);
        }
        Ok(self.players.clone())
    }

    #[request(join)]
    async fn rejoin(&mut self, Msg(_table): Msg<String>) -> Result<usize> {
        Ok(self.players.len())
    }

    /// The players of a table. The caller need not be one of them.
    #[request(to = table)]
    async fn watch(&mut self, Msg(join): Msg<Join>) -> Result<(String, usize)> {
        Ok((join.name, self.players.len()))
    }

    #[request(create)]
    async fn create(&mut self, room: Room) -> Result<String> {
        Ok(room.key().to_owned())
    }

    #[request]
    async fn count(&mut self, room: Room) -> Result<(String, usize)> {
        Ok((room.key().to_owned(), room.count()))
    }

    #[request]
    async fn stand_up(&mut self, room: Room, session: Session) -> Result<bool> {
        Ok(room.remove(&session))
    }

    #[request(internal)]
    async fn pay(&mut self, Msg(coins): Msg<u32>) -> Result<u32> {
        Ok(coins * u32::try_from(self.players.len()).unwrap_or_default())
    }

    #[left]
    async fn gone(&mut self, room: Room, _session: Session, why: Left, State(journal): State<Journal>) {
        // A real game would find the player by the session. Here any player will do.
        self.players.pop();
        journal.note(format!("one of {} is gone: {why:?}", room.key()));
    }

    #[shutdown]
    async fn close(&mut self, room: Room, State(journal): State<Journal>) {
        journal.note(format!("{} closes", room.key()));
    }
}

pub(crate) fn tables() -> (App, Journal) {
    let journal = Journal::default();
    let pay =
        |rooms: Rooms, Msg(table): Msg<String>| async move { TableClient::pay(&rooms.room(table), &5).await };
    let app = App::for_tests().rooms::<Table>().state(journal.clone());
    (app.route_with("Shop.pay", RouteOptions::default().json_fallback(), pay), journal)
}

pub(crate) async fn join(client: &LocalClient, table: &str, name: &str) -> Result<usize, (u32, String)> {
    let response = client.request::<Vec<String>>("Table.join", json!({ "table": table, "name": name })).await;
    response.map(|players| players.len()).map_err(|error| rejection(&error))
}

/// A rejected call's code and reason.
pub(crate) fn rejection(error: &CallError) -> (u32, String) {
    let CallError::Server { code, details, .. } = error else { panic!("{error}") };
    let reason = details.as_ref().and_then(|details| details["reason"].as_str());
    (*code, reason.unwrap_or_default().to_owned())
}

pub(crate) async fn rejected(client: &LocalClient, route: &str, body: impl Serialize) -> (u32, String) {
    rejection(&client.request::<IgnoredAny>(route, body).await.unwrap_err())
}

pub(crate) fn because(code: u32, reason: &str) -> (u32, String) {
    (code, reason.to_owned())
}

#[tokio::test(start_paused = true)]
async fn each_key_has_a_room_of_its_own_and_calls_go_to_the_one_that_the_session_is_in() {
    for variant in Variant::ALL {
        let app = variant.apply(tables().0);
        let (ann, bob, cid) =
            (app.connect().await.unwrap(), app.connect().await.unwrap(), app.connect().await.unwrap());
        assert_eq!(join(&ann, "pond", "ann").await, Ok(1));
        assert_eq!(join(&bob, "pond", "bob").await, Ok(2));
        assert_eq!(join(&cid, "lake", "cid").await, Ok(1));
        let count =
            async |client: &LocalClient| client.request::<(String, usize)>("Table.count", ()).await.unwrap();
        assert_eq!((count(&ann).await, count(&cid).await), (("pond".to_owned(), 2), ("lake".to_owned(), 1)));
        // Entering the same room again is an ordinary call.
        assert_eq!(join(&ann, "pond", "ann").await, Ok(2));
        assert_eq!(count(&bob).await, ("pond".to_owned(), 2));
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_leaves_its_room_before_the_next_ones_handler_decides() {
    let (app, journal) = tables();
    let (ann, bob) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    join(&ann, "pond", "ann").await.unwrap();
    join(&bob, "pond", "bob").await.unwrap();
    assert_eq!(join(&ann, "lake", "nobody").await, Err(because(1002, "")));
    assert_eq!(rejected(&ann, "Table.count", ()).await, because(409, "not_in_room"));
    join(&ann, "lake", "ann").await.unwrap();
    assert_eq!(ann.request::<(String, usize)>("Table.count", ()).await.unwrap(), ("lake".to_owned(), 1));
    assert_eq!(bob.request::<(String, usize)>("Table.count", ()).await.unwrap(), ("pond".to_owned(), 1));
    drop(bob);
    sleep(Duration::from_secs(1)).await;
    // The rejected call had opened the lake. That room has ended, and another one was opened.
    let happened = [
        "pond opens",
        "lake opens",
        "one of pond is gone: Changed",
        "lake closes",
        "lake opens",
        "one of pond is gone: Closed",
    ];
    assert_eq!(journal.entries(), happened);
}

#[tokio::test(start_paused = true)]
async fn a_room_never_exceeds_its_limit_and_a_leaving_member_frees_a_place() {
    let (app, _) = tables();
    let mut clients = Vec::new();
    for _ in 0..5 {
        clients.push(app.connect().await.unwrap());
    }
    // All at once, while the first call is still running.
    let names = ["slow", "ann", "bob", "cid", "dan"];
    let joining = clients.iter().zip(names).map(|(client, name)| join(client, "pond", name));
    let joined = futures_util::future::join_all(joining).await;
    assert_eq!(joined, [Ok(1), Ok(2), Ok(3), Err(because(409, "full")), Err(because(409, "full"))]);
    assert!(clients[0].request::<bool>("Table.stand_up", ()).await.unwrap());
    assert_eq!(rejected(&clients[0], "Table.count", ()).await, because(409, "not_in_room"));
    assert_eq!(join(&clients[3], "pond", "cid").await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn calls_without_a_room_or_to_a_wrong_one_are_rejected_with_a_reason() {
    let (app, journal) = tables();
    let client = app.connect().await.unwrap();
    assert_eq!(rejected(&client, "Table.count", ()).await, because(409, "not_in_room"));
    assert_eq!(rejected(&client, "Table.rejoin", "pond").await, because(404, "no_room"));
    let watch = json!({ "table": "pond", "name": "ann" });
    assert_eq!(rejected(&client, "Table.watch", &watch).await, because(404, "no_room"));
    for key in [String::new(), "x".repeat(129)] {
        assert_eq!(join(&client, &key, "ann").await, Err(because(400, "")), "{} bytes", key.len());
    }
    assert_eq!(journal.entries(), [""; 0], "no room was opened");
    join(&client, &"x".repeat(128), "ann").await.unwrap();
    let other = app.connect().await.unwrap();
    join(&other, "pond", "bob").await.unwrap();
    assert_eq!(
        client.request::<(String, usize)>("Table.watch", &watch).await.unwrap(),
        ("ann".to_owned(), 1)
    );
    assert_eq!(
        client.request::<(String, usize)>("Table.count", ()).await.unwrap().0.len(),
        128,
        "it only looked"
    );
    assert_eq!(client.request::<usize>("Table.rejoin", "pond").await.unwrap(), 1);
    assert_eq!(client.request::<(String, usize)>("Table.count", ()).await.unwrap(), ("pond".to_owned(), 2));
}

#[tokio::test(start_paused = true)]
async fn an_error_of_init_reaches_all_who_wanted_the_room_and_leaves_nothing() {
    let (app, journal) = tables();
    let (ann, bob) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    let both = tokio::join!(join(&ann, "cursed", "ann"), join(&bob, "cursed", "bob"));
    assert_eq!(both, (Err(because(1001, "")), Err(because(1001, ""))));
    assert_eq!(rejected(&ann, "Table.rejoin", "cursed").await, because(404, "no_room"));
    assert_eq!(journal.entries(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_session_opens_ten_rooms_a_minute_and_enters_as_many_as_it_likes() {
    let (app, _) = tables();
    let (client, other) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    let mut keys = std::collections::BTreeSet::new();
    for _ in 0..10 {
        keys.insert(client.request::<String>("Table.create", ()).await.unwrap());
    }
    assert!(keys.len() == 10 && keys.iter().all(|key| key.len() == 32), "{keys:?}");
    assert_eq!(rejected(&client, "Table.create", ()).await, because(429, "rooms"));
    join(&other, "pond", "ann").await.unwrap();
    join(&client, "pond", "bob").await.unwrap();
    sleep(Duration::from_secs(61)).await;
    client.request::<String>("Table.create", ()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn other_services_call_rooms_by_their_keys_and_clients_cannot_call_what_is_internal() {
    for variant in Variant::ALL {
        let app = variant.apply(tables().0);
        let client = app.connect().await.unwrap();
        assert_eq!(rejected(&client, "Shop.pay", "pond").await, because(404, "no_room"));
        join(&client, "pond", "ann").await.unwrap();
        assert_eq!(client.request::<u32>("Shop.pay", "pond").await.unwrap(), 5);
        assert_eq!(rejected(&client, "Table.pay", 5).await.0, 404);
        let rooms = app.local().await.unwrap().rooms();
        let players =
            rooms.call::<Vec<String>>("Table.join", &json!({ "table": "lake", "name": "bot" })).await;
        assert_eq!(players.unwrap(), ["bot"], "a node may open a room");
        let count = rooms.room("lake").call::<(String, usize)>("Table.count", &()).await;
        assert_eq!(count.unwrap(), ("lake".to_owned(), 0), "and does not enter it");
    }
}

/// A service whose sessions can be in any number of rooms.
struct Channel(Arc<AtomicU32>);

#[service(room, ephemeral, many, mailbox = 4)]
impl Channel {
    #[request(enter)]
    async fn subscribe(&mut self, room: Room, Msg(_channel): Msg<String>) -> Result<usize> {
        Ok(room.count())
    }

    #[notify(to)]
    async fn count(&mut self, room: Room, Msg(_channel): Msg<String>) {
        self.0.fetch_add(u32::try_from(room.count()).unwrap_or_default(), Ordering::Relaxed);
    }
}

#[tokio::test(start_paused = true)]
async fn with_many_a_session_stays_in_the_rooms_that_it_has_entered_before() {
    let counted: Arc<AtomicU32> = Arc::default();
    let counting = counted.clone();
    let app = App::for_tests().rooms_with(move || Channel(counting.clone()));
    let client = app.connect().await.unwrap();
    for channel in ["news", "sport"] {
        assert_eq!(client.request::<usize>("Channel.subscribe", channel).await.unwrap(), 0);
    }
    for channel in ["news", "sport"] {
        client.notify("Channel.count", channel).await.unwrap();
    }
    assert_eq!(client.request::<usize>("Channel.subscribe", "news").await.unwrap(), 1);
    sleep(Duration::from_millis(10)).await;
    assert_eq!(counted.load(Ordering::Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn a_room_and_an_ordinary_service_are_called_side_by_side() {
    let app = tables().0.route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) });
    let client = app.connect().await.unwrap();
    join(&client, "pond", "ann").await.unwrap();
    assert_eq!(client.request::<Value>("Echo.ping", 7).await.unwrap(), 7);
    let routes = app.routes().unwrap();
    let route = routes.iter().find(|route| &*route.name == "Table.join").unwrap();
    assert!(route.is_serial && route.payload_type.is_some_and(|name| name.ends_with("Join")));
}
