//! `find` stops opening rooms for a map that keeps failing, but not for one that a player keeps breaking.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use dunlin::{App, Msg, Node, Result, Room, State, TestCluster, service};
use dunlin_matchmaking::Matchmaker;
use serde_json::{Value, json};

use crate::matchmaking::support::pause;

/// Counts the rooms that have opened.
#[derive(Clone, Default)]
struct Opened(Arc<AtomicUsize>);

#[derive(Default)]
struct Quest {
    is_broken: bool,
}

#[service(room, ephemeral)]
impl Quest {
    #[request(internal, open)]
    async fn open(&mut self, room: Room, State(opened): State<Opened>, Msg(wish): Msg<Value>) -> Result<()> {
        opened.0.fetch_add(1, Ordering::Relaxed);
        self.is_broken = wish["map"] == "swamp";
        room.set_info(&wish)
    }

    #[request(join)]
    async fn sabotage(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        self.is_broken = true;
        Ok(())
    }

    #[every("50ms")]
    async fn tick(&mut self, room: Room) {
        if self.is_broken {
            room.strike("its search has no end");
        }
    }
}

fn game(opened: &Opened) -> App {
    App::for_tests().rooms::<Quest>().rooms::<Matchmaker>().state(opened.clone())
}

/// Returns the room's key, or the error's reason.
async fn find(node: &Node, user: &str, map: &str) -> Result<String, Value> {
    pause(1.0).await;
    let found = Matchmaker::find(&node.rooms(), "Quest.open", &json!({ "map": map }), &[user]).await;
    found.map_err(|error| error.details().unwrap()["reason"].clone())
}

#[tokio::test(start_paused = true)]
async fn a_failing_map_gets_three_rooms_until_they_are_released() {
    let opened = Opened::default();
    let mut cluster = TestCluster::new();
    for name in ["a", "b"] {
        cluster.start(name, game(&opened)).await.unwrap();
    }
    let node = cluster.node("a");

    for user in ["ann", "bob"] {
        find(node, user, "swamp").await.unwrap();
    }
    for user in ["ann", "ann", "bob", "cy"] {
        assert_eq!(find(node, user, "swamp").await, Err(json!("parked")), "{user}");
    }
    assert_eq!(opened.0.load(Ordering::Relaxed), 3);
    find(node, "ann", "meadow").await.unwrap();

    for room in node.failing_rooms() {
        assert!(node.release_room(&room.service, &room.key).await.unwrap());
    }
    find(node, "cy", "swamp").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_player_who_breaks_each_room_of_a_map_locks_no_one_out() {
    let app = game(&Opened::default());
    let node = app.local().await.unwrap();

    for _ in 0..6 {
        let key = find(&node, "ann", "meadow").await.unwrap();
        let mallory = app.connect().await.unwrap();
        mallory.request::<()>("Quest.sabotage", key).await.unwrap();
    }
    pause(1.0).await;
    assert_eq!(node.failing_rooms().len(), 6);
}
