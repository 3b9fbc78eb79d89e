//! `serve` runs a node with the services of the program; `check-config` checks its settings without starting
//! it.
//!
//! `args.rs` has the flags, `reload.rs` applies changed settings.

mod args;
mod reload;

use std::io::{Write, stderr};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use dunlin::service::BuildError;
use dunlin::{App, ClusterConfig, Node, ServeError, StartError, StopSignals};
use dunlin_admin::{Admin, LABEL};
#[cfg(feature = "api")]
use dunlin_api::Api;
use dunlin_net::masked_url;
use rustix::process::geteuid;
use sd_notify::NotifyState;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

pub use self::args::{CheckConfigArgs, ServeArgs};
use self::reload::Reload;
use crate::cli::{EXIT_USAGE, print_text};
use crate::config::{
    AdminSection, Config, ConfigArgs, Configured, Problem, Severity, Sources, apply, problems,
    program_problem, root_only_files, table,
};
use crate::logs::{self, Format, LogHandle};
#[cfg(feature = "scripts")]
use crate::scripts::Scripted;

/// Timeout for all shards to respond for the first time after startup.
const FIRST_ECHO_TIMEOUT: Duration = Duration::from_secs(10);

/// The exit code for a shutdown that was aborted or lost something.
const EXIT_UNCLEAN_STOP: u8 = 6;

/// Serves until a signal or a request to stop.
pub(crate) fn run(args: &ServeArgs, app: App) -> ExitCode {
    let args = args.node.config();
    let loaded = load(&args, app, true, |config, _| args.unread_logins(&config).map_or(Ok(config), Err));
    let Some(Loaded { config, warnings, app, cleanup, .. }) = loaded else {
        return ExitCode::from(EXIT_USAGE);
    };
    run_node(config, warnings, cleanup, |config, log| serve(config, app, args, log, |_, _| Ok(())))
}

/// Blocking work that follows a node's stop. Its failure makes the stop unclean.
#[derive(Default)]
pub(crate) struct Cleanup(pub(crate) Option<Box<dyn FnOnce() -> Result<()>>>);

/// Runs a node on its runtime and with its log, and returns the exit code.
pub(crate) fn run_node<F: Future<Output = Result<()>>>(
    config: Config,
    warnings: Vec<String>,
    Cleanup(cleanup): Cleanup,
    serve: impl FnOnce(Config, LogHandle) -> F,
) -> ExitCode {
    let (runtime, log) = match prepare(&config) {
        Ok(prepared) => prepared,
        Err(error) => {
            write!(stderr(), "{}", logs::last_line(config.log.format.into(), &error)).ok();
            return ExitCode::FAILURE;
        }
    };
    for warning in warnings {
        tracing::warn!("{warning}");
    }

    let served = runtime.block_on(serve(config, log.clone()));
    // A second signal asks for an immediate end.
    let is_aborted =
        served.as_ref().is_err_and(|error| matches!(error.downcast_ref(), Some(ServeError::Aborted)));
    let cleaned = match cleanup {
        Some(cleanup) if !is_aborted => cleanup(),
        _ => Ok(()),
    };
    if let Some(error) = served.as_ref().err().or(cleaned.as_ref().err()) {
        log.fail(error);
    }
    log.finish();

    match served {
        Ok(()) if cleaned.is_err() => ExitCode::from(EXIT_UNCLEAN_STOP),
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.downcast_ref().is_some_and(is_unclean_stop) => ExitCode::from(EXIT_UNCLEAN_STOP),
        Err(_) => ExitCode::FAILURE,
    }
}

const fn is_unclean_stop(error: &ServeError) -> bool {
    matches!(error, ServeError::Unclean(_) | ServeError::Aborted)
}

/// Starts a node's runtime and logging.
fn prepare(config: &Config) -> Result<(Runtime, LogHandle)> {
    let level = logs::of_node(&config.log.level);
    let workers = match config.node.workers {
        0 => (std::thread::available_parallelism().map_or(1, std::num::NonZero::get) / 2).max(1),
        workers => workers,
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers)
        .enable_all()
        .build()
        .context("cannot start the async runtime")?;
    // The trace exporter also runs on this runtime.
    let within = runtime.enter();
    let name = config.name();
    let traces = config.log.traces.as_deref().map(|collector| (collector, &*name));
    let log = logs::init(config.log.format.into(), &level, traces)?;
    drop(within);
    Ok((runtime, log))
}

/// Checks settings, or prints them or all keys.
pub(crate) fn check(args: &CheckConfigArgs, app: App) -> Result<ExitCode> {
    if args.keys {
        return print_text(&table()).map(|()| ExitCode::SUCCESS);
    }

    // This can also be the cause of the errors that follow.
    let config_args = args.node.config();
    if let Some(warning) = config_args.unread_file() {
        writeln!(stderr(), "warning: {warning}").ok();
    }

    let loaded = load(&config_args, app, false, |config, _| {
        config_args.unread_logins(&config).map_or(Ok(config.with_optional_page()), Err)
    });
    let Some(loaded) = loaded else {
        return Ok(ExitCode::from(EXIT_USAGE));
    };

    #[cfg(feature = "scripts")]
    if let Some(cost) = loaded.scripted.room_cost() {
        writeln!(stderr(), "note: {cost}").ok();
    }

    let Loaded { config, warnings, .. } = loaded;
    let root_only = if geteuid().is_root() { root_only_files(&config) } else { None };
    for warning in warnings.into_iter().chain(root_only) {
        writeln!(stderr(), "warning: {warning}").ok();
    }
    if args.show {
        print_text(&config.shown().context("cannot format the settings")?)?;
    } else {
        print_text(&format!("the configuration for {} is valid\n", config.name()))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Valid settings, and the application with the scripts that they name.
pub(crate) struct Loaded {
    pub(crate) config: Config,
    pub(crate) warnings: Vec<String>,
    pub(crate) app: App,
    pub(crate) cleanup: Cleanup,
    #[cfg(feature = "scripts")]
    pub(crate) scripted: Scripted,
}

/// Reads and checks settings. Returns them with warnings if a node can start with them; otherwise prints every error, in the format of the log if a node
/// `is_starting`. `adjust` changes or rejects the settings before they are checked.
pub(crate) fn load(
    args: &ConfigArgs,
    app: App,
    is_starting: bool,
    adjust: impl FnOnce(Config, &App) -> Result<Config, Problem>,
) -> Option<Loaded> {
    let sources = args.sources(&app);
    let loaded = sources.load().map_err(|error| vec![format!("{:#}", anyhow::Error::from(error))]);
    let format = match &loaded {
        Ok(config) if is_starting => config.log.format.into(),
        _ => Format::Human,
    };

    let checked = loaded.and_then(|config| {
        let config = adjust(config, &app).map_err(|problem| vec![placed(&sources, &problem)])?;
        let mut problems = problems(&config);
        #[cfg(feature = "scripts")]
        let scripted = Scripted::load(&config, &mut problems);
        #[cfg(feature = "scripts")]
        let app = scripted.mount(app, &config.scripts);
        problems.extend(program_problem(&config, &app));

        let mut errors = Vec::new();
        let mut warnings = Vec::new();
        for problem in problems {
            match problem.severity {
                Severity::Error => errors.push(placed(&sources, &problem)),
                // The node logs the warning itself when it reads the certificate.
                Severity::CertificateWarning if is_starting => {}
                Severity::CertificateWarning | Severity::Warning => warnings.push(placed(&sources, &problem)),
            }
        }
        if let Some(Err(error)) = logs::from_environment().as_deref().map(logs::check_level) {
            errors.push(format!("the variable RUST_LOG: {:#}", anyhow::Error::from(error)));
        }
        if !errors.is_empty() {
            return Err(errors);
        }

        Ok(Loaded {
            config,
            warnings,
            app,
            #[cfg(not(feature = "scripts"))]
            cleanup: Cleanup::default(),
            #[cfg(feature = "scripts")]
            cleanup: scripted.cleanup(),
            #[cfg(feature = "scripts")]
            scripted,
        })
    });

    match checked {
        Ok(loaded) => Some(loaded),
        Err(errors) => {
            for error in &errors {
                write!(stderr(), "{}", logs::last_line(format, error)).ok();
            }
            None
        }
    }
}

/// Formats a problem along with where the setting came from.
fn placed(sources: &Sources, problem: &Problem) -> String {
    sources.place(problem.key).map_or_else(|| problem.to_string(), |place| format!("{place}: {problem}"))
}

/// Serves until the node stops. `started` gets the node, and the URLs of its admin port and its API.
pub(crate) async fn serve(
    config: Config,
    app: App,
    args: ConfigArgs,
    log: LogHandle,
    started: impl FnOnce(&Arc<Node>, [Option<String>; 2]) -> Result<()>,
) -> Result<()> {
    // Install signal handlers before starting the node. A container's PID 1 only receives signals that it
    // handles, and an unhandled SIGHUP would kill a node that has just started.
    let mut signals = StopSignals::catch().context("cannot install the SIGINT and SIGTERM handlers")?;
    let hangups = signal(SignalKind::hangup()).context("cannot install the SIGHUP handler")?;

    let admin = start_admin(&config.admin, &log).await?;
    let sources = args.sources(&app);
    let Configured { mut app, name, cluster, limit } = apply(&config, app).await?;
    if let Some(mut cluster) = cluster {
        if let Some(admin) = &admin {
            label(&mut cluster, &config, admin);
        }
        app = app.cluster(cluster);
    }

    let node = tokio::select! {
        started = app.defer_readiness().start() => Arc::new(started.map_err(not_started)?),
        () = signals.first() => {
            tracing::info!("stopped by a signal while starting");
            return Ok(());
        }
    };
    if let Some(admin) = &admin {
        admin.watch(&name, &node);
    }
    node.echo(FIRST_ECHO_TIMEOUT).await.context("the node started but is not responding")?;

    #[cfg(feature = "api")]
    let api = start_api(&config, &node).await?;
    #[cfg(feature = "api")]
    let api_url = api.as_ref().map(Api::url);
    #[cfg(not(feature = "api"))]
    let api_url: Option<String> = None;

    // Only now, because a platform sends requests to the server API as soon as `/readyz` succeeds.
    node.mark_ready();
    started(&node, [admin.as_ref().map(Admin::url), api_url.clone()])?;
    report_started(&name, &node, admin.as_ref(), api_url.as_deref());

    let reload = Reload::new(sources, config, log.clone(), limit);
    let reloading = tokio::spawn(reload.run(node.clone(), hangups));
    let served = node.run_until(signals).await;
    reloading.abort();

    #[cfg(feature = "api")]
    if let Some(api) = api {
        api.stop().await;
    }
    if let Some(admin) = admin {
        admin.stop().await;
    }
    log.flush_traces();
    match served {
        Err(error) if is_unclean_stop(&error) => Err(error.into()),
        served => served.context("the node stopped unexpectedly"),
    }
}

/// The library's error only mentions the method that sets a store.
fn not_started(error: StartError) -> anyhow::Error {
    let context = match &error {
        StartError::Routes(BuildError::MissingRoomStore { .. }) => {
            "cannot start the node without store.directory or store.postgres_url_file; set one of them, or \
             remove `saveEvery` or `saved` from the rooms that needn't outlive their last client"
        }
        _ => "cannot start the node",
    };
    anyhow::Error::from(error).context(context)
}

async fn start_admin(section: &AdminSection, log: &LogHandle) -> Result<Option<Admin>> {
    let Some(config) = section.config()? else { return Ok(None) };
    let current = log.clone();
    let log = log.clone();
    let config = config
        .log_level(Arc::new(move |level| log.set_level(level).map_err(|error| error.to_string())))
        .current_log_level(Arc::new(move || current.level()));
    Ok(Some(Admin::start(config).await?))
}

#[cfg(feature = "api")]
async fn start_api(config: &Config, node: &Node) -> Result<Option<Api>> {
    let Some(config) = config.api_port() else {
        return Ok(None);
    };
    Ok(Some(Api::start(config.clone(), node).await?))
}

/// Announces the URL of the admin port to other nodes, if they can connect to it.
fn label(cluster: &mut ClusterConfig, config: &Config, admin: &Admin) {
    let addr = admin.addr();
    let is_local_cluster = ["127.", "localhost", "[::1]"].iter().any(|own| cluster.listen.starts_with(own));
    let is_reachable = !addr.ip().is_unspecified() && (!addr.ip().is_loopback() || is_local_cluster);
    // Nodes that share identical settings can't set `admin.advertise`.
    let at_cluster_host = || {
        let first = cluster.advertise.as_ref().unwrap_or(&cluster.listen).split(',').next()?;
        let (host, _) = first.trim().rsplit_once(':')?;
        let url = admin.url();
        let (scheme, _) = url.split_once("://")?;
        let is_meant = config.cluster.registry.is_some() && addr.ip().is_unspecified();
        if is_meant { Some(format!("{scheme}://{host}:{}", addr.port())) } else { None }
    };

    let url = match &config.admin.advertise {
        Some(url) => Some(masked_url(url)),
        None if is_reachable => Some(admin.url()),
        None => at_cluster_host(),
    };
    if let Some(url) = url {
        cluster.labels.insert(LABEL.to_owned(), url);
    }
}

/// Logs the addresses of the node, and notifies the service manager.
fn report_started(name: &str, node: &Node, admin: Option<&Admin>, api: Option<&str>) {
    let clients: Vec<String> = node.addrs().iter().map(ToString::to_string).collect();
    let cluster = node.record().and_then(|record| record.urls.first().cloned());
    let admin = admin.map(|admin| format!("{}/admin/", admin.url()));
    tracing::info!(name, clients = clients.join(" "), cluster, admin, api, "serving");
    let status = format!("serving {} as {name}", clients.join(" "));
    // This has no effect unless a service manager has started the node.
    sd_notify::notify(&[NotifyState::Ready, NotifyState::Status(&status)]).ok();
}

#[cfg(test)]
mod tests;
