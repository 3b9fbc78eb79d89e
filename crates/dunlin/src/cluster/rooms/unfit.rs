//! Handles *unfit* (unhealthy) hosts: which ones the owners avoid, and how this node moves its rooms away.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use dunlin_cluster_proto::rooms::Unfit;
use dunlin_ids::NodeId;
use dunlin_links::{Cluster as Links, Waits};
use dunlin_registry::nodes::{NodeRecord, NodeState, NodeTable, features};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::moves::movable_rooms;
use super::node::RoomNode;

/// Time between attempts to move the remaining rooms.
const PAUSE: Duration = Duration::from_secs(2);

/// Returns the feature flag that announces that this service's rooms can continue from a store.
pub(crate) fn stored_feature(service: &str) -> String {
    [features::STORED_PREFIX, service].concat()
}

/// Lists the hosts that are absent, or unhealthy for some of their room services.
pub(super) fn unfit_hosts(nodes: &NodeTable) -> Unfit {
    let mut unfit = Unfit::default();
    for node in nodes.iter().filter(|node| node.state() == NodeState::Up) {
        let id = node.node_id();
        if nodes.is_cut_off(id) {
            unfit.cut_off.insert(id);
        }
        for service in node.rooms.iter().filter(|service| !nodes.is_fit_for(id, &service.name)) {
            unfit.avoided.entry(service.name.as_str().into()).or_default().insert(id);
        }
    }

    let absent = nodes.absent().iter().filter(|node| !node.rooms.is_empty());
    unfit.absent = absent.map(|node| (node.node_id(), in_memory(node, nodes))).collect();
    unfit
}

/// Lists this node's services whose rooms no owner can have replaced in a recent absence.
pub(super) fn spared_services(links: &Links, waits: &Waits) -> BTreeSet<Arc<str>> {
    // A host that owes this node a report after its return has sent it or is gone well within this period.
    let has_kept_rooms =
        links.lease().borrow().has_kept_rooms(Instant::now().into_std(), 3 * waits.replacement);
    if has_kept_rooms { in_memory(links.record(), &links.nodes()) } else { BTreeSet::new() }
}

/// Lists the services whose rooms exist only in a node's memory.
fn in_memory(node: &NodeRecord, nodes: &NodeTable) -> BTreeSet<Arc<str>> {
    // During a rollout that adds a store, only some of a service's hosts have it.
    let is_stored = |feature: &str| nodes.iter().chain([node]).any(|node| node.can(feature));
    let services = node.rooms.iter().filter(|service| !is_stored(&stored_feature(&service.name)));
    services.map(|service| service.name.as_str().into()).collect()
}

impl RoomNode {
    /// Moves rooms away whenever this node is unhealthy for their service. Runs until the node stops.
    pub(super) async fn move_while_unfit(
        self: Arc<Self>,
        id: NodeId,
        mut nodes: watch::Receiver<Arc<NodeTable>>,
    ) {
        loop {
            let services = services_to_leave(&nodes.borrow_and_update(), id);
            // Once the node starts draining, the list is empty, and the shutdown moves the rooms.
            let changed = nodes.wait_for(|nodes| services_to_leave(nodes, id) != services);
            tokio::select! {
                biased;
                is_over = async { changed.await.is_err() } => if is_over { return },
                () = self.keep_moving(&services), if !services.is_empty() => return,
            }
        }
    }

    async fn keep_moving(&self, services: &[String]) {
        loop {
            let mut rooms = movable_rooms(&self.mesh);
            rooms.retain(|room| services.iter().any(|service| **service == *room.key.service));
            let count = rooms.len();
            let moved = AtomicUsize::new(0);
            self.move_all(rooms, &moved).await;
            if let moved @ 1.. = moved.into_inner() {
                tracing::info!(
                    moved,
                    count,
                    "moved rooms to other nodes because this node is unfit (unhealthy)"
                );
            }
            sleep(PAUSE).await;
        }
    }
}

fn services_to_leave(nodes: &NodeTable, id: NodeId) -> Vec<String> {
    let services = nodes.get(id).into_iter().flat_map(|node| &node.rooms).map(|service| &service.name);
    services.filter(|service| nodes.must_hand_over(id, service)).cloned().collect()
}
