//! A parked room, and a guest's room with bytes in its state and in its timers.

use std::sync::Arc;

use dunlin::{App, ClusterConfig, Node, RoomCondition};
use serde_json::json;

use super::database::Server;
use super::fixtures::STRUCK;
use super::scripts::mount;
use super::support::{ask, becomes, call, gate, login};

/// The user ID of the guest whose secret is `abc`.
const GUEST: &str = "ba7816bf8f01cfea";

fn app() -> App {
    mount(gate(), "mill.ts")
}

async fn check_parked_room(node: &Arc<Node>) {
    let failing = async || {
        let rooms = node.failing_rooms().into_iter();
        rooms.map(|room| (room.service, room.key, room.condition, room.strikes, room.cause)).collect()
    };
    let cause = "stored.ts:12: interrupted after more than 2000 ms of CPU time";
    becomes(failing, vec![("Mill".into(), "pond".into(), RoomCondition::Parked, 3, cause.into())]).await;

    let guest = login(node, GUEST).await;
    let (code, details) = call(&guest, "Mill.joinExisting", "pond").await.unwrap_err();
    assert_eq!((code, &details["reason"]), (503, &json!("parked")));

    assert!(node.release_room("Mill", "pond").await.unwrap());
    ask(&guest, "Mill.joinExisting", "pond").await;
    assert_eq!(ask(&guest, "Mill.grind", ()).await, 3);
}

async fn check_bytes(node: &Arc<Node>) {
    let guest = login(node, GUEST).await;
    ask(&guest, "Parcel.joinExisting", "pond").await;

    // The turn only runs if the room recognizes its expected member.
    let parcel = async || {
        let mut parcel = ask(&guest, "Parcel.inspect", ()).await;
        parcel["rung"].as_array_mut().unwrap().sort_by_key(ToString::to_string);
        parcel
    };
    let rung = json!([["timer", "Uint8Array", [2, 254], "later"], ["turn", "Uint8Array", [3, 253], "later"]]);
    becomes(parcel, json!({ "sender": GUEST, "kept": [0, 1, 255], "rung": rung })).await;
}

async fn check(node: &Arc<Node>) {
    check_parked_room(node).await;
    check_bytes(node).await;
}

#[tokio::test(start_paused = true)]
async fn the_files_of_each_release_keep_a_parked_room_and_the_bytes_in_timers() {
    for fixture in STRUCK.fixtures() {
        fixture.with_store("struck", app(), check).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_a_single_server_keeps_its_parked_room() {
    let server = Server::start();
    for fixture in STRUCK.fixtures() {
        let node = server.restore(&fixture, "struck.sql.gz").serve(app()).await;
        check(&node).await;
        node.stop().await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_a_stopped_cluster_keeps_its_parked_room_in_its_registry() {
    let server = Server::start();
    for fixture in STRUCK.fixtures() {
        let database = server.restore(&fixture, "struck-cluster.sql.gz");
        let registry = database.store().await.registry("dunlin");
        let node =
            database.serve(app().cluster(ClusterConfig::new("mill", "127.0.0.1:0").registry(registry))).await;
        check(&node).await;
        node.stop().await;
    }
}
