//! The program of `cargo xtask bench edge`, `game`, `channels` and `scale`: dunlin's servers, a server without the protocol, the load, and the costs at growing sizes. It is one
//! binary, because optimizing each takes minutes.

mod application;
mod bare;
mod channels;
mod load;
mod server;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use dunlin_bench::http::CertificateFiles;
use dunlin_bench::scale::server::ServerPlan;
use dunlin_bench::scale::{self, Case};
use dunlin_bench::{game, replicated};
use dunlin_scripts::{ScriptOptions, Scripts};

#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    part: Part,
}

#[derive(Debug, Subcommand)]
enum Part {
    /// Run dunlin's server.
    Server(server::Arguments),
    /// Run dunlin's server with channels and the server API.
    ChannelServer(channels::Arguments),
    /// Run dunlin's game server, with the commands of `dunlin_node::run`.
    #[command(subcommand)]
    GameServer(dunlin_node::cli::Command),
    /// The same with the scripted rooms of `bench/arena`. Run it in the repository's root.
    ScriptServer {
        /// Run the rooms on this Node program instead of QuickJS.
        #[arg(long, global = true)]
        rooms_on: Option<String>,
        /// Run this script instead.
        #[arg(long, global = true)]
        entry: Option<String>,
        #[command(subcommand)]
        command: dunlin_node::cli::Command,
    },
    /// Write a new certificate and its key.
    Certificate(CertificateFiles),
    /// Run a server that returns TCP bytes or WebSocket frames.
    Bare(bare::Arguments),
    /// Run a server that makes only the system calls of a game.
    BareGame,
    /// Use half of a core, until the process is killed.
    OccupyHalfCore,
    /// Run a web application that handles the server's calls.
    Application,
    /// Run a load with many connections, and print the results as a JSON line.
    Load(load::Arguments),
    /// Measure a case at one size, and print the result as a JSON line.
    Scale {
        /// The measured case.
        #[arg(value_enum)]
        case: Case,
        /// The size.
        size: usize,
    },
    /// Run the gate of such a case.
    ScaleGate(ServerPlan),
    /// Measure a large replicated state or command, and print the result as a JSON line.
    Replicated {
        /// The measured case.
        #[arg(value_enum)]
        case: replicated::Case,
        /// The size in bytes.
        len: usize,
    },
}

fn main() -> Result<ExitCode> {
    match Arguments::parse().part {
        Part::Server(arguments) => server::run(&arguments),
        Part::ChannelServer(arguments) => channels::run(&arguments),
        Part::GameServer(command) => return Ok(command.run(game::services::app())),
        Part::ScriptServer { rooms_on, entry, command } => {
            return Ok(command.run(load_scripts(rooms_on, entry.as_deref())?.mount(dunlin::App::new())));
        }
        Part::Certificate(files) => files.make(),
        Part::Bare(arguments) => bare::run(&arguments),
        Part::BareGame => bare::run_game(),
        Part::OccupyHalfCore => game::capacity::occupy_half_core(),
        Part::Application => application::run(),
        Part::Load(arguments) => load::run(&arguments),
        Part::Scale { case, size } => scale::run(case, size),
        Part::Replicated { case, len } => replicated::run(case, len),
        Part::ScaleGate(plan) => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(scale::server::serve(plan))
        }
    }?;
    Ok(ExitCode::SUCCESS)
}

fn load_scripts(node: Option<String>, entry: Option<&str>) -> Result<Scripts> {
    let arena = if node.is_some() { "bench/arena/rooms-on-node.ts" } else { "bench/arena/rooms.ts" };
    let mut options = ScriptOptions::default();
    options.node.extend(node);
    Ok(Scripts::load(entry.unwrap_or(arena), options)?)
}
