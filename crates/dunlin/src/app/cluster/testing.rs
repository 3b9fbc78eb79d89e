//! Several nodes in one process, for tests: links are pipes that a test can interrupt, the registry is in memory, and time can be paused.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster::{ClusterConfig, MemoryNetwork, Timing};
use dunlin_registry::nodes::key_of;
use dunlin_registry::{Consistency, MemoryRegistry, RegistryError, RegistryExt as _};
use tokio::time::{sleep, timeout};

use crate::app::{App, ConnectError, LocalClient, Node, StartError};

/// Time limit for the nodes to connect with each other.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster of several nodes inside the process, for tests. Only with the feature `cluster`, which is on by default.
///
/// ```
/// use dunlin::{App, Raw, TestCluster};
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let mut cluster = TestCluster::new();
/// cluster.start("backend", App::new().route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) })).await?;
/// cluster.start("gate", App::new()).await?;
///
/// let client = cluster.connect("gate").await?;
/// assert_eq!(client.request_raw("Echo.ping", "hi").await?, "hi");
/// cluster.kill("backend");
/// assert!(client.request_raw("Echo.ping", "hi").await.is_err());
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct TestCluster {
    network: MemoryNetwork,
    registry: MemoryRegistry,
    timing: Timing,
    nodes: HashMap<String, (App, Arc<Node>)>,
}

impl Default for TestCluster {
    fn default() -> Self {
        Self::new()
    }
}

impl TestCluster {
    /// A cluster without nodes. Must be called within a tokio runtime.
    #[must_use]
    pub fn new() -> Self {
        Self {
            network: MemoryNetwork::new(),
            registry: MemoryRegistry::new(),
            timing: Timing::default(),
            nodes: HashMap::new(),
        }
    }

    /// Sets other times for nodes that are started later.
    #[must_use]
    pub const fn timing(mut self, timing: Timing) -> Self {
        self.timing = timing;
        self
    }

    /// Starts a node, and waits until all nodes are connected.
    ///
    /// The node opens no socket, so that time can be paused and several nodes can run the same program. Addresses of [`App::listen`] are not bound, and a
    /// warning names them: clients come from [`connect`](Self::connect).
    ///
    /// # Errors
    ///
    /// [`StartError`].
    ///
    /// # Cancel safety
    ///
    /// Not cancel safe, see [`App::start`].
    pub async fn start(&mut self, name: &str, app: App) -> Result<(), StartError> {
        let config = ClusterConfig::new(name, self.network.addr_of(name))
            .registry(self.network.registry_of(name, self.registry.clone()))
            .network(self.network.clone())
            .timing(self.timing);
        let app = app.cluster(config);
        let node = app.local().await?;
        self.nodes.insert(name.to_owned(), (app, node));
        self.settle().await;
        Ok(())
    }

    /// Waits until all running nodes are connected, for a minute at most.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the nodes.
    pub async fn settle(&self) {
        let are_all_linked = || {
            self.nodes.values().all(|(_, node)| {
                let serving = |other: &&Arc<Node>| !Arc::ptr_eq(other, node) && !other.routes().is_empty();
                self.nodes
                    .values()
                    .map(|(_, other)| other)
                    .filter(serving)
                    .all(|other| node.is_linked_with(other))
            })
        };
        let settling = async {
            while !are_all_linked() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        // Nodes that `cut` has separated do not connect.
        timeout(SETTLE_TIMEOUT, settling).await.ok();
    }

    /// A running node.
    ///
    /// # Panics
    ///
    /// When there is no node of this name.
    #[must_use]
    pub fn node(&self, name: &str) -> &Arc<Node> {
        &self.nodes.get(name).expect("a node of this name was started").1
    }

    /// Connects a client to a node.
    ///
    /// # Errors
    ///
    /// [`ConnectError`].
    ///
    /// # Panics
    ///
    /// When there is no node of this name.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the client is disconnected.
    pub async fn connect(&self, name: &str) -> Result<LocalClient, ConnectError> {
        self.node(name).connect_with(dunlin_wire::ClientConfig::default()).await
    }

    /// Ends a node like a crash: its connections break, and it does not leave the cluster.
    ///
    /// # Panics
    ///
    /// When there is no node of this name.
    pub fn kill(&mut self, name: &str) {
        let (_, node) = self.nodes.remove(name).expect("a node of this name was started");
        node.abort();
    }

    /// Stops a node like a deployment does, see [`Node::stop`].
    ///
    /// # Panics
    ///
    /// When there is no node of this name.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the steps of the stop that have begun go on.
    pub async fn stop(&mut self, name: &str) {
        let (_, node) = self.nodes.remove(name).expect("a node of this name was started");
        node.stop().await;
    }

    /// Ends the lease of a node's record in the registry, as if the node had not run for that long. The node announces itself again when it notices.
    ///
    /// # Errors
    ///
    /// [`RegistryError`] when the node has no record.
    ///
    /// # Panics
    ///
    /// When there is no node of this name.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the lease may or may not have ended.
    pub async fn expire(&self, name: &str) -> Result<(), RegistryError> {
        let key = key_of(self.node(name).cluster_id().unwrap_or_default());
        let record = self.registry.get(key, Consistency::Linearizable).await?;
        self.registry.revoke_lease(record.map_or(0, |record| record.lease)).await
    }

    /// Stops delivering data between two nodes, as if one of them were suspended. Their connections stay open.
    pub fn cut(&self, one: &str, other: &str) {
        self.network.cut(one, other);
    }

    /// Stops delivering data from one node to another.
    pub fn cut_one_way(&self, from: &str, to: &str) {
        self.network.cut_one_way(from, to);
    }

    /// Breaks the connections between two nodes. Data on its way is lost: after a [`cut`](Self::cut), all that was sent since. The nodes connect again,
    /// unless they are cut.
    pub fn reset(&self, one: &str, other: &str) {
        self.network.reset(one, other);
    }

    /// Separates a node from the registry, while its links to other nodes work. Its record expires with its lease, and it learns of no changes.
    pub fn cut_registry(&self, name: &str) {
        self.network.cut(name, MemoryNetwork::REGISTRY);
    }

    /// Breaks only a node's own connection to the registry, as a firewall or a slow return of the database
    /// would. The node keeps its record through other nodes, and becomes unfit if that lasts.
    pub fn disconnect_registry(&self, name: &str) {
        self.network.cut(name, MemoryNetwork::REGISTRY_CONNECTION);
    }

    /// Ends [`cut_registry`](Self::cut_registry) and [`disconnect_registry`](Self::disconnect_registry) for a node.
    pub fn heal_registry(&self, name: &str) {
        self.network.heal_between(name, MemoryNetwork::REGISTRY_CONNECTION);
        self.network.heal_between(name, MemoryNetwork::REGISTRY);
    }

    /// Delivers data between two nodes again, including what was sent in the meantime.
    pub fn heal_between(&self, one: &str, other: &str) {
        self.network.heal_between(one, other);
    }

    /// Ends all cuts, also those from the registry. Data that was sent in the meantime is delivered.
    pub fn heal(&self) {
        self.network.heal();
    }
}
