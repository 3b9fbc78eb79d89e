//! A logout ends the session's seats, groups and values on every node.

use std::future::ready;
use std::sync::{Arc, Mutex};

use dunlin::{Error, Msg, Session, State, TestCluster, Uid};
use dunlin_client::{Client, StayEnd};
use serde_json::{Value, json};

use super::support::{World, ask, broadcast, received, tell};
use crate::channels::support::{Member, pause};

fn world() -> World {
    let world = World::default();
    world.set_role("ann", "admin");
    world
}

#[tokio::test(start_paused = true)]
async fn the_next_user_inherits_nothing_wherever_the_logout_and_the_room_are() {
    let world = world();
    let cluster = world.cluster().await;
    for (gate, route) in [("back", "Gate.change"), ("one", "Gate.change"), ("one", "Back.change")] {
        for next in [None, Some("bob"), Some("ann")] {
            let case = format!("{gate}, {route}, {next:?}");
            let mut member = Member::connect(cluster.node(gate), "ann", false).await;
            ask(&member, "Office.join", "board").await;
            ask(&member, "Back.hire", 0).await;
            assert_eq!(received(&mut member).await, ["hired"]);
            world.take_log();

            ask(&member, route, next).await;
            pause(0.1).await;
            tell(cluster.node("back"), "board").await;
            broadcast(cluster.node(gate), "staff");
            broadcast(cluster.node("back"), "team");

            assert_eq!(received(&mut member).await, ["logged_out"], "{case}");
            assert_eq!(ask(&member, "Office.work", ()).await, 409, "{case}");
            assert_eq!(ask(&member, "Gate.me", ()).await, json!([]), "{case}");
            assert_eq!(ask(&member, "Back.me", ()).await, json!([]), "{case}");
            assert_eq!(world.take_log(), [r#"left ann "admin" LoggedOut"#], "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_fails_a_recheck_leaves_its_room_at_once_as_logged_out() {
    for gate in ["back", "one"] {
        let world = world();
        let cluster = world.cluster().await;
        let member = Member::connect(cluster.node(gate), "ann", true).await;
        ask(&member, "Office.join", "board").await;
        world.take_log();

        world.set_role("ann", "signed out");
        cluster.node("two").users().recheck("ann").await.unwrap();
        pause(2.0).await;
        assert_eq!(world.take_log(), ["validate ann", r#"left ann "admin" LoggedOut"#], "{gate}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_not_learned_of_the_logout_reaches_the_next_user_with_nothing() {
    let cluster = world().cluster().await;
    let mut member = Member::connect(cluster.node("one"), "ann", false).await;
    ask(&member, "Office.join", "board").await;
    ask(&member, "Back.hire", 0).await;
    received(&mut member).await;

    cluster.cut_one_way("one", "back");
    ask(&member, "Gate.change", "bob").await;
    tell(cluster.node("back"), "board").await;
    broadcast(cluster.node("back"), "team");
    cluster.node("back").sessions().of_uid("ann")[0].share("late", &true).unwrap();
    assert_eq!(received(&mut member).await, ["logged_out"]);

    cluster.heal();
    pause(1.0).await;
    assert_eq!(ask(&member, "Back.me", ()).await, json!([]));
    assert_eq!(ask(&member, "Gate.me", ()).await, json!([]));
    ask(&member, "Back.hire", 0).await;
    assert_eq!(received(&mut member).await, ["hired"], "the next user's own pushes arrive");
}

#[tokio::test(start_paused = true)]
async fn a_call_that_a_logout_overtakes_grants_nothing() {
    let cluster = world().cluster().await;
    for gate in ["back", "one"] {
        for (route, body, expected) in
            [("Office.join", json!("slow"), json!(409)), ("Back.hire", json!(1), json!({}))]
        {
            let mut member = Member::connect(cluster.node(gate), "ann", false).await;
            let change = async {
                pause(0.5).await;
                let session = cluster.node(gate).sessions().of_uid("ann").remove(0);
                session.unbind();
                session.bind("bob").await.unwrap();
            };
            assert_eq!(tokio::join!(ask(&member, route, body), change).0, expected, "{gate}, {route}");

            assert_eq!(ask(&member, "Office.work", ()).await, 409, "{gate}, {route}");
            assert_eq!(ask(&member, "Back.me", ()).await, json!([]), "{gate}, {route}");
            assert_eq!(received(&mut member).await, [""; 0], "{gate}, {route}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stay_ends_and_does_not_enter_as_the_next_user() {
    let world = world();
    let cluster = world.cluster().await;
    let member = Member::connect(cluster.node("one"), "ann", true).await;
    let stay = member.client.stay::<_, Value>("Office.join", &"lobby", |entered| drop(entered.unwrap()));
    pause(0.1).await;

    ask(&member, "Back.change", "bob").await;
    assert_eq!(stay.ended().await, StayEnd::LoggedOut);
}

#[tokio::test(start_paused = true)]
async fn pushes_that_wait_for_an_absent_user_do_not_reach_the_next_one() {
    let cluster = world().cluster().await;
    for next_gate in ["one", "two"] {
        let uid = Arc::new(Mutex::new("ann"));
        let current = uid.clone();
        let builder = Client::builder("tcp://gate:1")
            .user_with(move || ready(Ok(json!({ "uid": *current.lock().unwrap() }))));
        let mut member = Member::connect_with(cluster.node("one"), builder).await;

        pause(0.1).await;
        member.cut();
        pause(0.1).await;
        broadcast(cluster.node("one"), "staff");
        cluster.node("one").sessions().of_uid("ann")[0].unbind();
        *uid.lock().unwrap() = "bob";
        member.dial(cluster.node(next_gate));
        pause(10.0).await;

        assert_eq!(cluster.node(next_gate).sessions().of_uid("bob").len(), 1, "{next_gate}");
        assert_eq!(received(&mut member).await, [""; 0], "{next_gate}");
    }
}

/// Takes a moment to check the credentials.
async fn log_in(session: Session, Msg(uid): Msg<String>) -> Result<(), Error> {
    pause(0.1).await;
    Ok(session.bind(uid).await?)
}

#[tokio::test(start_paused = true)]
async fn a_recheck_of_the_user_fails_a_login_whose_handler_is_running() {
    let mut cluster = TestCluster::new();
    cluster.start("back", world().gate().route("Auth.log_in", log_in)).await.unwrap();
    cluster.start("one", world().gate()).await.unwrap();
    cluster.settle().await;

    for gate in ["back", "one"] {
        for (rechecked, expected) in [("ann", json!(503)), ("bob", json!({}))] {
            let member = Member::connect(cluster.node(gate), "", false).await;
            let recheck = async {
                pause(0.05).await;
                cluster.node(gate).users().recheck(rechecked).await.unwrap();
            };
            assert_eq!(tokio::join!(ask(&member, "Auth.log_in", "ann"), recheck).0, expected, "{gate}");
            assert_eq!(ask(&member, "Auth.log_in", "ann").await, json!({}), "{gate}: a retry passes");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn calls_behind_the_next_login_on_a_backend_do_not_run_as_the_previous_user() {
    let world = World::default();
    let buy = |State(world): State<World>, Uid(uid): Uid| async move {
        world.note(format!("{uid} buys"));
        Ok::<_, Error>(())
    };
    let mut cluster = TestCluster::new();
    cluster.start("back", world.gate().route("Auth.log_in", log_in)).await.unwrap();
    cluster.start("one", world.gate().route("Shop.buy", buy)).await.unwrap();
    cluster.settle().await;

    let client = Member::connect(cluster.node("one"), "", true).await.client;
    client.request::<_, Value>("Auth.log_in", &"ann").await.unwrap();
    let login = client.request::<_, Value>("Auth.log_in", &"bob");
    let purchase = client.request::<_, Value>("Shop.buy", &());
    let (login, purchase) = tokio::join!(biased; login, purchase);

    assert!(login.is_ok() && purchase.is_err(), "{login:?}, {purchase:?}");
    assert_eq!(world.take_log(), [""; 0]);
}
