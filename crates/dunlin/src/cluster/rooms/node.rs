//! Runs the room directory on this node.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::directory::{Placement, View};
use dunlin_cluster_proto::rooms::{
    FindMode, Found, HostOffer, Hosts, OpenError, RoomDirectory, RoomId, RoomKey, RoomOutput,
};
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState, NodeTable, RoomService, features};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, interval};

use super::DistributedRooms;
use super::moves::{PendingMove, STOPS_MAX};
use super::unfit::{spared_services, unfit_hosts};
use crate::cluster::lease::Leased;
use crate::cluster::mesh::{Mesh, convert};
use crate::cluster::owners::HasOwners;
use crate::cluster::subsystem::Link;
use crate::context::{Directory, DirectoryShell};
use crate::error::Result;
use crate::room::{Followers, LocalService, Pressure, RemoteRoom, Room};

/// How often this node reports its load to the owners. It reports at once when it becomes full, or has
/// space again.
const LOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The rooms that this node hosts, looks up and owns.
pub(in crate::cluster) struct RoomNode {
    pub(super) mesh: Arc<Mesh>,
    /// For the callbacks that rooms store.
    pub(super) weak: Weak<Self>,
    shell: DirectoryShell<State>,
    /// Limits how many rooms are stopping for a move at once.
    pub(super) stops: Arc<Semaphore>,
}

pub(in crate::cluster) struct State {
    pub(super) directory: RoomDirectory,
    /// Pending lookups.
    searches: HashMap<u64, oneshot::Sender<Found>>,
    pub(super) moves: HashMap<RoomId, PendingMove>,
    /// The largest serialized state of any room that has stopped for a move.
    pub(super) moved_len_max: usize,
    /// How many rooms of each service have moved to other nodes since startup.
    pub(super) moved_counts: BTreeMap<Arc<str>, usize>,
    /// Nodes that rooms have moved to, and that haven't been asked about the members yet.
    pub(super) next_hosts: BTreeSet<NodeId>,
    /// The members of rooms that have moved here, by their previous host.
    pub(super) followers: HashMap<NodeId, Followers>,
}

/// A directory change's effect on calls and rooms. It is applied after the lock is released.
pub(in crate::cluster) enum Effect {
    Notify(oneshot::Sender<Found>, Found),
    Room(RoomOutput),
}

/// Applies a change to the room directory, unless the node has stopped.
pub(super) fn change_node(node: &Weak<RoomNode>, change: impl FnOnce(&mut State, Time)) {
    if let Some(node) = node.upgrade() {
        node.with(change);
    }
}

impl DistributedRooms {
    /// Changes the room directory, if this node has one.
    pub(super) fn with_node<R>(&self, change: impl FnOnce(&mut State, Time) -> R) -> Option<R> {
        self.node.as_ref().map(|node| node.with(change))
    }
}

/// Guard that cancels a pending lookup when dropped.
struct Search<'a> {
    node: &'a RoomNode,
    id: u64,
}

impl Drop for Search<'_> {
    fn drop(&mut self) {
        self.node.with(|state, _| {
            if state.searches.remove(&self.id).is_some() {
                state.directory.forget(self.id);
            }
        });
    }
}

impl RoomNode {
    pub(super) fn new(mesh: Arc<Mesh>) -> Arc<Self> {
        let mut directory = RoomDirectory::new(mesh.id());
        directory.set_slowness(mesh.waits.slowness);
        directory.set_rollback_wait(mesh.waits.missing_host);
        for RoomService { name, .. } in &mesh.record.rooms {
            if mesh.router.parts().rooms.get(name).is_some_and(|service| service.is_saved()) {
                directory.add_saved_service(name);
            }
        }

        let state = State {
            directory,
            searches: HashMap::new(),
            moves: HashMap::new(),
            moved_len_max: 0,
            moved_counts: BTreeMap::new(),
            next_hosts: BTreeSet::new(),
            followers: HashMap::new(),
        };

        Arc::new_cyclic(|weak| Self {
            mesh,
            weak: weak.clone(),
            shell: DirectoryShell::new(state),
            stops: Arc::new(Semaphore::new(STOPS_MAX)),
        })
    }

    pub(super) async fn find(&self, key: RoomKey, mode: FindMode) -> Found {
        let (sender, found) = oneshot::channel();
        let id = self.with(|state, now| {
            let id = state.directory.find(now, key, mode);
            state.searches.insert(id, sender);
            id
        });
        let _search = Search { node: self, id };
        self.shell.result_of(found).await.unwrap_or(Found::Unavailable)
    }

    pub(super) async fn report_load(self: Arc<Self>) {
        let mut ticks = interval(LOAD_INTERVAL);
        let parts = self.mesh.router.parts();
        let monitor = &parts.rooms.monitor;
        loop {
            tokio::select! {
                biased;
                _ = ticks.tick() => {}
                () = monitor.changed() => {}
            }

            let busy = monitor.take_placement_load().min(RoomDirectory::LOAD_FULL / 4);
            let load = match monitor.pressure() {
                // This may be a single pause, so it only diverts rooms, and doesn't make the node full.
                _ if parts.tasks.are_room_threads_blocked() => RoomDirectory::LOAD_BLOCKED,
                Pressure::Normal => busy,
                Pressure::HeldUp | Pressure::Full => RoomDirectory::LOAD_FULL + busy,
                Pressure::OutOfMemory => RoomDirectory::LOAD_BLOCKED,
            };
            self.with(|state, now| state.directory.set_load(now, load));
        }
    }

    fn open(&self, room: &RoomId) {
        let id = room.clone();
        let node = self.weak.clone();
        let on_opened = move |result: Result<()>| {
            let result = result.map_err(|error| OpenError::Failed(convert::rejection(&error).into()));
            change_node(&node, |state, now| state.directory.handle_opened(now, &id, result));
        };
        let service = self.service(room);
        let opening = service.map(|service| service.open(&room.key.key, room.token, Box::new(on_opened)));
        let error = match opening {
            Some(Ok(())) => return,
            Some(Err(error)) if error.has_reason(&["node_full"]) => {
                OpenError::Failed(convert::rejection(&error).into())
            }
            Some(Err(_)) | None => OpenError::Rejected,
        };
        self.with(|state, now| state.directory.handle_opened(now, room, Err(error)));
    }

    pub(super) fn room(&self, room: &RoomId) -> Option<Room> {
        self.mesh.router.parts().rooms.room(&room.key.service, &room.key.key, room.token)
    }

    pub(super) fn service(&self, room: &RoomId) -> Option<Arc<dyn LocalService>> {
        self.mesh.router.parts().rooms.get(&room.key.service)
    }

    /// Whether other nodes ask this one where rooms are.
    pub(super) fn is_owner(&self) -> bool {
        self.shell.read(|state, _| state.directory.is_owner())
    }
}

impl Directory for RoomNode {
    type State = State;
    type Effect = Effect;

    fn shell(&self) -> &DirectoryShell<State> {
        &self.shell
    }

    fn next_timeout(state: &State) -> Option<Time> {
        state.directory.next_timeout()
    }

    fn handle_timeout(state: &mut State, now: Time) {
        state.directory.handle_timeout(now);
    }

    fn take_effects(&self, state: &mut State, _now: Time) -> Vec<Effect> {
        let mut effects = Vec::new();
        while let Some(output) = state.directory.poll_output() {
            match output {
                RoomOutput::Send { to, message } => {
                    self.mesh.send_directory(to, message.is_from_opener(), message.into());
                }
                RoomOutput::Found { search, found } => {
                    let waiting = state.searches.remove(&search);
                    effects.extend(waiting.map(|waiting| Effect::Notify(waiting, found)));
                }
                output => effects.push(Effect::Room(output)),
            }
        }
        effects
    }

    fn apply(&self, effect: Effect) {
        let output = match effect {
            // The caller may have stopped waiting.
            Effect::Notify(search, found) => return drop(search.send(found)),
            Effect::Room(output) => output,
        };

        match output {
            RoomOutput::Open(room) => self.open(&room),
            RoomOutput::End(room) => {
                if let Some(room) = self.room(&room) {
                    room.supersede();
                }
            }
            RoomOutput::Confirmed(room) => {
                if let Some(room) = self.room(&room) {
                    room.resume();
                }
            }
            RoomOutput::Discard(room) => {
                if let Some(service) = self.service(&room) {
                    service.discard(&room.key.key, room.token);
                }
            }

            // The steps of a move, in their order.
            RoomOutput::Stop(room) => self.stop(room),
            RoomOutput::Read { room, state } => self.read(room, state),
            RoomOutput::Begin(room) => self.take(&room),
            RoomOutput::Moved { room, host, token } => {
                let service = room.key.service.clone();
                let key = room.key.key.clone();
                self.with(|state, _| state.next_hosts.insert(host));
                self.finish_move(&room, Some(RemoteRoom { service, key, token, host }));
            }
            RoomOutput::Kept(room) => self.finish_move(&room, None),

            RoomOutput::Send { .. } | RoomOutput::Found { .. } => {}
        }
    }
}

impl HasOwners for RoomNode {
    const KEY: &'static str = "directory/rooms";

    fn candidates(nodes: &NodeTable) -> Vec<NodeId> {
        nodes.fit_owners(|node| node.can(features::ROOMS))
    }

    fn handle_nodes(&self, nodes: &NodeTable) {
        // A joining node has no rooms yet.
        let hosts =
            nodes.iter().filter(|node| node.can(features::ROOMS) && node.state() != NodeState::Joining);
        let names = |node: &NodeRecord, is_meant: fn(&RoomService) -> bool| {
            let services = node.rooms.iter().filter(|service| is_meant(service));
            services.map(|service| service.name.as_str().into()).collect()
        };
        let offer = |node: &NodeRecord| HostOffer {
            services: names(node, |_| true),
            strict: names(node, |service| service.is_strict),
            takes_new: node.state() == NodeState::Up,
        };

        self.with(|state, _| {
            state.next_hosts.retain(|host| nodes.get(*host).is_some());
            state.followers.retain(|host, _| nodes.get(*host).is_some());
        });

        let hosts: Hosts = hosts.map(|node| (node.node_id(), offer(node))).collect();
        let mut unfit = unfit_hosts(nodes);
        unfit.spared = spared_services(&self.mesh.links, &self.mesh.waits);
        self.with(|state, now| {
            state.directory.handle_records(now, nodes.revision(), nodes.create_revisions().clone());
            state.directory.handle_unfit(now, unfit);
            state.directory.handle_hosts(now, &Arc::new(hosts));
        });
    }

    fn handle_link(state: &mut State, now: Time, link: Link, is_up: bool) {
        match link {
            Link::To(peer) => state.directory.handle_link(now, peer, is_up),
            Link::From(gate) => state.directory.handle_host_link(now, gate, is_up),
        }
    }

    fn handle_view(&self, view: View) {
        let placement = Arc::new(Placement::new(view));
        self.with(|state, now| state.directory.handle_view(now, &placement));
    }
}

impl Leased for RoomNode {
    fn is_cut_off(&self) -> bool {
        self.shell.read(|state, now| state.directory.is_cut_off(now))
    }

    fn handle_renewed(&self, until: Instant, view: u64) {
        self.with(|state, now| state.directory.handle_renewed(now, self.shell.time_of(until), view));
    }
}
