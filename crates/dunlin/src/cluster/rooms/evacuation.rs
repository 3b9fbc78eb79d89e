//! Moves the rooms off a node that is shutting down, and decides how long that may take.
//!
//! The rooms leave in two [`Wave`]s, each with its own queue and its own [`Patience`]. So matches never wait
//! for channels, and a stuck match delays channels only briefly.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dunlin_cluster_proto::rooms::RoomId;
use dunlin_registry::nodes::{NodeRecord, NodeState};
use tokio::time::{Instant, sleep, timeout};

use super::DistributedRooms;
use super::moves::{MOVES_MIN, has_other_host};
use super::node::{RoomNode, State};
use crate::cluster::mesh::Mesh;
use crate::context::Directory as _;

/// How often to check whether this node is still an owner, and whether moves are making progress.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How long late rooms wait for the early wave's last moves, or for early moves that are all stuck. It covers
/// a few round trips on a busy machine, and scales with the link timing.
const LULL_TIME: Duration = Duration::from_millis(250);

/// The rooms of the late services, such as channels, or all the other rooms.
#[derive(Clone, Copy)]
pub(in crate::cluster) struct Wave<'a> {
    late_services: &'a BTreeSet<Arc<str>>,
    is_late: bool,
}

impl<'a> Wave<'a> {
    pub(in crate::cluster) const fn early(late_services: &'a BTreeSet<Arc<str>>) -> Self {
        Self { late_services, is_late: false }
    }

    pub(in crate::cluster) const fn late(late_services: &'a BTreeSet<Arc<str>>) -> Self {
        Self { late_services, is_late: true }
    }

    fn includes(self, service: &str) -> bool {
        self.late_services.contains(service) == self.is_late
    }

    pub(in crate::cluster) const fn is_late(self) -> bool {
        self.is_late
    }

    pub(in crate::cluster) const fn name(self) -> &'static str {
        if self.is_late { "late" } else { "early" }
    }
}

/// How long a wave may take, counted from its start. It reads no clock.
#[derive(Debug, Clone, Copy)]
pub(in crate::cluster) struct Patience {
    /// It ends after this time, unless progress extends that.
    pub(in crate::cluster) time: Duration,
    pub(in crate::cluster) time_max: Duration,
}

impl Patience {
    /// Waits at least until then. Ending a room takes about as long as moving it, so giving up gains nothing.
    fn extend_to(&mut self, time: Duration) {
        self.time = self.time.max(time);
    }

    fn is_over(self, elapsed: Duration) -> bool {
        elapsed >= self.time.min(self.time_max)
    }
}

/// One wave's moves, while they run.
struct Evacuation<'a> {
    node: &'a RoomNode,
    services: BTreeSet<Arc<str>>,
    began: Instant,
    patience: Patience,
    /// The unreachable nodes that the log has named.
    logged: BTreeSet<String>,
}

/// How one pass over a wave's rooms has ended.
#[derive(PartialEq, Eq)]
enum Pass {
    Done,
    /// A node was unreachable meanwhile, so failed attempts don't count.
    Disturbed,
    TimedOut,
}

impl DistributedRooms {
    /// Returns the late services that have rooms to move, and another host for them.
    pub(in crate::cluster) fn begin_late_moves(&self) -> BTreeSet<Arc<str>> {
        self.mesh.router.parts().rooms.begin_late_moves(|service| has_other_host(&self.mesh, service))
    }

    /// Lists a wave's rooms that can move and that another node could host, the most valuable first.
    pub(in crate::cluster) fn movable(&self, wave: Wave<'_>) -> Vec<RoomId> {
        self.mesh.router.parts().rooms.movable(|service| self.moves_in(wave, service))
    }

    /// Waits until each of a wave's rooms has opened or failed to, because only an open room can move.
    pub(in crate::cluster) async fn await_openings(&self, wave: Wave<'_>) {
        while self.mesh.router.parts().rooms.has_opening_room(|service| self.moves_in(wave, service)) {
            sleep(CHECK_INTERVAL).await;
        }
    }

    fn moves_in(&self, wave: Wave<'_>, service: &str) -> bool {
        wave.includes(service) && has_other_host(&self.mesh, service)
    }

    /// Moves rooms off this draining node, in their order. It outlasts the replacement of an unreachable
    /// node, which may own the rooms' keys. Returns at once if every possible host is also stopping.
    ///
    /// Returns whether it timed out. Moves that have started may still complete after that.
    pub(in crate::cluster) async fn evacuate(
        &self,
        wave: Wave<'_>,
        mut rooms: Vec<RoomId>,
        patience: Patience,
    ) -> bool {
        if rooms.is_empty() {
            return false;
        }
        let Some(node) = self.node.as_ref() else { return false };

        let services = rooms.iter().map(|room| room.key.service.clone()).collect();
        let mut evacuation =
            Evacuation { node, services, began: Instant::now(), patience, logged: BTreeSet::new() };

        evacuation.await_new_owners().await;
        if wave.is_late {
            let time = patience.time_max.saturating_sub(evacuation.began.elapsed());
            timeout(time, self.await_lull(Wave::early(wave.late_services))).await.ok();
            evacuation.handle_progress();
        }

        loop {
            let pass = evacuation.run_pass(rooms.clone()).await;
            if pass != Pass::Disturbed {
                return pass == Pass::TimedOut;
            }

            let unmoved: BTreeSet<_> = self.movable(wave).into_iter().collect();
            rooms.retain(|room| unmoved.contains(room));
        }
    }

    /// Waits until none of a wave's moves is running, except for stuck ones.
    async fn await_lull(&self, wave: Wave<'_>) {
        let Some(node) = &self.node else { return };
        let mut busy_at = Instant::now();
        let mut previous = BTreeSet::new();

        while busy_at.elapsed() < LULL_TIME * self.mesh.waits.slowness {
            let running: BTreeSet<_> = node.shell().read(|state, _| {
                state.moves.keys().filter(|room| wave.includes(&room.key.service)).cloned().collect()
            });
            if running.is_empty() {
                return;
            }

            // A queue runs fewer moves only when it has started its last ones.
            if running.len() >= MOVES_MIN / 2 && running != previous {
                busy_at = Instant::now();
            }
            previous = running;
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Cancels a wave's running moves, and waits for those that it is too late to cancel. Afterward, each of
    /// its rooms has either moved or stays here.
    pub(in crate::cluster) async fn settle_moves(&self, wave: Wave<'_>) {
        let cancel_all = |state: &mut State, _| {
            let mut is_settled = true;
            for (_, pending) in state.moves.iter_mut().filter(|(room, _)| wave.includes(&room.key.service)) {
                is_settled &= pending.cancel();
            }
            is_settled
        };

        while self.with_node(cancel_all) == Some(false) {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns how many of a wave's rooms have moved to other nodes since startup.
    pub(in crate::cluster) fn moved_in(&self, wave: Wave<'_>) -> usize {
        let Some(node) = &self.node else { return 0 };
        node.shell().read(|state, _| {
            state
                .moved_counts
                .iter()
                .filter(|(service, _)| wave.includes(service))
                .map(|(_, count)| count)
                .sum()
        })
    }
}

impl Evacuation<'_> {
    /// Waits until other nodes own this node's keys, because a move fails if its owner changes.
    async fn await_new_owners(&self) {
        let replaced = async {
            while self.node.is_owner() && self.has_next_host() {
                sleep(CHECK_INTERVAL).await;
            }
        };
        // Without a quorum, the other nodes can't replace this one as an owner.
        timeout(self.node.mesh.waits.progress.min(self.patience.time / 2), replaced).await.ok();
    }

    async fn run_pass(&mut self, rooms: Vec<RoomId>) -> Pass {
        let moved = AtomicUsize::new(0);
        let mut moving = pin!(self.node.move_all(rooms, &moved));
        let mut pass = Pass::Done;

        while self.has_next_host() {
            if timeout(CHECK_INTERVAL, &mut moving).await.is_ok() {
                return pass;
            }

            let is_waiting = self.awaits_unreachable_node();
            if is_waiting {
                pass = Pass::Disturbed;
            }
            if moved.swap(0, Ordering::Relaxed) > 0 || is_waiting || self.is_carrying_large_room() {
                self.handle_progress();
            }
            if self.patience.is_over(self.began.elapsed()) {
                return Pass::TimedOut;
            }
        }
        Pass::Done
    }

    fn handle_progress(&mut self) {
        self.patience.extend_to(self.began.elapsed() + self.node.mesh.waits.progress);
    }

    /// Such a move counts as progress, because the directory ends it as soon as it stalls.
    fn is_carrying_large_room(&self) -> bool {
        self.node.shell().read(|state, _| {
            state.moves.iter().any(|(room, own)| own.is_large && self.services.contains(&room.key.service))
        })
    }

    fn has_next_host(&self) -> bool {
        self.services.iter().any(|service| has_other_host(&self.node.mesh, service))
    }

    /// Whether a node is unreachable, and may yet return or be replaced. Logs each such node once.
    fn awaits_unreachable_node(&mut self) -> bool {
        let mesh = &self.node.mesh;
        if self.began.elapsed() >= mesh.waits.replacement {
            return false;
        }

        let awaited = unreachable_hosts(mesh);
        if !awaited.is_subset(&self.logged) {
            let nodes = Vec::from_iter(awaited.clone()).join(", ");
            let hint = "check those nodes, and let the shutdown finish";
            tracing::warn!(
                nodes,
                hint,
                "waiting for other nodes to respond or be replaced before rooms can move"
            );
            self.logged.extend(awaited.clone());
        }
        !awaited.is_empty()
    }
}

/// Returns the names of the nodes with rooms that should be running, but have no connection to this one.
fn unreachable_hosts(mesh: &Mesh) -> BTreeSet<String> {
    let nodes = mesh.nodes();
    let is_down = |node: &&NodeRecord| mesh.links.peer(node.id).is_some_and(|peer| !peer.is_up());
    let down = nodes.iter().filter(is_down).chain(nodes.absent());
    down.filter(|node| node.state() == NodeState::Up && !node.rooms.is_empty())
        .map(|node| node.name.clone())
        .collect()
}
