//! A node's commands, and utilities for programs that add their own.
//!
//! To combine your own commands with a node's, use `#[command(flatten)]`, as `dunlin` does:
//!
//! ```no_run
//! use clap::{Parser, Subcommand};
//! use dunlin_node::cli::{Command, parse};
//!
//! #[derive(Parser)]
//! struct Cli {
//!     #[command(subcommand)]
//!     command: Own,
//! }
//!
//! #[derive(Subcommand)]
//! enum Own {
//!     #[command(flatten)]
//!     Node(Command),
//!     /// Import players from the old server
//!     Import,
//! }
//!
//! fn main() -> std::process::ExitCode {
//!     match parse::<Cli>(Some(env!("CARGO_PKG_VERSION"))).command {
//!         Own::Node(command) => command.run(dunlin::App::new()),
//!         Own::Import => std::process::ExitCode::SUCCESS,
//!     }
//! }
//! ```

#[cfg(feature = "gen")]
mod generate;
mod output;
mod values;

use std::io::{Write as _, stderr};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::error::{ContextKind, ContextValue};
use clap::{Parser, Subcommand};
use dunlin::App;
use dunlin_net::masked_url;

#[cfg(feature = "gen")]
pub use self::generate::{GenArgs, api_id};
pub use self::output::OutputClosed;
use self::output::is_reader_gone;
pub(crate) use self::output::print_text;
pub use self::values::{duration, nonzero_duration, path, setting, text, trimmed};
#[cfg(feature = "dev")]
pub use crate::dev::DevArgs;
pub use crate::health::HealthArgs;
use crate::logs::{self, Format};
pub use crate::logs::{escaped, is_styled};
pub use crate::serve::{CheckConfigArgs, ServeArgs};
use crate::{health, serve};

/// The name of the `dunlin` command, and of programs without a version of their own.
pub(crate) const NAME: &str = "dunlin";

/// The exit code for invalid arguments or settings.
pub(crate) const EXIT_USAGE: u8 = 2;

/// The commands of a node.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum Command {
    /// Run a node that serves this binary's services
    Serve(ServeArgs),
    /// Validate a node's settings
    CheckConfig(CheckConfigArgs),
    /// Try your application in a playground with simulated clients and faults
    #[cfg(feature = "dev")]
    Dev(DevArgs),
    /// Check whether a node on this machine is ready for clients
    Health(HealthArgs),
    /// Generate typed clients, or check whether a change breaks them
    #[cfg(feature = "gen")]
    Gen(GenArgs),
}

impl Command {
    /// Runs the command and returns the process exit code. Commands that start a node serve `app`.
    pub fn run(self, app: App) -> ExitCode {
        match self {
            Self::Serve(args) => {
                #[cfg(feature = "gen")]
                let app = generate::with_api_id(app);
                serve::run(&args, app)
            }
            #[cfg(feature = "gen")]
            Self::Gen(args) => run_once("warn", || generate::run(&args, &app)),
            Self::CheckConfig(args) => run_once("warn", || serve::check(&args, app)),
            #[cfg(feature = "dev")]
            Self::Dev(args) => crate::dev::run(&args, app),
            Self::Health(args) => run_once("warn", || health::run(&args, &app)),
        }
    }
}

/// Parses the process's arguments. Exits if they are invalid or request help.
///
/// If `version` is set, `--version` prints it along with the executable's name and dunlin's version.
#[must_use]
pub fn parse<C: Parser>(version: Option<&str>) -> C {
    let name = program_name().unwrap_or_else(|| NAME.to_owned());
    let mut command = with_own_examples(C::command(), &name);
    if let Some(version) = version {
        command = named(command, name, version);
    }
    let parsed = command.try_get_matches().and_then(|mut matches| {
        C::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut C::command()))
    });
    parsed.unwrap_or_else(|error| without_secrets(error).exit())
}

/// Puts the program's name in the help examples, since `dunlin serve` would not run its services.
fn with_own_examples(command: clap::Command, program: &str) -> clap::Command {
    // The examples of `gen` already distinguish between a project and the `dunlin` command.
    const RENAMED: [&str; 4] = ["serve", "check-config", "dev", "health"];
    command.mut_subcommands(|subcommand| {
        if !RENAMED.contains(&subcommand.get_name()) {
            return subcommand;
        }
        let Some(mut help) = subcommand.get_after_help().map(ToString::to_string) else { return subcommand };

        for name in RENAMED {
            help = help.replace(&format!("{NAME} {name} "), &format!("{program} {name} "));
        }
        subcommand.after_help(help)
    })
}

/// Redacts an error, which echoes the offending argument and so may contain a URL.
fn without_secrets(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidSubcommand, ContextKind::InvalidValue] {
        if let Some(ContextValue::String(text)) = error.get(kind) {
            error.insert(kind, ContextValue::String(masked_url(text)));
        }
    }
    error
}

fn named(command: clap::Command, name: String, version: &str) -> clap::Command {
    command.name(name).version(format!("{version} with {NAME} {}", dunlin_version()))
}

/// The version of dunlin, with its [commit](dunlin_admin::commit) if that is known: `0.2.0 (1a2b3c4)`.
#[must_use]
pub fn dunlin_version() -> String {
    let version = env!("CARGO_PKG_VERSION");
    dunlin_admin::commit().map_or_else(|| version.to_owned(), |commit| format!("{version} ({commit:.7})"))
}

/// The executable's file name, without the extension.
pub(crate) fn program_name() -> Option<String> {
    let file = PathBuf::from(std::env::args_os().next()?);
    Some(file.file_stem()?.to_str()?.to_owned())
}

/// Runs a future to completion on a current-thread runtime.
///
/// # Errors
///
/// Fails if the future does, or if the runtime can't start.
pub fn block_on<T>(future: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the async runtime")?.block_on(future)
}

/// Runs a one-off command. Logs and any error go to stderr. The log level is `RUST_LOG`, falling back to
/// `level`.
pub fn run_once(level: &str, command: impl FnOnce() -> anyhow::Result<ExitCode>) -> ExitCode {
    let level = logs::from_environment().unwrap_or_else(|| level.to_owned());
    let log = match logs::init(Format::Human, &level, None) {
        Ok(log) => log,
        Err(error) => {
            writeln!(stderr(), "error: RUST_LOG: {:#}", anyhow::Error::from(error)).ok();
            return ExitCode::from(EXIT_USAGE);
        }
    };

    let done = command();
    log.finish();
    match done {
        Ok(code) => code,
        Err(error) if is_reader_gone(&error) => ExitCode::SUCCESS,
        Err(error) => {
            // If standard error is closed as well, there is nowhere left to report to.
            writeln!(stderr(), "error: {error:#}").ok();
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::Cli;

    #[test]
    fn programs_show_their_own_name_and_version() {
        let without = |name| Cli::try_parse_from([name, "--version"]).unwrap_err().to_string();
        dunlin_admin::set_commit("1a2b3c4d5e6f");
        let own = concat!(env!("CARGO_PKG_VERSION"), " (1a2b3c4)");
        assert_eq!(without("dunlin"), format!("dunlin {own}\n"));
        assert_eq!(without("pond-chat"), format!("dunlin {own}\n"), "scripts may read it");
        let with = named(Cli::command(), "pond-chat".to_owned(), "1.2.0").render_version();
        assert_eq!(with, format!("pond-chat 1.2.0 with dunlin {own}\n"));
    }

    #[test]
    fn help_examples_use_the_name_of_the_program() {
        let command = with_own_examples(Cli::command(), "pond-chat");
        for name in ["serve", "check-config", "health"] {
            let help = command.find_subcommand(name).unwrap().get_after_help().unwrap().to_string();
            assert!(help.contains(&format!("  pond-chat {name} ")), "{help}");
            assert!(help.contains("dunlin.toml") && !help.contains("dunlin "), "{help}");
        }
    }

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
