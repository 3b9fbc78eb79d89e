//! `dunlin key`: creates a key for the server API.

use std::io::Write;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Args;
use dunlin_node::cli::OutputClosed;

/// Flags of `key`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:
  dunlin key shop --may push,online         prints a key that may push, and ask who is online
  dunlin key shop --may 'call:Shop.*'       may call the routes of a service
  dunlin key bot --may publish --namespaces chat
                                            may publish to the channels chat:*, and nothing else
  KEY=$(dunlin key ops --may '*')           may do everything

Permissions: push, kick, join, leave, set, online, members, groups, sessions, publish, pass, erase,
history, position, call, call:ROUTE, *

A node reads the file by `api.keys_file`, again when it changes. It contains only the hash of the
key. To revoke a key, delete its table there.")]
pub(crate) struct KeyArgs {
    /// Name of the program, for logs and metrics
    pub(crate) name: String,

    /// What the program may do
    #[arg(long, value_name = "LIST", value_delimiter = ',', required = true)]
    pub(crate) may: Vec<String>,

    /// Allow only commands for channels of these namespaces
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub(crate) namespaces: Option<Vec<String>>,

    /// File of keys; created if it does not exist
    #[arg(long, value_name = "FILE", default_value = "api-keys.toml")]
    pub(crate) file: PathBuf,
}

/// Adds a key to the file, and prints it.
pub(crate) fn run(args: &KeyArgs, out: &mut impl Write) -> Result<()> {
    let key = match &args.namespaces {
        Some(namespaces) => dunlin_api::add_channel_key(&args.file, &args.name, &args.may, namespaces),
        None => dunlin_api::add_key(&args.file, &args.name, &args.may),
    };
    let key = key.context("cannot create a key")?;
    writeln!(out, "{key}").context(OutputClosed)
}
