//! Members on other gates, and rooms that move or pause.

use std::sync::Arc;
use std::time::Duration;

use dunlin::service::RateLimit;
use dunlin::{App, ClusterConfig, Msg, Result, Room, Session, TestCluster, service};
use dunlin_cluster_proto::frame::Outcome;
use dunlin_links::{Cluster, MemoryNetwork, Offer, StartOptions};
use dunlin_registry::MemoryRegistry;
use dunlin_wire::sync::Head;
use serde_json::json;

use super::flow::{assert_patches_pass_a_slow_call, with_slow_route};
use super::lobby::{Lobby, assert_lobby_is_live};
use super::parts::{Counter, assert_rooms_sync_separately};
use super::viewer::{Viewer, pause};
use super::{After, resumable, tables};
use crate::cluster::bare_gate::{BareGate, call, outcome};
use crate::support::Journal;

async fn cluster_of<const N: usize>(nodes: [(&str, App); N]) -> TestCluster {
    let mut cluster = TestCluster::new();
    for (name, app) in nodes {
        cluster.start(name, app).await.unwrap();
    }
    cluster
}

/// A gate without rooms.
fn gate() -> App {
    resumable(with_slow_route(App::for_tests()))
}

#[tokio::test(start_paused = true)]
async fn a_gate_forwards_acknowledgements_past_its_layers_and_a_slow_call() {
    let limit = RateLimit::per_session(3, Duration::from_secs(3_600));
    let filter = |_: &Session, _: &str, _: &mut bytes::Bytes| false;
    let cluster = cluster_of([("host", tables()), ("gate", gate().layer(limit).push_filter(filter))]).await;
    let ann = Viewer::enter(cluster.node("host"), "Table", "pond").await;
    let bob = Viewer::enter(cluster.node("gate"), "Table", "pond").await;
    assert_patches_pass_a_slow_call(&ann, &bob).await;
}

#[tokio::test(start_paused = true)]
async fn the_name_of_an_acknowledgement_takes_no_other_call_past_the_layers() {
    let limit = RateLimit::per_session(1, Duration::from_secs(3_600));
    let host = App::for_tests().rooms::<super::PlainTable>().route("Web.$ack", || async { Ok(()) });
    let host = with_slow_route(host);
    let gate = App::for_tests().route("Own.$ack", || async { Ok(()) }).layer(limit.clone());
    let cluster = cluster_of([("host", host), ("gate", gate)]).await;
    let eve = cluster.connect("gate").await.unwrap();
    eve.request::<()>("Table.join", "pond").await.unwrap();
    for route in ["Table.$ack", "Web.$ack", "Own.$ack"] {
        eve.request_raw(route, r#"{"time":1}"#).await.unwrap_err();
    }
    assert_eq!(limit.requests_rejected(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_member_resumes_on_any_gate_with_replayed_pushes_and_one_merged_patch() {
    let cluster = cluster_of([("host", tables()), ("one", gate()), ("two", gate())]).await;
    let ann = Viewer::enter(cluster.node("host"), "Table", "pond").await;
    let bob = Viewer::enter(cluster.node("one"), "Table", "pond").await;
    for next in ["two", "two", "host", "one"] {
        // This patch isn't acknowledged before the connection breaks.
        bob.seen().is_stalled = true;
        ann.act("advance", ()).await;
        bob.redial(None);
        pause(100).await;
        for _ in 0..20 {
            ann.act("advance", ()).await;
        }
        bob.seen().is_stalled = false;
        bob.redial(Some(cluster.node(next)));
        pause(1_000).await;
        assert_eq!(bob.take_kinds(), ["patch", "patch"], "on {next}");
        assert_eq!(bob.value(), ann.value(), "on {next}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_gets_patches_again_if_the_link_has_lost_the_message_about_its_return() {
    let cluster = cluster_of([("host", tables()), ("gate", gate())]).await;
    let ann = Viewer::enter(cluster.node("host"), "Table", "pond").await;
    let bob = Viewer::enter(cluster.node("gate"), "Table", "pond").await;
    bob.redial(None);
    pause(100).await;
    ann.act("advance", ()).await;
    cluster.cut("gate", "host");
    bob.redial(Some(cluster.node("gate")));
    pause(300).await;
    cluster.reset("gate", "host");
    cluster.heal();
    pause(2_000).await;
    assert_eq!(bob.round(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_waits_until_the_next_gate_has_the_rooms_of_its_session() {
    let cluster = cluster_of([("host", tables()), ("one", gate()), ("two", gate())]).await;
    let ann = Viewer::enter(cluster.node("host"), "Table", "pond").await;
    let bob = Viewer::enter(cluster.node("one"), "Table", "pond").await;
    // The first gate keeps the rooms until this call has ended.
    bob.client.notify("Web.slow", &()).await.unwrap();
    pause(6_000).await;
    bob.seen().is_stalled = true;
    ann.act("advance", ()).await;
    bob.redial(Some(cluster.node("two")));
    pause(500).await;
    bob.seen().is_stalled = false;
    pause(1_600).await;
    ann.act("advance", ()).await;
    assert_eq!(bob.round(), 2);
}

#[tokio::test(start_paused = true)]
async fn members_get_a_snapshot_of_the_same_stream_when_their_room_moves() {
    let mut cluster = cluster_of([("one", tables()), ("gate", gate())]).await;
    let ann = Viewer::enter(cluster.node("gate"), "Table", "pond").await;
    let plain = cluster.connect("gate").await.unwrap();
    plain.request::<()>("Table.join", "pond").await.unwrap();
    cluster.start("two", tables()).await.unwrap();
    let bob = Viewer::enter(cluster.node("two"), "Table", "pond").await;
    ann.act("draw", "ace").await;
    let before = ann.take_pushes();
    ann.call("advance", ()).await;
    // Its round is not due yet.
    ann.call("shout", 0).await;
    cluster.stop("one").await;
    pause(2_000).await;
    assert_eq!(bob.take_kinds(), ["patch", "onAtOnce", "patch", "onAfter", "snapshot"]);
    let after = ann.take_pushes();
    let [before, after] =
        [&before, &after].map(|pushes| Head::decode(&pushes.last().unwrap().payload).unwrap().0);
    assert!(before.stream == after.stream && before.time < after.time, "{before:?} {after:?}");
    ann.act("advance", ()).await;
    assert_eq!((ann.take_kinds(), ann.round(), bob.round()), (vec!["patch".to_owned()], 3, 3));
    assert_eq!((&ann.value()["hand"], &bob.value()["hand"]), (&json!(["ace"]), &json!(null)));
    assert!(std::iter::from_fn(|| plain.try_push()).all(|push| push.route.starts_with("on")));
}

#[tokio::test(start_paused = true)]
async fn a_session_in_many_rooms_of_several_nodes_has_the_state_of_each() {
    let host = || App::for_tests().rooms::<Counter>();
    for name in ["gate", "one"] {
        let cluster = cluster_of([("one", host()), ("two", host()), ("gate", gate())]).await;
        assert_rooms_sync_separately(&Viewer::connect(cluster.node(name), "Counter").await).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lobby_shows_the_rooms_of_other_nodes() {
    let lobby = App::for_tests().rooms::<Lobby>();
    let cluster =
        cluster_of([("one", tables()), ("two", tables()), ("lobby", lobby), ("gate", gate())]).await;
    assert_lobby_is_live(cluster.node("gate")).await;
}

#[derive(Default)]
struct Account {
    orders: u32,
}

#[service(room, ephemeral, strict)]
impl Account {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn order(&mut self, room: Room, Msg(ms): Msg<u64>) -> Result<()> {
        self.orders += 1;
        room.broadcast_after_sync(&After)?;
        pause(ms).await;
        Ok(())
    }

    #[synced]
    fn orders(&self) -> u32 {
        self.orders
    }
}

#[tokio::test(start_paused = true)]
async fn a_strict_room_sends_nothing_while_another_one_may_run() {
    let cluster = cluster_of([("host", App::for_tests().rooms::<Account>())]).await;
    let ann = Viewer::enter(cluster.node("host"), "Account", "ann").await;
    cluster.cut_registry("host");
    ann.client.request_raw("Account.order", "9000").await.unwrap_err();
    pause(2_000).await;
    assert_eq!((ann.take_kinds(), ann.value()), (vec![], json!({ "orders": 0 })));
    cluster.heal();
    pause(10_000).await;
    assert_eq!(ann.take_kinds(), ["patch", "onAfter"]);
}

/// Nodes, and gates without an application.
struct Nodes {
    network: MemoryNetwork,
    registry: MemoryRegistry,
}

impl Nodes {
    fn new() -> Self {
        Self { network: MemoryNetwork::new(), registry: MemoryRegistry::new() }
    }

    fn config(&self, name: &str) -> ClusterConfig {
        let config = ClusterConfig::new(name, self.network.addr_of(name));
        config.registry(self.registry.clone()).network(self.network.clone())
    }

    async fn gate(&self, name: &str) -> (Arc<BareGate>, Arc<Cluster>) {
        let gate = Arc::new(BareGate::default());
        (
            gate.clone(),
            Cluster::start(&self.config(name), Offer::default(), StartOptions::default(), gate)
                .await
                .unwrap(),
        )
    }
}

#[derive(Default)]
struct Stage {
    calls: Journal,
    act: u32,
}

#[service(room, ephemeral)]
impl Stage {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn advance(&mut self) -> Result<()> {
        self.act += 1;
        Ok(())
    }

    #[synced]
    fn act(&self) -> u32 {
        self.calls.note("act");
        self.act
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_round_for_a_thousand_members_has_one_serialization_and_one_frame_for_each_gate() {
    let (nodes, calls) = (Nodes::new(), Journal::default());
    let noted = calls.clone();
    let host = App::for_tests().rooms_with(move || Stage { calls: noted.clone(), act: 0 });
    let host = host.cluster(nodes.config("host"));
    host.local().await.unwrap();
    let gates = [nodes.gate("even").await, nodes.gate("odd").await];
    let peers = gates.each_ref().map(|(_, links)| links.peers_with("Stage")[0].clone());
    for (session, peer) in (1..=1_000).zip(peers.iter().cycle()) {
        call(peer, session, "Stage.join", "\"globe\"").await;
        call(peer, session, "Stage.$sync", "{}").await;
    }
    pause(100).await;
    // After this patch, the previous push of all members has the same time.
    call(&peers[0], 1, "Stage.advance", "null").await;
    pause(100).await;
    for (gate, _) in &gates {
        gate.take_pushes();
    }
    let before = calls.entries().len();
    call(&peers[0], 1, "Stage.advance", "null").await;
    pause(100).await;
    assert_eq!(calls.entries().len() - before, 1);
    for (gate, _) in &gates {
        assert_eq!(gate.take_pushes().iter().map(|push| push.sessions.len()).collect::<Vec<_>>(), [500]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgment_on_another_node_is_redirected_to_its_room() {
    let nodes = Nodes::new();
    let hosts = ["one", "two"].map(|name| App::for_tests().rooms::<Counter>().cluster(nodes.config(name)));
    for host in &hosts {
        host.local().await.unwrap();
    }
    let (_gate, links) = nodes.gate("gate").await;
    let peer = links.peers_with("Counter")[0].clone();
    let member = hosts[0].connect().await.unwrap();

    let mut addresses = 0;
    for key in (0..10).map(|number| format!("counter-{number}")) {
        member.request_raw("Counter.join", json!(key).to_string()).await.unwrap();
        let ack = json!({ "room": key, "time": 1 }).to_string();
        addresses +=
            usize::from(matches!(outcome(&peer, 1, "Counter.$ack", &ack).await, Outcome::Address(_)));
    }
    assert!((1..10).contains(&addresses), "{addresses}");
}
