//! Health checks for this node: which services it has reached, its stores, and its voter's state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dunlin_links::{Cluster as Links, Peer};
use dunlin_registry::Health;
use dunlin_registry::nodes::{FaultKind, NodeFault, NodeRecord, RoomVersion};
use tokio::sync::oneshot;

use super::mesh::{Mesh, is_gate};
use crate::room::{LocalServices, StoreFailure};

impl Mesh {
    /// The services whose rooms have a version above 1.
    pub(super) fn versioned_rooms(&self) -> Vec<RoomVersion> {
        let services = self.router.parts().rooms.services(|service| service.versions().0 > 1);
        let versions = services.iter().map(|(name, service)| {
            let (reads, writes) = service.versions();
            let mut version = RoomVersion::default();
            version.service = name.to_string();
            version.reads = reads;
            version.writes = if service.count() > 0 { Some(writes) } else { None };
            version
        });
        versions.collect()
    }

    /// Checks both stores and the process of external rooms, and returns a fault for each one that fails.
    pub(super) async fn store_faults(&self) -> Vec<NodeFault> {
        let app = self.app.clone();
        let checking = async move {
            let Some(app) = app.upgrade() else { return Vec::new() };
            let Ok(routes) = app.own_routes() else { return Vec::new() };
            check_stores(&routes.parts().rooms).await
        };
        self.on_app_runtime(checking).await.unwrap_or_default()
    }

    /// Runs work that calls application code, such as a store, and so must not run on a link thread. Returns
    /// `None` if the node has stopped. Dropping the future cancels the work.
    pub(super) async fn on_app_runtime<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (mut sender, output) = oneshot::channel();
        // Don't use a tracked application task, because a shutdown would wait for it.
        self.router.parts().tasks.runtime()?.spawn(async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                output = work => drop(sender.send(output)),
            }
        });
        output.await.ok()
    }

    /// Returns why this node's voter stopped unexpectedly. `None` if it is running, or if there is no voter.
    pub(crate) fn voter_failure(&self) -> Option<String> {
        failure(&self.links.voter()?.registry().state().health)
    }

    /// Waits for the voter to stop unexpectedly, and returns the cause. Never returns without a voter.
    pub(crate) async fn voter_failed(&self) -> String {
        if let Some(mut state) = self.links.voter().map(dunlin_registry::Node::state) {
            // The state changes on every write. Waiting on the voter's own thread avoids waking the caller's.
            let (mut waiting, ended) = oneshot::channel::<()>();
            let mut watched = state.clone();
            self.spawn_vital(async move {
                tokio::select! {
                    biased;
                    () = waiting.closed() => {}
                    _ = watched.wait_for(|state| failure(&state.health).is_some()) => {}
                }
            });

            // That task also ends when the node stops.
            ended.await.ok();
            if let Ok(state) = state.wait_for(|state| failure(&state.health).is_some()).await
                && let Some(cause) = failure(&state.health)
            {
                return cause;
            }
        }

        std::future::pending().await
    }
}

async fn check_stores(rooms: &LocalServices) -> Vec<NodeFault> {
    let (saved, history) = tokio::join!(rooms.check_store(Duration::MAX), rooms.check_history_store());
    let service = history.as_ref().and_then(|failure| rooms.get(failure.services.first()?));
    let category = service.map_or("rooms", |service| service.table().options.category);
    let stores = [(FaultKind::RoomStore, "rooms", saved), (FaultKind::HistoryStore, category, history)];
    let faults = stores.into_iter().filter_map(|(kind, name, failure)| {
        let StoreFailure { cause, services } = failure?;
        Some(NodeFault::new(kind, &format!("its store for {name} is failing: {cause}"), services))
    });
    faults.chain(process_fault(rooms)).collect()
}

fn process_fault(rooms: &LocalServices) -> Option<NodeFault> {
    let external = rooms.services(|service| service.is_external());
    let failing =
        external.iter().filter_map(|(name, service)| Some((name.to_string(), service.external_fault()?)));
    let (services, reasons): (Vec<String>, Vec<String>) = failing.unzip();
    Some(NodeFault::new(FaultKind::RoomProcess, reasons.first()?, services))
}

fn failure(health: &Health) -> Option<String> {
    match health {
        Health::Stopped(cause) => cause.clone(),
        _ => None,
    }
}

/// Lists the other nodes' services that this gate hasn't reached since startup.
pub(crate) fn unreached_services(links: &Links) -> Vec<String> {
    let own = links.record();
    if !is_gate(own) {
        return Vec::new();
    }
    let mut has_been_reached: BTreeMap<String, bool> = BTreeMap::new();
    for peer in other_peers(links) {
        for service in peer.record().services.iter().filter(|service| !own.has(service)) {
            *has_been_reached.entry(service.clone()).or_default() |= peer.is_up() || peer.links() > 0;
        }
    }
    has_been_reached.into_iter().filter(|(_, is_reached)| !is_reached).map(|(service, _)| service).collect()
}

/// Lists the peers, except this node's previous process, whose record stays until its lease expires.
pub(crate) fn other_peers(links: &Links) -> impl Iterator<Item = Arc<Peer>> {
    let own = links.record();
    let is_own = |record: &NodeRecord| record.name == own.name && record.urls == own.urls;
    links.peers().into_iter().filter(move |peer| !is_own(&peer.record()))
}
