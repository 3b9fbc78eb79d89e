//! What parts read besides the room's value, and the hooks for a player who drops and returns.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{App, Left, Msg, Node, Result, Room, Session, State, Uid, service};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::resumable;
use super::viewer::{Viewer, pause};
use crate::rooms::matches::with_login;
use crate::rooms::stored::Shelf;
use crate::support::Journal;

/// A room's clone, for code that runs outside it.
#[derive(Clone, Default)]
struct Outside(Arc<Mutex<Option<Room>>>);

#[derive(Clone)]
struct Mood(u32);

/// A room without hooks, whose value never changes.
#[derive(Default, Serialize, Deserialize)]
struct Porch;

#[service(room)]
impl Porch {
    #[request(enter)]
    async fn join(
        &mut self,
        room: Room,
        Msg(_key): Msg<String>,
        State(outside): State<Outside>,
    ) -> Result<()> {
        *outside.0.lock().unwrap() = Some(room);
        Ok(())
    }

    #[request(watch)]
    async fn watch(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request(internal)]
    async fn fail(&mut self) -> Result<()> {
        Err(dunlin::Error::conflict("not yet"))
    }

    #[synced]
    fn away(&self, room: &Room) -> usize {
        room.members().iter().filter(|member| !member.is_connected()).count()
    }

    #[synced]
    fn spectators(&self, room: &Room) -> usize {
        room.spectators().len()
    }

    #[synced]
    fn size(&self, room: &Room) -> usize {
        room.members_max()
    }

    #[synced]
    fn due(&self, room: &Room) -> Option<u64> {
        room.due_time("bell")
    }

    #[synced]
    fn mood(&self, session: &Session) -> Option<u32> {
        session.get::<Mood>().map(|mood| mood.0)
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Duel {
    log: Vec<String>,
}

#[service(room)]
impl Duel {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn read(&mut self) -> Result<Vec<String>> {
        Ok(self.log.clone())
    }

    #[dropped]
    async fn pause(&mut self, room: Room, session: Session, Uid(user): Uid, State(journal): State<Journal>) {
        self.log.push(format!("{user} dropped"));
        journal.note(format!("{user} dropped"));
        if room.key() == "harsh" {
            room.remove(&session);
        }
    }

    #[reconnected]
    async fn resume(&mut self, session: Session, Uid(user): Uid) {
        assert!(session.is_connected());
        self.log.push(format!("{user} is back"));
    }

    #[left]
    async fn left(&mut self, Uid(user): Uid, why: Left) {
        if why != Left::Replaced {
            self.log.push(format!("{user} left"));
        }
    }

    #[synced]
    fn log(&self) -> &[String] {
        &self.log
    }
}

fn gate() -> App {
    resumable(with_login(App::for_tests()))
}

fn host(outside: &Outside, journal: &Journal) -> App {
    gate().rooms::<Porch>().rooms::<Duel>().state(outside.clone()).state(journal.clone())
}

fn plain_host() -> App {
    host(&Outside::default(), &Journal::default())
}

async fn player(gate: &Arc<Node>, service: &'static str, key: &str, user: &str) -> Viewer {
    let viewer = Viewer::connect(gate, service).await;
    viewer.client.request::<_, ()>("Gate.login", user).await.unwrap();
    viewer.call("join", key).await;
    viewer.sync(None);
    pause(1_200).await;
    viewer
}

#[tokio::test(start_paused = true)]
async fn a_quiet_room_shows_who_disconnects_and_returns() {
    let node = plain_host().local().await.unwrap();
    let ann = player(&node, "Porch", "pond", "ann").await;
    let bob = player(&node, "Porch", "pond", "bob").await;

    bob.redial(None);
    pause(200).await;
    assert_eq!(ann.value()["away"], 1);
    bob.redial(Some(&node));
    pause(500).await;
    assert_eq!((&ann.value()["away"], &bob.value()["away"]), (&json!(0), &json!(0)));
}

#[tokio::test(start_paused = true)]
async fn parts_follow_spectators_and_what_changes_outside_the_room() {
    let outside = Outside::default();
    let app = host(&outside, &Journal::default());
    let ann = player(&app.local().await.unwrap(), "Porch", "pond", "ann").await;
    let room = outside.0.lock().unwrap().clone().unwrap();
    let member = room.members().remove(0);
    let part = async |name: &str| {
        pause(200).await;
        ann.value()[name].clone()
    };

    let eve = app.connect().await.unwrap();
    eve.request::<()>("Porch.watch", "pond").await.unwrap();
    assert_eq!(part("spectators").await, 1);
    eve.close().await;
    assert_eq!(part("spectators").await, 0);

    room.set_members_max(7);
    assert_eq!(part("size").await, 7);

    member.set(Mood(1));
    assert_eq!(part("mood").await, 1);
    member.with_or_insert(|| Mood(0), |mood| mood.0 += 1);
    assert_eq!(part("mood").await, 2);
    member.take::<Mood>();
    assert_eq!(part("mood").await, json!(null));

    let due = room.set_deadline("bell", Duration::from_secs(1), "Porch.fail", &()).unwrap();
    assert_eq!(part("due").await, due);
    pause(900).await;
    assert_eq!(part("due").await, json!(room.due_time("bell")), "the retry has a new time");
    room.cancel_timer("bell");
    assert_eq!(part("due").await, json!(null));
}

/// Defines a room whose private part counts its rounds in a value of the session.
macro_rules! counting_room {
    ($name:ident) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name;

        #[service(room)]
        impl $name {
            #[request(enter)]
            async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
                Ok(())
            }

            #[synced]
            fn rounds(&self, session: &Session) -> Option<u32> {
                let count = |mood: &mut Mood| {
                    mood.0 += 1;
                    mood.0
                };
                session.with_or_insert(|| Mood(0), count)
            }
        }
    };
}

counting_room!(Attic);
counting_room!(Cellar);

#[tokio::test(start_paused = true)]
async fn two_rooms_whose_parts_touch_one_session_value_come_to_rest() {
    let app = gate().rooms::<Attic>().rooms::<Cellar>();
    let ann = app.connect().await.unwrap();
    let views = ["Attic.join", "Cellar.join"].map(|route| ann.sync::<serde_json::Value>(route, "pond"));
    let rounds = || views.each_ref().map(|view| view.get().unwrap()["rounds"].clone());

    pause(2_000).await;
    let settled = rounds();
    pause(2_000).await;
    assert_eq!(rounds(), settled);
}

#[tokio::test(start_paused = true)]
async fn the_hooks_run_for_a_lasting_drop_and_precede_the_players_calls() {
    let node = plain_host().local().await.unwrap();
    let ann = player(&node, "Duel", "pond", "ann").await;
    let bob = player(&node, "Duel", "pond", "bob").await;

    bob.redial(None);
    pause(500).await;
    bob.redial(Some(&node));
    pause(3_000).await;
    assert_eq!(ann.value()["log"], json!([]));

    bob.redial(None);
    pause(1_200).await;
    assert_eq!(ann.value()["log"], json!(["bob dropped"]));
    bob.redial(Some(&node));
    assert_eq!(bob.call("read", ()).await, json!(["bob dropped", "bob is back"]));

    bob.redial(None);
    pause(120_000).await;
    let _bob = player(&node, "Duel", "pond", "bob").await;
    assert_eq!(ann.value()["log"], json!(["bob dropped", "bob is back", "bob dropped", "bob left"]));
}

#[tokio::test(start_paused = true)]
async fn the_sessions_of_a_user_are_one_player() {
    let node = plain_host().local().await.unwrap();
    let ann = player(&node, "Duel", "pond", "ann").await;
    let first = player(&node, "Duel", "pond", "bob").await;
    let second = player(&node, "Duel", "pond", "bob").await;

    first.redial(None);
    pause(3_000).await;
    assert_eq!(ann.value()["log"], json!([]));

    second.client.close().await;
    pause(3_000).await;
    assert_eq!(ann.value()["log"], json!(["bob dropped"]));

    let _third = player(&node, "Duel", "pond", "bob").await;
    assert_eq!(ann.value()["log"], json!(["bob dropped", "bob is back"]));
}

#[tokio::test(start_paused = true)]
async fn a_player_that_the_hook_removes_enters_as_a_new_one() {
    let node = plain_host().local().await.unwrap();
    let ann = player(&node, "Duel", "harsh", "ann").await;
    let bob = player(&node, "Duel", "harsh", "bob").await;

    bob.redial(None);
    pause(2_000).await;
    let _bob = player(&node, "Duel", "harsh", "bob").await;
    assert_eq!(ann.value()["log"], json!(["bob dropped", "bob left"]));
}

#[tokio::test(start_paused = true)]
async fn a_restored_room_knows_who_had_dropped_and_drops_those_who_stay_away() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let start = async || host(&Outside::default(), &journal).room_store(shelf.clone()).local().await.unwrap();
    let node = start().await;
    let mut players = Vec::new();
    for user in ["ann", "bob", "cid"] {
        players.push(player(&node, "Duel", "pond", user).await);
    }
    players[1].redial(None);
    pause(5_000).await;
    node.abort();
    pause(1_000).await;

    let node = start().await;
    let ann = player(&node, "Duel", "pond", "ann").await;
    assert_eq!(journal.entries(), ["bob dropped", "cid dropped"]);
    let _bob = player(&node, "Duel", "pond", "bob").await;
    assert_eq!(ann.value()["log"], json!(["bob dropped", "cid dropped", "bob is back"]));
}

#[cfg(feature = "cluster")]
mod in_a_cluster {
    use dunlin::TestCluster;

    use super::*;

    async fn cluster() -> TestCluster {
        let mut cluster = TestCluster::new();
        for (name, app) in [("host", plain_host()), ("one", gate()), ("two", gate())] {
            cluster.start(name, app).await.unwrap();
        }
        cluster
    }

    #[tokio::test(start_paused = true)]
    async fn parts_and_hooks_follow_a_player_from_gate_to_gate() {
        for (service, part, away, back) in [
            ("Porch", "away", json!(1), json!(0)),
            ("Duel", "log", json!(["bob dropped"]), json!(["bob dropped", "bob is back"])),
        ] {
            for (from, to) in [("one", "one"), ("one", "two"), ("one", "host"), ("host", "one")] {
                let cluster = cluster().await;
                let ann = player(cluster.node("two"), service, "pond", "ann").await;
                let bob = player(cluster.node(from), service, "pond", "bob").await;

                bob.redial(None);
                pause(2_000).await;
                assert_eq!(ann.value()[part], away, "on {from}");
                bob.redial(Some(cluster.node(to)));
                pause(3_000).await;
                assert_eq!(ann.value()[part], back, "from {from} to {to}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_player_whose_gate_crashes_is_away_until_a_new_session_enters() {
        for (service, part, away, back) in [
            ("Porch", "away", json!(1), json!(0)),
            ("Duel", "log", json!(["bob dropped"]), json!(["bob dropped", "bob is back"])),
        ] {
            let mut cluster = cluster().await;
            let ann = player(cluster.node("two"), service, "pond", "ann").await;
            let _bob = player(cluster.node("one"), service, "pond", "bob").await;

            cluster.kill("one");
            pause(20_000).await;
            assert_eq!(ann.value()[part], away);
            let _bob = player(cluster.node("two"), service, "pond", "bob").await;
            assert_eq!(ann.value()[part], back);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_move_of_the_room_or_the_session_neither_repeats_nor_skips_a_hook() {
        for (stopped, away_ms) in [("host", 100), ("host", 3_000), ("one", 100), ("one", 3_000)] {
            let mut cluster = cluster().await;
            let ann = player(cluster.node("two"), "Duel", "pond", "ann").await;
            let bob = player(cluster.node("one"), "Duel", "pond", "bob").await;
            cluster.start("next", plain_host()).await.unwrap();

            bob.redial(None);
            pause(away_ms).await;
            cluster.stop(stopped).await;
            pause(3_000).await;
            assert_eq!(ann.value()["log"], json!(["bob dropped"]), "{stopped} after {away_ms} ms");

            bob.redial(Some(cluster.node("two")));
            pause(3_000).await;
            let log = json!(["bob dropped", "bob is back"]);
            assert_eq!(ann.value()["log"], log, "{stopped} after {away_ms} ms");
        }
    }
}
