//! Notifications are batched on a busy link, without delaying anything else.

use std::time::Duration;

use dunlin::{App, Event, LocalClient, Msg, Result, Session, TestCluster, service};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

const MILLISECOND: Duration = Duration::from_millis(1);

/// The room can move, so a gate sends a session's next call only after the previous one's response.
#[derive(Default, Serialize, Deserialize)]
struct Pond {
    steps: Vec<u32>,
}

#[derive(Serialize, Deserialize, Event)]
#[event("onEcho")]
struct Echo {}

#[service(room)]
impl Pond {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[notify]
    async fn step(&mut self, Msg(number): Msg<u32>) {
        self.steps.push(number);
    }

    #[notify]
    async fn call_out(&mut self, session: Session) {
        session.push(&Echo {}).unwrap();
    }

    #[request]
    async fn take_steps(&mut self) -> Result<Vec<u32>> {
        Ok(std::mem::take(&mut self.steps))
    }
}

/// A player on a gate where others send a notification each millisecond.
async fn player_beside(others: u32) -> (TestCluster, LocalClient) {
    let mut cluster = TestCluster::new();
    cluster.start("host", App::for_tests().rooms::<Pond>()).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    let mut clients = Vec::new();
    for number in 0..=others {
        let client = cluster.connect("gate").await.unwrap();
        client.request::<()>("Pond.join", number.to_string()).await.unwrap();
        clients.push(client);
    }
    let player = clients.pop().unwrap();
    tokio::spawn(async move {
        for client in clients.iter().cycle() {
            client.notify("Pond.step", 0).await.unwrap();
            sleep(MILLISECOND).await;
        }
    });
    sleep(200 * MILLISECOND).await;
    (cluster, player)
}

/// The longest time from a notification to its push, with these pauses between them.
async fn longest_echo(player: &LocalClient, pause: Duration) -> Duration {
    let mut longest = Duration::ZERO;
    for _ in 0..40 {
        let sent_at = Instant::now();
        player.notify("Pond.call_out", ()).await.unwrap();
        player.expect::<Echo>().await.unwrap();
        longest = longest.max(sent_at.elapsed());
        sleep(pause).await;
    }
    longest
}

#[tokio::test(start_paused = true)]
async fn a_notification_waits_for_at_most_2_ms_and_only_on_a_link_that_others_keep_busy() {
    let (_cluster, player) = player_beside(50).await;
    let longest = longest_echo(&player, 15 * MILLISECOND).await;
    assert!((MILLISECOND..=2 * MILLISECOND).contains(&longest), "{longest:?}");
    let (_cluster, player) = player_beside(0).await;
    assert_eq!(longest_echo(&player, Duration::ZERO).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_request_or_a_burst_after_a_notification_does_not_wait_on_a_busy_link() {
    let (_cluster, player) = player_beside(50).await;
    // After a pause, the notification's response is waiting on the host. Before that, the call is waiting on
    // the gate.
    for (count, pause) in (0..12).flat_map(|pause| [(1, pause), (20, pause)]) {
        for number in 0..count {
            player.notify("Pond.step", number).await.unwrap();
        }
        if pause > 0 {
            sleep(pause * MILLISECOND).await;
        }
        let sent_at = Instant::now();
        let steps: Vec<u32> = player.request("Pond.take_steps", ()).await.unwrap();
        assert_eq!((steps, sent_at.elapsed()), ((0..count).collect(), Duration::ZERO));
        sleep(20 * MILLISECOND).await;
    }
}
