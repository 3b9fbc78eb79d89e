//! [`NodeTable`]: all node records, built from a range request and watch events.

use std::collections::{BTreeMap, VecDeque};

use dunlin_ids::NodeId;
use prost::Message as _;

use super::{NodeRecord, NodeReport, NodeState, RECORDS, features};
use crate::store::{Event, EventKind, KeyValue};

/// Maximum number of stopped nodes that a table remembers. Readers check them as soon as the table changes.
const STOPPED_MAX: usize = 64;

/// Records of the current nodes, by ID.
#[derive(Debug, Clone, Default)]
pub struct NodeTable {
    nodes: BTreeMap<NodeId, NodeRecord>,
    reports: BTreeMap<NodeId, NodeReport>,
    created: BTreeMap<NodeId, u64>,
    /// The last nodes that left after announcing their stop, each with its last report.
    stopped: VecDeque<(NodeId, NodeReport)>,
    absent: Vec<NodeRecord>,
    pub(super) revision: u64,
}

/// Tables with the same records are equal, regardless of when they were read.
impl PartialEq for NodeTable {
    fn eq(&self, other: &Self) -> bool {
        (&self.nodes, &self.reports) == (&other.nodes, &other.reports)
    }
}

impl Eq for NodeTable {}

impl NodeTable {
    /// Builds the table from the entries of a range request.
    pub(super) fn of<'a>(entries: impl IntoIterator<Item = &'a KeyValue>) -> Self {
        let mut table = Self::default();
        for entry in entries {
            table.put(entry);
        }
        table
    }

    /// Applies a watch event.
    pub(super) fn handle_event(&mut self, event: &Event) {
        self.revision = self.revision.max(event.entry.mod_revision);
        match event.kind {
            EventKind::Put => self.put(&event.entry),
            EventKind::Delete => {
                if let Some(id) = id_of(&event.entry.key, RECORDS) {
                    let state = self.nodes.remove(&id).map(|node| node.state());
                    let report = self.reports.remove(&id).unwrap_or_default();
                    if matches!(state, Some(NodeState::Draining | NodeState::Down)) {
                        self.stopped.push_front((id, report));
                        self.stopped.truncate(STOPPED_MAX);
                    }
                    self.created.remove(&id);
                }
            }
        }
    }

    fn put(&mut self, entry: &KeyValue) {
        // An invalid record either comes from a newer version or isn't a record at all. This version can't
        // connect to such a node.
        match (id_of(&entry.key, RECORDS), NodeRecord::decode(&*entry.value)) {
            (Some(id), Ok(record)) if id == record.id => {
                self.nodes.insert(id, record);
                self.created.insert(id, entry.create_revision);
                self.reports.insert(id, NodeReport::decode(&*entry.value).unwrap_or_default());
            }
            _ => {
                tracing::warn!(key = %entry.key.escape_ascii(), "ignored an invalid node record");
            }
        }
    }

    /// Removes the nodes for which `keep` returns false.
    pub fn retain(&mut self, keep: impl Fn(&NodeRecord) -> bool) {
        self.nodes.retain(|_, node| keep(node));
        self.reports.retain(|id, _| self.nodes.contains_key(id));
        self.created.retain(|id, _| self.nodes.contains_key(id));
    }

    /// Marks a node as draining after it has announced its shutdown outside the registry.
    pub fn set_draining(&mut self, id: NodeId) {
        if let Some(node) = self.nodes.get_mut(&id)
            && node.state() != NodeState::Down
        {
            node.set_state(NodeState::Draining);
        }
    }

    /// Carries a node over from a previous table, when its record is missing but it is known to be running.
    pub fn keep(&mut self, id: NodeId, earlier: &Self) {
        self.nodes.extend(earlier.nodes.get(&id).map(|record| (id, record.clone())));
        self.reports.extend(earlier.reports.get(&id).map(|report| (id, report.clone())));
        self.created.extend(earlier.created.get(&id).map(|revision| (id, *revision)));
    }

    /// Sets the nodes that [`absent`](Self::absent) returns.
    pub fn set_absent(&mut self, absent: Vec<NodeRecord>) {
        self.absent = absent;
    }

    /// The last records of the nodes that have left the table, but may still return within their lease. Only
    /// a running node's table has them.
    #[must_use]
    pub fn absent(&self) -> &[NodeRecord] {
        &self.absent
    }

    /// All records, ordered by ID.
    pub fn iter(&self) -> impl Iterator<Item = &NodeRecord> {
        self.nodes.values()
    }

    /// Record of a node.
    #[must_use]
    pub fn get(&self, id: impl Into<NodeId>) -> Option<&NodeRecord> {
        self.nodes.get(&id.into())
    }

    /// Returns a node's report, which is empty for a Go nano node.
    #[must_use]
    pub fn report(&self, id: NodeId) -> Option<&NodeReport> {
        self.reports.get(&id)
    }

    /// Returns the final report, including losses, of a node that has just left after announcing its
    /// shutdown. Comparing two tables isn't enough, because a watch can deliver the announcement and the
    /// removal together.
    #[must_use]
    pub fn stopped(&self, id: NodeId) -> Option<&NodeReport> {
        self.stopped.iter().find(|(node, _)| *node == id).map(|(_, report)| report)
    }

    /// The registry revision at which a [watch](super::Nodes) produced this table. Only decreases if the
    /// registry was rolled back.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// The revision at which each record was created.
    #[must_use]
    pub const fn create_revisions(&self) -> &BTreeMap<NodeId, u64> {
        &self.created
    }

    /// IDs of the nodes that can own logins. These are the nodes with services, since every node links to
    /// them, or all nodes if none has services.
    #[must_use]
    pub fn owners(&self) -> Vec<NodeId> {
        let with_services = self.fit_owners(|node| node.can(features::OWNER) && !node.services.is_empty());
        if with_services.is_empty() {
            return self.fit_owners(|node| node.can(features::OWNER));
        }
        with_services
    }

    /// Number of nodes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Whether there are no nodes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }
}

/// Finds nodes by name or hexadecimal ID. Several nodes may share a name.
pub fn named<'a>(nodes: impl IntoIterator<Item = &'a NodeRecord>, name_or_id: &str) -> Vec<&'a NodeRecord> {
    let nodes: Vec<&NodeRecord> = nodes.into_iter().collect();
    let by_id = nodes.iter().find(|node| node.node_id().to_string() == name_or_id);
    match by_id {
        Some(node) => vec![*node],
        None => nodes.into_iter().filter(|node| node.name == name_or_id).collect(),
    }
}

/// Key of a node's record.
#[must_use]
pub fn key_of(id: impl Into<NodeId>) -> String {
    format!("{RECORDS}{}", id.into())
}

/// Parses the node ID from a key with the given prefix.
pub(super) fn id_of(key: &[u8], prefix: &str) -> Option<NodeId> {
    let digits = std::str::from_utf8(key.strip_prefix(prefix.as_bytes())?).ok()?;
    u64::from_str_radix(digits, 16).ok().map(NodeId)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;

    fn entry(id: u64, name: &str) -> KeyValue {
        let record = NodeRecord { id, name: name.to_owned(), ..NodeRecord::default() };
        KeyValue { key: key_of(id).into(), value: record.encode_to_vec().into(), ..KeyValue::default() }
    }

    #[test]
    fn the_latest_record_of_a_node_counts_until_it_is_deleted() {
        let mut table = NodeTable::of(&[entry(1, "one"), entry(2, "two")]);
        table.handle_event(&Event { kind: EventKind::Put, entry: entry(2, "new") });
        table.handle_event(&Event { kind: EventKind::Delete, entry: entry(1, "") });
        assert_eq!(table.iter().map(|node| &*node.name).collect::<Vec<_>>(), ["new"]);
        assert_eq!(table.get(1), None);
    }

    #[test]
    fn only_a_node_that_was_draining_counts_as_stopped() {
        let record = NodeRecord { id: 2, state: NodeState::Draining.into(), ..NodeRecord::default() };
        let value = NodeReport { lost_rooms: 3, ..NodeReport::default() }.after(&record).into();
        let mut table = NodeTable::of(&[entry(1, "crashes"), KeyValue { value, ..entry(2, "stops") }]);
        for id in [1, 2] {
            table.handle_event(&Event { kind: EventKind::Delete, entry: entry(id, "") });
        }
        assert_eq!(
            [1, 2].map(|id| table.stopped(NodeId(id)).map(|report| report.lost_rooms)),
            [None, Some(3)]
        );
    }

    #[test]
    fn nodes_with_services_decide_on_logins_and_others_only_if_there_are_none() {
        let node = |id: u64, state: NodeState, services: &[&str], features: &[&str]| {
            let texts = |texts: &[&str]| texts.iter().map(ToString::to_string).collect();
            let (services, features) = (texts(services), texts(features));
            let record = NodeRecord { id, state: state.into(), services, features, ..NodeRecord::default() };
            KeyValue { key: key_of(id).into(), value: record.encode_to_vec().into(), ..KeyValue::default() }
        };
        let owner = [features::DIRECTORY, features::OWNER];
        let gates = [node(1, NodeState::Up, &[], &owner), node(2, NodeState::Up, &[], &owner)];
        let others =
            [node(3, NodeState::Up, &["Chat"], &[]), node(4, NodeState::Draining, &["Chat"], &owner)];
        assert_eq!(NodeTable::of(gates.iter().chain(&others)).owners(), [1, 2]);
        let backend = [node(5, NodeState::Up, &["Chat"], &owner)];
        assert_eq!(NodeTable::of(gates.iter().chain(&others).chain(&backend)).owners(), [5]);
    }

    #[test]
    fn an_id_names_one_node_and_a_name_all_nodes_that_have_it() {
        let table = NodeTable::of(&[entry(1, "gate"), entry(2, "gate"), entry(3, "back")]);
        let ids = |name: &str| named(table.iter(), name).iter().map(|node| node.id).collect::<Vec<_>>();
        assert_eq!(ids("gate"), [1, 2]);
        assert_eq!(ids("0000000000000002"), [2]);
        assert_eq!((ids("back"), ids("none")), (vec![3], vec![]));
    }

    proptest! {
        #[test]
        fn a_record_under_the_key_of_another_node_is_ignored(key: Vec<u8>, value: Vec<u8>) {
            let entry = KeyValue { key: Bytes::from(key), value: value.into(), ..KeyValue::default() };
            prop_assert!(NodeTable::of([&entry]).iter().all(|node| id_of(&entry.key, RECORDS) == Some(node.node_id())));
        }
    }
}
