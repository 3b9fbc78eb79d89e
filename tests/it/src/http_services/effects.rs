//! What an application receives, and what its reply does.

use axum::Json;
use dunlin::Error;
use dunlin::serializer::Protobuf;
use serde_json::{Value, json};

use crate::http_services::rig::{WebApp, code};

#[tokio::test]
async fn application_receives_the_session_and_the_payload_as_it_came() {
    let app = WebApp::start(|_| async { Json(json!({ "uid": "ann", "set": { "room": "pond" } })) }).await;
    let gate = app.gate();
    let client = gate.connect().await.unwrap();
    assert_eq!(client.request::<Value>("Chat.join", json!({ "name": "ann" })).await.unwrap(), json!({}));
    client.notify("Chat.say", "hello").await.unwrap();
    client.request::<Value>("Chat.look", ()).await.unwrap();
    let calls = app.received();
    assert_eq!(
        calls.iter().map(|call| &*call.path).collect::<Vec<_>>(),
        ["/chat/join", "/chat/say", "/chat/look"]
    );
    let first = &calls[0].call;
    assert_eq!(
        (&first["route"], &first["kind"], &first["uid"]),
        (&"Chat.join".into(), &"request".into(), &Value::Null)
    );
    assert_eq!((&first["body"], &first["attributes"]), (&json!({ "name": "ann" }), &json!({})));
    let second = &calls[1].call;
    assert_eq!(
        (&second["kind"], &second["uid"], &second["body"]),
        (&"notify".into(), &"ann".into(), &"hello".into())
    );
    assert_eq!(second["attributes"], json!({ "room": "pond" }));
    assert_eq!(second["session"], first["session"]);
    assert!(first["session"].as_str().unwrap().parse::<u64>().unwrap() > 0);
    for header in ["webhook-id", "webhook-timestamp", "webhook-signature"] {
        assert!(calls[0].headers.contains_key(header), "{header}");
    }
    assert_ne!(calls[0].headers["webhook-id"], calls[1].headers["webhook-id"]);
}

#[tokio::test]
async fn member_of_a_group_hears_what_another_member_says_and_the_caller_gets_pushes_before_the_response() {
    let app = WebApp::start(|request| async move {
        Json(match &*request.path {
            "/chat/join" => json!({ "uid": request.call["body"], "join": ["pond"] }),
            _ => json!({
                "push": [
                    { "group": "pond", "event": "onLine", "body": request.call["body"], "except_caller": true },
                    { "event": "onSent", "body": 1 },
                    { "event": "onSent", "body": 2 },
                ],
                "body": "said",
            }),
        })
    })
    .await;
    let gate = app.gate();
    let (ann, bob) = (gate.connect().await.unwrap(), gate.connect().await.unwrap());
    for (client, name) in [(&ann, "ann"), (&bob, "bob")] {
        client.request::<Value>("Chat.join", name).await.unwrap();
    }
    assert_eq!(ann.request::<String>("Chat.say", "hello").await.unwrap(), "said");
    let pushes = [ann.next_push().await.unwrap(), ann.next_push().await.unwrap()];
    assert_eq!(
        pushes.map(|push| (push.route, push.body.to_vec())),
        [("onSent".to_owned(), b"1".to_vec()), ("onSent".to_owned(), b"2".to_vec()),]
    );
    let line = bob.next_push().await.unwrap();
    assert_eq!((&*line.route, &line.body[..]), ("onLine", &b"\"hello\""[..]));
}

#[tokio::test]
async fn groups_and_the_login_of_a_reply_count_for_its_events() {
    let app = WebApp::start(|_| async {
        Json(json!({
            "push": [{ "group": "pond", "event": "toGroup" }, { "user": "ann", "event": "toUser" }],
            "join": ["pond"],
            "leave": ["pond"],
            "uid": "ann",
        }))
    })
    .await;
    let gate = app.gate();
    let client = gate.connect().await.unwrap();
    client.request::<Value>("Chat.join", ()).await.unwrap();
    let events = [client.try_push().unwrap().route, client.try_push().unwrap().route];
    assert_eq!(events, ["toGroup", "toUser"], "both come before the answer");
}

#[tokio::test]
async fn failed_login_skips_the_rest_of_the_reply() {
    let app = WebApp::start(|request| async move {
        Json(json!({ "uid": request.call["body"], "set": { "name": request.call["body"] } }))
    })
    .await;
    let gate = app.gate();
    let client = gate.connect().await.unwrap();
    client.request::<Value>("Chat.join", "ann").await.unwrap();
    let error = client.request::<Value>("Chat.join", "bob").await.unwrap_err();
    assert_eq!(code(&error), Error::CONFLICT);
    client.request::<Value>("Chat.join", "ann").await.unwrap();
    assert_eq!(app.received()[2].call["attributes"], json!({ "name": "ann" }));
}

#[tokio::test]
async fn payloads_that_are_not_json_are_base64_on_their_way_to_the_application_and_back() {
    let app = WebApp::start(|request| async move {
        Json(match &*request.path {
            "/chat/join" => json!({ "join": ["pond"] }),
            _ => {
                let body = &request.call["body_base64"];
                let push = [
                    json!({ "event": "onLine", "body_base64": body }),
                    json!({ "event": "onLine", "body_base64": body, "group": "pond" }),
                ];
                json!({ "push": push, "body_base64": "/w" })
            }
        })
    })
    .await;
    let gate = app.gate().serializer(Protobuf);
    let client = gate.connect().await.unwrap();
    assert_eq!(client.request_raw("Chat.join", "").await.unwrap(), "");
    let line = &b"\x0a\x03\xff\x00{"[..];
    assert_eq!(client.request_raw("Chat.say", line).await.unwrap(), &b"\xff"[..]);
    for _ in 0..2 {
        assert_eq!(client.next_push().await.unwrap().body, line);
    }
    assert!(app.received()[1].call.get("body").is_none());
}

#[tokio::test]
async fn body_of_null_is_the_response_unless_the_serializer_is_not_json() {
    let app = WebApp::start(|_| async { Json(json!({ "body": null, "body_base64": null })) }).await;
    for (gate, response) in [(app.gate(), "null"), (app.gate().serializer(Protobuf), "")] {
        assert_eq!(gate.connect().await.unwrap().request_raw("Chat.look", "").await.unwrap(), response);
    }
}

#[tokio::test]
async fn event_reaches_each_of_its_users_once_and_the_caller_if_its_receivers_are_unset() {
    let app = WebApp::obedient().await;
    let gate = app.gate();
    let (ann, bob) = (gate.connect().await.unwrap(), gate.connect().await.unwrap());
    bob.request::<Value>("Chat.do", json!({ "uid": 42 })).await.unwrap();
    let push = json!([
        { "event": "toNoClient", "users": [], "except_caller": true },
        { "event": "toCaller", "group": null, "user": null, "users": null, "session": null, "except_caller": null },
        { "event": "toUsers", "users": [42, "42", "absent"] },
        { "event": "toUser", "user": 42 },
    ]);
    ann.request::<Value>("Chat.do", json!({ "push": push })).await.unwrap();
    assert_eq!(ann.try_push().unwrap().route, "toCaller");
    assert_eq!(
        [bob.next_push().await.unwrap().route, bob.next_push().await.unwrap().route],
        ["toUsers", "toUser"]
    );
}

#[tokio::test]
async fn client_that_reads_gets_more_events_of_one_reply_than_its_queue_holds() {
    const EVENTS: usize = 3_000;
    let app = WebApp::start(|_| async {
        let event = |number: usize| json!({ "event": "onLine", "body": number, "group": number.is_multiple_of(2).then_some("pond") });
        Json(json!({ "join": ["pond"], "push": (0..EVENTS).map(event).collect::<Vec<_>>() }))
    })
    .await;
    let gate = app.gate();
    let client = gate.connect().await.unwrap();
    let reading = async {
        for number in 0..EVENTS {
            assert_eq!(client.next_push().await.unwrap().body, number.to_string());
        }
    };
    tokio::join!(client.request::<Value>("Chat.history", ()), reading).0.unwrap();
}

#[tokio::test]
async fn attributes_and_names_that_are_too_long_change_nothing() {
    let app = WebApp::obedient().await;
    let gate = app.gate();
    let client = gate.connect().await.unwrap();
    let reply =
        async |reply: Value| client.request::<Value>("Chat.do", reply).await.map_err(|error| code(&error));
    let long = "x".repeat(10_000);
    reply(json!({ "set": { "a": 1, "z": long } })).await.unwrap();
    assert_eq!(reply(json!({ "set": { "a": null, "b": 2, "c": long } })).await, Err(413));
    assert_eq!(reply(json!({ "uid": long, "set": { "a": 2 } })).await, Err(400));
    assert_eq!(reply(json!({ "uid": "ann", "join": [long] })).await, Err(400));
    // Only the length after all changes counts.
    reply(json!({ "set": { "c": long, "z": null } })).await.unwrap();
    let me: Value = client.request("Chat.me", ()).await.unwrap();
    assert!(me["uid"].is_null() && me["attributes"] == json!({ "a": 1, "c": long }));
}

#[tokio::test]
async fn kicked_client_gets_its_response_first() {
    let app = WebApp::start(|_| async { Json(json!({ "body": "bye", "kick": "spam" })) }).await;
    let gate = app.gate();
    let client = gate.connect().await.unwrap();
    assert_eq!(client.request::<String>("Chat.say", "buy").await.unwrap(), "bye");
    assert!(client.next_push().await.is_none());
}

#[tokio::test]
async fn route_of_the_program_has_priority_over_the_application() {
    let app = WebApp::start(|_| async { Json(json!({ "body": "web" })) }).await;
    let gate = app.gate().route("Chat.fast", || async { Ok("rust") });
    let client = gate.connect().await.unwrap();
    assert_eq!(client.request::<String>("Chat.fast", ()).await.unwrap(), "rust");
    assert_eq!(client.request::<String>("Chat.slow", ()).await.unwrap(), "web");
    assert_eq!(
        client.request::<String>("Shop.buy", ()).await.map_err(|error| code(&error)),
        Err(Error::NOT_FOUND)
    );
}

#[tokio::test]
async fn event_that_cannot_be_sent_leaves_the_rest_of_the_reply_in_effect() {
    let app = WebApp::start(|_| async {
        let push = json!([
            { "event": "x".repeat(256), "group": "pond" },
            { "event": "onLost", "session": "ann" },
            { "event": "onLine", "group": "pond" },
        ]);
        Json(json!({ "join": ["pond"], "push": push, "body": "said" }))
    })
    .await;
    let gate = app.gate();
    let client = gate.connect().await.unwrap();
    assert_eq!(client.request::<String>("Chat.say", ()).await.unwrap(), "said");
    assert_eq!(client.next_push().await.unwrap().route, "onLine");
}
