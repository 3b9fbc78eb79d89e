//! Session counts and checksums by gate and partition, which let gates and owners detect diverging tables.

use std::collections::BTreeMap;

use dunlin_ids::{NodeId, SessionId};

use crate::directory::{Partition, mix};

/// The sessions of one gate in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Sum {
    /// Number of sessions.
    pub count: u32,
    /// XOR of the session IDs' hashes.
    pub xor: u64,
}

/// Sums by gate and partition.
#[derive(Debug, Default)]
pub(crate) struct Sums(BTreeMap<(NodeId, Partition), Sum>);

impl Sums {
    pub(crate) fn add(&mut self, gate: NodeId, partition: Partition, session: SessionId) {
        let sum = self.0.entry((gate, partition)).or_default();
        sum.count += 1;
        sum.xor ^= mix(session.get());
    }

    pub(crate) fn remove(&mut self, gate: NodeId, partition: Partition, session: SessionId) {
        let Some(sum) = self.0.get_mut(&(gate, partition)) else { return };
        sum.count -= 1;
        sum.xor ^= mix(session.get());
        if sum.count == 0 {
            self.0.remove(&(gate, partition));
        }
    }

    /// Total number of sessions.
    pub(crate) fn count(&self) -> u64 {
        self.0.values().map(|sum| u64::from(sum.count)).sum()
    }

    /// The sums of one gate, by partition.
    pub(crate) fn of(&self, gate: NodeId) -> impl Iterator<Item = (Partition, Sum)> {
        let of_gate = self.0.range((gate, Partition::FIRST)..=(gate, Partition::LAST));
        of_gate.map(|((_, partition), sum)| (*partition, *sum))
    }
}
