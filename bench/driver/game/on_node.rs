//! Rooms on Node, beside Colyseus on the same Node and on Bun.
//!
//! All of a server's processes share one core, and all count toward its CPU time and memory. The load has
//! another core.

use std::thread;
use std::time::Duration;

use anyhow::Result;

use super::arena::{self, CLIENT_COST, Layout, PLAYERS, SWITCHES};
use super::cores::Cores;
use super::servers::Setup;
use super::{COST, MEMORY, Setting, capacity};
use crate::bench::programs::{Programs, run_load};
use crate::bench::results::Reading;
use crate::bench::sides::Side::{self, Colyseus, ColyseusBun, OnNode, Ours};
use crate::bench::trials::{LOST, Metric, P50, P99, RATE, Trial, figures, words};

pub(super) const ROOM_MEMORY: Metric = ("bytes_per_room", "bytes");

/// What the clients do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Load {
    /// The search of `capacity.rs`.
    Capacity,
    /// A fixed number of players with the real clients.
    Play,
    /// Each client opens a room that imports zod.
    Open,
    /// One client sends lone messages to another.
    Relay,
}

impl Load {
    pub(super) const fn metrics(self) -> &'static [Metric] {
        match self {
            Self::Capacity => capacity::METRICS,
            Self::Play => &[COST, CLIENT_COST, SWITCHES, MEMORY, PLAYERS, RATE, P99, LOST],
            Self::Open => &[P50, P99, COST, ROOM_MEMORY, MEMORY],
            Self::Relay => &[P50, P99, COST, LOST],
        }
    }

    /// The options for `--quick`. The last of two equal options counts.
    const fn shorter(self) -> &'static str {
        match self {
            Self::Capacity => "",
            Self::Play => "--rooms 1 --warm-up-ms 500",
            Self::Open => "--rooms 50",
            Self::Relay => "--messages 40",
        }
    }
}

pub(super) fn trials(is_quick: bool) -> [Trial<Setting>; 8] {
    let row = |name: &str, load: Load, options: &str| {
        let name = format!("game/{name}");
        let shorter = if is_quick { load.shorter() } else { "" };
        Trial {
            setting: Setting { arena: Some(Layout::OnNode(load)), ..Setting::default() },
            sides: vec![Ours, Colyseus, ColyseusBun],
            load: words(&format!("{options} {shorter}")),
            figures: figures(&name, load.metrics()),
            name,
            runs: if load == Load::Capacity { 5 } else { 3 },
            limit: Duration::from_secs(300),
        }
    };
    [
        row("capacity/on-node", Load::Capacity, &capacity::search(is_quick, "--rooms 20")),
        row("arena/on-node/10-entities", Load::Play, "--every-patch --rooms 20"),
        // Twice as many clients of such a state would saturate the load's core.
        row("arena/on-node/100-entities", Load::Play, "--every-patch --rooms 10 --bots 90"),
        row(
            "arena/on-node/1000-entities",
            Load::Play,
            "--every-patch --in-place --rooms 10 --bots 90 --still 900",
        ),
        row(
            "arena/on-node/10000-entities",
            Load::Play,
            "--every-patch --in-place --rooms 10 --bots 90 --still 9900",
        ),
        row("arena/on-node/matter-js", Load::Play, "--every-patch --rooms 3 --bots 90 --room Physics"),
        row("open/on-node", Load::Open, ""),
        row("relay/on-node", Load::Relay, ""),
    ]
}

/// Measures once, with new processes.
pub(super) fn measure(
    programs: &Programs,
    trial: &Trial<Setting>,
    load: Load,
    side: Side,
) -> Result<Reading> {
    let side = if side == Ours { OnNode } else { side };
    let script = match load {
        Load::Capacity => return capacity::measure(programs, trial, side),
        Load::Play => "load",
        Load::Open => "open",
        Load::Relay => "relay",
    };

    let cores = Cores::find()?;
    let setup = Setup::new(programs, trial.setting, side)?;
    let server = programs.start_at(cores.pin_server(&setup.command()?), side.name(), setup.api)?;

    let mut arguments = words(&format!("--target={} --pid={}", setup.clients, server.pid()));
    if side.is_colyseus() {
        arguments.push("--colyseus".to_owned());
    }
    let command = cores.pin_load(&arena::script(programs, script, trial, &arguments));
    if load != Load::Play {
        return arena::parse(&run_load(command, trial.limit)?);
    }
    arena::measure_during(programs, trial, command, || {
        thread::sleep(arena::DURATION);
        Ok(())
    })
}
