//! Strict rooms stop when their node cannot renew its lease, before another node can run a room with the same
//! key.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dunlin::{App, ClusterConfig, LocalClient, Msg, Result, RoomLost, State, TestCluster, service};
use dunlin_links::MemoryNetwork;
use dunlin_registry::store::{Answered, KeyRange, Operation, RangeAnswer};
use dunlin_registry::{Consistency, MemoryRegistry, Registry, RegistryError, Watch};
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::rooms::{because, rejection};
use crate::support::Journal;

/// A registry that can be made unreachable for a node.
#[derive(Debug, Clone)]
pub(super) struct Reached {
    pub(super) registry: MemoryRegistry,
    pub(super) is_reached: Arc<AtomicBool>,
    /// Whether leases do not expire meanwhile, as without a quorum of voters.
    pub(super) keeps_leases: bool,
}

impl Reached {
    fn ask<'a, T: Send + 'a>(
        &'a self,
        request: impl FnOnce(&'a MemoryRegistry) -> BoxFuture<'a, Result<T, RegistryError>>,
    ) -> BoxFuture<'a, Result<T, RegistryError>> {
        if self.is_reached.load(Ordering::Relaxed) {
            return request(&self.registry);
        }
        Box::pin(ready(Err(RegistryError::NoLeader)))
    }
}

impl Registry for Reached {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        if self.keeps_leases && matches!(operation, Operation::LeaseKeepAlive(_)) {
            drop(self.registry.execute(operation.clone()));
        }
        self.ask(|registry| registry.execute(operation))
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        self.ask(move |registry| registry.range(range, limit, consistency))
    }

    fn watch(&self, range: KeyRange, from_revision: u64) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        self.ask(move |registry| registry.watch(range, from_revision))
    }

    fn allows_relay(&self) -> bool {
        false
    }
}

struct NodeName(&'static str);

/// An account, which must never have two instances taking orders.
#[derive(Default, Serialize, Deserialize)]
struct Account {
    orders: u32,
}

#[service(room, strict)]
impl Account {
    #[request(enter)]
    async fn open(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(self.orders)
    }

    #[request]
    async fn order(&mut self, State(name): State<NodeName>) -> Result<(String, u32)> {
        self.orders += 1;
        Ok((name.0.to_owned(), self.orders))
    }

    #[every("100ms")]
    async fn tick(&mut self, State(name): State<NodeName>, State(journal): State<Journal>) {
        journal.note(name.0);
    }

    #[shutdown]
    async fn close(&mut self, State(journal): State<Journal>) {
        journal.note("closed");
    }
}

/// A gate, and nodes with accounts that each have their own registry connection.
struct Bank {
    apps: Vec<(App, Arc<AtomicBool>)>,
    gate: App,
    journal: Journal,
}

impl Bank {
    async fn new() -> Self {
        let (network, registry, journal) = (MemoryNetwork::new(), MemoryRegistry::new(), Journal::default());
        let config = |name: &str, is_reached: &Arc<AtomicBool>| {
            let (registry, is_reached) = (registry.clone(), is_reached.clone());
            let registry = Reached { registry, is_reached, keeps_leases: false };
            ClusterConfig::new(name, network.addr_of(name)).registry(registry).network(network.clone())
        };
        let mut apps = Vec::new();
        for name in ["one", "two"] {
            let is_reached = Arc::new(AtomicBool::new(true));
            let app = App::for_tests().rooms::<Account>().state(NodeName(name)).state(journal.clone());
            let app = app.cluster(config(name, &is_reached));
            app.local().await.unwrap();
            apps.push((app, is_reached));
        }
        let gate = App::for_tests().cluster(config("gate", &Arc::new(AtomicBool::new(true))));
        gate.local().await.unwrap();
        sleep(Duration::from_secs(3)).await;
        Self { apps, gate, journal }
    }

    async fn client(&self) -> LocalClient {
        let client = self.gate.connect().await.unwrap();
        assert_eq!(client.request::<u32>("Account.open", "ann").await.unwrap(), 0);
        client
    }

    fn node(&self, name: &str) -> &(App, Arc<AtomicBool>) {
        &self.apps[usize::from(name == "two")]
    }

    fn set_reached(&self, node: &str, is_reached: bool) {
        self.node(node).1.store(is_reached, Ordering::Relaxed);
    }
}

async fn order(client: &LocalClient) -> (String, u32) {
    client.request("Account.order", ()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_strict_room_stops_before_another_node_runs_the_next_one() {
    let (lines, _guard) = crate::logs::Lines::caught();
    let bank = Bank::new().await;
    let client = bank.client().await;
    let (node, _) = order(&client).await;
    let (cut_off, mut response) = (Instant::now(), Duration::ZERO);
    bank.set_reached(&node, false);
    let error = loop {
        match client.request::<(String, u32)>("Account.order", ()).await {
            Ok((other, _)) => assert_eq!(other, node),
            Err(error) => break error,
        }
        response = cut_off.elapsed();
        sleep(Duration::from_millis(50)).await;
    };
    assert!(response < Duration::from_secs(4), "{response:?}");
    assert_eq!(rejection(&error), because(503, "cut_off"));
    assert_eq!(lines.with("a strict room is paused").len(), 1);
    // The record of the node expires. Its links work, so others get a new room only after it has had time to
    // return.
    sleep(Duration::from_secs(13)).await;
    let newcomer = bank.client().await;
    let (next, orders) = order(&newcomer).await;
    assert!(next != node && orders == 1, "{next}");
    sleep(Duration::from_secs(1)).await;
    bank.set_reached(&node, true);
    assert_eq!(client.expect::<RoomLost>().await.unwrap().room, "ann");
    sleep(Duration::from_secs(5)).await;
    assert_eq!(order(&newcomer).await, (next.clone(), 2));
    // The first room has ended, so clients of its node enter the other one.
    let returned = bank.node(&node).0.connect().await.unwrap();
    assert_eq!(returned.request::<u32>("Account.open", "ann").await.unwrap(), 2);
    let mut nodes = bank.journal.entries();
    nodes.dedup();
    assert_eq!(nodes, [node, next], "one node after the other, and no hook of the replaced room");
}

#[tokio::test(start_paused = true)]
async fn calls_wait_while_a_strict_room_pauses_for_a_moment() {
    let bank = Bank::new().await;
    let client = bank.client().await;
    let (node, _) = order(&client).await;
    bank.set_reached(&node, false);
    let mut ticks = 0;
    while ticks < bank.journal.entries().len() {
        ticks = bank.journal.entries().len();
        sleep(Duration::from_millis(150)).await;
    }
    bank.set_reached(&node, true);
    assert_eq!(order(&client).await, (node, 2));
}

#[tokio::test(start_paused = true)]
async fn a_deployment_only_delays_the_calls_of_strict_rooms() {
    let (mut cluster, journal) = (TestCluster::new(), Journal::default());
    let app = |name| App::for_tests().rooms::<Account>().state(NodeName(name)).state(journal.clone());
    for name in ["one", "two"] {
        cluster.start(name, app(name)).await.unwrap();
    }
    cluster.start("gate", App::for_tests()).await.unwrap();
    let mut clients = Vec::new();
    for number in 0..6 {
        let client = cluster.connect("gate").await.unwrap();
        client.request::<u32>("Account.open", format!("account-{number}")).await.unwrap();
        clients.push(tokio::spawn(async move {
            for orders in 1..=250 {
                let sent = Instant::now();
                assert_eq!(order(&client).await.1, orders);
                assert!(sent.elapsed() < Duration::from_millis(100), "{:?}", sent.elapsed());
                sleep(Duration::from_millis(20)).await;
            }
            order(&client).await.0
        }));
    }
    for (new, old) in [("three", "one"), ("four", "two")] {
        cluster.start(new, app(new)).await.unwrap();
        cluster.stop(old).await;
    }
    for client in clients {
        let node = client.await.unwrap();
        assert!(node == "three" || node == "four", "{node}");
    }
}
