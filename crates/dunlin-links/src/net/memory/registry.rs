//! A node's access to an in-memory registry over a [`MemoryNetwork`], so that tests can partition the two.

use std::future::poll_fn;
use std::task::{Poll, Waker};
use std::time::Duration;

use dunlin_registry::store::{Answered, Event, KeyRange, Operation, RangeAnswer, Revision};
use dunlin_registry::{Consistency, MemoryRegistry, Registry, RegistryError, Watch, WatchSource};
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::MemoryNetwork;

/// How long a partitioned node's request waits before it fails.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

impl MemoryNetwork {
    /// The name of the registry in [`cut`](Self::cut) and [`heal_between`](Self::heal_between).
    pub const REGISTRY: &str = "$registry";

    /// Like [`REGISTRY`](Self::REGISTRY), but a node that is cut from this can still use the registry through
    /// other nodes, as in a real network.
    pub const REGISTRY_CONNECTION: &str = "$registry connection";

    /// Like [`REGISTRY_CONNECTION`](Self::REGISTRY_CONNECTION), but reads and watches still work, as when the
    /// registry's disk hangs.
    pub const REGISTRY_WRITES: &str = "$registry writes";

    /// Returns the registry for the node `name`. While the node is cut off from [`REGISTRY`](Self::REGISTRY),
    /// its requests fail and its watch events are held back.
    #[must_use]
    pub fn registry_of(&self, name: &str, registry: MemoryRegistry) -> impl Registry + use<> {
        NodeRegistry { name: name.to_owned(), registry, network: self.clone() }
    }
}

#[derive(Debug, Clone)]
struct NodeRegistry {
    name: String,
    registry: MemoryRegistry,
    network: MemoryNetwork,
}

impl NodeRegistry {
    async fn healed(&self) {
        poll_fn(|cx| {
            let ways = [MemoryNetwork::REGISTRY, MemoryNetwork::REGISTRY_CONNECTION];
            let is_cut = ways.iter().any(|way| self.network.is_cut(way, &self.name, cx.waker()));
            if is_cut { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    async fn reach(&self) -> Result<&MemoryRegistry, RegistryError> {
        timeout(REQUEST_TIMEOUT, self.healed()).await.map_err(|_| RegistryError::TimedOut)?;
        Ok(&self.registry)
    }
}

impl Registry for NodeRegistry {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        Box::pin(async move {
            let writable = poll_fn(|cx| {
                let is_cut = self.network.is_cut(MemoryNetwork::REGISTRY_WRITES, &self.name, cx.waker());
                if is_cut { Poll::Pending } else { Poll::Ready(()) }
            });
            timeout(REQUEST_TIMEOUT, writable).await.map_err(|_| RegistryError::TimedOut)?;
            self.reach().await?.execute(operation).await
        })
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(async move { self.reach().await?.range(range, limit, consistency).await })
    }

    fn watch(&self, range: KeyRange, from_revision: Revision) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        Box::pin(async move {
            let watch = self.reach().await?.watch(range, from_revision).await?;
            let next = watch.resume_revision();
            Ok(Watch::new(Box::new(NodeWatch { node: self.clone(), watch, held: None }), next))
        })
    }

    fn allows_relay(&self) -> bool {
        !self.network.is_cut(MemoryNetwork::REGISTRY, &self.name, Waker::noop())
    }
}

/// A watch that holds back events while its node is partitioned.
#[derive(Debug)]
struct NodeWatch {
    node: NodeRegistry,
    watch: Watch,
    /// The next event. It is kept here, so that a canceled wait does not lose it.
    held: Option<Event>,
}

impl WatchSource for NodeWatch {
    fn next_events(&mut self) -> BoxFuture<'_, Result<(Vec<Event>, u64), RegistryError>> {
        Box::pin(async move {
            if self.held.is_none() {
                self.held = Some(self.watch.next().await?);
            }
            self.node.healed().await;
            let events = self.held.take().into_iter().chain(self.watch.take_ready()).collect();
            Ok((events, self.watch.resume_revision()))
        })
    }
}
