//! Moves this node's rooms to other nodes: at shutdown, at an operator's request, or to balance load.
//!
//! [`ATTEMPTS_MAX`] is multiplied by the link timing's slowness.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin_cluster::Peer;
use dunlin_cluster::frame::{self, Frame, Said};
use dunlin_directory::{Find, FindMode, RoomId, RoomMessage, Time};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState};
use futures_util::StreamExt as _;
use futures_util::stream::{self, FuturesUnordered};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::Rooms;
use super::frames::frame_of;
use super::node::{RoomNode, State, change_node};
use crate::cluster::mesh::Mesh;
use crate::context::Directory as _;
use crate::room::{OnStopped, RemoteRoom};

/// Number of concurrent moves at first, and for large rooms.
const MOVES_MIN: usize = 64;
/// Maximum concurrent moves for small rooms, whose moves are dominated by round trips.
const MOVES_MAX: usize = 512;
/// Maximum number of rooms stopping at once. Links get to run between batches, so the next host can read some
/// rooms while this one serializes others.
pub(super) const STOPS_MAX: usize = 32;
/// After this time, a room that is still busy with a call no longer counts against that limit.
const STOP_TIME: Duration = Duration::from_millis(20);
/// Byte budget for concurrent moves beyond [`MOVES_MIN`]. A link buffers 16 MiB.
const MOVES_LEN_MAX: usize = 1 << 20;
/// Attempts per room. An attempt fails if the owner list changes, or if the next host is also stopping.
const ATTEMPTS_MAX: u32 = 5;
const PAUSE: Duration = Duration::from_millis(200);
/// How often to check whether this node is still an owner, and whether moves are making progress.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl Rooms {
    /// Moves rooms off this draining node for `time`, or up to `time_max` while moves keep completing, since
    /// ending a room takes just as long. It also outlasts the replacement of an unreachable node, which may
    /// own the rooms' keys. Returns at once if every possible host is also stopping.
    ///
    /// Returns whether it timed out. Moves that have started may still complete after that.
    pub(in crate::cluster) async fn move_rooms(
        &self,
        mut rooms: Vec<RoomId>,
        time: Duration,
        time_max: Duration,
    ) -> bool {
        let Some(node) = self.node.as_ref().filter(|_| !rooms.is_empty()) else { return false };
        let began = Instant::now();
        let moved = AtomicUsize::new(0);
        let services: BTreeSet<_> = rooms.iter().map(|room| room.key.service.clone()).collect();
        let has_taker = || services.iter().any(|service| has_other_host(&self.mesh, service));
        let replaced = async {
            while node.is_owner() && has_taker() {
                sleep(CHECK_INTERVAL).await;
            }
        };
        // Without a quorum, the other nodes can't replace this one as an owner.
        timeout(self.mesh.waits.progress.min(time / 2), replaced).await.ok();
        let is_waiting = AtomicBool::new(false);
        let mut moving = pin!(async {
            while !rooms.is_empty() {
                node.move_all(rooms.clone(), &moved).await;
                // Attempts that failed while a node was unreachable don't count.
                if !is_waiting.swap(false, Ordering::Relaxed) {
                    return;
                }
                let unmoved: BTreeSet<_> = movable_rooms(&self.mesh).into_iter().collect();
                rooms.retain(|room| unmoved.contains(room));
            }
        });
        let mut until = time;
        let mut moved_before = 0;
        let mut logged = BTreeSet::new();
        while has_taker() && timeout(CHECK_INTERVAL, &mut moving).await.is_err() {
            let moved = moved.load(Ordering::Relaxed);
            let elapsed = began.elapsed();
            let awaited = if elapsed < self.mesh.waits.replacement {
                unreachable_hosts(&self.mesh)
            } else {
                BTreeSet::new()
            };
            is_waiting.fetch_or(!awaited.is_empty(), Ordering::Relaxed);
            if moved > std::mem::replace(&mut moved_before, moved) || !awaited.is_empty() {
                until = time.max(elapsed + self.mesh.waits.progress);
            }
            if !awaited.is_subset(&logged) {
                let nodes = Vec::from_iter(awaited.clone()).join(", ");
                tracing::warn!(
                    nodes,
                    "waiting for other nodes to respond or be replaced before rooms can move"
                );
                logged.extend(awaited);
            }
            if elapsed >= until.min(time_max) {
                return true;
            }
        }
        false
    }

    /// Returns how many rooms have moved to other nodes since startup.
    pub(in crate::cluster) fn moved_count(&self) -> usize {
        self.node.as_ref().map_or(0, |node| node.shell().read(|state, _| state.moved_count))
    }

    /// Moves rooms off this running node for an operator. Returns how many moved within `time_max`.
    pub(in crate::cluster) async fn move_rooms_away(&self, time_max: Duration) -> usize {
        let Some(node) = &self.node else { return 0 };
        let moved = AtomicUsize::new(0);
        timeout(time_max, node.move_all(movable_rooms(&self.mesh), &moved)).await.ok();
        moved.into_inner()
    }

    /// Makes one attempt to move each room to its given node. Skips rooms that are already moving.
    pub(in crate::cluster) async fn move_rooms_to(&self, moves: Vec<(RoomId, NodeId)>) {
        let Some(node) = &self.node else { return };
        let moving = stream::iter(moves).for_each_concurrent(MOVES_MIN, |(room, next)| async move {
            if !node.shell().read(|state, _| state.moves.contains_key(&room)) {
                node.try_move(&room, Some(next)).await;
            }
        });
        moving.await;
    }
}

/// Lists the local rooms that can move and that another node could host.
pub(in crate::cluster) fn movable_rooms(mesh: &Mesh) -> Vec<RoomId> {
    let mut rooms = mesh.router.parts().rooms.movable();
    rooms.retain(|room| has_other_host(mesh, &room.key.service));
    rooms
}

/// Whether another node runs `service` and isn't stopping. It may be unreachable, but within its lease.
fn has_other_host(mesh: &Mesh, service: &str) -> bool {
    let may_return =
        |peer: &Peer| peer.outage().is_none_or(|outage| outage.since.elapsed() < mesh.waits.absence);
    let is_staying =
        |peer: &Arc<Peer>| peer.record().state() == NodeState::Up && (!peer.is_lost() || may_return(peer));
    mesh.links.peers_with(service).iter().any(is_staying)
        || mesh.nodes().absent().iter().any(|node| node.takes(service))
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

impl RoomNode {
    /// Moves rooms concurrently, and counts those that moved.
    pub(super) async fn move_all(&self, mut rooms: Vec<RoomId>, moved: &AtomicUsize) {
        // This is roughly allocation order, in which rooms are freed faster.
        rooms.sort_unstable_by_key(|room| room.token);
        let mut rooms = rooms.into_iter();
        let mut moving = FuturesUnordered::new();
        let mut moves_max = MOVES_MIN;
        loop {
            let free = moves_max.saturating_sub(moving.len());
            moving.extend(rooms.by_ref().take(free).map(|room| self.move_room(room)));
            let Some(has_moved) = moving.next().await else { return };
            moved.fetch_add(has_moved.into(), Ordering::Relaxed);
            let len_max = self.shell().read(|state, _| state.moved_len_max).max(1);
            moves_max =
                (moves_max + usize::from(has_moved)).min(MOVES_LEN_MAX / len_max).clamp(MOVES_MIN, MOVES_MAX);
        }
    }

    /// Moves a room, with retries. Returns whether it moved.
    async fn move_room(&self, room: RoomId) -> bool {
        for _ in 0..ATTEMPTS_MAX * self.mesh.waits.slowness {
            if self.try_move(&room, None).await {
                return true;
            }
            sleep(PAUSE).await;
        }
        false
    }

    /// Makes one attempt to move a room. `wished` is the node that the owner should pick.
    async fn try_move(&self, room: &RoomId, wished: Option<NodeId>) -> bool {
        let (sender, moved) = oneshot::channel();
        self.with(|state, now| {
            state.moves.insert(room.clone(), sender);
            if let Some(next) = wished {
                state.wishes.insert(room.key.clone(), next);
                // This node may be the owner.
                state.directory.handle_wish(&room.key, next);
            }
            state.directory.move_room(now, room.clone());
        });
        moved.await.unwrap_or(true)
    }

    pub(super) fn stop(&self, room: RoomId) {
        let id = room.clone();
        let node = self.weak.clone();
        let (is_stopping, stopped) = oneshot::channel::<()>();
        let on_stopped: OnStopped = Box::new(move |value| {
            change_node(&node, |state, now| {
                state.moved_len_max = state.moved_len_max.max(value.as_ref().map_or(0, Bytes::len));
                state.directory.handle_stopped(now, &id, value);
            });
            drop(is_stopping);
        });
        let stops = self.stops.clone();
        let node = self.weak.clone();
        tokio::spawn(async move {
            let _permit = stops.acquire().await;
            match node.upgrade().and_then(|node| node.room(&room)) {
                Some(room) => room.request_stop(on_stopped),
                None => on_stopped(None),
            }
            timeout(STOP_TIME, stopped).await.ok();
        });
    }

    /// Completes a move: the room continues at `next`, or here if that is `None`.
    pub(super) fn finish_move(&self, room: &RoomId, next: Option<RemoteRoom>) {
        let waiting = self.with(|state, _| {
            state.moved_count += usize::from(next.is_some());
            state.wishes.remove(&room.key);
            state.moves.remove(room)
        });
        let has_moved = next.is_some();
        if let Some(room) = self.room(room) {
            room.decide(next);
        }
        if let Some(waiting) = waiting {
            // The caller may have stopped waiting.
            waiting.send(has_moved).ok();
        }
    }
}

impl State {
    /// Encodes a message. A move request also names the preferred host, if there is one.
    pub(super) fn frame_with_wish(&self, message: RoomMessage) -> Frame {
        let wished = match &message {
            RoomMessage::Find(Find { key, mode: FindMode::Move(_), .. }) => self.wishes.get(key),
            _ => None,
        };
        let mut frame = frame_of(message);
        if let (Some(Said::Find(find)), Some(next)) = (&mut frame.said, wished) {
            find.next = next.0;
        }
        frame
    }

    /// Handles another node's message, including any preferred host in its frame.
    pub(super) fn handle_message(&mut self, now: Time, from: NodeId, message: RoomMessage, said: &Said) {
        if let (RoomMessage::Find(find), Said::Find(frame::Find { next: next @ 1.., .. })) = (&message, said)
        {
            self.directory.handle_wish(&find.key, NodeId(*next));
        }
        self.directory.handle_message(now, from, message);
    }
}

#[cfg(test)]
mod tests;
