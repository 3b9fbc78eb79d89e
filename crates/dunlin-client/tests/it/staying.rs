//! When `stay` repeats its call, and when it ends.

use std::time::Duration;

use dunlin_client::{Client, RequestError, Stay, StayEnd};
use serde_json::{Value, json};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::Instant;

use crate::script::Gate;

/// Answers, and codes of errors.
type Outcomes = UnboundedReceiver<Result<Value, u32>>;

fn stay(client: &Client, route: &str, request: &Value) -> (Stay, Outcomes) {
    let (sender, outcomes) = unbounded_channel();
    let stay = client.stay(route, request, move |outcome: Result<Value, RequestError>| {
        sender.send(outcome.map_err(|error| error.server().unwrap().code)).ok();
    });
    (stay, outcomes)
}

fn event(room: &str, reason: Option<&str>) -> Value {
    json!({ "service": "Table", "room": room, "reason": reason })
}

#[tokio::test(start_paused = true)]
async fn call_of_any_route_is_repeated_after_each_kind_of_gap_and_not_after_a_resume() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let (_stay, mut outcomes) = stay(&client, "News.subscribe", &json!({}));
    gate.answer(json!(1)).await;
    gate.push("$session.gap", json!({ "reason": "link" })).await;
    gate.answer(json!(2)).await;
    gate.cut().await;
    gate.welcome(json!({ "outcome": "resumed", "received": 2, "sent": 3 })).await;
    assert!(gate.call().await.is_none());
    gate.cut().await;
    gate.welcome(json!({ "outcome": "gap", "received": 2, "sent": 3, "lost": 1 })).await;
    gate.answer(json!(3)).await;
    gate.new_session().await;
    gate.answer(json!(4)).await;
    assert!(gate.call().await.is_none());
    for number in 1..=4 {
        assert_eq!(outcomes.try_recv(), Ok(Ok(json!(number))));
    }
}

#[tokio::test(start_paused = true)]
async fn room_that_is_over_is_not_entered_with_the_next_session() {
    for (route, reason, end) in [
        ("$room.ended", "closed", StayEnd::Closed),
        ("$room.left", "removed", StayEnd::Removed),
        ("$room.left", "replaced", StayEnd::Replaced),
    ] {
        let (mut gate, client) = Gate::connect(|builder| builder).await;
        let (stay, mut outcomes) = stay(&client, "Table.join", &json!({ "table": "pond" }));
        gate.answer(json!(1)).await;
        gate.push(route, event("pond", Some(reason))).await;
        gate.new_session().await;
        assert!(gate.call().await.is_none());
        assert_eq!((stay.ended().await, outcomes.recv().await), (end, Some(Ok(json!(1)))));
        assert_eq!(outcomes.recv().await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn end_of_an_earlier_room_with_the_key_does_not_end_a_new_stay() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let (stay, _) = stay(&client, "Table.join", &json!("pond"));
    gate.push("$room.ended", event("pond", Some("closed"))).await;
    gate.answer(json!(1)).await;
    assert!(gate.call().await.is_none() && stay.end().is_none());
    client.close().await;
    assert_eq!(stay.ended().await, StayEnd::ClientClosed);
}

#[tokio::test(start_paused = true)]
async fn events_concern_only_the_room_that_they_name_however_many_arrive() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let stays: Vec<_> = (0..25).map(|n| stay(&client, "Table.join", &json!(format!("t{n}"))).0).collect();
    for _ in &stays {
        gate.answer(json!(1)).await;
    }
    for n in 0..23 {
        gate.push("$room.ended", event(&format!("t{n}"), Some("closed"))).await;
    }
    gate.push("$room.ended", event("other", Some("closed"))).await;
    gate.push("$room.lost", event("t24", None)).await;
    assert_eq!(gate.answer(json!(2)).await.body, "t24");
    assert!(gate.call().await.is_none());
    assert_eq!(stays.iter().filter(|stay| stay.end().is_none()).count(), 2);
}

#[tokio::test(start_paused = true)]
async fn full_room_and_missing_login_or_route_are_retried_only_after_an_earlier_success() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let (_stay, mut outcomes) = stay(&client, "Table.join", &json!("pond"));
    gate.refuse(409, "full").await;
    assert!(gate.call().await.is_none());
    gate.new_session().await;
    gate.answer(json!(1)).await;
    gate.new_session().await;
    for (code, reason) in [(409, "full"), (401, ""), (404, "")] {
        gate.refuse(code, reason).await;
    }
    gate.answer(json!(2)).await;
    gate.new_session().await;
    gate.refuse(404, "no_room").await;
    for expected in [Err(409), Ok(json!(1)), Ok(json!(2)), Err(404)] {
        assert_eq!(outcomes.recv().await, Some(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn lasting_error_and_rate_limit_are_reported_once_while_the_retries_continue() {
    for (code, seconds) in [(503, 30), (429, 2)] {
        let (mut gate, client) = Gate::connect(|builder| builder).await;
        let ((_stay, mut outcomes), began) = (stay(&client, "Table.join", &json!("pond")), Instant::now());
        while began.elapsed() < Duration::from_secs(seconds) {
            gate.refuse(code, "any").await;
        }
        gate.answer(json!(1)).await;
        assert_eq!((outcomes.recv().await, outcomes.recv().await), (Some(Err(code)), Some(Ok(json!(1)))));
    }
}

#[tokio::test(start_paused = true)]
async fn created_room_is_joined_again_and_its_end_is_recognized() {
    let key = "0123456789abcdef0123456789abcdef";
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let join = |key: &String| ("Table.join".to_owned(), key.as_str().into());
    let joining = client.stay_with("Table.create", &(), join, drop);
    assert_eq!(gate.answer(json!(key)).await.route, "Table.create");
    gate.new_session().await;
    let call = gate.answer(json!(key)).await;
    assert_eq!((call.route.as_str(), call.body), ("Table.join", json!(key)));
    drop(joining);

    let (creating, _) = stay(&client, "Table.create", &json!({}));
    gate.answer(json!({ "table": { "key": key } })).await;
    gate.push("$room.ended", event(key, Some("closed"))).await;
    assert_eq!(creating.ended().await, StayEnd::Closed);
}
