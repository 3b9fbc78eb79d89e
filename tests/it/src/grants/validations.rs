//! A validation replaces what the previous one granted, and rooms review changed claims.

use serde_json::json;

use super::support::{World, ask, broadcast, received, renew, tell};
use crate::channels::support::{Member, pause};

#[tokio::test(start_paused = true)]
async fn a_demotion_ends_the_validators_grants_and_the_seat_but_not_what_a_handler_granted() {
    let world = World::default();
    let cluster = world.cluster().await;
    for (gate, route) in [("back", "Office.join"), ("one", "Office.join"), ("one", "Office.watch")] {
        let uid = format!("ann-{gate}-{route}");
        world.set_role(&uid, "admin");
        let mut member = Member::connect(cluster.node(gate), &uid, true).await;
        let _keeper = keeper(&world, &cluster).await;
        ask(&member, route, "board").await;
        ask(&member, "Back.hire", 0).await;
        received(&mut member).await;

        world.set_role(&uid, "user");
        cluster.node("two").users().recheck(&uid).await.unwrap();
        pause(5.0).await;
        tell(cluster.node("back"), "board").await;
        broadcast(cluster.node(gate), "staff");
        broadcast(cluster.node("back"), "team");

        let lines = received(&mut member).await;
        assert_eq!(lines.iter().filter(|line| *line != "goodbye").collect::<Vec<_>>(), ["removed", "team"]);
        assert_eq!(ask(&member, "Office.work", ()).await, 409);
        assert_eq!(ask(&member, "Back.me", ()).await, json!(["badge", "claims", "desk", "team"]));
    }
}

/// Keeps the room `board` open.
async fn keeper(world: &World, cluster: &dunlin::TestCluster) -> Member {
    world.set_role("keeper", "admin");
    let member = Member::connect(cluster.node("one"), "keeper", false).await;
    ask(&member, "Office.join", "board").await;
    member
}

#[tokio::test(start_paused = true)]
async fn validators_grant_afresh_and_claims_and_values_that_they_omit_are_gone() {
    let world = World::default();
    world.set_role("ann", "admin");
    let cluster = world.cluster().await;
    let member = Member::connect(cluster.node("one"), "ann", false).await;

    for _ in 0..2 {
        renew(&member, json!({ "uid": "ann", "badge": true })).await;
        assert_eq!(ask(&member, "Gate.me", ()).await, json!(["badge", "claims", "is_admin", "staff"]));
    }
    world.forget_role("ann");
    renew(&member, json!({ "uid": "ann", "badge": true })).await;
    assert_eq!(ask(&member, "Gate.me", ()).await, json!([]));
    assert_eq!(ask(&member, "Back.me", ()).await, json!([]));
}

#[tokio::test(start_paused = true)]
async fn only_changed_claims_ask_the_room_and_a_move_asks_no_one() {
    let world = World::default();
    world.set_role("ann", "admin");
    let cluster = world.cluster().await;
    let mut member = Member::connect(cluster.node("one"), "ann", true).await;
    ask(&member, "Office.join", "board").await;
    world.take_log();

    renew(&member, json!({ "uid": "ann" })).await;
    member.cut();
    member.dial(cluster.node("two"));
    pause(5.0).await;
    assert_eq!(world.take_log(), ["validate ann"]);

    // The new gate knows what the first one granted.
    world.set_role("ann", "owner");
    renew(&member, json!({ "uid": "ann" })).await;
    assert_eq!(world.take_log(), ["validate ann", "admit board"]);
    assert_eq!(ask(&member, "Gate.me", ()).await, json!(["claims"]));
    tell(cluster.node("back"), "board").await;
    assert_eq!(received(&mut member).await, ["secret"]);
}

#[tokio::test(start_paused = true)]
async fn a_room_that_has_moved_still_reviews_its_members() {
    let world = World::default();
    world.set_role("ann", "admin");
    let mut cluster = world.cluster().await;
    let mut member = Member::connect(cluster.node("one"), "ann", false).await;
    ask(&member, "Office.join", "board").await;
    world.take_log();

    cluster.start("next", world.app()).await.unwrap();
    cluster.settle().await;
    cluster.stop("back").await;
    assert_eq!(world.take_log(), [""; 0]);

    world.set_role("ann", "user");
    renew(&member, json!({ "uid": "ann" })).await;
    assert_eq!(world.take_log(), ["validate ann", "admit board", r#"left ann "user" Removed"#]);
    assert_eq!(received(&mut member).await, ["removed", "goodbye"]);
}

#[tokio::test(start_paused = true)]
async fn claims_that_change_while_admit_runs_are_reviewed() {
    let world = World::default();
    world.set_role("ann", "admin");
    let cluster = world.cluster().await;
    let member = Member::connect(cluster.node("one"), "ann", false).await;

    let demote = async {
        pause(0.5).await;
        world.set_role("ann", "user");
        renew(&member, json!({ "uid": "ann" })).await;
    };
    tokio::join!(ask(&member, "Office.join", "slow"), demote);
    pause(2.0).await;
    assert_eq!(ask(&member, "Office.work", ()).await, 409);
}

#[tokio::test(start_paused = true)]
async fn a_review_that_keeps_failing_makes_the_client_enter_again() {
    let world = World::default();
    world.set_role("ann", "admin");
    let cluster = world.cluster().await;
    let mut member = Member::connect(cluster.node("one"), "ann", false).await;
    ask(&member, "Office.join", "board").await;

    world.set_role("ann", "unknown");
    renew(&member, json!({ "uid": "ann" })).await;
    assert_eq!(ask(&member, "Office.work", ()).await, json!({}), "one failure costs no seat");
    pause(3.0).await;
    assert_eq!(received(&mut member).await, ["lost", "goodbye"]);
    assert_eq!(ask(&member, "Office.work", ()).await, 409);
}

#[tokio::test(start_paused = true)]
async fn a_guest_who_signs_in_keeps_the_match() {
    let world = World::default();
    world.set_role("ann", "user");
    let cluster = world.cluster().await;
    let mut member = Member::connect(cluster.node("one"), "", false).await;
    ask(&member, "Office.join", "lobby").await;
    ask(&member, "Back.hire", 0).await;

    renew(&member, json!({ "uid": "ann" })).await;
    tell(cluster.node("back"), "lobby").await;
    assert_eq!(received(&mut member).await, ["hired", "secret"]);
    assert_eq!(ask(&member, "Back.me", ()).await, json!(["badge", "claims", "desk", "team"]));
    assert_eq!(world.take_log(), ["admit lobby", "validate ann"]);
}
