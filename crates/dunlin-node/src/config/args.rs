//! The flags that name the settings of a node.

use std::path::PathBuf;

use clap::Args;
use dunlin::App;

use super::program::Program;
use super::sections::Config;
use super::sources::{ConfigError, Sources};
use crate::cli::path;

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
}

impl ConfigArgs {
    /// The settings of a file, together with those of the environment.
    #[must_use]
    pub fn from_file(path: impl Into<PathBuf>) -> Self {
        Self { config: Some(path.into()), set: Vec::new() }
    }

    /// Reads the settings from all of their sources: the file, the environment of this process, and flags, of which the later ones win.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] for the first source that cannot be used.
    pub fn load(&self) -> Result<Config, ConfigError> {
        self.sources(&App::new()).load()
    }

    /// The sources, including this process's environment and what the program has configured.
    pub(crate) fn sources(&self, app: &App) -> Sources {
        let environment = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();
        Sources {
            file: self.config.clone(),
            environment,
            set: self.set.clone(),
            program: Program::of(app),
            ..Sources::default()
        }
    }
}

fn setting(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()));
    pair.ok_or_else(|| "expected KEY=VALUE, such as clients.listen=0.0.0.0:3250".to_owned())
}
