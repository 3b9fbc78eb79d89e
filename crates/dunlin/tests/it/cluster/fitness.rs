//! Running nodes that lack links or their store: what they are assigned, what they give up, and what they
//! report.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin::{
    App, ClusterConfig, FaultKind, LocalClient, Msg, Node, NodeState, NotReady, Result, RoomStore,
    RoomStoreError, RoomToken, TestCluster, service,
};
use dunlin_links::MemoryNetwork;
use dunlin_registry::{Consistency, MemoryRegistry, RegistryExt as _};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::rooms::stored::{Mood, Shelf, enter, pay, vaults};
use crate::rooms::{because, rejected};
use crate::support::Journal;

const NAMES: [&str; 3] = ["one", "two", "three"];

/// One node's access to a shared store. The second shelf controls whether it fails or hangs.
#[derive(Clone)]
struct Access(Shelf, Shelf);

impl Access {
    async fn open(&self) -> Result<&Shelf, RoomStoreError> {
        self.1.contains("", "").await.map(|_| &self.0)
    }
}

impl RoomStore for Access {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        self.open().await?.load(service, key, token).await
    }

    async fn save(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        value: Bytes,
    ) -> Result<(), RoomStoreError> {
        self.open().await?.save(service, key, token, value).await
    }

    async fn remove(&self, service: &str, key: &str, token: RoomToken) -> Result<(), RoomStoreError> {
        self.open().await?.remove(service, key, token).await
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        self.open().await?.contains(service, key).await
    }

    async fn check_health(&self, service: &str, _key: Option<&str>) -> Result<(), RoomStoreError> {
        self.contains(service, "").await.map(drop)
    }
}

/// A room that is saved, and does not move when its node stops.
#[derive(Default, Serialize, Deserialize)]
struct Tally(u32);

#[service(room, saved = "10s")]
impl Tally {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(self.0)
    }

    #[request]
    async fn add(&mut self) -> Result<u32> {
        self.0 += 1;
        Ok(self.0)
    }
}

/// Three equal nodes with one store.
struct Three {
    cluster: TestCluster,
    shelf: Shelf,
    ways: [Shelf; 3],
}

impl Three {
    async fn start() -> Self {
        let mut three =
            Self { cluster: TestCluster::new(), shelf: Shelf::default(), ways: Default::default() };
        for index in 0..3 {
            three.start_node(index).await;
        }
        sleep(Duration::from_secs(2)).await;
        three
    }

    async fn start_node(&mut self, index: usize) {
        let store = Access(self.shelf.clone(), self.ways[index].clone());
        self.cluster.start(NAMES[index], vaults(store, &Journal::default()).rooms::<Tally>()).await.unwrap();
    }

    fn ready(&self) -> [bool; 3] {
        NAMES.map(|name| self.cluster.node(name).check_state().is_ok())
    }

    async fn expect_ready_for(&self, seconds: u64, ready: [bool; 3]) {
        for tenth in 0..10 * seconds {
            assert_eq!(self.ready(), ready, "after {tenth} tenths of a second");
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Members of twelve tallies, each with a count of 1.
    async fn tallies(&self, gate: &str) -> Vec<LocalClient> {
        let mut members = Vec::new();
        for number in 0..12 {
            let client = self.cluster.connect(gate).await.unwrap();
            client.request::<u32>("Tally.enter", number.to_string()).await.unwrap();
            assert_eq!(client.request::<u32>("Tally.add", ()).await.unwrap(), 1);
            members.push(client);
        }
        members
    }
}

/// Opens 24 vaults through a node, each with a coin and within a second.
async fn open_vaults(node: &Arc<Node>, prefix: &str) -> Vec<LocalClient> {
    let mut members = Vec::new();
    for number in 0..24 {
        let (client, began) = (node.connect_with(Default::default()).await.unwrap(), Instant::now());
        enter(&client, &format!("{prefix}-{number}")).await;
        assert_eq!(pay(&client, 1).await, 1);
        assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
        members.push(client);
    }
    members
}

fn room_count(node: &Node) -> usize {
    node.open_rooms().len()
}

fn state(node: &Node) -> NodeState {
    node.cluster().nodes().get(node.record().unwrap().id).unwrap().state()
}

/// The registry's list of room owners.
async fn owners(node: &Node) -> dunlin_cluster_proto::frame::Owners {
    let entry = node.registry().unwrap().get("directory/rooms", Consistency::Linearizable).await.unwrap();
    prost::Message::decode(entry.unwrap().value).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_new_node_with_a_wrong_address_is_not_ready_and_takes_no_part() {
    let (network, registry, shelf) = (MemoryNetwork::new(), MemoryRegistry::new(), Shelf::default());
    let mut nodes = Vec::new();
    for name in ["one", "two", "three", "four"] {
        let mut config = ClusterConfig::new(name, network.addr_of(name))
            .registry(registry.clone())
            .network(network.clone());
        config.advertise = (name == "four").then(|| "wrong:1".to_owned());
        nodes.push(vaults(shelf.clone(), &Journal::default()).cluster(config).local().await.unwrap());
    }
    assert_eq!(nodes[3].check_state(), Err(NotReady::Unfit));
    assert_eq!(nodes[3].unfit_reason().unwrap(), "one, three, two cannot reach it at http://wrong:1");
    let members = open_vaults(&nodes[0], "a").await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!((state(&nodes[3]), room_count(&nodes[3])), (NodeState::Joining, 0));
    assert!(nodes[..3].iter().all(|node| node.check_state().is_ok() && node.faults().is_empty()));
    assert!(nodes[1].stop().await.is_clean);
    for member in &members {
        assert_eq!(pay(member, 1).await, 2);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_node_that_loses_its_links_stops_owning_and_returns_after_them() {
    for others in [&["one", "two"][..], &["one"]] {
        let three = Three::start().await;
        others.iter().for_each(|other| three.cluster.cut_one_way(other, "three"));
        sleep(Duration::from_secs(13)).await;
        let ready = three.ready();
        let out = ready.iter().position(|is_ready| !is_ready).unwrap();
        assert!(ready == [true, true, false] || (others.len() == 1 && ready == [false, true, true]));
        let (unfit, view) = (three.cluster.node(NAMES[out]), owners(three.cluster.node("two")).await);
        assert_eq!(unfit.faults()[0].kind(), FaultKind::Links);
        assert!(view.nodes.len() == 2 && !view.nodes.contains(&unfit.record().unwrap().id));
        let members = open_vaults(three.cluster.node(NAMES[2 - out]), "a").await;
        assert_eq!(room_count(unfit), 0);
        three.expect_ready_for(60, ready).await;
        assert_eq!(owners(three.cluster.node("two")).await, view);
        three.cluster.heal();
        three.expect_ready_for(9, ready).await;
        sleep(Duration::from_secs(6)).await;
        three.expect_ready_for(20, [true; 3]).await;
        assert_eq!(owners(three.cluster.node("two")).await.nodes.len(), 3);
        for member in &members {
            assert_eq!(pay(member, 1).await, 2);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn rooms_of_a_node_that_is_cut_off_do_not_block_their_keys() {
    let three = Three::start().await;
    let visit = async |key: u32| {
        let client = three.cluster.connect("two").await.unwrap();
        client.request::<u32>("Tally.enter", key.to_string()).await.unwrap();
        client
    };
    let mut members = Vec::new();
    for key in 0..24 {
        members.push(visit(key).await);
    }
    assert!(room_count(three.cluster.node("three")) > 0);
    ["one", "two"].iter().for_each(|other| three.cluster.cut(other, "three"));
    sleep(Duration::from_secs(13)).await;
    let began = Instant::now();
    for key in 0..24 {
        visit(key).await;
    }
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn sessions_that_stick_to_a_backend_that_is_cut_off_can_enter_rooms() {
    let mut three = Three::start().await;
    three.cluster.start("gate", App::for_tests()).await.unwrap();
    three.cluster.settle().await;
    // The first call binds each session to a random backend.
    let members = three.tallies("gate").await;
    for other in ["one", "two"] {
        three.cluster.cut(other, "three");
    }
    sleep(Duration::from_secs(13)).await;
    let began = Instant::now();
    for (number, member) in members.iter().enumerate() {
        assert_eq!(member.request::<u32>("Tally.enter", format!("new-{number}")).await.unwrap(), 0);
    }
    for number in 0..24 {
        let client = three.cluster.connect("gate").await.unwrap();
        assert_eq!(client.request::<u32>("Tally.enter", format!("other-{number}")).await.unwrap(), 0);
    }
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn links_that_all_nodes_lack_leave_all_of_them_ready() {
    let three = Three::start().await;
    (0..3).for_each(|index| three.cluster.cut(NAMES[index], NAMES[(index + 1) % 3]));
    three.expect_ready_for(60, [true; 3]).await;
    assert!(NAMES.iter().all(|name| three.cluster.node(name).faults().len() == 1));
    three.cluster.heal();
    three.expect_ready_for(30, [true; 3]).await;
}

#[tokio::test(start_paused = true)]
async fn a_rollout_stops_at_a_node_without_its_store_until_that_works() {
    let mut three = Three::start().await;
    three.cluster.stop("one").await;
    three.ways[0].set(Mood::Fails);
    three.start_node(0).await;
    let one = three.cluster.node("one");
    assert_eq!((three.ready(), state(one)), ([false, true, true], NodeState::Joining));
    assert_eq!(one.unfit_reason().unwrap(), "its store for rooms is failing: the shelf is broken");
    open_vaults(three.cluster.node("three"), "a").await;
    three.ways[0].set(Mood::Works);
    sleep(Duration::from_secs(3)).await;
    assert_eq!((three.ready(), state(one), one.faults()), ([true; 3], NodeState::Up, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_alone_loses_its_store_hands_over_its_saved_rooms_with_their_members() {
    for mood in [Mood::Fails, Mood::Hangs] {
        let three = Three::start().await;
        let (one, gate) = (three.cluster.node("one"), three.cluster.node("three"));
        let (vaults, tallies) = (open_vaults(gate, "a").await, three.tallies("three").await);
        assert!(room_count(one) > 0);
        three.ways[0].set(mood);
        sleep(Duration::from_secs(15)).await;
        assert_eq!((three.ready(), room_count(one)), ([false, true, true], 0));
        for member in &vaults {
            assert_eq!(pay(member, 1).await, 2);
        }
        for member in &tallies {
            assert_eq!(member.request::<u32>("Tally.add", ()).await.unwrap(), 2);
        }
        open_vaults(gate, "b").await;
        sleep(Duration::from_secs(11)).await;
        assert_eq!((three.shelf.lock().rooms.len(), room_count(one)), (60, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_one_node_cannot_load_opens_on_another_before_the_fault_is_known() {
    let three = Three::start().await;
    three.ways[0].set(Mood::Fails);
    open_vaults(three.cluster.node("three"), "a").await;
    assert_eq!(three.cluster.node("one").faults(), []);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_store_that_fails_and_returns_for_all_nodes_changes_no_readiness_and_moves_no_room() {
    for (mood, has_registry) in [(Mood::Fails, true), (Mood::Hangs, true), (Mood::Fails, false)] {
        let three = Three::start().await;
        let _members = open_vaults(three.cluster.node("three"), "a").await;
        // Placement is random, and the nodes even it out 30 s after their start.
        three.expect_ready_for(45, [true; 3]).await;
        let counts = || NAMES.map(|name| room_count(three.cluster.node(name)));
        let before = counts();
        NAMES.iter().filter(|_| !has_registry).for_each(|name| three.cluster.cut_registry(name));
        for mood in [mood, Mood::Works] {
            // The nodes do not notice it at the same time.
            for way in &three.ways {
                way.set(mood);
                three.expect_ready_for(1, [true; 3]).await;
            }
            three.expect_ready_for(30, [true; 3]).await;
            assert_eq!(three.cluster.node("one").faults().len(), usize::from(mood != Mood::Works));
        }
        assert_eq!(counts(), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_without_the_store_rolls_back_no_saved_room() {
    for mood in [Mood::Fails, Mood::Hangs] {
        let mut three = Three::start().await;
        three.cluster.start("gate", App::for_tests()).await.unwrap();
        let members = three.tallies("gate").await;
        three.shelf.set(mood);
        for (index, name) in NAMES.into_iter().enumerate() {
            assert!(three.cluster.node(name).stop().await.is_clean, "{name}");
            three.start_node(index).await;
            assert_eq!(three.ready(), [true; 3]);
        }
        for member in &members {
            assert_eq!(member.request::<u32>("Tally.add", ()).await.unwrap(), 2);
        }
    }
}

#[derive(Default)]
struct Sheet(u32);

#[service(room, ephemeral, many)]
impl Sheet {
    #[request(enter)]
    async fn open(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[synced]
    fn cells(&self) -> u32 {
        self.0
    }
}

/// Starts three backends behind a gate.
async fn backends() -> TestCluster {
    let mut cluster = TestCluster::new();
    for name in NAMES {
        cluster.start(name, super::room(name, &Arc::default()).rooms::<Sheet>()).await.unwrap();
    }
    cluster.start("gate", App::for_tests()).await.unwrap();
    cluster.settle().await;
    sleep(Duration::from_secs(2)).await;
    cluster
}

/// Cuts `three` off from the other backends, and waits until it is unfit.
async fn cut_off_third(cluster: &TestCluster) {
    for other in ["one", "two"] {
        cluster.cut(other, "three");
    }
    sleep(Duration::from_secs(13)).await;
    assert_eq!(cluster.node("three").check_state(), Err(NotReady::Unfit));
}

#[tokio::test(start_paused = true)]
async fn a_backend_that_is_cut_off_redirects_the_lookup_of_a_sync_request() {
    let (cluster, mut clients) = (backends().await, Vec::new());
    let body = serde_json::json!({ "room": "missing" });
    for _ in 0..24 {
        // The first call binds each session to a random backend.
        let client = cluster.connect("gate").await.unwrap();
        assert_eq!(rejected(&client, "Sheet.$sync", &body).await, because(409, "not_in_room"));
        clients.push(client);
    }
    cut_off_third(&cluster).await;
    for client in &clients {
        assert_eq!(rejected(client, "Sheet.$sync", &body).await, because(409, "not_in_room"));
    }
}

#[tokio::test(start_paused = true)]
async fn new_sessions_and_server_side_calls_avoid_a_backend_that_is_cut_off() {
    let cluster = backends().await;
    cut_off_third(&cluster).await;
    let gate = cluster.node("gate").cluster();
    for _ in 0..24 {
        let client = cluster.connect("gate").await.unwrap();
        assert_ne!(client.request::<String>("Room.name", ()).await.unwrap(), "three");
        assert_ne!(gate.call::<String>("Room.name", &()).await.unwrap(), "three");
    }
}
