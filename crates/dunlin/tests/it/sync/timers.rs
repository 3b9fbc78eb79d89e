//! Named timers, and countdowns on the room's clock.

use std::time::Duration;

use dunlin::{App, LocalClient, Msg, Result, Room, Session, service};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::viewer::pause;
use crate::logs::Lines;

#[derive(Default, Serialize, Deserialize)]
struct Clock {
    moves: u32,
    due: u64,
    /// The payload of each timer that has run, and how late it was in steps of 10 ms.
    rung: Vec<(u32, u64)>,
}

#[service(room)]
impl Clock {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    /// Sets the timer after it has held the room for some milliseconds.
    #[request]
    async fn play(&mut self, room: Room, Msg(delay): Msg<u64>) -> Result<()> {
        pause(delay).await;
        self.moves += 1;
        self.due = room.set_timer("turn", Duration::from_secs(30), "Clock.ring", &self.moves)?;
        Ok(())
    }

    #[request]
    async fn cancel(&mut self, room: Room) -> Result<bool> {
        Ok(room.cancel_timer("turn"))
    }

    #[request]
    async fn misspell(&mut self, room: Room) -> Result<u64> {
        room.later(Duration::ZERO, "Clock.rnig", &0)?;
        room.set_timer("turn", Duration::ZERO, "Clock.rign", &0)
    }

    /// Keeps a timer's call in flight for a second.
    async fn delay(_session: Session) -> Result<u64> {
        pause(1_000).await;
        Ok(1_000)
    }

    #[request(internal, admit = Self::delay)]
    async fn ring(&mut self, room: Room, Msg(moves): Msg<u32>, delay: u64) -> Result<()> {
        self.rung.push((moves, room.time().abs_diff(self.due + delay) / 10));
        Ok(())
    }

    #[synced]
    fn due(&self) -> u64 {
        self.due
    }

    #[synced]
    fn rung(&self) -> &[(u32, u64)] {
        &self.rung
    }
}

async fn play(client: &LocalClient, delay: u64) {
    client.request::<()>("Clock.play", delay).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn only_the_last_of_a_hundred_timers_with_one_name_runs_and_a_client_counts_down_to_it() {
    let app = App::for_tests().rooms::<Clock>();
    let ann = app.connect().await.unwrap();
    let clock = ann.sync::<Value>("Clock.join", "pond");
    for _ in 0..100 {
        play(&ann, 10).await;
    }
    pause(20_000).await;
    let left = u128::from(clock.get().unwrap()["due"].as_u64().unwrap()) - clock.now().unwrap().as_millis();
    assert!(left.abs_diff(10_000) < 10, "{left}");
    pause(20_000).await;
    assert_eq!(clock.get().unwrap()["rung"], json!([[100, 0]]));
    assert!(!ann.request::<bool>("Clock.cancel", ()).await.unwrap(), "it has run");
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_is_due_already_can_be_cancelled_or_replaced_without_an_error() {
    let (lines, _guard) = Lines::caught();
    let app = App::for_tests().rooms::<Clock>();
    let ann = app.connect().await.unwrap();
    let clock = ann.sync::<Value>("Clock.join", "pond");
    play(&ann, 0).await;
    pause(30_500).await;
    play(&ann, 0).await;
    pause(30_500).await;
    assert!(ann.request::<bool>("Clock.cancel", ()).await.unwrap());
    pause(60_000).await;
    assert_eq!(clock.get().unwrap()["rung"], json!([]));
    assert_eq!(lines.with("scheduled call"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_misspelled_route_fails_a_timer_at_once_and_a_later_call_with_the_key_of_its_room() {
    let (lines, _guard) = Lines::caught();
    let app = App::for_tests().rooms::<Clock>();
    let ann = app.connect().await.unwrap();
    ann.request::<()>("Clock.join", "pond").await.unwrap();
    ann.request::<u64>("Clock.misspell", ()).await.unwrap_err();
    pause(10).await;
    assert_eq!(lines.with("`Clock.rign` is not a route of the room").len(), 1);
    assert_eq!(lines.with(r#"failed route="Clock.rnig" key="pond""#).len(), 1);
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_timer_keeps_its_name_and_its_time_on_the_clock_when_its_room_moves() {
    let mut cluster = dunlin::TestCluster::new();
    cluster.start("gate", App::for_tests()).await.unwrap();
    cluster.start("one", App::for_tests().rooms::<Clock>()).await.unwrap();
    let ann = cluster.connect("gate").await.unwrap();
    let clock = ann.sync::<Value>("Clock.join", "pond");
    play(&ann, 0).await;
    cluster.start("two", App::for_tests().rooms::<Clock>()).await.unwrap();
    cluster.stop("one").await;
    play(&ann, 0).await;
    cluster.start("three", App::for_tests().rooms::<Clock>()).await.unwrap();
    cluster.stop("two").await;
    pause(60_000).await;
    assert_eq!(clock.get().unwrap()["rung"], json!([[2, 0]]));
}
