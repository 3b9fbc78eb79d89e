//! Events for clients of other gates.

use axum::Json;
use dunlin::TestCluster;
use serde_json::{Value, json};

use crate::http_services::rig::WebApp;

#[tokio::test]
async fn event_for_a_group_or_a_user_reaches_clients_of_each_gate_once() {
    let app = WebApp::start(|request| async move {
        let body = &request.call["body"];
        Json(match &*request.path {
            "/chat/join" => json!({ "uid": body, "join": ["pond"] }),
            "/chat/say" => json!({ "push": [{ "group": "pond", "event": "onLine", "body": body }] }),
            _ => json!({ "push": [{ "user": body, "event": "onWhisper", "body": "psst" }] }),
        })
    })
    .await;
    let mut cluster = TestCluster::new().timing(crate::http_services::rig::patient_timing());
    cluster.start("one", app.gate()).await.unwrap();
    cluster.start("two", app.gate()).await.unwrap();
    let ann = cluster.connect("one").await.unwrap();
    let bob = cluster.connect("two").await.unwrap();
    ann.request::<Value>("Chat.join", "ann").await.unwrap();
    bob.request::<Value>("Chat.join", "bob").await.unwrap();

    for number in 0..10 {
        ann.request::<Value>("Chat.say", number).await.unwrap();
    }
    ann.request::<Value>("Chat.whisper", "bob").await.unwrap();
    for client in [&ann, &bob] {
        for number in 0..10 {
            let line = client.next_push().await.unwrap();
            assert_eq!((&*line.route, &line.body[..]), ("onLine", number.to_string().as_bytes()));
        }
    }
    let whisper = bob.next_push().await.unwrap();
    assert_eq!((&*whisper.route, &whisper.body[..]), ("onWhisper", &b"\"psst\""[..]));
    bob.request::<Value>("Chat.whisper", "ann").await.unwrap();
    assert_eq!(ann.next_push().await.unwrap().route, "onWhisper");
    assert!(bob.try_push().is_none());
}

#[tokio::test]
async fn event_with_several_kinds_of_receivers_reaches_each_of_them_once() {
    let app = WebApp::start(|request| async move { Json(request.call["body"].clone()) }).await;
    let mut cluster = TestCluster::new().timing(crate::http_services::rig::patient_timing());
    cluster.start("one", app.gate()).await.unwrap();
    cluster.start("two", app.gate()).await.unwrap();
    let mut clients = Vec::new();
    for (gate, uid, group) in
        [("one", "ann", "pond"), ("two", "ann", "pond"), ("two", "bob", "lake"), ("two", "cid", "pond")]
    {
        let client = cluster.connect(gate).await.unwrap();
        client.request::<Value>("Chat.join", json!({ "uid": uid, "join": [group, "all"] })).await.unwrap();
        clients.push(client);
    }
    let session = app.received()[1].call["session"].clone();
    let push = json!([
        { "event": "onNews", "group": "pond", "user": "ann", "users": ["ann", "bob"], "session": session },
        { "event": "onEnd", "group": "all" },
    ]);
    clients[0].request::<Value>("Chat.say", json!({ "push": push })).await.unwrap();
    for client in &clients {
        for route in ["onNews", "onEnd"] {
            assert_eq!(client.next_push().await.unwrap().route, route);
        }
    }
}
