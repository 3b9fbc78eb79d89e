//! Server API: other programs push to clients, publish to channels, end sessions and call services over HTTP.
//!
//! - `command.rs` defines the methods. `openapi.rs` describes them using the types in `parameters.rs` and
//!   `responses.rs`.
//! - `run.rs` executes commands, and `batch.rs` selects those that run concurrently. `run/once.rs` and
//!   `idempotency.rs` make commands with an ID idempotent.
//! - `audit.rs` logs every change. `keys.rs` enforces permissions and rate limits. `http.rs` handles
//!   requests, and `meter.rs` counts them. `settings.rs` has the settings.
//!
//! Invariants: a request without a valid key, or from a web page, has no effect; keys and their hashes never
//! appear in errors, logs or metrics.

mod audit;
mod batch;
mod command;
mod http;
mod idempotency;
mod keys;
mod meter;
mod openapi;
mod parameters;
mod responses;
mod run;
pub(crate) mod settings;

use std::io;
use std::sync::Arc;

use dunlin::internal::ServerTls;
use dunlin::service::RouteOptions;
use dunlin::{App, CertificateWarning, Cluster, Node, Raw, Timers, TlsError, TlsFiles};
use dunlin_port::{BoundPort, Port};
use futures_util::FutureExt as _;

use self::http::Server;
use self::idempotency::{ResponseCache, SWEEP_INTERVAL};
use self::keys::KeySource;
pub use self::keys::{KeysError, add_key};
use self::run::Runner;
use self::settings::ApiConfig;

/// Maximum number of concurrent connections.
const CONNECTIONS_MAX: usize = 1024;

/// An error starting the server API.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ApiError {
    /// The address cannot be bound.
    #[error("the server API cannot listen on {addr}")]
    Bind {
        /// The address.
        addr: String,
        /// The cause.
        source: io::Error,
    },
    /// The port's certificate cannot be used.
    #[error("cannot load the server API's certificate")]
    Tls(#[from] TlsError),
    /// The key file cannot be used.
    #[error("cannot load the server API's keys")]
    Keys(#[from] KeysError),
    /// The application was built without [`ServerApi::server_api`].
    #[error("the application has no server API")]
    Missing(#[source] dunlin::Error),
}

impl ApiConfig {
    /// Loads the files as [`Api::start`] does. Returns warnings if clients may reject the certificate.
    ///
    /// # Errors
    ///
    /// [`ApiError`] if the files would prevent the API from starting.
    pub fn check(&self) -> Result<Vec<CertificateWarning>, ApiError> {
        self.key_source().open()?;
        Ok(self.tls_files().as_ref().map(TlsFiles::check).transpose()?.unwrap_or_default())
    }

    fn key_source(&self) -> KeySource {
        match &self.key {
            Some(keys) => KeySource::values(keys.expose().split(',').map(str::trim), &self.key_may),
            None => KeySource::File(self.keys_file.clone().unwrap_or_default()),
        }
    }

    fn tls_files(&self) -> Option<TlsFiles> {
        let tls = self.tls.as_ref()?;
        let files = TlsFiles::new(&tls.certificate, &tls.key);
        Some(match &tls.clients_authority {
            Some(authority) => files.clients_authority(authority),
            None => files,
        })
    }
}

/// The part of the API that runs inside the application.
pub trait ServerApi {
    /// Prepares the application for an [`Api`]. The API reaches the clients of nodes without this too.
    #[must_use]
    fn server_api(self) -> Self;
}

impl ServerApi for App {
    fn server_api(self) -> Self {
        let run =
            |runner: Runner, Raw(body): Raw| async move { runner.respond_to_node(&body).await.map(Raw) };
        let cache = |runner: Runner, cluster: Cluster, Raw(body): Raw| async move {
            runner.response_cache().respond_to_node(&cluster, &body).await.map(Raw)
        };
        self.state(ResponseCache::default())
            .route_with(run::ROUTE, RouteOptions::default().internal(), run)
            .route_with(idempotency::ROUTE, RouteOptions::default().internal(), cache)
    }
}

/// A node's running server API. It serves until it is stopped or dropped, or the node is about to leave its
/// cluster.
///
/// ```no_run
/// use dunlin::App;
/// use dunlin_api::{Api, ApiConfig, ServerApi as _};
///
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// let node = App::new().server_api().listen("0.0.0.0:3250").start().await?;
/// let api = Api::start(ApiConfig::new("127.0.0.1:7080", "api-keys.toml"), &node).await?;
/// node.run_until_signal().await?;
/// api.stop().await;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Api(Arc<Port>);

impl Api {
    /// Starts the API on a node whose application was built with [`ServerApi::server_api`].
    ///
    /// # Errors
    ///
    /// [`ApiError`] if the address, the keys or the certificate cannot be used.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the API does not start.
    pub fn start(config: ApiConfig, node: &Node) -> impl Future<Output = Result<Self, ApiError>> + Send {
        // Boxed, so that the future isn't recompiled in every calling crate.
        Self::open(config, node).boxed()
    }

    async fn open(config: ApiConfig, node: &Node) -> Result<Self, ApiError> {
        let runner: Runner = node.extract().map_err(ApiError::Missing)?;
        let keys = config.key_source().open()?;
        let tls = config.tls_files().map(ServerTls::load).transpose()?.map(Arc::new);
        let bound = BoundPort::bind("server API", &config.listen, tls).await;
        let bound = bound.map_err(|source| ApiError::Bind { addr: config.listen, source })?;
        let bound = bound.idle_timeout(http::IDLE_TIMEOUT).on_shards(node.shards());

        let response_cache = runner.response_cache();
        let cluster = node.cluster();
        start_upkeep(node, &response_cache);
        let server = Server::new(runner, keys);
        let port =
            Arc::new(bound.serve_with(CONNECTIONS_MAX, move |request| server.clone().respond(request)));

        let open = Arc::downgrade(&port);
        node.before_leaving(async move {
            if let Some(port) = open.upgrade() {
                port.stop().await;
            }
            response_cache.hand_over(&cluster).await;
        });
        Ok(Self(port))
    }

    /// Returns the API's URL.
    #[must_use]
    pub fn url(&self) -> String {
        self.0.url()
    }

    /// Stops the API, waiting up to two seconds for in-flight requests to complete.
    ///
    /// # Cancel safety
    ///
    /// The API stops even if the future is dropped.
    pub async fn stop(&self) {
        self.0.stop().await;
    }
}

/// Reads the recent commands from the store, and removes expired ones for as long as the node runs.
fn start_upkeep(node: &Node, cache: &Arc<ResponseCache>) {
    let cache = cache.clone();
    let cluster = node.cluster();
    tokio::spawn({
        let cache = cache.clone();
        let cluster = cluster.clone();
        async move { cache.load_from_store(&cluster).await }
    });

    let sweep = move || {
        let cache = cache.clone();
        let cluster = cluster.clone();
        async move { cache.sweep(&cluster).await }
    };

    let started = node.extract::<Timers>().and_then(|timers| Ok(timers.every(SWEEP_INTERVAL, sweep)?));
    if let Err(error) = started {
        tracing::warn!(%error, "cannot start to remove the server API's expired commands from the store");
    }
}
