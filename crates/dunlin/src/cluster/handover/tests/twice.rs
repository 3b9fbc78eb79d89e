//! Sessions that move again before all nodes have confirmed their first move.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin_wire::ClientEvent;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::player::Player;
use super::{backend, gate};
use crate::app::TestCluster;
use crate::context::Resume;
use crate::service::{Raw, RouteOptions};
use crate::session::Session;

const GATES: [&str; 4] = ["one", "two", "three", "four"];
const MOMENT: Duration = Duration::from_millis(100);

/// A player on gate `one`, with a session copy on `keeper`. A call to `Slow.call` runs at `one` until it is
/// notified.
async fn four_gates(keeper: &str) -> (TestCluster, Player, Session, Arc<Notify>) {
    let (mut cluster, kept, end) = (TestCluster::new(), Arc::<Mutex<_>>::default(), Arc::new(Notify::new()));
    let ended = end.clone();
    let slow = move |Raw(body): Raw| {
        let ended = ended.clone();
        async move {
            ended.notified().await;
            Ok(Raw(body))
        }
    };
    let one = gate().route("Slow.call", slow).configure(|gate| gate.stop_timeout = Duration::from_secs(60));
    cluster.start("one", one).await.unwrap();
    for name in GATES.into_iter().skip(1) {
        let app = backend(&kept).configure(|gate| gate.resume = Some(Resume::default()));
        cluster.start(name, if name == keeper { app } else { gate() }).await.unwrap();
    }
    let mut player = Player::connect(cluster.node("one")).await;
    player.request("Keep.me", "hi").await;
    let session = kept.lock().unwrap().clone().unwrap();
    (cluster, player, session, end)
}

#[tokio::test(start_paused = true)]
async fn pushes_keep_their_order_without_a_gap_whichever_node_sends_them() {
    for keeper in ["two", "three", "four"] {
        let (cluster, mut player, session, end) = four_gates(keeper).await;
        player.ask("Slow.call", "slow");
        player.flush().await;
        sleep(MOMENT).await;
        player.resume_at(cluster.node("two")).await;
        sleep(MOMENT).await;
        // The keeper's first push and its confirmation of the move are late.
        cluster.cut_one_way(keeper, "one");
        session.push_raw("onNote", "first").unwrap();
        end.notify_one();
        assert_eq!(player.response().await, "slow");
        sleep(MOMENT).await;
        session.push_raw("onNote", "second").unwrap();
        let response = player.return_to(cluster.node("three")).await;
        // A gate keeps a session while its own pushes are on their way through the gate before.
        let must_wait = matches!(response, ClientEvent::Rejected { code: 503, .. });
        assert_eq!(must_wait, keeper == "two", "{response:?}");
        sleep(MOMENT).await;
        session.push_raw("onNote", "third").unwrap();
        sleep(MOMENT).await;
        cluster.heal();
        if must_wait {
            sleep(MOMENT).await;
            player.resume_at(cluster.node("three")).await;
        }
        let pushes = [player.push().await, player.push().await, player.push().await];
        assert_eq!(pushes, ["first", "second", "third"], "{keeper}");
        assert_eq!(player.request("Keep.me", "again").await, "again");
        assert!(timeout(Duration::from_secs(10), player.push()).await.is_err(), "{keeper}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_confirmation_that_never_comes_is_a_gap_at_the_next_gate() {
    let (cluster, mut player, session, _) = four_gates("four").await;
    cluster.cut_one_way("four", "one");
    player.resume_at(cluster.node("two")).await;
    sleep(MOMENT).await;
    session.push_raw("onNote", "held").unwrap();
    player.resume_at(cluster.node("three")).await;
    assert_eq!(player.push().await, r#"{"reason":"link"}"#);
    assert_eq!(player.push().await, "held");
    assert_eq!(player.request("Keep.me", "again").await, "again");
}

#[tokio::test(start_paused = true)]
async fn a_first_gate_that_stops_during_the_second_move_is_no_gap() {
    let (cluster, mut player, _, end) = four_gates("two").await;
    let other = cluster.connect("one").await.unwrap();
    tokio::spawn(async move { other.request::<String>("Slow.call", "delays the stop").await });
    player.resume_at(cluster.node("two")).await;
    let one = cluster.node("one").clone();
    let stopping = tokio::spawn(async move { one.stop().await });
    sleep(MOMENT).await;
    // The record is gone before the links end, as in the last moment of every stop.
    cluster.cut_registry("one");
    while cluster.node("three").cluster().nodes().iter().any(|node| node.name == "one") {
        sleep(MOMENT).await;
    }
    player.resume_at(cluster.node("three")).await;
    sleep(MOMENT).await;
    end.notify_one();
    cluster.heal_registry("one");
    stopping.await.unwrap();
    assert_eq!(player.request("Keep.me", "again").await, "again");
}

/// The client misses the responses to all but its last reconnect, while links stall briefly. None stalls long
/// enough to be lost.
async fn wander(seed: u64) {
    let mut rng = fastrand::Rng::with_seed(seed);
    let (cluster, mut player, session, _) = four_gates(GATES[rng.usize(1..4)]).await;
    let mut pushes = 0;
    for _ in 0..40 {
        let (gate, other) = (GATES[rng.usize(..4)], GATES[rng.usize(..4)]);
        match rng.u8(..6) {
            0 => player.begin_return(cluster.node(gate).pipe(), b"").await,
            1 => cluster.cut_one_way(gate, other),
            2 => cluster.heal_between(gate, other),
            _ => {
                session.push_raw("onNote", pushes.to_string()).unwrap();
                pushes += 1;
            }
        }
        sleep(Duration::from_millis(rng.u64(..10))).await;
    }
    cluster.heal();
    sleep(MOMENT).await;
    let last = cluster.node(GATES[rng.usize(..4)]);
    for attempt in 1.. {
        match player.return_to(last).await {
            ClientEvent::Resumed { .. } => break,
            ClientEvent::Rejected { code: 503, .. } if attempt < 10 => sleep(5 * MOMENT).await,
            other => panic!("seed {seed}: {other:?}"),
        }
    }
    for number in 0..pushes {
        assert_eq!(player.push().await, number.to_string(), "seed {seed}");
    }
    assert_eq!(player.request("Keep.me", "again").await, "again", "seed {seed}");
}

#[test]
#[ignore = "slow: runs in CI"]
fn pushes_arrive_once_and_in_order_however_the_client_wanders() {
    // In the last seeds the session moves on from the node that pushes, before its move there is complete.
    for seed in (0..60).chain([131, 846, 902, 1116, 1166, 1279, 1316]) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().start_paused(true).build().unwrap().block_on(wander(seed));
    }
}

#[tokio::test(start_paused = true)]
async fn a_concurrent_call_of_an_earlier_stay_ends_without_harm_to_the_next_move() {
    let (mut cluster, end) = (TestCluster::new(), Arc::new(Notify::new()));
    let ended = end.clone();
    let slow = move |Raw(body): Raw| {
        let ended = ended.clone();
        async move {
            ended.notified().await;
            Ok(Raw(body))
        }
    };
    let one = gate().route_with("Slow.call", RouteOptions::default().concurrent(), slow);
    cluster.start("backend", backend(&Arc::default())).await.unwrap();
    cluster.start("one", one).await.unwrap();
    cluster.start("two", gate()).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    player.ask("Slow.call", "slow");
    player.request("Keep.me", "hi").await;
    player.link_gates(cluster.node("one"), cluster.node("two")).await;
    end.notify_one();
    assert_eq!(player.response().await, "slow");
    player.resume_at(cluster.node("two")).await;
    assert_eq!(player.request("Keep.me", "again").await, "again");
}

#[tokio::test(start_paused = true)]
async fn a_call_and_a_move_each_end_only_their_own_hold() {
    let (_cluster, mut player, session, _) = four_gates("four").await;
    let releases = [Session::release_pushes, Session::release_after_move];
    for [first, last] in [releases, [releases[1], releases[0]]] {
        session.buffer_pushes();
        session.buffer_for_move();
        session.push_raw("onNote", "held").unwrap();
        first(&session);
        assert!(timeout(MOMENT, player.push()).await.is_err());
        last(&session);
        assert_eq!(player.push().await, "held");
    }
}
