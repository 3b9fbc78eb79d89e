//! Rooms on several nodes: each key has one room, which clients of all gates enter.

mod expired_owners;
#[cfg(feature = "nano")]
mod go_gates;

use std::time::Duration;

use dunlin::{
    App, ClusterConfig, Event, LocalClient, Msg, Result, Room, RoomEnded, RoomLost, Rooms, SessionGap, State,
    TestCluster, service,
};
use dunlin_links::MemoryNetwork;
use dunlin_registry::MemoryRegistry;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::rooms::order::{Sum, each_member_follows_the_sum};
use crate::rooms::{because, join, rejected};
use crate::support::{Journal, serve};

#[derive(Default)]
struct Table {
    coins: u32,
}

#[derive(Serialize, Deserialize, Event)]
#[event("onCoins")]
struct Coins {
    coins: u32,
}

struct NodeName(&'static str);

#[service(room, ephemeral, client)]
impl Table {
    #[request(enter)]
    async fn join(&mut self, Msg(_table): Msg<String>) -> Result<u32> {
        Ok(self.coins)
    }

    #[request(create)]
    async fn create(&mut self, room: Room) -> Result<String> {
        Ok(room.key().to_owned())
    }

    #[request(to)]
    async fn watch(&mut self, Msg(_table): Msg<String>) -> Result<u32> {
        Ok(self.coins)
    }

    #[request]
    async fn add(&mut self, room: Room, Msg(coins): Msg<u32>) -> Result<usize> {
        self.coins += coins;
        room.broadcast(&Coins { coins: self.coins })?;
        Ok(room.count())
    }

    #[request]
    async fn node(&mut self, State(name): State<NodeName>) -> Result<String> {
        Ok(name.0.to_owned())
    }
}

fn tables(name: &'static str) -> App {
    App::for_tests().rooms::<Table>().state(NodeName(name))
}

/// Two nodes with rooms, and gates.
async fn two_hosts(gates: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::new();
    for name in ["one", "two"] {
        cluster.start(name, tables(name)).await.unwrap();
    }
    for gate in gates {
        let sponsor = |rooms: Rooms, Msg(table): Msg<String>| async move {
            TableClient::add(&rooms.room(table), &5).await
        };
        cluster.start(gate, App::for_tests().route("Shop.sponsor", sponsor)).await.unwrap();
    }
    cluster
}

/// A client in a room of its own, with the node that has it.
struct Member {
    client: LocalClient,
    table: String,
    node: String,
}

async fn members(cluster: &TestCluster, gates: &[&str], count: usize) -> Vec<Member> {
    let mut members = Vec::new();
    for number in 0..count {
        let client = cluster.connect(gates[number % gates.len()]).await.unwrap();
        let table = format!("table-{number}");
        assert_eq!(client.request::<u32>("Table.join", table.clone()).await.unwrap(), 0);
        assert_eq!(client.request::<usize>("Table.add", 1).await.unwrap(), 1);
        assert_eq!(client.expect::<Coins>().await.unwrap().coins, 1);
        let node = client.request("Table.node", ()).await.unwrap();
        members.push(Member { client, table, node });
    }
    for node in ["one", "two"] {
        assert!(members.iter().any(|member| member.node == node), "node {node} has no room");
    }
    members
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn rooms_stay_when_nodes_start_and_stop_and_newcomers_of_all_gates_find_them() {
    let mut cluster = two_hosts(&["gate-1", "gate-2"]).await;
    let members = members(&cluster, &["gate-1", "gate-2"], 60).await;
    cluster.start("three", tables("three")).await.unwrap();
    cluster.stop("two").await;
    cluster.start("two", tables("two")).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    let gates = ["gate-1", "gate-2", "one", "two", "three"];
    for (number, Member { client, table, node }) in members.iter().enumerate() {
        let newcomer = cluster.connect(gates[number % gates.len()]).await.unwrap();
        if node == "two" {
            assert_eq!(client.expect::<RoomEnded>().await.unwrap().reason, "stopped");
            assert_eq!(rejected(client, "Table.add", 1).await, because(409, "not_in_room"));
            assert_eq!(newcomer.request::<u32>("Table.join", table.clone()).await.unwrap(), 0, "a new room");
            continue;
        }
        assert_eq!(newcomer.request::<u32>("Table.watch", table.clone()).await.unwrap(), 1);
        assert_eq!(newcomer.request::<u32>("Table.join", table.clone()).await.unwrap(), 1);
        assert_eq!(newcomer.request::<usize>("Table.add", 1).await.unwrap(), 2);
        assert_eq!(client.expect::<Coins>().await.unwrap().coins, 2);
        assert_eq!(client.request::<String>("Table.node", ()).await.unwrap(), *node);
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_that_enters_a_room_of_another_node_leaves_its_previous_one() {
    let cluster = two_hosts(&["gate"]).await;
    let members = members(&cluster, &["gate"], 12).await;
    for gate in ["gate", "one"] {
        let guest = cluster.connect(gate).await.unwrap();
        for Member { client, table, .. } in &members {
            guest.request::<u32>("Table.join", table.clone()).await.unwrap();
            assert_eq!(client.request::<usize>("Table.add", 1).await.unwrap(), 2);
        }
        sleep(Duration::from_millis(100)).await;
        for (number, Member { client, .. }) in members.iter().enumerate() {
            let count = if number == 11 { 2 } else { 1 };
            assert_eq!(client.request::<usize>("Table.add", 1).await.unwrap(), count, "in room {number}");
        }
        drop(guest);
        sleep(Duration::from_millis(100)).await;
    }
    // Calls without a client find the rooms, too.
    let client = cluster.connect("gate").await.unwrap();
    for Member { table, .. } in &members {
        assert_eq!(client.request::<usize>("Shop.sponsor", table.clone()).await.unwrap(), 1);
    }
    let table = client.request::<String>("Table.create", ()).await.unwrap();
    assert_eq!(client.request::<usize>("Shop.sponsor", table).await.unwrap(), 1);
    assert_eq!(rejected(&client, "Shop.sponsor", "nowhere").await, because(404, "no_room"));
}

/// A private game, which only its creator knows.
#[derive(Default)]
struct Game;

#[service(room, ephemeral)]
impl Game {
    #[init]
    async fn open(&mut self, State(journal): State<Journal>) {
        journal.note("opened");
    }

    #[request(create)]
    async fn create(&mut self, room: Room) -> Result<usize> {
        Ok(room.count())
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_creates_a_room_opens_one_room_however_many_nodes_there_are() {
    let (mut cluster, journal) = (TestCluster::new(), Journal::default());
    for name in ["one", "two", "three", "four", "five", "six"] {
        cluster.start(name, App::for_tests().rooms::<Game>().state(journal.clone())).await.unwrap();
    }
    cluster.start("gate", App::for_tests()).await.unwrap();
    for gate in ["gate", "one"].repeat(20) {
        let client = cluster.connect(gate).await.unwrap();
        client.request::<usize>("Game.create", ()).await.unwrap();
    }
    assert_eq!(journal.entries().len(), 40);
}

#[tokio::test(start_paused = true)]
async fn an_error_of_init_reaches_clients_of_other_gates_and_the_node_gets_further_rooms() {
    let mut cluster = TestCluster::new();
    cluster.start("host", crate::rooms::tables().0).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    let client = cluster.connect("gate").await.unwrap();
    for _ in 0..3 {
        assert_eq!(join(&client, "cursed", "ann").await, Err(because(1001, "")));
    }
    assert_eq!(join(&client, "pond", "ann").await, Ok(1));
}

/// A room that records its ticks.
#[derive(Default)]
struct Clock;

#[service(room, ephemeral)]
impl Clock {
    #[init]
    async fn open(&mut self, State(journal): State<Journal>) {
        journal.note("opened");
    }

    #[request(enter)]
    async fn watch(&mut self, Msg(_clock): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[every("100ms")]
    async fn tick(&mut self, State(journal): State<Journal>) {
        journal.note("tick");
    }
}

#[tokio::test(start_paused = true)]
async fn rooms_whose_first_call_never_arrives_do_nothing() {
    let (mut cluster, journal) = (TestCluster::new(), Journal::default());
    cluster.start("one", App::for_tests().rooms::<Clock>().state(Journal::default())).await.unwrap();
    cluster.start("two", App::for_tests().rooms::<Clock>().state(journal.clone())).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    // Node one asks for rooms on node two, and does not learn of them.
    cluster.cut_one_way("two", "one");
    let entering = (0..20).map(async |clock: u32| {
        let client = cluster.connect("one").await.unwrap();
        client.request::<()>("Clock.watch", clock.to_string()).await.is_ok()
    });
    let entered = join_all(entering).await;
    assert!(entered.contains(&true), "node one has rooms itself");
    sleep(Duration::from_secs(11)).await;
    let entries = journal.entries();
    assert!(!entries.is_empty() && entries.iter().all(|entry| entry == "opened"), "{entries:?}");
}

#[tokio::test(start_paused = true)]
async fn members_of_a_killed_node_are_notified_once_and_enter_again_while_other_rooms_go_on() {
    let mut cluster = two_hosts(&["gate"]).await;
    let members = members(&cluster, &["gate"], 20).await;
    let killed = Instant::now();
    cluster.kill("two");
    for Member { client, table, .. } in members.iter().filter(|member| member.node == "two") {
        let lost: RoomLost = client.expect().await.unwrap();
        assert_eq!((&*lost.service, &lost.room), ("Table", table));
        assert_eq!(client.expect::<SessionGap>().await.unwrap().reason, SessionGap::STATE);
        assert!(killed.elapsed() < Duration::from_millis(1_100), "{:?}", killed.elapsed());
        assert_eq!(rejected(client, "Table.add", 1).await, because(409, "not_in_room"));
    }
    for Member { client, node, .. } in &members {
        if node == "one" {
            assert_eq!(client.request::<usize>("Table.add", 1).await.unwrap(), 1);
            assert_eq!(client.expect::<Coins>().await.unwrap().coins, 2);
        }
    }
    for Member { client, table, .. } in members.iter().filter(|member| member.node == "two") {
        assert_eq!(client.request::<u32>("Table.join", table.clone()).await.unwrap(), 0);
        assert!(killed.elapsed() < Duration::from_secs(6), "{:?}", killed.elapsed());
    }
    sleep(Duration::from_secs(10)).await;
    assert!(members.iter().all(|member| member.client.try_push().is_none()));
}

#[tokio::test(start_paused = true)]
async fn members_behind_a_cut_link_are_notified_and_find_the_same_room_afterwards() {
    let cluster = two_hosts(&["gate", "other"]).await;
    let members = members(&cluster, &["gate"], 8).await;
    let Member { client, table, .. } = members.iter().find(|member| member.node == "two").unwrap();
    let friend = cluster.connect("other").await.unwrap();
    friend.request::<u32>("Table.join", table.clone()).await.unwrap();
    let cut = Instant::now();
    cluster.cut("gate", "two");
    client.expect::<RoomLost>().await.unwrap();
    assert!(cut.elapsed() < Duration::from_millis(3_600), "{:?}", cut.elapsed());
    assert_eq!(rejected(client, "Table.join", table.clone()).await, because(503, "lost"));
    sleep(Duration::from_secs(1)).await;
    assert_eq!(friend.request::<usize>("Table.add", 1).await.unwrap(), 1, "the session has left");
    cluster.heal();
    sleep(Duration::from_secs(3)).await;
    assert_eq!(client.request::<u32>("Table.join", table.clone()).await.unwrap(), 2);
    assert_eq!(friend.request::<usize>("Table.add", 1).await.unwrap(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time: runs alone"]
async fn broadcasts_follow_the_response_to_the_entering_call_also_on_other_gates() {
    let (network, registry) = (MemoryNetwork::new(), MemoryRegistry::new());
    let config = |name: &str| {
        ClusterConfig::new(name, network.addr_of(name)).registry(registry.clone()).network(network.clone())
    };
    let host = App::for_tests().rooms::<Sum>().cluster(config("host")).local().await.unwrap();
    let (gate, addr) = serve(App::for_tests().cluster(config("gate"))).await;
    each_member_follows_the_sum(addr, 40).await;
    gate.stop().await;
    host.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_call_counts_as_forwarded_if_another_node_has_its_room() {
    let cluster = two_hosts(&["gate"]).await;
    let gates = ["gate", "one"];
    for (Member { client, node, .. }, gate) in
        members(&cluster, &gates, 24).await.iter().zip(gates.repeat(12))
    {
        let forwarded = || cluster.node(gate).stats().forwarded_out;
        let before = forwarded();
        client.request::<String>("Table.node", ()).await.unwrap();
        assert_eq!(forwarded() - before, u64::from(node != gate), "from {gate} to {node}");
    }
}

/// The ticks of the room `heavy` take most of their period.
#[derive(Default)]
struct Arena;

#[service(room, ephemeral)]
impl Arena {
    #[request(enter)]
    async fn join(&mut self, State(name): State<NodeName>, Msg(_key): Msg<String>) -> Result<String> {
        Ok(name.0.to_owned())
    }

    #[every("1s")]
    async fn tick(&mut self, room: Room) {
        if room.key() == "heavy" {
            sleep(Duration::from_millis(800)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_ticks_take_long_gets_fewer_new_rooms() {
    let mut cluster = TestCluster::new();
    for name in ["one", "two"] {
        cluster.start(name, App::for_tests().rooms::<Arena>().state(NodeName(name))).await.unwrap();
    }
    let player = cluster.connect("one").await.unwrap();
    let busy_node: String = player.request("Arena.join", "heavy").await.unwrap();
    sleep(Duration::from_secs(5)).await;
    let mut count = 0;
    for key in 0..200 {
        let client = cluster.connect("one").await.unwrap();
        let node: String = client.request("Arena.join", key.to_string()).await.unwrap();
        count += usize::from(node == busy_node);
        // The nodes would share a burst evenly, because its rooms might be as heavy as the first one.
        sleep(Duration::from_millis(500)).await;
    }
    // Both random picks land on it for a quarter of the rooms.
    assert!(count < 80, "the busy node has got {count} of 200 rooms");
}
