//! Decides what a missing record means, and builds the table of nodes that all other code reads.
//!
//! ```text
//! listed ─ its record is missing ─▶ kept ─ no connection, or no return ─▶ absent ─ its lease ends ─▶ gone
//! ```
//!
//! A *kept* node stays in the table. An *absent* one has left it, but may still run its rooms. Either is
//! listed again when its record returns. `docs/design/012-who-is-alive.md` has the reasons.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState, NodeTable};

use super::Contacts;
use crate::waits::Waits;

/// What this node knows at one moment.
pub(crate) struct Evidence<'a> {
    pub(crate) now: Instant,
    /// The registry's records.
    pub(crate) records: &'a Arc<NodeTable>,
    pub(crate) contacts: &'a Contacts,
    /// The nodes that have announced their shutdown outside the registry, including this one.
    pub(crate) draining: BTreeSet<NodeId>,
    /// When this node last renewed its own lease.
    pub(crate) renewed_at: Instant,
    /// When it last lost the registry or its own record.
    pub(crate) troubled_at: Option<Instant>,
}

/// A new table, and the nodes whose departure it makes final.
#[derive(Default)]
pub(crate) struct Update {
    pub(crate) table: Arc<NodeTable>,
    /// Nodes that have left after announcing their shutdown.
    pub(crate) stopped: Vec<NodeId>,
    /// The names of the nodes that left unannounced and did not return within their lease.
    pub(crate) crashed: Vec<String>,
}

struct Absent {
    record: NodeRecord,
    until: Instant,
}

pub(crate) struct Roster {
    me: NodeId,
    waits: Waits,
    table: Arc<NodeTable>,
    /// The inputs of `table`, kept to avoid waking its subscribers needlessly.
    records: Arc<NodeTable>,
    draining: BTreeSet<NodeId>,
    /// When each kept node's record went missing.
    kept: BTreeMap<NodeId, Instant>,
    absent: BTreeMap<NodeId, Absent>,
    renewed_at: Instant,
}

impl Roster {
    /// `removed` lists the nodes that were removed early just before this one started.
    pub(crate) fn new(now: Instant, me: NodeId, waits: Waits, removed: Vec<NodeRecord>) -> Self {
        let absent = |record: NodeRecord| (record.node_id(), Absent { record, until: now + waits.absence });
        let (table, records, draining, kept) = Default::default();
        Self {
            me,
            waits,
            table,
            records,
            draining,
            kept,
            absent: removed.into_iter().map(absent).collect(),
            renewed_at: now,
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.absent.values().map(|absent| absent.until).min()
    }

    /// Returns `None` if the table stays the same.
    pub(crate) fn handle(&mut self, evidence: &Evidence<'_>) -> Option<Update> {
        let &Evidence { now, records, .. } = evidence;
        self.extend_absences(evidence);

        let before = self.table.clone();
        let missing = before.iter().filter(|node| records.get(node.id).is_none());
        let (kept, left): (Vec<_>, Vec<_>) = missing.partition(|node| self.keeps(node, evidence));
        let has_same_inputs = Arc::ptr_eq(&self.records, records) && self.draining == evidence.draining;
        if has_same_inputs && left.is_empty() && self.next_timeout().is_none_or(|at| now < at) {
            return None;
        }

        self.kept = kept.iter().map(|node| (node.node_id(), self.missing_since(node, now))).collect();
        let mut update = Update::default();
        self.begin_absences(left, evidence, &mut update);
        self.end_absences(evidence, &mut update);

        self.table = Arc::new(self.next_table(&before, evidence));
        self.records = records.clone();
        self.draining = evidence.draining.clone();
        Some(Update { table: self.table.clone(), ..update })
    }

    /// Remembers the nodes that have just left the table, because they may still be running.
    fn begin_absences(&mut self, left: Vec<&NodeRecord>, evidence: &Evidence<'_>, update: &mut Update) {
        for node in left.into_iter().filter(|node| node.node_id() != self.me) {
            let mut record = node.clone();
            let until = self.may_run_until(node, evidence);
            if is_stopping(node, evidence) {
                record.set_state(NodeState::Draining);
                update.stopped.push(node.node_id());
            }
            self.absent.insert(node.node_id(), Absent { record, until });
        }
    }

    /// Forgets the absent nodes that are back, or can no longer return.
    fn end_absences(&mut self, &Evidence { now, records, .. }: &Evidence<'_>, update: &mut Update) {
        self.absent.retain(|id, Absent { record, until }| {
            let is_back = records.get(*id).is_some();
            let is_gone = *until <= now || has_restarted(record, records);
            if is_gone && !is_back && record.state() == NodeState::Up {
                update.crashed.push(record.name.clone());
            }
            !is_back && !is_gone
        });
    }

    /// Adds what this node knows to the registry's records.
    fn next_table(&self, before: &NodeTable, evidence: &Evidence<'_>) -> NodeTable {
        let mut table = NodeTable::clone(evidence.records);
        self.kept.keys().for_each(|node| table.keep(*node, before));
        evidence.draining.iter().for_each(|node| table.set_draining(*node));
        table.set_absent(self.absent.values().map(|absent| absent.record.clone()).collect());

        assert!(self.absent.keys().all(|node| table.get(*node).is_none()), "an absent node is in the table");
        table
    }

    /// No node can return while the registry is down, so an outage that delays a renewal restarts the waits.
    fn extend_absences(&mut self, evidence: &Evidence<'_>) {
        let previous = std::mem::replace(&mut self.renewed_at, evidence.renewed_at);
        if let Some(at) = evidence.troubled_at
            && at >= previous + self.waits.absence / 2
        {
            for absent in self.absent.values_mut() {
                absent.until = absent.until.max(at + self.waits.absence);
            }
        }
    }

    fn missing_since(&self, node: &NodeRecord, now: Instant) -> Instant {
        self.kept.get(&node.node_id()).copied().unwrap_or(now)
    }

    /// Whether a node without a record stays in the table, because it is connected and about to register
    /// again.
    fn keeps(&self, node: &NodeRecord, evidence: &Evidence<'_>) -> bool {
        let Evidence { now, records, contacts, renewed_at, troubled_at, .. } = *evidence;
        let is_connected = match node.node_id() {
            id if id == self.me => self.table.iter().any(|other| contacts.is_connected(other.node_id())),
            id => contacts.is_connected(id),
        };
        let may_have_rooms =
            !node.rooms.is_empty() && node.node_id() != self.me && !contacts.has_parted(node.node_id());
        // Time counts only while this node's own renewals prove that the registry works.
        let since = troubled_at.into_iter().fold(self.missing_since(node, now), Ord::max);
        is_connected
            && node.state() != NodeState::Joining
            && (!is_stopping(node, evidence) || may_have_rooms)
            && !has_restarted(node, records)
            && renewed_at < since + self.waits.missing_host
    }

    /// The deadline for a node that has left the table to return with its rooms.
    fn may_run_until(&self, node: &NodeRecord, evidence: &Evidence<'_>) -> Instant {
        let Evidence { now, contacts, troubled_at, .. } = *evidence;
        let seen_at = contacts.seen_at(now, node.node_id());
        // A stopping node removes its own record just before it closes its links.
        let has_withdrawn =
            is_stopping(node, evidence) && seen_at.is_none_or(|at| now < at + self.waits.exposure);
        if node.state() == NodeState::Joining || contacts.has_parted(node.node_id()) {
            return now;
        }
        // etcd lets leases expire during an outage. Here, as in the other registries, they restart after it.
        let active_at = if has_withdrawn { None } else { Some(seen_at.unwrap_or(now)) };
        let since = troubled_at.max(active_at);
        since.map_or(now, |since| since + self.waits.absence)
    }
}

fn is_stopping(node: &NodeRecord, evidence: &Evidence<'_>) -> bool {
    matches!(node.state(), NodeState::Draining | NodeState::Down)
        || evidence.draining.contains(&node.node_id())
        || evidence.records.stopped(node.node_id()).is_some()
}

/// Whether a new process has the node's name and addresses, which proves that the node is dead.
fn has_restarted(node: &NodeRecord, records: &NodeTable) -> bool {
    records.iter().any(|other| other.id != node.id && other.name == node.name && other.urls == node.urls)
}
