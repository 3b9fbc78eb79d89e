//! Reports missing links to the registry, so that operators see them on every node.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use dunlin_files::chain;
use dunlin_ids::NodeId;
use dunlin_registry::Registry;
use dunlin_registry::nodes::{Announced, MissingLink, NodeRecord, NodeState, report_missing_links};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::limits::REPORT_INTERVAL;
use crate::link::{Outage, Peer};
use crate::peers::SharedPeers;
use crate::waits::Waits;

/// Compares the peers without a link with those in the last report.
pub(crate) struct Reporter {
    registry: Arc<dyn Registry>,
    peers: SharedPeers,
    /// This node's record. It changes when the node registers again after losing its lease, which also
    /// deletes its report.
    record: watch::Receiver<NodeRecord>,
    /// The shortest outage that is reported. Crashed nodes leave the registry sooner than that.
    outage_min: Duration,
}

impl Reporter {
    pub(crate) fn new(
        waits: Waits,
        registry: &Arc<dyn Registry>,
        announced: &Announced,
        peers: &SharedPeers,
    ) -> Self {
        Self {
            registry: registry.clone(),
            peers: peers.clone(),
            record: announced.subscribe(),
            outage_min: waits.outage * 2,
        }
    }

    /// Reports until the node stops.
    pub(crate) async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.report()).await;
    }

    async fn report(mut self) {
        // `None` while the content of the registry is unknown.
        let mut reported = Some(Vec::new());
        loop {
            sleep(REPORT_INTERVAL).await;
            let Ok(is_announced_again) = self.record.has_changed() else { return };
            let missing = self.missing();
            let is_lost = is_announced_again && !missing.is_empty();
            if !is_lost && reported.as_ref() == Some(&missing) {
                continue;
            }

            let id = self.record.borrow_and_update().node_id();
            let links = missing.iter().map(|(to, outage)| {
                let since = SystemTime::now().checked_sub(outage.since.elapsed());
                MissingLink::new(*to, since.unwrap_or(SystemTime::UNIX_EPOCH), &outage.cause)
            });

            match report_missing_links(&self.registry, id, links.collect()).await {
                Ok(()) => reported = Some(missing),
                Err(error) => {
                    tracing::debug!(error = chain(&error), "cannot report missing links; trying again");
                    reported = None;
                }
            }
        }
    }

    /// Nodes that are up, but have had no link to this one for long enough.
    fn missing(&self) -> Vec<(NodeId, Outage)> {
        self.peers.all().iter().filter_map(|peer| self.outage(peer)).collect()
    }

    fn outage(&self, peer: &Peer) -> Option<(NodeId, Outage)> {
        let outage = peer.outage()?;
        if outage.since.elapsed() < self.outage_min || peer.record().state() != NodeState::Up {
            return None;
        }
        Some((peer.node_id(), outage))
    }
}
