//! `dev` runs the playground, with the `dev` feature. The playground runs the same command again for each of
//! its nodes.
//!
//! `confine.rs` changes the settings of these nodes.

mod confine;

use std::net::ToSocketAddrs as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use dunlin::App;

use self::confine::{Role, confine};
use crate::cli::{EXIT_USAGE, NAME, block_on, program_name, run_once};
use crate::config::{Config, NodeArgs, OFF, Problem};
use crate::playground::{self, Child, Options, Ports, Project, Reporter, Sources};
use crate::serve::{load, run_node, serve};

/// Flags of `dev`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin dev -c dunlin.toml             run one node; open http://127.0.0.1:7075/dev/
  dunlin dev -c dunlin.toml --nodes 2   run a cluster to try a rolling restart
  cargo run -- dev -c dunlin.toml --watch
  dunlin dev --url ws://127.0.0.1:3250/ --types api.json

The playground listens only on loopback, regardless of your settings.
See docs/testing.md for more.")]
pub struct DevArgs {
    #[command(flatten)]
    node: NodeArgs,

    #[command(flatten)]
    options: Options,
}

pub(crate) fn run(args: &DevArgs, app: App) -> ExitCode {
    match Child::of_this_process() {
        Some(child) => run_child(args, &child, app),
        None => run_playground(args, app),
    }
}

fn run_playground(DevArgs { node, options }: &DevArgs, app: App) -> ExitCode {
    let config = node.config();
    let sources = config.sources(&app);
    let mut project = Project::default();
    let mut options = options.clone();

    if options.starts_nodes() {
        // The nodes have the same settings, apart from these values.
        let voter = if options.nodes > 1 { Some("http://127.0.0.1:1") } else { None };
        let store = if options.store { None } else { Some(".".as_ref()) };
        let role = Role { name: "node", store, voter };
        let adjust = |config: Config, app: &App| {
            project = describe(&config, sources.file.as_deref(), app)?;
            // Without a secret, a simulated guest would become another user in each new session.
            if config.clients.guests
                && let Some(user) = options.user.as_object_mut()
            {
                user.entry("secret").or_insert_with(|| "{client}".into());
            }
            confine(config, &role)
        };

        // This drops the application, which may have opened files that its nodes need.
        if load(&config, app, false, adjust).is_none() {
            return ExitCode::from(EXIT_USAGE);
        }
    } else {
        drop(app);
    }

    // The page shows the failures that its buttons cause.
    run_once("error", || {
        if !options.starts_nodes() {
            project.name = name();
            project.command = sources.load()?.dev.command;
        }
        block_on(playground::run(&options, project)).map(|()| ExitCode::SUCCESS)
    })
}

fn describe(config: &Config, settings: Option<&Path>, app: &App) -> Result<Project, Problem> {
    let resolve = |key, listen: Option<&String>| match listen {
        Some(listen) if listen != OFF => {
            let addr = listen.to_socket_addrs().ok().and_then(Iterator::min);
            addr.map(Some)
                .ok_or_else(|| Problem::error(key, "is not a valid host and port, such as 127.0.0.1:3250"))
        }
        _ => Ok(None),
    };

    Ok(Project {
        name: name(),
        has_routes: app.routes().is_ok_and(|routes| !routes.is_empty()),
        clients: resolve("clients.listen", config.clients.listen.first())?,
        websocket_path: config.clients.websocket_path.clone(),
        admin: resolve("admin.listen", Some(&config.admin.listen))?,
        api: resolve("api.listen", config.api.as_ref().map(|api| &api.listen))?,
        command: config.dev.command.clone(),
        http_services: config.http_services.keys().cloned().collect(),
        namespaces: config.channels.keys().cloned().collect(),
        sources: Sources(script_folders(config).into_iter().chain(settings.map(Path::to_owned)).collect()),
    })
}

/// Returns the folders of the rooms and of their page. Imports can lead above the rooms' folder, so the
/// current one counts too.
#[cfg(feature = "scripts")]
fn script_folders(config: &Config) -> Vec<PathBuf> {
    let mut folders = Vec::from_iter(config.scripts.public.clone());
    if let Some(main) = &config.scripts.main {
        folders.push(PathBuf::from("."));
        folders.extend(main.parent().map(Path::to_owned));
    }
    folders
}

#[cfg(not(feature = "scripts"))]
const fn script_folders(_: &Config) -> Vec<PathBuf> {
    Vec::new()
}

/// The name of the program; for the `dunlin` command, that of the project's folder.
fn name() -> String {
    let folder = || Some(std::env::current_dir().ok()?.file_name()?.to_str()?.to_owned());
    program_name().filter(|name| name != NAME).or_else(folder).unwrap_or_default()
}

fn run_child(args: &DevArgs, child: &Child, app: App) -> ExitCode {
    let store = if args.options.store { None } else { Some(&*child.store) };
    let role = Role { name: &child.name, store, voter: child.voter.as_deref() };
    let sources = args.node.config();
    let Some(loaded) = load(&sources, app, true, |config, _| confine(config, &role)) else {
        return ExitCode::from(EXIT_USAGE);
    };

    let config = loaded.config;
    let warnings = loaded.warnings;
    let app = loaded.app;
    // A store in the settings replaces this one when the node starts.
    let app = if args.options.store { app } else { child.share_store(app) };
    let (reporter, app) = Reporter::attach(app);
    #[cfg(feature = "scripts")]
    if config.scripts.main.is_some() {
        crate::logs::observe_errors(reporter.errors());
    }
    #[cfg(feature = "scripts")]
    let watcher =
        crate::scripts::Watcher::new(loaded.scripted, &app, sources.sources(&app).file, reporter.edits());
    #[cfg(feature = "http-services")]
    let report = reporter.exchanges();

    run_node(config, warnings, loaded.cleanup, |config, log| {
        let serving = serve(config, app, sources, log, |node, urls| {
            #[cfg(feature = "scripts")]
            watcher.start(node)?;
            let [admin, api] = urls.map(|url| url?.split_once("://")?.1.parse().ok());
            reporter.start(node.clone(), Ports { clients: node.addrs().last().copied(), admin, api })
        });
        #[cfg(feature = "http-services")]
        let serving = dunlin_api::observe_exchanges(move |exchange| report(shown(exchange)), serving);
        serving
    })
}

#[cfg(feature = "http-services")]
fn shown(exchange: dunlin_api::Exchange) -> playground::Exchange {
    let (status, response) = exchange.response.unzip();
    playground::Exchange {
        url: exchange.url,
        request: String::from_utf8_lossy(&exchange.request).into_owned(),
        status,
        response: response.unwrap_or_default(),
        took_ms: exchange.took.as_secs_f64() * 1e3,
        error: exchange.error.map(|error| format!("{} {}", error.code(), error.message())),
        diagnosis: exchange.diagnosis,
    }
}
