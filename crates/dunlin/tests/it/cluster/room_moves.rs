//! Rooms move to another node when their node stops.

mod stops;
mod unconfirmed;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dunlin::{
    App, Error, Event, LocalClient, Msg, Result, Room, RoomEnded, Session, SessionId, State, TestCluster,
    service,
};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use tokio::time::{Instant, sleep};

use crate::rooms::{because, rejection};
use crate::support::Journal;

/// Adds up, and checks that the numbers of each session arrive once and in order.
#[derive(Default, Serialize, Deserialize)]
struct Sum {
    last: BTreeMap<SessionId, u32>,
    total: u32,
    ticks: u32,
    #[serde(deserialize_with = "reject_cursed")]
    is_cursed: bool,
}

#[derive(Serialize, Deserialize, Event)]
#[event("onTotal")]
struct Total {
    total: u32,
}

#[derive(Serialize, Deserialize)]
struct Status {
    node: String,
    members: usize,
    ticks: u32,
}

struct NodeName(&'static str);

/// Such a value cannot be read on another node.
fn reject_cursed<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    match bool::deserialize(deserializer)? {
        true => Err(D::Error::custom("cursed")),
        false => Ok(false),
    }
}

#[service(room)]
impl Sum {
    #[request(enter)]
    async fn join(&mut self, session: Session, Msg(room): Msg<String>) -> Result<u32> {
        if room == "slow" {
            sleep(Duration::from_millis(1_500)).await;
        }

        self.is_cursed = room.starts_with("cursed");
        self.last.insert(session.id(), 0);
        Ok(self.total)
    }

    #[request]
    async fn add(&mut self, room: Room, session: Session, Msg(number): Msg<u32>) -> Result<u32> {
        let last = self.last.get_mut(&session.id()).ok_or_else(|| Error::internal("unknown member"))?;
        if number != *last + 1 {
            return Err(Error::conflict(format!("{number} follows {last}")));
        }
        *last = number;
        self.total += 1;
        room.broadcast(&Total { total: self.total })?;
        Ok(self.total)
    }

    /// Takes a while.
    #[request]
    async fn think(&mut self, Msg(ms): Msg<u64>) -> Result<u32> {
        sleep(Duration::from_millis(ms)).await;
        self.total += 1;
        Ok(self.total)
    }

    #[request]
    async fn status(&mut self, room: Room, State(name): State<NodeName>) -> Result<Status> {
        Ok(Status { node: name.0.to_owned(), members: room.count(), ticks: self.ticks })
    }

    #[every("100ms")]
    async fn tick(&mut self) {
        self.ticks += 1;
    }

    #[left]
    async fn gone(&mut self, session: Session, State(journal): State<Journal>) {
        self.last.remove(&session.id());
        journal.note(format!("{} has left", session.id()));
    }
}

fn host(name: &'static str, journal: &Journal) -> App {
    App::for_tests().rooms::<Sum>().state(NodeName(name)).state(journal.clone())
}

async fn hosts(names: &[&'static str], journal: &Journal) -> TestCluster {
    let mut cluster = TestCluster::new();
    for name in names {
        cluster.start(name, host(name, journal)).await.unwrap();
    }
    for gate in ["gate-1", "gate-2"] {
        cluster.start(gate, App::for_tests()).await.unwrap();
    }
    cluster
}

/// Makes calls in pairs. Each member receives every total once and in order, and its own totals before the
/// responses.
async fn play(client: LocalClient, room: String, calls: u32) -> LocalClient {
    let mut seen = client.request::<u32>("Sum.join", room).await.unwrap();
    for number in (1..=calls).step_by(2) {
        let (_, total) =
            tokio::join!(client.request::<u32>("Sum.add", number), client.request("Sum.add", number + 1));
        let total: u32 = total.unwrap();
        while seen < total {
            seen += 1;
            assert_eq!(client.expect::<Total>().await.unwrap().total, seen);
        }
        sleep(Duration::from_millis(fastrand::u64(1..20))).await;
    }
    client
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn rooms_move_when_their_node_stops_and_no_call_push_or_member_is_lost() {
    let journal = Journal::default();
    let mut cluster = hosts(&["one", "two"], &journal).await;
    let begin = Instant::now();
    let (mut players, mut moved) = (Vec::new(), 0);
    for number in 0..20 {
        let room = format!("room-{number}");
        // The last client is connected to the node to which the room moves.
        for gate in ["gate-1", "gate-2", "one"] {
            let client = cluster.connect(gate).await.unwrap();
            if gate == "gate-1" {
                client.request::<u32>("Sum.join", room.clone()).await.unwrap();
                moved += usize::from(client.request::<Status>("Sum.status", ()).await.unwrap().node == "two");
            }
            players.push(tokio::spawn(play(client, room.clone(), 200)));
        }
    }
    assert!(moved > 3, "{moved} rooms are on the node that stops");
    sleep(Duration::from_millis(300)).await;
    cluster.stop("two").await;
    let mut clients = Vec::new();
    for player in players {
        clients.push(player.await.unwrap());
    }
    for client in &clients {
        let Status { node, members, ticks } = client.request("Sum.status", ()).await.unwrap();
        assert_eq!((&*node, members), ("one", 3));
        // A moving room pauses briefly.
        let periods = u32::try_from(begin.elapsed().as_millis() / 100).unwrap();
        assert!(ticks <= periods && ticks + 5 >= periods, "{ticks} ticks in {periods} periods");
    }
    assert_eq!(journal.entries(), [""; 0]);
    drop(clients);
    sleep(Duration::from_secs(1)).await;
    let mut left = journal.entries();
    assert_eq!(left.len(), 60);
    left.sort();
    left.dedup();
    assert_eq!(left.len(), 60, "each member leaves once");
}

/// Threads let calls run between the steps of a move.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "real time: runs alone"]
async fn calls_that_cross_the_move_of_their_room_on_other_threads_succeed() {
    let mut cluster = hosts(&["one"], &Journal::default()).await;
    let (is_over, mut players) = (Arc::new(AtomicBool::new(false)), Vec::new());
    for number in 0..100 {
        let (client, is_over) =
            (cluster.connect(["gate-1", "gate-2"][number % 2]).await.unwrap(), is_over.clone());
        client.request::<u32>("Sum.join", format!("room-{}", number % 5)).await.unwrap();
        players.push(tokio::spawn(async move {
            while !is_over.load(Ordering::Relaxed) {
                client.request::<Status>("Sum.status", ()).await.unwrap();
                sleep(Duration::from_millis(fastrand::u64(..30))).await;
            }
        }));
    }
    let names = ["one", "two", "three", "four", "five", "six", "seven"];
    for (name, next) in names.into_iter().zip(&names[1..]) {
        cluster.start(next, host(next, &Journal::default())).await.unwrap();
        cluster.stop(name).await;
    }
    is_over.store(true, Ordering::Relaxed);
    for player in players {
        player.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_with_a_slow_call_moves_after_it_or_ends_with_its_node() {
    let mut cluster = hosts(&["one", "two"], &Journal::default()).await;
    let mut players = Vec::new();
    for (number, think_ms) in (0..12).zip([1_000_u64, 4_000].into_iter().cycle()) {
        let client = cluster.connect("gate-1").await.unwrap();
        client.request::<u32>("Sum.join", format!("room-{number}")).await.unwrap();
        players.push(tokio::spawn(async move {
            assert_eq!(client.request::<u32>("Sum.think", think_ms).await.unwrap(), 1, "it is answered");
            match client.request::<u32>("Sum.think", 1).await {
                Ok(total) => assert_eq!(total, 2),
                Err(error) => {
                    assert_eq!((rejection(&error), think_ms), (because(409, "not_in_room"), 4_000));
                    assert_eq!(client.expect::<RoomEnded>().await.unwrap().reason, "stopped");
                    return None;
                }
            }
            Some(client.request::<Status>("Sum.status", ()).await.unwrap().node)
        }));
    }
    sleep(Duration::from_millis(100)).await;
    cluster.stop("two").await;
    for player in players {
        assert!(player.await.unwrap().is_none_or(|node| node == "one"));
    }
}

#[tokio::test(start_paused = true)]
async fn rooms_that_no_other_node_can_read_end_with_their_node() {
    let journal = Journal::default();
    let mut cluster = hosts(&["one", "two"], &journal).await;
    // A client that is dropped leaves its room.
    let mut others = Vec::new();
    for number in 0..12 {
        let client = cluster.connect("gate-1").await.unwrap();
        client.request::<u32>("Sum.join", format!("cursed-{number}")).await.unwrap();
        if client.request::<Status>("Sum.status", ()).await.unwrap().node == "two" {
            cluster.stop("two").await;
            assert_eq!(client.expect::<RoomEnded>().await.unwrap().reason, "stopped");
            assert_eq!(journal.entries().len(), 1);
            return;
        }
        others.push(client);
    }
    panic!("no room is on the node that stops");
}
