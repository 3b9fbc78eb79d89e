//! A node's startup: it opens the cluster port, announces itself in the registry, and dials its peers.
//!
//! Invariants: a node is announced only after its port accepts connections, and becomes `Up` only when it has
//! no fault of its own. No link opens before the first node table is published.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dunlin_cluster_proto::frame::Hello;
use dunlin_net::own_addresses;
use dunlin_registry::grpc::{self, RemoteRegistry};
use dunlin_registry::nodes::{
    AnnounceError, Announced, NodeRecord, NodeRole, NodeState, NodeTable, Nodes, PROTOCOL, ProtocolMismatch,
    find_mismatch, remove_previous, removed_early,
};
use dunlin_registry::relay::RelayedRegistry;
use dunlin_registry::{Health, Node as Voter, Registry, RegistryError};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::service::Routes;

use super::Cluster;
use crate::bridge::{ForeignNodes, LocalNode, StartBridge};
use crate::config::{ClusterConfig, Offer};
use crate::error::StartError;
use crate::fitness::{Monitor, Observed};
use crate::host::Host;
use crate::link::{Dialer, IncomingLinks, KnownGroup, service};
use crate::missing::Reporter;
use crate::net::Listening;
use crate::peers::{PeerUpdater, SharedPeers};
use crate::plain_text::{OpenPort, PeerFilter};
use crate::port::Port;
use crate::relay::relays;
use crate::retry::{patiently, retry};
use crate::tls::Tls;
use crate::{settings, voter};

/// Rarely needed startup options.
#[derive(Default)]
pub struct StartOptions {
    /// Bridge to nodes that use another protocol, such as `dunlin_nano::start`.
    pub bridge: Option<StartBridge>,
    /// Receives the node once it is in the registry, and before any link opens.
    pub attach: Option<Box<dyn FnOnce(Arc<Cluster>) + Send>>,
}

impl fmt::Debug for StartOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StartOptions").field("bridge", &self.bridge).finish_non_exhaustive()
    }
}

/// Aborts a node whose startup fails or is canceled while its host holds a handle.
struct AbortGuard(Option<Arc<Cluster>>);

impl Drop for AbortGuard {
    fn drop(&mut self) {
        self.0.iter().for_each(|cluster| cluster.abort());
    }
}

impl Cluster {
    /// Starts a node that offers services to others. When this returns, the node is in the registry and is
    /// linked to all reachable nodes. A node with a [fault](Self::faults) of its own stays `Joining` until
    /// the fault clears.
    ///
    /// # Errors
    ///
    /// [`StartError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future stops what was started; a record in the registry expires with its lease.
    pub fn start(
        config: &ClusterConfig,
        offer: Offer,
        options: StartOptions,
        host: Arc<dyn Host>,
    ) -> BoxFuture<'_, Result<Arc<Self>, StartError>> {
        // Boxed, so that each calling crate does not compile it again.
        Self::join(config, offer, options, host).boxed()
    }

    async fn join(
        config: &ClusterConfig,
        offer: Offer,
        options: StartOptions,
        host: Arc<dyn Host>,
    ) -> Result<Arc<Self>, StartError> {
        if config.nano_master.is_some() && options.bridge.is_none() {
            return Err(StartError::NoBridge);
        }

        let tls = config.tls.as_ref().map(Tls::load).transpose().map_err(|e| StartError::Tls(Arc::new(e)))?;
        let bind_error = |source| StartError::Bind { addr: config.listen.clone(), source: Arc::new(source) };
        let mut listening = config.network.listen(&config.listen).await.map_err(bind_error)?;
        check_port(config, &listening.addr())?;
        let node = LocalNode::new(config, record(config, offer, &listening.addr()), host, tls.clone());
        let stop_guard = node.stop.clone().drop_guard();

        // Start the voter and serve the port first, since the registry may need this node's vote.
        let me = hello(&node);
        let group = KnownGroup::default();
        let voter = start_voter(&node, &group, &mut *listening).await?;
        let bridge = options.bridge.map(|start| start(node.clone()));
        let direct = registry(&node, voter.as_ref(), &group)?;
        let relayed = relayed(&node, direct.clone());
        let registry: Arc<dyn Registry> = Arc::new(relayed.clone());
        let incoming = IncomingLinks::new(me.clone(), group.clone(), node.clone(), relayed.clone());
        follow_files(tls.as_ref(), &node);
        serve_port(listening, &incoming, bridge.as_ref(), voter.as_ref(), tls.as_ref());

        let (announced, nodes, removed) = enter_registry(&node, &registry, voter.as_ref()).await?;
        let LocalNode { stop, tasks, membership, waits, .. } = node.clone();
        let peers = SharedPeers::default();
        let report = watch::Sender::default();
        let cluster = Arc::new(Self {
            record: NodeRecord { state: NodeState::Up.into(), ..announced.record() },
            joined_record: OnceLock::new(),
            renewals: announced.renewals(),
            absences: announced.absences(),
            announced: tokio::sync::Mutex::default(),
            registry: direct,
            relayed: relayed.clone(),
            membership: membership.clone(),
            all_records: nodes.subscribe(),
            report: report.subscribe(),
            peers: peers.clone(),
            bridge: bridge.clone(),
            voter,
            tls,
            step_time: waits.stop_step,
            stop: stop.clone(),
            tasks: tasks.clone(),
        });

        // Let the caller build its features before the first link opens.
        let mut abort_guard = AbortGuard(Some(cluster.clone()));
        if let Some(attach) = options.attach {
            attach(cluster.clone());
        }
        node.attached.set(()).ok();

        // Follow the other nodes, and link to them.
        let following = membership.clone().follow(nodes, removed, &announced, relayed.clone());
        tasks.spawn(stop.clone().run_until_cancelled_owned(following));
        let table = membership.table.subscribe();
        if let Some(bridge) = &bridge {
            bridge.start(registry.clone(), table.clone());
        }
        PeerUpdater::new(Dialer { me, group, node: node.clone() }, bridge, peers.clone()).start(table);
        tasks.spawn(Reporter::new(waits, &registry, &announced, &peers).run(stop.clone()));

        // Check this node's health, which may delay the join.
        let observed = Observed::new(node, &announced, peers, incoming, relayed);
        let monitor = Monitor::start(config, observed, report).await.map_err(AnnounceError::from)?;
        tasks.spawn(stop.run_until_cancelled_owned(monitor.run()));

        cluster.joined_record.get_or_init(|| announced.record());
        *cluster.announced.lock().await = Some(announced);
        stop_guard.disarm();
        abort_guard.0.take();
        Ok(cluster)
    }
}

/// Registers this node, and reads the running nodes and those that were removed early.
async fn enter_registry(
    node: &LocalNode,
    registry: &Arc<dyn Registry>,
    voter: Option<&Voter>,
) -> Result<(Announced, Nodes, Vec<NodeRecord>), StartError> {
    let entering = async {
        let announced = announce(node, registry).await?;
        let nodes = patiently(&node.config, || Nodes::watch(registry.clone())).await?;
        let announced = compare_with_others(announced, &nodes.table(), node.waits.stop_step).await?;
        let removed = patiently(&node.config, || removed_early(registry)).await?;
        Ok((announced, nodes, removed))
    };

    tokio::select! {
        biased;
        error = voter_failure(voter) => Err(error),
        entered = entering => entered,
    }
}

/// Withdraws the record of a node whose protocol or settings conflict with those of another one.
async fn compare_with_others(
    announced: Announced,
    table: &NodeTable,
    time: Duration,
) -> Result<Announced, StartError> {
    warn_of_shared_name(table, &announced.record());
    let mismatch = table.iter().find_map(ProtocolMismatch::of).map(StartError::from);
    let conflict = mismatch.or_else(|| settings::conflict(&announced.record(), table.iter()));
    let Some(error) = conflict else { return Ok(announced) };
    // Until its lease expires, the record would keep nodes with the right settings from starting.
    timeout(time, announced.withdraw()).await.ok();
    Err(error)
}

fn record(config: &ClusterConfig, offer: Offer, addr: &str) -> NodeRecord {
    let Offer { services, idempotent_routes, is_gate, features, rooms } = offer;

    let addr = config.advertise.as_deref().unwrap_or(addr);
    let scheme = if config.tls.is_some() { "https" } else { "http" };

    let roles = [
        (NodeRole::Backend, !services.is_empty()),
        (NodeRole::Gate, is_gate),
        (NodeRole::Voter, config.voter.is_some()),
    ];
    let roles = roles.into_iter().filter(|(_, has_it)| *has_it).map(|(role, _)| role.into()).collect();

    NodeRecord {
        id: fastrand::u64(1..),
        name: config.name.clone(),
        urls: addr.split(',').map(|addr| format!("{scheme}://{}", addr.trim())).collect(),
        services,
        labels: config.labels.clone(),
        roles,
        state: NodeState::Joining.into(),
        number: 0,
        idempotent_routes,
        features,
        rooms,
        protocol: PROTOCOL,
    }
}

/// Builds the first frame that this node sends on each link, without the peer-specific fields.
fn hello(node: &LocalNode) -> Hello {
    let name = node.record.name.clone();
    let cluster = node.config.cluster.clone();
    let url = node.record.urls.first().cloned().unwrap_or_default();
    Hello { node: node.record.id, name, cluster, url, protocol: PROTOCOL, ..Hello::default() }
}

fn serve_port(
    mut listening: Box<dyn Listening>,
    incoming: &Arc<IncomingLinks>,
    bridge: Option<&Arc<dyn ForeignNodes>>,
    voter: Option<&Voter>,
    tls: Option<&Tls>,
) {
    let node = &incoming.node;
    let port = Port {
        links: Some(incoming.clone()),
        routes: routes(incoming.clone(), bridge.map(Arc::as_ref), voter),
        raft: voter.map(|voter| voter.transport().clone()),
        tls: tls.cloned(),
        peers: Arc::new(PeerFilter::new(&node.config)),
        bridge: bridge.cloned(),
        stop: node.stop.clone(),
        tasks: node.tasks.clone(),
    };

    let host = node.host.clone();
    node.tasks.spawn(async move { port.serve(&mut *listening, &*host).await });
}

/// The gRPC services of the node's port.
fn routes(links: Arc<IncomingLinks>, bridge: Option<&dyn ForeignNodes>, voter: Option<&Voter>) -> Routes {
    let mut routes = Routes::builder();
    routes.add_service(service(links));
    if let Some(bridge) = bridge {
        bridge.add_services(&mut routes);
    }
    if let Some(voter) = voter {
        routes.add_service(grpc::service(voter.registry()));
    }
    routes.routes()
}

/// Starts this node's voter, if one is configured.
async fn start_voter(
    node: &LocalNode,
    group: &KnownGroup,
    listening: &mut dyn Listening,
) -> Result<Option<Voter>, StartError> {
    let Some(voter) = &node.config.voter else { return Ok(None) };
    let (voter, recording) = voter::Starting { node, voter, group }.start(listening).await?;
    let stop = node.stop.clone();
    node.tasks.spawn(async move { stop.run_until_cancelled(recording).await });
    Ok(Some(voter))
}

/// Reloads the certificates when their files change.
fn follow_files(tls: Option<&Tls>, node: &LocalNode) {
    if let Some(tls) = tls.cloned() {
        node.tasks.spawn(node.stop.clone().run_until_cancelled_owned(tls.follow_files()));
    }
}

fn check_port(config: &ClusterConfig, addr: &str) -> Result<(), OpenPort> {
    // In-process networks don't use socket addresses.
    let Ok(addr) = addr.parse::<SocketAddr>() else { return Ok(()) };
    config.check_address(addr, &own_addresses())
}

/// Creates a registry client for the configured voters.
pub(crate) fn remote(node: &LocalNode, group: &KnownGroup) -> Result<RemoteRegistry, StartError> {
    let urls = node.config.voters.iter().flat_map(|voter| &voter.urls);
    RemoteRegistry::over_lanes(urls.map(|url| node.connector.lanes(url)), group.number.clone())
        .map_err(|error| StartError::Voters(Arc::new(error)))
}

fn registry(
    node: &LocalNode,
    voter: Option<&Voter>,
    group: &KnownGroup,
) -> Result<Arc<dyn Registry>, StartError> {
    match (&node.config.registry, voter) {
        (Some(registry), _) => Ok(registry.clone()),
        (None, Some(voter)) => Ok(Arc::new(voter.registry())),
        (None, None) if node.config.voters.is_empty() => Err(StartError::NoRegistry),
        (None, None) => Ok(Arc::new(remote(node, group)?)),
    }
}

/// Wraps the registry, so that this node reaches it through others when necessary.
fn relayed(node: &LocalNode, direct: Arc<dyn Registry>) -> RelayedRegistry {
    let registry = RelayedRegistry::new(direct, node.waits.registry);
    let routed = registry.clone();
    let local = node.clone();
    let routing = async move { routed.keep_route(|| relays(&local)).await };
    node.tasks.spawn(node.stop.clone().run_until_cancelled_owned(routing));
    registry
}

/// Registers this node as soon as there is a quorum, unless a running node has another protocol.
async fn announce(node: &LocalNode, registry: &Arc<dyn Registry>) -> Result<Announced, StartError> {
    let timing = node.config.timing;
    let request = || async {
        if let Some(mismatch) = find_mismatch(registry, node.waits.expiry).await? {
            return Ok(Err(mismatch));
        }
        // This process listens at the record's URLs, so the node's previous process is gone.
        remove_previous(registry, &node.record).await?;
        Announced::announce(registry.clone(), node.record.clone(), timing.lease_ttl).await.map(Ok)
    };

    let is_temporary = |error: &AnnounceError| match error {
        AnnounceError::Registry(error) if error.is_retryable() => {
            tracing::warn!(%error, reason = registry.outage_cause(), "waiting for the registry");
            true
        }
        _ => false,
    };

    match timeout(timing.join_timeout, retry(request, is_temporary)).await {
        Ok(Ok(announced)) => Ok(announced?),
        Ok(Err(error)) => Err(error.into()),
        Err(_) => Err(timeout_error(&**registry, timing.join_timeout)),
    }
}

/// Explains why the registry hasn't accepted this node's record in time.
fn timeout_error(registry: &dyn Registry, waited: Duration) -> StartError {
    if let Some(reason) = registry.last_failure() {
        return StartError::NoVoter { waited, reason };
    }

    if let Some(reason) = registry.outage_cause() {
        tracing::error!(reason, "timed out waiting for the registry");
    }
    StartError::Announce(RegistryError::NoLeader.into())
}

/// Waits until this node's voter stops. The registry would report only an outage, and wait for a relay, which
/// a node without links can't have.
async fn voter_failure(voter: Option<&Voter>) -> StartError {
    let Some(voter) = voter else { return std::future::pending().await };
    let mut state = voter.state();
    state.wait_for(|state| matches!(state.health, Health::Stopped(_))).await.ok();

    let health = state.borrow().health.clone();
    match health {
        Health::Stopped(Some(cause)) => StartError::VoterStopped { cause },
        _ => StartError::Announce(RegistryError::Stopped.into()),
    }
}

/// Commands, the cluster page and metrics can tell nodes with the same name apart only by their IDs.
fn warn_of_shared_name(table: &NodeTable, own: &NodeRecord) {
    let has_name =
        |other: &&NodeRecord| other.id != own.id && other.name == own.name && other.urls != own.urls;
    if let Some(other) = table.iter().find(has_name) {
        let name = &own.name;
        let url = other.urls.first();
        tracing::warn!(name, other = url, "another node has the same name; give each node its own name");
    }
}
