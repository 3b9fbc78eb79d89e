//! The nodes that this one dials: all registered nodes with services, plus any for which a link was
//! requested.
//!
//! Invariant: there is at most one peer per node. The host is notified that a peer has left before a new one
//! is created for the same node.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use dunlin_ids::NodeId;
use dunlin_registry::nodes::{NodeRecord, NodeState, NodeTable, features};
use parking_lot::RwLock;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::bridge::{ForeignNodes, address};
use crate::limits::RESTART_TIME_MAX;
use crate::link::{Dialer, Peer, keep_connected};

/// The node-wide peer table. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedPeers {
    table: Arc<RwLock<Peers>>,
    /// Nodes without services that this one must dial. The updater watches this set.
    requested: watch::Sender<BTreeSet<NodeId>>,
    /// Counts table updates.
    updates: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct Peers {
    by_id: BTreeMap<NodeId, Arc<Peer>>,
    /// Nodes that have left the registry, and whose links have not ended yet.
    leaving: BTreeMap<NodeId, Arc<Peer>>,
    by_service: HashMap<String, Arc<[Arc<Peer>]>>,
    /// The services of nodes that shut down gracefully, lost only their record or were removed early. Each
    /// counts as restarting until its deadline.
    stopped: HashMap<String, Instant>,
}

impl SharedPeers {
    pub(crate) fn all(&self) -> Vec<Arc<Peer>> {
        self.table.read().by_id.values().cloned().collect()
    }

    /// The linked nodes, including those that have left the registry.
    pub(crate) fn linked(&self) -> Vec<NodeId> {
        let peers = self.table.read();
        let all = peers.by_id.iter().chain(&peers.leaving);
        all.filter(|(_, peer)| peer.has_link()).map(|(id, _)| *id).collect()
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<Arc<Peer>> {
        self.table.read().by_id.get(&id).cloned()
    }

    /// Like [`get`](Self::get), but includes a node whose record has expired while its link is still open.
    pub(crate) fn get_or_expired(&self, id: NodeId) -> Option<Arc<Peer>> {
        let peers = self.table.read();
        if let Some(peer) = peers.by_id.get(&id) {
            return Some(peer.clone());
        }
        let peer = peers.leaving.get(&id)?;
        if peer.record().state() == NodeState::Up { Some(peer.clone()) } else { None }
    }

    pub(crate) fn is_lost(&self, id: NodeId) -> bool {
        let peers = self.table.read();
        let stopping = match peers.leaving.get(&id) {
            Some(peer) if peer.record().state() != NodeState::Up => Some(peer),
            _ => None,
        };
        peers.by_id.get(&id).or(stopping).is_none_or(|peer| peer.is_known_lost())
    }

    /// Dials a node until it leaves the registry, even if it has no services.
    pub(crate) fn keep_dialing(&self, id: NodeId) {
        self.requested.send_if_modified(|requested| requested.insert(id));
    }

    /// Returns a node's peer, and keeps dialing it until it leaves the registry. Returns `None` if the node
    /// stops.
    pub(crate) async fn request(&self, id: NodeId) -> Option<Arc<Peer>> {
        let mut updates = self.updates.subscribe();
        self.keep_dialing(id);
        loop {
            if let Some(peer) = self.get(id) {
                return Some(peer);
            }
            updates.changed().await.ok()?;
        }
    }

    pub(crate) fn with_service(&self, service: &str) -> Arc<[Arc<Peer>]> {
        self.table.read().by_service.get(service).cloned().unwrap_or_default()
    }

    /// Whether no peer offers a service, and the last one that did recently shut down gracefully or lost its
    /// record while running.
    pub(crate) fn is_restarting(&self, service: &str) -> bool {
        let peers = self.table.read();
        let is_recent = |until: &Instant| Instant::now() < *until;
        !peers.by_service.contains_key(service) && peers.stopped.get(service).is_some_and(is_recent)
    }
}

impl Peers {
    /// Removes the peers of nodes that have left the registry. Their links linger briefly, so that in-flight
    /// calls complete and a node that registers again loses nothing.
    fn remove_gone(&mut self, present: &HashSet<NodeId>, lease_ttl: Duration) {
        let Self { by_id, leaving, stopped, .. } = self;
        let now = Instant::now();
        stopped.retain(|_, until| now < *until);

        by_id.retain(|id, peer| {
            if present.contains(id) {
                return true;
            }
            peer.set_gone(true);
            let record = peer.record();

            let is_expected = record.state() == NodeState::Draining || (peer.is_up() && !record.is_bridged());
            // An early removal must not turn the 503 of a crashed node's routes into a 404 any sooner.
            if is_expected || record.can(features::RESPONDS) {
                let time = if is_expected { RESTART_TIME_MAX } else { lease_ttl };
                for service in &record.services {
                    let until = stopped.entry(service.clone()).or_insert(now);
                    *until = (now + time).max(*until);
                }
            }

            // The bridge manages its own peers' connections.
            if !record.is_bridged() {
                leaving.insert(*id, peer.clone());
            }
            false
        });
    }

    fn index_services(&mut self) {
        let mut by_service: HashMap<String, Vec<Arc<Peer>>> = HashMap::new();
        for peer in self.by_id.values() {
            for service in &peer.record().services {
                by_service.entry(service.clone()).or_default().push(peer.clone());
            }
        }
        self.by_service = by_service.into_iter().map(|(service, peers)| (service, peers.into())).collect();
    }
}

/// Updates the peers when the membership changes, and maintains links to them.
#[derive(Clone)]
pub(crate) struct PeerUpdater {
    dialer: Arc<Dialer>,
    bridge: Option<Arc<dyn ForeignNodes>>,
    peers: SharedPeers,
}

impl PeerUpdater {
    pub(crate) fn new(dialer: Dialer, bridge: Option<Arc<dyn ForeignNodes>>, peers: SharedPeers) -> Self {
        Self { dialer: Arc::new(dialer), bridge, peers }
    }

    /// Creates the initial peers, and updates them until the node stops.
    pub(crate) fn start(self, nodes: watch::Receiver<Arc<NodeTable>>) {
        let table = nodes.borrow().clone();
        self.update(&table, &[]);
        self.dialer.node.tasks.clone().spawn(self.run(nodes));
    }

    async fn run(self, mut nodes: watch::Receiver<Arc<NodeTable>>) {
        // Without a bridge there are no other members. The sender is kept, since a closed channel would end
        // the loop.
        let (_sender, none) = watch::channel(Arc::default());
        let mut members = self.bridge.as_ref().map_or(none, |bridge| bridge.members());
        let mut requested = self.peers.requested.subscribe();

        let updating = async {
            loop {
                requested.mark_unchanged();
                let table = nodes.borrow_and_update().clone();
                let others = members.borrow_and_update().clone();
                self.update(&table, &others);

                let is_over = tokio::select! {
                    changed = nodes.changed() => changed.is_err(),
                    changed = members.changed() => changed.is_err(),
                    changed = requested.changed() => changed.is_err(),
                };
                if is_over {
                    return;
                }
            }
        };
        self.dialer.node.stop.run_until_cancelled(updating).await;
    }

    /// Applies the registered nodes and the bridge's members.
    fn update(&self, table: &NodeTable, members: &[NodeRecord]) {
        let known: BTreeSet<&str> = table.iter().filter_map(address).collect();
        let is_new = |node: &&NodeRecord| address(node).is_some_and(|addr| !known.contains(addr));
        let nodes: Vec<&NodeRecord> = table.iter().chain(members.iter().filter(is_new)).collect();
        if let Some(bridge) = &self.bridge {
            bridge.handle_nodes(&nodes);
        }

        let owners = table.owners();
        let present: HashSet<NodeId> = nodes.iter().map(|node| node.node_id()).collect();
        self.peers.requested.send_if_modified(|requested| {
            requested.retain(|id| present.contains(id));
            false
        });
        let requested = self.peers.requested.borrow().clone();
        let is_needed = |node: &NodeRecord| {
            !node.services.is_empty()
                || owners.contains(&node.node_id())
                || requested.contains(&node.node_id())
        };

        let mut peers = self.peers.table.write();
        for record in &nodes {
            if record.id != self.dialer.me.node && is_needed(record) {
                self.add(&mut peers, record);
            }
        }
        peers.remove_gone(&present, self.dialer.node.waits.outage);
        peers.index_services();
        drop(peers);
        self.peers.updates.send_modify(|count| *count += 1);
    }

    /// Adds a peer for a record, or updates the existing one.
    fn add(&self, peers: &mut Peers, record: &NodeRecord) {
        let id = record.node_id();
        if let Some(peer) = peers.by_id.get(&id) {
            return peer.set_record(record);
        }

        let peer = match (record.is_bridged(), &self.bridge) {
            (true, Some(bridge)) => bridge.connect(record),
            // This node does not speak the peer's protocol.
            (true, None) => return,
            (false, _) => match peers.leaving.remove(&id) {
                // The record had expired. If the link survived, the peer still holds its copies of this
                // node's sessions.
                Some(peer) => {
                    peer.set_record(record);
                    peer.set_gone(false);
                    peer
                }
                None => {
                    let peer = Arc::new(Peer::new(record.clone()));
                    let runtime = self.dialer.node.host.runtime().unwrap_or_else(Handle::current);
                    self.dialer.node.tasks.spawn_on(self.clone().keep(peer.clone()), &runtime);
                    peer
                }
            },
        };
        peers.by_id.insert(id, peer);
    }

    /// Maintains a link to a peer until the node leaves the registry.
    async fn keep(self, peer: Arc<Peer>) {
        loop {
            keep_connected(&self.dialer, &peer).await;
            if self.leave(&peer) {
                return;
            }
        }
    }

    /// Removes a peer whose links have ended. Returns `false` if its node has just come back to the registry.
    fn leave(&self, peer: &Arc<Peer>) -> bool {
        // Hold the lock until the host is notified: if the node returns later, it gets a new peer.
        let mut peers = self.peers.table.write();
        if !peer.is_gone() && !self.dialer.node.stop.is_cancelled() {
            return false;
        }
        peers.leaving.remove(&peer.node_id());
        self.dialer.node.host.leave(peer);
        true
    }
}
