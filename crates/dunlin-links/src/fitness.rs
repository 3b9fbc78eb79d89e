//! Monitors this node's links, stores and registry connection, and publishes its health report in the
//! registry.
//!
//! [`NodeTable::is_at_fault`] decides whether a fault is the node's own, and `core/verdict.rs` when that
//! counts. A node that starts with a fault of its own stays `Joining`, so no node of any version gives it
//! work.
//!
//! Invariants: a mark is always based on a report that is visible in the registry. Nodes without a quorum
//! cannot see that they share a fault, so they don't mark it. A dead node's record can outlive it by a whole
//! outage of the registry, but never makes a running node mark its links.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin_files::chain;
use dunlin_ids::NodeId;
use dunlin_registry::limits::MISSING_LINKS_MAX;
use dunlin_registry::nodes::{
    Announced, FaultKind, NodeFault, NodeRecord, NodeReport, NodeRole, NodeState, NodeTable, Reporter,
};
use dunlin_registry::relay::RelayedRegistry;
use dunlin_registry::{Registry as _, RegistryError};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::bridge::{LocalNode, address};
use crate::config::ClusterConfig;
use crate::core::Verdict;
use crate::limits::{FIRST_LINKS_TIMEOUT, FITNESS_INTERVAL, LINKS_PATIENCE, STORE_PATIENCE};
use crate::link::{IncomingLinks, SELF_ROUTE, ask_built_in};
use crate::peers::SharedPeers;
use crate::retry::patiently;
use crate::tls::tls_error;

/// The maximum number of nodes named in a fault's reason; there may be hundreds of gates.
const NAMES_MAX: usize = 3;

/// What the monitor observes, and where it reports.
pub(crate) struct Observed {
    node: LocalNode,
    registry: RelayedRegistry,
    /// The result of the last check of this node's address.
    has_wrong_address: AtomicBool,
    peers: SharedPeers,
    incoming: Arc<IncomingLinks>,
    nodes: watch::Receiver<Arc<NodeTable>>,
    reporter: Reporter,
}

/// Maintains this node's health report.
pub(crate) struct Monitor {
    observed: Arc<Observed>,
    began: Instant,
    /// When each missing link went down.
    outages: BTreeMap<(Direction, NodeId), Instant>,
    /// The result of the last store check.
    stores: watch::Sender<Vec<NodeFault>>,
    verdicts: BTreeMap<FaultKind, Verdict>,
    is_joining: bool,
    /// The newest report, which the registry may not have yet.
    report: watch::Sender<NodeReport>,
    /// Whether the report and the matching node state have been written to the registry.
    is_written: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Direction {
    Outgoing,
    Incoming,
}

impl Monitor {
    /// Waits for links and stores, with a timeout. Then moves the node to `Up`, unless it is at fault.
    pub(crate) async fn start(
        config: &ClusterConfig,
        observed: Observed,
        report: watch::Sender<NodeReport>,
    ) -> Result<Self, RegistryError> {
        timeout(observed.node.waits.progress, observed.check_certificates()).await.ok();
        let linking = timeout(FIRST_LINKS_TIMEOUT, observed.all_linked());
        let (_, stores) = tokio::join!(linking, observed.node.host.check_stores());

        let mut monitor = Self {
            observed: Arc::new(observed),
            began: Instant::now(),
            outages: BTreeMap::new(),
            stores: watch::Sender::new(stores),
            verdicts: BTreeMap::new(),
            is_joining: true,
            report,
            is_written: false,
        };

        // The rule can clear a node with faults only when the registry shows them.
        for _ in 0..2 {
            let unreadable = monitor.observed.node.host.check_rooms().await;
            monitor.assess(unreadable);
            patiently(config, || monitor.write()).await?;
            if !monitor.is_joining {
                break;
            }

            let id = monitor.observed.node.record.node_id();
            let report = monitor.report.borrow().clone();
            let mut nodes = monitor.observed.nodes.clone();
            let shown = nodes.wait_for(|table| table.report(id) == Some(&report));
            timeout(FIRST_LINKS_TIMEOUT, shown).await.ok();
        }
        monitor.is_written = true;

        monitor.log_first_faults();
        Ok(monitor)
    }

    fn log_first_faults(&self) {
        let report = self.report.borrow().clone();
        let table = self.observed.nodes.borrow().clone();
        let urls = report.unreached.iter().filter_map(|id| Some(table.get(*id)?.urls.first()?.as_str()));
        let unreached = Some(urls.collect::<Vec<_>>().join(" ")).filter(|urls| !urls.is_empty());

        for NodeFault { reason, is_own, .. } in &report.faults {
            if *is_own {
                tracing::warn!(
                    reason,
                    unreached,
                    "the node is unfit (unhealthy) and will join once the fault clears"
                );
            } else {
                tracing::warn!(reason, "joining despite a fault that is not attributed to this node");
            }
        }
    }

    /// Keeps the report current until the node drains.
    pub(crate) async fn run(mut self) {
        let observed = self.observed.clone();
        let stores = self.stores.clone();
        let checking = async {
            loop {
                sleep(FITNESS_INTERVAL).await;
                let (faults, ()) = tokio::join!(observed.node.host.check_stores(), observed.check_address());
                stores.send_replace(faults);
            }
        };
        tokio::select! {
            biased;
            () = checking => {}
            () = self.keep_reporting() => {}
        }
    }

    async fn keep_reporting(&mut self) {
        loop {
            if self.is_joining && !self.outages.is_empty() {
                timeout(FITNESS_INTERVAL, self.observed.all_linked()).await.ok();
            } else {
                sleep(FITNESS_INTERVAL).await;
            }

            let unreadable = if self.is_joining { self.observed.node.host.check_rooms().await } else { None };
            if self.observed.reporter.state() == NodeState::Draining {
                return;
            }

            self.observed.probe_isolating_nodes();
            let before = self.report.borrow().clone();
            self.assess(unreadable);
            log_changes(&before, &self.report.borrow());

            if !self.is_written {
                match timeout(FITNESS_INTERVAL, self.write()).await {
                    Ok(Ok(())) => self.is_written = true,
                    Ok(Err(error)) => tracing::debug!(error = chain(&error), "cannot report faults"),
                    Err(_) => tracing::debug!("cannot report faults in time"),
                }
            }
        }
    }

    async fn write(&self) -> Result<(), RegistryError> {
        let report = self.report.borrow().clone();
        self.observed.reporter.report(report, !self.is_joining).await
    }

    /// Builds the next report. `unreadable` is the result of a joining node's room check.
    fn assess(&mut self, unreadable: Option<NodeFault>) {
        let table = self.observed.nodes.borrow().clone();
        let before = self.report.borrow().clone();
        let mut report = self.observe(&table, &before, unreadable);

        if self.is_joining {
            self.judge_joining(&table, &mut report);
        } else {
            report.faults = self.judge_running(&table, &before, &report);
        }

        self.is_written &= report == before;
        self.report.send_replace(report);
    }

    /// Collects the node's current faults, without deciding whether they are its own.
    fn observe(
        &mut self,
        table: &NodeTable,
        before: &NodeReport,
        unreadable: Option<NodeFault>,
    ) -> NodeReport {
        let mut report = self.link_report(table);
        report.is_blocked = self.observed.node.host.is_blocked();
        report.slow_rooms = self.observed.node.host.slow_rooms();
        report.room_versions = self.observed.node.host.room_versions();
        for version in &mut report.room_versions {
            // Saved rooms keep their version after they have ended.
            version.writes = version.writes.or_else(|| before.room_version(&version.service)?.writes);
        }

        // Running nodes are exempt, or the first new node of a rollout could make all others unfit.
        let outdated =
            if self.is_joining { self.observed.version_fault(table, &report).or(unreadable) } else { None };
        for fault in self.stores.borrow().iter().chain(&self.observed.registry_fault()).chain(&outdated) {
            // Keep the first cause, so that a message with changing details doesn't cause repeated writes.
            let known = before.faults.iter().find(|known| known.kind == fault.kind);
            report.faults.push(known.unwrap_or(fault).clone());
        }
        report
    }

    /// A joining node owns all its faults, until the registry shows them and the rule clears it of each.
    fn judge_joining(&mut self, table: &NodeTable, report: &mut NodeReport) {
        let id = self.observed.node.record.node_id();
        report.faults.iter_mut().for_each(|fault| fault.is_own = true);

        let is_shown = table.report(id) == Some(report);
        if report.faults.iter().all(|fault| is_shown && !table.is_at_fault(id, fault.kind())) {
            report.faults.iter_mut().for_each(|fault| fault.is_own = false);
            self.is_joining = false;
            self.is_written = false;
        }
    }

    /// Returns a running node's faults, each marked by its kind's verdict.
    fn judge_running(
        &mut self,
        table: &NodeTable,
        before: &NodeReport,
        report: &NodeReport,
    ) -> Vec<NodeFault> {
        let id = self.observed.node.record.node_id();
        let is_current = self.is_written && table.report(id) == Some(before);
        let may_list_dead_nodes = self.observed.has_just_lost_registry();

        let marked = |&kind| {
            let of_kind = |report: &NodeReport| report.faults.iter().find(|of| of.kind() == kind).cloned();
            let fault = of_kind(report);
            let previous = of_kind(before);
            let was_own = previous.as_ref().is_some_and(|fault| fault.is_own);

            // A dead node looks like a missing link, and would inherit this node's keys.
            let may_mislead = kind == FaultKind::Links && !report.has_wrong_address && may_list_dead_nodes;
            let is_reliable = is_current && (was_own || !may_mislead);
            let is_at_fault =
                fault.is_some() && if is_reliable { table.is_at_fault(id, kind) } else { was_own };

            let patience = match kind {
                FaultKind::Links if report.has_wrong_address => Duration::ZERO,
                // Leases also restart after outages that are too short for this node to notice.
                FaultKind::Links if !table.has_link_witness(id) => Duration::MAX,
                FaultKind::Links => LINKS_PATIENCE,
                _ => STORE_PATIENCE,
            };
            let verdict = self.verdicts.entry(kind).or_default();
            let is_own = verdict.handle_result(self.began.elapsed(), is_at_fault, patience);

            let mut fault = match fault {
                Some(fault) => fault,
                None if is_own => previous?,
                None => return None,
            };
            fault.is_own = is_own;
            Some(fault)
        };
        FaultKind::ALL.iter().filter_map(marked).collect()
    }

    /// A report of the links that have been missing for long enough.
    fn link_report(&mut self, table: &NodeTable) -> NodeReport {
        let now = Instant::now();
        let missing = self.observed.missing_links(table, self.is_joining);
        let since = |link| (link, self.outages.get(&link).copied().unwrap_or(now));
        self.outages = missing.into_iter().map(since).collect();

        // These faults are permanent, and a new node is waiting for the verdict.
        let has_wrong_address = self.observed.has_wrong_address.load(Ordering::Relaxed);
        let is_certain = self.is_joining || has_wrong_address;
        let lasting = |meant: Direction| -> Vec<u64> {
            let outages = self.outages.iter().filter(|((direction, _), since)| {
                *direction == meant && (is_certain || now >= **since + self.observed.node.waits.outage)
            });
            outages.map(|((_, node), _)| node.0).take(MISSING_LINKS_MAX).collect()
        };

        let mut report = NodeReport::default();
        report.unreached = lasting(Direction::Outgoing);
        report.not_reached_by = lasting(Direction::Incoming);
        if !report.unreached.is_empty() {
            report.login_view = self.observed.node.host.login_view();
        }

        let url = self.observed.node.record.urls.first().map_or("", String::as_str);
        report.has_wrong_address = has_wrong_address;
        let wrong_address = if has_wrong_address {
            Some(format!("its advertised address {url} does not lead to it"))
        } else {
            None
        };
        let parts = [
            wrong_address,
            names(table, &report.not_reached_by).map(|names| format!("{names} cannot reach it at {url}")),
            names(table, &report.unreached).map(|names| format!("it cannot reach {names}")),
        ];
        let reason = parts.into_iter().flatten().collect::<Vec<_>>().join(", and ");
        if !reason.is_empty() {
            report.faults.push(NodeFault::new(FaultKind::Links, &reason, Vec::new()));
        }
        report
    }
}

impl Observed {
    pub(crate) fn new(
        node: LocalNode,
        announced: &Announced,
        peers: SharedPeers,
        incoming: Arc<IncomingLinks>,
        registry: RelayedRegistry,
    ) -> Self {
        let nodes = node.membership.table.subscribe();
        let reporter = announced.reporter();
        Self { node, registry, has_wrong_address: AtomicBool::new(false), peers, incoming, nodes, reporter }
    }

    /// Whether the registry is unavailable, or has been back for less than a lease. Leases restart after an
    /// outage, so only then is each listed node known to have renewed since.
    fn has_just_lost_registry(&self) -> bool {
        self.registry.lost_at().is_some_and(|at| at.elapsed() < self.node.waits.outage)
    }

    /// Dials the nodes whose loss would isolate this one, to see whether they are dead. Nothing else dials a
    /// gate without services.
    fn probe_isolating_nodes(&self) {
        if self.has_just_lost_registry() {
            for node in self.node.membership.isolating_nodes() {
                self.peers.keep_dialing(node);
            }
        }
    }

    /// Returns a fault if this node needs a relay to reach the registry.
    fn registry_fault(&self) -> Option<NodeFault> {
        let relay = self.registry.relay()?;
        let cause = self.registry.outage_cause().map(|cause| format!(": {cause}")).unwrap_or_default();
        let reason = format!("it reaches the registry only through {}{cause}", relay.name());
        let services = self.node.record.rooms.iter().map(|service| service.name.clone()).collect();
        Some(NodeFault::new(FaultKind::Registry, &reason, services))
    }

    /// Returns a fault if this node cannot read the running nodes' rooms.
    fn version_fault(&self, table: &NodeTable, report: &NodeReport) -> Option<NodeFault> {
        self.node.record.rooms.iter().find_map(|service| {
            let name = &service.name;
            let reads = report.room_version(name).map_or(1, |version| version.reads);
            let required = table.required_room_version(name);
            if reads >= required {
                return None;
            }

            let reason =
                format!("it reads {name} rooms up to version {reads}, and the cluster uses {required}");
            Some(NodeFault::new(FaultKind::RoomVersion, &reason, vec![name.clone()]))
        })
    }

    /// Tries a TLS handshake with a running node, if neither a link nor a voter would reveal a wrong CA. If
    /// TLS fails, this node requests a link to that node, which is then logged and reported as missing.
    async fn check_certificates(&self) {
        let config = &self.node.config;
        if config.tls.is_none() || config.registry.is_none() || !self.peers.all().is_empty() {
            return;
        }

        let table = self.nodes.borrow().clone();
        let running = table.iter().find(|node| node.state() == NodeState::Up && !node.is_bridged());
        let Some((id, url)) = running.and_then(|node| Some((node.node_id(), node.urls.first()?))) else {
            return;
        };

        let handshake = async {
            let mut io = self.node.connector.dial(url).await?;
            io.shutdown().await.ok();
            // With TLS 1.3, a client learns only at its first read that its certificate was rejected.
            io.read_u8().await
        };
        let has_failed = handshake.await.is_err_and(|error| tls_error(&error).is_some());
        if has_failed {
            self.peers.request(id).await;
        }
    }

    /// Tests this node's own address if other nodes fail to reach it and none succeeds. Without that evidence
    /// a new node takes the blame, and could never replace this one.
    async fn check_address(&self) {
        let own = &self.node.record;
        let table = self.nodes.borrow().clone();
        let is_failing = |other: &&NodeRecord| {
            table.report(other.node_id()).is_some_and(|report| report.unreached.contains(&own.id))
        };
        let is_reached = table.iter().any(|other| self.incoming.has_link_from(other.node_id()));
        let is_wrong = match (table.iter().find(is_failing), own.urls.first()) {
            (Some(other), Some(url)) if !is_reached => {
                let channel = self.node.connector.lazy_channel(url);
                (is_local(own) && !is_local(other))
                    || ask_built_in(channel, own.node_id(), SELF_ROUTE, Bytes::new(), FITNESS_INTERVAL)
                        .await
                        .is_none()
            }
            _ => false,
        };
        self.has_wrong_address.store(is_wrong, Ordering::Relaxed);
    }

    /// Returns the expected links that are missing. A running node does not report joining nodes.
    fn missing_links(&self, table: &NodeTable, is_joining: bool) -> Vec<(Direction, NodeId)> {
        // Where nodes have services, links to the other nodes are needed only to move sessions.
        let has_backends = table.iter().any(|node| !node.services.is_empty());
        // A node that is only a voter has no calls to send.
        let calls =
            |node: &NodeRecord| !node.services.is_empty() || node.roles().any(|role| role == NodeRole::Gate);

        let mut missing = Vec::new();
        for node in table.iter().filter(|node| node.id != self.node.record.id && !node.is_bridged()) {
            let id = node.node_id();
            let is_up = node.state() == NodeState::Up;
            let is_needed = (is_up || (is_joining && node.state() == NodeState::Joining))
                && (!has_backends || !node.services.is_empty());
            if is_needed && calls(&self.node.record) && self.peers.get(id).is_some_and(|peer| !peer.is_up()) {
                missing.push((Direction::Outgoing, id));
            }

            if is_up
                && calls(node)
                && !self.node.record.services.is_empty()
                && !self.incoming.has_link_from(id)
            {
                missing.push((Direction::Incoming, id));
            }
        }
        missing
    }

    /// Waits until a joining node has all expected links, including one to each node that it currently dials.
    async fn all_linked(&self) {
        let mut nodes = self.nodes.clone();
        let mut opened = self.incoming.subscribe();
        join_all(self.peers.all().iter().map(|peer| peer.wait_up())).await;

        loop {
            let missing = self.missing_links(&nodes.borrow_and_update().clone(), true);
            if missing.is_empty() {
                return;
            }

            let unlinked = self.peers.all().into_iter().filter(|peer| !peer.is_up());
            let mut linked: FuturesUnordered<_> =
                unlinked.map(|peer| async move { peer.wait_up().await }).collect();
            tokio::select! {
                biased;
                Ok(()) = opened.changed() => {}
                Ok(()) = nodes.changed() => {}
                Some(()) = linked.next() => {}
                else => std::future::pending().await,
            }
        }
    }
}

/// Whether a node's address is only reachable from its own machine.
fn is_local(node: &NodeRecord) -> bool {
    let addr = address(node).unwrap_or_default();
    let ip = addr.parse().map(|addr: SocketAddr| addr.ip());
    ip.is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified()) || addr.starts_with("localhost:")
}

/// Formats the names of the given nodes; `None` if there are none.
fn names(table: &NodeTable, ids: &[u64]) -> Option<String> {
    if ids.is_empty() {
        return None;
    }

    let mut names: Vec<&str> = ids.iter().filter_map(|id| Some(&*table.get(*id)?.name)).collect();
    names.sort_unstable();
    let more = names.len().saturating_sub(NAMES_MAX);
    names.truncate(NAMES_MAX);
    let names = names.join(", ");
    Some(if more == 0 { names } else { format!("{names} and {more} more") })
}

fn log_changes(before: &NodeReport, after: &NodeReport) {
    let is_marked = |report: &NodeReport, kind| report.faults.iter().any(|of| of.is_own && of.kind == kind);
    for fault in after.faults.iter().filter(|fault| fault.is_own && !is_marked(before, fault.kind)) {
        tracing::error!(
            reason = fault.reason,
            "the node is unfit (unhealthy); leaving its work to other nodes"
        );
    }
    let is_unfit = |report: &NodeReport| report.faults.iter().any(|fault| fault.is_own);
    if is_unfit(before) && !is_unfit(after) {
        tracing::info!("the node is healthy again");
    }
}
