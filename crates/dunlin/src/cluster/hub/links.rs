//! Receives the events of `dunlin-links`, and builds the [`ClusterHub`] before the first link opens.
//!
//! Invariant: the application owns the hub, and the hub owns the links. So the links' reference back is
//! weak, and an event finds no hub only after the application has ended.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use dunlin_cluster_proto::frame::{Call, Frame, Outcome};
use dunlin_ids::NodeId;
use dunlin_links::core::IsolationRule;
use dunlin_links::{Cluster as Links, Host, IncomingLink, LinkHandler, Loss, Peer, Waits};
use dunlin_registry::nodes::{NodeFault, RoomVersion};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::ClusterHub;
use super::incoming::Handler;
use crate::cluster::mesh::copied_sessions::CopiedSessions;
use crate::cluster::mesh::dispatch::Dispatch;
use crate::cluster::mesh::gate_link::GateLink;
use crate::cluster::mesh::{Mesh, convert};
use crate::cluster::operators;
use crate::cluster::subsystem::Link;
use crate::cluster::threads::{Lane, LinkThreads};
use crate::context::{AppContext, Directory as _};
use crate::error::Error;
use crate::service::{BoxFuture, Router};

pub(crate) struct LinkEvents {
    hub: OnceLock<Weak<ClusterHub>>,
    /// `None` for an in-process node.
    pub(crate) threads: Option<LinkThreads>,
    isolation_rule: IsolationRule,
}

impl LinkEvents {
    pub(crate) const fn new(threads: Option<LinkThreads>, isolation_rule: IsolationRule) -> Self {
        Self { hub: OnceLock::new(), threads, isolation_rule }
    }

    /// Builds the hub, and connects it to the application.
    pub(crate) fn attach(&self, app: &Arc<AppContext>, links: Arc<Links>, settings: HubSettings) {
        let HubSettings { router, dispatch, waits, is_balanced } = settings;
        let mesh = Mesh {
            app: Arc::downgrade(app),
            router,
            dispatch,
            record: Arc::new(links.record().clone()),
            links,
            waits,
            vital_runtime: self.threads.as_ref().and_then(LinkThreads::first).cloned(),
            gates: Mutex::default(),
            copied: CopiedSessions::default(),
            is_parting: AtomicBool::new(false),
        };

        let hub = Arc::new(ClusterHub::new(Arc::new(mesh), is_balanced));
        assert!(self.hub.set(Arc::downgrade(&hub)).is_ok(), "a node joins once");
        app.room_cluster.set(hub.rooms.clone()).ok();
        app.gate_cluster.set(hub.handovers.clone()).ok();
        app.cluster.set(hub).ok();
    }

    fn hub(&self) -> Option<Arc<ClusterHub>> {
        self.hub.get().expect("links open only after `attach`").upgrade()
    }
}

pub(crate) struct HubSettings {
    pub(crate) router: Router,
    pub(crate) dispatch: HashMap<String, Dispatch>,
    pub(crate) waits: Waits,
    pub(crate) is_balanced: bool,
}

impl Host for LinkEvents {
    fn accept(&self, link: Arc<IncomingLink>) -> Box<dyn LinkHandler> {
        let Some(hub) = self.hub() else { return Box::new(IgnoreFrames) };
        let Some(app) = hub.mesh.app.upgrade() else { return Box::new(IgnoreFrames) };
        let new_gate = || GateLink::new(&link, app, hub.links());
        let gate = hub.mesh.gates.lock().entry(link.node_id()).or_insert_with(new_gate).clone();
        Box::new(Handler::new(hub, gate, link))
    }

    fn runtime(&self) -> Option<Handle> {
        self.threads.as_ref()?.next().cloned()
    }

    fn defer(&self, work: Box<dyn FnOnce() + Send>) {
        Lane::current().run(work);
    }

    fn forget(&self, node: u64) {
        let (Some(hub), node) = (self.hub(), NodeId(node)) else { return };
        let gate = hub.mesh.gates.lock().remove(&node);
        if let Some(gate) = gate {
            hub.end_copies(&gate);
        }
        for subsystem in hub.subsystems() {
            subsystem.handle_gate_lost(node);
        }
    }

    fn leave(&self, peer: &Peer) {
        let Some(hub) = self.hub() else { return };
        // This is the only way in which a bridge reports a loss.
        if peer.record().is_bridged() {
            hub.handle_loss(peer, Loss::Sessions);
            // Only dunlin nodes may be left for its services, and those keep a stricter order.
            hub.routes.write().clear();
        }
        hub.mesh.copied.forget_node(peer.node_id());
    }

    fn lost(&self, peer: &Peer, loss: Loss) {
        let Some(hub) = self.hub() else { return };
        hub.handle_loss(peer, loss);
    }

    fn alive(&self, peer: &Peer) -> Vec<u64> {
        self.hub().map(|hub| hub.mesh.copied.known_to(peer.node_id())).unwrap_or_default()
    }

    fn linked(&self, peer: &Peer) {
        let Some(hub) = self.hub() else { return };
        for subsystem in hub.subsystems() {
            subsystem.handle_link(Link::To(peer.node_id()), true);
        }
        // A node of another version may differ in which routes name rooms.
        hub.rooms.orders.learn(&peer.record());
        hub.routes.write().clear();
    }

    fn unlinked(&self, peer: &Peer) {
        let Some(hub) = self.hub() else { return };
        for subsystem in hub.subsystems() {
            subsystem.handle_link(Link::To(peer.node_id()), false);
        }
    }

    fn respond(&self, call: Call) -> BoxFuture<'static, Outcome> {
        // An operator needs no link, so its request can precede `attach`.
        let hub = self.hub.get().map(Weak::upgrade);
        Box::pin(async move {
            convert::outcome(match hub {
                Some(Some(hub)) => operators::respond(&hub.mesh, &hub.rooms, &hub.balance, call).await,
                Some(None) => Err(Error::unavailable("the node is stopping")),
                None => Err(Error::unavailable("the node is starting")),
            })
        })
    }

    fn isolation_rule(&self) -> IsolationRule {
        self.isolation_rule
    }

    fn is_blocked(&self) -> bool {
        let app = self.hub().and_then(|hub| hub.mesh.app.upgrade());
        app.is_some_and(|app| app.inboxes.iter().all(|inbox| inbox.pulse.is_blocked()))
    }

    fn slow_rooms(&self) -> Vec<String> {
        self.hub().map(|hub| hub.mesh.router.parts().rooms.slow_room_names()).unwrap_or_default()
    }

    fn check_stores(&self) -> BoxFuture<'_, Vec<NodeFault>> {
        Box::pin(async {
            let Some(hub) = self.hub() else { return Vec::new() };
            hub.mesh.store_faults().await
        })
    }

    fn room_versions(&self) -> Vec<RoomVersion> {
        self.hub().map(|hub| hub.mesh.versioned_rooms()).unwrap_or_default()
    }

    fn check_rooms(&self) -> BoxFuture<'_, Option<NodeFault>> {
        let rooms = self.hub().map(|hub| hub.rooms.clone());
        Box::pin(async move { rooms?.check_readability().await })
    }

    fn login_view(&self) -> u64 {
        let logins = self.hub().and_then(|hub| hub.mesh.app.upgrade()?.logins.clone());
        logins.map_or(0, |logins| logins.shell().read(|state, _| state.directory.view()))
    }

    fn handle_peer_frame(&self, peer: &Arc<Peer>, frame: Frame) {
        let Some(hub) = self.hub() else { return };
        hub.handle_frame_of(peer, frame);
    }
}

/// Ignores all frames, because the application has ended.
struct IgnoreFrames;

impl LinkHandler for IgnoreFrames {
    fn handle_frame(&mut self, _frame: Frame) {}
}
