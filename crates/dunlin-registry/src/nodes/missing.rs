//! Missing-link reports. Each node lists the nodes it can't reach under a key that shares its record's lease.
//!
//! Nodes do not read these reports; operators do, through any node or voter.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin_ids::NodeId;
use prost::Message;

use super::MISSING;
use super::table::{id_of, key_of};
use crate::error::RegistryError;
use crate::limits::{MISSING_LINK_CAUSE_LEN_MAX, MISSING_LINKS_MAX};
use crate::registry::{Consistency, Registry, RegistryExt as _};
use crate::store::KeyRange;

/// A link that can't be established, as reported by the dialing node.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct MissingLink {
    /// ID of the node that cannot be reached.
    #[prost(uint64, tag = "1")]
    pub to: u64,
    /// When the last link closed or the first attempt was made, in milliseconds since the Unix epoch on the
    /// reporting node's clock.
    #[prost(uint64, tag = "2")]
    pub since_ms: u64,
    /// Cause of the last failed attempt.
    #[prost(string, tag = "3")]
    pub cause: String,
}

/// Report of one node.
#[derive(Clone, PartialEq, Message)]
struct Report {
    #[prost(message, repeated, tag = "1")]
    links: Vec<MissingLink>,
}

impl MissingLink {
    /// Creates a missing link to node `to`, truncating a long cause.
    #[must_use]
    pub fn new(to: NodeId, since: SystemTime, cause: &str) -> Self {
        let since = since.duration_since(UNIX_EPOCH).unwrap_or_default();
        let since_ms = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
        Self { to: to.0, since_ms, cause: cause.chars().take(MISSING_LINK_CAUSE_LEN_MAX).collect() }
    }

    /// When the link went missing.
    #[must_use]
    pub fn since(&self) -> SystemTime {
        UNIX_EPOCH.checked_add(Duration::from_millis(self.since_ms)).unwrap_or(UNIX_EPOCH)
    }
}

/// Replaces the report of the node `from`. Does nothing for a node without a record.
///
/// # Errors
///
/// [`RegistryError`].
///
/// # Cancel safety
///
/// Dropping the future may leave the previous report.
pub async fn report_missing_links(
    registry: &impl Registry,
    from: NodeId,
    mut links: Vec<MissingLink>,
) -> Result<(), RegistryError> {
    let key = format!("{MISSING}{from}");
    if links.is_empty() {
        return registry.delete(KeyRange::key(key)).await.map(drop);
    }
    let Some(record) = registry.get(key_of(from), Consistency::Linearizable).await? else { return Ok(()) };
    links.truncate(MISSING_LINKS_MAX);
    registry.put(key, Report { links }.encode_to_vec(), record.lease).await.map(drop)
}

/// All reported missing links, each with the ID of the reporting node.
///
/// # Errors
///
/// [`RegistryError`].
///
/// # Cancel safety
///
/// Dropping the future cancels the request.
pub async fn missing_links(
    registry: &impl Registry,
    consistency: Consistency,
) -> Result<Vec<(NodeId, MissingLink)>, RegistryError> {
    let (response, _) = registry.range(KeyRange::prefix(MISSING), 0, consistency).await?;
    let reports = response.entries.iter().filter_map(|entry| {
        // An unreadable report comes from a newer version.
        Some((id_of(&entry.key, MISSING)?, Report::decode(&*entry.value).ok()?.links))
    });
    Ok(reports.flat_map(|(from, links)| links.into_iter().map(move |link| (from, link))).collect())
}

#[cfg(test)]
mod tests {
    use super::super::{Announced, NodeRecord};
    use super::*;
    use crate::memory::MemoryRegistry;

    #[tokio::test(start_paused = true)]
    async fn a_report_replaces_the_previous_one_and_expires_with_its_node() {
        let registry = MemoryRegistry::new();
        let record = NodeRecord { id: 1, ..NodeRecord::default() };
        let announced = Announced::announce(registry.clone(), record, Duration::from_secs(3)).await.unwrap();
        let since = UNIX_EPOCH + Duration::from_millis(1_700_000_000_123);
        let link = |to| MissingLink::new(NodeId(to), since, &"refused ".repeat(100));
        for links in [vec![link(2), link(3)], vec![link(3)], vec![], vec![link(4)]] {
            report_missing_links(&registry, NodeId(1), links.clone()).await.unwrap();
            let reported = missing_links(&registry, Consistency::Stale).await.unwrap();
            assert_eq!(reported, links.into_iter().map(|link| (NodeId(1), link)).collect::<Vec<_>>());
        }
        assert_eq!(link(2).since(), since);
        assert!(link(2).cause.len() <= MISSING_LINK_CAUSE_LEN_MAX);
        announced.withdraw().await.unwrap();
        assert_eq!(missing_links(&registry, Consistency::Stale).await.unwrap(), []);
        report_missing_links(&registry, NodeId(1), vec![link(2)]).await.unwrap();
        assert_eq!(missing_links(&registry, Consistency::Stale).await.unwrap(), [], "the node is gone");
    }
}
