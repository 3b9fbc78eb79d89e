//! Subscription behavior that the scripts don't cover: slow readers, dropped handles, errors and bodies.

use dunlin_client::{Client, Received, StayEnd, SubscribeOptions, Subscription, SubscriptionError};
use serde_json::{Value, json};

use crate::script::Gate;

fn at(number: u64) -> String {
    format!("{number}-{}", 100 + number)
}

fn item(number: u64) -> Value {
    json!({ "channel": "chat:pond", "position": at(number), "event": "onLine", "body": number })
}

fn response(number: u64, items: &[u64], recovered: Option<bool>) -> Value {
    let items: Vec<_> = items.iter().copied().map(item).collect();
    json!({ "position": at(number), "items": items, "recovered": recovered })
}

/// Subscribes at position 0.
async fn subscribe(gate: &mut Gate, client: &Client) -> Subscription {
    let pond = client.channel("chat:pond", SubscribeOptions::new());
    assert_eq!(gate.respond(response(0, &[], None)).await.route, "$channel:chat.subscribe");
    pond.ready().await.unwrap();
    pond
}

/// The body of the next item; `None` for a reset.
async fn next(subscription: &mut Subscription) -> Option<u64> {
    match subscription.next().await.unwrap() {
        Received::Item(item) => Some(item.json().unwrap()),
        Received::Reset => None,
    }
}

#[tokio::test(start_paused = true)]
async fn slow_reader_gets_from_the_history_what_has_not_fit_into_its_queue() {
    let (mut gate, client) = Gate::connect(|builder| builder.push_queue(2)).await;
    let mut pond = subscribe(&mut gate, &client).await;
    for number in 1..=4 {
        gate.push("$channel.item", item(number)).await;
    }
    assert!(gate.call().await.is_none());
    assert_eq!(next(&mut pond).await, Some(1));
    assert_eq!(gate.respond(response(4, &[3, 4], Some(true))).await.body["since"], at(2));
    for number in 2..=4 {
        assert_eq!(next(&mut pond).await, Some(number));
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_last_handle_of_a_channel_unsubscribes_and_retries_that() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let mut first = subscribe(&mut gate, &client).await;
    let mut second = subscribe(&mut gate, &client).await;
    gate.push("$channel.item", item(1)).await;
    assert_eq!((next(&mut first).await, next(&mut second).await), (Some(1), Some(1)));
    drop(first);
    assert!(gate.call().await.is_none());
    drop(second);
    let third = subscribe(&mut gate, &client).await;
    assert!(gate.call().await.is_none());
    drop(third);
    gate.reject(503, "moved").await;
    let call = gate.respond(json!({})).await;
    assert_eq!((&*call.route, call.body), ("$channel:chat.unsubscribe", json!({ "key": "pond" })));
    assert!(gate.call().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn removal_and_rejection_end_the_subscription_after_its_items() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let mut pond = subscribe(&mut gate, &client).await;
    gate.push("$channel.item", item(1)).await;
    gate.push("$channel.removed", json!({ "channel": "chat:pond" })).await;
    gate.push("$channel.item", item(2)).await;
    gate.reject(409, "not_in_room").await;
    assert_eq!(next(&mut pond).await, Some(1));
    assert!(matches!(pond.next().await, Err(SubscriptionError::Ended(StayEnd::Removed))));

    let mut pond = subscribe(&mut gate, &client).await;
    gate.push("$session.gap", json!({})).await;
    gate.reject(403, "").await;
    assert_eq!(pond.next().await.unwrap_err().server().unwrap().code, 403);
    assert_eq!(gate.respond(json!({})).await.route, "$channel:chat.unsubscribe");
    gate.new_session().await;
    let unnamed = client.channel("pond", SubscribeOptions::new());
    assert!(matches!(unnamed.ready().await, Err(SubscriptionError::Name)) && gate.call().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn call_waits_for_the_subscription_and_the_info_is_set_again_in_a_new_session() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let pond = client.channel("chat:pond", SubscribeOptions::new());
    let (set, first) = tokio::join!(pond.set_info("away"), async {
        gate.reject(503, "again").await;
        gate.respond(response(0, &[], None)).await;
        gate.respond(json!({})).await
    });
    set.unwrap();
    assert_eq!(first.body, json!({ "key": "pond", "info": "away" }));
    gate.new_session().await;
    gate.respond(response(0, &[], Some(true))).await;
    assert_eq!(gate.respond(json!({})).await.body, first.body);
}

#[tokio::test(start_paused = true)]
async fn binary_and_deeply_nested_bodies_arrive_unchanged() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let mut pond = client.channel("chat:pond", SubscribeOptions::new().last(2));
    let deep = (0..200).fold(json!(1), |inner, _| json!([inner]));
    let items = json!([
        { "position": at(1), "event": "reset", "body": deep, "from": "ann" },
        { "position": at(2), "event": "onBytes", "body_base64": "/wE=" },
    ]);
    assert_eq!(gate.respond(json!({ "position": at(2), "items": items })).await.body["last"], 2);
    for (body, from) in [(deep.to_string().into_bytes(), Some("ann")), (vec![0xff, 1], None)] {
        let Ok(Received::Item(item)) = pond.next().await else { panic!("no item") };
        assert_eq!((item.body.to_vec(), item.from.as_deref()), (body, from));
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_outlasts_a_request_for_presence_that_meets_the_end_of_its_room() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let mut pond = subscribe(&mut gate, &client).await;
    let _presence = pond.presence::<Value>();
    gate.reject(404, "no_room").await;
    tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    gate.push("$room.ended", json!({ "service": "$channel:chat", "room": "pond", "reason": "superseded" }))
        .await;
    assert_eq!(gate.respond(response(1, &[1], Some(true))).await.route, "$channel:chat.subscribe");
    assert_eq!(next(&mut pond).await, Some(1));
}
