//! A full node's rejection reaches the player with its reason, and costs the player nothing.

use dunlin::{Admitted, TestCluster};
use serde_json::{Value, json};

use crate::matchmaking::openings::{app, ask};
use crate::matchmaking::support::{NODES, Site, pause};

const ADAPTERS: [&str; 3] = ["Lobby.find", "Duel.create", "Duel.enter"];
/// Three times the rooms that a user may open in a minute.
const RETRIES: usize = 30;

async fn set_load(cluster: &TestCluster, cpu: f64) {
    for name in NODES {
        cluster.node(name).simulate_utilization(cpu, 0.0);
    }
    pause(1.5).await;
}

#[tokio::test(start_paused = true)]
async fn retries_against_a_full_cluster_are_free() {
    for route in ADAPTERS.into_iter().chain(["PartyRoom.enter"]) {
        let site = Site::new(|| app().rooms_with(|| dunlin_matchmaking::PartyRoom::new(2))).await;
        let ann = site.connect("ann").await;

        set_load(&site.cluster, 1.0).await;
        for attempt in 0..RETRIES {
            assert_eq!(
                ask(&ann, route, &attempt.to_string()).await,
                Err(json!([529, "node_full"])),
                "{route}"
            );
        }

        set_load(&site.cluster, 0.0).await;
        for room in 0..10 {
            ask(&ann, route, &format!("room {room}")).await.unwrap();
        }
        assert_eq!(ask(&ann, route, "one more").await, Err(json!([429, "rooms"])), "{route}");
    }
}

#[tokio::test(start_paused = true)]
async fn retries_against_a_full_single_server_are_free() {
    for route in ADAPTERS {
        let app = app().validate(|session, _| async move {
            session.bind("ann").await?;
            Ok(Admitted::new())
        });
        let node = app.local().await.unwrap();
        let ann = app.connect().await.unwrap();

        node.simulate_utilization(1.0, 0.0);
        for attempt in 0..RETRIES {
            let error = ann.request::<Value>(route, attempt.to_string()).await.unwrap_err();
            assert!(format!("{error:?}").contains("node_full"), "{route}: {error:?}");
        }

        node.simulate_utilization(0.0, 0.0);
        ann.request::<Value>(route, "duel").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_cluster_still_fills_its_free_seats() {
    let site = Site::new(app).await;
    let key = ask(&site.connect("ann").await, "Lobby.find", "duel").await.unwrap();

    set_load(&site.cluster, 1.0).await;
    assert_eq!(ask(&site.connect("bob").await, "Lobby.find", "duel").await, Ok(key));
}

#[tokio::test(start_paused = true)]
async fn a_party_keeps_its_place_in_the_queue_and_learns_why_it_waits() {
    let site = Site::new(app).await;
    let ann = site.connect("ann").await;
    let bob = site.connect("bob").await;
    let search = json!({ "mode": "pairs", "party": { "id": "ducks", "size": 2 } });
    let mut of_ann = ann.sync::<Value>("Queue.wait", &search);
    of_ann.changed().await.unwrap();

    set_load(&site.cluster, 1.0).await;
    let handles = [of_ann, bob.sync("Queue.wait", &search)];
    pause(30.0).await;
    for handle in &handles {
        let status = &handle.get().unwrap()["status"];
        assert_eq!([&status["stage"], &status["delayed_by"]], ["waiting", "node_full"]);
    }

    set_load(&site.cluster, 0.0).await;
    for handle in &handles {
        let status = &handle.get().unwrap()["status"];
        assert_eq!(status["stage"], "found");
        assert_eq!(status.get("delayed_by"), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_player_whose_last_match_is_gone_learns_why_the_next_one_waits() {
    let site = Site::new(app).await;
    let ann = site.connect("ann").await;
    let bob = site.connect("bob").await;
    let search = json!({ "mode": "pairs" });
    let of_ann = ann.sync::<Value>("Queue.wait", &search);
    let declined = bob.sync::<Value>("Queue.wait", &search).tied();
    pause(1.5).await;

    set_load(&site.cluster, 1.0).await;
    drop(declined);
    pause(0.5).await;
    let of_bob = bob.sync::<Value>("Queue.wait", &search);
    pause(5.0).await;
    assert_eq!(of_bob.get().unwrap()["status"]["delayed_by"], "node_full");

    set_load(&site.cluster, 0.0).await;
    for handle in [of_ann, of_bob] {
        assert_eq!(handle.get().unwrap()["status"]["stage"], "found");
    }
}
