//! Serves a project's web app, which runs in its Node process, on the client port.
//!
//! ```text
//! client ══ shard ── lends ──▶ web thread ── pooled Unix sockets ──▶ Node
//! ```
//!
//! From the bottom up: `limits` and `failure` say when a request fails, and how. `headers` and `progress`
//! decide without I/O what is forwarded, and for how long. `upstreams` follows the current process. `link` is
//! a connection's state, which `socket` shares with `forward`, and `connection` runs hyper on both. `login`
//! points the HTTP login of `dunlin-api` at the app. `running` delays the end of the rooms in a shutdown.
//!
//! Invariants: a request reaches one process only; no body is buffered beyond a few reads; the app's
//! `X-Forwarded-*` headers are the gate's own.

mod connection;
mod failure;
mod forward;
mod headers;
mod limits;
mod link;
#[cfg(feature = "login")]
mod login;
mod progress;
mod running;
mod socket;
mod upstreams;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use dunlin::App;
use dunlin::internal::{Extension, LentConnection};
use tokio::sync::{mpsc, watch};

use self::forward::Proxy;
use self::running::Running;
use self::upstreams::Upstreams;
use crate::program::Program;

/// The limits of a mounted web app.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct WebOptions {
    /// The longest request body, in bytes. The default is 100 MiB.
    pub body_len_max: u64,
    /// How long a request may wait for the app or its client without any progress. The default is 60 s.
    pub timeout: Duration,
    /// Tells the app that all clients use HTTPS, behind a load balancer that ends TLS and adds no headers.
    pub is_https: bool,
}

impl Default for WebOptions {
    fn default() -> Self {
        Self { body_len_max: limits::BODY_LEN_MAX, timeout: limits::TIMEOUT, is_https: false }
    }
}

/// A project's exported web app.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct WebApp {
    /// Whether it uses `login`, and so decides which clients may connect.
    pub has_login: bool,
}

/// Adds a web app to an application.
pub(crate) fn mount(
    app: App,
    web: WebApp,
    programs: watch::Receiver<Arc<Program>>,
    options: WebOptions,
) -> App {
    #[cfg(feature = "login")]
    let app = if web.has_login { login::select_headers(app) } else { app };
    app.extend(|Mounting(mounted): &mut Mounting| mounted.push(Mounted { web, programs, options }))
}

/// Defers the rest until the application starts, when its log and its metrics are set up.
#[derive(Default)]
struct Mounting(Vec<Mounted>);

struct Mounted {
    web: WebApp,
    programs: watch::Receiver<Arc<Program>>,
    options: WebOptions,
}

impl Extension for Mounting {
    fn install(self, mut app: App) -> Result<App, Box<dyn Error + Send + Sync>> {
        let Ok([Mounted { web, programs, options }]) = <[Mounted; 1]>::try_from(self.0) else {
            return Err("cannot mount the web apps of several scripts; export `app` from only one".into());
        };

        let upstreams = Arc::new(Upstreams::default());
        if web.has_login {
            app = with_login(app, upstreams.clone())?;
        }

        // The gate's connection limits bound this queue.
        let (sender, loans) = mpsc::unbounded_channel();
        let running = Running::new(app.gate_config().stop_timeout);
        start_thread(Proxy::new(upstreams, options, running.clone()), programs, loans)
            .map_err(|error| format!("cannot start the web app's thread: {error}"))?;
        tracing::info!(has_login = web.has_login, "serving the exported web app on the client port");
        let app = app.extend(|LastService(service): &mut LastService| *service = Some(running));
        Ok(app.web_app(move |loan| drop(sender.send(loan))))
    }
}

/// An extension that another one adds is installed last. So [`Running`] also follows the channels.
#[derive(Default)]
struct LastService(Option<Running>);

impl Extension for LastService {
    fn install(self, app: App) -> Result<App, Box<dyn Error + Send + Sync>> {
        let running = self.0.expect("`Mounting` sets the service when it adds this extension");
        Ok(app.service(running))
    }
}

#[cfg(feature = "login")]
use self::login::with_login;

#[cfg(not(feature = "login"))]
fn with_login(_: App, _: Arc<Upstreams>) -> Result<App, Box<dyn Error + Send + Sync>> {
    Err("the web app uses `login`, which needs the feature `login` of dunlin-scripts".into())
}

/// One thread can saturate Node's one thread, and keeps large bodies away from the shards and the rooms. It
/// ends with the application.
fn start_thread(
    proxy: Proxy,
    programs: watch::Receiver<Arc<Program>>,
    mut loans: mpsc::UnboundedReceiver<LentConnection>,
) -> io::Result<()> {
    let proxy = Arc::new(proxy);
    let serve = async move {
        tokio::spawn(proxy.upstreams.clone().follow(programs));
        while let Some(loan) = loans.recv().await {
            tokio::spawn(connection::serve(loan, proxy.clone()));
        }
    };

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let log = tracing::dispatcher::get_default(Clone::clone);
    let thread = thread::Builder::new().name("dunlin-web".to_owned());
    thread.spawn(move || tracing::dispatcher::with_default(&log, || runtime.block_on(serve))).map(drop)
}
