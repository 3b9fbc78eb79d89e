//! Rebalances rooms by their nodes' utilization where equal counts aren't enough. It uses no clock or I/O.
//!
//! Invariants: a full node receives no room. A node sheds below its share only while it is overloaded.

use dunlin_ids::NodeId;
use serde::{Deserialize, Serialize};

use super::pool::{Decision, Pool, batch_of};
use crate::room::Utilization;

/// Below this utilization, a node can take a batch of an overloaded node's rooms.
const SPARE_MAX: f64 = 0.6;
/// From this utilization on, running rooms suffer. A node that sheds a batch is still full afterward, so the
/// rooms don't come back.
const OVERLOADED_MIN: f64 = 0.95;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Strain {
    Spare,
    Busy,
    Full,
    Overloaded,
}

impl Strain {
    pub(super) fn of(Utilization { total, is_full, .. }: Utilization) -> Self {
        match is_full {
            true if total >= OVERLOADED_MIN => Self::Overloaded,
            true => Self::Full,
            false if total < SPARE_MAX => Self::Spare,
            false => Self::Busy,
        }
    }

    pub(super) const fn is_full(self) -> bool {
        matches!(self, Self::Full | Self::Overloaded)
    }
}

/// Same as [`Pool::decide`], for nodes that may be full.
pub(super) fn decide(
    pool: &mut Pool,
    own: NodeId,
    counts: &[(NodeId, usize)],
    strain_of: impl Fn(NodeId) -> Option<Strain>,
) -> Decision {
    let mut counts = counts.to_vec();
    counts.retain(|&(node, _)| node == own || !strain_of(node).is_some_and(Strain::is_full));
    let decision = pool.decide(own, &counts);
    if decision != Decision::Even || strain_of(own) != Some(Strain::Overloaded) {
        return decision;
    }

    // This node's rooms are heavier than the others', or its machine is smaller.
    let count = counts.iter().find(|(node, _)| *node == own).map_or(0, |(_, count)| *count);
    let spare = counts.iter().map(|(node, _)| *node).filter(|node| strain_of(*node) == Some(Strain::Spare));
    let receivers: Vec<_> = spare.cycle().take(batch_of(count)).collect();
    if receivers.is_empty() { Decision::Even } else { Decision::Shed(receivers) }
}
