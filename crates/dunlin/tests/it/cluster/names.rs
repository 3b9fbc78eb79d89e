//! A user's ID and a group's name mean the whole cluster, with no setup.

mod failures;
mod order;
mod takeovers;

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin::internal::reach::{Push, Reach, Recipients};
use dunlin::{
    Admitted, App, Error, Event, Group, Groups, LocalClient, LocalEnd, Msg, Session, SessionGap, TestCluster,
    Users,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

const MOMENT: Duration = Duration::from_millis(100);
/// Longer than a silent link lasts.
const OUTAGE: Duration = Duration::from_secs(4);

#[derive(Serialize, Deserialize, Event)]
#[event("onLine")]
struct Line(String);

fn line(text: &str) -> Line {
    Line(text.to_owned())
}

/// Serves the group `pond` under any service name, so that a test can choose the node of each call.
fn chat(service: &str) -> App {
    let route = |method: &str| format!("{service}.{method}");
    App::for_tests()
        .route(&route("login"), |session: Session, Msg(uid): Msg<String>| async move {
            Ok(session.bind(uid).await?)
        })
        .route(&route("join"), |session: Session, groups: Groups| async move {
            Ok(groups.group("pond").add(&session)?)
        })
        .route(&route("join_lake"), |session: Session, groups: Groups| async move {
            Ok(groups.group("lake").add(&session)?)
        })
        .route(&route("greet"), |session: Session, groups: Groups| async move {
            let pond = groups.group("pond");
            pond.add(&session)?;
            Ok(pond.broadcast(&line("hello"))?)
        })
        .route(&route("leave"), |session: Session, groups: Groups| async move {
            Ok(groups.group("pond").remove(&session)?)
        })
        .route(&route("is_member"), |session: Session, groups: Groups| async move {
            groups.group("pond").contains(&session).await
        })
        .route(&route("tell"), |session: Session, groups: Groups| async move {
            session.push(&line("first"))?;
            groups.group("pond").broadcast(&line("second"))?;
            groups.group("pond").broadcast_except(&line("for the others"), &session)?;
            session.push(&line("third"))?;
            Ok(())
        })
        .route(&route("replace"), |session: Session, users: Users| async move {
            users.kick_others(&session, "replaced").await
        })
}

/// Starts nodes that each have a service of their own name.
async fn start(names: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::new();
    for name in names {
        cluster.start(name, chat(name)).await.unwrap();
    }
    sleep(MOMENT).await;
    cluster
}

fn pond(cluster: &TestCluster, node: &str) -> Group {
    cluster.node(node).groups().group("pond")
}

async fn call(client: &LocalClient, route: &str) {
    client.request::<()>(route, ()).await.unwrap();
}

/// Connects a user to a node, and adds it to the group there.
async fn member(cluster: &TestCluster, node: &str, uid: &str) -> LocalClient {
    let client = cluster.connect(node).await.unwrap();
    client.request::<()>(&format!("{node}.login"), uid).await.unwrap();
    call(&client, &format!("{node}.join")).await;
    client
}

/// Returns the lines that have arrived, with `gap` for each gap notice.
async fn received(client: &LocalClient) -> Vec<String> {
    sleep(MOMENT).await;
    let mut lines = Vec::new();
    while let Some(push) = client.try_push() {
        let is_gap = *push.route == *SessionGap::ROUTE;
        lines.push(if is_gap { "gap".to_owned() } else { serde_json::from_slice(&push.body).unwrap() });
    }
    lines
}

#[tokio::test(start_paused = true)]
async fn a_group_is_reached_counted_and_closed_on_every_node() {
    let cluster = start(&["A", "B"]).await;
    let members = [member(&cluster, "A", "ann").await, member(&cluster, "B", "bob").await];

    for node in ["A", "B"] {
        let pond = pond(&cluster, node);
        assert_eq!((pond.count().await.unwrap(), pond.local().count()), (2, 1));
        assert_eq!(pond.uids().await.unwrap(), ["ann", "bob"]);
        pond.broadcast(&line("one")).unwrap();
        assert_eq!(pond.push(&line("two")).await.unwrap().queued, 2);
        for member in &members {
            assert_eq!(received(member).await, ["one", "two"]);
        }
    }

    pond(&cluster, "A").close().await.unwrap();
    assert_eq!(pond(&cluster, "A").count().await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_user_is_found_reached_and_kicked_on_a_gate_without_any_service() {
    let mut cluster = start(&["A", "B"]).await;
    cluster.start("gate", App::for_tests()).await.unwrap();
    let ann = cluster.connect("gate").await.unwrap();
    ann.request::<()>("A.login", "ann").await.unwrap();
    let users = cluster.node("B").users();

    let [session] = users.find("ann").await.unwrap()[..] else { panic!("ann has one session") };
    assert_eq!(users.push("ann", &line("by user")).await.unwrap().queued, 1);
    assert_eq!(users.push_to_session(session, &line("by ID")).await.unwrap().queued, 1);
    assert_eq!(users.push_to_all(&line("for all")).await.unwrap().queued, 1);
    assert_eq!(received(&ann).await, ["by user", "by ID", "for all"]);

    assert_eq!(users.kick("ann", "enough").await.unwrap(), 1);
    assert!(!users.online("ann").await.unwrap());
    assert_eq!(ann.closed().await, LocalEnd::Kicked { reason: "enough".to_owned() });
}

#[tokio::test(start_paused = true)]
async fn kicking_a_users_other_sessions_reaches_other_gates() {
    let cluster = start(&["A", "B"]).await;
    let old = member(&cluster, "A", "ann").await;
    let new = member(&cluster, "B", "ann").await;

    assert_eq!(new.request::<usize>("B.replace", ()).await.unwrap(), 1);
    assert_eq!(old.closed().await, LocalEnd::Kicked { reason: "replaced".to_owned() });
    assert_eq!(cluster.node("A").users().find("ann").await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn one_of_two_sessions_that_kick_each_other_at_once_stays() {
    for routes in [["A.replace", "B.replace"], ["B.replace", "A.replace"], ["C.replace", "C.replace"]] {
        for stall in [("A", "B"), ("B", "A"), ("C", "A"), ("B", "C")] {
            let cluster = start(&["A", "B", "C"]).await;
            let one = member(&cluster, "A", "ann").await;
            let other = member(&cluster, "B", "ann").await;

            cluster.cut_one_way(stall.0, stall.1);
            let healing = async {
                sleep(2 * MOMENT).await;
                cluster.heal();
            };
            let (of_one, of_other, ()) = tokio::join!(
                one.request::<usize>(routes[0], ()),
                other.request::<usize>(routes[1], ()),
                healing
            );
            sleep(MOMENT).await;

            let sessions = cluster.node("C").users().find("ann").await.unwrap();
            assert_eq!(sessions.len(), 1, "{routes:?}, {stall:?}: {of_one:?}, {of_other:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_that_has_kicked_others_is_kicked_by_a_later_call() {
    let cluster = start(&["A", "B"]).await;
    let mut previous = member(&cluster, "A", "ann").await;
    for gate in ["B", "A", "B"] {
        let next = member(&cluster, gate, "ann").await;
        assert_eq!(next.request::<usize>("A.replace", ()).await.unwrap(), 1, "{gate}");
        assert_eq!(previous.closed().await, LocalEnd::Kicked { reason: "replaced".to_owned() });
        previous = next;
    }
}

#[tokio::test(start_paused = true)]
async fn a_count_or_a_kick_that_misses_a_node_is_an_error() {
    let cluster = start(&["A", "B"]).await;
    let bob = member(&cluster, "B", "bob").await;
    let users = cluster.node("A").users();
    let pond = pond(&cluster, "A");
    cluster.cut("A", "B");

    let errors = [
        pond.count().await.unwrap_err(),
        pond.uids().await.unwrap_err(),
        pond.push(&line("hi")).await.unwrap_err(),
        users.online("bob").await.unwrap_err(),
        users.push("bob", &line("hi")).await.unwrap_err(),
        users.kick("bob", "enough").await.unwrap_err(),
    ];
    assert_eq!(errors.map(|error| error.code()), [Error::UNAVAILABLE; 6]);

    cluster.heal();
    sleep(OUTAGE).await;
    assert_eq!(bob.closed().await, LocalEnd::Kicked { reason: "enough".to_owned() });
}

#[tokio::test(start_paused = true)]
async fn a_broadcast_does_not_involve_a_node_without_members() {
    let cluster = start(&["A", "B", "C"]).await;
    let _bob = member(&cluster, "B", "bob").await;
    let cat = member(&cluster, "C", "cat").await;
    call(&cat, "C.leave").await;
    sleep(MOMENT).await;

    cluster.cut("A", "C");
    let began = Instant::now();
    assert_eq!(pond(&cluster, "A").push(&line("hi")).await.unwrap().queued, 1);
    assert!(began.elapsed() < MOMENT);

    // A frame that was waiting on the link would now reach this member.
    let rejoining = call(&cat, "C.join");
    let healing = async {
        sleep(MOMENT).await;
        cluster.heal();
    };
    tokio::join!(rejoining, healing);
    assert_eq!(received(&cat).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_join_is_acknowledged_only_once_every_node_knows_of_it() {
    for is_by_validator in [false, true] {
        let mut cluster = start(&["A"]).await;
        let gate = chat("B").validate(move |session, _| async move {
            if is_by_validator {
                session.extract::<Groups>().unwrap().group("pond").add(&session).unwrap();
            }
            Ok(Admitted::new())
        });
        cluster.start("B", gate).await.unwrap();
        sleep(MOMENT).await;

        cluster.cut_one_way("B", "A");
        let joining = async {
            let bob = cluster.connect("B").await.unwrap();
            if !is_by_validator {
                call(&bob, "B.join").await;
            }
            pond(&cluster, "A").broadcast(&line("hi")).unwrap();
            bob
        };
        let healing = async {
            sleep(3 * MOMENT).await;
            cluster.heal();
        };
        let (bob, ()) = tokio::join!(joining, healing);
        assert_eq!(received(&bob).await, ["hi"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_node_delays_a_join_only_briefly_and_its_missed_broadcast_is_reported() {
    let cluster = start(&["A", "B"]).await;
    cluster.cut_one_way("B", "A");
    let began = Instant::now();
    let bob = member(&cluster, "B", "bob").await;
    assert!(began.elapsed() < 6 * MOMENT);

    pond(&cluster, "A").broadcast(&line("lost")).unwrap();
    cluster.heal();
    sleep(MOMENT).await;
    pond(&cluster, "A").broadcast(&line("next")).unwrap();
    assert_eq!(received(&bob).await, ["gap", "next"]);
}

#[tokio::test(start_paused = true)]
async fn the_first_broadcast_of_a_new_or_restarted_node_reaches_the_members() {
    let mut cluster = start(&["A"]).await;
    let ann = member(&cluster, "A", "ann").await;

    for _ in 0..2 {
        // Nothing waits for the link to a node without services.
        cluster.start("new", App::for_tests()).await.unwrap();
        pond(&cluster, "new").broadcast(&line("one")).unwrap();
        assert_eq!(pond(&cluster, "new").push(&line("two")).await.unwrap().queued, 1);
        cluster.stop("new").await;
        assert_eq!(received(&ann).await, ["one", "two"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_broadcast_keeps_its_place_among_the_senders_other_pushes() {
    for holder in ["Gate", "Backend"] {
        let cluster = start(&["Gate", "Backend"]).await;
        let ann = cluster.connect("Gate").await.unwrap();
        call(&ann, &format!("{holder}.join")).await;

        call(&ann, "Backend.tell").await;
        assert_eq!(received(&ann).await, ["first", "second", "third"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_is_a_member_once_whichever_nodes_add_and_remove_it() {
    let cluster = start(&["Gate", "A", "B"]).await;
    let ann = cluster.connect("Gate").await.unwrap();

    for node in ["A", "B", "Gate", "A"] {
        call(&ann, &format!("{node}.greet")).await;
        assert_eq!(pond(&cluster, "B").push(&line("hi")).await.unwrap().queued, 1);
        assert_eq!(received(&ann).await, ["hello", "hi"], "after a join on {node}");
        assert!(ann.request::<bool>("B.is_member", ()).await.unwrap());
    }

    call(&ann, "B.leave").await;
    assert_eq!(pond(&cluster, "A").local().count(), 0);
    assert!(!ann.request::<bool>("Gate.is_member", ()).await.unwrap());
    call(&ann, "B.leave").await;
}

#[tokio::test(start_paused = true)]
async fn a_push_to_two_groups_arrives_once_whichever_nodes_hold_the_memberships() {
    let to = Recipients::Groups(vec!["pond".to_owned(), "lake".to_owned()]);
    let push = Push::raw("onLine".to_owned(), r#""hi""#.into(), to, BTreeSet::new());

    for (of_pond, of_lake) in [("A", "B"), ("Gate", "B"), ("A", "A")] {
        let cluster = start(&["Gate", "A", "B"]).await;
        let ann = cluster.connect("Gate").await.unwrap();
        call(&ann, &format!("{of_pond}.join")).await;
        call(&ann, &format!("{of_lake}.join_lake")).await;

        for sender in ["Gate", "A", "B"] {
            // The same event is sent twice, which makes two pushes.
            let reach = cluster.node(sender).extract::<Reach>().unwrap();
            reach.push(&push).await.unwrap();
            reach.push_without_waiting(push.clone());
            assert_eq!(received(&ann).await, ["hi", "hi"], "held by {of_pond} and {of_lake}, from {sender}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn pushes_to_two_groups_all_arrive_if_the_application_seeds_its_random_numbers() {
    let cluster = start(&["Gate", "A"]).await;
    let ann = cluster.connect("Gate").await.unwrap();
    call(&ann, "A.join").await;

    let to = Recipients::Groups(vec!["pond".to_owned(), "lake".to_owned()]);
    let push = Push::raw("onLine".to_owned(), r#""hi""#.into(), to, BTreeSet::new());
    for sender in ["Gate", "A", "A"] {
        fastrand::seed(1);
        cluster.node(sender).extract::<Reach>().unwrap().push(&push).await.unwrap();
    }
    assert_eq!(received(&ann).await, ["hi", "hi", "hi"]);
}

#[tokio::test(start_paused = true)]
async fn a_removal_reaches_a_holder_that_only_the_gate_can_reach() {
    let cluster = start(&["Gate", "A", "B"]).await;
    let ann = cluster.connect("Gate").await.unwrap();
    call(&ann, "A.join").await;
    cluster.cut("A", "B");

    call(&ann, "B.leave").await;
    assert_eq!(pond(&cluster, "A").local().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_reset_link_loses_no_broadcast() {
    let cluster = start(&["A", "B"]).await;
    let bob = member(&cluster, "B", "bob").await;

    cluster.cut("A", "B");
    pond(&cluster, "A").broadcast(&line("one")).unwrap();
    sleep(MOMENT).await;
    cluster.reset("A", "B");
    cluster.heal();
    pond(&cluster, "A").broadcast(&line("two")).unwrap();
    sleep(OUTAGE).await;
    assert_eq!(received(&bob).await, ["one", "two"]);
}

#[tokio::test(start_paused = true)]
async fn members_learn_of_a_broadcast_that_a_crash_may_have_lost() {
    let mut cluster = start(&["A", "B"]).await;
    let bob = member(&cluster, "B", "bob").await;
    let outsider = cluster.connect("B").await.unwrap();

    cluster.cut("A", "B");
    pond(&cluster, "A").broadcast(&line("lost")).unwrap();
    cluster.kill("A");
    sleep(3 * OUTAGE).await;
    assert_eq!(received(&bob).await, ["gap"]);
    assert_eq!(received(&outsider).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn after_a_partition_only_those_who_missed_a_push_get_another_notice() {
    let cluster = start(&["A", "B"]).await;
    let bob = member(&cluster, "B", "bob").await;
    let mut others = Vec::new();
    for uid in ["cat", "dan"] {
        let client = cluster.connect("B").await.unwrap();
        client.request::<()>("B.login", uid).await.unwrap();
        others.push(client);
    }
    cluster.cut("A", "B");
    sleep(OUTAGE).await;
    assert_eq!(received(&bob).await, ["gap"]);

    pond(&cluster, "A").broadcast(&line("lost")).unwrap();
    cluster.node("A").users().push("cat", &line("lost")).await.unwrap_err();
    cluster.heal();
    sleep(OUTAGE).await;
    pond(&cluster, "A").broadcast(&line("next")).unwrap();

    assert_eq!(received(&bob).await, ["gap", "next"]);
    assert_eq!(received(&others[0]).await, ["gap"]);
    assert_eq!(received(&others[1]).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn members_learn_of_broadcasts_that_a_full_link_has_rejected() {
    let cluster = start(&["A", "B"]).await;
    let bob = member(&cluster, "B", "bob").await;
    let pond = pond(&cluster, "A");

    // Only the link is overloaded, because the member is skipped.
    let session = cluster.node("B").users().sessions("bob").remove(0);
    let long = Line("x".repeat(1 << 20));
    for _ in 0..20 {
        pond.broadcast_except(&long, &session).unwrap();
    }
    pond.broadcast(&line("lost")).unwrap();
    sleep(10 * MOMENT).await;
    pond.broadcast(&line("next")).unwrap();

    assert_eq!(received(&bob).await, ["gap", "next"]);
}
