//! A session's gate, as seen by a node that holds a copy of the session.

use dunlin_ids::NodeId;

use super::Epoch;
use super::event::{Announcement, CopyEffect};

/// Tracks which gate serves a session, on a node that has a copy of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownGate {
    gate: NodeId,
    epoch: Epoch,
}

impl KnownGate {
    /// Starts with the gate that sent the session's first call here.
    #[must_use]
    pub const fn new(gate: NodeId) -> Self {
        Self { gate, epoch: 0 }
    }

    /// The session's current gate.
    #[must_use]
    pub const fn gate(&self) -> NodeId {
        self.gate
    }

    /// The epoch of the gate's last announcement, or 0.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the effects of a gate announcing that it has held the session since `epoch`.
    pub fn follow(&mut self, gate: NodeId, epoch: Epoch, announcement: Announcement) -> Vec<CopyEffect> {
        use CopyEffect::{ChangeGate, Confirm, HoldPushes, ReleasePushes};
        let previous = self.gate;
        let is_new = self.handle_rehome(gate, epoch);

        match announcement {
            Announcement::Release if gate == previous => vec![ReleasePushes],
            // A retransmission on a new link, or a superseded announcement.
            _ if !is_new => Vec::new(),
            // The first call came from the new gate, so nothing was sent through the previous one.
            Announcement::Hold if gate == previous => vec![Confirm(gate)],
            Announcement::Hold => vec![HoldPushes, ChangeGate, Confirm(previous)],
            // The previous gate's release may have been lost.
            Announcement::Release => vec![ChangeGate, ReleasePushes],
        }
    }

    /// Handles a gate's report that it has held the session since `epoch`. Returns `false` if the report is
    /// stale.
    const fn handle_rehome(&mut self, gate: NodeId, epoch: Epoch) -> bool {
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
