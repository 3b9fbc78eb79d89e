//! Players who carry their gold from room to room, and a burst of events on arrival.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use dunlin::{LocalClient, Msg, State, TestCluster};
use serde_json::Value;
use tokio::time::sleep;

use crate::rig::{Project, app, ask, game, gate, join, pushed, user};

/// Starts two hosts, and a gate with a slow database.
async fn start_world(options: &str) -> (TestCluster, LocalClient) {
    let members = format!(
        "static options = {options}; state = {{ gold: 0 }};
        async onJoin() {{ return this.state.gold = await this.call('Bank.load', null) }}
        async onLeave() {{ await this.call('Bank.save', this.state.gold) }}
        messages = {{ loot: () => {{ this.state.gold += 1 }} }}"
    );
    let bank = gate()
        .state(AtomicU32::new(0))
        .route("Bank.load", async |State(bank): State<AtomicU32>| Ok(bank.load(Ordering::Relaxed)))
        .route("Bank.save", async |State(bank): State<AtomicU32>, Msg(gold): Msg<u32>| {
            sleep(Duration::from_millis(50)).await;
            bank.store(gold, Ordering::Relaxed);
            Ok(())
        });

    let mut cluster = TestCluster::new();
    cluster.start("gate", bank).await.unwrap();
    let scripts = Project::new(&game(&members)).load(false).unwrap();
    for host in ["one", "two"] {
        cluster.start(host, scripts.mount(gate())).await.unwrap();
    }
    let ann = cluster.node("gate").connect_with(user("ann")).await.unwrap();
    (cluster, ann)
}

#[tokio::test(start_paused = true)]
async fn a_leave_resolves_after_on_leave() {
    let (_cluster, ann) = start_world("{}").await;
    for zone in 0..6 {
        assert_eq!(ask(&ann, "join", zone.to_string()).await, zone);
        ann.notify("Game.loot", ()).await.unwrap();
        ann.leave_room("Game", None).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn on_join_waits_for_on_leave() {
    let (_cluster, ann) = start_world("{}").await;
    for zone in 0..6 {
        assert_eq!(ask(&ann, "join", zone.to_string()).await, zone);
        ann.notify("Game.loot", ()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_room_does_not_cost_the_previous_seat() {
    let (cluster, ann) = start_world("{ maxClients: 1 }").await;
    let bob = cluster.node("gate").connect_with(user("bob")).await.unwrap();
    ask(&ann, "join", "a").await;
    ask(&bob, "join", "b").await;

    assert_eq!(ask(&ann, "join", "b").await, 409);
    assert_eq!(ask(&ann, "loot", ()).await, Value::Null);
}

#[tokio::test(start_paused = true)]
async fn a_burst_from_on_join_arrives() {
    let app = app("onJoin(client) { for (let n = 0; n < 2000; n++) client.send('onSeen', n) }");
    let ann = join(&app, "ann", "a").await;
    for number in 0..2_000 {
        assert_eq!(pushed(&ann, "onSeen").await, number);
    }
}
