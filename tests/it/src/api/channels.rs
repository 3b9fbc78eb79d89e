//! Commands for channels, and keys that are limited to namespaces.

use std::time::Duration;

use dunlin::{App, LocalClient, Session};
use dunlin_api::{Api, ServerApi as _, add_key};
use dunlin_channels::{ChannelRules, Grant, WithChannels as _};
use serde_json::{Value, json};

use crate::api::rig::{Rig, gate};

const GATES: [&str; 3] = ["one", "two", "three"];

/// A gate with the namespaces `chat`, which has history and presence, and `chatter`, which has neither.
fn app() -> App {
    let with_info =
        async |session: Session, _, _| Ok(Grant::new().info(json!({ "name": session.uid().as_deref() })));
    let chat = ChannelRules::allow(with_info).history(10, Duration::from_secs(3_600)).presence();
    gate().channels("chat", chat).channels("chatter", ChannelRules::anyone())
}

async fn subscribe(client: &LocalClient, since: &Value) -> Value {
    client.request("$channel:chat.subscribe", json!({ "key": "pond", "since": since })).await.unwrap()
}

async fn member(rig: &Rig, node: &str, name: &str) -> LocalClient {
    let (client, _) = rig.client(node, name).await;
    subscribe(&client, &Value::Null).await;
    client
}

/// Runs a command for `chat:pond` that has to succeed.
async fn on_pond(rig: &Rig, api: usize, method: &str, mut parameters: Value) -> Value {
    parameters["channel"] = json!("chat:pond");
    let (status, response) = rig.post(api, method, parameters).await;
    assert_eq!(status, 200, "{response}");
    response
}

async fn next_item(client: &LocalClient) -> Value {
    loop {
        let item: Value = serde_json::from_slice(&client.next_push().await.unwrap().body).unwrap();
        if item.get("event").is_some() {
            return item;
        }
    }
}

/// The bodies in a page, excluding erasure notices.
fn bodies(page: &Value) -> Value {
    let items = page["items"].as_array().unwrap().iter().filter(|item| item["event"] != "$erased");
    items.map(|item| item["body"].clone()).collect()
}

#[tokio::test]
async fn item_of_any_node_reaches_all_gates_with_its_position_and_is_in_the_pages_of_the_history() {
    let mut rig = Rig::start(&GATES, app).await;
    rig.cluster.start("without channels", gate().server_api()).await.unwrap();
    rig.apis.push(Api::start(rig.config(), rig.cluster.node("without channels")).await.unwrap());
    let clients = [member(&rig, "one", "ann").await, member(&rig, "three", "bob").await];
    for api in 0..rig.apis.len() {
        let position =
            on_pond(&rig, api, "publish", json!({ "event": "e", "body": api })).await["position"].clone();
        for client in &clients {
            let item = json!({ "channel": "chat:pond", "position": position, "event": "e", "body": api });
            assert_eq!(next_item(client).await, item);
        }
        assert_eq!(on_pond(&rig, 1, "position", json!({})).await["position"], position);
    }
    let newest = on_pond(&rig, 0, "history", json!({ "limit": 3 })).await;
    let older = on_pond(&rig, 3, "history", json!({ "before": newest["next"] })).await;
    assert_eq!(json!([bodies(&newest), bodies(&older), older.get("next")]), json!([[1, 2, 3], [0], null]));
}

#[tokio::test]
async fn client_that_subscribes_with_the_position_of_a_new_channel_misses_no_item() {
    let rig = Rig::start(&GATES, app).await;
    let since = on_pond(&rig, 0, "position", json!({})).await;
    on_pond(&rig, 1, "publish", json!({ "event": "e", "body": "between" })).await;
    let response = subscribe(&rig.client("three", "ann").await.0, &since["position"]).await;
    assert_eq!(json!([response["recovered"], bodies(&response)]), json!([true, ["between"]]));
}

#[tokio::test]
async fn retry_on_another_node_is_one_item_by_its_id_or_by_the_header() {
    let rig = Rig::start(&GATES, app).await;
    let key = format!("Bearer {}", rig.key);
    let (headers, mut responses) = ([("authorization", &*key), ("idempotency-key", "7")], Vec::new());
    for api in 0..GATES.len() {
        let by_id = on_pond(&rig, api, "publish", json!({ "event": "e", "body": "id", "id": 7 })).await;
        let item = json!({ "channel": "chat:pond", "event": "e", "body": "header" });
        responses.push((by_id, rig.post_with(api, "publish", &headers, item).await));
    }
    assert!(responses.iter().all(|response| *response == responses[0]), "{responses:?}");
    assert_eq!(bodies(&on_pond(&rig, 0, "history", json!({})).await), json!(["id", "header"]));
    let elsewhere = rig.post(0, "publish", json!({ "channel": "chat:lake", "event": "e", "id": 7 })).await;
    assert!(elsewhere.1["position"].as_str().unwrap().starts_with("1-"), "{elsewhere:?}");
}

#[tokio::test]
async fn batch_keeps_the_order_of_each_channel_and_a_failure_affects_no_other_command() {
    let rig = Rig::start(&GATES, app).await;
    let channels = ["chat:pond", "chat:lake", "news:pond", "chat:pond", "chat:pond", "chat:lake"];
    let publish = |(body, channel)| json!({ "publish": { "channel": channel, "event": "e", "body": body } });
    let history = |channel| json!({ "history": { "channel": channel }, "publish": null });
    let commands =
        channels.into_iter().enumerate().map(publish).chain(["chat:pond", "chat:lake"].map(history));
    let (_, response) = rig.post(0, "batch", json!({ "commands": commands.collect::<Value>() })).await;
    let results = &response["details"]["results"];
    assert_eq!(json!([bodies(&results[6]), bodies(&results[7])]), json!([[0, 3, 4], [1, 5]]));
    assert_eq!(results[2]["error"]["details"]["reason"], "no_namespace");
    assert_eq!(results[4]["position"], results[6]["items"][2]["position"]);
}

#[tokio::test]
async fn users_of_a_channel_are_listed_in_pages_and_removed_with_all_their_devices() {
    let rig = Rig::start(&GATES, app).await;
    let empty = json!({ "users": [], "info": {}, "user_count": 0, "session_count": 0 });
    assert_eq!(on_pond(&rig, 0, "members", json!({})).await, empty);
    let devices = [member(&rig, "one", "42").await, member(&rig, "two", "42").await];
    let _bob = member(&rig, "three", "bob").await;
    let info = json!({ "42": { "name": "42" } });
    let first = json!({ "users": ["42"], "info": info, "user_count": 2, "session_count": 3, "next": "42" });
    assert_eq!(on_pond(&rig, 0, "members", json!({ "limit": 1, "group": "" })).await, first);
    let second = on_pond(&rig, 1, "members", json!({ "after": "42", "limit": 1 })).await;
    assert_eq!(json!([second["users"], second.get("next")]), json!([["bob"], null]));

    let leave = json!({ "user": 42, "group": null, "session": "" });
    assert_eq!(on_pond(&rig, 2, "leave", leave).await, json!({ "count": 2 }));
    for client in &devices {
        assert_eq!(client.next_push().await.unwrap().route, "$channel.removed");
    }
    assert_eq!(on_pond(&rig, 0, "members", json!({})).await["users"], json!(["bob"]));
    assert_eq!(rig.post(0, "members", json!({ "group": "pond" })).await.1, json!({ "users": ["42", "bob"] }));
}

#[tokio::test]
async fn unset_fields_of_frameworks_are_no_fields_and_bytes_stay_bytes() {
    let rig = Rig::start(&["one"], app).await;
    for item in [
        json!({ "event": "go", "body": [], "body_base64": "", "id": "" }),
        json!({ "event": "go", "body": [], "body_base64": "", "id": "" }),
        json!({ "event": "fastapi", "body": null, "body_base64": null, "id": null }),
        json!({ "event": "bytes", "body": null, "body_base64": "AQI" }),
    ] {
        on_pond(&rig, 0, "publish", item).await;
    }
    let page = on_pond(&rig, 0, "history", json!({ "before": "", "limit": 0 })).await;
    assert_eq!(
        json!([bodies(&page), page["items"][3]["body_base64"]]),
        json!([[[], [], null, null], "AQI="])
    );
}

#[tokio::test]
async fn command_that_cannot_run_is_explained() {
    let rig = Rig::start(&["one"], app).await;
    let pond = "chat:pond";
    for (method, body, expected, words) in [
        ("publish", json!({ "channel": "news:a", "event": "e" }), 404, "namespace `news`"),
        ("history", json!({ "channel": "news:a" }), 404, "namespace `news`"),
        ("position", json!({ "channel": "news:a" }), 404, "namespace `news`"),
        ("members", json!({ "channel": "news:a" }), 404, "namespace `news`"),
        ("leave", json!({ "channel": "news:a", "user": "a" }), 404, "namespace `news`"),
        (
            "publish",
            json!({ "channel": pond, "event": "e", "body": "x".repeat(64 << 10) }),
            413,
            "may have 65536",
        ),
        ("publish", json!({ "channel": "pond", "event": "e" }), 400, "a namespace, a colon and a key"),
        ("publish", json!({ "channel": pond, "event": "" }), 400, "field `event`"),
        ("publish", json!({ "channel": pond, "event": "e", "id": "x".repeat(129) }), 400, "1 to 128 bytes"),
        ("publish", json!({ "channel": pond, "event": "e", "data": 1 }), 400, "unknown field `data`"),
        ("history", json!({ "channel": pond, "before": "7" }), 400, "field `before`: a position must be"),
        ("history", json!({ "channel": pond, "before": "1-1", "after": "1-1" }), 400, "not both"),
        ("publish", json!({ "channel": "", "event": "e" }), 400, "either field `channel` or `channels`"),
        ("publish", json!({ "channel": pond, "channels": [pond], "event": "e" }), 400, "either field"),
        ("publish", json!({ "channels": Vec::from_iter(0..=10_000), "event": "e" }), 400, "maximum is 10000"),
        ("pass", json!({ "channel": pond, "event": "e", "id": 7 }), 400, "cannot have an `id` or `author`"),
        ("pass", json!({ "channel": "news:a", "event": "e" }), 404, "namespace `news`"),
        ("erase", json!({ "channel": "news:a", "all": true }), 404, "namespace `news`"),
        ("history", json!({ "channel": pond, "limit": 1_001 }), 400, "field `limit`"),
        ("members", json!({ "channel": pond, "group": "a" }), 400, "either `group` or `channel`"),
        ("leave", json!({ "channel": pond, "session": 7 }), 400, "expected `user`"),
        ("join", json!({ "channel": pond, "user": "a" }), 400, "only a client can subscribe itself"),
        (
            "batch",
            json!({ "commands": [{ "leave": { "user": "a" } }] }),
            400,
            "field `commands[0]`: expected either",
        ),
    ] {
        let (status, response) = rig.post(0, method, body).await;
        assert!(
            status == expected && response["message"].as_str().unwrap().contains(words),
            "{method}: {response}"
        );
    }
    assert_eq!(bodies(&on_pond(&rig, 0, "history", json!({})).await), json!([]));
}

#[tokio::test]
async fn key_with_namespaces_reaches_only_their_channels_and_only_by_its_permissions() {
    let mut rig = Rig::start(&["one"], app).await;
    let (path, chat) = (rig.keys_file(), ["chat".to_owned()]);
    let [all, reader, none, pusher] = [
        add_key(&path, "all", &["*".to_owned()], Some(&chat)),
        add_key(&path, "reader", &["history".to_owned()], Some(&chat)),
        add_key(&path, "none", &["*".to_owned()], Some(&[])),
        add_key(&path, "pusher", &["push".to_owned()], None),
    ]
    .map(|key| format!("Bearer {}", key.unwrap()));
    rig.apis[0] = Api::start(rig.config(), rig.cluster.node("one")).await.unwrap();
    let status = async |key: &str, method: &str, body: &Value| {
        rig.post_with(0, method, &[("authorization", key)], body.clone()).await.0
    };
    for (method, mut body) in [
        ("publish", json!({ "event": "e", "body": "allowed" })),
        ("pass", json!({ "event": "e" })),
        ("erase", json!({ "id": "unknown" })),
        ("history", json!({})),
        ("position", json!({})),
        ("members", json!({})),
        ("leave", json!({ "user": "ann" })),
    ] {
        body["channel"] = json!("chat:pond");
        assert_eq!(status(&all, method, &body).await, 200, "{method}");
        assert_eq!(status(&reader, method, &body).await, if method == "history" { 200 } else { 403 });
        assert_eq!([status(&none, method, &body).await, status(&pusher, method, &body).await], [403; 2]);
        body["channel"] = json!("chatter:chat:pond");
        assert_eq!(status(&all, method, &body).await, 403, "{method}");
    }
    let [own, other] =
        ["chat:pond", "chatter:a"].map(|name| json!({ "publish": { "channel": name, "event": "e" } }));
    for (method, body) in [
        ("batch", json!({ "commands": [own, other] })),
        ("publish", json!({ "channels": ["chat:pond", "chatter:a"], "event": "e" })),
        ("pass", json!({ "channels": ["chat:pond", "chatter:a"], "event": "e" })),
        ("erase", json!({ "user": "ann", "all_channels": true })),
        ("push", json!({ "event": "e", "all": true })),
        ("call", json!({ "route": "Shop.twice", "body": 1 })),
        ("kick", json!({ "user": "ann" })),
        ("members", json!({ "group": "pond" })),
        ("leave", json!({ "group": "pond", "user": "ann" })),
    ] {
        assert_eq!(status(&all, method, &body).await, 403, "{method}");
    }
    assert_eq!(bodies(&on_pond(&rig, 0, "history", json!({})).await), json!(["allowed"]));
}

#[tokio::test]
async fn one_command_reaches_5000_channels_and_names_each_that_has_failed() {
    let rig = Rig::start(&GATES, app).await;
    let ann = member(&rig, "two", "ann").await;
    let others = ["chat:pond", "news:a", "pond", "chat:pond"].map(str::to_owned);
    let names: Vec<String> = (1..5_000).map(|user| format!("chat:{user}")).chain(others.clone()).collect();
    let (status, error) = rig.post(0, "publish", json!({ "channels": names, "event": "kept" })).await;
    let response = &error["details"];
    assert_eq!(
        (status, response["positions"].as_object().unwrap().len()),
        (424, 5_000),
        "{}",
        response["failed"]
    );
    assert_eq!([&response["failed"]["news:a"]["code"], &response["failed"]["pond"]["code"]], [404, 400]);
    assert_eq!(next_item(&ann).await["position"], response["positions"]["chat:pond"]);

    let (status, passed) = rig.post(0, "pass", json!({ "channels": others, "event": "typing" })).await;
    assert_eq!((status, &passed["details"]["failed"]), (424, &response["failed"]));
    assert_eq!(on_pond(&rig, 2, "pass", json!({ "event": "idle" })).await, json!({ "failed": {} }));
    assert_eq!([&next_item(&ann).await["event"], &next_item(&ann).await["event"]], ["typing", "idle"]);
    assert_eq!(bodies(&on_pond(&rig, 1, "history", json!({})).await), json!([null]));
    let nowhere = rig.post(0, "publish", json!({ "channels": [], "event": "e" })).await;
    assert_eq!(nowhere, (200, json!({ "position": "", "positions": {}, "failed": {} })));
}

#[tokio::test]
async fn history_is_read_forwards_and_says_when_it_is_cut() {
    let rig = Rig::start(&["one"], app).await;
    let mut positions = Vec::new();
    for body in 0..12 {
        assert_eq!(on_pond(&rig, 0, "history", json!({})).await["cut"] == true, body > 10, "{body}");
        positions.push(on_pond(&rig, 0, "publish", json!({ "event": "e", "body": body })).await);
    }
    let first = on_pond(&rig, 0, "history", json!({ "after": positions[7]["position"], "limit": 3 })).await;
    let second = on_pond(&rig, 0, "history", json!({ "after": first["next"] })).await;
    assert_eq!(json!([bodies(&first), bodies(&second), second["next"]]), json!([[8, 9, 10], [11], null]));
    let dropped = json!({ "channel": "chat:pond", "after": positions[0]["position"] });
    assert_eq!(rig.post(0, "history", dropped).await.0, 409);
}

#[tokio::test]
async fn erase_removes_what_its_fields_name_and_a_missing_or_empty_field_removes_nothing() {
    let rig = Rig::start(&GATES, app).await;
    let mut first = Value::Null;
    for (body, author) in ["eve", "eve", "ann", "bob", "eve"].into_iter().enumerate().rev() {
        let channels = ["chat:pond", "chat:lake"];
        let item = json!({ "channels": channels, "event": "e", "body": body, "id": body, "author": author });
        first = rig.post(0, "publish", item).await.1["positions"]["chat:pond"].clone();
    }
    for body in [
        json!({ "channel": "chat:pond" }),
        json!({ "channel": "chat:pond", "id": "", "position": null, "user": "", "all": false }),
        json!({ "channel": "chat:pond", "id": 1, "all": true }),
        json!({ "channel": "chat:pond", "position": "1" }),
        json!({ "channel": "chat:pond", "user": "ann", "all_channels": true }),
        json!({ "channel": "", "user": "ann" }),
        json!({ "all": true, "all_channels": true }),
        json!({ "user": "", "all_channels": true }),
    ] {
        assert_eq!(rig.post(0, "erase", body.clone()).await.0, 400, "{body}");
    }
    let left = async |channel: &str| bodies(&rig.post(2, "history", json!({ "channel": channel })).await.1);
    for (body, count, pond, lake) in [
        (
            json!({ "channel": "chat:pond", "position": first }),
            1,
            json!([4, 3, 2, 1]),
            json!([4, 3, 2, 1, 0]),
        ),
        (json!({ "channel": "chat:pond", "id": 1 }), 1, json!([4, 3, 2]), json!([4, 3, 2, 1, 0])),
        (json!({ "channel": "chat:pond", "user": "ann" }), 1, json!([4, 3]), json!([4, 3, 2, 1, 0])),
        (json!({ "all_channels": true, "user": "bob" }), 2, json!([4]), json!([4, 2, 1, 0])),
        (json!({ "channel": "chat:lake", "all": true }), 4, json!([4]), json!([])),
    ] {
        assert_eq!(rig.post(1, "erase", body.clone()).await, (200, json!({ "count": count })), "{body}");
        assert_eq!([left("chat:pond").await, left("chat:lake").await], [pond, lake], "{body}");
    }
}

#[tokio::test]
async fn retry_does_not_bring_an_erased_item_back() {
    let rig = Rig::start(&GATES, app).await;
    let key = format!("Bearer {}", rig.key);
    let read = json!({ "channel": "chat:pond" });
    let publish = |body| json!({ "publish": { "channel": "chat:pond", "event": "e", "body": body } });
    let batch = json!({ "commands": [publish("secret"), { "history": read }, publish("later")] });
    let post = async |method: &str, body: &Value| {
        rig.post_with(0, method, &[("authorization", &key), ("idempotency-key", method)], body.clone())
            .await
            .1
    };
    let first = post("batch", &batch).await;
    assert_eq!(bodies(&first["results"][1]), json!(["secret"]));
    assert_eq!(bodies(&post("history", &read).await), json!(["secret", "later"]));
    on_pond(&rig, 1, "erase", json!({ "position": first["results"][0]["position"] })).await;
    let again = post("batch", &batch).await;
    assert_eq!([&again["results"][0], &again["results"][2]], [&first["results"][0], &first["results"][2]]);
    assert_eq!(bodies(&again["results"][1]), json!(["later"]));
    assert_eq!(bodies(&post("history", &read).await), json!(["later"]));
}
