//! Loads what `[scripts]` names: the rooms, which `dunlin-scripts` runs, and their page (`public.rs`).
//!
//! A node reads both once, so it serves one consistent release while a deployment replaces its files. Only
//! the playground's nodes follow edits (`watch.rs`).

mod public;
#[cfg(feature = "dev")]
mod watch;

use dunlin::{App, Defaults};
use dunlin_files::chain;
use dunlin_scripts::{ScriptOptions, Scripts};

use self::public::Public;
#[cfg(feature = "dev")]
pub(crate) use self::watch::Watcher;
use crate::config::{Config, Problem, ScriptsSection};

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
        let defaults = config.node.defaults;
        let mut scripted = Self::default();
        match section.main.as_ref().map(|main| Scripts::load(main, options(section, defaults))).transpose() {
            Ok(rooms) => scripted.rooms = rooms,
            Err(error) => problems.push(Problem::error("scripts.main", chain(&error))),
        }
        let warnings = scripted.rooms.iter().flat_map(Scripts::warnings);
        problems.extend(warnings.map(|message| Problem::warning("scripts.main", message)));
        let room_files = scripted.rooms.as_ref().map(Scripts::files).unwrap_or_default();
        scripted.public = Public::load(config, &room_files, problems);
        scripted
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
        app
    }
}

fn options(section: &ScriptsSection, defaults: Option<Defaults>) -> ScriptOptions {
    let mut options = ScriptOptions::from_env();
    options.defaults = defaults;
    options.authority.clone_from(&section.authority);
    #[cfg(feature = "dev")]
    {
        options.is_dev = dunlin_dev::Child::of_this_process().is_some();
    }
    options
}
