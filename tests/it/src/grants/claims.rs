//! Seats, private parts and presence follow a sign-in, changed claims, and a logout that a validator finds.

use std::future::ready;
use std::sync::{Arc, Mutex};

use dunlin_channels::{ChannelRules, Grant};
use dunlin_client::{Client, StayEnd, SyncError};
use serde_json::{Value, json};

use super::support::{World, ask, renew};
use crate::channels::support::{Member, pause};

#[tokio::test(start_paused = true)]
async fn a_ban_removes_a_guest_who_has_signed_in_with_or_without_claims() {
    let world = World::default();
    let cluster = world.cluster().await;
    for (gate, has_role) in [("back", true), ("back", false), ("one", true), ("one", false)] {
        let uid = format!("{gate}-{has_role}");
        if has_role {
            world.set_role(&uid, "user");
        }
        let member = Member::connect(cluster.node(gate), "", false).await;
        ask(&member, "Office.join", "lobby").await;
        world.take_log();

        renew(&member, json!({ "uid": uid })).await;
        assert_eq!(world.take_log(), [format!("validate {uid}")]);

        world.set_role(&uid, "banned");
        renew(&member, json!({ "uid": uid })).await;
        assert_eq!(ask(&member, "Office.work", ()).await, 409, "{uid}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_ban_removes_a_guest_who_signed_in_before_the_room_moved() {
    let world = World::default();
    world.set_role("ann", "user");
    let mut cluster = world.cluster().await;
    let member = Member::connect(cluster.node("one"), "", false).await;
    ask(&member, "Office.join", "lobby").await;
    renew(&member, json!({ "uid": "ann" })).await;
    world.take_log();

    cluster.start("next", world.app()).await.unwrap();
    cluster.settle().await;
    cluster.stop("back").await;
    assert_eq!(world.take_log(), [""; 0]);

    world.set_role("ann", "banned");
    renew(&member, json!({ "uid": "ann" })).await;
    assert_eq!(ask(&member, "Office.work", ()).await, 409);
}

#[tokio::test(start_paused = true)]
async fn a_handlers_sign_in_asks_no_room_but_its_next_claims_do() {
    let world = World::default();
    let cluster = world.cluster().await;
    let member = Member::connect(cluster.node("one"), "", false).await;
    ask(&member, "Office.join", "lobby").await;

    ask(&member, "Back.sign_in", ("ann", "user")).await;
    pause(0.1).await;
    assert_eq!(world.take_log(), ["admit lobby"]);

    ask(&member, "Back.sign_in", ("ann", "banned")).await;
    pause(0.1).await;
    assert_eq!(ask(&member, "Office.work", ()).await, 409);
}

#[tokio::test(start_paused = true)]
async fn private_parts_of_a_quiet_room_follow_a_sign_in_and_changed_claims() {
    let world = World::default();
    let cluster = world.cluster().await;
    for gate in ["back", "one"] {
        let member = Member::connect(cluster.node(gate), "", false).await;
        let mirror = member.client.sync::<Value>("Mirror.join", gate);
        pause(2.0).await;
        assert_eq!(mirror.get().unwrap()["me"], json!([null, null]));

        renew(&member, json!({ "uid": gate })).await;
        assert_eq!(mirror.get().unwrap()["me"], json!([gate, null]));

        for role in ["admin", "user"] {
            pause(2.0).await;
            world.set_role(gate, role);
            renew(&member, json!({ "uid": gate })).await;
            assert_eq!(mirror.get().unwrap()["me"], json!([gate, role]));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn presence_follows_changed_claims_unless_the_check_has_set_the_info() {
    let allow = |grant: Grant| ChannelRules::allow(move |_, _, _| ready(Ok(grant.clone())));
    let cases = [
        (ChannelRules::anyone(), "user"),
        (ChannelRules::users(), "user"),
        (allow(Grant::default()), "user"),
        (allow(Grant::default()).recheck_at_renewal(false), "user"),
        (allow(Grant::default().info(json!({ "role": "host" }))).recheck_at_renewal(false), "host"),
    ];

    for (index, (rules, expected)) in cases.into_iter().enumerate() {
        let world = World::default();
        world.set_role("ann", "admin");
        let cluster = world.cluster_with_chat(rules.presence().info_claims(&["role"])).await;
        let ann = Member::subscribed(cluster.node("one"), "ann").await;
        let bob = Member::connect(cluster.node("one"), "bob", false).await;
        let presence = bob.presence();
        pause(2.0).await;

        world.set_role("ann", "user");
        renew(&ann, json!({ "uid": "ann" })).await;
        pause(2.0).await;
        assert_eq!(presence.get().unwrap()["members"]["ann"], json!({ "role": expected }), "case {index}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_recheck_that_finds_a_guest_or_another_user_is_a_logout() {
    for (gate, next) in [("back", None), ("one", None), ("one", Some("bob"))] {
        let world = World::default();
        world.set_role("ann", "admin");
        let cluster = world.cluster_with_chat(ChannelRules::users().presence()).await;
        let watcher = Member::subscribed(cluster.node("one"), "wes").await;

        let cookie = Arc::new(Mutex::new(Some("ann")));
        let sent = cookie.clone();
        let builder = Client::builder("tcp://gate:1")
            .user_with(move || ready(Ok(json!({ "uid": *sent.lock().unwrap() }))));
        let ann = Member::connect_with(cluster.node(gate), builder).await;
        ann.call("subscribe", json!({})).await.unwrap();
        ask(&ann, "Office.join", "board").await;
        let mirror = ann.client.sync::<Value>("Mirror.join", "hall");
        pause(1.0).await;
        assert_eq!(mirror.get().unwrap()["me"], json!(["ann", "admin"]));

        *cookie.lock().unwrap() = next;
        cluster.node("back").users().recheck("ann").await.unwrap();
        assert_eq!(mirror.ended().await, StayEnd::LoggedOut);
        assert!(matches!(mirror.get(), Err(SyncError::Ended(StayEnd::LoggedOut))));

        pause(0.1).await;
        let log = world.take_log();
        assert!(log.iter().any(|line| line == r#"left ann "admin" LoggedOut"#), "{gate}: {log:?}");
        assert_eq!(watcher.call("members", json!({})).await.unwrap()["members"], json!({ "wes": {} }));
    }
}
