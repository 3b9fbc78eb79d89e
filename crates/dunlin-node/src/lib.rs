//! Runs a dunlin server in production.
//!
//! Pass in your application to get the `serve`, `check-config` and `health` commands, configured by a file,
//! the environment and flags:
//!
//! ```no_run
//! use dunlin::{App, Raw};
//!
//! fn main() -> std::process::ExitCode {
//!     let app = App::new().route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) });
//!     dunlin_node::run(app)
//! }
//! ```
//!
//! # Features
//!
//! | feature | default | settings |
//! |---|---|---|
//! | `api` | yes | `api` |
//! | `etcd` | yes | `cluster.etcd` |
//! | `http-services` | yes | `http_services`, `clients.login`, `webhooks`, `channels.NAME.url` |
//! | `nano` | yes | `cluster.nano_master` |
//! | `dev` | no | none; adds the command `dev`, the playground |
//! | `jwt` | no | `clients.jwt` |
//! | `otel` | no | `log.traces` |
//! | `postgres` | no | `store.postgres_url_file`, `store.postgres_url`, `cluster.registry` |
//! | `pusher` | no | `pusher` |
//! | `scripts` | no | `scripts`, `clients.guests` |
//! | `sse` | no | `sse` |
//!
//! The `gen` feature adds the `gen` command, which writes typed clients.
//!
//! A node won't start if a setting requires a disabled feature. The error names the feature.
//!
//! # The code
//!
//! - `serve/`: the node, from the first signal handler to the last line of its log; `health.rs` checks it from outside.
//! - [`config`]: the settings, where they come from and what cannot work in them.
//! - `dev/`: the command `dev`, and the settings of its nodes. It runs `playground/`.
//! - `scripts/`: loads rooms in TypeScript and their page, and reloads them in the playground.
//! - `logs.rs` and its folder: the log and its limits.
//! - [`cli`]: the commands, and what other programs need to add commands of their own.

/// Compiles the examples in this page as doctests. They need both serde and `dunlin-jwt`.
#[cfg(all(doctest, feature = "jwt"))]
#[doc = include_str!("../../../docs/users.md")]
mod pages {}

pub mod cli;
pub mod config;
#[cfg(feature = "dev")]
mod dev;
mod health;
mod logs;
#[cfg(feature = "dev")]
mod playground;
#[cfg(feature = "scripts")]
mod scripts;
mod serve;

use std::process::ExitCode;

use clap::Parser;
use dunlin::App;

use crate::cli::{Command, NAME, dunlin_version, parse};

/// A dunlin server
#[derive(Debug, Parser)]
#[command(name = NAME, version = dunlin_version(), arg_required_else_help = true, subcommand_required = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

/// Parses the command line, runs the command and returns the process exit code. Commands that start a node
/// serve `app`.
pub fn run(app: App) -> ExitCode {
    parse::<Cli>(None).command.run(app)
}

/// Like [`run`], but `--version` prints your program's own version:
///
/// ```no_run
/// # fn main() -> std::process::ExitCode {
/// let app = dunlin::App::new();
/// dunlin_node::run_with_version(app, env!("CARGO_PKG_VERSION"))
/// # }
/// ```
pub fn run_with_version(app: App, version: &str) -> ExitCode {
    match parse::<Cli>(Some(version)).command {
        #[cfg(feature = "gen")]
        Command::Gen(args) => Command::Gen(args.with_version(version)).run(app),
        command => command.run(app),
    }
}
