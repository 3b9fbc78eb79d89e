//! Each scheduled call runs once, whenever its room is saved, stopped or moved.

use std::time::Duration;

use dunlin::{App, LocalClient, Msg, Result, Room, service};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{Ledger, stop};
use crate::logs::Lines;
use crate::variants::Variant;

const ROUND: Duration = Duration::from_millis(100);

/// A game whose rounds schedule each other.
#[derive(Default, Serialize, Deserialize)]
struct Game {
    rounds: Vec<u32>,
}

#[service(room, json_fallback, saved = "200ms", mailbox = 2)]
impl Game {
    #[init]
    async fn begin(&mut self, room: Room) -> Result<()> {
        room.later(ROUND, "Game.round", &0)
    }

    #[request(internal)]
    async fn round(&mut self, room: Room, Msg(round): Msg<u32>) -> Result<()> {
        self.rounds.push(round);
        room.later(ROUND, "Game.round", &(round + 1))
    }

    #[request(enter)]
    async fn rounds(&mut self, Msg(_key): Msg<String>) -> Result<Vec<u32>> {
        Ok(self.rounds.clone())
    }

    #[request(to)]
    async fn think(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        sleep(Duration::from_secs(1)).await;
        Ok(())
    }

    /// Schedules a call that names its room.
    #[request]
    async fn remind(&mut self, room: Room, Msg(key): Msg<String>) -> Result<()> {
        room.later(ROUND, "Game.clear", &key)
    }

    #[request(to)]
    async fn clear(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        self.rounds.insert(0, u32::MAX);
        Ok(())
    }
}

fn games(ledger: &Ledger) -> App {
    App::for_tests().rooms::<Game>().room_store(ledger.clone())
}

async fn rounds(client: &LocalClient, key: &str) -> Vec<u32> {
    client.request("Game.rounds", key).await.unwrap()
}

/// Asserts that the rounds continue, with none missing or duplicated.
async fn assert_goes_on(client: &LocalClient) {
    let before = rounds(client, "pond").await.len();
    sleep(ROUND * 10).await;
    let after = rounds(client, "pond").await;
    assert!(after.len() > before + 5 && after.iter().copied().eq((0..).take(after.len())), "{after:?}");
}

/// Lets clients keep the room busy, a second for each.
async fn think(node: &dunlin::Node, clients: usize) {
    for _ in 0..clients {
        let client = node.connect_with(dunlin::ClientConfig::default()).await.unwrap();
        tokio::spawn(async move { client.request::<()>("Game.think", "pond").await });
        sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_rounds_of_a_busy_room_go_on_after_a_crash_and_after_a_stop() {
    for variant in Variant::ALL {
        for (is_crash, after_ms) in
            [true, false].into_iter().flat_map(|is_crash| [450, 1_500, 2_050].map(|ms| (is_crash, ms)))
        {
            let ledger = Ledger::default();
            let app = variant.apply(games(&ledger));
            let (node, ann) = (app.local().await.unwrap(), app.connect().await.unwrap());
            rounds(&ann, "pond").await;
            think(&node, 2).await;
            sleep(Duration::from_millis(after_ms)).await;
            if is_crash {
                node.abort();
            } else {
                stop(app).await;
            }
            assert_goes_on(&variant.apply(games(&ledger)).connect().await.unwrap()).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_scheduled_call_waits_for_a_place_in_a_full_mailbox() {
    let (lines, _guard) = Lines::caught();
    let app = games(&Ledger::default());
    let ann = app.connect().await.unwrap();
    rounds(&ann, "pond").await;
    let node = app.local().await.unwrap();
    think(&node, 3).await;
    // Another call takes the place that the first one leaves.
    sleep(Duration::from_millis(997)).await;
    think(&node, 6).await;
    sleep(Duration::from_secs(8)).await;
    assert_goes_on(&ann).await;
    assert_eq!(lines.with("scheduled call"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_scheduled_call_that_names_a_room_runs_once_and_one_that_is_rejected_is_dropped() {
    let (lines, _guard) = Lines::caught();
    let app = games(&Ledger::default());
    let ann = app.connect().await.unwrap();
    rounds(&ann, "lake").await;
    rounds(&ann, "pond").await;
    for key in ["pond", "lake", "nowhere", ""] {
        ann.request::<()>("Game.remind", key).await.unwrap();
    }
    sleep(Duration::from_millis(5_050)).await;
    for key in ["pond", "lake"] {
        assert_eq!(rounds(&ann, key).await[..2], [u32::MAX, 0]);
    }
    assert_eq!(lines.with("a room's scheduled call failed").len(), 2);
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn the_rounds_of_a_busy_room_go_on_after_its_moves() {
    let (ledger, mut cluster) = (Ledger::default(), dunlin::TestCluster::new());
    cluster.start("gate", App::for_tests()).await.unwrap();
    cluster.start("one", games(&ledger)).await.unwrap();
    let ann = cluster.connect("gate").await.unwrap();
    rounds(&ann, "pond").await;
    for (old, new) in [("one", "two"), ("two", "three")] {
        cluster.start(new, games(&ledger)).await.unwrap();
        think(cluster.node("gate"), 2).await;
        cluster.stop(old).await;
        sleep(Duration::from_secs(3)).await;
        assert_goes_on(&ann).await;
    }
}
