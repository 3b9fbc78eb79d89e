//! Rebalances rooms by their nodes' utilization where equal counts aren't enough. It uses no clock or I/O.
//!
//! Every node computes the same [`plan`] from the loads of its pool. An overloaded node then sheds its whole
//! excess in one round, and the receivers reserve that much of their capacity, so that new rooms can't take
//! it first. A node that slow rooms hold up sheds all of their neighbors instead, and keeps the slow rooms,
//! which would hold up any other node too.
//!
//! Invariants: a full node receives no room. A node sheds below its share only while it is overloaded or
//! held up. No node keeps a reserve for a node that fails to shed.

use dunlin_ids::NodeId;
use serde::{Deserialize, Serialize};

use super::pool::{BATCH_MAX, Decision, Pool, batch_of};
use crate::room::{FULL, Reserve, Utilization};

/// Below this utilization, a node can take a batch of an overloaded node's rooms.
const SPARE_MAX: f64 = 0.6;
/// From this utilization on, running rooms suffer. A node that sheds a batch is still full afterward, so the
/// rooms don't come back.
const OVERLOADED_MIN: f64 = 0.95;
/// A plan fills a receiver up to this utilization. Running rooms may use the margin that new ones may not.
const RECEIVER_MAX: f64 = 0.9;
/// After this many rounds without a planned move, a node is stuck. A starting node costs one or two.
const FAILED_ROUNDS_MAX: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Strain {
    Spare,
    Busy,
    Full,
    Overloaded,
    /// Slow rooms leave the others no free thread.
    HeldUp,
}

/// What a node reports for the plan.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Usage {
    /// For a node that is held up, only what the waiting rooms need.
    pub(super) utilization: f64,
    /// 0 if the node measures nothing.
    pub(super) cores: f64,
    /// Whether its planned moves keep failing.
    pub(super) is_stuck: bool,
}

/// A node of a pool, with its rooms of the pool's services.
#[derive(Debug, Clone, Copy)]
pub(super) struct Member {
    pub(super) node: NodeId,
    /// For a node that is held up, only the waiting ones.
    pub(super) rooms: usize,
    pub(super) strain: Strain,
    pub(super) usage: Usage,
}

/// One room's planned move.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Transfer {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    /// The share of the receiver's capacity that the room will need.
    pub(super) share: f64,
}

/// How this node's own planned moves are going.
#[derive(Debug, Default)]
pub(super) struct Progress {
    failed_rounds: usize,
    has_just_shed: bool,
}

/// A node that is overloaded or held up, while a plan is being made.
struct Sender {
    member: Member,
    utilization: f64,
    rooms_left: usize,
}

/// A node with space, while a plan is being made.
struct Receiver {
    member: Member,
    utilization: f64,
    has_received: bool,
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
        matches!(self, Self::Full | Self::Overloaded | Self::HeldUp)
    }
}

/// Assigns the excess of the overloaded members to the others, room by room, from the busiest to the idlest.
pub(super) fn plan(members: &[Member]) -> Vec<Transfer> {
    let mut senders: Vec<_> = members.iter().filter_map(Sender::of).collect();
    let mut receivers: Vec<_> = members.iter().filter_map(Receiver::of).collect();

    let mut transfers = Vec::new();
    while transfers.len() < BATCH_MAX {
        let unfinished = senders.iter_mut().filter(|sender| sender.rooms_left > 0);
        let busiest = unfinished.max_by(|one, other| one.utilization.total_cmp(&other.utilization));
        let idlest = receivers.iter_mut().min_by(|one, other| one.utilization.total_cmp(&other.utilization));
        let (Some(sender), Some(receiver)) = (busiest, idlest) else { break };

        let share = sender.member.room_share_at(&receiver.member);
        if receiver.take(share) {
            sender.utilization -= sender.member.room_share();
            sender.rooms_left -= 1;
            transfers.push(Transfer { from: sender.member.node, to: receiver.member.node, share });
        } else {
            sender.rooms_left = 0;
        }
    }
    transfers
}

/// Returns what `own` must keep free for the transfers of all its pools.
pub(super) fn reserve<'a>(own: NodeId, transfers: impl IntoIterator<Item = &'a Transfer>) -> Reserve {
    let incoming = transfers.into_iter().filter(|transfer| transfer.to == own);
    let shares: Vec<_> = incoming.map(|transfer| transfer.share).collect();
    if shares.is_empty() {
        return Reserve::None;
    }

    let share: f64 = shares.iter().sum();
    Reserve::Kept { share, room_share: share / shares.len() as f64 }
}

impl Member {
    /// Assumes that the rooms cause all of the load. If they cause less, further rounds shed the rest.
    fn room_share(&self) -> f64 {
        self.usage.utilization / self.rooms as f64
    }

    /// A larger receiver gets no credit, because its rooms may all run on one thread, as they do on Node.
    fn room_share_at(&self, receiver: &Self) -> f64 {
        let is_smaller = 0.0 < receiver.usage.cores && receiver.usage.cores < self.usage.cores;
        self.room_share() * if is_smaller { self.usage.cores / receiver.usage.cores } else { 1.0 }
    }
}

impl Sender {
    fn of(&member: &Member) -> Option<Self> {
        if member.usage.is_stuck || member.rooms == 0 {
            return None;
        }

        let utilization = member.usage.utilization;
        let excess = match member.strain {
            Strain::Overloaded => ((utilization - FULL) / member.room_share()) as usize,
            Strain::HeldUp => member.rooms,
            Strain::Spare | Strain::Busy | Strain::Full => return None,
        };
        Some(Self { member, utilization, rooms_left: excess.max(1) })
    }
}

impl Receiver {
    fn of(&member: &Member) -> Option<Self> {
        let utilization = member.usage.utilization;
        if member.strain.is_full() { None } else { Some(Self { member, utilization, has_received: false }) }
    }

    /// Adds a room if it fits.
    fn take(&mut self, share: f64) -> bool {
        // A few rooms seem huge on a node that is busy with something else, so a spare node tries one.
        let is_trial = self.member.strain == Strain::Spare && !self.has_received;
        if self.utilization + share > RECEIVER_MAX && !is_trial {
            return false;
        }

        self.utilization += share;
        self.has_received = true;
        true
    }
}

impl Progress {
    /// Returns whether this round must leave the rooms alone, because the utilization doesn't show the last
    /// round's moves yet.
    pub(super) fn take_pause(&mut self) -> bool {
        std::mem::take(&mut self.has_just_shed)
    }

    pub(super) const fn handle_round(&mut self, planned: usize, moved: usize) {
        self.has_just_shed = moved > 0;
        self.failed_rounds = if planned > 0 && moved == 0 { self.failed_rounds + 1 } else { 0 };
    }

    /// Whatever has prevented the moves may be gone after a change of the nodes.
    pub(super) const fn handle_new_nodes(&mut self) {
        self.failed_rounds = 0;
    }

    pub(super) const fn is_stuck(&self) -> bool {
        self.failed_rounds >= FAILED_ROUNDS_MAX
    }
}

/// Same as [`Pool::decide`], for nodes that may be full. It applies in a round without planned moves, so it
/// also relieves a node if that node or its peers make no plans.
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

#[cfg(test)]
mod tests;
