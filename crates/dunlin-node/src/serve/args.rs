//! The flags of `serve` and `check-config`, with their help.

use clap::Args;

use crate::config::ConfigArgs;

/// Flags of `serve`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin serve --set clients.listen=127.0.0.1:3250   a single node for clients
  dunlin serve --config dunlin.toml                  a node with these settings
  DUNLIN_LOG__LEVEL=debug dunlin serve -c dunlin.toml

Signals:
  SIGHUP    reload log.level, clients.calls_per_second_max and certificates
  SIGTERM   finish running requests, send clients away and stop; again: stop at once

Exit codes: 0 stopped, 1 failed, 2 invalid settings, 6 the stop was aborted or lost something.

All settings: docs/configuration.md, or `dunlin check-config --keys`.")]
pub struct ServeArgs {
    #[command(flatten)]
    pub(crate) config: ConfigArgs,
}

/// Flags of `check-config`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin check-config -c dunlin.toml          print all errors and warnings
  dunlin check-config -c dunlin.toml --show   print all settings with their values
  dunlin check-config --keys                  print all keys with defaults and descriptions

Exit codes: 0 valid, 2 invalid.")]
pub struct CheckConfigArgs {
    #[command(flatten)]
    pub(crate) config: ConfigArgs,

    /// Print all settings with their values
    #[arg(long)]
    pub(crate) show: bool,

    /// Print all keys as a table
    #[arg(long, conflicts_with = "show")]
    pub(crate) keys: bool,
}
