//! Keeps nodes with different cluster protocols apart.
//!
//! A node looks for them three times: before it starts anything ([`check_protocol`]), before it writes its
//! record, and afterward, in case another node is starting at the same time. From then on they are missing
//! from its node table, and `core/incompatible.rs` decides who stops.

use std::sync::Arc;

use dunlin_files::chain;
use dunlin_ids::NodeId;
use dunlin_rafthost::limits::VOTER_ASK_TIMEOUT;
use dunlin_registry::grpc::RemoteRegistry;
use dunlin_registry::nodes::{NodeRecord, NodeTable, Nodes, ProtocolMismatch, ask_to_stop, find_mismatch};
use dunlin_registry::{Consistency, Registry};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::config::ClusterConfig;
use crate::core::IncompatibleNodes;
use crate::error::StartError;
use crate::net::Connector;
use crate::settings;
use crate::tls::Tls;

/// Checks that the cluster doesn't run another protocol, without opening a port, a directory or a link.
///
/// A cluster that can't be reached passes. A node checks again when it joins, and reports that failure then.
///
/// # Errors
///
/// [`StartError::Protocol`], or [`StartError::Tls`] if the node's certificates are unusable.
///
/// # Cancel safety
///
/// Cancel safe.
pub fn check_protocol(config: &ClusterConfig) -> BoxFuture<'_, Result<(), StartError>> {
    // Boxed, so that each calling crate does not compile it again.
    async move {
        let mismatch = match &config.registry {
            Some(registry) => ask_registry(config, registry).await,
            None => ask_voters(config).await?,
        };
        mismatch.map_or(Ok(()), |mismatch| Err(mismatch.into()))
    }
    .boxed()
}

async fn ask_registry(config: &ClusterConfig, registry: &Arc<dyn Registry>) -> Option<ProtocolMismatch> {
    let waits = config.timing.waits();
    timeout(waits.progress, Nodes::read(registry, Consistency::Linearizable)).await.ok()?.ok()?;
    find_mismatch(registry, waits.expiry).await.ok()?
}

/// A voter can read the registry only after it has joined the Raft group, so this asks the other voters.
async fn ask_voters(config: &ClusterConfig) -> Result<Option<ProtocolMismatch>, StartError> {
    let tls = config.tls.as_ref().map(Tls::load).transpose().map_err(|e| StartError::Tls(Arc::new(e)))?;
    let connector = Connector::with_tls(config, tls);

    let own_id = config.voter.as_ref().map(|voter| voter.id);
    let others = config.voters.iter().filter(|voter| Some(voter.id) != own_id);
    let channels = others.flat_map(|voter| &voter.urls).map(|url| connector.lazy_channel(url));
    let Ok(voters) = RemoteRegistry::over(channels) else { return Ok(None) };
    Ok(voters.with_timeout(VOTER_ASK_TIMEOUT).protocol_mismatch().await)
}

/// The registry's records, without those of nodes that have another protocol or conflicting settings.
pub(crate) struct CompatibleNodes {
    own: NodeRecord,
    all: Arc<NodeTable>,
    compatible: Arc<NodeTable>,
}

impl CompatibleNodes {
    pub(crate) fn new(own: NodeRecord) -> Self {
        Self { own, all: Arc::default(), compatible: Arc::default() }
    }

    /// Returns the same `Arc` until `all` changes, because the roster takes each new one for a change.
    pub(crate) fn among(&mut self, all: Arc<NodeTable>) -> Arc<NodeTable> {
        if !Arc::ptr_eq(&self.all, &all) {
            let own = &self.own;
            let fits = |node: &NodeRecord| ProtocolMismatch::of(node).is_none() && settings::agree(own, node);
            self.compatible = all.clone();
            if !all.iter().all(fits) {
                Arc::make_mut(&mut self.compatible).retain(fits);
            }
            self.all = all;
        }
        self.compatible.clone()
    }
}

/// Asks each node that starts with another protocol to stop. Returns if this node must stop instead, or with
/// `None` when the records end.
pub(crate) async fn keep_apart(
    own: NodeId,
    mut tables: watch::Receiver<Arc<NodeTable>>,
    registry: impl Registry,
) -> Option<ProtocolMismatch> {
    let mut incompatible = IncompatibleNodes::default();
    loop {
        let table = tables.borrow_and_update().clone();
        let records: Vec<_> = table.iter().collect();

        for (node, mismatch) in incompatible.handle_records(&records) {
            tracing::error!(error = %mismatch, "a node with another cluster protocol has started; stopping it");
            if let Err(error) = ask_to_stop(&registry, node).await {
                let error = chain(&error);
                tracing::error!(
                    node = mismatch.node,
                    error,
                    "cannot ask that node to stop; stop it manually"
                );
            }
        }

        if let Some(mismatch) = incompatible.lost_mismatch(own, &records) {
            return Some(mismatch);
        }
        tables.changed().await.ok()?;
    }
}
