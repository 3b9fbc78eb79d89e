//! The decision of one node: how many things it gives away in a round, and to which nodes.
//!
//! A **pool** is a set of nodes that can take the same things. Each of its nodes decides for itself, from the
//! counts of all. This file has no clock, no IO and no randomness.
//!
//! ```text
//! Even ── above the limit ──▶ Shedding ──── moves do not help ────▶ Stalled
//!      ◀──── at the goal ────          ◀── emptiest node grows ───
//! ```
//!
//! Invariants: a node never goes below its goal; nodes with the same counts fill no receiver beyond the mean,
//! rounded up; without other changes, the moves of a pool end, wherever the things arrive.

use std::cmp::Reverse;
use std::iter::repeat_n;

use dunlin_ids::NodeId;

/// Percentage of the mean above which a node begins. It is below 125, because counts change between rounds.
const LIMIT_PERCENT: usize = 120;
/// Percentage of the mean at which a node ends. The distance to the limit absorbs clients that come and go.
const GOAL_PERCENT: usize = 110;
/// A round moves at most one in this many things, rounded up.
const BATCH_DIVISOR: usize = 10;
/// Most things that a round moves: the handshakes of their clients take a fraction of a core.
const BATCH_MAX: usize = 2_000;
/// Attempts that one useful move justifies. A load balancer sends many clients to nodes that have enough.
const ATTEMPTS_PER_MOVE: usize = 4;
/// Attempts in vain, besides those of one round, after which a node stalls. Fewer may be bad luck.
const PATIENCE: usize = 16;

/// What a node does in one round.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// It has no more than its share.
    Even,
    /// It has too much, and moves have not helped.
    Stalled,
    /// It gives away one thing for each of these receivers.
    Shed(Vec<NodeId>),
}

/// The state of one node in a pool.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Pool {
    phase: Phase,
    /// Attempts that no fall of the excess has justified. They outlast a phase: otherwise full nodes would
    /// pass their excess around without end.
    in_vain: usize,
}

#[derive(Debug, Clone, Copy, Default)]
enum Phase {
    #[default]
    Even,
    /// With the least **excess** so far: what all nodes have above the goal. A move to a full node does
    /// not lower it.
    Shedding { excess_min: usize },
    /// With the count of the emptiest node. If that grows, things can reach the node after all.
    Stalled { least: usize },
}

impl Pool {
    /// Returns what to do in a round. `counts` has all nodes of the pool, with `own` among them.
    pub(super) fn decide(&mut self, own: NodeId, counts: &[(NodeId, usize)]) -> Decision {
        let Some(&(_, count)) = counts.iter().find(|(node, _)| *node == own) else { return Decision::Even };
        let (goal, limit) = (of_mean(counts, GOAL_PERCENT), of_mean(counts, LIMIT_PERCENT));
        let excess: usize = counts.iter().map(|(_, count)| count.saturating_sub(goal)).sum();
        let least = counts.iter().map(|(_, count)| *count).min().unwrap_or_default();
        let batch = count.div_ceil(BATCH_DIVISOR).min(BATCH_MAX);
        self.in_vain = match self.phase {
            Phase::Even if excess > 0 => self.in_vain,
            Phase::Shedding { excess_min } => {
                self.in_vain.saturating_sub(ATTEMPTS_PER_MOVE * excess_min.saturating_sub(excess))
            }
            Phase::Even | Phase::Stalled { .. } => 0,
        };
        self.phase = match self.phase {
            _ if count <= goal => Phase::Even,
            Phase::Even if count <= limit => Phase::Even,
            Phase::Stalled { least: before } if least <= before + before / 4 => self.phase,
            _ if self.in_vain >= batch + PATIENCE => Phase::Stalled { least },
            Phase::Shedding { excess_min } => Phase::Shedding { excess_min: excess_min.min(excess) },
            Phase::Even | Phase::Stalled { .. } => Phase::Shedding { excess_min: excess },
        };
        match self.phase {
            Phase::Shedding { .. } => Decision::Shed(receivers(own, counts, batch.min(count - goal))),
            Phase::Stalled { .. } if count > limit => Decision::Stalled,
            Phase::Even | Phase::Stalled { .. } => Decision::Even,
        }
    }

    /// The node has begun this many of the moves of [`Decision::Shed`].
    pub(super) const fn handle_attempts(&mut self, count: usize) {
        self.in_vain += count;
    }
}

/// A percentage of the mean, and at least the mean rounded up: some node has to have that many.
fn of_mean(counts: &[(NodeId, usize)], percent: usize) -> usize {
    let total: usize = counts.iter().map(|(_, count)| count).sum();
    (total.saturating_mul(percent) / 100 / counts.len()).max(total.div_ceil(counts.len()))
}

/// Free places below the mean, on the emptiest nodes first. Fuller nodes than `own` get the first places.
fn receivers(own: NodeId, counts: &[(NodeId, usize)], len: usize) -> Vec<NodeId> {
    let (mean, goal) = (of_mean(counts, 100), of_mean(counts, GOAL_PERCENT));
    let mut counts = counts.to_vec();
    counts.sort_unstable_by_key(|&(node, count)| (Reverse(count), node));
    let fuller = counts.iter().take_while(|(node, _)| *node != own);
    let taken = fuller.map(|(_, count)| count.saturating_sub(goal)).sum();
    let places = counts.iter().rev().flat_map(|&(node, count)| repeat_n(node, mean.saturating_sub(count)));
    places.skip(taken).take(len).collect()
}

#[cfg(test)]
mod tests;
