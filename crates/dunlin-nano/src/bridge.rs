//! The node-facing interface of the bridge.

use std::sync::Arc;

use dunlin_links::Peer;
use dunlin_links::bridge::{ForeignNodes, LocalNode, address};
use dunlin_registry::Registry;
use dunlin_registry::nodes::{NodeRecord, NodeTable};
use futures_util::future::BoxFuture;
use http::Extensions;
use tokio::sync::watch;
use tonic::service::RoutesBuilder;

use crate::backends::Backends;
use crate::convert::is_nano;
use crate::gates::{CallerConnection, Gates, NodeIds};
use crate::master::Master;
use crate::membership::Membership;
use crate::routing::Routing;
use crate::{master, member, membership};

/// Starts a node's bridge. Pass this function as `StartOptions::bridge` in `dunlin-links`.
#[must_use]
pub fn start(node: LocalNode) -> Arc<dyn ForeignNodes> {
    let node = Arc::new(node);
    Arc::new(NanoBridge {
        backends: Backends::new(node.clone()),
        gates: Gates::new(node.clone()),
        master: Master::new(node.clone()),
        membership: Arc::new(Membership::new(node.clone())),
        node,
    })
}

#[derive(Debug)]
struct NanoBridge {
    node: Arc<LocalNode>,
    backends: Arc<Backends>,
    gates: Arc<Gates>,
    master: Arc<Master>,
    membership: Arc<Membership>,
}

impl ForeignNodes for NanoBridge {
    fn add_services(&self, routes: &mut RoutesBuilder) {
        let backends = self.backends.clone();
        let gates = self.gates.clone();
        let routing = Routing { node: self.node.clone(), backends, gates };
        routes.add_service(master::service(self.master.clone()));
        routes.add_service(member::service(routing.clone(), self.membership.clone()));
        routes.add_service(routing.service());
    }

    fn handle_connection(&self, extensions: &mut Extensions) {
        extensions.insert(CallerConnection::new());
    }

    fn start(&self, registry: Arc<dyn Registry>, nodes: watch::Receiver<Arc<NodeTable>>) {
        self.master.start(registry, nodes);
        if let Some(master) = self.node.config.nano_master.clone() {
            self.node.tasks.spawn(membership::run(self.membership.clone(), master));
        }
    }

    fn members(&self) -> watch::Receiver<Arc<Vec<NodeRecord>>> {
        self.membership.subscribe()
    }

    fn handle_nodes(&self, nodes: &[&NodeRecord]) {
        let mut by_addr = NodeIds::new();
        for node in nodes.iter().filter(|node| is_nano(node)) {
            if let Some(addr) = address(node) {
                by_addr.entry(addr.to_owned()).or_default().insert(node.node_id());
            }
        }
        self.gates.handle_nodes(&by_addr);
        self.gates.siblings.handle_nodes(nodes);
    }

    fn connect(&self, record: &NodeRecord) -> Arc<Peer> {
        self.backends.add(record)
    }

    fn leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            tokio::join!(self.master.leave(), self.membership.leave());
            // This comes last, so that clients that reconnect at once aren't sent here again.
            self.gates.leave().await;
        })
    }
}
