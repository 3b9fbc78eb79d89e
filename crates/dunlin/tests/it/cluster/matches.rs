//! Matches through crashes and moves: their members keep their seats, and get the final state.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dunlin::service::{Call, Next, from_fn};
use dunlin::{App, RoomLost, RoomOpened, TestCluster};
use dunlin_client::StayEnd;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::rooms::matches::{Bout, bouts, gate, late_call, logged_in, player, seats, stay, wait};
use crate::rooms::stored::Shelf;
use crate::support::Journal;

/// The node `host`, which gets the match, and the gates `one` and `two`.
async fn cluster_with(host: App) -> TestCluster {
    let mut cluster = TestCluster::new();
    for (name, app) in [("one", gate()), ("two", gate()), ("host", host)] {
        cluster.start(name, app).await.unwrap();
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_match_continues_within_two_seconds_of_a_crash_with_the_same_sessions() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let mut cluster = cluster_with(bouts(Some(&shelf), &journal)).await;
    let ann = player(cluster.connect("one").await.unwrap(), "ann").await;
    let bob = player(cluster.connect("two").await.unwrap(), "bob").await;
    let before = ann.expect::<RoomOpened>().await.unwrap();
    cluster.start("next", bouts(Some(&shelf), &journal)).await.unwrap();
    wait(10).await;

    cluster.kill("host");
    let killed = Instant::now();
    ann.expect::<RoomLost>().await.unwrap();
    assert_eq!(stay(&ann, "Bout.join").await, 1);
    assert!(killed.elapsed() <= Duration::from_secs(2), "{:?}", killed.elapsed());
    assert_ne!(ann.expect::<RoomOpened>().await.unwrap().id, before.id);
    assert_eq!(seats(&ann).await, (2, vec!["bob".to_owned()]));
    let mut seen = bob.sync::<Value>("Bout.join", "ring");
    assert_eq!(seen.changed().await.unwrap(), json!({ "own": 1 }));
    bob.request::<()>("Bout.score", ()).await.unwrap();
    wait(60).await;
    assert_eq!((seen.get().unwrap(), seats(&ann).await), (json!({ "own": 2 }), (2, vec![])));
    assert_eq!(journal.entries(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_user_whose_gate_has_crashed_gets_the_seat_back_before_and_after_the_room_notices() {
    for away_s in [0, 7] {
        let journal = Journal::default();
        let mut cluster = cluster_with(bouts(None, &journal)).await;
        let _ann = player(cluster.connect("one").await.unwrap(), "ann").await;
        cluster.kill("one");
        wait(away_s).await;
        let ann = logged_in(cluster.connect("two").await.unwrap(), "ann").await;
        assert_eq!(ann.request::<u32>("Bout.join", "ring").await.unwrap(), 1, "after {away_s} s");
        wait(60).await;
        assert_eq!(journal.entries(), ["ann Replaced"], "after {away_s} s");
        assert_eq!(seats(&ann).await, (1, vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_outlives_its_link_takes_neither_seat_nor_state_from_the_sessions_next_copy() {
    // The call reaches the room before its link ends, between the links, or after the client's retry.
    for delay_s in [2, 5, 6, 9, 12] {
        for route in ["Bout.join", "Bout.$sync"] {
            let first_delay = AtomicU64::new(delay_s);
            let delaying = from_fn(move |call: Call, next: Next| {
                let seconds = if call.route() == route { first_delay.swap(0, Ordering::Relaxed) } else { 0 };
                async move {
                    wait(seconds).await;
                    next.run(call).await
                }
            });
            let cluster = cluster_with(bouts(None, &Journal::default()).layer(delaying)).await;
            let bob = player(cluster.connect("two").await.unwrap(), "bob").await;
            let ann = logged_in(cluster.connect("one").await.unwrap(), "ann").await;
            let seen = ann.sync::<Value>("Bout.join", "ring");
            wait(1).await;

            cluster.cut("one", "host");
            wait(6).await;
            cluster.heal();
            wait(20).await;

            ann.request::<()>("Bout.score", ()).await.unwrap();
            wait(1).await;
            assert_eq!(seen.get().ok(), Some(json!({ "own": 1 })), "{route} after {delay_s} s");
            let has_closed_member: bool = bob.request("Bout.has_closed_member", "ring").await.unwrap();
            assert!(!has_closed_member, "{route} after {delay_s} s");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_does_not_return_leaves_once_through_a_move_and_a_second_crash() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let rejoin = Duration::from_secs(60);
    let host = || {
        let app = gate().rooms_as("Bout", Bout::default, move |rooms| rooms.rejoin(rejoin));
        app.state(journal.clone()).room_store(shelf.clone())
    };
    let mut cluster = cluster_with(host()).await;
    let _ann = player(cluster.connect("one").await.unwrap(), "ann").await;
    let bob = player(cluster.connect("two").await.unwrap(), "bob").await;
    let opened = bob.expect::<RoomOpened>().await.unwrap();
    cluster.kill("one");
    wait(7).await;
    let waiting = (2, vec!["ann".to_owned()]);
    assert_eq!(seats(&bob).await, waiting);

    cluster.start("next", host()).await.unwrap();
    cluster.stop("host").await;
    let moved = Instant::now();
    stay(&bob, "Bout.join").await;
    assert_eq!(moved.elapsed().as_secs(), 0, "the move does not wait for an expected member");
    assert_eq!((bob.expect::<RoomOpened>().await.unwrap(), seats(&bob).await), (opened, waiting.clone()));

    cluster.start("last", host()).await.unwrap();
    wait(3).await;
    cluster.kill("next");
    wait(7).await;
    bob.request::<u32>("Bout.join", "ring").await.unwrap();
    assert_eq!((seats(&bob).await, journal.entries()), (waiting, vec![]));
    wait(200).await;
    assert_eq!((seats(&bob).await, journal.entries()), ((1, vec![]), vec!["ann Closed".to_owned()]));
}

#[tokio::test(start_paused = true)]
async fn an_expected_member_gets_the_final_state_after_a_move_and_with_a_store_after_a_crash() {
    for shelf in [None, Some(Shelf::default())] {
        let journal = Journal::default();
        let mut cluster = cluster_with(bouts(shelf.as_ref(), &journal)).await;
        let _ann = player(cluster.connect("one").await.unwrap(), "ann").await;
        let bob = player(cluster.connect("two").await.unwrap(), "bob").await;
        cluster.kill("one");
        wait(4).await;
        bob.request::<()>("Bout.finish", "ring").await.unwrap();
        cluster.start("next", bouts(shelf.as_ref(), &journal)).await.unwrap();
        cluster.stop("host").await;
        let ann = logged_in(cluster.connect("two").await.unwrap(), "ann").await;
        let finished = (true, Some(json!({ "own": 101 })));
        assert_eq!(late_call(&ann, "Bout.join").await, finished);

        cluster.start("last", bouts(shelf.as_ref(), &journal)).await.unwrap();
        cluster.kill("next");
        wait(7).await;
        let expected = if shelf.is_some() { finished } else { (false, None) };
        assert_eq!(late_call(&ann, "Bout.join").await, expected);
        assert_eq!(journal.entries().len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_gets_the_last_state_if_an_unrelated_node_crashes_just_before_the_end() {
    for lingers in [Duration::ZERO, Duration::from_secs(60)] {
        let host = gate().rooms_as("Bout", Bout::default, move |rooms| rooms.lingers(lingers));
        let mut cluster = cluster_with(host.state(Journal::default())).await;
        cluster.start("queue", App::for_tests().route("Queue.ping", || async { Ok(()) })).await.unwrap();
        let ann = player(cluster.connect("one").await.unwrap(), "ann").await;
        ann.request::<()>("Queue.ping", ()).await.unwrap();
        let seen = ann.sync::<Value>("Bout.join", "ring");
        sleep(Duration::from_millis(1_200)).await;
        let referee = cluster.connect("two").await.unwrap();
        cluster.kill("queue");
        referee.request::<()>("Bout.finish", "ring").await.unwrap();
        let end = seen.ended().await;
        assert_eq!((end, seen.get().unwrap()), (StayEnd::Closed, json!({ "own": 101 })), "{lingers:?}");
    }
}
