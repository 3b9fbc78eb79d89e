//! Seats in rooms and in users' lists, a dropped player, an unstarted match, and the revocation log.

use std::sync::Arc;

use dunlin::{App, ClusterConfig, Node, RoomCondition};
use dunlin_api::Sse;
use dunlin_channels::WithChannels as _;
use dunlin_matchmaking::CurrentMatch;
use serde_json::{Value, json};

use super::database::Server;
use super::erasures::check_event_id;
use super::fixtures::ZONES;
use super::removals::{check_wildcard_removal, rules};
use super::scripts::mount;
use super::support::{ask, becomes, call, gate_with_log, login};

fn app() -> App {
    let app = gate_with_log().channels("own", rules("own"));
    mount(Sse::new("/events").add_to(app), "zones.ts")
}

async fn check_untouched_room(node: &Arc<Node>) {
    let failing = async || {
        let rooms = node.failing_rooms().into_iter();
        rooms.map(|room| (room.service, room.key, room.condition, room.was_untouched)).collect()
    };
    becomes(failing, vec![("Kiln".to_owned(), "pond".to_owned(), RoomCondition::Parked, true)]).await;
    assert!(node.release_room("Kiln", "pond").await.unwrap());
}

/// Neither table is open, and one is hidden, so only the users' records lead to them.
async fn check_found_seats(node: &Arc<Node>, seen: &Value) {
    let (eve, max) = (login(node, "eve").await, login(node, "max").await);
    for (client, user, mode, table) in [(&eve, "eve", "race", "hidden"), (&max, "max", "chess", "listed")] {
        let key = ask(client, "Table.find", json!({ "filter": { "mode": mode } })).await;
        assert_eq!(key, seen[table]);

        ask(client, "Table.joinExisting", &key).await;
        assert_eq!(ask(client, "Table.inspect", ()).await, json!({ "isOriginal": true, "users": [user] }));
    }
    becomes(async || ask(&max, "Table.listed", ()).await, json!([seen["listed"]])).await;
}

/// The writer's `onMatchStart` failed, so the deadline `$start` retries it.
async fn check_unstarted_match(node: &Arc<Node>, seen: &Value) {
    let (cat, dan) = (login(node, "cat").await, login(node, "dan").await);
    for player in [&cat, &dan] {
        ask(player, "Duel.joinExisting", &seen["duel"]).await;
    }
    becomes(async || ask(&cat, "Duel.inspect", ()).await, json!({ "players": ["cat", "dan"] })).await;

    for user in ["cat", "dan"] {
        let current = CurrentMatch::find(&node.rooms(), user).await.unwrap().unwrap();
        assert_eq!(seen["duel"], current.key);
    }
}

/// Only Ann's list names the zone that she created, whose leave hook must run before she enters the next.
async fn check_list_of_seats(node: &Arc<Node>, seen: &Value) {
    let (ann, gil) = (login(node, "ann").await, login(node, "gil").await);
    ask(&ann, "Zone.join", "crypt").await;

    ask(&gil, "Zone.joinExisting", &seen["created"]).await;
    assert_eq!(ask(&gil, "Zone.inspect", ()).await["left"], json!([["ann", "closed"]]));
}

async fn check_dropped_players(node: &Arc<Node>) {
    let bob = login(node, "bob").await;
    ask(&bob, "Zone.joinExisting", "lake").await;
    let presence = json!([["bob", "dropped"], ["bob", "back"]]);
    let lake = json!({ "left": [["bob", "replaced"]], "presence": presence, "added": "initial" });
    becomes(async || ask(&bob, "Zone.inspect", ()).await, lake).await;

    // This zone ended while one of its players was away.
    let (code, details) = call(&login(node, "ida").await, "Zone.join", "over").await.unwrap_err();
    assert_eq!((code, &details["finished"]), (404, &json!(true)));
}

async fn check(node: &Arc<Node>, seen: &Value) {
    check_untouched_room(node).await;
    check_list_of_seats(node, seen).await;
    check_found_seats(node, seen).await;
    check_unstarted_match(node, seen).await;
    check_dropped_players(node).await;
    check_event_id(node, seen["event_id"].as_str().unwrap()).await;
    check_wildcard_removal(node).await;
}

#[tokio::test(start_paused = true)]
async fn the_files_of_each_release_keep_seats_lineups_revocations_and_packed_event_ids() {
    for fixture in ZONES.fixtures() {
        let seen = fixture.json("zones.json");
        fixture.with_store("zones", app(), async |node| check(node, &seen["store"]).await).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_a_single_server_keeps_its_seats_lineups_and_revocations() {
    let server = Server::start();
    for fixture in ZONES.fixtures() {
        let node = server.restore(&fixture, "zones.sql.gz").serve(app()).await;
        check(&node, &fixture.json("zones.json")["postgres"]).await;
        node.stop().await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn with_postgres_a_stopped_cluster_keeps_its_revocations_and_an_untouched_rooms_strikes() {
    let server = Server::start();
    for fixture in ZONES.fixtures() {
        let database = server.restore(&fixture, "zones-cluster.sql.gz");
        // The cluster has copied its revocations to the store. Only the registry's are under test.
        database.sql("DELETE FROM dunlin.rooms WHERE service = '$revocations'");

        let registry = database.store().await.registry("dunlin");
        let cluster = ClusterConfig::new("zones", "127.0.0.1:0").registry(registry);
        let node = database.serve(app().cluster(cluster)).await;
        check_untouched_room(&node).await;
        check_wildcard_removal(&node).await;
        node.stop().await;
    }
}
