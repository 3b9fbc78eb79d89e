//! In-process test cluster. Links are interruptible pipes, the registry is in memory, and time can be paused.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use dunlin_links::{ClusterConfig, MemoryNetwork, Timing};
use dunlin_registry::nodes::key_of;
use dunlin_registry::{Consistency, MemoryRegistry, RegistryError, RegistryExt as _};
use tokio::time::{sleep, timeout};

use crate::app::{App, ConnectError, LocalClient, Node, StartError};

const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs several nodes in one process, for tests. Requires the default `cluster` feature.
///
/// ```
/// use dunlin::{App, Raw, TestCluster};
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let mut cluster = TestCluster::new();
/// let backend = App::new().route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) });
/// cluster.start("backend", backend).await?;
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
    /// Creates an empty cluster. Call it inside a tokio runtime.
    #[must_use]
    pub fn new() -> Self {
        Self {
            network: MemoryNetwork::new(),
            registry: MemoryRegistry::new(),
            timing: Timing::default(),
            nodes: HashMap::new(),
        }
    }

    /// Sets the timeouts and intervals for nodes that you start afterward.
    #[must_use]
    pub const fn timing(mut self, timing: Timing) -> Self {
        self.timing = timing;
        self
    }

    /// Starts a node, and waits until all nodes are connected.
    ///
    /// The node opens no sockets, so you can pause time and run the same application on several nodes. It
    /// ignores [`App::listen`] addresses with a warning. Use [`connect`](Self::connect) to create clients.
    ///
    /// # Errors
    ///
    /// [`StartError`] if the node fails to start.
    ///
    /// # Cancel safety
    ///
    /// Not cancel safe, like [`App::start`].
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

    /// Waits up to a minute for all running nodes to connect to each other.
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
        // A timeout is fine: nodes that `cut` has separated can't connect.
        timeout(SETTLE_TIMEOUT, settling).await.ok();
    }

    /// Returns a running node.
    ///
    /// # Panics
    ///
    /// If no running node has this name.
    #[must_use]
    pub fn node(&self, name: &str) -> &Arc<Node> {
        &self.nodes.get(name).expect("a node of this name was started").1
    }

    /// Connects a client to a node.
    ///
    /// # Errors
    ///
    /// [`ConnectError`] if the node rejects the client or is shutting down.
    ///
    /// # Panics
    ///
    /// If no running node has this name.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future disconnects the client.
    pub async fn connect(&self, name: &str) -> Result<LocalClient, ConnectError> {
        self.node(name).connect_with(dunlin_wire::ClientConfig::default()).await
    }

    /// Simulates a crash: the node drops its connections without leaving the cluster.
    ///
    /// # Panics
    ///
    /// If no running node has this name.
    pub fn kill(&mut self, name: &str) {
        let (_, node) = self.nodes.remove(name).expect("a node of this name was started");
        node.abort();
    }

    /// Shuts a node down gracefully with [`Node::stop`], as a deployment would.
    ///
    /// # Panics
    ///
    /// If no running node has this name.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, shutdown steps that have already begun keep running.
    pub async fn stop(&mut self, name: &str) {
        let (_, node) = self.nodes.remove(name).expect("a node of this name was started");
        node.stop().await;
    }

    /// Expires a node's registry lease, as if the node had been paused. It registers again once it notices.
    ///
    /// # Errors
    ///
    /// [`RegistryError`] if the node has no record.
    ///
    /// # Panics
    ///
    /// If no running node has this name.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, the lease may or may not have expired.
    pub async fn expire(&self, name: &str) -> Result<(), RegistryError> {
        let key = key_of(self.node(name).cluster_id().unwrap_or_default());
        let record = self.registry.get(key, Consistency::Linearizable).await?;
        self.registry.revoke_lease(record.map_or(0, |record| record.lease)).await
    }

    /// Stops delivering data between two nodes, as if one were suspended. Their connections stay open.
    #[doc(alias = "partition")]
    pub fn cut(&self, one: &str, other: &str) {
        self.network.cut(one, other);
    }

    /// Stops delivering data from one node to another.
    pub fn cut_one_way(&self, from: &str, to: &str) {
        self.network.cut_one_way(from, to);
    }

    /// Resets the connections between two nodes. Data in flight is lost, including everything sent since a
    /// [`cut`](Self::cut). The nodes reconnect unless they are still cut.
    pub fn reset(&self, one: &str, other: &str) {
        self.network.reset(one, other);
    }

    /// Cuts a node off from the registry but not from other nodes. Its lease expires, and it misses all
    /// updates. Its links still work, so the others replace its rooms only after up to 18 s.
    pub fn cut_registry(&self, name: &str) {
        self.network.cut(name, MemoryNetwork::REGISTRY);
    }

    /// Cuts only a node's direct connection to the registry, as a firewall or a slowly recovering database
    /// would. The node keeps its record alive through other nodes, and becomes *unfit* (unhealthy) if the
    /// outage lasts.
    pub fn disconnect_registry(&self, name: &str) {
        self.network.cut(name, MemoryNetwork::REGISTRY_CONNECTION);
    }

    /// Undoes [`cut_registry`](Self::cut_registry) and [`disconnect_registry`](Self::disconnect_registry).
    pub fn heal_registry(&self, name: &str) {
        self.network.heal_between(name, MemoryNetwork::REGISTRY_CONNECTION);
        self.network.heal_between(name, MemoryNetwork::REGISTRY);
    }

    /// Resumes delivery between two nodes, including the data sent in the meantime.
    pub fn heal_between(&self, one: &str, other: &str) {
        self.network.heal_between(one, other);
    }

    /// Undoes all cuts, including those from the registry, and delivers the data sent in the meantime.
    pub fn heal(&self) {
        self.network.heal();
    }
}
