//! When `stay` rejoins, and when it ends.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin_client::{Client, RequestError, State, Stay, StayEnd, Synced};
use serde_json::{Value, json};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{Instant, timeout};

use crate::script::Gate;

/// Responses or error codes.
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
async fn room_that_is_over_is_not_entered_with_the_next_session() {
    for (route, reason, end) in [
        ("$room.ended", "closed", StayEnd::Closed),
        ("$room.left", "removed", StayEnd::Removed),
        ("$room.left", "replaced", StayEnd::Replaced),
        ("$room.left", "logged_out", StayEnd::LoggedOut),
    ] {
        let (mut gate, client) = Gate::connect(|builder| builder).await;
        let (stay, mut outcomes) = stay(&client, "Table.join", &json!({ "table": "pond" }));
        gate.respond(json!(1)).await;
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
    gate.respond(json!(1)).await;
    assert!(gate.call().await.is_none() && stay.end().is_none());
    client.close().await;
    assert_eq!(stay.ended().await, StayEnd::ClientClosed);
}

#[tokio::test(start_paused = true)]
async fn events_concern_only_the_room_that_they_name_however_many_arrive() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let stays: Vec<_> = (0..25).map(|n| stay(&client, "Table.join", &json!(format!("t{n}"))).0).collect();
    for _ in &stays {
        gate.respond(json!(1)).await;
    }
    for n in 0..23 {
        gate.push("$room.ended", event(&format!("t{n}"), Some("closed"))).await;
    }
    gate.push("$room.ended", event("other", Some("closed"))).await;
    gate.push("$room.lost", event("t24", None)).await;
    assert_eq!(gate.respond(json!(2)).await.body, "t24");
    assert!(gate.call().await.is_none());
    assert_eq!(stays.iter().filter(|stay| stay.end().is_none()).count(), 2);
}

/// The routes of the next calls.
async fn routes<const N: usize>(gate: &mut Gate) -> [String; N] {
    let mut routes = Vec::new();
    for _ in 0..N {
        routes.push(gate.call().await.unwrap().route);
    }
    routes.try_into().unwrap()
}

#[tokio::test(start_paused = true)]
async fn call_right_after_stay_or_sync_is_sent_after_theirs() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let _stay = stay(&client, "Table.join", &json!("pond"));
    client.notify("Table.wave", &1).await.unwrap();
    let _synced: Synced<Value> = client.sync("Race.join", "pond");
    client.notify("Race.steer", &1).await.unwrap();
    assert_eq!(routes(&mut gate).await, ["Table.join", "Table.wave", "Race.join", "Race.steer"]);
}

#[tokio::test(start_paused = true)]
async fn calls_at_the_start_of_a_new_session_are_sent_after_that_of_stay() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    gate.cut().await;
    client.watch_state().changed().await.unwrap();
    let _stay = stay(&client, "Table.join", &json!("pond"));
    // Many, so that some of them see the connection before the task of the stay does.
    for _ in 0..64 {
        let (mut states, caller) = (client.watch_state(), client.clone());
        tokio::spawn(async move {
            while !matches!(states.changed().await.unwrap(), State::Connected { .. }) {}
            caller.notify("Table.wave", &1).await.unwrap();
        });
    }
    gate.welcome(json!({ "outcome": "new", "reason": "unknown" })).await;
    assert_eq!(routes(&mut gate).await, ["Table.join", "Table.wave"]);
}

#[tokio::test(start_paused = true)]
async fn stay_enters_a_new_session_before_a_full_queue_of_calls() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let _stay = stay(&client, "Table.join", &json!("pond"));
    gate.respond(json!(1)).await;
    gate.cut().await;
    client.watch_state().changed().await.unwrap();
    let mut queued = 0;
    while timeout(Duration::from_secs(1), client.notify("Table.wave", &queued)).await.is_ok() {
        queued += 1;
    }
    gate.welcome(json!({ "outcome": "new", "reason": "unknown" })).await;
    assert_eq!(routes(&mut gate).await, ["Table.join"]);
    assert!(queued > 0);
    for number in 0..queued {
        assert_eq!(gate.call().await.unwrap().body, number);
    }
}

#[tokio::test(start_paused = true)]
async fn stay_that_makes_no_call_does_not_hold_back_other_calls() {
    let (mut gate, client) = Gate::connect(|builder| builder).await;
    let not_json = BTreeMap::from([(None::<u8>, 3)]);
    let _stay = client.stay("Table.join", &not_json, |outcome: Result<Value, _>| drop(outcome.unwrap_err()));
    gate.cut().await;
    client.watch_state().changed().await.unwrap();
    client.notify("Table.wave", &1).await.unwrap();
    gate.welcome(json!({ "outcome": "new", "reason": "unknown" })).await;
    let began = Instant::now();
    assert_eq!(routes(&mut gate).await, ["Table.wave"]);
    assert!(began.elapsed() <= Duration::from_millis(100), "{:?}", began.elapsed());
}
