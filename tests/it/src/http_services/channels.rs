//! Channels with a web application: authorization, publishing from replies, and webhooks.

use std::time::Duration;

use axum::http::StatusCode;
use dunlin::{
    Admitted, App, CallError, Claims, ClientConfig, ConnectError, HandshakeRequest, LocalClient, Session,
    TestCluster,
};
use dunlin_api::{HttpServices as _, Webhook, Webhooks as _};
use dunlin_channels::{ChannelRules, Channels, ITEM_LEN_MAX, WithChannels as _};
use serde_json::{Value, json};

use crate::http_services::rig::{Log, Received, WebApp, code, hold_clock, login_at, webhook_at};
use crate::http_services::webhooks::{events, wait_for};

const CHANNEL_EVENTS: [&str; 4] = ["channel.occupied", "channel.empty", "presence.joined", "presence.left"];
const HOUR: Duration = Duration::from_secs(3_600);

/// An application that replies with each call's payload. A subscription's `data` gives the status and text to
/// respond with.
async fn application() -> WebApp {
    WebApp::start(|Received { call, .. }| async move {
        let (status, text) = if call["kind"] == "subscribe" {
            serde_json::from_value(call["body"]["data"].clone()).unwrap()
        } else {
            // Clients cannot send a payload that is too long for an item.
            (200, call["body"].to_string().replace("LONG", &"x".repeat(ITEM_LEN_MAX)))
        };
        (StatusCode::from_u16(status).unwrap(), text)
    })
    .await
}

fn rules(app: &WebApp) -> ChannelRules {
    app.at_path("/subscribe").channel_rules("chat").unwrap().history(10, HOUR).presence()
}

fn gate(app: &WebApp) -> App {
    app.gate().channels("chat", rules(app))
}

async fn log_in(client: LocalClient, uid: &str) -> LocalClient {
    client.request::<Value>("Chat.login", json!({ "uid": uid, "set": { "role": "frog" } })).await.unwrap();
    client
}

/// Subscribes to `chat:pond`, for which the application gives this response.
async fn subscribe(client: &LocalClient, status: u16, text: &str) -> Result<Value, CallError> {
    ask(client, "subscribe", json!({ "last": 10, "data": [status, text] })).await
}

async fn ask(client: &LocalClient, method: &str, mut payload: Value) -> Result<Value, CallError> {
    payload["key"] = json!("pond");
    client.request(&format!("$channel:chat.{method}"), payload).await
}

async fn push(client: &LocalClient, push: Value) -> Result<Value, CallError> {
    client.request("Chat.say", json!({ "push": push, "body": "ok" })).await
}

/// The next item or ephemeral event, without its position.
async fn next_item(client: &LocalClient) -> Value {
    loop {
        let push = client.next_push().await.unwrap();
        let mut item: Value = serde_json::from_slice(&push.body).unwrap();
        if matches!(&*push.route, "$channel.item" | "$channel.event") && item.get("event").is_some() {
            item.as_object_mut().unwrap().remove("position");
            return item;
        }
    }
}

fn events_of(response: &Value) -> Value {
    response["items"].as_array().unwrap().iter().map(|item| item["event"].clone()).collect()
}

#[tokio::test]
async fn application_gets_a_signed_request_and_its_reply_decides_on_presence_and_sending() {
    let app = application().await;
    let gate = gate(&app);
    let ann = log_in(gate.connect().await.unwrap(), "ann").await;
    let bob = log_in(gate.connect().await.unwrap(), "bob").await;
    subscribe(&ann, 200, r#"{"info":{"name":"Ann"},"may_send":true}"#).await.unwrap();
    subscribe(&bob, 200, r#"{"hidden":true}"#).await.unwrap();

    let Received { path, headers, call } = app.received().pop().unwrap();
    assert!(path == "/subscribe" && headers.contains_key("webhook-signature"), "{path} {headers:?}");
    assert_eq!(
        json!([call["route"], call["kind"], call["uid"], call["attributes"]]),
        json!(["$channel:chat.subscribe", "subscribe", "bob", { "role": "frog" }])
    );
    let wanted = json!({ "channel": "chat:pond", "key": "pond", "data": [200, r#"{"hidden":true}"#] });
    assert_eq!(call["body"], wanted);
    assert_eq!(
        ask(&bob, "members", json!({})).await.unwrap()["members"],
        json!({ "ann": { "name": "Ann" } })
    );
    ask(&ann, "send", json!({ "event": "typing" })).await.unwrap();
    assert_eq!(code(&ask(&bob, "send", json!({ "event": "typing" })).await.unwrap_err()), 403);
}

#[tokio::test]
async fn unset_fields_of_any_framework_grant_nothing_more_and_false_overrides_may_send() {
    let app = application().await;
    let gate = app.gate().channels("chat", rules(&app).may_send());
    let fastapi =
        r#"{"info":null,"hidden":null,"may_send":null,"uid":null,"push":[],"body":null,"kick":null}"#;
    let go = r#"{"info":"","hidden":false,"may_send":false,"uid":"","expires_in":0,"body_base64":""}"#;
    let replies = ["\u{feff}{}", r#"{"info":[],"set":[]}"#, fastapi, go];
    for (index, reply) in replies.into_iter().enumerate() {
        let uid = format!("user{index}");
        let client = log_in(gate.connect().await.unwrap(), &uid).await;
        subscribe(&client, 200, reply).await.unwrap();
        assert_eq!(ask(&client, "members", json!({})).await.unwrap()["members"][&uid], json!({}), "{reply}");
        assert_eq!(ask(&client, "send", json!({ "event": "e" })).await.is_ok(), reply != go, "{reply}");
    }
}

#[tokio::test]
async fn every_response_but_a_clear_permission_rejects_the_subscription() {
    let (app, log) = (application().await, Log::begin());
    let gate = gate(&app);
    let client = log_in(gate.connect().await.unwrap(), "ann").await;
    let long_info = json!({ "info": "x".repeat(2_000) }).to_string();
    for (status, text, expected) in [
        (200, "false", 503),
        (200, "null", 503),
        (200, "[]", 503),
        (200, "", 503),
        (204, "", 503),
        (200, r#"{"allow":false}"#, 503),
        (200, r#"{"body":false}"#, 503),
        (200, r#"{"kick":"banned"}"#, 503),
        (200, r#"{"hidden":"yes"}"#, 503),
        (200, "<html>log in</html>", 503),
        (200, &*long_info, 503),
        (302, "", 503),
        (403, r#"{"detail":"not your pond"}"#, 403),
        (500, "{}", 503),
        (503, "", 503),
    ] {
        assert_eq!(code(&subscribe(&client, status, text).await.unwrap_err()), expected, "{status} {text}");
        assert_eq!(code(&ask(&client, "history", json!({})).await.unwrap_err()) / 100, 4, "{status} {text}");
    }
    let line = &log.lines("the web application failed")[0];
    assert!(line.contains("$channel:chat") && line.contains("to deny it, return status 403"), "{line}");
}

#[tokio::test(start_paused = true)]
async fn application_that_keeps_failing_gets_no_further_subscriptions_for_a_while() {
    let _held = hold_clock();
    let app = application().await;
    let gate = gate(&app);
    let client = gate.connect().await.unwrap();
    for _ in 0..10 {
        subscribe(&client, 503, "").await.unwrap_err();
    }
    assert_eq!(code(&subscribe(&client, 200, "{}").await.unwrap_err()), 503);
    assert_eq!(app.received().len(), 10);
}

#[tokio::test]
async fn items_of_replies_reach_subscribers_of_all_gates_in_order_and_an_id_once() {
    let app = application().await;
    let mut cluster = TestCluster::new().timing(crate::http_services::rig::patient_timing());
    cluster.start("one", gate(&app)).await.unwrap();
    cluster.start("two", gate(&app)).await.unwrap();
    cluster.start("without channels", app.gate()).await.unwrap();
    let mut clients = Vec::new();
    for name in ["one", "two", "without channels"] {
        let client = log_in(cluster.connect(name).await.unwrap(), name).await;
        subscribe(&client, 200, "{}").await.unwrap();
        let call = app.received().pop().unwrap().call;
        assert_eq!(json!([call["uid"], call["attributes"]]), json!([name, { "role": "frog" }]));
        clients.push(client);
    }
    let go = json!({
        "event": "go", "channel": "chat:pond", "body": [1], "body_base64": "", "id": "",
        "group": "", "user": "", "users": null, "session": "", "except_caller": false,
        "channels": null, "author": "", "passing": false,
    });
    let fastapi = json!({
        "event": "bytes", "channel": "chat:pond", "body": null, "body_base64": "AQI=", "id": null, "users": [],
    });
    let once = json!({ "event": "once", "channel": "chat:pond", "id": 7 });
    for (client, entries) in
        clients.iter().zip([json!([once]), json!([once, go]), json!([fastapi, once, go])])
    {
        assert_eq!(push(client, entries).await.unwrap(), "ok");
    }
    let go = json!({ "channel": "chat:pond", "event": "go", "body": [1] });
    let bytes = json!({ "channel": "chat:pond", "event": "bytes", "body_base64": "AQI=" });
    let once = json!({ "channel": "chat:pond", "event": "once", "body": null });
    for client in &clients {
        for expected in [&once, &go, &bytes, &go] {
            assert_eq!(&next_item(client).await, expected);
        }
    }
}

#[tokio::test]
async fn failed_item_is_the_response_and_later_entries_are_not_sent() {
    let (app, log) = (application().await, Log::begin());
    let gate = gate(&app);
    let client = gate.connect().await.unwrap();
    for (entry, expected) in [
        (json!({ "event": "e", "channel": "news:pond" }), 404),
        (json!({ "event": "e", "channel": "pond" }), 400),
        (json!({ "event": "", "channel": "chat:pond" }), 400),
        (json!({ "event": "e", "channel": "chat:pond", "body": "LONG" }), 413),
    ] {
        let [before, after] =
            ["before", "after"].map(|event| json!({ "event": event, "channel": "chat:pond" }));
        let entries = json!([before, { "event": "toCaller", "channel": null, "id": null }, entry, after, { "event": "late" }]);
        assert_eq!(code(&push(&client, entries).await.unwrap_err()), expected);
        assert_eq!(client.try_push().unwrap().route, "toCaller");
        assert!(client.try_push().is_none());
    }
    assert_eq!(events_of(&subscribe(&client, 200, "{}").await.unwrap()), json!(vec!["before"; 4]));
    let line = &log.lines("cannot publish the event `push[2]` of a reply")[0];
    assert!(line.contains("namespace `news`"), "{line}");
}

#[tokio::test]
async fn reply_to_a_login_publishes_and_a_failure_rejects_the_client() {
    let app = application().await;
    let gate = gate(&app).http_login(login_at(app.service())).unwrap();
    let publishing = |channel: &str| {
        let user = json!({ "uid": "ann", "push": [{ "event": "onArrived", "channel": channel }] });
        ClientConfig { user, ..ClientConfig::default() }
    };
    let rejected = gate.connect_with(publishing("news:pond")).await.unwrap_err();
    assert!(matches!(rejected, ConnectError::Refused { code: 404, .. }), "{rejected}");
    let client = gate.connect_with(publishing("chat:pond")).await.unwrap();
    assert_eq!(events_of(&subscribe(&client, 200, "{}").await.unwrap()), json!(["onArrived"]));
}

#[tokio::test]
async fn entry_names_many_channels_an_author_or_passes_and_an_empty_list_reaches_no_client() {
    let app = application().await;
    let gate = gate(&app);
    let (ann, bob) = (gate.connect().await.unwrap(), gate.connect().await.unwrap());
    subscribe(&ann, 200, "{}").await.unwrap();
    let both = ["chat:lake", "chat:pond"];
    let entries = json!([
        { "event": "nowhere", "channels": [] },
        { "event": "nowhere", "channels": [], "user": null, "author": "bob" },
        { "event": "line", "channels": both, "channel": "chat:pond", "author": "bob" },
        { "event": "typing", "channels": both, "passing": true },
        { "event": "partly", "channels": ["a:unknown", "chat:pond"] },
    ]);
    assert_eq!(code(&push(&bob, entries).await.unwrap_err()), 404);
    assert!(bob.try_push().is_none());
    for expected in ["line", "typing", "partly"] {
        assert_eq!(next_item(&ann).await["event"], expected);
    }
    assert_eq!(events_of(&subscribe(&bob, 200, "{}").await.unwrap()), json!(["line", "partly"]));
    let channels: Channels = gate.local().await.unwrap().extract().unwrap();
    assert_eq!(channels.erase_user("bob").await.unwrap(), 2);
}

#[tokio::test]
async fn application_gets_the_claims_of_a_session_that_has_some() {
    let app = application().await;
    let gate = gate(&app).validate(async |session: Session, handshake: HandshakeRequest| {
        if let Value::Object(claims) = handshake.user {
            session.set(Claims::from(claims));
        }
        Ok(Admitted::new())
    });
    for user in [json!({ "org_id": 7 }), json!("guest")] {
        let config = ClientConfig { user: user.clone(), ..ClientConfig::default() };
        let client = gate.connect_with(config).await.unwrap();
        subscribe(&client, 200, "{}").await.unwrap();
        push(&client, json!([])).await.unwrap();
        for Received { call, .. } in app.received().iter().rev().take(2) {
            assert_eq!(call.get("claims"), Some(&user).filter(|user| user.is_object()));
        }
    }
}

#[tokio::test]
async fn half_an_emoji_in_a_name_does_not_lock_its_user_out() {
    let app = application().await;
    let gate = gate(&app);
    let ann = log_in(gate.connect().await.unwrap(), "ann").await;
    subscribe(&ann, 200, r#"{"info":{"name":"a\ud83d"}}"#).await.unwrap();
    assert_eq!(ask(&ann, "members", json!({})).await.unwrap()["members"]["ann"]["name"], "a\u{fffd}");
}

#[tokio::test]
async fn missing_route_is_logged_and_that_of_a_proxy_does_not_end_the_subscription() {
    for (text, expected, lines) in [
        ("<h1>404 Not Found</h1><hr><center>nginx/1.22.1</center>", 503, 1),
        ("404 page not found\n", 404, 1),
        ("<h1>No Room matches the given query.</h1>", 404, 1),
        (r#"{"message":"no such room"}"#, 404, 0),
    ] {
        let (app, log) = (application().await, Log::begin());
        let gate = gate(&app);
        subscribe(&gate.connect().await.unwrap(), 200, "{}").await.unwrap();
        assert_eq!(code(&subscribe(&gate.connect().await.unwrap(), 404, text).await.unwrap_err()), expected);
        assert_eq!(log.lines("rejected a call; check the setup").len(), lines, "{text}");
    }
}

/// The type and data of each channel event.
fn channel_events(hooks: &WebApp) -> Value {
    let is_of_channel = |event: &Value| CHANNEL_EVENTS.iter().any(|kind| event["type"] == *kind);
    events(hooks)
        .into_iter()
        .filter(is_of_channel)
        .map(|event| json!([event["type"], event["data"]]))
        .collect()
}

#[tokio::test]
async fn each_change_of_a_channel_in_a_cluster_is_reported_once_and_only_if_it_is_wanted() {
    let app = application().await;
    let (hooks, others) =
        (WebApp::start(|_| async { StatusCode::NO_CONTENT }).await, WebApp::start(|_| async {}).await);
    let mut cluster = TestCluster::new().timing(crate::http_services::rig::patient_timing());
    for name in ["one", "two", "three"] {
        let webhooks = [
            ("all".to_owned(), webhook_at(hooks.service())),
            (
                "some".to_owned(),
                Webhook {
                    events: vec!["session.closed".to_owned(), "channel.empty".to_owned()],
                    ..webhook_at(others.service())
                },
            ),
        ];
        cluster.start(name, gate(&app).webhooks(name, webhooks).unwrap()).await.unwrap();
    }
    let mut devices = Vec::new();
    for name in ["one", "three"] {
        let client = log_in(cluster.connect(name).await.unwrap(), "ann").await;
        subscribe(&client, 200, r#"{"info":{"name":"Ann"}}"#).await.unwrap();
        devices.push(client);
    }
    for client in &devices {
        ask(client, "unsubscribe", json!({})).await.unwrap();
    }
    for (app, kind) in [(&hooks, "presence.left"), (&hooks, "channel.empty"), (&others, "channel.empty")] {
        wait_for(app, kind, 1).await;
    }
    let expected = json!([
        ["channel.occupied", { "channel": "chat:pond" }],
        ["presence.joined", { "channel": "chat:pond", "uid": "ann", "info": { "name": "Ann" } }],
        ["presence.left", { "channel": "chat:pond", "uid": "ann" }],
        ["channel.empty", { "channel": "chat:pond" }],
    ]);
    assert_eq!(channel_events(&hooks), expected);
    assert_eq!(channel_events(&others), json!([expected[3]]));
}

#[tokio::test]
async fn last_node_reports_its_users_and_channels_as_gone_when_it_stops() {
    let (app, hooks) = (application().await, WebApp::start(|_| async {}).await);
    let webhook = Webhook { events: CHANNEL_EVENTS.map(str::to_owned).into(), ..webhook_at(hooks.service()) };
    let gate = gate(&app).webhooks("solo", [("app".to_owned(), webhook)]).unwrap();
    let client = log_in(gate.connect().await.unwrap(), "ann").await;
    subscribe(&client, 200, "{}").await.unwrap();
    gate.local().await.unwrap().stop().await;
    let mut kinds: Vec<String> =
        events(&hooks).iter().map(|event| event["type"].as_str().unwrap().to_owned()).collect();
    kinds.sort();
    assert_eq!(kinds, ["channel.empty", "channel.occupied", "presence.joined", "presence.left"]);
}
