//! `dunlin health`: checks from outside whether the node with these settings is ready for clients.

use std::io::{Write as _, stderr};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Args;
use dunlin::App;

use crate::cli::{EXIT_USAGE, block_on, nonzero_duration};
use crate::config::ConfigArgs;

/// A health check of a node on this machine.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin health                        check the default admin port, 127.0.0.1:7070
  dunlin health --config dunlin.toml   check the node that uses these settings

The command requests /readyz from the node's `admin.listen` address.

Exit codes: 0 ready, 1 not ready, 2 invalid settings.")]
pub struct HealthArgs {
    #[command(flatten)]
    config: ConfigArgs,

    /// How long to wait for the response
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = nonzero_duration)]
    timeout: Duration,
}

/// Fails unless the node is ready.
pub(crate) fn run(args: &HealthArgs, app: &App) -> Result<ExitCode> {
    let config = match args.config.sources(app).load() {
        Ok(config) => config,
        Err(error) => {
            writeln!(stderr(), "error: {:#}", anyhow::Error::from(error)).ok();
            return Ok(ExitCode::from(EXIT_USAGE));
        }
    };
    let port = config.admin.port().context("the node has no admin port: `admin.listen` is `off`")?;
    block_on(async { Ok(port.probe(args.timeout).await?) })?;
    Ok(ExitCode::SUCCESS)
}
