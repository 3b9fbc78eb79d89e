//! The game with synchronized state and the real clients, on one node and on clusters.
//!
//! The load is `bench/arena/load.mjs`. It measures from its first line of output until it reads a line.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};

use super::servers::Setup;
use super::{COST, Setting};
use crate::bench::nodes::{self, Node};
use crate::bench::postgres::Postgres;
use crate::bench::programs::{Programs, Server};
use crate::bench::results::Reading;
use crate::bench::sides::Side::{self, Colyseus, Ours, Plain, Unconnected};
use crate::bench::trials::{LOST, Metric, P50, P99, RATE, Trial, figures, words};
use crate::bench::{haproxy, node_js};

const IDLE_COST: Metric = ("idle_cpu_us_per_s", "us");
const SWITCHES: Metric = ("switches_per_op", "switches");
/// Percentiles, over the players, of the longest pause between two patches.
const PAUSE_P50: Metric = ("pause_p50_ms", "ms");
pub(super) const PAUSE_P99: Metric = ("pause_p99_ms", "ms");
/// The greatest `undoneMs` of any player.
const UNDONE: Metric = ("undone_max_ms", "ms");
const LOST_SEATS: Metric = ("failed", "players");

/// Time in which the inputs of each player meet every phase of the tick once.
const DURATION: Duration = Duration::from_secs(5);
/// Duration with a database: ten saves of each room, and more than the lease of a dead node.
const SAVED_DURATION: Duration = Duration::from_secs(10);

/// The servers of a trial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// This many processes. Players take those of a cluster in turn, or else connect to that of their room.
    Steady(usize),
    /// A cluster of three nodes behind HAProxy, which restart one after the other.
    Restart,
    /// Three nodes with PostgreSQL as their registry and store. Players log in, and take the nodes in turn.
    Saved,
    /// The same behind HAProxy. One node is killed, and stays down.
    Crash,
}

pub(super) fn trials(is_quick: bool) -> [Trial<Setting>; 7] {
    let row = |name: &str, layout, rooms: usize, sides: &[Side]| {
        let name = format!("game/{name}");
        let load = match (is_quick, layout) {
            (false, _) => format!("--rooms {rooms}"),
            // A room outlasts a crash only after its first save.
            (true, Layout::Crash) => "--rooms 3".to_owned(),
            (true, _) => "--rooms 3 --warm-up-ms 200".to_owned(),
        };
        let (metrics, runs): (&[Metric], _) = match layout {
            Layout::Steady(_) => {
                (&[COST, IDLE_COST, SWITCHES, RATE, P50, P99, PAUSE_P50, PAUSE_P99, LOST], 5)
            }
            Layout::Restart => (&[PAUSE_P50, PAUSE_P99, LOST], 3),
            Layout::Saved => (&[COST, IDLE_COST, SWITCHES, P99, PAUSE_P99, LOST], 5),
            Layout::Crash => (&[PAUSE_P50, PAUSE_P99, UNDONE, LOST_SEATS, LOST], 5),
        };
        Trial {
            setting: Setting { arena: Some(layout), ..Setting::default() },
            sides: sides.to_vec(),
            load: words(&load),
            figures: figures(&name, metrics),
            name,
            runs,
            limit: Duration::from_secs(60),
        }
    };
    // The rooms divide evenly among the nodes, and are few enough for two cores.
    [
        row("arena/1-node", Layout::Steady(1), 30, &[Ours, Colyseus]),
        row("arena/3-nodes", Layout::Steady(3), 30, &[Ours, Colyseus, Unconnected]),
        row("arena/6-nodes", Layout::Steady(6), 24, &[Ours, Unconnected]),
        row("arena/12-nodes", Layout::Steady(12), 24, &[Ours, Unconnected]),
        row("restart/3-nodes", Layout::Restart, 10, &[Ours]),
        row("saved/3-nodes", Layout::Saved, 30, &[Ours, Plain]),
        row("crash/3-nodes", Layout::Crash, 10, &[Ours]),
    ]
}

/// Measures once, with new processes.
pub(super) fn measure(
    programs: &Programs,
    trial: &Trial<Setting>,
    layout: Layout,
    side: Side,
) -> Result<Reading> {
    match layout {
        Layout::Steady(count) => measure_steady(programs, trial, count, side),
        Layout::Restart => measure_restart(programs, trial),
        Layout::Saved => measure_saved(programs, trial, side),
        Layout::Crash => measure_crash(programs, trial),
    }
}

fn measure_steady(programs: &Programs, trial: &Trial<Setting>, count: usize, side: Side) -> Result<Reading> {
    let is_cluster = side == Ours && count > 1;
    let servers: Vec<Server> = if side == Colyseus {
        let start = |number| Setup::new(programs, trial.setting, side)?.start(&format!("colyseus-{number}"));
        (1..=count).map(start).collect::<Result<_>>()?
    } else {
        start_nodes(programs, count, is_cluster)?.into_iter().map(|node| node.server).collect()
    };
    let mut arguments: Vec<String> = servers.iter().flat_map(Server::load_arguments).collect();
    arguments.extend(is_cluster.then(|| "--round-robin".to_owned()));
    arguments.extend((side == Colyseus).then(|| "--colyseus".to_owned()));
    run_load(programs, trial, &arguments, || {
        thread::sleep(DURATION);
        Ok(())
    })
}

fn measure_restart(programs: &Programs, trial: &Trial<Setting>) -> Result<Reading> {
    let mut nodes = start_nodes(programs, 3, true)?;
    let balancer = haproxy::start(programs, &nodes)?;
    let restart = || nodes.iter_mut().try_for_each(|node| node.restart(programs));
    run_load(programs, trial, &[format!("--target={}", balancer.addr)], restart)
}

fn measure_saved(programs: &Programs, trial: &Trial<Setting>, side: Side) -> Result<Reading> {
    let database = Postgres::start(programs)?;
    let nodes = nodes::start_on_postgres(programs, settings(3), &database)?;
    let service = if side == Ours { "SavedRanked" } else { "Ranked" };
    let mut arguments = words(&format!("--round-robin --service={service} --parent={}", database.pid()?));
    arguments.extend(nodes.iter().flat_map(|node| node.server.load_arguments()));
    run_load(programs, trial, &arguments, || {
        thread::sleep(SAVED_DURATION);
        Ok(())
    })
}

fn measure_crash(programs: &Programs, trial: &Trial<Setting>) -> Result<Reading> {
    let database = Postgres::start(programs)?;
    let nodes = nodes::start_on_postgres(programs, settings(3), &database)?;
    let balancer = haproxy::start(programs, &nodes)?;
    let arguments = words(&format!("--crash --service=SavedRanked --target={}", balancer.addr));
    run_load(programs, trial, &arguments, || {
        nodes.first().context("there is no node")?.server.kill()?;
        thread::sleep(SAVED_DURATION);
        Ok(())
    })
}

fn settings(count: usize) -> Vec<Vec<String>> {
    vec![words("clients.resume_grace=60s"); count]
}

fn start_nodes(programs: &Programs, count: usize, is_cluster: bool) -> Result<Vec<Node>> {
    let settings = settings(count);
    if is_cluster { nodes::start_cluster(programs, settings) } else { nodes::start(programs, settings) }
}

/// Runs the load, which measures while `meanwhile` runs.
fn run_load(
    programs: &Programs,
    trial: &Trial<Setting>,
    arguments: &[String],
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<Reading> {
    let mut command = programs.command(&node_js::binary(programs));
    command.arg("bench/arena/load.mjs").args(arguments).args(&trial.load);
    let mut load = programs.spawn(command, "arena-load")?;
    load.next_line(trial.limit)?.ok_or_else(|| load.error("did not begin to measure"))?;
    meanwhile()?;
    load.write_line("")?;
    let line = load.next_line(trial.limit)?.ok_or_else(|| load.error("did not report"))?;
    serde_json::from_str(&line).with_context(|| format!("the load printed {line:?}"))
}
