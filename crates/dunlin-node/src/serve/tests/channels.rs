//! Channels and their store, configured only through settings.

use dunlin::{App, FileStore, Msg, Node, Session};
use dunlin_channels::{ChannelRules, WithChannels as _};
use dunlin_client::{Client, RequestError};
use serde_json::{Value, json};

use super::{config, started};
use crate::config::{Config, apply, problems};

fn gate(more: &[(&str, &str)]) -> Config {
    let config = config(&[&[("clients.listen", "127.0.0.1:0"), ("node.shards", "1")], more].concat());
    assert_eq!(problems(&config), []);
    config
}

fn with_login() -> App {
    App::new().route("Me.login", |session: Session, Msg(uid): Msg<String>| async move {
        Ok(session.bind(uid).await?)
    })
}

/// A client of the user `ann`.
async fn ann(node: &Node) -> Client {
    let client = Client::connect(&format!("ws://{}", node.addrs()[0])).await.unwrap();
    client.request::<_, Value>("Me.login", &"ann").await.unwrap();
    client
}

async fn call(client: &Client, route: &str, payload: Value) -> Result<Value, u32> {
    client.request(&format!("$channel:{route}"), &payload).await.map_err(|error| match error {
        RequestError::Server(error) => error.code,
        error => panic!("{error}"),
    })
}

#[tokio::test]
async fn items_of_a_stored_namespace_outlive_their_node() {
    let dir = tempfile::tempdir().unwrap();
    let config = gate(&[
        ("store.directory", dir.path().to_str().unwrap()),
        ("channels.chat.allow", "users"),
        ("channels.chat.history", "10"),
        ("channels.chat.stored", "true"),
        ("channels.chat.may_send", "true"),
    ]);
    let node = started(&config, with_login()).await.unwrap();
    let client = ann(&node).await;
    let since = call(&client, "chat.subscribe", json!({ "key": "pond" })).await.unwrap()["position"].take();
    call(&client, "chat.send", json!({ "key": "pond", "event": "onLine", "body": "hi" })).await.unwrap();
    drop(client);
    node.stop().await;
    drop(node);

    let node = started(&config, with_login()).await.unwrap();
    let client = ann(&node).await;
    let response = call(&client, "chat.subscribe", json!({ "key": "pond", "since": since })).await.unwrap();
    assert_eq!((&response["recovered"], &response["items"][0]["body"]), (&json!(true), &json!("hi")));
}

#[tokio::test]
async fn a_section_replaces_the_rules_of_the_program_for_its_namespace_only() {
    let config = gate(&[
        ("channels.inbox.allow", "owner"),
        ("channels.chat.allow", "anyone"),
        ("channels.chat.presence", "true"),
        ("channels.chat.subscriptions_max", "1"),
    ]);
    let app = with_login().channels("inbox", ChannelRules::anyone()).channels("news", ChannelRules::anyone());
    let node = started(&config, app).await.unwrap();
    let client = ann(&node).await;
    let ask = async |route, key| call(&client, route, json!({ "key": key })).await;
    assert_eq!(ask("inbox.subscribe", "bob").await, Err(403));
    for (route, key) in [("inbox.subscribe", "ann"), ("news.subscribe", "a"), ("chat.subscribe", "pond")] {
        ask(route, key).await.unwrap();
    }
    assert_eq!(ask("chat.members", "pond").await.unwrap()["count"], 1);
    ask("chat.subscribe", "lake").await.unwrap_err();
}

#[tokio::test]
async fn a_program_that_has_opened_the_directory_itself_gets_advice() {
    let dir = tempfile::tempdir().unwrap();
    let app = App::new().room_store(FileStore::open(dir.path()).unwrap());
    let config = gate(&[("store.directory", dir.path().to_str().unwrap())]);
    let error = apply(&config, app).await.err().unwrap();
    assert!(error.to_string().contains("remove `FileStore::open`"), "{error}");
}
