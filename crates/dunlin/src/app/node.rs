//! [`Node`], the handle to a running application. Read next: `stop.rs`, the graceful shutdown.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use dunlin_files::UsedCertificate;
use dunlin_wire::ClientConfig;
use futures_util::FutureExt as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::blocked::BlockedLog;
use super::exposure::{StopCause, StopDelay};
use super::local::{ConnectError, LocalClient};
use super::runtimes::Runtimes;
use super::start::StartError;
use super::stop::{Ending, LastWork, Stopped};
use super::{Shards, StopSignals};
use crate::context::{AppContext, Cluster, GateStats};
use crate::edge::{ConnectionLimiter, EdgeContext, MemoryConnector, ServerTls, TlsError};
use crate::group::Groups;
use crate::login::LoginStats;
use crate::room::{FailingRoom, Room, Rooms, UnreadableRoom};
use crate::service::{AppParts, BoxFuture, FromApp, Lifecycle, RouteInfo};
use crate::session::{Sessions, Users};

/// Why an application failed to start, stopped unexpectedly, or didn't shut down cleanly.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The application failed to start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The handlers for SIGINT and SIGTERM could not be installed.
    #[error("could not install signal handlers")]
    Signals(#[source] io::Error),
    /// A shard exited unexpectedly.
    #[error("a shard ended unexpectedly")]
    ShardEnded,
    /// The node shut down because its voter stopped unexpectedly.
    #[error("this node's voter has stopped: {cause}")]
    VoterStopped {
        /// Why the voter stopped.
        cause: String,
    },
    /// The shutdown lost calls or rooms, or a hook failed.
    #[error("the shutdown was not clean: {0}")]
    Unclean(Stopped),
    /// A second signal aborted the shutdown.
    #[error("the shutdown was aborted by a second signal")]
    Aborted,
    /// The node shut down because it can no longer use the registry.
    #[error("this node can no longer use the registry: {cause}")]
    RegistryHalted {
        /// The registry's error, which explains the fix.
        cause: String,
    },
}

/// A running application.
///
/// # Examples
///
/// ```
/// use dunlin::{App, Listen};
///
/// async fn run(app: App) -> Result<(), Box<dyn std::error::Error>> {
///     let node = app.listen(Listen::plain("127.0.0.1:0")).start().await?;
///     println!("listening on {:?}", node.addrs());
///
///     node.run_until_signal().await?;
///     Ok(())
/// }
/// ```
#[doc(alias = "Server")]
pub struct Node {
    parts: NodeParts,
    pub(super) services: Arc<AppParts>,
    ending: tokio::sync::Mutex<Ending>,
    last_work: LastWork,
    runtimes: Runtimes,
    _blocked_log: Option<BlockedLog>,
}

pub(super) struct NodeParts {
    pub(super) shared: Arc<AppContext>,
    pub(super) edge: Arc<EdgeContext>,
    pub(super) routes: Vec<Arc<RouteInfo>>,
    pub(super) shards: Vec<oneshot::Receiver<()>>,
    pub(super) threads: Shards,
    pub(super) ended: watch::Receiver<usize>,
    pub(super) addrs: Vec<SocketAddr>,
    pub(super) tls: Vec<Arc<ServerTls>>,
    pub(super) gate: Arc<ConnectionLimiter>,
    pub(super) connector: Option<MemoryConnector>,
    pub(super) stop_timeout: Duration,
    pub(super) stop_delay: StopDelay,
}

impl Node {
    pub(super) fn new(
        mut parts: NodeParts,
        lifecycle: Lifecycle,
        runtimes: Runtimes,
        blocked_log: Option<BlockedLog>,
    ) -> Self {
        let shards = std::mem::take(&mut parts.shards);
        let services = lifecycle.parts().clone();
        let ending = Ending::new(lifecycle, shards);
        if let Some(watchdog) = &blocked_log {
            watchdog.set_shards(parts.threads.clone());
        }

        Self {
            parts,
            services,
            ending: tokio::sync::Mutex::new(ending),
            last_work: LastWork::default(),
            runtimes,
            _blocked_log: blocked_log,
        }
    }

    pub(crate) fn shared(&self) -> &Arc<AppContext> {
        &self.parts.shared
    }

    /// Makes [`run_until_signal`](Self::run_until_signal) shut the node down, as a signal would.
    #[doc(alias = "request_shutdown")]
    pub fn ask_to_stop(&self) {
        self.shared().is_stop_asked.send_replace(true);
    }

    /// Whether a shutdown has been requested, is in progress, or has finished.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        *self.shared().is_stop_asked.borrow()
    }

    /// Returns the addresses on which the node accepts clients, with the ports that it actually bound.
    #[must_use]
    pub fn addrs(&self) -> &[SocketAddr] {
        &self.parts.addrs
    }

    /// Returns the threads that serve clients. Use them for tasks that mostly push to clients.
    #[doc(hidden)] // Hidden because only dunlin's own HTTP listeners run on these threads.
    #[must_use]
    pub fn shards(&self) -> Shards {
        self.parts.threads.clone()
    }

    /// Returns a snapshot of the node's counters.
    #[must_use]
    pub fn stats(&self) -> GateStats {
        self.shared().snapshot(self.parts.gate.shed())
    }

    /// Counts connected clients by API version, including those that resumed a session. Clients that report
    /// no version count as `none`. The map holds at most 32 entries, which are never removed, and any further
    /// versions count as `other`.
    #[must_use]
    pub fn clients_by_api(&self) -> BTreeMap<String, u64> {
        self.parts.edge.api_versions.clients()
    }

    /// Counts connected clients by protocol: `native`, which includes nano and pitaya clients, and each
    /// protocol adapter that has had a client, such as `pusher` or `sse`.
    #[must_use]
    pub fn clients_by_protocol(&self) -> BTreeMap<&'static str, u64> {
        let mut counts = self.parts.edge.adapter_clients.counts();
        counts.insert("native", self.clients_by_api().values().sum());
        counts
    }

    /// Returns the index of this node's sessions by uid.
    #[must_use]
    pub fn sessions(&self) -> Arc<Sessions> {
        self.shared().sessions.clone()
    }

    /// Returns a handle for pushing to users and closing their sessions.
    #[must_use]
    pub fn users(&self) -> Users {
        Users::new(Arc::downgrade(self.shared()))
    }

    /// Returns the login counters, or `None` without [`App::logins`](crate::App::logins).
    #[doc(hidden)] // Hidden because applications read these counters as metrics.
    #[must_use]
    pub fn logins(&self) -> Option<LoginStats> {
        self.shared().logins.as_ref().map(|logins| logins.stats())
    }

    /// Returns the application's groups.
    #[must_use]
    pub fn groups(&self) -> Groups {
        self.shared().groups.clone()
    }

    /// Returns a handle for calling services on any node in the cluster.
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        Cluster::new(Arc::downgrade(self.shared()))
    }

    /// Returns a handle for calling the application's rooms.
    #[must_use]
    pub fn rooms(&self) -> Rooms {
        Rooms::new(self.cluster())
    }

    /// Lists this node's open rooms, including unlisted ones, in no order. Takes linear time, so use it for
    /// tools.
    #[must_use]
    pub fn open_rooms(&self) -> Vec<Room> {
        self.services.rooms.rooms()
    }

    /// Same as [`open_rooms`](Self::open_rooms), but visits only the services whose names pass the filter.
    #[must_use]
    pub fn open_rooms_of(&self, filter: impl Fn(&str) -> bool) -> Vec<Room> {
        self.services.rooms.rooms_of(&filter)
    }

    /// Lists the stored rooms whose latest load failed because this node can't read them: up to 1,000 per
    /// service, sorted by service and key. A room appears once a call or a deadline has tried to open it.
    pub fn unreadable_rooms(&self) -> BoxFuture<'_, Vec<UnreadableRoom>> {
        Box::pin(self.services.rooms.unreadable())
    }

    /// Lists the cluster's rooms with [strikes](Room::strike), including the parked ones, and this node's open
    /// rooms that are slow or can't be saved. The list is sorted by service and key.
    #[must_use]
    pub fn failing_rooms(&self) -> Vec<FailingRoom> {
        self.services.rooms.failing()
    }

    /// Forgets a room's [strikes](Room::strike), so that a parked room opens again from its last save. Returns
    /// `false` if it has none.
    ///
    /// # Errors
    ///
    /// Code 503 if the registry fails, or a standalone server's store.
    ///
    /// # Cancel safety
    ///
    /// The room may still be released if you drop the future early.
    pub fn release_room<'a>(
        &'a self,
        service: &'a str,
        key: &'a str,
    ) -> BoxFuture<'a, crate::error::Result<bool>> {
        Box::pin(self.services.rooms.release(service, key))
    }

    /// Ends one of this node's [open](Self::open_rooms) or [unreadable](Self::unreadable_rooms) rooms, or a
    /// [parked](Self::failing_rooms) one, and returns `false` if there is no such room. An unreadable or parked
    /// room is deleted without running any hook.
    ///
    /// # Errors
    ///
    /// Code 503 if the store fails.
    ///
    /// # Cancel safety
    ///
    /// The room may still end if you drop the future early.
    pub fn end_room<'a>(
        &'a self,
        service: &'a str,
        key: &'a str,
    ) -> BoxFuture<'a, crate::error::Result<bool>> {
        Box::pin(self.services.rooms.end(service, key))
    }

    /// Extracts an app-wide value such as `State<T>`, like [`Session::extract`](crate::Session::extract).
    ///
    /// # Errors
    ///
    /// Code 500 if the application has no state of that type.
    pub fn extract<T: FromApp>(&self) -> crate::error::Result<T> {
        T::from_app(&self.services)
    }

    /// Returns each route's name, kind, types and docs.
    #[must_use]
    pub fn routes(&self) -> Vec<Arc<RouteInfo>> {
        self.parts.routes.clone()
    }

    /// Connects an in-process client. The node must have been started by [`App::local`](crate::App::local).
    ///
    /// # Errors
    ///
    /// [`ConnectError`] if the node rejects the client, serves real sockets, or is shutting down.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future disconnects the client.
    pub fn connect_with(
        &self,
        config: ClientConfig,
    ) -> impl Future<Output = Result<LocalClient, ConnectError>> + Send {
        async move {
            let stream = self.connect_stream()?;
            LocalClient::connect(stream, config, self.shared()).await
        }
        .boxed()
    }

    /// Opens an in-process connection to a node started by [`App::local`](crate::App::local), without a
    /// handshake. Use it with `dunlin-client`'s `ClientBuilder::dial_with` to test reconnects and resumes on
    /// paused time.
    ///
    /// # Errors
    ///
    /// [`ConnectError::Closed`] if the node serves real sockets or is shutting down.
    pub fn connect_stream(&self) -> Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>, ConnectError> {
        self.parts.connector.as_ref().and_then(MemoryConnector::connect).ok_or(ConnectError::Closed)
    }

    #[cfg(test)]
    pub(crate) fn pipe(&self) -> crate::edge::MemoryPipe {
        self.parts.connector.as_ref().and_then(MemoryConnector::connect).expect("the node accepts clients")
    }

    /// Reloads all certificate files for new connections. The node also does this whenever the files change.
    ///
    /// # Errors
    ///
    /// [`TlsError`] for the first unusable files. Their previous certificate stays in use.
    pub fn reload_tls(&self) -> Result<(), TlsError> {
        self.parts.tls.iter().try_for_each(|acceptor| acceptor.reload())
    }

    /// Returns the certificates used for new connections from clients and other nodes.
    #[doc(hidden)] // Hidden because applications read their expiry as a metric.
    #[must_use]
    pub fn certificates(&self) -> Vec<UsedCertificate> {
        let mut certificates: Vec<UsedCertificate> =
            self.parts.tls.iter().filter_map(|tls| tls.certificate()).collect();
        // Several addresses may share the same files.
        certificates.dedup();
        #[cfg(feature = "cluster")]
        certificates.extend(self.cluster_links().into_iter().flat_map(dunlin_links::Cluster::certificates));
        certificates
    }

    pub(super) fn follow_tls_files(&self) {
        for tls in &self.parts.tls {
            tokio::spawn(tls.follow());
        }
    }

    /// Shuts the node down gracefully. It rejects new clients, moves or saves rooms, lets running requests
    /// finish, disconnects clients, and shuts down services. Each step may use a share of
    /// [`GateConfig::stop_timeout`](crate::GateConfig::stop_timeout). A node that a load balancer may be
    /// watching first keeps accepting clients for [`GateConfig::stop_delay`](crate::GateConfig::stop_delay).
    /// A second call waits for the first and returns the same result.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, steps that have begun keep running, and another call continues with the next
    /// step.
    #[doc(alias = "shutdown", alias = "drain")]
    pub fn stop(&self) -> impl Future<Output = Stopped> + Send {
        self.stop_for(StopCause::Other)
    }

    fn stop_for(&self, cause: StopCause) -> BoxFuture<'_, Stopped> {
        // Boxed, so that calling crates don't each compile this future.
        async move {
            self.shared().is_stop_asked.send_replace(true);
            let delay = self.shared().decided_stop_delay.get_or_init(|| self.parts.stop_delay.decide(cause));
            if delay.is_none() {
                for inbox in &self.shared().inboxes {
                    inbox.stop_accepting();
                }
            }
            let mut ending = self.ending.lock().await;
            ending.run(self.shared(), &self.last_work, &self.runtimes, self.parts.stop_timeout).await
        }
        .boxed()
    }

    /// Runs `work` during [shutdown](Self::stop), after the clients have left but while other nodes are still
    /// reachable. Use it to close a port whose requests need those nodes. The work is dropped at the shutdown
    /// deadline, but always gets at least one second.
    pub fn before_leaving(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.last_work.lock().push(Box::pin(work));
    }

    /// Stops immediately: drops connections, ticks and background tasks, and skips the services' shutdown
    /// hooks.
    pub fn abort(&self) {
        self.shared().is_stop_asked.send_replace(true);
        for inbox in &self.shared().inboxes {
            inbox.stop(Instant::now());
        }
        self.services.abort();
        #[cfg(feature = "cluster")]
        if let Some(links) = self.cluster_links() {
            links.abort();
        }
    }

    /// Waits until this process or the cluster (`dunlin drain`) requests a shutdown. Use it if you don't call
    /// [`run_until_signal`](Self::run_until_signal).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the node.
    #[doc(alias = "shutdown_requested")]
    pub async fn stop_asked(&self) {
        let mut asked = self.shared().is_stop_asked.subscribe();
        let by_cluster = async {
            #[cfg(feature = "cluster")]
            if let Some(links) = self.cluster_links() {
                return links.stop_asked().await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            // This can't fail, because the node owns the sender.
            _ = asked.wait_for(|is_asked| *is_asked) => {}
            () = by_cluster => {}
        }
    }

    /// Serves until SIGINT, SIGTERM, `dunlin drain`, its voter's removal or a fatal error, then shuts down.
    /// A second signal aborts.
    ///
    /// # Errors
    ///
    /// [`ServeError`] if the signal handlers can't be installed, a shard or the voter stops unexpectedly, the
    /// registry becomes unusable, or the shutdown is aborted or not [clean](Stopped::is_clean).
    ///
    /// # Cancel safety
    ///
    /// If you drop the future, the node keeps serving and ignores signals.
    pub async fn run_until_signal(&self) -> Result<(), ServeError> {
        self.run_until(StopSignals::catch().map_err(ServeError::Signals)?).await
    }

    /// Same as [`run_until_signal`](Self::run_until_signal), with signal handlers that you installed earlier.
    ///
    /// # Errors
    ///
    /// Same as [`run_until_signal`](Self::run_until_signal).
    ///
    /// # Cancel safety
    ///
    /// Same as [`run_until_signal`](Self::run_until_signal).
    pub fn run_until(&self, signals: StopSignals) -> impl Future<Output = Result<(), ServeError>> + Send {
        self.serve_and_stop(signals).boxed()
    }

    async fn serve_and_stop(&self, mut signals: StopSignals) -> Result<(), ServeError> {
        let mut ended = self.parts.ended.clone();
        let registry_ended = async {
            #[cfg(feature = "cluster")]
            if let Some(links) = self.cluster_links() {
                let registry = links.registry();
                return tokio::select! {
                    biased;
                    cause = self.voter_failed() => {
                        let is_removed = links.voter().is_some_and(|voter| voter.registry().is_removed());
                        if is_removed { Ok(()) } else { Err(ServeError::VoterStopped { cause }) }
                    }
                    cause = registry.halted() => Err(ServeError::RegistryHalted { cause }),
                };
            }
            std::future::pending::<Result<(), ServeError>>().await
        };

        let outcome = tokio::select! {
            () = signals.first() => Ok(()),
            () = self.stop_asked() => {
                tracing::info!("this node was asked to stop");
                Ok(())
            }
            _ = ended.wait_for(|count| *count > 0) => Err(ServeError::ShardEnded),
            outcome = registry_ended => outcome,
        };
        if let Err(error) = &outcome {
            tracing::error!(%error, "the node cannot continue");
        }

        tracing::info!("stopping gracefully; send another signal to exit immediately");
        let cause = signals.stop_cause();
        let stopped = tokio::select! {
            stopped = self.stop_for(cause) => {
                tracing::info!(is_clean = stopped.is_clean, "stopped");
                if stopped.is_clean { Ok(()) } else { Err(ServeError::Unclean(stopped)) }
            }
            () = signals.second() => {
                tracing::warn!("received a second signal; exiting immediately");
                self.abort();
                Err(ServeError::Aborted)
            }
        };
        outcome.and(stopped)
    }
}

impl Drop for Node {
    /// Aborts a node that is dropped without a graceful shutdown.
    fn drop(&mut self) {
        self.abort();
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("addrs", &self.parts.addrs)
            .field("stats", &self.stats())
            .finish_non_exhaustive()
    }
}
