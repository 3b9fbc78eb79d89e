//! How rooms end, and what happens to their members, calls and values.

use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, Error, Event, Left, Msg, Result, Room, RoomEnded, Session, State, service};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{because, join, rejected, tables};
use crate::support::Journal;

/// Its clones are counted, to find out which rooms still exist.
#[derive(Clone, Default)]
struct Witness(Arc<()>);

/// A match that ends itself.
struct Match {
    rounds: u32,
    _witness: Witness,
}

#[derive(Serialize, Deserialize, Event)]
#[event("onRound")]
struct Round {
    number: u32,
}

#[service(room, ephemeral)]
impl Match {
    #[request(enter)]
    async fn play(&mut self, Msg(key): Msg<String>) -> Result<u32> {
        if key == "refusing" { Err(Error::forbidden("not here")) } else { Ok(self.rounds) }
    }

    /// Starts rounds of 10 s each.
    #[request]
    async fn begin(&mut self, room: Room) -> Result<()> {
        room.later(Duration::from_secs(10), "Match.next_round", &3)
    }

    /// Takes a second, so that calls can wait behind it.
    #[request]
    async fn end(&mut self, room: Room) -> Result<()> {
        sleep(Duration::from_secs(1)).await;
        room.end();
        Ok(())
    }

    #[request(internal)]
    async fn next_round(&mut self, room: Room, Msg(rounds_max): Msg<u32>) -> Result<()> {
        self.rounds += 1;
        room.broadcast(&Round { number: self.rounds })?;
        if self.rounds == rounds_max {
            room.end();
            return Ok(());
        }
        room.later(Duration::from_secs(10), "Match.next_round", &rounds_max)
    }

    #[left]
    async fn gone(&mut self, why: Left, _session: Session, State(journal): State<Journal>) {
        journal.note(format!("{why:?}"));
    }

    #[before_shutdown]
    async fn warn(&mut self, room: Room, State(journal): State<Journal>) {
        journal.note(format!("stops with {}", room.count()));
    }

    #[shutdown]
    async fn close(&mut self, room: Room, State(journal): State<Journal>) {
        journal.note(format!("closes with {}", room.count()));
    }
}

fn matches() -> (App, Journal, Witness) {
    let (journal, witness) = (Journal::default(), Witness::default());
    let seen = witness.clone();
    let app = App::for_tests()
        .rooms_with(move || Match { rounds: 0, _witness: seen.clone() })
        .state(journal.clone());
    (app, journal, witness)
}

/// Number of rooms. The test and the function that creates rooms have a clone as well.
fn rooms(witness: &Witness) -> usize {
    Arc::strong_count(&witness.0) - 2
}

#[tokio::test(start_paused = true)]
async fn a_room_without_members_and_calls_ends_after_its_time_and_a_lost_player_finds_it_before() {
    let (app, journal) = tables();
    let ann = app.connect().await.unwrap();
    join(&ann, "pond", "ann").await.unwrap();
    sleep(Duration::from_secs(300)).await;
    drop(ann);
    sleep(Duration::from_secs(29)).await;
    let ann = app.connect().await.unwrap();
    join(&ann, "pond", "ann").await.unwrap();
    assert_eq!(journal.entries(), ["pond opens", "one of pond is gone: Closed"]);
    drop(ann);
    sleep(Duration::from_secs(31)).await;
    assert_eq!(journal.entries().last().unwrap(), "pond closes");
}

#[tokio::test(start_paused = true)]
async fn members_get_an_event_when_their_room_ends_and_waiting_calls_go_to_the_next_one() {
    let (app, journal, witness) = matches();
    let (ann, bob, cid) =
        (app.connect().await.unwrap(), app.connect().await.unwrap(), app.connect().await.unwrap());
    for client in [&ann, &bob] {
        client.request::<u32>("Match.play", "pond").await.unwrap();
    }
    let (ended, waited, entered) = tokio::join!(
        ann.request::<IgnoredAny>("Match.end", ()),
        // Queued behind the call that ends the room: a member's call, and one that enters.
        rejected(&bob, "Match.begin", ()),
        cid.request::<u32>("Match.play", "pond")
    );
    ended.unwrap();
    assert_eq!(waited, because(409, "not_in_room"));
    entered.unwrap();
    for client in [&ann, &bob] {
        let event: RoomEnded = client.expect().await.unwrap();
        assert_eq!((&*event.service, &*event.room, &*event.reason), ("Match", "pond", "closed"));
    }
    assert_eq!(journal.entries(), ["Ended", "Ended", "closes with 0"]);
    assert!(cid.try_push().is_none(), "its room is another one");
    assert_eq!(rooms(&witness), 1);
}

#[tokio::test(start_paused = true)]
async fn a_room_calls_itself_later_until_it_ends() {
    let (app, _, witness) = matches();
    let ann = app.connect().await.unwrap();
    ann.request::<u32>("Match.play", "pond").await.unwrap();
    let start = Instant::now();
    ann.request::<IgnoredAny>("Match.begin", ()).await.unwrap();
    for number in 1..=3 {
        sleep(Duration::from_secs(9)).await;
        assert!(ann.try_push().is_none());
        assert_eq!(ann.expect::<Round>().await.unwrap().number, number);
        assert_eq!(start.elapsed().as_secs(), 10 * u64::from(number));
    }
    ann.expect::<RoomEnded>().await.unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(rooms(&witness), 0);
}

#[tokio::test(start_paused = true)]
async fn a_room_that_stops_with_its_node_runs_its_hooks_while_members_are_connected() {
    let (app, journal, witness) = matches();
    let ann = app.connect().await.unwrap();
    ann.request::<u32>("Match.play", "pond").await.unwrap();
    let node = app.local().await.unwrap();
    assert!(node.stop().await.is_clean);
    assert_eq!(ann.expect::<RoomEnded>().await.unwrap().reason, "stopped");
    assert_eq!(journal.entries(), ["stops with 1", "Ended", "closes with 0"]);
    drop((node, app));
    assert_eq!(Arc::strong_count(&witness.0), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_stops_when_each_of_its_rooms_has_run_its_hooks() {
    const ROOMS: usize = 2_000;
    let (app, journal, witness) = matches();
    let node = app.local().await.unwrap();
    for number in 0..ROOMS {
        node.rooms().call::<u32>("Match.play", &number.to_string()).await.unwrap();
    }
    assert_eq!(rooms(&witness), ROOMS);
    assert!(node.stop().await.is_clean);
    let entries = journal.entries();
    for hook in ["stops with 0", "closes with 0"] {
        assert_eq!(entries.iter().filter(|entry| *entry == hook).count(), ROOMS, "{hook}");
    }
}

#[tokio::test(start_paused = true)]
async fn rooms_leave_nothing_behind() {
    let (app, _, witness) = matches();
    for round in 0..20 {
        let client = app.connect().await.unwrap();
        for room in 0..10 {
            client.request::<u32>("Match.play", format!("{round}-{room}")).await.unwrap();
        }
        assert_eq!(rejected(&client, "Match.play", "refusing").await.0, 429);
    }
    assert!(rooms(&witness) >= 20);
    sleep(Duration::from_secs(31)).await;
    assert_eq!(rooms(&witness), 0);
    let client = app.connect().await.unwrap();
    assert_eq!(rejected(&client, "Match.play", "refusing").await.0, 403);
    sleep(Duration::from_millis(1)).await;
    assert_eq!(rooms(&witness), 0, "a room whose first call is refused ends at once");
}
