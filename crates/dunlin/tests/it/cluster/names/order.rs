//! What follows a broadcast doesn't overtake it, even if it passes through a slow third node.

use dunlin::{App, Groups, LocalClient, LocalEnd, Session, TestCluster, Users};
use tokio::time::{Instant, sleep};

use super::{MOMENT, call, chat, line, member, received};

fn app(service: &str) -> App {
    let route = |method: &str| format!("{service}.{method}");
    chat(service)
        // This handle belongs to no call, like one that a service has stored.
        .route(&route("say"), |session: Session| async move {
            Ok(session.extract::<Groups>()?.group("pond").broadcast(&line("said"))?)
        })
        .route(&route("ban"), |groups: Groups, users: Users| async move {
            groups.group("pond").broadcast(&line("ann is banned"))?;
            users.kick("ann", "banned").await
        })
        .route(&route("oust"), |session: Session, groups: Groups, users: Users| async move {
            groups.group("pond").broadcast(&line("ann is banned"))?;
            session.bind("ann").await?;
            users.kick_others(&session, "banned").await
        })
        .route(&route("join_and_count"), |session: Session, groups: Groups| async move {
            let pond = groups.group("pond");
            pond.add(&session)?;
            pond.count().await
        })
}

/// Returns the cluster, a member that keeps `Holder` subscribed, and a client of `Gate`.
async fn start() -> (TestCluster, LocalClient, LocalClient) {
    let mut cluster = TestCluster::new();
    for name in ["Gate", "Sender", "Holder"] {
        cluster.start(name, app(name)).await.unwrap();
    }
    sleep(MOMENT).await;

    let bob = member(&cluster, "Holder", "bob").await;
    let ann = cluster.connect("Gate").await.unwrap();
    ann.request::<()>("Gate.login", "ann").await.unwrap();
    (cluster, bob, ann)
}

/// Runs `calls` while one direction between two nodes stalls for a moment.
async fn with_stall(cluster: &TestCluster, (from, to): (&str, &str), calls: impl Future<Output = ()>) {
    cluster.cut_one_way(from, to);
    let healing = async {
        sleep(2 * MOMENT).await;
        cluster.heal();
    };
    tokio::join!(calls, healing);
}

#[tokio::test(start_paused = true)]
async fn a_sessions_join_or_leave_does_not_overtake_its_broadcast() {
    for holder in [None, Some("Gate"), Some("Sender"), Some("Holder")] {
        for next in ["Holder.join", "Holder.leave", "Gate.leave"] {
            let (cluster, bob, ann) = start().await;
            if let Some(holder) = holder {
                call(&ann, &format!("{holder}.join")).await;
            }

            let calls = async {
                call(&ann, "Sender.say").await;
                call(&ann, next).await;
            };
            with_stall(&cluster, ("Sender", "Holder"), calls).await;
            let expected = Vec::from_iter(holder.map(|_| "said"));
            assert_eq!(received(&ann).await, expected, "held by {holder:?}, and then {next}");
            assert_eq!(received(&bob).await, ["said"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_of_the_sending_node_waits_for_no_other_node() {
    let (cluster, _bob, ann) = start().await;
    call(&ann, "Sender.join").await;
    cluster.cut("Sender", "Holder");

    let began = Instant::now();
    call(&ann, "Sender.say").await;
    assert!(began.elapsed() < MOMENT);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_holder_delays_a_stream_of_broadcasts_only_briefly() {
    let (cluster, _bob, ann) = start().await;
    cluster.cut("Sender", "Holder");

    let began = Instant::now();
    for _ in 0..20 {
        call(&ann, "Sender.say").await;
    }
    assert!(began.elapsed() < 16 * MOMENT, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_kick_does_not_overtake_the_broadcast_that_announces_it() {
    for route in ["Sender.ban", "Sender.oust"] {
        for stall in [("Sender", "Holder"), ("Holder", "Gate")] {
            let (cluster, bob, ann) = start().await;
            call(&ann, "Holder.join").await;
            let admin = cluster.connect("Sender").await.unwrap();

            let banning = async { assert_eq!(admin.request::<usize>(route, ()).await.unwrap(), 1) };
            with_stall(&cluster, stall, banning).await;
            assert_eq!(received(&ann).await, ["ann is banned"], "{route}, {stall:?}");
            assert_eq!(ann.closed().await, LocalEnd::Kicked { reason: "banned".to_owned() });
            assert_eq!(received(&bob).await, ["ann is banned"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_kick_does_not_overtake_a_broadcast_that_a_takeover_holds_back() {
    for taker in ["Gate", "Taker"] {
        let (mut cluster, _bob, ann) = start().await;
        cluster.start("Taker", app("Taker")).await.unwrap();
        sleep(MOMENT).await;
        let admin = cluster.connect("Sender").await.unwrap();

        // The join waits for `Holder`, and the kick may come before its response.
        let joining = async { drop(ann.request::<()>(&format!("{taker}.join"), ()).await) };
        let banning = async {
            sleep(MOMENT / 2).await;
            assert_eq!(admin.request::<usize>("Sender.ban", ()).await.unwrap(), 1);
        };
        let calls = async {
            tokio::join!(joining, banning);
        };
        with_stall(&cluster, (taker, "Holder"), calls).await;

        assert_eq!(received(&ann).await, ["ann is banned"], "{taker}");
        assert_eq!(ann.closed().await, LocalEnd::Kicked { reason: "banned".to_owned() });
    }
}

#[tokio::test(start_paused = true)]
async fn a_count_behind_a_repeated_join_counts_the_member_once() {
    let (_cluster, _bob, ann) = start().await;
    for node in ["Holder", "Sender", "Gate", "Holder"] {
        assert_eq!(ann.request::<usize>(&format!("{node}.join_and_count"), ()).await.unwrap(), 2, "{node}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_server_neither_counts_nor_lists_a_member_behind_its_kick() {
    let app = chat("A");
    let node = app.local().await.unwrap();
    let ann = app.connect().await.unwrap();
    ann.request::<()>("A.login", "ann").await.unwrap();
    call(&ann, "A.join").await;

    let pond = node.groups().group("pond");
    assert_eq!(node.users().kick("ann", "enough").await.unwrap(), 1);
    assert_eq!(pond.count().await.unwrap(), 0);
    assert_eq!(pond.uids().await.unwrap(), [""; 0]);
}
