//! Missing links between nodes, grouped by the node that cannot be reached.

use std::collections::BTreeMap;

use dunlin::{NodeId, NodeRecord, NodeTable};
use dunlin_node::cli::escaped;
use dunlin_registry::nodes::MissingLink;
use humantime::format_rfc3339_seconds;

/// Maximum number of nodes that are named in a table; there may be hundreds of gates.
const NAMES_MAX: usize = 3;

/// A missing link to a node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Missing<'a> {
    /// The node that reports the link.
    pub(super) from: &'a NodeRecord,
    pub(super) link: &'a MissingLink,
}

/// Missing links keyed by the unreachable node's ID, longest outage first.
#[derive(Debug, Default)]
pub(super) struct MissingLinks<'a>(BTreeMap<NodeId, Vec<Missing<'a>>>);

impl<'a> MissingLinks<'a> {
    /// Groups the reported links between existing nodes.
    pub(super) fn between(nodes: &'a NodeTable, reported: &'a [(NodeId, MissingLink)]) -> Self {
        let mut missing: BTreeMap<NodeId, Vec<Missing<'a>>> = BTreeMap::new();
        for (from, link) in reported {
            if let (Some(from), Some(_)) = (nodes.get(*from), nodes.get(link.to)) {
                missing.entry(NodeId(link.to)).or_default().push(Missing { from, link });
            }
        }
        for links in missing.values_mut() {
            links.sort_by_key(|missing| missing.link.since_ms);
        }
        Self(missing)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The missing links to a node.
    pub(super) fn to(&self, node: &NodeRecord) -> &[Missing<'a>] {
        self.0.get(&node.node_id()).map_or(&[], Vec::as_slice)
    }
}

/// Formats the time a link went down, according to the reporting node's clock.
pub(super) fn since(link: &MissingLink) -> String {
    format_rfc3339_seconds(link.since()).to_string()
}

/// Describes the nodes that cannot reach a node, with time and cause of the longest outage. Empty if all can
/// reach it.
pub(super) fn describe(missing: &[Missing<'_>]) -> String {
    let Some(Missing { link, .. }) = missing.first() else { return String::new() };
    let mut names =
        missing.iter().take(NAMES_MAX).map(|missing| &*missing.from.name).collect::<Vec<_>>().join(", ");
    if let more @ 1.. = missing.len().saturating_sub(NAMES_MAX) {
        names = format!("{names} and {more} more");
    }
    let cause = if link.cause.is_empty() {
        String::new()
    } else {
        format!(": {}", escaped(format_args!("{}", link.cause)))
    };
    format!("{names} since {}{cause}", since(link))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn a_description_has_the_longest_outage_and_a_few_names() {
        let record = |id: u64| NodeRecord { id, name: format!("gate-{id}"), ..NodeRecord::default() };
        let nodes: Vec<NodeRecord> = (1..=5).map(record).collect();
        let links: Vec<MissingLink> = (1..=5)
            .map(|n| {
                MissingLink::new(
                    NodeId(9),
                    UNIX_EPOCH + Duration::from_secs(100 - n),
                    &format!("cause {n}\u{1b}[2J"),
                )
            })
            .collect();
        let mut missing: Vec<Missing<'_>> =
            nodes.iter().zip(&links).map(|(from, link)| Missing { from, link }).collect();
        missing.sort_by_key(|missing| missing.link.since_ms);
        assert_eq!(
            describe(&missing),
            "gate-5, gate-4, gate-3 and 2 more since 1970-01-01T00:01:35Z: cause 5\\u{1b}[2J"
        );
        assert_eq!(describe(&missing[..1]), "gate-5 since 1970-01-01T00:01:35Z: cause 5\\u{1b}[2J");
        assert_eq!(describe(&[]), "");
    }
}
