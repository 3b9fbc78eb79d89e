//! Decides how many sessions or rooms one node sheds in a round, and to which nodes.
//!
//! A **pool** is a set of nodes that can take the same load. Each node decides independently, based on the
//! whole pool's counts. This file uses no clock, I/O or randomness.
//!
//! ```text
//! Even ── above the limit ──▶ Shedding ──── moves do not help ────▶ Stalled
//!      ◀──── at the goal ────          ◀── emptiest node grows ───
//! ```
//!
//! A new pool follows a rollout or an operator's request, and acts on any count above the limit. Later,
//! clients that come and go explain small differences, so a node acts on those only if they last.
//!
//! Invariants: a node never sheds below its goal. Nodes that see the same counts never fill a receiver beyond
//! the mean, rounded up. If nothing else changes, a pool's moves terminate, wherever the load lands.

use std::cmp::Reverse;
use std::iter::repeat_n;

use dunlin_ids::NodeId;

/// A node starts shedding above this percentage of the mean. It's below 125, as counts change between rounds.
const LIMIT_PERCENT: usize = 120;
/// A node stops shedding at this percentage of the mean. The margin below the limit absorbs client churn.
const GOAL_PERCENT: usize = 110;
/// A round moves at most the node's count divided by this, rounded up.
const BATCH_DIVISOR: usize = 10;
/// Maximum moves per round. That many client handshakes use a fraction of a core.
pub(super) const BATCH_MAX: usize = 2_000;
/// Attempts that one useful move earns. A load balancer sends many clients to nodes that are already full.
const ATTEMPTS_PER_MOVE: usize = 4;
/// Wasted attempts, on top of one round's batch, after which a node stalls. Fewer may just be bad luck.
const PATIENCE: usize = 16;
/// Rounds for which a pool counts as new, unless it evens out sooner: two minutes.
const NEW_ROUNDS: usize = 60;
/// Chance explains a count up to this many standard deviations above the mean.
const NOISE_DEVIATIONS: usize = 4;
/// Consecutive rounds above the limit after which even a small difference is real: five minutes.
const LASTING_ROUNDS: usize = 150;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// The node is within its share.
    Even,
    /// The node is overloaded, and moves haven't helped.
    Stalled,
    /// The node sheds one session or room per listed receiver.
    Shed(Vec<NodeId>),
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Pool {
    phase: Phase,
    /// Attempts not offset by a drop in the excess. The count survives phase changes, or else full nodes
    /// would pass their excess around forever.
    in_vain: usize,
    /// Rounds so far. It jumps to [`NEW_ROUNDS`] once the pool has no excess.
    age: usize,
    /// Consecutive rounds in which this node was above the limit.
    rounds_above: usize,
}

#[derive(Debug, Clone, Copy, Default)]
enum Phase {
    #[default]
    Even,
    /// Tracks the lowest **excess** so far: the pool's total load above the goal. A move to a full node
    /// doesn't lower it.
    Shedding { excess_min: usize },
    /// Tracks the emptiest node's count. If that grows, load can reach the node after all.
    Stalled { least: usize },
}

impl Pool {
    /// Decides what to do in this round. `counts` lists every node in the pool, including `own`.
    pub(super) fn decide(&mut self, own: NodeId, counts: &[(NodeId, usize)]) -> Decision {
        let Some(&(_, count)) = counts.iter().find(|(node, _)| *node == own) else { return Decision::Even };
        let goal = of_mean(counts, GOAL_PERCENT);
        let limit = of_mean(counts, LIMIT_PERCENT);
        let excess: usize = counts.iter().map(|(_, count)| count.saturating_sub(goal)).sum();
        let least = counts.iter().map(|(_, count)| *count).min().unwrap_or_default();
        let batch = batch_of(count);

        self.age = if excess == 0 { NEW_ROUNDS } else { self.age.saturating_add(1) };
        self.rounds_above = if count > limit { self.rounds_above.saturating_add(1) } else { 0 };
        let is_noise =
            self.age >= NEW_ROUNDS && self.rounds_above < LASTING_ROUNDS && count <= noise_max(counts);

        self.in_vain = match self.phase {
            Phase::Even if excess > 0 => self.in_vain,
            Phase::Shedding { excess_min } => {
                self.in_vain.saturating_sub(ATTEMPTS_PER_MOVE * excess_min.saturating_sub(excess))
            }
            Phase::Even | Phase::Stalled { .. } => 0,
        };

        self.phase = match self.phase {
            _ if count <= goal => Phase::Even,
            Phase::Even if count <= limit || is_noise => Phase::Even,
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

    /// Records how many moves of a [`Decision::Shed`] the node actually started.
    pub(super) const fn handle_attempts(&mut self, count: usize) {
        self.in_vain += count;
    }
}

/// Returns the most that a node with this count sheds in one round.
pub(super) fn batch_of(count: usize) -> usize {
    count.div_ceil(BATCH_DIVISOR).min(BATCH_MAX)
}

/// Returns a percentage of the mean, but at least the mean rounded up: some node must carry that many.
fn of_mean(counts: &[(NodeId, usize)], percent: usize) -> usize {
    let total: usize = counts.iter().map(|(_, count)| count).sum();
    (total.saturating_mul(percent) / 100 / counts.len()).max(total.div_ceil(counts.len()))
}

/// Returns the highest count that chance explains. With random placement, a node's count is binomial.
fn noise_max(counts: &[(NodeId, usize)]) -> usize {
    let mean = of_mean(counts, 100);
    let len = counts.len();
    mean + (mean.saturating_mul(NOISE_DEVIATIONS.pow(2) * (len - 1)) / len).isqrt()
}

/// Lists the free slots below the mean, emptiest nodes first. Nodes fuller than `own` take the first slots.
fn receivers(own: NodeId, counts: &[(NodeId, usize)], len: usize) -> Vec<NodeId> {
    let mean = of_mean(counts, 100);
    let goal = of_mean(counts, GOAL_PERCENT);
    let mut counts = counts.to_vec();
    counts.sort_unstable_by_key(|&(node, count)| (Reverse(count), node));
    let fuller = counts.iter().take_while(|(node, _)| *node != own);
    let taken = fuller.map(|(_, count)| count.saturating_sub(goal)).sum();
    let places = counts.iter().rev().flat_map(|&(node, count)| repeat_n(node, mean.saturating_sub(count)));
    places.skip(taken).take(len).collect()
}

#[cfg(test)]
mod tests;
