//! Moves rooms between this node and others: at shutdown, at an operator's request, or to balance load.
//!
//! The directory decides each step of the path in `crates/dunlin/docs/rooms.md`. This file queues the moves,
//! and performs the steps up to *take*. Read next: `follow.rs`.

mod attempts;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin_cluster_proto::rooms::RoomId;
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use dunlin_registry::nodes::NodeState;
use futures_util::StreamExt as _;
use futures_util::stream::{self, FuturesUnordered};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use self::attempts::Attempts;
use super::DistributedRooms;
use super::node::{RoomNode, change_node};
use crate::cluster::mesh::Mesh;
use crate::context::Directory as _;
use crate::room::{LocalService, OnStopped, RemoteRoom, is_large, run_decoding};

/// Number of concurrent moves at first, and for large rooms.
pub(super) const MOVES_MIN: usize = 64;
/// Maximum concurrent moves for small rooms, whose moves are dominated by round trips.
const MOVES_MAX: usize = 512;
/// Maximum number of rooms stopping at once. Links get to run between batches, so the next host can read some
/// rooms while this one serializes others.
pub(super) const STOPS_MAX: usize = 32;
/// After this time, a room that is still busy with a call no longer counts against that limit.
const STOP_TIME: Duration = Duration::from_millis(20);
/// Byte budget for concurrent moves beyond [`MOVES_MIN`], because small states have no flow control.
const MOVES_LEN_MAX: usize = 1 << 20;
/// The time between two attempts to move a room.
const PAUSE: Duration = Duration::from_millis(200);

/// One attempt to move a room.
pub(super) struct PendingMove {
    /// Reports whether the room moved.
    sender: oneshot::Sender<bool>,
    stage: Stage,
    /// Whether the room has stopped, and has a state that takes a while to send and read.
    pub(super) is_large: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The room's state is still here.
    Preparing,
    /// It stays here, and the attempt fails as soon as the room has stopped.
    Canceled,
    /// The next host may have it.
    Carried,
}

impl PendingMove {
    /// Keeps the room here, unless it is too late for that. Returns whether the room is sure to stay.
    pub(super) fn cancel(&mut self) -> bool {
        if self.stage == Stage::Preparing {
            self.stage = Stage::Canceled;
        }
        self.stage == Stage::Canceled
    }

    /// Returns whether the stopped room's state may be carried to its next host.
    fn begin_carry(&mut self, state_len: usize) -> bool {
        self.is_large = is_large(state_len);
        if self.stage == Stage::Preparing {
            self.stage = Stage::Carried;
        }
        self.stage == Stage::Carried
    }
}

impl DistributedRooms {
    /// Returns how many rooms have moved to other nodes since startup.
    pub(in crate::cluster) fn moved_count(&self) -> usize {
        self.node.as_ref().map_or(0, |node| node.shell().read(|state, _| state.moved_counts.values().sum()))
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
        // Beside a slow room, each move takes seconds, so small rooms must not wait for each other.
        let len_max = node.shell().read(|state, _| state.moved_len_max);
        let moves_max = MOVES_LEN_MAX.checked_div(len_max).unwrap_or_default().clamp(MOVES_MIN, MOVES_MAX);

        let moving = stream::iter(moves).for_each_concurrent(moves_max, |(room, next)| async move {
            if !node.shell().read(|state, _| state.moves.contains_key(&room)) {
                node.try_move(&room, Some(next)).await;
            }
        });
        moving.await;
    }
}

/// Lists the local rooms that can move and that another node could host, the most valuable first.
pub(super) fn movable_rooms(mesh: &Mesh) -> Vec<RoomId> {
    mesh.router.parts().rooms.movable(|service| has_other_host(mesh, service))
}

/// Whether another node runs `service` and isn't stopping. It may be unreachable, but within its lease.
pub(super) fn has_other_host(mesh: &Mesh, service: &str) -> bool {
    let may_return =
        |peer: &Peer| peer.outage().is_none_or(|outage| outage.since.elapsed() < mesh.waits.absence);
    let is_staying =
        |peer: &Arc<Peer>| peer.record().state() == NodeState::Up && (!peer.is_lost() || may_return(peer));
    mesh.links.peers_with(service).iter().any(is_staying)
        || mesh.nodes().absent().iter().any(|node| node.takes(service))
}

impl RoomNode {
    /// Starts the rooms' moves in their order, several at a time, and counts those that moved.
    pub(super) async fn move_all(&self, rooms: Vec<RoomId>, moved: &AtomicUsize) {
        let mut rooms = rooms.into_iter();
        let mut moving = FuturesUnordered::new();
        let mut moves_max = MOVES_MIN;

        loop {
            let free = moves_max.saturating_sub(moving.len());
            moving.extend(rooms.by_ref().take(free).map(|room| self.move_room(room)));

            let Some(has_moved) = moving.next().await else { return };
            moved.fetch_add(has_moved.into(), Ordering::Relaxed);

            // Each success allows one more concurrent move, within the byte budget for the largest room yet.
            let len_max = self.shell().read(|state, _| state.moved_len_max).max(1);
            moves_max =
                (moves_max + usize::from(has_moved)).min(MOVES_LEN_MAX / len_max).clamp(MOVES_MIN, MOVES_MAX);
        }
    }

    /// Moves a room, with retries. Returns whether it moved.
    async fn move_room(&self, room: RoomId) -> bool {
        let mut attempts = Attempts::new(self.mesh.waits.slowness);
        while attempts.are_left() {
            // In a long queue, many rooms end while they wait. Their retries would hold up the others.
            if !self.room(&room).is_some_and(|room| room.can_move()) {
                return false;
            }

            let began = Instant::now();
            if self.try_move(&room, None).await {
                return true;
            }
            attempts.handle_failure(began.elapsed());
            sleep(PAUSE).await;
        }
        false
    }

    /// Makes one attempt to move a room, to `preferred_host` if that can take it.
    async fn try_move(&self, room: &RoomId, preferred_host: Option<NodeId>) -> bool {
        let (sender, moved) = oneshot::channel();
        self.with(|state, now| {
            // The directory continues an attempt that is still running, so keep its stage.
            let carried = state.moves.get(room).filter(|pending| pending.stage == Stage::Carried);
            let stage = if carried.is_some() { Stage::Carried } else { Stage::Preparing };
            let is_large = carried.is_some_and(|pending| pending.is_large);
            state.moves.insert(room.clone(), PendingMove { sender, stage, is_large });

            state.directory.move_room(now, room.clone(), preferred_host);
        });
        moved.await.unwrap_or(true)
    }

    /// Stops a room, and passes its state to the directory, which carries it to the next host.
    pub(super) fn stop(&self, room: RoomId) {
        let id = room.clone();
        let node = self.weak.clone();
        let (is_stopping, stopped) = oneshot::channel::<()>();
        let on_stopped: OnStopped = Box::new(move |value| {
            change_node(&node, |state, now| {
                let len = value.as_ref().map_or(0, Bytes::len);
                state.moved_len_max = state.moved_len_max.max(len);
                let may_carry = state.moves.get_mut(&id).is_none_or(|pending| pending.begin_carry(len));
                state.directory.handle_stopped(now, &id, if may_carry { value } else { None });
            });
            drop(is_stopping);
        });

        // Hold a permit until the room has stopped, so that only `STOPS_MAX` rooms are packed at once.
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

    /// Decodes a room that was carried here. It runs only once the owner lets this node take it.
    pub(super) fn read(&self, room: RoomId, state: Bytes) {
        let service = self.service(&room);
        let node = self.weak.clone();

        // Use a task, because reading a large state takes a while.
        tokio::spawn(async move {
            let key = room.key.key.clone();
            let token = room.token;
            let state_len = state.len();
            let read = move |service: &dyn LocalService| service.read(&key, token, &state);
            let is_read = match service {
                Some(service) => run_decoding(service, state_len, read).await.unwrap_or(false),
                None => false,
            };
            change_node(&node, |state, now| state.directory.handle_read(now, &room, is_read));
        });
    }

    /// Starts the task of a room that was read, which then waits for its members to follow.
    pub(super) fn take(&self, room: &RoomId) {
        let followers = self.with(|state, _| {
            let from = state.directory.sender_of(room).unwrap_or_default();
            state.followers.entry(from).or_default().clone()
        });

        let service = self.service(room);
        let has_begun = service.is_some_and(|service| service.begin(&room.key.key, room.token, followers));
        self.with(|state, now| state.directory.handle_begun(now, room, has_begun));
    }

    /// Completes a move: the room continues at `next`, or here if that is `None`.
    pub(super) fn finish_move(&self, room: &RoomId, next: Option<RemoteRoom>) {
        // Tell the room first. Otherwise a shutdown could see it as neither moving nor moved, and so as lost.
        let has_moved = next.is_some();
        if let Some(room) = self.room(room) {
            room.finish_move(next);
        }

        let waiting = self.with(|state, _| {
            *state.moved_counts.entry(room.key.service.clone()).or_default() += usize::from(has_moved);
            state.moves.remove(room)
        });

        if let Some(waiting) = waiting {
            // The caller may have stopped waiting.
            waiting.sender.send(has_moved).ok();
        }
    }
}

#[cfg(test)]
mod tests;
