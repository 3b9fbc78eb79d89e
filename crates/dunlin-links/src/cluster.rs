//! The handle to a running cluster node: its view of other nodes, and its shutdown.
//!
//! `cluster/start.rs` creates it.

mod start;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dunlin_files::UsedCertificate;
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{Announced, FaultKind, NodeFault, NodeRecord, NodeReport, NodeState, NodeTable};
use dunlin_registry::relay::RelayedRegistry;
use dunlin_registry::{Node as Voter, Registry, RegistryError};
use futures_util::FutureExt as _;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::start::StartOptions;
pub(crate) use self::start::remote;
use crate::bridge::ForeignNodes;
use crate::core::Lease;
use crate::error::StartError;
use crate::limits::STOP_TIMEOUT;
use crate::link::Peer;
use crate::membership::{ISOLATED, Membership};
use crate::peers::SharedPeers;
use crate::protocol::keep_apart;
use crate::tls::Tls;
use crate::{quorum, settings};

/// A running cluster node. Dropping it acts like a crash: other nodes are not notified.
#[derive(Debug)]
pub struct Cluster {
    record: NodeRecord,
    joined_record: OnceLock<NodeRecord>,
    registry: Arc<dyn Registry>,
    relayed: RelayedRegistry,
    membership: Arc<Membership>,
    /// The registry's records, including those of nodes with another protocol.
    all_records: watch::Receiver<Arc<NodeTable>>,
    announced: tokio::sync::Mutex<Option<Announced>>,
    renewals: watch::Receiver<Instant>,
    absences: watch::Receiver<Option<Instant>>,
    report: watch::Receiver<NodeReport>,
    peers: SharedPeers,
    bridge: Option<Arc<dyn ForeignNodes>>,
    voter: Option<Voter>,
    tls: Option<Tls>,
    /// The timeout for registry requests during shutdown.
    step_time: Duration,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Cluster {
    /// This node's ID, which changes on every start.
    #[must_use]
    pub const fn node_id(&self) -> NodeId {
        self.record.node_id()
    }

    /// Waits until this node must stop because its protocol or one of its settings conflicts with the running
    /// nodes. Meanwhile, it asks nodes that start with another protocol to stop.
    #[doc(hidden)] // Hidden because only `dunlin` can act on the conflict.
    pub fn conflict(&self) -> impl Future<Output = Option<StartError>> + Send + use<> {
        let protocols = keep_apart(self.node_id(), self.all_records.clone(), self.relayed.clone());
        let settings = self.settings_conflict();
        async move {
            tokio::select! {
                biased;
                mismatch = protocols => mismatch.map(StartError::from),
                conflict = settings => conflict,
            }
        }
    }

    fn settings_conflict(&self) -> impl Future<Output = Option<StartError>> + Send + use<> {
        let own = self.record.clone();
        let mut tables = self.all_records.clone();
        async move {
            loop {
                let table = tables.borrow_and_update().clone();
                let same_protocol = table.iter().filter(|node| node.protocol == own.protocol);
                let conflict = settings::lost_conflict(&own, same_protocol);
                if conflict.is_some() {
                    return conflict;
                }
                tables.changed().await.ok()?;
            }
        }
    }

    /// This node's initial record, with the state `Up`.
    #[must_use]
    pub const fn record(&self) -> &NodeRecord {
        &self.record
    }

    /// This node's record at the end of its startup, which can change its state and its number.
    #[must_use]
    pub fn joined_record(&self) -> &NodeRecord {
        self.joined_record.get().unwrap_or(&self.record)
    }

    /// Subscribes to renewals of this node's record. See [`Announced::renewals`].
    #[must_use]
    pub fn renewals(&self) -> watch::Receiver<Instant> {
        self.renewals.clone()
    }

    /// The last time at which this node's record was missing from the registry; `None` if it never was.
    #[must_use]
    pub fn absent_at(&self) -> Option<Instant> {
        *self.absences.borrow()
    }

    /// This node's current faults. The registry may not show them yet.
    #[must_use]
    pub fn faults(&self) -> Vec<NodeFault> {
        let mut faults = self.report.borrow().faults.clone();
        if *self.membership.isolation.borrow() {
            let mut isolated = NodeFault::new(FaultKind::Links, ISOLATED, Vec::new());
            isolated.is_own = true;
            faults.retain(|fault| fault.kind != isolated.kind);
            faults.insert(0, isolated);
        }
        faults
    }

    /// Whether this node has marked itself unfit (unhealthy) because of missing links. It knows this before
    /// any other node.
    #[must_use]
    pub fn is_cut_off(&self) -> bool {
        self.report.borrow().faults.iter().any(|fault| fault.is_own && fault.kind() == FaultKind::Links)
    }

    /// Why this node is unfit; `None` if it has no fault of its own.
    #[must_use]
    pub fn unfit_reason(&self) -> Option<String> {
        let is_isolated = *self.membership.isolation.borrow();
        if is_isolated { Some(ISOLATED.to_owned()) } else { self.nodes().unfit_reason(self.node_id()) }
    }

    /// Whether this node has lost both its lease and most of its links, so the cluster is continuing without
    /// it. [`Host::isolation_rule`](crate::Host::isolation_rule) sets the threshold.
    #[must_use]
    pub fn isolation(&self) -> watch::Receiver<bool> {
        self.membership.isolation.subscribe()
    }

    /// The time since this node's lease has ended, if at least half of the nodes are silent too. They may be
    /// continuing without it, even if its rule doesn't count it as [isolated](Self::isolation).
    #[must_use]
    pub fn split_time(&self) -> Option<Duration> {
        self.membership.split_time()
    }

    /// The cluster's registry.
    #[must_use]
    pub fn registry(&self) -> Arc<dyn Registry> {
        self.registry.clone()
    }

    /// A registry client that relays through another node while the registry is unreachable. Its watches end
    /// when the route changes.
    #[must_use]
    pub fn relayed_registry(&self) -> Arc<dyn Registry> {
        Arc::new(self.relayed.clone())
    }

    /// Subscribes to this node's lease: the period in which other nodes treat it as a member.
    #[must_use]
    pub fn lease(&self) -> watch::Receiver<Lease> {
        self.membership.lease.subscribe()
    }

    /// This node's voter, if it runs one.
    #[must_use]
    pub const fn voter(&self) -> Option<&Voter> {
        self.voter.as_ref()
    }

    /// The certificates for new connections to other nodes and to the registry.
    #[must_use]
    pub fn certificates(&self) -> Vec<UsedCertificate> {
        let mut certificates = self.tls.as_ref().map(Tls::certificates).unwrap_or_default();
        certificates.extend(self.registry.certificates());
        certificates
    }

    /// The registered nodes. A node that has announced its shutdown on a link is draining, regardless of its
    /// record. A connected node that loses its record stays listed for a few seconds.
    #[must_use]
    pub fn nodes(&self) -> Arc<NodeTable> {
        self.membership.table.borrow().clone()
    }

    /// Subscribes to the table of registered nodes.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Arc<NodeTable>> {
        self.membership.table.subscribe()
    }

    /// Runs a task until it ends or the node stops.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(task.boxed()));
    }

    /// The peers that offer a service, whether or not they are linked.
    #[must_use]
    pub fn peers_with(&self, service: &str) -> Arc<[Arc<Peer>]> {
        self.peers.with_service(service)
    }

    /// Whether no other node offers a service, and the last one that did recently shut down gracefully. That
    /// node is probably restarting.
    #[must_use]
    pub fn is_restarting(&self, service: &str) -> bool {
        self.peers.is_restarting(service)
    }

    /// The peer with this ID, if it offers services.
    #[must_use]
    pub fn peer(&self, id: impl Into<NodeId>) -> Option<Arc<Peer>> {
        self.peers.get(id.into())
    }

    /// Like [`peer`](Self::peer), but includes a node whose record has expired while its link is still open.
    /// Use it for frames that are only resent on a new link: a node that registers again keeps its existing
    /// link.
    #[must_use]
    pub fn peer_or_expired(&self, id: NodeId) -> Option<Arc<Peer>> {
        self.peers.get_or_expired(id)
    }

    /// Whether a node has neither an active nor a resumable link. For a node that deregistered during
    /// shutdown, this stays `false` until [`Host::lost`](crate::Host::lost) reports how its link ended.
    #[must_use]
    pub fn is_lost(&self, id: NodeId) -> bool {
        self.peers.is_lost(id)
    }

    /// Returns the peer with this ID, even if it offers no services, and starts dialing it if necessary.
    /// Returns `None` if there is no link and a connection attempt has failed.
    ///
    /// # Cancel safety
    ///
    /// The node is still dialed if the future is dropped.
    pub async fn connect(&self, id: NodeId) -> Option<Arc<Peer>> {
        self.nodes().get(id)?;
        let peer = self.peers.request(id).await?;
        if peer.linked().await { Some(peer) } else { None }
    }

    /// Dials a node until it leaves the registry, even if it offers no services.
    pub fn keep_dialing(&self, id: NodeId) {
        self.peers.keep_dialing(id);
    }

    /// The peers that offer services, or for which a link was requested.
    #[must_use]
    pub fn peers(&self) -> Vec<Arc<Peer>> {
        self.peers.all()
    }

    /// The linked nodes, including those that have just left the registry.
    #[must_use]
    pub fn linked_nodes(&self) -> Vec<NodeId> {
        self.peers.linked()
    }

    /// Waits for a request to stop this node, which operators send through the registry.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn stop_asked(&self) {
        dunlin_registry::nodes::stop_asked(&self.relayed, self.node_id()).await;
    }

    /// Announces that this node no longer accepts new sessions or calls, and transfers leadership if its
    /// voter is the leader.
    ///
    /// # Errors
    ///
    /// [`RegistryError`] when the state is not in the registry yet. It is written as soon as possible, and
    /// linked nodes learn of it within a heartbeat either way.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has the same effect as an error.
    pub async fn drain(&self) -> Result<(), RegistryError> {
        self.membership.begin_drain();
        if let Some(voter) = &self.voter {
            voter.hand_over().await;
        }
        match &*self.announced.lock().await {
            Some(announced) => announced.change(|record| record.set_state(NodeState::Draining)).await,
            None => Ok(()),
        }
    }

    /// Publishes how many rooms and sessions were lost in this node's shutdown, so that other nodes add them
    /// to their metrics when it leaves.
    ///
    /// # Errors
    ///
    /// [`RegistryError`] if the counts could not be written.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has the same effect as an error.
    pub async fn report_losses(&self, rooms: u64, sessions: u64) -> Result<(), RegistryError> {
        let mut report = self.report.borrow().clone();
        report.lost_rooms = rooms;
        report.lost_sessions = sessions;
        let reporter = self.announced.lock().await.as_ref().map(Announced::reporter);
        let Some(reporter) = reporter else { return Ok(()) };
        reporter.report(report, false).await
    }

    /// Leaves the cluster: removes the record from the registry, ends all links, and stops the voter. If
    /// other stopping nodes need this voter for a quorum, it keeps running until they have left the registry
    /// or the deadline passes.
    ///
    /// # Cancel safety
    ///
    /// Steps that have started run to completion.
    pub fn stop(&self, deadline: Instant) -> impl Future<Output = ()> + Send {
        self.leave(deadline).boxed()
    }

    async fn leave(&self, deadline: Instant) {
        if let Some(bridge) = &self.bridge {
            bridge.leave().await;
        }

        if let Some(announced) = self.announced.lock().await.take() {
            // Without a quorum the record cannot be removed, and expires.
            let time = deadline.saturating_duration_since(Instant::now()).clamp(STOP_TIMEOUT, self.step_time);
            if !matches!(timeout(time, announced.withdraw()).await, Ok(Ok(()))) {
                tracing::warn!("cannot remove this node's registry record; it will expire with its lease");
            } else if let Some(voter) = &self.voter {
                timeout_at(deadline, quorum::stay(voter, self.node_id(), self.subscribe())).await.ok();
            }
        }

        self.stop.cancel();
        self.tasks.close();
        if timeout(STOP_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::warn!("stopped the node while some of its tasks were running");
        }
        if let Some(voter) = &self.voter {
            voter.stop().await;
        }
    }

    /// Stops the node immediately, like a crash: other nodes are not notified.
    pub fn abort(&self) {
        self.stop.cancel();
        // The lock is held during a drain or shutdown, which then removes the record.
        if let Ok(mut announced) = self.announced.try_lock() {
            announced.take();
        }
        if let Some(voter) = &self.voter {
            voter.abort();
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.abort();
    }
}
