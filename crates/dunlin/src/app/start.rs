//! Startup: validates the routes, dictionary and addresses, starts the services, joins the cluster, and only
//! then accepts clients. Invariant: a failed startup leaves nothing running.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dunlin_files::CertificateWarning;
use dunlin_wire::RouteDictionary;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::blocked::BlockedLog;
use super::blocking_work::BlockingWork;
use super::exposure::{Exposure, StopDelay};
use super::node::{Node, NodeParts};
use super::parts::{OnStarted, Parts};
use super::room_threads::{PoolSize, start_room_threads};
use super::runtimes::{RuntimeSlot, Runtimes};
use super::shards::{Guests, ShardRuntime, Shards};
use crate::context::{
    AppContext, CallLog, ClientLog, EdgeLimits, ShardStats, Stats, Tokens, contain, deadline_in, in_order,
    run_timer, unix_ms,
};
use crate::edge::{
    AdapterClients, BoundListener, ConnectionLimiter, DetachedBytes, DictionaryFields, EVENTS_MAX,
    EdgeContext, Inbox, Listen, MemoryConnector, MemoryNet, PageLimiter, Proxies, ServerTls, Shard,
    ShardHandle, ShardListeners, SocketNet, TlsError, TlsFiles, bind_shards, descriptors,
};
use crate::group::Groups;
use crate::login::LoginDirectory;
use crate::opaque_cell::OpaqueCell;
use crate::service::{BoxFuture, BuildError, Lifecycle, Router, StartError as ServiceError};
use crate::session::revocations::RevocationReplica;
use crate::session::{OpenSessions, SessionIds, Sessions};

/// Why an application failed to start.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The application has already been started.
    #[error("the application was already started")]
    Again,
    /// The routes are invalid.
    #[error("invalid routes")]
    Routes(#[from] BuildError),
    /// The route dictionary is invalid.
    #[error("invalid route dictionary")]
    Dictionary(#[from] dunlin_wire::DictionaryError),
    /// The settings that another crate has added, such as those of channels, are invalid.
    #[error(transparent)]
    Extension(Arc<dyn std::error::Error + Send + Sync>),
    /// A service failed to start.
    #[error("a service failed to start")]
    Service(#[from] Arc<ServiceError>),
    /// An address could not be bound.
    #[error("could not listen on `{addr}`")]
    Bind {
        /// The address.
        addr: String,
        /// The operating system's error.
        #[source]
        source: Arc<io::Error>,
    },
    /// A proxy address or network is invalid.
    #[error("invalid proxy address or network `{range}`; use a form like 10.0.0.7 or 10.0.0.0/8")]
    ProxyRange {
        /// The invalid value.
        range: String,
    },
    /// A header of [`App::page_header`](crate::App::page_header) is invalid.
    #[error("invalid header `{name}` for pages: {problem}")]
    PageHeader {
        /// The header's name.
        name: String,
        /// What is wrong with it.
        problem: &'static str,
    },
    /// Logins read cookies, and every origin is allowed.
    #[error(
        "logins use cookies and every origin is allowed, so any website could connect as its visitor; list \
         your own, as in `gate.origin = OriginPolicy::List(vec![\"https://game.example\".into()])`"
    )]
    CookiesFromAnyOrigin,
    /// TLS files are missing or invalid.
    #[error("could not set up TLS")]
    Tls(#[from] Arc<TlsError>),
    /// The node could not join its cluster.
    #[cfg(feature = "cluster")]
    #[error("could not join the cluster")]
    Cluster(#[source] dunlin_links::StartError),
    /// The node is part of a cluster, but its room store isn't shared with the other nodes.
    #[cfg(feature = "cluster")]
    #[error(
        "the room store supports only one node, but this node is in a cluster: use a store that all nodes \
         share"
    )]
    RoomStoreNotShared,
    /// The system ran out of threads or file descriptors for a shard.
    #[error("could not start a shard")]
    Shard(#[source] Arc<io::Error>),
    /// The system ran out of file descriptors for the room threads.
    #[error("could not start the room threads")]
    RoomThreads(#[source] Arc<io::Error>),
    /// The system ran out of threads or file descriptors for the link threads or the blocked-thread watchdog.
    #[error("could not start a node thread")]
    Thread(#[source] Arc<io::Error>),
}

impl PartialEq for StartError {
    fn eq(&self, other: &Self) -> bool {
        self.to_string() == other.to_string()
    }
}

pub(super) fn start(parts: Parts, with_sockets: bool) -> BoxFuture<'static, Result<Node, StartError>> {
    // Boxed, so that calling crates don't each compile this future, which includes the shard loop.
    Box::pin(start_parts(parts, with_sockets))
}

async fn start_parts(mut parts: Parts, with_sockets: bool) -> Result<Node, StartError> {
    parts.check()?;
    let shard_count = if with_sockets { threads_or_cores(parts.config.shards) } else { 1 };
    let pool_size = pool_size(&parts);
    let ends_threads = parts.config.room_threads_end_with_node;
    let listens = std::mem::take(&mut parts.listens);
    warn_of_unbound(&listens, with_sockets);
    let start_timeout = parts.config.start_timeout;
    let stop_timeout = parts.config.stop_timeout;
    let is_stop_delay_set = parts.is_stop_delay_set;
    let on_started = std::mem::take(&mut parts.on_started);
    #[cfg(feature = "cluster")]
    let cluster = std::mem::take(&mut parts.cluster);
    let gate = connection_limiter(&parts, with_sockets);
    let Assembled { shared, edge, router, mut lifecycle } = assemble(parts, shard_count, &gate)?;
    let mut runtimes = Runtimes::new(ends_threads);
    let (bound, addrs, tls) = if with_sockets { bind_all(&listens, shard_count)? } else { Bound::default() };
    let exposure = apply_exposure(&listens, &addrs, &shared, &lifecycle);

    let blocked_log =
        if with_sockets { Some(start_threads(&shared, &lifecycle, pool_size, &mut runtimes)?) } else { None };
    #[cfg(feature = "cluster")]
    cluster.prepare(&shared).await?;
    lifecycle.start(deadline_in(start_timeout)).await.map_err(Arc::new)?;
    // This can't fail, because an application starts only once.
    shared.own_routes.set(router.for_shard());
    let mut guard = AbortGuard(Some(shared.clone()));
    #[cfg(feature = "cluster")]
    let router = match cluster.join(&shared, router, if with_sockets { Some(&listens) } else { None }).await {
        Ok(router) => router,
        Err(error) => return Err(give_up(&shared, lifecycle, stop_timeout, error).await),
    };
    begin_alone(&shared, &router).await;
    shared.load_revocations().await;

    let (ended_sink, ended) = watch::channel(0);
    let ended_sink = Arc::new(ended_sink);
    let handles = shard_handles(&shared, &edge, &router);
    let ((shards, threads), connector) = if with_sockets {
        let serving = match listen_all(&listens, &bound) {
            Ok(()) => run_threads(handles, bound, &gate, &ended_sink, &mut runtimes).await,
            Err(error) => Err(error),
        };
        match serving {
            Ok(shards) => (shards, None),
            Err(error) => return Err(give_up(&shared, lifecycle, stop_timeout, error).await),
        }
    } else {
        let (shards, connector) = run_local(handles, &ended_sink);
        ((shards, Shards::default()), Some(connector))
    };
    start_room_tasks(&shared, &router);

    let stop_delay = StopDelay { configured: shared.gate.stop_delay, is_set: is_stop_delay_set, exposure };
    let parts = NodeParts {
        shared,
        edge,
        routes: router.infos(),
        shards,
        threads,
        ended,
        addrs,
        tls,
        gate,
        connector,
        stop_timeout,
        stop_delay,
    };
    let node = Node::new(parts, lifecycle, runtimes, blocked_log);
    guard.0.take();
    node.follow_tls_files();
    run_started_hooks(&on_started, &node);
    Ok(node)
}

fn run_started_hooks(hooks: &[OnStarted], node: &Node) {
    for hook in hooks {
        contain("on_started hook", || hook(node));
    }
}

/// Limits connections to what the process's file descriptors allow, after raising their limit.
fn connection_limiter(parts: &Parts, with_sockets: bool) -> Arc<ConnectionLimiter> {
    let descriptors_max = if with_sockets { descriptors::raise_limit() } else { None };
    let limits = parts.config.accept_limits(descriptors_max);
    if with_sockets {
        descriptors::reserve_table(limits.connections_max, descriptors_max);
    }
    ConnectionLimiter::new(limits)
}

/// Returns who can reach the node, and exempts a test's node from the limit on CPU time.
fn apply_exposure(
    listens: &[Listen],
    addrs: &[SocketAddr],
    shared: &AppContext,
    lifecycle: &Lifecycle,
) -> Exposure {
    let exposure = Exposure::of(listens, addrs);
    if !exposure.is_limited_by_cpu(shared.gate.cores) {
        lifecycle.parts().rooms.monitor.ignore_measured_cpu();
    }
    exposure
}

/// Does for a standalone server what joining does for a cluster's node.
async fn begin_alone(shared: &AppContext, router: &Router) {
    if let Some(logins) = shared.logins.as_ref()
        && logins.cluster().is_none()
    {
        logins.begin_alone(unix_ms());
        tokio::spawn(run_timer(Arc::downgrade(logins)));
    }

    if shared.cluster.get().is_none() {
        router.parts().rooms.wait_for_store().await;
    }
}

fn start_room_tasks(shared: &AppContext, router: &Router) {
    crate::room::start_waking(router.parts());
    if shared.room_cluster.get().is_none() && router.parts().rooms.parks_rooms() {
        // Rooms that open sooner wait for the strikes themselves. This lists the parked ones right away.
        let parts = router.parts().clone();
        tokio::spawn(async move { parts.rooms.load_strikes().await });
    }
}

/// Leaves the cluster if the startup is canceled after the join. Open links would keep the node alive.
struct AbortGuard(Option<Arc<AppContext>>);

impl Drop for AbortGuard {
    fn drop(&mut self) {
        #[cfg(feature = "cluster")]
        if let Some(hub) = self.0.as_deref().and_then(crate::cluster::ClusterHub::of) {
            hub.links().abort();
        }
    }
}

/// Starts the room threads, if the application needs them, and the blocked-thread watchdog.
fn start_threads(
    shared: &AppContext,
    lifecycle: &Lifecycle,
    pool_size: PoolSize,
    runtimes: &mut Runtimes,
) -> Result<BlockedLog, StartError> {
    if lifecycle.has_actors() {
        let pool = start_room_threads(pool_size, &lifecycle.parts().tasks)
            .map_err(|source| StartError::RoomThreads(Arc::new(source)))?;
        runtimes.slot().fill(pool);
    }

    BlockedLog::start(shared, lifecycle.parts()).map_err(|source| StartError::Thread(Arc::new(source)))
}

fn pool_size(parts: &Parts) -> PoolSize {
    let has_spare = parts.has_spare_room_thread && parts.config.room_threads == 0;
    PoolSize {
        threads: threads_or_cores(parts.config.room_threads) + usize::from(has_spare),
        stack: parts.room_thread_stack,
    }
}

fn threads_or_cores(setting: usize) -> usize {
    match setting {
        0 => std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
        count => count,
    }
}

/// An in-process application opens no sockets. Without this warning, nothing would explain a failed connect.
fn warn_of_unbound(listens: &[Listen], with_sockets: bool) {
    if with_sockets {
        return;
    }
    for Listen { addr, .. } in listens {
        tracing::warn!(
            addr,
            "not listening on this address because the application runs in-process; use `App::start` to \
             bind it"
        );
    }
}

/// Shuts down whatever has already started, and returns `error`.
async fn give_up(
    shared: &AppContext,
    mut lifecycle: Lifecycle,
    stop_timeout: Duration,
    error: StartError,
) -> StartError {
    for inbox in &shared.inboxes {
        inbox.stop(Instant::now());
    }
    #[cfg(feature = "cluster")]
    if let Some(cluster) = crate::cluster::ClusterHub::of(shared) {
        cluster.links().abort();
    }
    let deadline = deadline_in(stop_timeout);
    lifecycle.before_shutdown(deadline).await;
    lifecycle.shutdown(deadline).await;
    error
}

/// An application whose services have not started yet.
struct Assembled {
    shared: Arc<AppContext>,
    edge: Arc<EdgeContext>,
    router: Router,
    lifecycle: Lifecycle,
}

fn assemble(
    mut parts: Parts,
    shard_count: usize,
    limiter: &Arc<ConnectionLimiter>,
) -> Result<Assembled, StartError> {
    let dictionary = parts.dictionary()?;
    let validator = in_order(parts.first_checks.into_iter().chain(parts.validators).collect());
    let groups = Groups::new();

    parts.services.call_timeout(parts.config.request_timeout);
    let logs = parts.services.revocation_log().into_iter().chain(parts.revocation_log).collect();
    let services = parts.services.build(groups.clone())?;

    let edge = Arc::new(EdgeContext {
        dictionary_fields: dictionary.as_ref().map(DictionaryFields::new),
        api_versions: parts.api_versions,
        adapter_clients: AdapterClients::default(),
        pages: parts.pages,
        page_limiter: PageLimiter::new(limiter.clone()),
        adapters: parts.adapters,
    });

    let started_at_ms = unix_ms();
    let shared = Arc::new_cyclic(|weak| {
        groups.set_app(weak.clone());
        AppContext {
            gate: EdgeLimits::new(&parts.config, shard_count),
            tokens: Tokens::new(),
            serializer: services.serializer,
            errors: services.errors,
            push_filters: services.push_filters,
            pipeline: services.pipeline,
            dictionary_fingerprint: dictionary.as_ref().map_or(0, RouteDictionary::fingerprint),
            dictionary,
            validator,
            hooks: parts.hooks,
            logins: parts.logins.map(LoginDirectory::new),
            sessions: Arc::new(Sessions::default()),
            open_sessions: OpenSessions::default(),
            process_id: dunlin_ids::NodeId(fastrand::u64(1..)),
            rechecks: parking_lot::Mutex::default(),
            recheck_count: 0.into(),
            revocations: RevocationReplica::new(logs, parts.revocation_listener),
            groups,
            session_ids: SessionIds::new(parts.config.node, started_at_ms),
            own_routes: OpaqueCell::default(),
            is_clustered: false.into(),
            join: OnceLock::new(),
            cluster: OnceLock::new(),
            gate_cluster: OnceLock::new(),
            room_cluster: OnceLock::new(),
            is_stop_asked: watch::Sender::new(false),
            decided_stop_delay: OnceLock::new(),
            is_readiness_deferred: parts.defers_readiness.into(),
            rejects_clients: false.into(),
            stats: Stats::default(),
            call_log: CallLog::default(),
            client_log: ClientLog::default(),
            inboxes: (0..shard_count).map(|_| Arc::default()).collect(),
            shard_stats: (0..shard_count).map(|_| Arc::default()).collect(),
        }
    });

    Ok(Assembled { shared, edge, router: services.router, lifecycle: services.lifecycle })
}

fn shard_handles(
    shared: &Arc<AppContext>,
    edge: &Arc<EdgeContext>,
    router: &Router,
) -> Vec<Arc<ShardHandle>> {
    let of_shard = |(index, (inbox, stats)): (usize, (&Arc<Inbox>, &Arc<ShardStats>))| {
        let router = router.for_shard();
        let routes_by_code =
            shared.dictionary.as_ref().map(|dictionary| router.resolve_dictionary(dictionary));
        let routes_by_code = routes_by_code.unwrap_or_default();

        let inbox = inbox.clone();
        let app = shared.clone();
        let stats = stats.clone();
        let detached_bytes = DetachedBytes::default();
        let has_sent_on = false.into();
        Arc::new(ShardHandle {
            index,
            inbox,
            app,
            edge: edge.clone(),
            router,
            routes_by_code,
            stats,
            detached_bytes,
            pacer: Arc::default(),
            has_sent_on,
        })
    };

    shared.inboxes.iter().zip(&shared.shard_stats).enumerate().map(of_shard).collect()
}

type Bound = (Vec<Vec<BoundListener>>, Vec<SocketAddr>, Vec<Arc<ServerTls>>);

fn bind_all(listens: &[Listen], shard_count: usize) -> Result<Bound, StartError> {
    let mut bound: Vec<Vec<BoundListener>> = (0..shard_count).map(|_| Vec::new()).collect();
    let mut addrs = Vec::new();
    let mut acceptors = Vec::new();

    for listen in listens {
        let tls = match &listen.tls {
            None => None,
            Some(files) => Some(Arc::new(ServerTls::load(files.clone()).map_err(Arc::new)?)),
        };
        acceptors.extend(tls.clone());

        let proxies = proxies(listen)?.map(Arc::new);
        let bind_error = |source| StartError::Bind { addr: listen.addr.clone(), source: Arc::new(source) };
        let (sockets, addr) = bind_shards(&listen.addr, shard_count).map_err(bind_error)?;
        addrs.push(addr);
        for (shard, socket) in bound.iter_mut().zip(sockets) {
            shard.push(BoundListener { socket, tls: tls.clone(), proxies: proxies.clone() });
        }
    }
    Ok((bound, addrs, acceptors))
}

fn proxies(listen: &Listen) -> Result<Option<Proxies>, StartError> {
    match &*listen.proxies {
        [] => Ok(None),
        ranges => Proxies::parse(ranges, listen.proxy_header.clone())
            .map(Some)
            .map_err(|range| StartError::ProxyRange { range }),
    }
}

impl Listen {
    /// Validates the proxies and certificate files as startup would, but doesn't bind the address. Returns
    /// the reasons why clients might reject the certificate.
    ///
    /// # Errors
    ///
    /// [`StartError::ProxyRange`] or [`StartError::Tls`] if startup would fail with that error.
    pub fn check(&self) -> Result<Vec<CertificateWarning>, StartError> {
        proxies(self)?;
        let warnings = self.tls.as_ref().map(TlsFiles::check).transpose().map_err(Arc::new)?;
        Ok(warnings.unwrap_or_default())
    }
}

fn listen_all(listens: &[Listen], bound: &[Vec<BoundListener>]) -> Result<(), StartError> {
    for (listen, listener) in bound.iter().flat_map(|shard| listens.iter().zip(shard)) {
        listener
            .listen()
            .map_err(|source| StartError::Bind { addr: listen.addr.clone(), source: Arc::new(source) })?;
    }
    Ok(())
}

/// Runs each shard on its own thread, and waits until all are serving.
async fn run_threads(
    handles: Vec<Arc<ShardHandle>>,
    bound: Vec<Vec<BoundListener>>,
    gate: &Arc<ConnectionLimiter>,
    ended: &Arc<watch::Sender<usize>>,
    owner: &mut Runtimes,
) -> Result<(Vec<oneshot::Receiver<()>>, Shards), StartError> {
    let failed = |source| StartError::Shard(Arc::new(source));
    let mut shards = Vec::new();
    let mut runtimes = Vec::new();

    for (handle, listeners) in handles.into_iter().zip(ShardListeners::share(bound)) {
        let (done, is_done) = oneshot::channel();
        let (ready, is_ready) = oneshot::channel();
        let gate = gate.clone();
        let exit = ShardExit {
            slot: owner.slot(),
            blocking_work: owner.add_blocking_work(),
            ended: ended.clone(),
            done,
        };

        let run = move || run_shard(handle, listeners, gate, ready, exit);
        std::thread::Builder::new().name("dunlin-runtime".to_owned()).spawn(run).map_err(failed)?;
        let runtime =
            is_ready.await.map_err(|_| io::Error::other("the shard's thread exited during startup"));
        runtimes.push(runtime.flatten().map_err(failed)?);
        shards.push(is_done);
    }
    Ok((shards, Shards::new(runtimes)))
}

/// Where a shard reports its exit, and leaves its runtime.
struct ShardExit {
    slot: RuntimeSlot,
    blocking_work: BlockingWork,
    ended: Arc<watch::Sender<usize>>,
    done: oneshot::Sender<()>,
}

/// Runs a shard until it exits. Reports through `ready` whether its runtime and poller were created.
fn run_shard(
    handle: Arc<ShardHandle>,
    listeners: ShardListeners,
    gate: Arc<ConnectionLimiter>,
    ready: oneshot::Sender<io::Result<ShardRuntime>>,
    exit: ShardExit,
) {
    let index = handle.index;
    // Not `new_current_thread`: room handlers may call `block_in_place`, and this way waking a busy shard
    // takes no system call.
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    exit.blocking_work.track(&mut builder);
    if let Some(interval) = handle.app.gate.pacing {
        let pacer = handle.pacer.clone();
        builder.on_thread_park(move || pacer.wait(interval));
    }
    let runtime =
        match builder.worker_threads(1).thread_name(format!("dunlin-shard-{index}")).enable_all().build() {
            Ok(runtime) => runtime,
            // The startup future may have been dropped.
            Err(error) => return drop(ready.send(Err(error))),
        };
    let serving = runtime.spawn(async move {
        crate::service::Tasks::let_thread_borrow();
        let net = match SocketNet::new(listeners, gate, EVENTS_MAX) {
            Ok(net) => net,
            Err(error) => {
                drop(ready.send(Err(error)));
                return None;
            }
        };
        let (guests, runtime) = Guests::new(handle.inbox.pulse.clone());
        drop(ready.send(Ok(runtime)));
        if let Err(error) = Shard::new(net, handle).watched().run().await {
            tracing::error!(shard = index, %error, "a shard failed");
        }
        guests.close()
    });
    // The panic hook has already reported any panic.
    let Ok(last_guest) = runtime.block_on(serving) else { return exit.slot.fill(runtime) };

    let ShardExit { slot, ended, done, .. } = exit;
    let report = || {
        ended.send_modify(|count| *count += 1);
        // The node may have been dropped.
        done.send(()).ok();
    };
    if let Some(last_guest) = last_guest {
        report();
        runtime.block_on(last_guest);
        slot.fill(runtime);
    } else {
        // In this order, the rest of the shutdown finds the runtime in its slot.
        slot.fill(runtime);
        report();
    }
}

/// Runs a single shard as a task on the current runtime.
fn run_local(
    handles: Vec<Arc<ShardHandle>>,
    ended: &Arc<watch::Sender<usize>>,
) -> (Vec<oneshot::Receiver<()>>, MemoryConnector) {
    let (net, connector) = MemoryNet::new();
    let mut shards = Vec::new();

    if let Some(handle) = handles.into_iter().next() {
        let (done, is_done) = oneshot::channel();
        let ended = ended.clone();
        let shard = Shard::new(net, handle);

        tokio::spawn(async move {
            if let Err(error) = shard.run().await {
                tracing::error!(%error, "the in-process shard failed");
            }
            ended.send_modify(|count| *count += 1);
            // The node may have been dropped.
            done.send(()).ok();
        });
        shards.push(is_done);
    }
    (shards, connector)
}

#[cfg(test)]
impl super::App {
    /// Returns the only shard's handle without starting services, for tests that step the shard manually.
    pub(crate) fn into_shard(self) -> Arc<ShardHandle> {
        let parts = self.take_parts().expect("an application that was not started");
        let limiter = ConnectionLimiter::new(parts.config.accept_limits(None));
        let Assembled { shared, edge, router, .. } = assemble(parts, 1, &limiter).expect("valid routes");
        shard_handles(&shared, &edge, &router).pop().expect("one shard")
    }
}
