//! A node that has slept past its lease runs a room's code only if the room is still its own.

use std::time::Duration;

use dunlin::{App, Msg, Result, Room, State, TestCluster, service};
use serde::{Deserialize, Serialize};
use tokio::time::{advance, sleep};

use crate::rooms::stored::Shelf;
use crate::support::Journal;

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Default, Serialize, Deserialize)]
struct Auction {
    bids: u32,
}

#[service(room, saved = "1s")]
impl Auction {
    #[request(enter)]
    async fn bid(&mut self, room: Room, Msg(_key): Msg<String>) -> Result<u32> {
        if self.bids == 0 {
            room.set_deadline("close", MINUTE, "Auction.close", &())?;
        }
        self.bids += 1;
        Ok(self.bids)
    }

    #[request(internal)]
    async fn close(&mut self, State(journal): State<Journal>) -> Result<()> {
        journal.note(format!("sold after {} bids", self.bids));
        Ok(())
    }

    #[shutdown]
    async fn dispose(&mut self, State(journal): State<Journal>) {
        journal.note(format!("disposed after {} bids", self.bids));
    }
}

/// Starts a gate, the node `one` with an auction that has one bid, and the empty node `two`.
async fn auction(journal: &Journal) -> TestCluster {
    let shelf = Shelf::default();
    let app = || App::for_tests().rooms::<Auction>().room_store(shelf.clone()).state(journal.clone());
    let mut cluster = TestCluster::new();
    cluster.start("gate", App::for_tests()).await.unwrap();
    cluster.start("one", app()).await.unwrap();
    assert_eq!(bid(&cluster).await, 1);

    cluster.start("two", app()).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    cluster
}

async fn bid(cluster: &TestCluster) -> u32 {
    cluster.connect("gate").await.unwrap().request("Auction.bid", "vase").await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_room_that_was_replaced_runs_neither_its_overdue_deadline_nor_its_hooks() {
    let journal = Journal::default();
    let cluster = auction(&journal).await;
    cluster.cut("one", "gate");
    cluster.cut("one", "two");
    cluster.cut_registry("one");
    sleep(Duration::from_secs(12)).await;
    assert_eq!(bid(&cluster).await, 2);

    cluster.heal();
    cluster.heal_registry("one");
    advance(MINUTE).await;
    sleep(Duration::from_secs(20)).await;
    assert_eq!(journal.entries(), ["sold after 2 bids"]);
}

#[tokio::test(start_paused = true)]
async fn a_room_continues_after_a_pause_even_if_the_registry_stays_down() {
    let journal = Journal::default();
    let cluster = auction(&journal).await;
    for name in ["gate", "one", "two"] {
        cluster.cut_registry(name);
    }

    advance(MINUTE).await;
    sleep(Duration::from_secs(7)).await;
    assert_eq!(journal.entries(), ["sold after 1 bids"]);
}
