//! Calls across a link outage: a short one is invisible, and a long one is reported.

use std::time::Duration;

use dunlin::{App, SessionGap, Timing};
use futures_util::future::join_all;
use tokio::time::timeout;

use super::listener::wait;
use crate::cluster::{room, with_gates};
use crate::logs::Lines;

#[tokio::test(start_paused = true)]
async fn no_call_is_lost_repeated_or_reordered_by_breaks_shorter_than_comeback() {
    let (cluster, seen) = with_gates(&["gate"]).await;
    let client = cluster.connect("gate").await.unwrap();
    let calling = join_all((0..600_u64).map(async |number| {
        wait(10 * number).await;
        client.notify("Room.say", number).await.unwrap();
        assert_eq!(client.request::<u64>("Room.wait", number % 3).await.unwrap(), number % 3);
    }));
    let breaking = async {
        for (stall_ms, outage_ms) in [(0, 0), (200, 0), (0, 150), (300, 900), (0, 0), (700, 20)] {
            wait(400).await;
            cluster.cut("gate", "one");
            wait(stall_ms).await;
            cluster.reset("gate", "one");
            wait(outage_ms).await;
            cluster.heal();
        }
    };
    tokio::join!(calling, breaking);
    let lines: Vec<u64> = seen.lines.lock().unwrap().iter().map(|(_, number)| *number).collect();
    assert_eq!(lines, (0..600).collect::<Vec<_>>());
    assert!(timeout(Duration::from_secs(3), client.expect::<SessionGap>()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn calls_that_waited_for_a_dead_node_reach_the_next_one_before_later_calls() {
    // The other nodes remove the dead one while the gate still waits for it.
    let patient = Timing { comeback: Duration::from_secs(2), ..Timing::default() };
    let (mut cluster, seen) = with_gates(&["witness"]).await;
    cluster = cluster.timing(patient);
    cluster.start("gate", App::for_tests()).await.unwrap();
    let client = cluster.connect("gate").await.unwrap();
    assert_eq!(client.request::<String>("Room.name", ()).await.unwrap(), "one");
    cluster.start("two", room("two", &seen)).await.unwrap();
    cluster.kill("one");
    for number in 0..30_u64 {
        wait(100).await;
        client.notify("Room.say", number).await.unwrap();
    }
    wait(1_000).await;
    let lines: Vec<u64> = seen.lines.lock().unwrap().iter().map(|(_, number)| *number).collect();
    assert_eq!(lines, (0..30).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_client_whose_notifications_find_no_link_gets_one_gap_for_them() {
    let (cluster, seen) = with_gates(&["gate"]).await;
    cluster.cut("gate", "one");
    wait(4_000).await;
    let (speaker, silent) = (cluster.connect("gate").await.unwrap(), cluster.connect("gate").await.unwrap());
    for number in 0..5_u64 {
        speaker.notify("Room.say", number).await.unwrap();
    }
    assert_eq!(speaker.expect::<SessionGap>().await.unwrap().reason, SessionGap::NOTIFICATION);
    for client in [speaker, silent] {
        assert!(timeout(Duration::from_secs(3), client.expect::<SessionGap>()).await.is_err());
    }
    assert!(seen.lines.lock().unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_thousand_resets_remove_no_node() {
    let (lines, _guard) = Lines::caught();
    let (mut cluster, _) = with_gates(&["gate"]).await;
    cluster.start("pure", App::for_tests()).await.unwrap();
    let (began, mut rng) = (tokio::time::Instant::now(), fastrand::Rng::with_seed(1));
    for _ in 0..1_000 {
        let other = if rng.bool() { "gate" } else { "pure" };
        cluster.cut("one", other);
        cluster.reset("one", other);
        // Beyond `comeback`, only its response in the registry keeps a node.
        wait(rng.u64(0..2_000)).await;
        cluster.heal();
        wait(rng.u64(0..1_500)).await;
    }
    wait(5_000).await;
    assert_eq!(lines.with("removed a node"), [""; 0]);
    for name in ["one", "gate", "pure"] {
        assert!(!cluster.node(name).cluster().may_have_been_absent(began), "{name}");
    }
}
