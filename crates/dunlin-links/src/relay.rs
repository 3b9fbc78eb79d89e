//! Carries the requests of a `RelayedRegistry` to other nodes.
//!
//! They use a dedicated connection instead of a link, because a backend has no links to gates.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_ids::NodeId;
use dunlin_registry::relay::Relay;
use futures_util::future::BoxFuture;
use tonic::transport::Channel;

use crate::bridge::LocalNode;
use crate::link::{RELAY_ROUTE, ask_built_in};

#[derive(Debug)]
struct NodeRelay {
    from: NodeId,
    name: String,
    channel: Channel,
}

/// Returns one relay per address of every other dunlin node. Each connects on its first request.
pub(crate) fn relays(node: &LocalNode) -> Vec<Arc<dyn Relay>> {
    let from = node.record.node_id();
    let table = node.membership.table.borrow().clone();
    let mut relays: Vec<Arc<dyn Relay>> = Vec::new();
    for other in table.iter().filter(|other| other.node_id() != from && !other.is_bridged()) {
        for url in &other.urls {
            let channel = node.connector.lazy_channel(url);
            relays.push(Arc::new(NodeRelay { from, name: other.name.clone(), channel }));
        }
    }
    relays
}

impl Relay for NodeRelay {
    fn name(&self) -> &str {
        &self.name
    }

    fn send(&self, request: Bytes, timeout: Duration) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(ask_built_in(self.channel.clone(), self.from, RELAY_ROUTE, request, timeout))
    }
}
