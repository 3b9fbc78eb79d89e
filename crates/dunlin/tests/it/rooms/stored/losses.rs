//! A room's last save is retried. If the room is lost anyway, it is logged, and shutdown counts it once.

use std::time::Duration;

use dunlin::{App, Msg, Node, Result, Room, RoomToken, State, service};
use serde::{Deserialize, Serialize, Serializer};
use tokio::time::{Instant, sleep};

use super::{Ledger, Mood, Shelf, enter, pay, vaults};
use crate::logs::Lines;
use crate::support::Journal;

const KEYS: [&str; 3] = ["lake", "pond", "sea"];

async fn open_rooms(node: &Node, route: &str) {
    for key in KEYS {
        node.rooms().call::<(u32, usize)>(route, &key).await.unwrap();
    }
}

#[track_caller]
fn assert_each_is_named_once(lines: &Lines, cause: &str) {
    let lost = lines.with("lost a room");
    let names = |key| lost.iter().any(|line| line.contains(&format!("key={key:?}")) && line.contains(cause));
    assert!(lost.len() == KEYS.len() && KEYS.into_iter().all(names), "{lost:#?}");
}

/// Gives all stored rooms the greatest token, as later rooms on another node would.
fn supersede(shelf: &Shelf) {
    for key in KEYS {
        let later = (RoomToken::from_bytes([255; 16]), "{}".into());
        shelf.lock().rooms.insert(("Vault".to_owned(), key.to_owned()), later);
    }
}

#[tokio::test(start_paused = true)]
async fn a_save_without_a_response_does_not_lose_the_room_in_a_stop() {
    // The save that hangs is the last one, or one that began before the stop.
    for before_stop in [0, 11] {
        let ledger = Ledger::default();
        let app = vaults(ledger.clone(), &Journal::default()).configure(|gate| gate.stop_delay = None);
        let (ann, node) = (app.connect().await.unwrap(), app.local().await.unwrap());
        enter(&ann, "pond").await;
        ledger.delay_next_save(Duration::from_secs(3_600));
        sleep(Duration::from_secs(before_stop)).await;
        pay(&ann, 5).await;
        let began = Instant::now();
        assert_eq!(node.stop().await.to_string(), "nothing was lost");
        assert!(began.elapsed() < Duration::from_secs(3), "{:?}", began.elapsed());
        assert!(ledger.text("pond").unwrap().contains(r#""coins":5"#));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_with_a_hung_store_counts_each_room_once_and_ends_in_its_time() {
    // With the shorter timeout the rooms are still open at the deadline, and their saves fail after it.
    for (stop_timeout, longest) in [(10_000, 8_000), (6_500, 7_800)] {
        let (shelf, (lines, _guard)) = (Shelf::default(), Lines::caught());
        let app = vaults(shelf.clone(), &Journal::default())
            .configure(|gate| gate.stop_timeout = Duration::from_millis(stop_timeout));
        let node = app.local().await.unwrap();
        open_rooms(&node, "Vault.enter").await;
        shelf.set(Mood::Hangs);
        sleep(Duration::from_secs(11)).await;
        let began = Instant::now();
        assert_eq!(node.stop().await.to_string(), "rooms not moved or saved: 3");
        assert!(began.elapsed() < Duration::from_millis(longest), "{:?}", began.elapsed());
        assert_each_is_named_once(&lines, "the store");
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_names_each_superseded_room_and_a_later_stop_is_clean() {
    let (shelf, (lines, _guard)) = (Shelf::default(), Lines::caught());
    let app = vaults(shelf.clone(), &Journal::default());
    let node = app.local().await.unwrap();
    open_rooms(&node, "Vault.enter").await;
    supersede(&shelf);
    sleep(Duration::from_secs(11)).await;
    assert_each_is_named_once(&lines, "superseded");
    assert!(node.stop().await.is_clean);
}

/// A service that delays ending the rooms at shutdown.
struct Porter;

#[service]
impl Porter {
    #[before_shutdown]
    async fn lock_up(&self) {
        sleep(Duration::from_secs(2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_is_superseded_during_a_stop_is_a_loss() {
    // The store rejects the last save, or a periodic one while the hook runs.
    for before_stop in [0, 9] {
        let (shelf, (lines, _guard)) = (Shelf::default(), Lines::caught());
        let app = vaults(shelf.clone(), &Journal::default()).service(Porter);
        let node = app.local().await.unwrap();
        open_rooms(&node, "Vault.enter").await;
        supersede(&shelf);
        sleep(Duration::from_secs(before_stop)).await;
        assert_eq!(node.stop().await.to_string(), "rooms not moved or saved: 3");
        assert_each_is_named_once(&lines, "superseded");
    }
}

/// A room that cannot be written.
#[derive(Default, Deserialize)]
struct Knot;

impl Serialize for Knot {
    fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        Err(serde::ser::Error::custom("it is tangled"))
    }
}

#[service(room, saved = "10s", idle = "30s")]
impl Knot {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<(u32, usize)> {
        Ok((0, 0))
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_names_each_room_that_ends_because_it_cannot_be_written() {
    let cases =
        [(0, "rooms not moved or saved: 3", "cannot be written"), (60, "nothing was lost", "aborted")];
    for (before_stop, lost, cause) in cases {
        let (lines, _guard) = Lines::caught();
        let app = App::for_tests().rooms::<Knot>().room_store(Shelf::default());
        let node = app.local().await.unwrap();
        open_rooms(&node, "Knot.enter").await;
        sleep(Duration::from_secs(before_stop)).await;
        assert_eq!(node.stop().await.to_string(), lost);
        assert_each_is_named_once(&lines, cause);
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_names_all_of_many_rooms_that_are_lost_at_once() {
    let (lines, _guard) = Lines::caught();
    let app = App::for_tests().rooms::<Knot>().room_store(Shelf::default());
    let node = app.local().await.unwrap();
    for key in 0..25 {
        node.rooms().call::<(u32, usize)>("Knot.enter", &key.to_string()).await.unwrap();
    }
    assert_eq!(node.stop().await.to_string(), "rooms not moved or saved: 25");
    assert_eq!(lines.with("lost a room").len(), 25);
}

/// A room that aborts when a member leaves.
#[derive(Default, Serialize, Deserialize)]
struct Fragile {}

#[service(room, saved = "10s")]
impl Fragile {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(0)
    }

    #[left]
    async fn gone(&mut self, room: Room, State(journal): State<Journal>) {
        journal.note("left");
        room.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn a_left_hook_that_aborts_in_a_stop_is_the_last_hook_and_the_room_counts_as_lost() {
    let journal = Journal::default();
    let app = App::for_tests().rooms::<Fragile>().room_store(Shelf::default()).state(journal.clone());
    let clients = [app.connect().await.unwrap(), app.connect().await.unwrap()];
    for client in &clients {
        let _: u32 = client.request("Fragile.enter", "pond").await.unwrap();
    }
    let node = app.local().await.unwrap();
    assert_eq!(node.stop().await.to_string(), "rooms not moved or saved: 1");
    assert_eq!(journal.entries(), ["left"]);
}
