//! [`Node`], a running application. `stop.rs` has the steps of its stop.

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
use super::local::{ConnectError, LocalClient};
use super::room_threads::RoomThreads;
use super::start::StartError;
use super::stop::{Ending, LastWork, Stopped};
use super::{Shards, StopSignals};
use crate::context::{AppContext, Cluster, GateStats};
use crate::edge::{ConnectionLimiter, MemoryConnector, ServerTls, TlsError};
use crate::group::Groups;
use crate::login::LoginStats;
use crate::room::{Room, Rooms};
use crate::service::{AppParts, FromApp, Lifecycle, RouteInfo};
use crate::session::{Sessions, Users};

/// Why an application does not serve, has stopped without a signal, or has lost something in its stop.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The application did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The handlers for SIGINT and SIGTERM could not be installed.
    #[error("could not install signal handlers")]
    Signals(#[source] io::Error),
    /// A shard ended without being asked to.
    #[error("a shard ended unexpectedly")]
    ShardEnded,
    /// The voter of the node stopped without being asked to, so the node has stopped, too.
    #[error("the voter of this node has stopped: {cause}")]
    VoterStopped {
        /// Why the voter stopped.
        cause: String,
    },
    /// The stop has lost calls or rooms, or a hook has failed.
    #[error("the stop was not clean: {0}")]
    Unclean(Stopped),
    /// A second signal has ended the node before its stop was complete.
    #[error("the stop was aborted by a second signal")]
    Aborted,
    /// The node cannot use the registry any more, so it has stopped.
    #[error("this node cannot follow the registry: {cause}")]
    RegistryHalted {
        /// The registry's error, which names the remedy.
        cause: String,
    },
}

/// A running application.
pub struct Node {
    parts: NodeParts,
    services: Arc<AppParts>,
    ending: tokio::sync::Mutex<Ending>,
    last_work: LastWork,
    _room_threads: Option<RoomThreads>,
    _blocked_log: Option<BlockedLog>,
}

/// The parts of a node that has started.
pub(super) struct NodeParts {
    pub(super) shared: Arc<AppContext>,
    pub(super) routes: Vec<Arc<RouteInfo>>,
    pub(super) shards: Vec<oneshot::Receiver<()>>,
    pub(super) threads: Shards,
    pub(super) ended: watch::Receiver<usize>,
    pub(super) addrs: Vec<SocketAddr>,
    pub(super) tls: Vec<Arc<ServerTls>>,
    pub(super) gate: Arc<ConnectionLimiter>,
    pub(super) connector: Option<MemoryConnector>,
    pub(super) stop_timeout: Duration,
}

impl Node {
    pub(super) fn new(
        mut parts: NodeParts,
        lifecycle: Lifecycle,
        room_threads: Option<RoomThreads>,
        blocked_log: Option<BlockedLog>,
    ) -> Self {
        let shards = std::mem::take(&mut parts.shards);
        let services = lifecycle.parts().clone();
        let ending = Ending::new(lifecycle, shards);
        Self {
            parts,
            services,
            ending: tokio::sync::Mutex::new(ending),
            last_work: LastWork::default(),
            _room_threads: room_threads,
            _blocked_log: blocked_log,
        }
    }

    pub(crate) fn shared(&self) -> &Arc<AppContext> {
        &self.parts.shared
    }

    /// Asks [`run_until_signal`](Self::run_until_signal) to stop the node, like a signal.
    pub fn ask_to_stop(&self) {
        self.shared().is_stop_asked.send_replace(true);
    }

    /// Whether the node is stopping, has stopped, or was asked to stop.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        *self.shared().is_stop_asked.borrow()
    }

    /// The addresses for clients, with the actual ports.
    #[must_use]
    pub fn addrs(&self) -> &[SocketAddr] {
        &self.parts.addrs
    }

    /// The threads that serve the clients, for tasks that mostly push to them.
    #[must_use]
    pub fn shards(&self) -> Shards {
        self.parts.threads.clone()
    }

    /// The counters of the node.
    #[must_use]
    pub fn stats(&self) -> GateStats {
        self.shared().snapshot(self.parts.gate.shed())
    }

    /// The number of connected clients by their version of the API, also those that have resumed a session.
    /// Clients that name no version are under `none`. There are at most 32 entries, which are never removed;
    /// further versions are under `other`.
    #[must_use]
    pub fn clients_by_api(&self) -> BTreeMap<String, u64> {
        self.shared().api_versions.clients()
    }

    /// The sessions that are bound to a uid.
    #[must_use]
    pub fn sessions(&self) -> Arc<Sessions> {
        self.shared().sessions.clone()
    }

    /// The users of the application, to push to them and to end their sessions.
    #[must_use]
    pub fn users(&self) -> Users {
        Users::new(Arc::downgrade(self.shared()))
    }

    /// The counters of logins; `None` without [`App::logins`](crate::App::logins).
    #[must_use]
    pub fn logins(&self) -> Option<LoginStats> {
        self.shared().logins.as_ref().map(|logins| logins.stats())
    }

    /// The groups of the application.
    #[must_use]
    pub fn groups(&self) -> Groups {
        self.shared().groups.clone()
    }

    /// Calls services of any node of the cluster.
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        Cluster::new(Arc::downgrade(self.shared()))
    }

    /// Calls the rooms of the application.
    #[must_use]
    pub fn rooms(&self) -> Rooms {
        Rooms::new(self.cluster())
    }

    /// The rooms that are open on this node, also unlisted ones, in no order. For operators: the time grows with their number.
    #[must_use]
    pub fn open_rooms(&self) -> Vec<Room> {
        self.services.rooms.rooms()
    }

    /// Something that belongs to the application, such as `State<T>`, see [`Session::extract`](crate::Session::extract).
    ///
    /// # Errors
    ///
    /// Code 500 for a state that the application does not have.
    pub fn extract<T: FromApp>(&self) -> crate::error::Result<T> {
        T::from_app(&self.services)
    }

    /// Names, kinds, types and docs of the routes.
    #[must_use]
    pub fn routes(&self) -> Vec<Arc<RouteInfo>> {
        self.parts.routes.clone()
    }

    /// Connects a client inside the process; only for an application started by [`App::local`](crate::App::local).
    ///
    /// # Errors
    ///
    /// [`ConnectError`] when the client is refused, or the application serves sockets or is stopping.
    ///
    /// # Cancel safety
    ///
    /// Dropped early, the client is disconnected.
    pub fn connect_with(
        &self,
        config: ClientConfig,
    ) -> impl Future<Output = Result<LocalClient, ConnectError>> + Send {
        async move {
            let stream = self.connect_stream()?;
            LocalClient::connect(stream, config, self.shared().serializer.clone()).await
        }
        .boxed()
    }

    /// Opens a connection inside the process, without a handshake; only for an application started by [`App::local`](crate::App::local). With
    /// `ClientBuilder::dial_with` of `dunlin-client`, a test has a client that reconnects and resumes its session on paused time.
    ///
    /// # Errors
    ///
    /// [`ConnectError::Closed`] when the application serves sockets or is stopping.
    pub fn connect_stream(&self) -> Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>, ConnectError> {
        self.parts.connector.as_ref().and_then(MemoryConnector::connect).ok_or(ConnectError::Closed)
    }

    /// A connection inside the process, for tests with clients of their own.
    #[cfg(test)]
    pub(crate) fn pipe(&self) -> crate::edge::MemoryPipe {
        self.parts.connector.as_ref().and_then(MemoryConnector::connect).expect("the node accepts clients")
    }

    /// Reads all certificate files again; new connections use them. The node also does this automatically when the files change.
    ///
    /// # Errors
    ///
    /// [`TlsError`] for the first files that cannot be used; the earlier certificates stay in use.
    pub fn reload_tls(&self) -> Result<(), TlsError> {
        self.parts.tls.iter().try_for_each(|acceptor| acceptor.reload())
    }

    /// The certificates for new connections of clients and of other nodes.
    #[must_use]
    pub fn certificates(&self) -> Vec<UsedCertificate> {
        let mut certificates: Vec<UsedCertificate> =
            self.parts.tls.iter().filter_map(|tls| tls.certificate()).collect();
        // Several addresses may have the same files.
        certificates.dedup();
        #[cfg(feature = "cluster")]
        certificates
            .extend(self.shared().cluster.get().into_iter().flat_map(|cluster| cluster.certificates()));
        certificates
    }

    pub(super) fn follow_tls_files(&self) {
        for tls in &self.parts.tls {
            tokio::spawn(tls.follow());
        }
    }

    /// Stops the node: new clients are refused, rooms move or are saved, running requests finish, clients are disconnected, and services shut down. Each
    /// step has a share of [`GateConfig::stop_timeout`](crate::GateConfig::stop_timeout). A second call waits for the first one and returns the same result.
    ///
    /// With [`GateConfig::stop_delay`](crate::GateConfig::stop_delay), the node accepts clients a little
    /// longer.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the steps that have begun go on, and another call continues with the next one.
    pub fn stop(&self) -> impl Future<Output = Stopped> + Send {
        // Boxed, so that each calling crate does not compile it again.
        async move {
            self.shared().is_stop_asked.send_replace(true);
            if self.shared().gate.stop_delay.is_none() {
                self.shared().inboxes.iter().for_each(|inbox| inbox.stop_accepting());
            }
            self.ending.lock().await.run(self.shared(), &self.last_work, self.parts.stop_timeout).await
        }
        .boxed()
    }

    /// Adds work to the [stop](Self::stop), for the time when the clients have gone and the other nodes can still be reached. A port whose requests need
    /// those nodes closes then. The work is dropped when the time of the stop is over, but not within its first second.
    pub fn before_leaving(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.last_work.lock().push(Box::pin(work));
    }

    /// Stops without waiting: connections, ticks and background tasks end at once, and the shutdown hooks of services do not run.
    pub fn abort(&self) {
        self.shared().is_stop_asked.send_replace(true);
        for inbox in &self.shared().inboxes {
            inbox.stop(Instant::now());
        }
        self.services.abort();
        #[cfg(feature = "cluster")]
        if let Some(cluster) = self.shared().cluster.get() {
            cluster.abort();
        }
    }

    /// Waits until the node is asked to stop, by this process or through the cluster (`dunlin drain`). For programs that do not use
    /// [`run_until_signal`](Self::run_until_signal).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect on the node.
    pub async fn stop_asked(&self) {
        let mut asked = self.shared().is_stop_asked.subscribe();
        let by_cluster = async {
            #[cfg(feature = "cluster")]
            if let Some(cluster) = self.shared().cluster.get() {
                return cluster.stop_asked().await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            // It cannot fail: the node has the sender.
            _ = asked.wait_for(|is_asked| *is_asked) => {}
            () = by_cluster => {}
        }
    }

    /// Serves until SIGINT, SIGTERM or `dunlin drain`, then stops; a second signal stops at once. The node also stops when it cannot continue.
    ///
    /// # Errors
    ///
    /// [`ServeError`] when signal handlers cannot be installed, when a shard or the node's voter has ended without being asked to, and when the stop was
    /// aborted or not [clean](Stopped::is_clean).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the node continues to serve, and signals do not stop it.
    pub async fn run_until_signal(&self) -> Result<(), ServeError> {
        self.run_until(StopSignals::catch().map_err(ServeError::Signals)?).await
    }

    /// As [`run_until_signal`](Self::run_until_signal), with signals that were caught earlier.
    ///
    /// # Errors
    ///
    /// As [`run_until_signal`](Self::run_until_signal).
    ///
    /// # Cancel safety
    ///
    /// As [`run_until_signal`](Self::run_until_signal).
    pub fn run_until(&self, signals: StopSignals) -> impl Future<Output = Result<(), ServeError>> + Send {
        self.serve_and_stop(signals).boxed()
    }

    async fn serve_and_stop(&self, mut signals: StopSignals) -> Result<(), ServeError> {
        let mut ended = self.parts.ended.clone();
        let registry_failed = async {
            #[cfg(feature = "cluster")]
            if let Some(cluster) = self.shared().cluster.get() {
                return tokio::select! {
                    biased;
                    cause = cluster.voter_failed() => ServeError::VoterStopped { cause },
                    cause = cluster.registry_halted() => ServeError::RegistryHalted { cause },
                };
            }
            std::future::pending::<ServeError>().await
        };
        let outcome = tokio::select! {
            () = signals.first() => Ok(()),
            () = self.stop_asked() => {
                tracing::info!("this node was asked to stop");
                Ok(())
            }
            _ = ended.wait_for(|count| *count > 0) => Err(ServeError::ShardEnded),
            error = registry_failed => Err(error),
        };
        if let Err(error) = &outcome {
            tracing::error!(%error, "the node cannot continue");
        }
        tracing::info!("stopping; a second signal stops at once");
        let stopped = tokio::select! {
            stopped = self.stop() => {
                tracing::info!(is_clean = stopped.is_clean, "stopped");
                if stopped.is_clean { Ok(()) } else { Err(ServeError::Unclean(stopped)) }
            }
            () = signals.second() => {
                tracing::warn!("stopped at once by a second signal");
                self.abort();
                Err(ServeError::Aborted)
            }
        };
        outcome.and(stopped)
    }
}

impl Drop for Node {
    /// Ends shards and connections of a node that was dropped without a stop.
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
