//! How far a node has delivered each sender's pushes to one session. Two holders of a membership compare
//! their positions, so that one continues where the other has stopped.

use std::collections::BTreeMap;

use dunlin_ids::NodeId;
use serde::{Deserialize, Serialize};

/// By the sender's node ID.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Positions(BTreeMap<u64, Position>);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Position {
    /// The number up to which the session has all of its pushes, or a gap notice.
    pub(super) number: u64,
    pub(super) is_linked: bool,
}

impl Positions {
    pub(super) fn insert(&mut self, sender: NodeId, position: Position) {
        self.0.insert(sender.0, position);
    }

    /// Whether a push has been delivered.
    pub(super) fn includes(&self, sender: NodeId, number: u64) -> bool {
        self.0.get(&sender.0).is_some_and(|position| number <= position.number)
    }

    /// Whether `other` is further with any sender. One without a link doesn't count, because it sends nothing
    /// more, and the loss of a link has its own gap notice.
    pub(super) fn is_behind(&self, other: &Self) -> bool {
        self.0.iter().any(|(sender, own)| {
            own.is_linked && other.0.get(sender).is_some_and(|position| own.number < position.number)
        })
    }
}
