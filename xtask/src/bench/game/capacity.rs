//! How many players one core holds. The server and the load generator are pinned to a core each.
//!
//! The load generator runs the search (`bench/src/game/capacity.rs`), and logs each step.

use std::io::Write as _;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use super::arena::{CLIENT_COST, Layout, PLAYERS, metrics};
use super::servers::Setup;
use super::{COST, Setting};
use crate::bench::programs::Programs;
use crate::bench::results::Reading;
use crate::bench::sides::Side::{self, Bare, Colyseus, Ours, Scripted};
use crate::bench::trials::{LOST, Metric, P99, Trial, figures, words};
use crate::lab::output;

/// 1 if the load generator ended the search, so that the capacity is only a lower bound.
pub(super) const LOAD_LIMITED: Metric = ("load_limited", "flag");
const SERVER_SHARE: Metric = ("server_share", "share");
const LOAD_SHARE: Metric = ("load_share", "share");
pub(super) const METRICS: &[Metric] =
    &[PLAYERS, LOAD_LIMITED, COST, CLIENT_COST, SERVER_SHARE, LOAD_SHARE, P99, LOST];

pub(super) fn trials(is_quick: bool) -> [Trial<Setting>; 2] {
    [("1-core", false, "--rooms 10"), ("half-core", true, "--rooms 5 --core-share 0.5")].map(
        |(name, is_halved, search)| {
            let (name, layout) = (format!("game/capacity/{name}"), Layout::Capacity { is_halved });
            let search = if is_quick { "--rooms 2 --rooms-max 3" } else { search };
            Trial {
                setting: Setting { arena: Some(layout), ..Setting::default() },
                sides: vec![Ours, Colyseus, Scripted, Bare],
                load: words(&format!("--warm-up-ms 500 --duration-ms 2000 capacity {search}")),
                figures: figures(&name, &metrics(layout)),
                name,
                runs: 3,
                limit: Duration::from_secs(300),
            }
        },
    )
}

/// The arguments of one load that lasts long enough for a profile.
pub(super) fn fixed_load(rooms: usize) -> Vec<String> {
    words(&format!("--warm-up-ms 2000 --duration-ms 20000 capacity --fixed --rooms={rooms}"))
}

/// Fails unless this user may give a process real-time priority.
pub(super) fn check_priority() -> Result<()> {
    output(wrapped("chrt", "--fifo 1", &Command::new("true")), Duration::from_secs(20)).map(drop)
}

/// The cores for the server and the load generator.
pub(super) fn cores() -> Result<[usize; 2]> {
    let status = std::fs::read_to_string("/proc/self/status").context("cannot read /proc/self/status")?;
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    list.and_then(outer_cores).context("this process cannot use two cores")
}

/// The first and last core in a list such as `0-3,8`, if they differ.
fn outer_cores(list: &str) -> Option<[usize; 2]> {
    let mut cores = list.trim().split([',', '-']);
    Some([cores.next()?.parse().ok()?, cores.next_back()?.parse().ok()?])
}

/// Measures once, with new processes.
pub(super) fn measure(
    programs: &Programs,
    trial: &Trial<Setting>,
    is_halved: bool,
    side: Side,
) -> Result<Reading> {
    let ([server_core, load_core], edge) = (cores()?, programs.binary("edge"));
    let pinned = |core: usize, command: &Command| wrapped("taskset", &format!("--cpu-list {core}"), command);
    let (server, target) = if side == Bare {
        let server =
            programs.start(pinned(server_core, programs.command(edge).arg("bare-game")), side.name())?;
        let target = format!("--target={} --transport=tcp --raw", server.addr);
        (server, target)
    } else {
        let setup = Setup::new(programs, trial.setting, side)?;
        let server = programs.start_at(pinned(server_core, &setup.command()?), side.name(), setup.api)?;
        let protocol = if side == Colyseus { "--transport=colyseus" } else { "--resume" };
        (server, format!("--target={} {protocol}", setup.clients))
    };
    let spinner = wrapped("chrt", "--fifo 1", programs.tied_command(edge).arg("occupy-half-core"));
    let _spinner = is_halved.then(|| programs.spawn(pinned(server_core, &spinner), "spinner")).transpose()?;

    let (mut load, pid, limit_s) = (programs.command(edge), server.pid(), trial.limit.as_secs());
    load.args(words(&format!("load {target} --pid={pid} --limit-s={limit_s}")));
    load.args(words(&format!("game --api={} --key=unused", server.addr))).args(&trial.load);
    let load = programs.spawn(pinned(load_core, &load), &format!("capacity-{}", side.name()))?;
    let line = load.next_line(trial.limit)?.ok_or_else(|| load.error("did not report"))?;
    let report: Value = serde_json::from_str(&line).with_context(|| format!("the load printed {line:?}"))?;
    if report[LOAD_LIMITED.0] == 1 {
        write!(std::io::stderr(), "the load generator was the limit: ")?;
    }
    Ok(serde_json::from_value(report)?)
}

/// Runs `command` through a program that then replaces itself with it.
fn wrapped(program: &str, options: &str, command: &Command) -> Command {
    let mut wrapper = Command::new(program);
    wrapper.args(words(options)).arg(command.get_program()).args(command.get_args());
    wrapper.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    if let Some(dir) = command.get_current_dir() {
        wrapper.current_dir(dir);
    }
    wrapper
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_and_the_load_never_share_a_core() {
        assert_eq!(["\t0-1", "2,4-7", "3"].map(outer_cores), [Some([0, 1]), Some([2, 7]), None]);
    }
}
