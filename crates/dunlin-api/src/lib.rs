//! Server API: other programs push to clients, publish to channels, end sessions and call services over HTTP.
#![doc = ""]
#![doc = include_str!("../README.md")]
//!
//! # Code map
//!
//! - `command.rs`: the methods, with `parameters.rs` and `answers.rs`, from which `openapi.rs` makes their description.
//! - `run.rs`: carries out commands. `batch.rs`: which of them run at the same time. `run/once.rs` and
//!   `repetitions.rs`: commands with an id act once.
//! - `audit.rs`: the record of each change. `keys.rs`: who may do what, and how often. `http.rs`: requests and responses, which
//!   `meter.rs` counts.
//!
//! Invariants: a request without a valid key, or from a web page, has no effect; a key or its hash is in no error, log line or metric.

mod answers;
mod audit;
mod batch;
mod command;
mod http;
mod keys;
mod meter;
mod openapi;
mod parameters;
mod repetitions;
mod run;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use dunlin::service::RouteOptions;
use dunlin::{App, CertificateWarning, Node, Raw, ServerTls, TlsError, TlsFiles};
use dunlin_port::{BoundPort, Port};
use futures_util::FutureExt as _;

use self::http::Server;
use self::keys::KeySource;
pub use self::keys::{CALLS_PER_SECOND_MAX_DEFAULT, KeysError, add_channel_key, add_key};
pub use self::openapi::document;
use self::repetitions::Repetitions;
use self::run::Runner;

/// Connections at the same time.
const CONNECTIONS_MAX: usize = 1024;

/// Why the server API cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ApiError {
    /// The address cannot be used.
    #[error("the server API cannot listen on {addr}")]
    Bind {
        /// The address.
        addr: String,
        /// The cause.
        source: io::Error,
    },
    /// The certificate of the port cannot be used.
    #[error("cannot load the server API's certificate")]
    Tls(#[from] TlsError),
    /// The file of keys cannot be used.
    #[error("cannot load the server API's keys")]
    Keys(#[from] KeysError),
    /// The application was built without [`ServerApi::server_api`].
    #[error("the application has no server API")]
    Missing(#[source] dunlin::Error),
}

/// Address, keys and certificate of the server API.
///
/// ```
/// use dunlin_api::ApiConfig;
///
/// let config = ApiConfig::new("127.0.0.1:7080", "api-keys.toml");
/// # drop(config);
/// ```
#[derive(Debug, Clone)]
#[must_use]
pub struct ApiConfig {
    listen: String,
    keys: KeySource,
    tls: Option<TlsFiles>,
}

impl ApiConfig {
    /// An address, `host:port`, and the file of keys, which is read again when it changes. While it is unreadable or invalid, all
    /// requests get 503.
    pub fn new(listen: impl Into<String>, keys_file: impl Into<PathBuf>) -> Self {
        Self { listen: listen.into(), keys: KeySource::File(keys_file.into()), tls: None }
    }

    /// Like [`new`](Self::new), with keys as values instead of a file. Each has at least 32 characters, and
    /// allows the commands in `may`.
    pub fn with_keys<'a>(
        listen: impl Into<String>,
        keys: impl IntoIterator<Item = &'a str>,
        may: &[String],
    ) -> Self {
        Self { listen: listen.into(), keys: KeySource::values(keys, may), tls: None }
    }

    /// Serves only over TLS. With [`TlsFiles::clients_authority`] a client may show a certificate instead of a key: its common name is the name of the key.
    pub fn tls(mut self, files: TlsFiles) -> Self {
        self.tls = Some(files);
        self
    }

    /// Reads the files like [`Api::start`]. Returns warnings if clients may refuse the certificate.
    ///
    /// # Errors
    ///
    /// [`ApiError`] if the API could not start with them.
    pub fn check(&self) -> Result<Vec<CertificateWarning>, ApiError> {
        self.keys.open()?;
        Ok(self.tls.as_ref().map(TlsFiles::check).transpose()?.unwrap_or_default())
    }
}

/// The part of the API that each node needs.
pub trait ServerApi {
    /// Lets the server API of any node reach the clients of this one. Each gate of a cluster needs it, also those without an [`Api`].
    #[must_use]
    fn server_api(self) -> Self;
}

impl ServerApi for App {
    fn server_api(self) -> Self {
        let run = |runner: Runner, Raw(body): Raw| async move { runner.answer_node(&body).await.map(Raw) };
        dunlin_reach::reachable(self).state(Repetitions::default()).route_with(
            run::ROUTE,
            RouteOptions::default().internal(),
            run,
        )
    }
}

/// The running server API of a node, until it is stopped or dropped, or the node is about to leave its cluster.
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
    /// Starts the API of a node whose application has [`ServerApi::server_api`].
    ///
    /// # Errors
    ///
    /// [`ApiError`] if the address, the keys or the certificate cannot be used.
    ///
    /// # Cancel safety
    ///
    /// When the future is dropped, the API does not start.
    pub fn start(config: ApiConfig, node: &Node) -> impl Future<Output = Result<Self, ApiError>> + Send {
        // Boxed, so that each calling crate does not compile it again.
        Self::open(config, node).boxed()
    }

    async fn open(config: ApiConfig, node: &Node) -> Result<Self, ApiError> {
        let ApiConfig { listen, keys, tls } = config;
        let runner: Runner = node.extract().map_err(ApiError::Missing)?;
        let keys = keys.open()?;
        let tls = tls.map(ServerTls::load).transpose()?.map(Arc::new);
        let bound = BoundPort::bind("server API", &listen, tls).await;
        let bound = bound.map_err(|source| ApiError::Bind { addr: listen, source })?;
        let (bound, server) =
            (bound.idle_timeout(http::IDLE_TIMEOUT).on_shards(node.shards()), Server::new(runner, keys));
        let port = Arc::new(bound.serve_with(CONNECTIONS_MAX, move |request| server.clone().answer(request)));
        let open = Arc::downgrade(&port);
        node.before_leaving(async move {
            if let Some(port) = open.upgrade() {
                port.stop().await;
            }
        });
        Ok(Self(port))
    }

    /// URL of the API.
    #[must_use]
    pub fn url(&self) -> String {
        self.0.url()
    }

    /// Stops the API when running requests are answered, after two seconds at the latest.
    ///
    /// # Cancel safety
    ///
    /// The API stops even if the future is dropped.
    pub async fn stop(&self) {
        self.0.stop().await;
    }
}
