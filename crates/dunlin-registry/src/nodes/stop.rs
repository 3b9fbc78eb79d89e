//! Stop requests, stored as a leased registry key that the target node watches.

use std::time::Duration;

use dunlin_files::chain;
use dunlin_ids::NodeId;
use tokio::time::sleep;

use super::{NodeRecord, NodeTable, STOPS};
use crate::error::RegistryError;
use crate::registry::{Consistency, Registry, RegistryExt as _};
use crate::store::{EventKind, KeyRange};

/// TTL of the request. A node that does not notice it within this time is not running.
const STAYS: Duration = Duration::from_secs(60);

/// Delay before a node reads the key again after its watch has ended.
const PAUSE: Duration = Duration::from_secs(1);

/// Asks a node to drain and stop, as if it had received a signal.
///
/// # Errors
///
/// [`RegistryError`].
///
/// # Cancel safety
///
/// Dropping the future doesn't cancel the request.
pub async fn ask_to_stop(registry: &impl Registry, id: impl Into<NodeId>) -> Result<(), RegistryError> {
    let key = key_of(id.into());
    let lease = registry.grant_lease(STAYS).await?;
    registry.put(key, Vec::new(), lease).await.map(drop)
}

/// Marks the nodes that have been asked to stop as draining, since their records may not show it yet.
///
/// # Errors
///
/// [`RegistryError`].
///
/// # Cancel safety
///
/// Dropping the future leaves the table unchanged.
pub async fn mark_stopping(registry: &impl Registry, nodes: &mut NodeTable) -> Result<(), RegistryError> {
    // A request expires after a minute, so one page holds all of them.
    let (requests, _) = registry.range(KeyRange::prefix(STOPS), 0, Consistency::Linearizable).await?;
    let is_asked = |id: &NodeId| requests.entries.iter().any(|entry| entry.key == key_of(*id));
    let asked: Vec<NodeId> = nodes.iter().map(NodeRecord::node_id).filter(is_asked).collect();
    for id in asked {
        nodes.set_draining(id);
    }
    Ok(())
}

/// Waits until the given node is asked to stop. Returns immediately if it was asked within the last minute.
///
/// # Cancel safety
///
/// Cancel safe.
pub async fn stop_asked(registry: &impl Registry, id: impl Into<NodeId>) {
    let key = key_of(id.into());
    while let Err(error) = wait_for(registry, &key).await {
        tracing::debug!(error = chain(&error), "the watch for stop requests was interrupted; retrying");
        sleep(PAUSE).await;
    }
}

/// Waits until a key exists.
pub(super) async fn wait_for(registry: &impl Registry, key: &str) -> Result<(), RegistryError> {
    let key = KeyRange::key(key.to_owned());
    // Read first, since the request may be older than the watch.
    let (response, revision) = registry.range(key.clone(), 1, Consistency::Linearizable).await?;
    if !response.entries.is_empty() {
        return Ok(());
    }
    let mut watch = registry.watch(key, revision + 1).await?;
    while watch.next().await?.kind != EventKind::Put {}
    Ok(())
}

fn key_of(id: NodeId) -> String {
    format!("{STOPS}{id}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::MemoryRegistry;

    #[tokio::test(start_paused = true)]
    async fn a_request_to_stop_reaches_only_its_node() {
        let registry = MemoryRegistry::new();
        let (one, two) = (registry.clone(), registry.clone());
        let one = tokio::spawn(async move { stop_asked(&one, 1).await });
        let two = tokio::spawn(async move { stop_asked(&two, 2).await });
        sleep(Duration::from_millis(10)).await;
        ask_to_stop(&registry, 2).await.unwrap();
        two.await.unwrap();
        assert!(!one.is_finished());
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_made_before_the_node_waits_is_received() {
        let registry = MemoryRegistry::new();
        ask_to_stop(&registry, 1).await.unwrap();
        tokio::time::timeout(PAUSE, stop_asked(&registry, 1)).await.unwrap();
    }
}
