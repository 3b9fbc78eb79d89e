//! Lets nodes that speak another protocol take part in the cluster.
//!
//! A bridge implements [`ForeignNodes`] and translates between frames and the other protocol. A remote node
//! with services becomes a [`Peer`], and a remote gate an [`IncomingLink`], so the [`Host`] sees no
//! difference. `dunlin-nano` is the bridge to Go's nano.
//!
//! The URL scheme in a node's record selects the protocol: `http` and `https` use links, and all other
//! schemes go to the bridge.

use std::fmt;
use std::sync::Arc;

use dunlin_cluster_proto::frame::Answer;
use dunlin_ids::NodeId;
use dunlin_registry::Registry;
use dunlin_registry::nodes::{NodeRecord, NodeTable};
use futures_util::future::BoxFuture;
use http::Extensions;
use tokio::sync::{SetOnce, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::RoutesBuilder;

use crate::config::ClusterConfig;
use crate::core::Replay;
use crate::host::{Host, LinkHandler};
pub use crate::link::{BatchStream, FrameSender, redial_backoff};
use crate::link::{IncomingLink, Peer, Sequence, send_alive};
use crate::membership::Membership;
pub use crate::net::Connector;
use crate::net::host_and_port;
use crate::tls::Tls;
use crate::waits::Waits;

/// Starts a node's bridge.
pub type StartBridge = fn(LocalNode) -> Arc<dyn ForeignNodes>;

/// The nodes that use another protocol. An implementation translates between frames and that protocol.
pub trait ForeignNodes: fmt::Debug + Send + Sync + 'static {
    /// Adds the gRPC services of the other protocol to the node's port.
    fn add_services(&self, routes: &mut RoutesBuilder);

    /// Called when the node's port accepts a connection. Each request on it receives a copy of `extensions`.
    fn handle_connection(&self, extensions: &mut Extensions);

    /// Called once, after the node has registered.
    fn start(&self, registry: Arc<dyn Registry>, nodes: watch::Receiver<Arc<NodeTable>>);

    /// Returns the members of the foreign cluster that this node has joined. Their records are not in the
    /// registry.
    fn members(&self) -> watch::Receiver<Arc<Vec<NodeRecord>>>;

    /// Called when the membership changes. `nodes` is the full list, including [`members`](Self::members).
    fn handle_nodes(&self, nodes: &[&NodeRecord]);

    /// Connects to a foreign node that offers services, and stays connected until its peer is gone.
    fn connect(&self, record: &NodeRecord) -> Arc<Peer>;

    /// Notifies the foreign nodes that this node is leaving. Completes within a few seconds.
    fn leave(&self) -> BoxFuture<'_, ()>;
}

/// The node that a bridge belongs to.
#[derive(Clone)]
#[non_exhaustive]
pub struct LocalNode {
    /// The node's record at startup.
    pub record: NodeRecord,
    /// The node's configuration.
    pub config: ClusterConfig,
    /// Handles the frames of all links.
    pub host: Arc<dyn Host>,
    /// Connects to other nodes.
    pub connector: Connector,
    /// Canceled when the node stops.
    pub stop: CancellationToken,
    /// Tasks that the node waits for when it stops.
    pub tasks: TaskTracker,
    pub(crate) started_at: Instant,
    pub(crate) waits: Waits,
    pub(crate) membership: Arc<Membership>,
    /// Set once the host has received the node's handle.
    pub(crate) attached: Arc<SetOnce<()>>,
}

impl LocalNode {
    pub(crate) fn new(
        config: &ClusterConfig,
        record: NodeRecord,
        host: Arc<dyn Host>,
        tls: Option<Tls>,
    ) -> Self {
        let waits = config.timing.waits();
        Self {
            membership: Membership::new(record.node_id(), waits, host.isolation_rule()),
            waits,
            record,
            config: config.clone(),
            host,
            connector: Connector::with_tls(config, tls),
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
            started_at: Instant::now(),
            attached: Arc::default(),
        }
    }

    /// Address for other nodes, as `host:port`.
    #[must_use]
    pub fn addr(&self) -> &str {
        address(&self.record).unwrap_or_default()
    }

    /// Waits until the host can [`accept`](Self::accept) gates, or the node stops.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn wait_until_accepting(&self) {
        if !self.attached.initialized() {
            self.stop.run_until_cancelled(self.attached.wait()).await;
        }
    }

    /// Accepts a gate that calls this node's services. Returns a handler for incoming frames and a sender for
    /// outgoing ones.
    #[must_use]
    pub fn accept(&self, gate: NodeId, name: &str) -> (Box<dyn LinkHandler>, Arc<FrameSender>) {
        let sender = Arc::new(FrameSender::default());
        let link =
            IncomingLink::bridged(gate, name.to_owned(), Sequence::new(0, Replay::None, sender.clone()));
        (self.host.accept(Arc::new(link)), sender)
    }

    /// Ends a gate's sessions once its preceding frames have been handled. See [`Host::forget`].
    pub fn forget(&self, gate: NodeId) {
        let host = self.host.clone();
        self.host.defer(Box::new(move || host.forget(gate.0)));
    }
}

impl fmt::Debug for LocalNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalNode").field("record", &self.record).finish_non_exhaustive()
    }
}

/// The [`Peer`] for a foreign node. The bridge drives its connection state.
#[derive(Debug, Clone)]
pub struct BridgedPeer(Arc<Peer>);

impl BridgedPeer {
    /// Creates a disconnected peer whose call IDs start after `last_call`.
    #[must_use]
    pub fn new(record: NodeRecord, last_call: u64) -> Self {
        Self(Arc::new(Peer::with_calls_after(record, last_call)))
    }

    /// Returns the peer as the host sees it.
    #[must_use]
    pub const fn peer(&self) -> &Arc<Peer> {
        &self.0
    }

    /// Whether the node has left the cluster and no longer receives new calls.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        self.0.is_gone()
    }

    /// Marks the peer as connected. Returns its frame sender, with the list of live sessions queued first.
    #[must_use]
    pub fn connect(&self, node: &LocalNode) -> Arc<FrameSender> {
        let sender = Arc::new(FrameSender::default());
        self.0.begin(Sequence::new(0, Replay::None, sender.clone()));
        send_alive(&*node.host, &self.0);
        self.0.set_up();
        sender
    }

    /// Marks the peer as disconnected, and fails all pending calls.
    pub fn disconnect(&self) {
        self.0.end();
    }

    /// Handles the response to a call.
    pub fn handle_response(&self, response: Answer) {
        self.0.handle_response(response);
    }
}

/// The address in a node's record, as `host:port`.
#[must_use]
pub fn address(record: &NodeRecord) -> Option<&str> {
    record.urls.first().map(|url| host_and_port(url))
}
