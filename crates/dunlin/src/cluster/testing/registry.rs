//! The registry as one node of a test cluster reaches it: a test can separate the node from it.

use std::collections::HashSet;
use std::time::Duration;

use dunlin_registry::store::{Answered, Event, KeyRange, Operation, RangeAnswer, Revision};
use dunlin_registry::{Consistency, MemoryRegistry, Registry, RegistryError, Watch, WatchSource};
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a request of a separated node waits before it fails.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Names of the nodes that do not reach the registry.
pub(super) type Cuts = watch::Sender<HashSet<String>>;

/// The registry for one node.
#[derive(Debug, Clone)]
pub(super) struct NodeRegistry {
    name: String,
    registry: MemoryRegistry,
    cuts: Cuts,
}

impl NodeRegistry {
    pub(super) fn new(name: &str, registry: MemoryRegistry, cuts: Cuts) -> Self {
        Self { name: name.to_owned(), registry, cuts }
    }

    async fn healed(&self) {
        if self.cuts.borrow().contains(&self.name) {
            // The channel stays open: its sender is in `self`.
            self.cuts.subscribe().wait_for(|names| !names.contains(&self.name)).await.ok();
        }
    }

    async fn reach(&self) -> Result<&MemoryRegistry, RegistryError> {
        timeout(REQUEST_TIMEOUT, self.healed()).await.map_err(|_| RegistryError::TimedOut)?;
        Ok(&self.registry)
    }
}

impl Registry for NodeRegistry {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        Box::pin(async move { self.reach().await?.execute(operation).await })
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
}

/// A watch whose events wait while its node is separated.
#[derive(Debug)]
struct NodeWatch {
    node: NodeRegistry,
    watch: Watch,
    /// The next event. It is kept here, so that a cancelled wait does not lose it.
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
