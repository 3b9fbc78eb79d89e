//! How many players one core holds. The server and the load generator are pinned to a core each.
//!
//! The load generator runs the search (`bench/src/game/capacity.rs`), and logs each step.

use std::io::Write as _;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use super::arena::{CLIENT_COST, Layout, PLAYERS, metrics};
use super::cores::{Cores, wrapped};
use super::servers::Setup;
use super::{COST, MEMORY, Setting};
use crate::bench::programs::Programs;
use crate::bench::results::Reading;
use crate::bench::sides::Side::{self, Bare, Colyseus, ColyseusBun, OnNode, Ours, Scripted};
use crate::bench::trials::{LOST, Metric, P99, Trial, figures, words};
use crate::lab::output;

/// 1 if the load generator ended the search, so that the capacity is only a lower bound.
pub(super) const LOAD_LIMITED: Metric = ("load_limited", "flag");
const SERVER_SHARE: Metric = ("server_share", "share");
const LOAD_SHARE: Metric = ("load_share", "share");
pub(super) const METRICS: &[Metric] =
    &[PLAYERS, LOAD_LIMITED, COST, CLIENT_COST, MEMORY, SERVER_SHARE, LOAD_SHARE, P99, LOST];

pub(super) fn trials(is_quick: bool) -> [Trial<Setting>; 2] {
    [("1-core", false, "--rooms 10"), ("half-core", true, "--rooms 5 --core-share 0.5")].map(
        |(name, is_halved, options)| {
            let (name, layout) = (format!("game/capacity/{name}"), Layout::Capacity { is_halved });
            Trial {
                setting: Setting { arena: Some(layout), ..Setting::default() },
                sides: vec![Ours, Colyseus, ColyseusBun, OnNode, Scripted, Bare],
                load: words(&search(is_quick, options)),
                figures: figures(&name, &metrics(layout)),
                name,
                runs: 3,
                limit: Duration::from_secs(300),
            }
        },
    )
}

/// The arguments of a search with these options.
pub(super) fn search(is_quick: bool, options: &str) -> String {
    let options = if is_quick { "--rooms 2 --rooms-max 3" } else { options };
    format!("--warm-up-ms 500 --duration-ms 2000 capacity {options}")
}

/// The arguments of one load that lasts long enough for a profile.
pub(super) fn fixed_load(rooms: usize) -> Vec<String> {
    words(&format!("--warm-up-ms 15000 --duration-ms 20000 capacity --fixed --spins --rooms={rooms}"))
}

/// Fails unless this user may give a process real-time priority.
pub(super) fn check_priority() -> Result<()> {
    output(wrapped("chrt", "--fifo 1", &Command::new("true")), Duration::from_secs(20)).map(drop)
}

/// Measures once, with new processes.
pub(super) fn measure(programs: &Programs, trial: &Trial<Setting>, side: Side) -> Result<Reading> {
    let cores = Cores::find()?;
    let edge = programs.binary("edge");
    let (server, target) = if side == Bare {
        let server =
            programs.start(cores.pin_server(programs.command(edge).arg("bare-game")), side.name())?;
        let target = format!("--target={} --transport=tcp --raw", server.addr);
        (server, target)
    } else {
        let setup = Setup::new(programs, trial.setting, side)?;
        let server = programs.start_at(cores.pin_server(&setup.command()?), side.name(), setup.api)?;
        let protocol = if side.is_colyseus() { "--transport=colyseus" } else { "--resume" };
        (server, format!("--target={} {protocol}", setup.clients))
    };

    let is_halved = trial.setting.arena == Some(Layout::Capacity { is_halved: true });
    let spinner = wrapped("chrt", "--fifo 1", programs.tied_command(edge).arg("occupy-half-core"));
    let _spinner =
        if is_halved { Some(programs.spawn(cores.pin_server(&spinner), "spinner")?) } else { None };

    let (mut load, pid, limit_s) = (programs.command(edge), server.pid(), trial.limit.as_secs());
    load.args(words(&format!("load {target} --pid={pid} --limit-s={limit_s}")));
    load.args(words(&format!("game --api={} --key=unused", server.addr))).args(&trial.load);
    let load = programs.spawn(cores.pin_load(&load), &format!("capacity-{}", side.name()))?;
    let line = load.next_line(trial.limit)?.ok_or_else(|| load.error("did not report"))?;
    let report: Value = serde_json::from_str(&line).with_context(|| format!("the load printed {line:?}"))?;
    if report[LOAD_LIMITED.0] == 1 {
        write!(std::io::stderr(), "the load generator was the limit: ")?;
    }
    Ok(serde_json::from_value(report)?)
}
