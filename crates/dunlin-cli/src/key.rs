//! `dunlin key`: creates a key for the server API.

use std::io::Write;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Args;
use dunlin_node::cli::OutputClosed;

/// Flags of `key`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin key shop --may push,online         allow pushing and asking who is online
  dunlin key shop --may 'call:Shop.*'       allow calling one service's routes
  dunlin key bot --may publish --namespaces chat
                                            allow only publishing to chat:* channels
  KEY=$(dunlin key ops --may '*')           allow everything

Permissions: push, kick, recheck, join, leave, set, online, members, groups, sessions, rooms,
publish, pass, erase, history, position, call, call:ROUTE, *

The command prints the key and stores only its hash in the file. Point `api.keys_file` at that
file; nodes reload it when it changes. To revoke a key, delete its table from the file.")]
pub(crate) struct KeyArgs {
    /// Name of the program that will use the key, shown in logs and metrics
    pub(crate) name: String,

    /// Comma-separated permissions to grant
    #[arg(long, value_name = "LIST", value_delimiter = ',', required = true)]
    pub(crate) may: Vec<String>,

    /// Restrict the key to channel commands in these namespaces
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub(crate) namespaces: Option<Vec<String>>,

    /// Key file to add the hash to; created if it does not exist
    #[arg(long, value_name = "FILE", default_value = "api-keys.toml")]
    pub(crate) file: PathBuf,
}

/// Adds a key to the file, and prints it.
pub(crate) fn run(args: &KeyArgs, out: &mut impl Write) -> Result<()> {
    let key = dunlin_api::add_key(&args.file, &args.name, &args.may, args.namespaces.as_deref());
    let key = key.context("cannot create a key")?;
    writeln!(out, "{key}").context(OutputClosed)
}
