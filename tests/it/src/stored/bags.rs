//! Rooms in TypeScript whose stored state lists its nested fields.

use std::sync::Arc;

use dunlin::{App, Node};
use serde_json::json;

use super::database::Server;
use super::fixtures::BAGS;
use super::scripts::mount;
use super::support::{ask, call, gate, login};

fn app() -> App {
    mount(gate(), "bags.ts")
}

async fn check(node: &Arc<Node>) {
    let ann = login(node, "ann").await;
    ask(&ann, "Bag.joinExisting", "pond").await;
    let state = json!({ "bag": { "gold": 100, "pocket": { "keys": 3 } }, "added": "initial" });
    assert_eq!(ask(&ann, "Bag.inspect", ()).await, state);

    // Only the stored list shows that `purse.gold` was a field, which the next version has renamed.
    let (code, details) = call(&ann, "Purse.joinExisting", "pond").await.unwrap_err();
    assert_eq!((code, &details["unreadable"]), (503, &json!(true)));
}

#[tokio::test(start_paused = true)]
async fn the_files_of_each_release_keep_nested_fields_and_reveal_their_rename() {
    for fixture in BAGS.fixtures() {
        fixture.with_store("bags", app(), check).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_the_rooms_of_each_release_keep_nested_fields_and_reveal_their_rename() {
    let server = Server::start();
    for fixture in BAGS.fixtures() {
        let node = server.restore(&fixture, "bags.sql.gz").serve(app()).await;
        check(&node).await;
        node.stop().await;
    }
}
