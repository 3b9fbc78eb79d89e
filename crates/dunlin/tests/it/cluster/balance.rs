//! Cases where a node doesn't rebalance, and what it logs. `dunlin-tests` has the tests with clients.

use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, ClusterConfig, Msg, Node, NodeRecord, NodeState, Result, service};
use dunlin_links::MemoryNetwork;
use dunlin_registry::MemoryRegistry;
use dunlin_registry::nodes::Announced;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::logs::Lines;

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Default, Serialize, Deserialize)]
struct Table;

#[service(room, idle = "1h")]
impl Table {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

struct World(MemoryNetwork, MemoryRegistry);

impl World {
    /// With a node of version 1 that has four rooms.
    async fn new() -> (Self, Arc<Node>) {
        let world = Self(MemoryNetwork::new(), MemoryRegistry::new());
        let first = world.start("first", "1").await;
        for key in ["a", "b", "c", "d"] {
            let client = first.connect_with(dunlin_wire::ClientConfig::default()).await.unwrap();
            client.request::<()>("Table.join", key).await.unwrap();
        }
        (world, first)
    }

    async fn start(&self, name: &str, version: &str) -> Arc<Node> {
        let config = ClusterConfig::new(name, self.0.addr_of(name));
        let mut config = config.registry(self.1.clone()).network(self.0.clone());
        config.labels.insert("version".to_owned(), version.to_owned());
        App::for_tests().rooms::<Table>().cluster(config).local().await.unwrap()
    }

    /// Announces a Go nano backend.
    async fn announce(&self, state: NodeState) -> Announced {
        let (urls, services) = (vec!["nano://go:1".to_owned()], vec!["Mail".to_owned()]);
        let record = NodeRecord { id: 7, urls, services, state: state.into(), ..NodeRecord::default() };
        Announced::announce(self.1.clone(), record, Duration::from_secs(5)).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn nothing_moves_while_a_node_starts_stops_or_runs_nano_and_the_log_says_so() {
    for (state, reason) in
        [(NodeState::Joining, "rollout"), (NodeState::Draining, "rollout"), (NodeState::Up, "mixed")]
    {
        let (lines, _guard) = Lines::caught();
        let (world, first) = World::new().await;
        let (_second, other) = (world.start("second", "1").await, world.announce(state).await);
        sleep(2 * MINUTE).await;
        assert_eq!(first.open_rooms().len(), 4);
        let last = lines.with(" rebalanc").pop().unwrap();
        assert!(last.contains("not rebalancing") && last.contains(reason), "{last}");

        other.withdraw().await.unwrap();
        sleep(MINUTE).await;
        assert_eq!(first.open_rooms().len(), 2, "{:#?}", lines.with("the load"));
        assert_eq!(lines.with(": rebalancing the load").len(), 1, "{:#?}", lines.with("the load"));
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_moves_between_versions_of_a_program() {
    let (world, first) = World::new().await;
    let _canary = world.start("canary", "2").await;
    sleep(2 * MINUTE).await;
    assert_eq!(first.open_rooms().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_surplus_of_clients_that_cannot_move_causes_no_warning() {
    let ((lines, _guard), mut cluster) = (Lines::caught(), dunlin::TestCluster::new());
    for name in ["one", "two"] {
        cluster.start(name, App::for_tests()).await.unwrap();
    }
    let _clients = [cluster.connect("one").await.unwrap(), cluster.connect("one").await.unwrap()];
    sleep(MINUTE).await;
    let [line] = &lines.with("immovable")[..] else { panic!("{:#?}", lines.with("the load")) };
    assert!(line.contains("INFO") && line.contains("not rebalancing"), "{line}");
}
