//! Turn deadlines and seats through outages.

use std::time::Duration;

use dunlin::{App, Left, LocalClient, Logins, Msg, Result, Room, RoomOpened, Session, State, service};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::matches::{bouts, gate, logged_in, player, seats, wait};
use super::stored::{Mood, Shelf};
use crate::support::Journal;

#[derive(Default, Serialize, Deserialize)]
struct Chess {}

#[service(room, saved = "1s", rejoin = "10s")]
impl Chess {
    #[init]
    async fn start(&mut self, room: Room) -> Result<()> {
        room.set_turn_deadline("turn", Duration::from_secs(30), "Chess.forfeit", &())
    }

    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request(internal)]
    async fn forfeit(&mut self, State(journal): State<Journal>) -> Result<()> {
        journal.note("forfeit".to_owned());
        Ok(())
    }

    #[left]
    async fn left(&mut self, session: Session, why: Left, State(journal): State<Journal>) {
        if why != Left::Replaced {
            journal.note(format!("{} {why:?}", session.uid().unwrap()));
        }
    }

    #[synced]
    fn ends_at(&self, room: &Room) -> Option<u64> {
        room.due_time("turn")
    }
}

fn chess(shelf: &Shelf, journal: &Journal) -> App {
    gate().rooms::<Chess>().state(journal.clone()).room_store(shelf.clone())
}

async fn seated(app: &App, user: &str) -> LocalClient {
    let client = logged_in(app.connect().await.unwrap(), user).await;
    client.request::<()>("Chess.join", "board").await.unwrap();
    client
}

#[tokio::test(start_paused = true)]
async fn a_turn_starts_over_once_each_member_is_back_from_an_outage_or_has_lost_its_seat() {
    for (is_graceful, returns) in [(false, false), (false, true), (true, false), (true, true)] {
        let (shelf, journal) = (Shelf::default(), Journal::default());
        let app = chess(&shelf, &journal);
        let _players = (seated(&app, "ann").await, seated(&app, "bob").await);
        wait(25).await;
        let node = app.local().await.unwrap();
        if is_graceful {
            assert!(node.stop().await.is_clean);
        } else {
            node.abort();
        }
        wait(45).await;

        let app = chess(&shelf, &journal);
        let ann = seated(&app, "ann").await;
        let mut view = ann.sync::<Value>("Chess.join", "board");
        assert_eq!(view.changed().await.unwrap()["ends_at"], json!(null));
        wait(9).await;
        let _bob = if returns { Some(seated(&app, "bob").await) } else { None };
        wait(29).await;
        assert!(view.get().unwrap()["ends_at"].is_u64());
        let mut entries = if returns { vec![] } else { vec!["bob Closed"] };
        assert_eq!(journal.entries(), entries, "graceful: {is_graceful}");
        wait(3).await;
        entries.push("forfeit");
        assert_eq!(journal.entries(), entries, "graceful: {is_graceful}");
    }
}

#[tokio::test(start_paused = true)]
async fn logging_in_again_gains_no_time() {
    let journal = Journal::default();
    let app = chess(&Shelf::default(), &journal).logins(Logins::newest_wins());
    let _ann = seated(&app, "ann").await;
    wait(25).await;
    let _tab = logged_in(app.connect().await.unwrap(), "ann").await;
    wait(6).await;
    assert_eq!(journal.entries(), ["forfeit"]);
}

#[tokio::test(start_paused = true)]
async fn a_room_paces_its_clients_and_keeps_their_seats_in_a_shutdown() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = bouts(Some(&shelf), &journal);
    let ann = player(app.connect().await.unwrap(), "ann").await;
    assert_eq!(ann.expect::<RoomOpened>().await.unwrap().pace_ms, Some(2_000));
    assert!(app.local().await.unwrap().stop().await.is_clean);
    wait(45).await;

    let app = bouts(Some(&shelf), &journal);
    let ann = logged_in(app.connect().await.unwrap(), "ann").await;
    assert_eq!(seats(&ann).await, (1, vec!["ann".to_owned()]));
    assert_eq!(ann.request::<u32>("Bout.join", "ring").await.unwrap(), 1);
    assert!(app.local().await.unwrap().stop().await.is_clean);
    assert_eq!(journal.entries(), ["ann Replaced"]);
}

#[tokio::test(start_paused = true)]
async fn a_member_leaves_in_a_shutdown_whose_last_save_fails() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let app = chess(&shelf, &journal);
    let _ann = seated(&app, "ann").await;
    shelf.set(Mood::Fails);
    assert!(!app.local().await.unwrap().stop().await.is_clean);
    assert_eq!(journal.entries(), ["ann Ended"]);
}

/// Starts `host` and the gates `one` and `two`, and seats Ann through the node `adapter`.
#[cfg(feature = "cluster")]
async fn seated_in_cluster(host: App, adapter: &str) -> (dunlin::TestCluster, LocalClient) {
    let mut cluster = dunlin::TestCluster::new();
    for (name, app) in [("one", gate()), ("two", gate()), ("host", host)] {
        cluster.start(name, app).await.unwrap();
    }
    let ann = logged_in(cluster.connect(adapter).await.unwrap(), "ann").await;
    ann.request::<()>("Chess.join", "board").await.unwrap();
    (cluster, ann)
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_turn_expires_on_time_unless_a_gate_has_frozen_in_its_last_second() {
    for is_frozen in [false, true] {
        let journal = Journal::default();
        let (cluster, _ann) = seated_in_cluster(chess(&Shelf::default(), &journal), "one").await;
        wait(29).await;
        if is_frozen {
            cluster.cut("one", "host");
            cluster.cut_registry("one");
            wait(8).await;
        }
        wait(2).await;
        assert_eq!(journal.entries(), if is_frozen { vec![] } else { vec!["forfeit"] });
    }
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_node_that_disconnects_its_clients_in_isolation_takes_neither_their_turns_nor_their_seats() {
    let journal = Journal::default();
    let host = chess(&Shelf::default(), &journal);
    let (cluster, _ann) = seated_in_cluster(host, "host").await;
    cluster.cut("host", "one");
    cluster.cut("host", "two");
    cluster.cut_registry("host");
    wait(60).await;
    assert!(cluster.connect("host").await.is_err());
    assert_eq!(journal.entries(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_during_a_turn_keeps_the_seats() {
    let journal = Journal::default();
    let app = chess(&Shelf::default(), &journal);
    let _ann = seated(&app, "ann").await;

    assert!(app.local().await.unwrap().stop().await.is_clean);
    assert_eq!(journal.entries(), [""; 0]);
}
