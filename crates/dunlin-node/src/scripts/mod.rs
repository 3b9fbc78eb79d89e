//! Loads what `[scripts]` names: the rooms, which `dunlin-scripts` runs, and their page (`public.rs`).
//!
//! A node reads both once, so it serves one consistent release while a deployment replaces its files. Only
//! the playground's nodes follow edits (`watch.rs`).

mod headers;
mod public;
#[cfg(feature = "dev")]
mod watch;
mod web_app;

use std::path::PathBuf;

use dunlin::App;
use dunlin_files::chain;
use dunlin_scripts::{ScriptOptions, Scripts};

use self::public::Public;
#[cfg(feature = "dev")]
pub(crate) use self::watch::Watcher;
use crate::config::{Config, Problem, ScriptsSection};
use crate::serve::Cleanup;

/// The variables from which the node's PostgreSQL client and trace exporter read credentials.
const CREDENTIALS: [&str; 5] = [
    "PGPASSWORD",
    "PGPASSFILE",
    "PGSSLKEY",
    "OTEL_EXPORTER_OTLP_HEADERS",
    "OTEL_EXPORTER_OTLP_TRACES_HEADERS",
];

/// A node's compiled rooms and public files.
#[derive(Default)]
pub(crate) struct Scripted {
    rooms: Option<Scripts>,
    public: Option<Public>,
}

impl Scripted {
    /// Reads and compiles the files. What fails is left out, and added to `problems`.
    pub(crate) fn load(config: &Config, problems: &mut Vec<Problem>) -> Self {
        let section = &config.scripts;
        let mut options = options(section);
        options.memory = config.node.memory.map(|memory| memory.0);
        if !options.node.is_empty() {
            hide_secrets(config, &mut options, problems);
        }

        let mut scripted = Self::default();
        match section.main.as_ref().map(|main| Scripts::load(main, options)).transpose() {
            Ok(rooms) => scripted.rooms = rooms,
            Err(error) => problems.push(Problem::error("scripts.main", chain(&error))),
        }
        let warnings = scripted.rooms.iter().flat_map(Scripts::warnings);
        problems.extend(warnings.map(|message| Problem::warning("scripts.main", message)));
        let room_files = scripted.rooms.as_ref().map(Scripts::files).unwrap_or_default();
        scripted.public = Public::load(config, &room_files, problems);
        problems.extend(headers::problems(section));
        if let Some(app) = scripted.rooms.as_ref().and_then(Scripts::web_app) {
            problems.extend(web_app::problems(config, app));
        }
        scripted
    }

    /// Describes what each room on QuickJS costs.
    pub(crate) fn room_cost(&self) -> Option<String> {
        let cost = self.rooms.as_ref()?.room_cost()?;
        Some(format!(
            "each room runs its own copy of the script, which takes {} kB and starts in {:.1} ms of CPU time",
            cost.memory / 1000,
            cost.start_time.as_secs_f64() * 1000.0
        ))
    }

    /// Returns the work that ends the rooms' Node process in order. Run it once the node has stopped.
    pub(crate) fn cleanup(&self) -> Cleanup {
        let Some(rooms) = self.rooms.clone() else { return Cleanup::default() };
        Cleanup(Some(Box::new(move || Ok(rooms.stop()?))))
    }

    /// Adds the rooms and the files to an application.
    pub(crate) fn mount(&self, mut app: App, section: &ScriptsSection) -> App {
        if let Some(rooms) = &self.rooms {
            app = rooms.mount(app);
        }
        if let Some(public) = &self.public {
            app = public.mount(app);
        }
        if let Some(policy) = &section.content_security_policy {
            app = app.content_security_policy(policy.as_str());
        }
        headers::mount(app, section)
    }
}

/// Keeps the node's secrets out of Node's environment, also where a setting copies one from another variable.
fn hide_secrets(config: &Config, options: &mut ScriptOptions, problems: &mut Vec<Problem>) {
    let secrets = config.inline_secrets();
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy().into_owned();
        let is_secret = CREDENTIALS.contains(&&*name)
            || secrets.iter().any(|secret| value.to_string_lossy().trim() == secret.trim());
        if !is_secret || name.starts_with("DUNLIN_") || name.starts_with("SCRIPT_") {
            continue;
        }

        if !options.env.contains_key(&name) {
            let message = format!(
                "hides the variable {name} from the rooms, because it is one of the node's secrets; \
                set SCRIPT_{name} to their own value, which may be empty"
            );
            problems.push(Problem::warning("scripts.node", message));
        }
        options.hidden_env.insert(name);
    }
}

/// Returns the directory for tsc's output, by the XDG convention.
fn cache_directory() -> Option<PathBuf> {
    let path_in = |variable| std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute());
    let base = path_in("XDG_CACHE_HOME").or_else(|| Some(path_in("HOME")?.join(".cache")))?;
    Some(base.join("dunlin/typescript"))
}

fn options(section: &ScriptsSection) -> ScriptOptions {
    let mut options = ScriptOptions::from_env();
    options.node.clone_from(&section.node);
    options.authority.clone_from(&section.authority);
    options.shutdown_timeout = section.shutdown_timeout.map(|time| time.0);
    options.cache_directory = cache_directory();
    options.web = web_app::options(section);
    #[cfg(feature = "dev")]
    if let Some(child) = crate::playground::Child::of_this_process() {
        options.is_dev = true;
        options.trace_directory = Some(child.store.join("traces"));
    }
    options
}
