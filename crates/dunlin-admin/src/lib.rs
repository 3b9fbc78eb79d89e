//! dunlin's admin port: metrics, health checks, events, and the cluster page.
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use dunlin::App;
//! use dunlin::service::MeterLayer;
//! use dunlin_admin::{Admin, AdminConfig};
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let admin = Admin::start(AdminConfig::new("127.0.0.1:7070")).await?;
//! let app = App::new().layer(MeterLayer::new("gate-1"));
//! let node = Arc::new(app.listen("0.0.0.0:3250").start().await?);
//! admin.watch("gate-1", &node);
//! node.run_until_signal().await?;
//! admin.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! - Requests: `http.rs` defines the routes, and `access.rs` authorizes requests. `actions.rs` implements the
//!   actions of the cluster page in `page/`, and `drain.rs` decides what a drain costs.
//! - State: `watcher.rs` observes the nodes and records events (`changes.rs`, `events.rs`). `state.rs`,
//!   `sessions.rs`, `rooms.rs`, `channels.rs`, `voters.rs` and `unreached.rs` collect what the page shows,
//!   with the reports of other nodes (`reports.rs`, `others.rs`). `polls.rs` tells a slow node from a dead
//!   one. `content.rs` reads the items and users of a channel, and `members.rs` those of a room.
//! - Metrics: `metrics.rs`, `links.rs`, `process.rs` and `certificates.rs` collect them. `families.rs` and
//!   `samples.rs` write and parse the text format, `origin.rs` adds missing node labels, and `striped.rs`
//!   stores the metrics that every call updates.
//! - `probe.rs` is the client side of the health check, and `operator.rs` that of `dunlin rooms`, whose lists
//!   are in `inventory.rs`.
//!
//! Invariants: requests from other machines need the token. A GET changes nothing, and every change is
//! recorded as an event.

mod access;
mod actions;
mod certificates;
mod changes;
mod channels;
mod commit;
mod content;
mod descriptions;
mod drain;
mod error;
mod events;
mod families;
mod http;
mod inventory;
mod limits;
mod links;
mod members;
mod metrics;
mod operator;
mod origin;
mod others;
mod page;
mod polls;
mod probe;
mod process;
mod reports;
mod rooms;
mod samples;
mod sessions;
mod state;
mod striped;
mod unreached;
mod voters;
mod watcher;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use dunlin::internal::ServerTls;
use dunlin::{CertificateWarning, Node, TlsFiles};
use dunlin_port::{BoundPort, Port};
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

pub use self::access::Token;
pub use self::commit::{commit, set_commit};
pub use self::drain::{DrainCost, VoterGroup};
pub use self::error::AdminError;
use self::events::EventLog;
pub use self::events::{Event, EventKind};
pub use self::inventory::RoomsByNode;
use self::limits::CONNECTIONS_MAX;
pub use self::members::RosterByHost;
use self::metrics::Meters;
pub use self::operator::AdminOperator;
use self::others::OtherNodes;
pub use self::page::UPDATE_SCRIPT;
use self::polls::Polls;
pub use self::probe::ProbeError;
use self::reports::ProcessReport;

/// The node record label that advertises the admin port's URL to other nodes.
pub const LABEL: &str = "admin";

/// Sets the process's log level. The argument uses `RUST_LOG` syntax, and the error explains why it is
/// invalid.
pub type SetLogLevel = Arc<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

/// Returns the process's log level in `RUST_LOG` syntax.
pub type GetLogLevel = Arc<dyn Fn() -> String + Send + Sync>;

/// Configuration of the admin port.
#[derive(Clone)]
pub struct AdminConfig {
    listen: String,
    token: Option<Token>,
    tls: Option<TlsFiles>,
    authority: Option<PathBuf>,
    set_log_level: Option<SetLogLevel>,
    get_log_level: Option<GetLogLevel>,
    reads_channels: bool,
}

impl AdminConfig {
    /// The address that nodes use by default.
    pub const DEFAULT_ADDR: &'static str = "127.0.0.1:7070";

    /// Creates a configuration that listens on `host:port`. A non-loopback address requires a token.
    #[must_use]
    pub fn new(listen: impl Into<String>) -> Self {
        Self {
            listen: listen.into(),
            token: None,
            tls: None,
            authority: None,
            set_log_level: None,
            get_log_level: None,
            reads_channels: false,
        }
    }

    /// Lets anyone with access to the port read channel items and users. Off by default, because monitoring
    /// systems often hold the token.
    #[must_use]
    pub const fn reads_channels(mut self, is_on: bool) -> Self {
        self.reads_channels = is_on;
        self
    }

    /// Requires requests to present this token, even on loopback.
    #[must_use]
    pub fn token(mut self, token: Token) -> Self {
        self.token = Some(token);
        self
    }

    /// Serves only over TLS. The files are reloaded when they change.
    #[must_use]
    pub fn tls(mut self, files: TlsFiles) -> Self {
        self.tls = Some(files);
        self
    }

    /// Verifies other nodes' admin ports against the CA in this PEM file instead of the default CAs.
    #[must_use]
    #[doc(alias = "ca_file")]
    pub fn authority(mut self, path: impl Into<PathBuf>) -> Self {
        self.authority = Some(path.into());
        self
    }

    /// Validates the configured files as [`Admin::start`] does. Returns warnings if browsers or other nodes
    /// may reject the certificate.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if the files would prevent the port from starting.
    pub fn check(&self) -> Result<Vec<CertificateWarning>, AdminError> {
        OtherNodes::new(None, self.authority.as_deref())?;
        let warnings = self.tls.as_ref().map(TlsFiles::check).transpose().map_err(Arc::new)?;
        Ok(warnings.unwrap_or_default())
    }

    /// Allows changing the log level.
    #[must_use]
    pub fn log_level(mut self, set: SetLogLevel) -> Self {
        self.set_log_level = Some(set);
        self
    }

    /// Shows the log level on the page.
    #[must_use]
    pub fn current_log_level(mut self, get: GetLogLevel) -> Self {
        self.get_log_level = Some(get);
        self
    }
}

impl std::fmt::Debug for AdminConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AdminConfig")
            .field("listen", &self.listen)
            .field("token", &self.token)
            .finish_non_exhaustive()
    }
}

/// A watched node in this process.
#[derive(Debug, Clone)]
struct Watched {
    name: Arc<str>,
    node: Weak<Node>,
}

/// The admin port's shared state.
struct PortState {
    token: Option<Token>,
    set_log_level: Option<SetLogLevel>,
    get_log_level: Option<GetLogLevel>,
    reads_channels: bool,
    tls: Option<Arc<ServerTls>>,
    watched: Mutex<Vec<Watched>>,
    events: EventLog,
    meters: Meters,
    /// Names of the voters' nodes by URL, for nodes without a record.
    voter_names: Mutex<BTreeMap<String, String>>,
    others: OtherNodes,
    polls: Mutex<Polls<ProcessReport>>,
    stop: CancellationToken,
}

impl PortState {
    /// The running nodes of this process.
    fn here(&self) -> Vec<(Arc<str>, Arc<Node>)> {
        let mut watched = self.watched.lock();
        watched.retain(|watched| watched.node.strong_count() > 0);
        watched.iter().filter_map(|Watched { name, node }| Some((name.clone(), node.upgrade()?))).collect()
    }
}

/// A running admin port. It serves until it is stopped or dropped.
pub struct Admin {
    shared: Arc<PortState>,
    port: Port,
}

impl Admin {
    /// Starts the port. `/readyz` fails until [`watch`](Self::watch) has added a node.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if the address cannot be used, or if it needs a token.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the port does not start.
    pub fn start(config: AdminConfig) -> impl Future<Output = Result<Self, AdminError>> + Send {
        // Boxed, so that the future isn't recompiled in every calling crate.
        Self::open(config).boxed()
    }

    async fn open(config: AdminConfig) -> Result<Self, AdminError> {
        let AdminConfig { listen, token, tls, authority, set_log_level, get_log_level, reads_channels } =
            config;
        let tls = tls.map(ServerTls::load).transpose().map_err(Arc::new)?.map(Arc::new);
        let others = OtherNodes::new(token.clone(), authority.as_deref())?;

        let bind_error = |source| AdminError::Bind { addr: listen.clone(), source: Arc::new(source) };
        let bound = BoundPort::bind("admin port", &listen, tls.clone()).await.map_err(bind_error)?;
        let addr = bound.addr();
        if token.is_none() && !addr.ip().is_loopback() {
            return Err(AdminError::Open { addr });
        }

        let shared = Arc::new(PortState {
            others,
            polls: Mutex::new(Polls::new()),
            token,
            set_log_level,
            get_log_level,
            reads_channels,
            tls,
            watched: Mutex::default(),
            events: EventLog::default(),
            meters: Meters::install()?,
            voter_names: Mutex::default(),
            stop: bound.stop_token(),
        });

        let port = bound.serve(CONNECTIONS_MAX, http::router(shared.clone()));
        port.spawn(watcher::run(shared.clone()));
        Ok(Self { shared, port })
    }

    /// Returns the bound address.
    #[must_use]
    pub const fn addr(&self) -> SocketAddr {
        self.port.addr()
    }

    /// Returns the port's URL.
    #[must_use]
    pub fn url(&self) -> String {
        self.port.url()
    }

    /// Watches a node in this process, replacing any previous node with the same name.
    pub fn watch(&self, name: &str, node: &Arc<Node>) {
        let mut watched = self.shared.watched.lock();
        watched.retain(|watched| *watched.name != *name);
        watched.push(Watched { name: name.into(), node: Arc::downgrade(node) });
    }

    /// Adds an event to the page.
    pub fn note(&self, event: Event) {
        self.shared.events.note(event);
    }

    /// Stops the port.
    ///
    /// # Cancel safety
    ///
    /// The port stops even if the future is dropped.
    pub async fn stop(&self) {
        self.port.stop().await;
    }
}

impl std::fmt::Debug for Admin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Admin").field("addr", &self.addr()).finish_non_exhaustive()
    }
}
