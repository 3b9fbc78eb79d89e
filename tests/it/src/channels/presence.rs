//! Channel presence on one node.

use dunlin::{Result, Session};
use dunlin_channels::{ChannelRules, Grant};
use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::channels::support::{Events, Member, channels, chat, pause};

async fn named(session: Session, _: String, data: Value) -> Result<Grant> {
    let grant = Grant::new().info(json!({"name": session.uid().as_deref()}));
    Ok(if data == "hide" { grant.hidden() } else { grant })
}

#[tokio::test(start_paused = true)]
async fn two_devices_are_one_member_and_hidden_or_anonymous_sessions_are_not_listed() {
    let events = Events::default();
    let node = events.of(chat(ChannelRules::allow(named).presence())).local().await.unwrap();
    let (phone, laptop) = (Member::subscribed(&node, "ann").await, Member::subscribed(&node, "ann").await);
    let (guest, spy) = (Member::connect(&node, "", false).await, Member::connect(&node, "eve", false).await);
    spy.call("subscribe", json!({"data": "hide"})).await.unwrap();
    let presence = guest.presence();
    laptop.call("set_info", json!({"info": {"name": "bob", "is_typing": true}})).await.unwrap();
    phone.call("unsubscribe", json!({})).await.unwrap();
    pause(1.0).await;
    assert_eq!(
        presence.get().unwrap(),
        json!({"members": {"ann": {"name": "ann", "is_typing": true}}, "count": 1})
    );
    assert_eq!(channels(&node).members("chat:pond", None).await.unwrap().sessions, 3);
    laptop.call("unsubscribe", json!({})).await.unwrap();
    pause(0.3).await;
    assert_eq!(presence.get().unwrap(), json!({"members": {}, "count": 0}));
    guest.cut();
    spy.cut();
    pause(0.1).await;
    assert_eq!(events.take(), ["Occupied chat:pond", "+ann", "-ann", "Empty chat:pond"]);
}

#[tokio::test(start_paused = true)]
async fn info_ends_with_the_subscription_that_has_set_it() {
    let node = chat(ChannelRules::allow(named).presence()).local().await.unwrap();
    let shown = async || {
        pause(0.1).await;
        json!(channels(&node).members("chat:pond", None).await.unwrap().members)["ann"].take()
    };
    let (phone, laptop) = (Member::subscribed(&node, "ann").await, Member::subscribed(&node, "ann").await);
    phone.call("set_info", json!({"info": {"status": "away", "old": 1}})).await.unwrap();
    phone.call("set_info", json!({"info": {"status": "away"}})).await.unwrap();
    laptop.call("set_info", json!({"info": {"typing": true, "status": "here"}})).await.unwrap();
    laptop.call("subscribe", json!({})).await.unwrap();
    assert_eq!(shown().await, json!({"name": "ann", "status": "here", "typing": true}));
    laptop.cut();
    assert_eq!(shown().await, json!({"name": "ann", "status": "away"}));
    // A page that closes lingers with its info, and the next page begins without it.
    phone.call("unsubscribe", json!({"linger": true})).await.unwrap();
    assert_eq!(shown().await, json!({"name": "ann", "status": "away"}));
    phone.call("subscribe", json!({})).await.unwrap();
    assert_eq!(shown().await, json!({"name": "ann"}));
    phone.call("unsubscribe", json!({"linger": true})).await.unwrap();
    pause(10.0).await;
    assert_eq!(shown().await, Value::Null);
}

#[tokio::test(start_paused = true)]
async fn a_lost_connection_lingers_and_a_return_causes_no_event() {
    let events = Events::default();
    let node = events.of(chat(ChannelRules::users().presence())).local().await.unwrap();
    let _bob = Member::subscribed(&node, "bob").await;
    Member::subscribed(&node, "ann").await.cut();
    events.take();
    pause(9.0).await;
    Member::subscribed(&node, "ann").await.cut();
    pause(9.9).await;
    assert_eq!(events.take(), [""; 0]);
    pause(0.2).await;
    assert_eq!(events.take(), ["-ann"]);
}

#[tokio::test(start_paused = true)]
async fn a_second_device_does_not_end_the_subscription_of_a_detached_one() {
    let node = chat(ChannelRules::users().presence()).local().await.unwrap();
    let mut phone = Member::connect(&node, "ann", true).await;
    phone.call("subscribe", json!({})).await.unwrap();
    phone.cut();
    pause(1.0).await;
    let _laptop = Member::subscribed(&node, "ann").await;
    crate::channels::support::publish(&node, [1]).await;
    phone.dial(&node);
    pause(2.0).await;
    assert_eq!(phone.items().await, [1]);
}

#[tokio::test(start_paused = true)]
async fn an_info_that_would_break_the_list_is_rejected() {
    let node = chat(ChannelRules::users().presence()).local().await.unwrap();
    let ann = Member::subscribed(&node, "ann").await;
    let deep = (0..33).fold(json!(1), |inner, _| json!([inner]));
    let reserved = json!({"!": 1, "a": {"!": 1, "$serde_json::private::RawValue": 1}});
    for (info, code) in [
        (json!("x".repeat(1_023)), Some(413)),
        (deep, Some(400)),
        (reserved, Some(400)),
        (json!("away"), None),
    ] {
        assert_eq!(ann.call("set_info", json!({ "info": info })).await.err(), code);
    }
    assert_eq!(ann.presence().changed().await.unwrap()["members"], json!({"ann": "away"}));
}

#[tokio::test(start_paused = true)]
async fn without_presence_no_user_is_shown() {
    let node = chat(ChannelRules::users()).local().await.unwrap();
    let ann = Member::subscribed(&node, "ann").await;
    assert_eq!(ann.presence().changed().await.unwrap(), json!({"members": null, "count": null}));
    assert_eq!(ann.call("members", json!({})).await, Err(409));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn ten_thousand_users_who_join_within_a_second_cost_each_at_most_five_patches() {
    let node = chat(ChannelRules::users().presence()).local().await.unwrap();
    let mut users = Vec::new();
    for number in 0..10_000 {
        users.push(Member::connect(&node, &format!("user{number:05}"), false).await);
    }
    for batch in users.chunks(500) {
        let join = async |user: &Member| {
            user.call("subscribe", json!({})).await.unwrap();
            user.call("$sync", json!({"room": "pond"})).await.unwrap();
        };
        join_all(batch.iter().map(join)).await;
        pause(0.045).await;
    }
    pause(1.0).await;
    for user in users.iter_mut().step_by(1_999) {
        let patches = user.pushed("$patch").await.len();
        assert!((1..=5).contains(&patches), "{patches}");
    }
    assert_eq!(users[0].presence().changed().await.unwrap(), json!({"members": {}, "count": 10_000}));
    let first = users[0].call("members", json!({})).await.unwrap();
    let second = users[0].call("members", json!({"after": first["next"]})).await.unwrap();
    assert_eq!((&first["next"], &second["next"]), (&json!("user00999"), &json!("user01999")));
}
