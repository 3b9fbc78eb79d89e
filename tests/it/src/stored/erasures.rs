//! Channels with authors and erased items, a client's event ID, and the database of a killed cluster.

use std::sync::Arc;

use dunlin::{App, Node};
use dunlin_api::Sse;
use dunlin_channels::{Body, Erase, Item};
use dunlin_registry::RegistryExt as _;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::timeout;

use super::database::Server;
use super::fixtures::{BAGS, ERASED};
use super::support::{PATIENCE, becomes, channels, gate_with_log, texts};
use super::voters::check_listed_keys;

fn app() -> App {
    Sse::new("/events").add_to(gate_with_log())
}

/// Reconnects as an `EventSource` does, and reads up to the one item that it has missed in `log:lake`.
pub(super) async fn check_event_id(node: &Node, id: &str) {
    let mut stream = BufReader::new(node.connect_stream().unwrap());
    let request = format!(
        "GET /events?channel=log:pond&channel=log:lake HTTP/1.1\r\nHost: a\r\nLast-Event-ID: {id}\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();

    let mut received = String::new();
    while !received.contains(r#"{"text":"missed"}"#) {
        let len = timeout(PATIENCE, stream.read_line(&mut received)).await;
        assert!(matches!(len, Ok(Ok(1..))), "{received}");
    }
    for unwanted in ["$reset", r#""kept""#, r#""one""#] {
        assert!(!received.contains(unwanted), "{received}");
    }
}

async fn check(node: &Arc<Node>, seen: &Value, pond: Value) {
    becomes(async || texts(node, "log:pond").await, pond).await;
    assert_eq!(texts(node, "log:lake").await, json!(["kept", "missed"]));
    check_event_id(node, seen["event_id"].as_str().unwrap()).await;

    // A retry must not bring back an erased item.
    let retry = Item::new("onBytes", Body::Bytes("again".into())).id("two");
    let position = channels(node).publish_item("log:pond", retry).await.unwrap();
    assert_eq!(position.to_string(), seen["said"]["two"]);
    assert_eq!(channels(node).erase("log:pond", Erase::User("bob".into())).await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_channels_of_each_release_keep_their_erasures_authors_and_event_ids() {
    for fixture in ERASED.fixtures() {
        let seen = fixture.json("cluster.json");
        let pond = json!(["one", "three", "four"]);
        fixture.with_store("erased", app(), async |node| check(node, &seen["store"], pond).await).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_queued_items_and_commands_of_each_release_are_carried_out() {
    let server = Server::start();
    for fixture in ERASED.fixtures() {
        let node = server.restore(&fixture, "cluster.sql.gz").serve(app()).await;

        // The queue has "five" and "six". Commands erase "six", and Eve's "four".
        check(&node, &fixture.json("cluster.json")["postgres"], json!(["one", "three", "five"])).await;
        node.stop().await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_registry_of_each_release_keeps_its_image_and_its_log() {
    let server = Server::start();
    for fixture in ERASED.fixtures() {
        let store = server.restore(&fixture, "cluster.sql.gz").store().await;
        let registry = store.registry("dunlin").with_timeout(PATIENCE);
        let keys = &fixture.json("cluster.json")["keys"];

        check_listed_keys(&registry, "kept/", keys).await;
        let newest = keys.as_array().unwrap().iter().filter_map(|key| key["mod_revision"].as_u64()).max();
        assert!(registry.put("new", "value", 0).await.unwrap() > newest.unwrap());
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_stored_items_that_sql_published_keep_their_authors() {
    let server = Server::start();
    for fixture in BAGS.fixtures() {
        let database = server.restore(&fixture, "bags.sql.gz");
        let node = database.serve(gate_with_log()).await;
        becomes(async || texts(&node, "log:pond").await, json!(["one", "two", "three"])).await;

        // Ann wrote "one", and Bob "three".
        database.sql("SELECT dunlin.erase_user('ann')");
        becomes(async || texts(&node, "log:pond").await, json!(["two", "three"])).await;
        node.stop().await;
    }
}
