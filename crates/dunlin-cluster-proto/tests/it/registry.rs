//! The simulated registry, which holds expiring node records and proposed views.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Proposer, View};
use dunlin_ids::NodeId;
use fastrand::Rng;

/// How long a node stays in the registry after its last renewal.
const LEASE_MS: u64 = 5_000;

/// A registry whose records expire on a simulated clock.
#[derive(Default)]
pub(crate) struct Registry {
    records: BTreeMap<NodeId, Record>,
    views: Vec<View>,
    /// When the last view was proposed.
    pub(crate) view_changed_at: u64,
}

/// A node in the registry.
#[derive(Clone, Copy)]
pub(crate) struct Record {
    renewed_at: u64,
    /// Whether the node takes new work. Only such nodes become owners.
    pub(crate) is_up: bool,
}

/// What a node has read.
#[derive(Default)]
pub(crate) struct Reader {
    proposer: Proposer,
    /// Number of views that it has read.
    views: usize,
    looks_at: u64,
}

/// The step in which a node renews its record and reads the registry.
#[derive(Clone, Copy)]
pub(crate) struct Renewal {
    pub(crate) node: NodeId,
    pub(crate) is_up: bool,
    /// Whether the node's watch was interrupted, and continues with the newest view.
    pub(crate) skips: bool,
}

/// The updates that a node gets from reading the registry.
pub(crate) struct Look {
    pub(crate) records: BTreeMap<NodeId, Record>,
    pub(crate) view: Option<View>,
}

impl Registry {
    pub(crate) fn announce(&mut self, node: NodeId, now: u64) {
        self.records.insert(node, Record { renewed_at: now, is_up: true });
    }

    /// Number of the newest view; 0 before the first view.
    pub(crate) fn view(&self) -> u64 {
        self.views.last().map_or(0, |view| view.number)
    }

    /// Removes a stopped node.
    pub(crate) fn remove(&mut self, node: NodeId) {
        self.records.remove(&node);
    }

    /// Lets a node renew its record and read the registry, if it is time.
    pub(crate) fn look(
        &mut self,
        renewal: Renewal,
        reader: &mut Reader,
        now: u64,
        rng: &mut Rng,
    ) -> Option<Look> {
        let Renewal { node, is_up, skips } = renewal;
        if reader.looks_at > now {
            return None;
        }
        let (time, jitter) = (Time::from_millis(now), Duration::from_millis(rng.u64(0..200)));
        reader.looks_at = now + rng.u64(10..150);
        self.records.insert(node, Record { renewed_at: now, is_up });
        self.records.retain(|_, record| record.renewed_at + LEASE_MS > now);
        let mut view = None;
        if reader.views < self.views.len() {
            reader.views = if skips { self.views.len() } else { reader.views + 1 };
            let read = &self.views[reader.views - 1];
            reader.proposer.handle_registered(time, read, jitter);
            view = Some(read.clone());
        }
        let candidates: Vec<NodeId> =
            self.records.iter().filter(|(_, record)| record.is_up).map(|(id, _)| *id).collect();
        reader.proposer.handle_candidates(time, &candidates, jitter);
        if let Some(view) = reader.proposer.poll(time, 1)
            && reader.views == self.views.len()
        {
            self.views.push(view);
            self.view_changed_at = now;
        }
        Some(Look { records: self.records.clone(), view })
    }
}
