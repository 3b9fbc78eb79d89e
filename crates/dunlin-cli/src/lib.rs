//! The `dunlin` command: nodes (`dunlin-node`), the demo (`dunlin-demo`), and tools for clients, clusters and
//! projects.
//!
//! `cli.rs` defines all commands. Each tool is a module: `client/` and `bench/` connect to a server
//! (`target.rs`), `cluster/` queries the registry, `certs/` and `token.rs` are for development, `new/`
//! creates projects, `source.rs` copies dunlin's source into them, `store.rs` sets up PostgreSQL, and
//! `docs.rs` writes completions and man pages. `erase.rs` uses the server API.
//!
//! To build your own server, you need only `dunlin-node`.

mod bench;
mod certs;
mod cli;
mod client;
mod cluster;
mod docs;
mod erase;
mod key;
mod new;
mod secret;
mod source;
mod store;
mod target;
mod token;

use std::io::stdout;
use std::process::ExitCode;

use dunlin::App;
use dunlin_node::cli::{block_on, is_styled, parse, run_once};

use crate::cli::{Cli, Command, Tool};
use crate::cluster::Query;

/// Runs the `dunlin` binary, whose nodes have no services.
pub fn main() -> ExitCode {
    if let Some(commit) = option_env!("DUNLIN_CLONE_COMMIT") {
        dunlin_admin::set_commit(commit);
    }
    match parse::<Cli>(None).command {
        Command::Node(command) => command.run(App::new()),
        Command::Tool(tool) => run_once(default_level(&tool), || run_tool(tool)),
    }
}

fn run_tool(tool: Tool) -> anyhow::Result<ExitCode> {
    let out = &mut stdout();

    match tool {
        Tool::Backup(args) => return ask(Query::Backup(args)),
        Tool::Balance(args) => return ask(Query::Balance(args)),
        Tool::Bench(args) => return bench::run(&args, out),
        Tool::Certs(args) => certs::run(&args, out)?,
        Tool::Client(args) => return block_on(client::run(&args)),
        Tool::Completions(args) => docs::completions(&args, out)?,
        Tool::Demo(args) => block_on(dunlin_demo::run(&args, is_styled(&stdout())))?,
        Tool::Drain(args) => return ask(Query::Drain(args)),
        Tool::Erase(args) => block_on(erase::run(&args, out))?,
        Tool::Key(args) => key::run(&args, out)?,
        Tool::Kv(args) => return ask(Query::Kv(args)),
        Tool::Leader(args) => return ask(Query::Leader(args)),
        Tool::Man(args) => docs::man(&args)?,
        Tool::Members(args) => return ask(Query::Members(args)),
        Tool::New(args) => new::run(&args, out)?,
        Tool::Nodes(args) => return ask(Query::Nodes(args)),
        Tool::Restore(args) => return cluster::restore(&args, out),
        Tool::Rooms(args) => return ask(Query::Rooms(args)),
        Tool::Secret(args) => secret::run(&args, out)?,
        Tool::Source(args) => source::run(&args, out)?,
        Tool::Store(args) => store::run(&args, out)?,
        Tool::Token(args) => token::run(&args, out)?,
    }

    Ok(ExitCode::SUCCESS)
}

fn ask(query: Query) -> anyhow::Result<ExitCode> {
    block_on(cluster::run(query))
}

/// Returns the log level to use if `RUST_LOG` is unset. The demo's page already shows the failures that its
/// buttons cause, so the log omits them.
const fn default_level(tool: &Tool) -> &'static str {
    match tool {
        Tool::Demo(_) => "error",
        _ => "warn",
    }
}
