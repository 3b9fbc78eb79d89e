//! `cargo xtask bench AREA`: measures dunlin and its peers in turn, as separate processes, and writes a table
//! and JSON lines with the medians.
//!
//! `edge.rs`, `game.rs`, `channels.rs`, `cluster.rs`, `http.rs`, `raft.rs`, `registry.rs`, `replicated.rs`,
//! `state.rs` and `web.rs` define what an area measures and how a run works. `programs.rs` builds and starts
//! the processes, `results.rs` has the medians, and `bars.rs` compares them with the goals. `scale.rs`
//! compares sizes instead of programs, and `shapes.rs` does both. A missed goal is printed and is no failure:
//! figures depend on the machine. The command fails if a run of dunlin fails, loses a message or a
//! connection, or gets a wrong response.

mod bars;
mod bun;
mod centrifugo;
mod channels;
mod cluster;
mod edge;
mod game;
mod haproxy;
mod http;
mod nginx;
mod nodes;
mod postgres;
mod programs;
mod proxy;
mod raft;
mod registry;
mod replicated;
mod results;
mod scale;
mod shapes;
mod sides;
mod state;
mod trials;
mod web;

use std::io::Write;
use std::num::NonZeroUsize;
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use clap::{Args, Subcommand};

use bars::Bar;
use programs::Programs;
use results::{Reading, Results};
use sides::Side;
use trials::Trial;

/// Arguments of `cargo xtask bench`.
#[derive(Debug, Args)]
pub(crate) struct BenchArguments {
    #[command(subcommand)]
    area: AreaName,
}

#[derive(Debug, Subcommand)]
enum AreaName {
    /// Servers for clients: idle memory, echo, broadcast, churn.
    Edge(AreaArguments),
    /// A game server with JSON: requests, rooms, ticks, broadcasts, the server API, TLS; a game on a cluster.
    Game(AreaArguments),
    /// A game server's instructions, simulated cache misses and allocations for an input and its patch.
    Counts(AreaArguments),
    /// A gate with backends: forwarded echo, broadcast, loss of a backend.
    Cluster(AreaArguments),
    /// HTTP clients: requests over open connections, and many at once, in plain text, over TLS and over
    /// HTTP/2.
    Http(AreaArguments),
    /// Raft messages between two members: appends, heartbeats during appends, a snapshot.
    Rafthttp(AreaArguments),
    /// Three members of the registry, and three of etcd: puts, gets, watches.
    Registry(AreaArguments),
    /// Three members of a store on `dunlin-replicated`, and three of etcd's raftexample: durable writes.
    Replicated(AreaArguments),
    /// Synchronized state of rooms beside Colyseus: bytes, and processor time of server and JavaScript
    /// client.
    State(AreaArguments),
    /// Channels compared with Centrifugo and Sockudo: publishes, recovery, memory, PostgreSQL, three nodes,
    /// Server-Sent Events, Pusher's protocol.
    Channels(AreaArguments),
    /// A web app on the client port, beside the same app behind nginx: CPU time, and the delay of ticks.
    Web(AreaArguments),
    /// Costs at 1, 10 and 100 times a common size.
    Scale(scale::ScaleArguments),
    /// Inputs that could be slow, at two sizes and beside their baselines.
    Shapes(Selection),
}

/// What is measured, and how often.
#[derive(Debug, Args)]
struct Selection {
    /// Measure once, for a short time.
    #[arg(long)]
    quick: bool,
    /// Measure only figures whose name contains one of these.
    #[arg(long)]
    only: Vec<String>,
    /// Number of runs. The default depends on the figure.
    #[arg(long)]
    runs: Option<NonZeroUsize>,
}

#[derive(Debug, Args)]
struct AreaArguments {
    #[command(flatten)]
    selection: Selection,
    /// Number of players on all nodes together, in the rows `game/arena`, `game/remote` and `game/saved`.
    /// In `game/capacity`, it replaces the search with one load of 20 s.
    #[arg(long)]
    players: Option<NonZeroUsize>,
    /// Measure only these peers.
    #[arg(long, value_enum)]
    peer: Vec<Side>,
    /// Measure only dunlin.
    #[arg(long, conflicts_with = "peer")]
    no_peers: bool,
}

/// A part of dunlin that is measured beside its peers.
trait Area {
    /// Options of a trial, besides those of the load.
    type Setting;
    /// Name in arguments and figures.
    const NAME: &str;
    /// The programs that dunlin is compared with.
    const PEERS: &[Side];
    /// Binaries of `dunlin-bench`.
    const BINARIES: &[&str];
    /// The goals.
    const BARS: &[Bar];

    /// Everything that is measured.
    fn trials(is_quick: bool) -> Vec<Trial<Self::Setting>>;

    /// Applies `--players`.
    fn set_players(_trials: &mut [Trial<Self::Setting>], _players: usize) -> Result<()> {
        bail!("the area {} has no players", Self::NAME)
    }

    /// Builds a side.
    fn prepare(programs: &Programs, side: Side) -> Result<()>;

    /// What a reader of the ratios must know about a peer, such as its runtime.
    fn describe(_programs: &Programs, _peer: Side) -> Result<Option<String>> {
        Ok(None)
    }

    /// Removes trials for which something else than a side is missing, and records what.
    fn drop_impossible(_fleet: &mut Programs, _trials: &mut Vec<Trial<Self::Setting>>) {}

    /// Measures once, with new processes.
    fn measure_once(programs: &Programs, trial: &Trial<Self::Setting>, side: Side) -> Result<Reading>;
}

/// Measures an area.
pub(crate) fn run(arguments: &BenchArguments) -> Result<()> {
    match &arguments.area {
        AreaName::Edge(arguments) => run_area::<edge::Edge>(arguments),
        AreaName::Game(arguments) => run_area::<game::Game>(arguments),
        AreaName::Counts(arguments) => run_area::<game::counts::Counts>(arguments),
        AreaName::Cluster(arguments) => run_area::<cluster::Cluster>(arguments),
        AreaName::Http(arguments) => run_area::<http::Http>(arguments),
        AreaName::Rafthttp(arguments) => run_area::<raft::Raft>(arguments),
        AreaName::Registry(arguments) => run_area::<registry::Registry>(arguments),
        AreaName::Replicated(arguments) => run_area::<replicated::Replicated>(arguments),
        AreaName::State(arguments) => run_area::<state::State>(arguments),
        AreaName::Channels(arguments) => run_area::<channels::Channels>(arguments),
        AreaName::Web(arguments) => run_area::<web::Web>(arguments),
        AreaName::Scale(arguments) => scale::run(arguments),
        AreaName::Shapes(selection) => shapes::run(selection),
    }
}

fn run_area<A: Area>(arguments: &AreaArguments) -> Result<()> {
    let begin = Instant::now();
    for peer in &arguments.peer {
        ensure!(A::PEERS.contains(peer), "{} is not a peer of the area {}", peer.name(), A::NAME);
    }

    let selection = &arguments.selection;
    let mut trials = A::trials(selection.quick);
    if !selection.only.is_empty() {
        let is_selected = |name: &str| selection.only.iter().any(|part| name.contains(part));
        trials.retain(|trial| trial.figures.iter().any(|figure| is_selected(&figure.name)));
    }
    ensure!(!trials.is_empty(), "no figure has such a name");
    if let Some(players) = arguments.players {
        A::set_players(&mut trials, players.get())?;
    }

    let peers = if arguments.peer.is_empty() && !arguments.no_peers { A::PEERS } else { &arguments.peer };
    let features = if peers.contains(&Side::Reqwest) { "dunlin-bench/reqwest" } else { "" };
    let mut programs = Programs::build(A::BINARIES, features)?;
    A::prepare(&programs, Side::Ours)?;
    for side in peers {
        programs.add(*side, A::prepare);
    }
    A::drop_impossible(&mut programs, &mut trials);

    let mut results = Results::default();
    for trial in &trials {
        let runs = if selection.quick { 1 } else { selection.runs.map_or(trial.runs, usize::from) };
        measure::<A>(&programs, trial, runs, &mut results)?;
    }

    report::<A>(&programs, &trials, &results)?;
    let path = results_path::<A>(&programs);
    writeln!(std::io::stdout(), "{} after {:.0} s", path.display(), begin.elapsed().as_secs_f64())?;
    results.check()
}

fn results_path<A: Area>(programs: &Programs) -> std::path::PathBuf {
    programs.file(&format!("{}.jsonl", A::NAME))
}

/// Writes the JSON lines, and prints the table, the goals, and what is missing.
fn report<A: Area>(programs: &Programs, trials: &[Trial<A::Setting>], results: &Results) -> Result<()> {
    let peers: Vec<Side> = A::PEERS.iter().copied().filter(|peer| programs.has(*peer)).collect();
    let lines = results.lines(trials, &peers);
    results::write_json_lines(&lines, &results_path::<A>(programs))?;
    results::print_table(&lines, A::PEERS)?;
    bars::print(A::BARS, &lines)?;

    let mut out = std::io::stdout();
    for peer in peers {
        if let Some(description) = A::describe(programs, peer)? {
            writeln!(out, "{}: {description}", peer.name())?;
        }
    }

    for (name, reason) in &programs.missing {
        writeln!(out, "NOT RUN: {name} ({reason})")?;
    }
    for (_, failure) in &results.failures {
        writeln!(out, "failed: {failure}")?;
    }
    Ok(())
}

/// All runs of a trial. Each run begins with another side.
fn measure<A: Area>(
    programs: &Programs,
    trial: &Trial<A::Setting>,
    runs: usize,
    results: &mut Results,
) -> Result<()> {
    let sides: Vec<Side> = trial.sides.iter().copied().filter(|side| programs.has(*side)).collect();

    // Each run starts with another side, so that no side always follows the same one.
    for run in 0..runs {
        for step in 0..sides.len() {
            let side = sides[(run + step) % sides.len()];
            let mut out = std::io::stderr();
            write!(out, "{} run {} of {runs} {} ... ", trial.name, run + 1, side.name())?;
            match A::measure_once(programs, trial, side) {
                Ok(reading) => {
                    writeln!(out, "{}", reading.summary())?;
                    results.readings.entry((trial.name.clone(), side)).or_default().push(reading);
                }
                Err(error) => {
                    writeln!(out, "failed: {error:#}")?;
                    let failure = format!("{} run {} {}: {error:#}", trial.name, run + 1, side.name());
                    results.failures.push((side, failure));
                }
            }
        }
    }

    Ok(())
}
