//! Moves whose confirmation never reaches the old host, which then resumes a room that has already moved.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use dunlin::{App, LocalClient, Msg, Result, TestCluster, service};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

thread_local! {
    /// The cluster whose node `next` falls silent toward `host` as soon as it reads a room.
    static DOOMED: RefCell<Option<Rc<TestCluster>>> = RefCell::default();
    /// Whether the next read is only a host's check of what it has written.
    static IS_READ_BACK: Cell<bool> = Cell::default();
}

#[derive(Default, Clone, Serialize, Deserialize)]
#[serde(from = "u32", into = "u32")]
struct Tally(u32);

impl From<Tally> for u32 {
    fn from(tally: Tally) -> Self {
        IS_READ_BACK.set(true);
        tally.0
    }
}

impl From<u32> for Tally {
    fn from(count: u32) -> Self {
        if !IS_READ_BACK.take()
            && let Some(cluster) = DOOMED.take()
        {
            cluster.cut_one_way("next", "host");
        }
        Self(count)
    }
}

#[service(room, rejoin = "60s")]
impl Tally {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn add(&mut self) -> Result<u32> {
        self.0 += 1;
        Ok(self.0)
    }

    #[synced]
    fn count(&self) -> u32 {
        self.0
    }
}

/// Keeps adding. Returns whether an acknowledged call was lost, which the client must have reported.
async fn play(client: LocalClient, key: String) -> bool {
    let tally = client.sync::<Value>("Tally.join", &key);
    let until = Instant::now() + 70 * SECOND;
    let mut counts = Vec::new();
    while Instant::now() < until {
        sleep(SECOND).await;
        counts.extend(client.request::<u32>("Tally.add", ()).await.ok());
    }

    let has_lost = !counts.is_sorted_by(|count, next| count < next);
    assert_eq!(tally.take_undone_calls(), has_lost, "room {key} counted {counts:?}");
    has_lost
}

/// Cuts the link during the first move of a rebalancing. Returns whether any player lost a call.
async fn loses_calls_in_a_move() -> bool {
    let mut cluster = TestCluster::new();
    cluster.start("gate", App::for_tests()).await.unwrap();
    cluster.start("host", App::for_tests().rooms::<Tally>()).await.unwrap();
    let mut players = Vec::new();
    for key in 0..4 {
        players.push(tokio::spawn(play(cluster.connect("gate").await.unwrap(), key.to_string())));
    }
    sleep(SECOND).await;

    // A starting node also reads rooms, to check their format. Rebalancing begins 30 s later.
    cluster.start("next", App::for_tests().rooms::<Tally>()).await.unwrap();
    let cluster = Rc::new(cluster);
    sleep(10 * SECOND).await;
    DOOMED.set(Some(cluster.clone()));
    sleep(45 * SECOND).await;
    cluster.heal();

    let losses: Vec<bool> = join_all(players).await.into_iter().map(|lost| lost.unwrap()).collect();
    losses.contains(&true)
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn members_learn_that_their_calls_to_the_old_host_were_undone() {
    // The old host learns of the move from the key's owner, unless that is `next`: in one cluster of three.
    for _ in 0..60 {
        if loses_calls_in_a_move().await {
            return;
        }
    }
    panic!("the old host never resumed a room that had moved");
}
