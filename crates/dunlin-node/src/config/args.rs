//! The flags that specify a node's settings.

use std::path::{Path, PathBuf};

use clap::Args;
use dunlin::App;
use dunlin_files::read_text;

use super::check::Problem;
use super::program::Program;
use super::sections::Config;
use super::sources::{ConfigError, Sources};
use crate::cli::{path, setting};

/// The settings file of a project.
const PROJECT_FILE: &str = "dunlin.toml";

/// Flags that name the sources of a node's settings.
#[derive(Debug, Clone, Default, Args)]
pub struct ConfigArgs {
    /// TOML configuration file
    #[arg(long, short, value_name = "FILE", env = "DUNLIN_CONFIG", value_parser = path())]
    config: Option<PathBuf>,

    /// Override one setting, such as clients.listen=0.0.0.0:3250; can be repeated, and takes precedence over
    /// the file and the environment
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,

    /// The settings that apply without a file.
    #[arg(skip)]
    fallback: toml::Table,
}

impl ConfigArgs {
    /// Uses the settings from a file and the environment.
    #[must_use]
    pub fn from_file(path: impl Into<PathBuf>) -> Self {
        Self { config: Some(path.into()), ..Self::default() }
    }

    /// Overrides settings by key and value, as `--set` does.
    #[must_use]
    pub fn with_overrides(mut self, overrides: impl IntoIterator<Item = (String, String)>) -> Self {
        self.set.extend(overrides);
        self
    }

    /// Loads the settings from the file, the environment and flags, in increasing order of precedence.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] for the first source that cannot be used.
    pub fn load(&self) -> Result<Config, ConfigError> {
        self.sources(&App::new()).load()
    }

    /// Returns a warning if the working directory has a settings file, but no file is read.
    pub(crate) fn unread_file(&self) -> Option<String> {
        let is_unread = self.config.is_none() && Path::new(PROJECT_FILE).is_file();
        if is_unread {
            Some(format!("./{PROJECT_FILE} was not read; to include it, pass --config {PROJECT_FILE}"))
        } else {
            None
        }
    }

    /// Returns an error if a settings file in the working directory has logins, but the node would run
    /// without that file and without logins.
    pub(crate) fn unread_logins(&self, config: &Config) -> Option<Problem> {
        let has_logins = config.clients.jwt.is_some() || config.clients.login.is_some();
        if has_logins || config.clients.listen.is_empty() {
            return None;
        }

        let fix = self.unread_file()?;
        let unread: toml::Table = read_text(Path::new(PROJECT_FILE)).ok()?.parse().ok()?;
        let clients = unread.get("clients")?;
        let section = ["jwt", "login"].into_iter().find(|section| clients.get(section).is_some())?;
        let message = format!("would be open without the logins of [clients.{section}], because {fix}");
        Some(Problem::error("clients.listen", message))
    }

    /// The sources, including this process's environment and what the program has configured.
    pub(crate) fn sources(&self, app: &App) -> Sources {
        // A setting that isn't text must be rejected instead of dropped.
        let environment = std::env::vars_os()
            .filter_map(|(name, value)| {
                Some((name.into_string().ok()?, value.to_string_lossy().into_owned()))
            })
            .collect();
        Sources {
            file: self.config.clone(),
            fallback: self.fallback.clone(),
            environment,
            set: self.set.clone(),
            program: Program::of(app),
            ..Sources::default()
        }
    }
}

/// The arguments of the commands that load a node's services.
#[derive(Debug, Clone, Args)]
pub(crate) struct NodeArgs {
    /// TypeScript file with your rooms; sets scripts.main, and reads ./dunlin.toml by default
    #[cfg(feature = "scripts")]
    #[arg(value_name = "SCRIPT")]
    script: Option<String>,

    #[command(flatten)]
    config: ConfigArgs,
}

impl NodeArgs {
    /// The sources of settings, including those that a script implies.
    pub(crate) fn config(&self) -> ConfigArgs {
        #[cfg(feature = "scripts")]
        if let Some(script) = &self.script {
            let ConfigArgs { config, mut set, .. } = self.config.clone();
            set.push(("scripts.main".to_owned(), script.clone()));
            let config = match config {
                None if Path::new(PROJECT_FILE).exists() => Some(PathBuf::from(PROJECT_FILE)),
                config => config,
            };
            let fallback = "clients.listen = ['127.0.0.1:3250']";
            return ConfigArgs {
                config,
                set,
                fallback: fallback.parse().expect("the literal is valid TOML"),
            };
        }
        self.config.clone()
    }
}
