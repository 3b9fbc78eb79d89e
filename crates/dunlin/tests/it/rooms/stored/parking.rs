//! Rooms that keep failing on a single server. The simulation's `parking/` cells have clusters.

use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, FileStore, LocalClient, Msg, Node, Result, RoomCondition, RoomStore, State, service};
use parking_lot::Mutex;
use serde::ser::Error as _;
use serde::{Deserialize, Serialize, Serializer};
use tokio::time::sleep;

use super::{Mood, Shelf};
use crate::rooms::{because, rejected};

/// Where the room `bad` panics, until a test fixes the bug.
#[derive(Clone, Default)]
struct Bug(Arc<Mutex<&'static str>>);

#[derive(Default, Serialize, Deserialize)]
struct Maze {
    steps: u32,
    is_bad: bool,
    #[serde(serialize_with = "unless_set")]
    is_unsavable: bool,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde's signature")]
fn unless_set<S: Serializer>(is_set: &bool, serializer: S) -> std::result::Result<S::Ok, S::Error> {
    if *is_set { Err(S::Error::custom("a socket")) } else { serializer.serialize_bool(false) }
}

impl Maze {
    fn pass(&self, place: &str, bug: &Bug) {
        let is_here = *bug.0.lock() == place;
        assert!(!(self.is_bad && is_here), "no way out");
    }
}

#[service(room, saved = "100ms", idle = "1s")]
impl Maze {
    #[after_init]
    async fn prepare(&mut self, State(bug): State<Bug>) {
        self.pass("load", &bug);
    }

    #[request(enter)]
    async fn walk(&mut self, Msg(key): Msg<String>) -> Result<u32> {
        self.is_bad = key == "bad";
        self.steps += 1;
        Ok(self.steps)
    }

    #[request]
    async fn poke(&mut self, State(bug): State<Bug>) -> Result<()> {
        self.pass("handler", &bug);
        Ok(())
    }

    #[request]
    async fn hold(&mut self, Msg(is_unsavable): Msg<bool>) -> Result<()> {
        self.is_unsavable = is_unsavable;
        Ok(())
    }

    #[every("50ms")]
    async fn tick(&mut self, State(bug): State<Bug>) {
        self.pass("tick", &bug);
    }
}

fn mazes(app: App, store: impl RoomStore, bug: &Bug) -> App {
    app.rooms::<Maze>().room_store(store).state(bug.clone()).configure(|gate| gate.rejects_when_full = false)
}

async fn walk(client: &LocalClient, key: &str) -> Option<u32> {
    client.request("Maze.walk", key).await.ok()
}

/// Keeps entering the bad room, as a client's `stay` does.
async fn insist(client: &LocalClient) {
    for _ in 0..8 {
        walk(client, "bad").await;
        sleep(Duration::from_secs(6)).await;
    }
}

fn conditions(node: &Node) -> Vec<(String, RoomCondition, u32)> {
    node.failing_rooms().into_iter().map(|room| (room.key, room.condition, room.strikes)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_room_that_keeps_panicking_is_parked_across_a_restart_until_it_is_released() {
    for place in ["tick", "load"] {
        let dir = tempfile::tempdir().unwrap();
        let bug = Bug::default();
        let start = || mazes(App::for_tests(), FileStore::open(dir.path()).unwrap(), &bug);

        let app = start();
        let ann = app.connect().await.unwrap();
        walk(&ann, "bad").await;
        walk(&ann, "good").await;
        sleep(Duration::from_secs(3)).await;

        *bug.0.lock() = place;
        let bob = app.connect().await.unwrap();
        insist(&bob).await;
        let node = app.local().await.unwrap();
        assert_eq!(rejected(&bob, "Maze.walk", "bad").await, because(503, "parked"), "{place}");
        assert_eq!(conditions(&node), [("bad".to_owned(), RoomCondition::Parked, 3)]);
        assert!(node.failing_rooms()[0].cause.contains("no way out"));
        assert_eq!(walk(&ann, "good").await, Some(2));

        node.stop().await;
        drop((node, app, ann, bob));
        *bug.0.lock() = "";
        let app = start();
        let ann = app.connect().await.unwrap();
        assert_eq!(rejected(&ann, "Maze.walk", "bad").await, because(503, "parked"));

        assert!(app.local().await.unwrap().release_room("Maze", "bad").await.unwrap());
        assert!(walk(&ann, "bad").await > Some(1), "its state has stayed in the store");
    }
}

#[tokio::test(start_paused = true)]
async fn ending_a_parked_room_deletes_it() {
    let bug = Bug(Arc::new(Mutex::new("tick")));
    let app = mazes(App::for_tests(), Shelf::default(), &bug);
    let ann = app.connect().await.unwrap();
    insist(&ann).await;

    let node = app.local().await.unwrap();
    assert!(node.end_room("Maze", "bad").await.unwrap());
    assert_eq!(conditions(&node), []);
    assert_eq!(walk(&ann, "bad").await, Some(1));
}

#[tokio::test(start_paused = true)]
async fn neither_a_client_nor_an_outage_of_the_store_can_park_a_room() {
    let store = Shelf::default();
    let bug = Bug(Arc::new(Mutex::new("handler")));
    let app = mazes(App::for_tests(), store.clone(), &bug);
    let ann = app.connect().await.unwrap();
    walk(&ann, "bad").await;
    for _ in 0..10 {
        assert_eq!(rejected(&ann, "Maze.poke", ()).await.0, 500);
        sleep(Duration::from_secs(1)).await;
    }

    store.set(Mood::Fails);
    assert_eq!(walk(&ann, "bad").await, Some(2));
    sleep(Duration::from_secs(10)).await;
    *bug.0.lock() = "tick";
    sleep(Duration::from_secs(10)).await;
    assert_eq!(conditions(&app.local().await.unwrap()), []);
    assert_eq!(walk(&ann, "bad").await, Some(3));
}

#[tokio::test(start_paused = true)]
async fn a_room_that_cannot_be_saved_earns_a_strike_and_continues_from_its_last_save() {
    let app = mazes(App::for_tests(), Shelf::default(), &Bug::default());
    let node = app.local().await.unwrap();
    let ann = app.connect().await.unwrap();
    assert_eq!(walk(&ann, "a").await, Some(1));
    sleep(Duration::from_millis(500)).await;

    ann.request::<()>("Maze.hold", true).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(conditions(&node), [("a".to_owned(), RoomCondition::Struck, 1)]);
    assert_eq!(walk(&ann, "a").await, Some(2));
}
