//! The gate of a session, as a node with a copy of the session knows it.

use dunlin_ids::NodeId;

use crate::Epoch;
use crate::event::{Announcement, CopyEffect};

/// Tracks which gate serves a session, on a node that has a copy of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownGate {
    gate: NodeId,
    epoch: Epoch,
}

impl KnownGate {
    /// The gate of the first call of a session here.
    #[must_use]
    pub const fn new(gate: NodeId) -> Self {
        Self { gate, epoch: 0 }
    }

    /// The gate.
    #[must_use]
    pub const fn gate(&self) -> NodeId {
        self.gate
    }

    /// The epoch of the gate's last announcement, or 0.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Decides what follows when a gate announces that it has the session since `epoch`.
    pub fn follow(&mut self, gate: NodeId, epoch: Epoch, announcement: Announcement) -> Vec<CopyEffect> {
        use CopyEffect::{ChangeGate, Confirm, HoldPushes, ReleasePushes};
        let previous = self.gate;
        let is_new = self.handle_rehome(gate, epoch);
        match announcement {
            Announcement::Release if gate == previous => vec![ReleasePushes],
            // A repetition on a new link, or an announcement that a newer one has overtaken.
            _ if !is_new => Vec::new(),
            // The first call came from the new gate, so nothing was sent through the one before.
            Announcement::Hold if gate == previous => vec![Confirm(gate)],
            Announcement::Hold => vec![HoldPushes, ChangeGate, Confirm(previous)],
            // The release of the previous gate may be lost.
            Announcement::Release => vec![ChangeGate, ReleasePushes],
        }
    }

    /// A gate reports that it has the session since `epoch`. Returns `false` for a report that a newer one has overtaken.
    pub const fn handle_rehome(&mut self, gate: NodeId, epoch: Epoch) -> bool {
        if epoch <= self.epoch {
            return false;
        }
        *self = Self { gate, epoch };
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overtaken_report_changes_nothing() {
        let mut known = KnownGate::new(NodeId(1));
        assert!(known.handle_rehome(NodeId(3), 3));
        assert!(!known.handle_rehome(NodeId(2), 2) && !known.handle_rehome(NodeId(3), 3));
        assert_eq!(known.gate(), NodeId(3));
    }
}
