//! The game with synchronized state and the real clients, on one node and on clusters.
//!
//! The load is `bench/arena/load.mjs`. It measures from its first line of output until it reads a line.
//! Switches and idle nodes have their own scripts beside it.

use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};

use super::on_node::{self, Load};
use super::servers::Setup;
use super::{COST, Setting, capacity, cost};
use crate::bench::haproxy;
use crate::bench::nodes::{self, Node};
use crate::bench::postgres::Postgres;
use crate::bench::programs::{self, Programs, Server};
use crate::bench::results::Reading;
use crate::bench::sides::Side::{self, Colyseus, ColyseusBun, Ours, Plain, Scripted, Unconnected};
use crate::bench::trials::{LOST, Metric, P50, P99, RATE, Trial, figures, words};

/// The CPU time of the process with the clients.
pub(super) const CLIENT_COST: Metric = ("client_cpu_us_per_op", "us");
pub(super) const IDLE_COST: Metric = ("idle_cpu_us_per_s", "us");
/// The cost without what the same servers use while they are idle.
pub(super) const NET_COST: Metric = ("net_cpu_us_per_op", "us");
/// The CPU time of all servers while no player sends inputs.
pub(super) const UNCHANGED_COST: Metric = ("server_cpu_us_per_s", "us");
/// The saves that reach the store.
pub(super) const SAVES: Metric = ("saves_per_s", "saves");
/// What each idle node uses.
pub(super) const NODE_COST: Metric = ("node_cpu_us_per_s", "us");
const NODE_SWITCHES: Metric = ("node_switches_per_s", "switches");
pub(super) const PLAYERS: Metric = ("players", "players");
/// Players of the node that has the most.
const NODE_PLAYERS: Metric = ("node_players_max", "players");
/// The share of the players that is not on its room's node before the warm-up.
const REMOTE: Metric = ("remote_share", "share");
/// Players who have switched to their room's node.
const SWITCHED: Metric = ("switched", "players");
const PROBES: Metric = ("probes_per_switch", "probes");
/// Context switches.
pub(super) const SWITCHES: Metric = ("switches_per_op", "switches");
/// Percentiles, over the players, of the longest pause between two patches.
const PAUSE_P50: Metric = ("pause_p50_ms", "ms");
pub(super) const PAUSE_P99: Metric = ("pause_p99_ms", "ms");
/// The greatest `undoneMs` of any player.
const UNDONE: Metric = ("undone_max_ms", "ms");
const LOST_SEATS: Metric = ("failed", "players");

/// Players of a room, as in `bench/arena/player.mjs`.
const ROOM_SIZE: usize = 10;

/// Time in which the inputs of each player meet every phase of the tick once.
pub(super) const DURATION: Duration = Duration::from_secs(5);
/// Duration with a database: five saves of each room, and more than the lease of a dead node.
const SAVED_DURATION: Duration = Duration::from_secs(10);

/// The servers of a trial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// This many processes. Connections take those of a cluster in turn, or else go to that of their room.
    Steady(usize),
    /// One node whose rooms run on QuickJS. With `is_predicted`, inputs go to `onInput` instead of a message.
    Script { is_predicted: bool },
    /// One server on a core, whose rooms run on Node.
    OnNode(Load),
    /// One server on a core, or on half of one, with the load of `capacity.rs`.
    Capacity { is_halved: bool },
    /// Three nodes of a cluster, whose players switch to their room's node over a slow network.
    Switch,
    /// This many nodes without clients.
    Idle(usize),
    /// Three nodes without clients, with PostgreSQL as their registry and store.
    IdleDatabase,
    /// A cluster of three nodes behind HAProxy, which restart one after the other.
    Restart,
    /// Three nodes with PostgreSQL as their registry and store. Players log in, and take the nodes in turn.
    Saved,
    /// The same, but no player sends inputs, so the ticks change nothing.
    Unchanged,
    /// One node with a directory as its store. Players log in.
    SavedInDirectory,
    /// The nodes of `Saved` behind HAProxy. One node is killed, and stays down.
    Crash,
}

pub(super) fn trials(is_quick: bool) -> [Trial<Setting>; 19] {
    let row = |name: &str, layout, load: &str, sides: &[Side]| {
        let name = format!("game/{name}");
        // The last of two equal options counts.
        let shorter = match (is_quick, layout) {
            (false, _) => "",
            // A room outlasts a crash only after its first save.
            (true, Layout::Crash) => "--rooms 3",
            (true, Layout::Switch) => "--rooms 3 --waves 1",
            (true, Layout::Idle(_) | Layout::IdleDatabase) => "--warm-up-ms 1000 --duration-ms 1000",
            (true, _) => "--rooms 3 --warm-up-ms 500",
        };
        Trial {
            setting: Setting { arena: Some(layout), ..Setting::default() },
            sides: sides.to_vec(),
            load: words(&format!("{load} {shorter}")),
            figures: figures(&name, &metrics(layout)),
            name,
            runs: match layout {
                Layout::Steady(3) | Layout::Crash => 5,
                Layout::Saved | Layout::Unchanged | Layout::SavedInDirectory => 7,
                _ => 3,
            },
            limit: Duration::from_secs(60),
        }
    };

    let remote = row("remote/3-nodes", Layout::Steady(3), "--rooms 30 --no-gather", &[Ours, Unconnected]);
    let scripted = |name: &str, is_predicted, bots: usize| {
        let load = format!("--rooms 20 --every-patch --bots {bots}");
        let sides: &[Side] =
            if is_predicted { &[Ours, Colyseus, ColyseusBun] } else { &[Ours, Colyseus, ColyseusBun, Plain] };
        row(&format!("arena/scripted/{name}"), Layout::Script { is_predicted }, &load, sides)
    };

    // The rooms divide evenly among the nodes, and are few enough for two cores.
    [
        row("arena/1-node", Layout::Steady(1), "--rooms 30 --every-patch", &[Ours, Colyseus, ColyseusBun]),
        scripted("messages/10-entities", false, 0),
        scripted("messages/100-entities", false, 90),
        scripted("inputs/10-entities", true, 0),
        scripted("inputs/100-entities", true, 90),
        row("arena/3-nodes", Layout::Steady(3), "--rooms 30", &[Ours, Colyseus, ColyseusBun, Unconnected]),
        row("arena/6-nodes", Layout::Steady(6), "--rooms 24", &[Ours, Unconnected]),
        row("arena/12-nodes", Layout::Steady(12), "--rooms 24", &[Ours, Unconnected]),
        Trial { runs: 3, ..remote },
        row("switch/3-nodes", Layout::Switch, "", &[Ours]),
        row("idle/3-nodes", Layout::Idle(3), "", &[Ours, Unconnected]),
        row("idle/12-nodes", Layout::Idle(12), "", &[Ours, Unconnected]),
        row("idle/48-nodes", Layout::Idle(48), "", &[Ours, Unconnected]),
        row("idle/postgres", Layout::IdleDatabase, "--duration-ms 10000", &[Ours]),
        // One thread reconnects all players, so it must not block between inputs.
        row("restart/3-nodes", Layout::Restart, "--rooms 10 --batch-ms 1", &[Ours]),
        row("saved/1-node", Layout::SavedInDirectory, "--rooms 30", &[Ours, Plain]),
        row("saved/3-nodes", Layout::Saved, "--rooms 30", &[Ours, Plain]),
        // The last saves after the joins take a few intervals.
        row("saved/unchanged", Layout::Unchanged, "--rooms 30 --no-inputs --warm-up-ms 8000", &[Ours, Plain]),
        row("crash/3-nodes", Layout::Crash, "--rooms 10 --batch-ms 1", &[Ours]),
    ]
}

pub(super) fn metrics(layout: Layout) -> Vec<Metric> {
    let costs = [COST, NET_COST, IDLE_COST, SWITCHES, PLAYERS, NODE_PLAYERS, REMOTE];
    match layout {
        Layout::Steady(_) => {
            costs.into_iter().chain([CLIENT_COST, RATE, P50, P99, PAUSE_P50, PAUSE_P99, LOST]).collect()
        }
        Layout::Script { .. } => vec![COST, SWITCHES, PLAYERS, RATE, P99, LOST],
        Layout::OnNode(load) => load.metrics().to_vec(),
        Layout::Capacity { .. } => capacity::METRICS.to_vec(),
        Layout::Switch => vec![PAUSE_P50, PAUSE_P99, SWITCHED, PROBES, LOST],
        Layout::Idle(_) => vec![NODE_COST, NODE_SWITCHES],
        Layout::IdleDatabase => vec![IDLE_COST, NODE_COST, NODE_SWITCHES],
        Layout::Restart => vec![PAUSE_P50, PAUSE_P99, REMOTE, LOST],
        Layout::Saved => costs.into_iter().chain([SAVES, P99, PAUSE_P99, LOST]).collect(),
        Layout::Unchanged => vec![UNCHANGED_COST, SAVES],
        Layout::SavedInDirectory => vec![COST, SWITCHES, PLAYERS, SAVES, P99, PAUSE_P99, LOST],
        Layout::Crash => vec![PAUSE_P50, PAUSE_P99, UNDONE, REMOTE, LOST_SEATS, LOST],
    }
}

/// Gives the trials that measure the cost of players this many, in full rooms.
pub(super) fn set_players(trials: &mut [Trial<Setting>], players: usize) {
    let rooms = players.div_ceil(ROOM_SIZE);
    for trial in trials.iter_mut().filter(|trial| !trial.name.starts_with(cost::PREFIX)) {
        match trial.setting.arena {
            Some(
                Layout::Steady(_)
                | Layout::Script { .. }
                | Layout::OnNode(Load::Play)
                | Layout::Saved
                | Layout::SavedInDirectory,
            ) => {
                trial.load.push(format!("--rooms={rooms}"));
            }
            Some(Layout::Capacity { .. } | Layout::OnNode(Load::Capacity)) => {
                trial.load = capacity::fixed_load(rooms);
            }
            _ => {}
        }
    }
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
        Layout::Script { is_predicted } => measure_script(programs, trial, is_predicted, side),
        Layout::OnNode(load) => on_node::measure(programs, trial, load, side),
        Layout::Capacity { .. } => capacity::measure(programs, trial, side),
        Layout::Switch => measure_switch(programs, trial),
        Layout::Idle(count) => measure_idle(programs, trial, count, side),
        Layout::IdleDatabase => measure_idle_database(programs, trial),
        Layout::Restart => measure_restart(programs, trial),
        Layout::Saved | Layout::Unchanged => measure_in_database(programs, trial, side),
        Layout::SavedInDirectory => measure_in_directory(programs, trial, side),
        Layout::Crash => measure_crash(programs, trial),
    }
}

fn measure_steady(programs: &Programs, trial: &Trial<Setting>, count: usize, side: Side) -> Result<Reading> {
    let is_cluster = side == Ours && count > 1;
    let mut arguments = Vec::new();

    let servers: Vec<Server> = if side.is_colyseus() {
        arguments.push("--colyseus".to_owned());
        let start = |number| Setup::new(programs, trial.setting, side)?.start(&format!("colyseus-{number}"));
        (1..=count).map(start).collect::<Result<_>>()?
    } else {
        let nodes = start_nodes(programs, count, is_cluster)?;
        if is_cluster {
            arguments.push("--round-robin".to_owned());
            arguments.extend(admin_arguments(&nodes));
        }
        nodes.into_iter().map(|node| node.server).collect()
    };

    arguments.extend(servers.iter().flat_map(Server::load_arguments));
    run_load(programs, trial, &arguments, || {
        thread::sleep(DURATION);
        Ok(())
    })
}

fn measure_script(
    programs: &Programs,
    trial: &Trial<Setting>,
    is_predicted: bool,
    side: Side,
) -> Result<Reading> {
    if side != Ours {
        return measure_steady(programs, trial, 1, side);
    }
    let setup = Setup::new(programs, trial.setting, Scripted)?;
    let server = setup.start(Scripted.name())?;
    let mut arguments = words(&format!("--target={} --pid={}", setup.clients, server.pid()));
    if is_predicted {
        arguments.push("--predicted".to_owned());
    }
    run_load(programs, trial, &arguments, || {
        thread::sleep(DURATION);
        Ok(())
    })
}

fn measure_switch(programs: &Programs, trial: &Trial<Setting>) -> Result<Reading> {
    let nodes = start_nodes(programs, 3, true)?;
    let arguments: Vec<String> = nodes.iter().map(|node| format!("--target={}", node.server.addr)).collect();
    parse(&programs::run_load(script(programs, "switches", trial, &arguments), trial.limit)?)
}

fn measure_idle(programs: &Programs, trial: &Trial<Setting>, count: usize, side: Side) -> Result<Reading> {
    let nodes = start_nodes(programs, count, side == Ours)?;
    let arguments: Vec<String> = nodes.iter().map(|node| format!("--pid={}", node.server.pid())).collect();
    parse(&programs::run_load(script(programs, "idle", trial, &arguments), trial.limit)?)
}

fn measure_idle_database(programs: &Programs, trial: &Trial<Setting>) -> Result<Reading> {
    let database = Postgres::start(programs)?;
    let nodes = nodes::start_on_postgres(programs, vec![Vec::new(); 3], &database)?;
    let mut arguments = vec![format!("--parent={}", database.pid()?)];
    arguments.extend(nodes.iter().map(|node| format!("--pid={}", node.server.pid())));
    parse(&programs::run_load(script(programs, "idle", trial, &arguments), trial.limit)?)
}

fn measure_restart(programs: &Programs, trial: &Trial<Setting>) -> Result<Reading> {
    let mut nodes = start_nodes(programs, 3, true)?;
    let balancer = haproxy::start(programs, &nodes)?;
    let mut arguments = admin_arguments(&nodes);
    arguments.push(format!("--target={}", balancer.addr));
    let restart = || nodes.iter_mut().try_for_each(|node| node.restart(programs));
    run_load(programs, trial, &arguments, restart)
}

fn measure_in_database(programs: &Programs, trial: &Trial<Setting>, side: Side) -> Result<Reading> {
    let database = Postgres::start(programs)?;
    let nodes = nodes::start_on_postgres(programs, vec![Vec::new(); 3], &database)?;
    let mut arguments = words(&format!("--round-robin --parent={}", database.pid()?));
    arguments.extend(admin_arguments(&nodes));
    measure_survival(programs, trial, side, &nodes, arguments)
}

fn measure_in_directory(programs: &Programs, trial: &Trial<Setting>, side: Side) -> Result<Reading> {
    let store = format!("store.directory={}", programs.empty_dir("store")?.display());
    let nodes = nodes::start(programs, vec![vec![store]])?;
    measure_survival(programs, trial, side, &nodes, Vec::new())
}

/// Plays in rooms without options, or on the side `plain`, in ephemeral ones.
fn measure_survival(
    programs: &Programs,
    trial: &Trial<Setting>,
    side: Side,
    nodes: &[Node],
    mut arguments: Vec<String>,
) -> Result<Reading> {
    let service = if side == Ours { "Ranked" } else { "EphemeralRanked" };
    arguments.push(format!("--service={service}"));
    arguments.extend(nodes.iter().flat_map(|node| node.server.load_arguments()));
    arguments.extend(nodes.iter().map(|node| format!("--saves-at={}", node.admin)));
    run_load(programs, trial, &arguments, || {
        thread::sleep(SAVED_DURATION);
        Ok(())
    })
}

fn measure_crash(programs: &Programs, trial: &Trial<Setting>) -> Result<Reading> {
    let database = Postgres::start(programs)?;
    let nodes = nodes::start_on_postgres(programs, vec![Vec::new(); 3], &database)?;
    let balancer = haproxy::start(programs, &nodes)?;
    let mut arguments = words(&format!("--crash --service=Ranked --target={}", balancer.addr));
    arguments.extend(admin_arguments(&nodes));
    run_load(programs, trial, &arguments, || {
        nodes.first().context("there is no node")?.server.kill()?;
        thread::sleep(SAVED_DURATION);
        Ok(())
    })
}

fn start_nodes(programs: &Programs, count: usize, is_cluster: bool) -> Result<Vec<Node>> {
    let settings = vec![Vec::new(); count];
    if is_cluster { nodes::start_cluster(programs, settings) } else { nodes::start(programs, settings) }
}

/// The arguments that make the load wait until its players have gathered on these nodes.
fn admin_arguments(nodes: &[Node]) -> Vec<String> {
    nodes.iter().map(|node| format!("--admin={}", node.admin)).collect()
}

/// The command that runs a script of `bench/arena`.
pub(super) fn script(
    programs: &Programs,
    name: &str,
    trial: &Trial<Setting>,
    arguments: &[String],
) -> Command {
    let mut command = programs.command("node".as_ref());
    command.arg(format!("bench/arena/{name}.mjs")).args(arguments).args(&trial.load);
    command
}

/// Runs the load, which measures while `meanwhile` runs.
fn run_load(
    programs: &Programs,
    trial: &Trial<Setting>,
    arguments: &[String],
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<Reading> {
    measure_during(programs, trial, script(programs, "load", trial, arguments), meanwhile)
}

/// Like [`run_load`], with the load's whole command.
pub(super) fn measure_during(
    programs: &Programs,
    trial: &Trial<Setting>,
    load: Command,
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<Reading> {
    let mut load = programs.spawn(load, "arena-load")?;
    load.next_line(trial.limit)?.ok_or_else(|| load.error("did not begin to measure"))?;
    meanwhile()?;
    load.write_line("")?;
    let line = load.next_line(trial.limit)?.ok_or_else(|| load.error("did not report"))?;
    parse(&line)
}

pub(super) fn parse(line: &str) -> Result<Reading> {
    serde_json::from_str(line).with_context(|| format!("the load printed {line:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_players_changes_only_rows_that_report_it() {
        let mut trials: Vec<_> =
            trials(false).into_iter().chain(capacity::trials(false)).chain(on_node::trials(false)).collect();
        trials.extend(cost::trials(false));
        set_players(&mut trials, 595);
        for Trial { name, load, figures, .. } in trials {
            let is_changed = load.last().is_some_and(|argument| argument == "--rooms=60");
            assert_eq!(is_changed, figures.iter().any(|figure| figure.metric == PLAYERS.0), "{name}");
        }
    }
}
