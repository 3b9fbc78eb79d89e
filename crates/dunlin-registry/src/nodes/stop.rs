//! Stop requests, stored as a leased registry key that the target node watches.

use std::time::Duration;

use bytes::Bytes;
use dunlin_files::chain;
use dunlin_ids::NodeId;
use tokio::time::sleep;

use super::{NodeRecord, NodeRole, NodeTable, STOPS};
use crate::error::RegistryError;
use crate::registry::{Consistency, Registry, RegistryExt as _};
use crate::store::{Compare, Compared, EventKind, KeyRange, Put, Relation, Revision, Txn, TxnStep};

/// TTL of the request. A node that does not notice it within this time is not running.
const STAYS: Duration = Duration::from_secs(60);

/// Delay before a node reads the key again after its watch has ended.
const PAUSE: Duration = Duration::from_secs(1);

/// Identifies the voters' stop requests that [`mark_stopping`] has read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownStops(Revision);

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

/// Same as [`ask_to_stop`], after a check that the quorum survives the `known` requests and this one. Returns
/// `false`, and asks nothing, if the node is a voter and another such request has come first. Check again
/// then.
///
/// # Errors
///
/// [`RegistryError`].
///
/// # Cancel safety
///
/// Dropping the future doesn't cancel the request.
pub async fn ask_to_stop_after(
    registry: &impl Registry,
    node: &NodeRecord,
    known: KnownStops,
) -> Result<bool, RegistryError> {
    if !node.roles().any(|role| role == NodeRole::Voter) {
        return ask_to_stop(registry, node.node_id()).await.map(|()| true);
    }

    let KnownStops(revision) = known;
    let compared = if revision == 0 { Compared::CreateRevision(0) } else { Compared::ModRevision(revision) };
    let is_unchanged =
        Compare { key: guard_key().into(), relation: Relation::Equal.into(), compared: Some(compared) };

    let lease = registry.grant_lease(STAYS).await?;
    let put = |key: String| TxnStep::Put(Put { key: key.into(), value: Bytes::new(), lease });
    let then = vec![put(guard_key()).into(), put(key_of(node.node_id())).into()];
    let txn = Txn { compares: vec![is_unchanged], then, otherwise: Vec::new() };
    Ok(registry.txn(txn).await?.has_held)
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
pub async fn mark_stopping(
    registry: &impl Registry,
    nodes: &mut NodeTable,
) -> Result<KnownStops, RegistryError> {
    // A request expires after a minute, so one page holds all of them.
    let (requests, _) = registry.range(KeyRange::prefix(STOPS), 0, Consistency::Linearizable).await?;
    let is_asked = |id: &NodeId| requests.entries.iter().any(|entry| entry.key == key_of(*id));
    let asked: Vec<NodeId> = nodes.iter().map(NodeRecord::node_id).filter(is_asked).collect();
    for id in asked {
        nodes.set_draining(id);
    }

    let guard = requests.entries.iter().find(|entry| entry.key == guard_key());
    Ok(KnownStops(guard.map_or(0, |entry| entry.mod_revision)))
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

/// The key that changes with each checked request to a voter.
fn guard_key() -> String {
    format!("{STOPS}voters")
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
    async fn a_voter_is_not_asked_to_stop_after_a_check_that_missed_another_request() {
        let registry = MemoryRegistry::new();
        let node = |id, role: NodeRole| NodeRecord { id, roles: vec![role.into()], ..NodeRecord::default() };
        let mut table = NodeTable::default();

        for (first, second) in [(1, 2), (3, 4)] {
            let known = mark_stopping(&registry, &mut table).await.unwrap();
            assert!(ask_to_stop_after(&registry, &node(first, NodeRole::Voter), known).await.unwrap());
            assert!(!ask_to_stop_after(&registry, &node(second, NodeRole::Voter), known).await.unwrap());
            assert!(ask_to_stop_after(&registry, &node(9, NodeRole::Gate), known).await.unwrap());

            tokio::time::timeout(PAUSE, stop_asked(&registry, first)).await.unwrap();
            assert!(tokio::time::timeout(PAUSE, stop_asked(&registry, second)).await.is_err());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_made_before_the_node_waits_is_received() {
        let registry = MemoryRegistry::new();
        ask_to_stop(&registry, 1).await.unwrap();
        tokio::time::timeout(PAUSE, stop_asked(&registry, 1)).await.unwrap();
    }
}
