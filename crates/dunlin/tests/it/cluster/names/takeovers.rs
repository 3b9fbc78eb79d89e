//! A second node adds a member while broadcasts are on their way to it.

use std::sync::Arc;

use dunlin::{App, Error, Groups, LocalClient, Session, TestCluster};
use tokio::sync::Barrier;
use tokio::time::{Instant, sleep};

use super::{MOMENT, OUTAGE, call, chat, line, member, pond, received, start};

const NODES: [&str; 4] = ["Gate", "A", "B", "Sender"];

/// Connects a client to `Gate`, and adds it to the group on `holder`.
async fn member_on(cluster: &TestCluster, holder: &str) -> LocalClient {
    let client = cluster.connect("Gate").await.unwrap();
    call(&client, &format!("{holder}.join")).await;
    sleep(MOMENT).await;
    client
}

#[tokio::test(start_paused = true)]
async fn a_member_receives_each_broadcast_once_and_in_order_while_another_node_takes_it_over() {
    let lines: Vec<String> = (0..20).map(|number| number.to_string()).collect();

    for (old, new) in [("A", "B"), ("Gate", "B"), ("A", "Gate")] {
        for sender in ["Sender", old] {
            let stalls = [(new, old), (old, new), (sender, old), (sender, new), (old, "Gate")];
            for (from, to) in stalls.into_iter().filter(|(from, to)| from != to) {
                let cluster = start(&NODES).await;
                let bob = member(&cluster, new, "bob").await;
                let ann = member_on(&cluster, old).await;

                cluster.cut_one_way(from, to);
                let sending = async {
                    for text in &lines {
                        pond(&cluster, sender).broadcast(&line(text)).unwrap();
                        sleep(MOMENT / 5).await;
                    }
                };
                let joining = async {
                    sleep(MOMENT / 2).await;
                    call(&ann, &format!("{new}.join")).await;
                };
                let healing = async {
                    sleep(2 * MOMENT).await;
                    cluster.heal();
                };
                tokio::join!(sending, joining, healing);

                let case = format!("from {old} to {new}, sent by {sender}, stalled from {from} to {to}");
                assert_eq!(received(&ann).await, lines, "{case}");
                assert_eq!(received(&bob).await, lines, "{case}");
                assert_eq!(pond(&cluster, old).local().count(), 0, "{case}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_responds_too_late_causes_a_notice_only_for_its_own_member() {
    let cluster = start(&NODES).await;
    let ann = member_on(&cluster, "A").await;
    let newcomer = cluster.connect("Gate").await.unwrap();
    let _bob = member(&cluster, "B", "bob").await;

    cluster.cut_one_way("B", "A");
    let sending = async {
        sleep(MOMENT).await;
        pond(&cluster, "Sender").broadcast(&line("hi")).unwrap();
    };
    tokio::join!(call(&ann, "B.join"), call(&newcomer, "B.join"), sending);
    cluster.heal();

    assert_eq!(received(&ann).await, ["hi", "hi", "gap"]);
    assert_eq!(received(&newcomer).await, ["hi"]);
}

#[tokio::test(start_paused = true)]
async fn a_member_learns_of_a_broadcast_that_reaches_its_previous_holder_too_late() {
    let cluster = start(&NODES).await;
    let ann = member_on(&cluster, "A").await;

    cluster.cut_one_way("Sender", "A");
    pond(&cluster, "Sender").broadcast(&line("lost")).unwrap();
    call(&ann, "B.join").await;
    cluster.heal();
    pond(&cluster, "Sender").broadcast(&line("next")).unwrap();

    assert_eq!(received(&ann).await, ["gap", "next"]);
}

/// Adds a route whose caller joins the group later, when the barrier opens.
fn with_later_join(service: &str, barrier: Arc<Barrier>) -> App {
    chat(service).route(&format!("{service}.join_later"), move |session: Session, groups: Groups| {
        let barrier = barrier.clone();
        async move {
            let pond = groups.group("pond");
            tokio::spawn(async move {
                barrier.wait().await;
                pond.add(&session).unwrap();
            });
            Ok::<_, Error>(())
        }
    })
}

#[tokio::test(start_paused = true)]
async fn one_of_two_nodes_that_add_a_session_at_once_keeps_it() {
    for holders in [["A", "B"], ["Gate", "B"]] {
        // Nodes with other members attempt takeovers, whose deadline the longer stall exceeds.
        for (has_others, stall) in [(false, 2 * MOMENT), (true, 2 * MOMENT), (true, 12 * MOMENT)] {
            let barrier = Arc::new(Barrier::new(3));
            let mut cluster = TestCluster::new();
            for name in NODES {
                cluster.start(name, with_later_join(name, barrier.clone())).await.unwrap();
            }
            sleep(MOMENT).await;

            let ann = cluster.connect("Gate").await.unwrap();
            let mut others = Vec::new();
            for holder in holders {
                if has_others {
                    others.push(member(&cluster, holder, holder).await);
                }
                call(&ann, &format!("{holder}.join_later")).await;
            }
            cluster.cut(holders[0], holders[1]);
            barrier.wait().await;
            sleep(stall).await;
            cluster.heal();
            sleep(OUTAGE).await;

            let case = format!("{holders:?}, other members: {has_others}, stalled for {stall:?}");
            let delivery = pond(&cluster, "Sender").push(&line("hi")).await.unwrap();
            assert_eq!(delivery.queued, others.len() + 1, "{case}");
            let lines = received(&ann).await;
            assert!(lines == ["hi"] || lines == ["gap", "hi"], "{case}: {lines:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_gate_leaves_a_member_to_one_of_two_nodes_without_a_link_and_the_member_is_notified() {
    let cluster = start(&NODES).await;
    cluster.cut("A", "B");
    sleep(OUTAGE).await;

    let ann = member_on(&cluster, "A").await;
    call(&ann, "B.join").await;
    sleep(MOMENT).await;

    pond(&cluster, "Sender").broadcast(&line("hi")).unwrap();
    assert_eq!(received(&ann).await, ["gap", "hi"]);
}

#[tokio::test(start_paused = true)]
async fn a_takeover_asks_only_the_holders_that_know_the_session() {
    for (old, new) in [("A", "B"), ("Gate", "B"), ("A", "Gate")] {
        let cluster = start(&["Gate", "A", "B", "Far"]).await;
        // The new holder has a member already, so its join announces nothing.
        let _bob = member(&cluster, new, "bob").await;
        let _cat = member(&cluster, "Far", "cat").await;
        let ann = member_on(&cluster, old).await;

        cluster.cut("Far", new);
        let began = Instant::now();
        call(&ann, &format!("{new}.join")).await;
        assert!(began.elapsed() < MOMENT, "from {old} to {new}: {:?}", began.elapsed());

        assert_eq!(pond(&cluster, old).local().count(), 0, "from {old} to {new}");
        pond(&cluster, old).broadcast(&line("hi")).unwrap();
        assert_eq!(received(&ann).await, ["hi"], "from {old} to {new}");
    }
}
