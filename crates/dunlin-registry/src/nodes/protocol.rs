//! The cluster protocol's number, and how a starting node finds nodes that have another one.
//!
//! Releases with the same number may only add what the others skip, so they can replace each other one node
//! at a time. Releases with different numbers form no cluster.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{NodeRecord, NodeTable, RECORDS, key_of};
use crate::error::RegistryError;
use crate::registry::{Registry, all};
use crate::store::{KeyRange, LeaseId};

/// The cluster protocol of this release. Records and voters of dunlin 0.1 have no number, which reads as 0.
pub const PROTOCOL: u32 = 1;

/// The delay between two reads of the records, while incompatible ones may still expire.
const PAUSE: Duration = Duration::from_millis(200);

/// A running node has another cluster protocol than this one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{node}` runs cluster protocol {protocol}, which forms no cluster with protocol {PROTOCOL} of dunlin \
     {version}: stop all nodes of one release before you start those of the other, or run a second \
     cluster; see docs/operating/upgrade.md",
    version = env!("CARGO_PKG_VERSION")
)]
pub struct ProtocolMismatch {
    /// The other node's name.
    pub node: String,
    /// Its protocol.
    pub protocol: u32,
}

impl ProtocolMismatch {
    /// Returns the mismatch with a node, if it has one. A [bridged](NodeRecord::is_bridged) node never does.
    #[must_use]
    pub fn of(node: &NodeRecord) -> Option<Self> {
        if node.protocol == PROTOCOL || node.is_bridged() {
            return None;
        }
        Some(Self { node: node.name.clone(), protocol: node.protocol })
    }
}

/// Finds a running node with another protocol, without writing to the registry.
///
/// The record of a node that has stopped can remain until its lease expires, as after a full stop of the
/// voters. So a node counts as running only once it renews its lease, or its record outlasts `patience`.
///
/// # Errors
///
/// [`RegistryError`] if the records can't be read.
///
/// # Cancel safety
///
/// Cancel safe.
pub async fn find_mismatch(
    registry: &impl Registry,
    patience: Duration,
) -> Result<Option<ProtocolMismatch>, RegistryError> {
    let mut first_read_at = None;
    let mut first_renewals = HashMap::new();
    loop {
        let incompatible = read_incompatible(registry).await?;
        let Some((first, _)) = incompatible.first() else { return Ok(None) };
        if first_read_at.is_none() {
            tracing::info!(
                node = first.node,
                protocol = first.protocol,
                "a node with another cluster protocol is registered; waiting for its record to expire"
            );
        }

        let is_overdue = first_read_at.get_or_insert_with(Instant::now).elapsed() >= patience;
        for (mismatch, lease) in incompatible {
            let has_renewed = registry
                .last_renewal(lease)
                .is_some_and(|renewal| *first_renewals.entry(lease).or_insert(renewal) != renewal);
            if has_renewed || is_overdue {
                return Ok(Some(mismatch));
            }
        }
        sleep(PAUSE).await;
    }
}

/// Lists the registered nodes with another protocol, each with the lease of its record.
async fn read_incompatible(
    registry: &impl Registry,
) -> Result<Vec<(ProtocolMismatch, LeaseId)>, RegistryError> {
    let (entries, _) = all(registry, KeyRange::prefix(RECORDS)).await?;
    let mut incompatible = Vec::new();
    for node in NodeTable::of(&entries).iter() {
        let Some(mismatch) = ProtocolMismatch::of(node) else { continue };
        let key = key_of(node.id);
        let lease = entries.iter().find(|entry| entry.key == key.as_bytes()).map_or(0, |entry| entry.lease);
        incompatible.push((mismatch, LeaseId(lease)));
    }
    Ok(incompatible)
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::super::Announced;
    use super::*;
    use crate::registry::RegistryExt as _;
    use crate::shared_log::MemoryLog;
    use crate::{LogRegistry, MemoryRegistry};

    const TTL: Duration = Duration::from_secs(3);
    const PATIENCE: Duration = Duration::from_secs(30);

    /// Registers a node without a protocol number, and returns its lease.
    async fn register(registry: &impl Registry, url: &str) -> u64 {
        let record =
            NodeRecord { id: 7, name: "old".into(), urls: vec![url.into()], ..NodeRecord::default() };
        let lease = registry.grant_lease(TTL).await.unwrap();
        registry.put(key_of(7), record.encode_to_vec(), lease).await.unwrap();
        lease
    }

    fn keep_renewing(registry: impl Registry, lease: u64) {
        tokio::spawn(async move {
            loop {
                sleep(TTL / 3).await;
                registry.keep_alive(lease).await.unwrap();
            }
        });
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_of_this_protocol_and_bridged_ones_cause_no_wait() {
        let registry = MemoryRegistry::new();
        let record = NodeRecord { id: 1, ..NodeRecord::default() };
        let _own = Announced::announce(registry.clone(), record, TTL).await.unwrap();
        register(&registry, "nano://10.0.0.7:1").await;

        let began = Instant::now();
        assert_eq!(find_mismatch(&registry, PATIENCE).await, Ok(None));
        assert_eq!(began.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn the_record_of_a_stopped_node_is_waited_out() {
        let log = MemoryLog::default();
        register(&LogRegistry::new(log.clone()), "http://10.0.0.7:1").await;

        let began = Instant::now();
        assert_eq!(find_mismatch(&LogRegistry::new(log), PATIENCE).await, Ok(None));
        assert!((TTL..2 * TTL).contains(&began.elapsed()), "{:?}", began.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn a_running_node_is_found_at_its_next_renewal_if_the_registry_shows_those() {
        let log = MemoryLog::default();
        let theirs = LogRegistry::new(log.clone());
        keep_renewing(theirs.clone(), register(&theirs, "http://10.0.0.7:1").await);

        let began = Instant::now();
        let mismatch = find_mismatch(&LogRegistry::new(log), PATIENCE).await.unwrap();
        assert_eq!(mismatch, Some(ProtocolMismatch { node: "old".into(), protocol: 0 }));
        assert!(began.elapsed() < TTL, "{:?}", began.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn in_any_other_registry_a_running_node_is_found_once_its_record_has_outlasted_the_wait() {
        let registry = MemoryRegistry::new();
        keep_renewing(registry.clone(), register(&registry, "https://10.0.0.7:1").await);

        let mismatch = find_mismatch(&registry, PATIENCE).await.unwrap().unwrap();
        assert!(mismatch.to_string().contains("`old` runs cluster protocol 0"), "{mismatch}");
    }
}
