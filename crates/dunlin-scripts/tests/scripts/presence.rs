//! Players whose gate is another node. `tests/js/presence.test.js` has the cases of a single node.

use dunlin::{Claims, LocalClient, Session, TestCluster};
use serde_json::json;

use crate::lifecycle::cluster_with;
use crate::rig::{app, ask, gate, until, user};

const DUEL: &str = "state = { notes: [] };
    sync = { notes: () => this.state.notes,
        away: () => this.clients.filter((client) => !client.isConnected).map((client) => client.userId) };
    onDrop(client) { this.state.notes.push(`${client.userId} dropped`) }
    onReconnect(client) { this.state.notes.push(`${client.userId} is back`) }";

async fn join_bob(cluster: &TestCluster, gate: &str) -> LocalClient {
    let bob = cluster.node(gate).connect_with(user("bob")).await.unwrap();
    ask(&bob, "join", "a").await;
    bob
}

#[tokio::test(start_paused = true)]
async fn a_player_whose_gate_crashes_drops_once_and_returns_to_the_moved_room() {
    let (mut cluster, ann) = cluster_with(app(DUEL)).await;
    let mut view = ann.sync("Game.join", "a");
    cluster.start("other", gate()).await.unwrap();
    let _bob = join_bob(&cluster, "other").await;
    until(&mut view, |view| view["away"] == json!([])).await;

    cluster.kill("other");
    until(&mut view, |view| *view == json!({ "away": ["bob"], "notes": [] })).await;
    until(&mut view, |view| view["notes"] == json!(["bob dropped"])).await;

    cluster.start("new", app(DUEL)).await.unwrap();
    cluster.stop("old").await;
    let _bob = join_bob(&cluster, "gate").await;
    until(&mut view, |view| *view == json!({ "away": [], "notes": ["bob dropped", "bob is back"] })).await;
}

#[tokio::test(start_paused = true)]
async fn parts_follow_claims_that_change_on_another_node() {
    let members = "sync = { roles: () => this.clients.map((client) => client.claims.role ?? null) };
        syncPrivate = { own: (client) => client.claims.role ?? null };";
    let promoting = gate().route("Gate.promote", |session: Session| async move {
        session.set(Claims::from(json!({ "role": "host" }).as_object().unwrap().clone()));
        Ok(())
    });
    let mut cluster = TestCluster::new();
    cluster.start("host", app(members)).await.unwrap();
    cluster.start("gate", promoting).await.unwrap();
    let bob = cluster.node("gate").connect_with(user("bob")).await.unwrap();
    let mut view = bob.sync("Game.join", "a");
    until(&mut view, |view| *view == json!({ "roles": [null], "own": null })).await;

    bob.request::<()>("Gate.promote", ()).await.unwrap();
    until(&mut view, |view| *view == json!({ "roles": ["host"], "own": "host" })).await;
}
