//! Limits new rooms during a deployment to those that the cluster can still hold afterward. It uses no clock
//! or I/O.
//!
//! A deployment starts a node before it stops one, so the cluster briefly has more capacity than it will
//! keep. A node can't know whether it replaces another one. So it counts itself as **extra** until an older
//! node has left, or until a deployment would probably have stopped one. All nodes then share a **quota**
//! of new rooms, because a node that sheds rooms to the extra one would otherwise admit others instead.
//!
//! A node that restarts only restores the cluster's size, which the others remember. It isn't extra.
//!
//! Invariants: the quota applies only to new rooms, and only in a cluster that would be crowded without its
//! extra and stopping nodes. No node serves as an extra one for longer than [`RELEASE_TIME`].

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use dunlin_ids::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// A node that has served for this long beside all older ones has been added for good.
const EXTRA_TIME: Duration = Duration::from_secs(30);
/// The same while the `version` labels differ, which only a deployment or a canary explains.
const RELEASE_TIME: Duration = Duration::from_secs(300);
/// How long the nodes remember a size that the cluster has lost. After that, it has shrunk for good.
const VACANCY_TIME: Duration = Duration::from_secs(300);
/// Below this fill, the rooms may cause too little of the load to tell what one more would need.
const CROWDED_FILL: f64 = 0.75;
/// So may fewer rooms than this.
const ROOMS_MIN: usize = 4;
/// The rounds after a move in which the utilization of its receiver may still lag.
const LAGGING_ROUNDS: usize = 2;

/// What a node reports for the quota.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Space {
    /// The share of its space for rooms that is in use: 0 on an idle node, and at least 1 on a full one.
    pub(super) fill: f64,
    pub(super) is_extra: bool,
    /// The most lasting hosts that the node has seen lately.
    pub(super) usual_size: usize,
}

/// A node that runs some of this node's room services, or will once it has joined.
#[derive(Debug, Clone, Copy)]
pub(super) struct Host {
    pub(super) node: NodeId,
    /// Those that can move.
    pub(super) rooms: usize,
    /// `None` if the node hasn't reported it.
    pub(super) space: Option<Space>,
    pub(super) is_stopping: bool,
}

/// What this node knows in one round.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) own: NodeId,
    /// Includes this node. A stopping node counts only while it has rooms.
    pub(super) hosts: Vec<Host>,
    pub(super) is_joining: bool,
    pub(super) are_versions_mixed: bool,
}

#[derive(Debug)]
pub(super) struct Surge {
    /// `None` once this node's capacity is lasting.
    extra: Option<Extra>,
    /// What one room has needed in each of the latest rounds, oldest first.
    room_fills: VecDeque<f64>,
    /// The further rounds in which the quota applies, even if the nodes have settled.
    rounds_left: usize,
    /// The most lasting hosts within [`VACANCY_TIME`], and when it last saw that many.
    usual_size: Option<(usize, Instant)>,
}

/// What an extra node waits for.
#[derive(Debug, Default)]
struct Extra {
    serves_since: Option<Instant>,
    /// The hosts of the last round that weren't extra.
    older: BTreeSet<NodeId>,
    /// The extra nodes of the last round that have a lower ID. They replace the first nodes that leave.
    rank: usize,
}

impl Surge {
    pub(super) fn new() -> Self {
        Self { extra: Some(Extra::default()), room_fills: VecDeque::new(), rounds_left: 0, usual_size: None }
    }

    pub(super) const fn is_extra(&self) -> bool {
        self.extra.is_some()
    }

    pub(super) fn usual_size(&self) -> usize {
        self.usual_size.map_or(0, |(size, _)| size)
    }

    /// An operator has declared that the nodes have settled.
    pub(super) fn handle_request(&mut self) {
        self.extra = None;
    }

    /// Returns how many new rooms this node may admit until the next round, or `None` for any number.
    pub(super) fn handle_round(&mut self, now: Instant, round: &Round) -> Option<usize> {
        let was_extra = self.is_extra();
        self.extra.take_if(|extra| !extra.handle_round(now, round));
        self.remember_size(now, round);

        let hosts: Vec<_> = round.hosts.iter().filter_map(|host| Some((host, host.space?))).collect();
        let rooms: usize = hosts.iter().map(|(host, _)| host.rooms).sum();
        let room_fill = self.room_fill(hosts.iter().map(|(_, space)| space.fill).sum(), rooms);

        let is_extra = |host: &Host, space: &Space| {
            if host.node == round.own { self.is_extra() } else { space.is_extra }
        };
        let extra_count = hosts.iter().filter(|(host, space)| is_extra(host, space)).count();
        let stopping_count = hosts.iter().filter(|(host, _)| host.is_stopping).count();
        let surplus = extra_count.max(stopping_count);

        if surplus > 0 || was_extra {
            self.rounds_left = LAGGING_ROUNDS;
        } else {
            self.rounds_left = self.rounds_left.checked_sub(1)?;
        }

        let capacity = (hosts.len() - surplus) as f64;
        let needed = room_fill * rooms as f64;
        if hosts.len() == surplus || rooms < ROOMS_MIN || needed < capacity * CROWDED_FILL {
            return None;
        }
        Some(share_of(((capacity - needed) / room_fill) as usize, round))
    }

    fn remember_size(&mut self, now: Instant, round: &Round) {
        let staying = round.hosts.iter().filter(|host| !host.is_stopping);
        let size = staying.filter(|host| host.space.is_some_and(|space| !space.is_extra)).count();
        if self.usual_size.is_none_or(|(usual, seen_at)| size >= usual || now >= seen_at + VACANCY_TIME) {
            self.usual_size = Some((size, now));
        }
    }

    /// Returns what one room needs. A receiver's utilization shows a move only later, so the greatest of the
    /// latest estimates counts.
    fn room_fill(&mut self, fill: f64, rooms: usize) -> f64 {
        if self.room_fills.len() > LAGGING_ROUNDS {
            self.room_fills.pop_front();
        }
        self.room_fills.push_back(if rooms < ROOMS_MIN { 0.0 } else { fill / rooms as f64 });
        self.room_fills.iter().copied().fold(0.0, f64::max)
    }
}

impl Extra {
    /// Returns whether the node is still extra.
    fn handle_round(&mut self, now: Instant, round: &Round) -> bool {
        let others = || round.hosts.iter().filter(|host| host.node != round.own);
        let is_extra = |host: &Host| host.space.is_some_and(|space| space.is_extra);

        let has_left = |node: &&NodeId| others().all(|host| host.node != **node);
        let has_replaced = self.older.iter().filter(has_left).count() > self.rank;
        self.older = others().filter(|host| !is_extra(host)).map(|host| host.node).collect();
        self.rank = others().filter(|host| is_extra(host) && host.node < round.own).count();

        let usual_sizes = others().filter_map(|host| host.space).map(|space| space.usual_size);
        let fills_vacancy = usual_sizes.max().is_some_and(|size| size > self.older.len() + self.rank);

        let time = if round.are_versions_mixed { RELEASE_TIME } else { EXTRA_TIME };
        let is_lasting = !round.is_joining && now >= *self.serves_since.get_or_insert(now) + time;
        // A cluster that is only starting has no rooms to keep space for.
        let is_empty = others().all(|host| host.space.is_some() && host.rooms == 0);
        !(has_replaced || fills_vacancy || is_lasting || is_empty)
    }
}

/// Divides the cluster's quota among the nodes that can take new rooms. The idlest ones get the remainder.
fn share_of(quota: usize, round: &Round) -> usize {
    let staying = round.hosts.iter().filter(|host| !host.is_stopping);
    let mut takers: Vec<_> = staying.filter_map(|host| Some((host.space?.fill, host.node))).collect();
    takers.retain(|(fill, _)| *fill < 1.0);
    takers.sort_by(|one, other| one.0.total_cmp(&other.0).then(one.1.cmp(&other.1)));

    match takers.iter().position(|(_, node)| *node == round.own) {
        Some(rank) => quota / takers.len() + usize::from(rank < quota % takers.len()),
        None => 0,
    }
}

#[cfg(test)]
mod tests;
