//! The area `game`: the work of a game server, with JSON, on a node as users run it. `game/servers.rs` starts
//! the servers.
//!
//! `game/arena.rs` has the game with synchronized state and the real clients, also on clusters.
//! `game/capacity.rs` finds how many of its players a core holds. `game/on_node.rs` has the rooms on Node.
//! `game/cost.rs` compares warm servers with Colyseus on Bun.

mod arena;
mod capacity;
mod cores;
mod cost;
pub(super) mod counts;
mod on_node;
mod servers;

use std::time::Duration;

use anyhow::{Context, Result};

use self::arena::{CLIENT_COST, IDLE_COST, Layout, NET_COST, NODE_COST, PAUSE_P99, PLAYERS};
use self::cores::Cores;
use self::servers::Setup;
use super::bars::{Bar, Bound, bar};
use super::channels::KEY;
use super::programs::{Programs, run_load};
use super::results::Reading;
use super::sides::Side::{self, Centrifugo, Colyseus, Plain, SocketIo, Unconnected};
use super::trials::{LOST, Metric, P50, P99, RATE, Trial, figures, words};
use super::{Area, haproxy, postgres};

const COST: Metric = ("server_cpu_us_per_op", "us");
/// The resident memory of a server and its child processes.
const MEMORY: Metric = ("server_bytes", "bytes");
/// The figures of a row. Ticks have no percentile.
const METRICS: &[Metric] = &[COST, RATE, P99, LOST];

/// 70 rooms with 20 ticks a second, less 1 % for the edges of the measurement.
const BUSY_TICKS_MIN: f64 = 1_386.0;

#[derive(Debug)]
pub(crate) struct Game;

/// Options of a trial.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Setting {
    /// Whether clients connect over TLS. The server API stays plain, as on a private network.
    has_tls: bool,
    /// Whether a web application runs.
    has_application: bool,
    /// Whether dunlin takes rooms beyond its reserve of CPU time, as its peers do.
    has_no_reserve: bool,
    /// The servers, if the trial is the game with synchronized state.
    arena: Option<Layout>,
}

impl Area for Game {
    type Setting = Setting;
    const NAME: &str = "game";
    const PEERS: &[Side] = &[
        Side::Bun,
        Centrifugo,
        SocketIo,
        Colyseus,
        Side::ColyseusBun,
        Unconnected,
        Plain,
        Side::OnNode,
        Side::Scripted,
        Side::Bare,
    ];
    const BINARIES: &[&str] = &["edge"];
    const BARS: &[Bar] = &[
        bar(("game/request/", ""), COST.0, Bound::Ratio(Side::Bun, 0.95)),
        bar(("game/room/", ""), COST.0, Bound::Ratio(Side::Bun, 1.1)),
        bar(("game/play/", ""), COST.0, Bound::Ratio(Side::Bun, 1.0)),
        bar(("game/push/", "/1"), COST.0, Bound::Ratio(Side::Bun, 1.1)),
        bar(("game/application/", ""), COST.0, Bound::Ratio(Side::Bun, 1.0)),
        bar(("game/tls/request/", ""), COST.0, Bound::Ratio(Side::Bun, 0.9)),
        bar(("game/broadcast/", ""), COST.0, Bound::Ratio(Side::Bun, 0.85)),
        bar(("game/busy/", ""), RATE.0, Bound::OursAtLeast(BUSY_TICKS_MIN)),
        bar(("game/arena/1-node", ""), CLIENT_COST.0, Bound::Ratio(Colyseus, 1.0)),
        bar(("game/arena/scripted/", "/10-entities"), COST.0, Bound::Ratio(Colyseus, 1.0)),
        bar(("game/arena/scripted/", "/100-entities"), COST.0, Bound::Ratio(Colyseus, 1.3)),
        bar(("game/arena/3-nodes", ""), COST.0, Bound::Ratio(Colyseus, 0.8)),
        bar(("game/arena/3-nodes", ""), COST.0, Bound::Ratio(Unconnected, 1.15)),
        bar(("game/arena/6-nodes", ""), NET_COST.0, Bound::Ratio(Unconnected, 1.15)),
        bar(("game/arena/12-nodes", ""), NET_COST.0, Bound::Ratio(Unconnected, 1.15)),
        bar(("game/arena/", ""), P99.0, Bound::Excess(Unconnected, 2_000.0)),
        bar(("game/arena/on-node/10-entities", ""), COST.0, Bound::Ratio(Colyseus, 1.0)),
        bar(("game/arena/on-node/100-entities", ""), COST.0, Bound::Ratio(Colyseus, 1.0)),
        bar(("game/arena/on-node/1000-entities", ""), COST.0, Bound::Ratio(Colyseus, 0.8)),
        bar(("game/arena/on-node/matter-js", ""), COST.0, Bound::Ratio(Colyseus, 1.05)),
        bar(("game/open/", ""), P50.0, Bound::Ours(3_000.0)),
        bar(("game/open/", ""), on_node::ROOM_MEMORY.0, Bound::Ours(50_000.0)),
        bar(("game/relay/", ""), P50.0, Bound::Excess(Colyseus, 1_000.0)),
        bar(("game/capacity/on-node", ""), PLAYERS.0, Bound::RatioAtLeast(Colyseus, 1.25)),
        bar(("game/capacity/on-node", ""), PLAYERS.0, Bound::RatioAtLeast(Side::ColyseusBun, 1.0)),
        bar(("game/capacity/", "-core"), PLAYERS.0, Bound::RatioAtLeast(Colyseus, 2.0)),
        bar(("game/cost/rust/800-players", ""), COST.0, Bound::Ratio(Side::ColyseusBun, 0.5)),
        bar(("game/cost/rust/2400-players", ""), COST.0, Bound::Ratio(Side::ColyseusBun, 0.65)),
        bar(("game/cost/on-node/800-players", ""), COST.0, Bound::Ratio(Side::ColyseusBun, 0.7)),
        bar(("game/cost/on-node/2400-players", ""), COST.0, Bound::Ratio(Side::ColyseusBun, 0.85)),
        bar(("game/cost/on-node/1000-entities", ""), COST.0, Bound::Ratio(Side::ColyseusBun, 1.0)),
        bar(("game/capacity/", ""), capacity::LOAD_LIMITED.0, Bound::Ours(0.0)),
        bar(("game/idle/postgres", ""), IDLE_COST.0, Bound::Ours(35_000.0)),
        bar(("game/switch/", ""), PAUSE_P99.0, Bound::Ours(200.0)),
        bar(("game/idle/", ""), NODE_COST.0, Bound::Excess(Unconnected, 3_750.0)),
        bar(("game/restart/", ""), PAUSE_P99.0, Bound::Ours(150.0)),
        bar(("game/crash/", ""), PAUSE_P99.0, Bound::Ours(2_000.0)),
        bar(("game/saved/", ""), COST.0, Bound::Ratio(Plain, 1.05)),
        bar(("game/saved/unchanged", ""), arena::UNCHANGED_COST.0, Bound::Ratio(Plain, 1.02)),
        // Each of the 30 rooms renews its cleanup time once in 10 minutes.
        bar(("game/saved/unchanged", ""), arena::SAVES.0, Bound::Ours(0.2)),
        bar(("game/", ""), LOST.0, Bound::Ours(0.0)),
    ];

    fn trials(is_quick: bool) -> Vec<Trial<Setting>> {
        let row = |name: &str, load: &str, runs, peers: &[Side]| {
            let name = format!("game/{name}");
            let times = if is_quick { "--warm-up-ms 200 --duration-ms 500" } else { "" };
            Trial {
                setting: Setting::default(),
                sides: [&[Side::Ours, Side::Bun], peers].concat(),
                load: words(&format!("{times} {load}")),
                figures: figures(&name, METRICS),
                name,
                runs,
                limit: Duration::from_secs(90),
            }
        };

        let all = &[Centrifugo, SocketIo, Colyseus];
        let mut application = row("application/64", "calls application", 7, &[Centrifugo]);
        application.setting.has_application = true;

        // A longer measurement has smaller edges.
        let duration = if is_quick { "" } else { "--duration-ms 3000" };
        let load = format!("{duration} ticks --rooms 70 --members 1 --busy --callers 4");
        let mut busy = row("busy/70", &load, 3, &[SocketIo, Colyseus]);
        // The rooms take 70 % of two cores, which the load generator shares.
        busy.setting.has_no_reserve = true;
        busy.figures = figures(&busy.name, &[RATE, P50, P99, LOST]);

        let request = row("request/64", "calls handler", 7, &[SocketIo, Colyseus]);
        let room = row("room/64", "calls room", 7, &[Colyseus]);
        let play = row("play/50x10", "ticks --rooms 50 --members 10 --inputs", 7, &[SocketIo, Colyseus]);
        let broadcast = row("broadcast/1000", "broadcast --members 1000", 7, all);
        let push = row("push/1", "push --members 1", 7, &[Centrifugo]);
        let tls = [(&request, 7), (&room, 3), (&play, 3), (&broadcast, 3), (&push, 3)].map(over_tls);

        let plain = [
            request,
            room,
            play,
            row("ticks/100x10", "ticks --rooms 100 --members 10", 3, all),
            row("ticks/500x10", "ticks --rooms 500 --members 10", 3, all),
            busy,
            broadcast,
            row("broadcast/10000", "broadcast --members 10000", 7, all),
            push,
            row("push/10", "push --members 10", 3, &[Centrifugo]),
            application,
        ];

        plain
            .into_iter()
            .chain(tls)
            .chain(arena::trials(is_quick))
            .chain(capacity::trials(is_quick))
            .chain(cost::trials(is_quick))
            .chain(on_node::trials(is_quick))
            .collect()
    }

    fn set_players(trials: &mut [Trial<Setting>], players: usize) -> Result<()> {
        arena::set_players(trials, players);
        Ok(())
    }

    fn prepare(programs: &Programs, side: Side) -> Result<()> {
        servers::prepare(programs, side)
    }

    fn describe(programs: &Programs, peer: Side) -> Result<Option<String>> {
        servers::describe(programs, peer)
    }

    fn drop_impossible(programs: &mut Programs, trials: &mut Vec<Trial<Setting>>) {
        let is_pinned = |trial: &Trial<Setting>| {
            matches!(trial.setting.arena, Some(Layout::Capacity { .. } | Layout::OnNode(_)))
        };
        programs.require("all trials on one core", trials, is_pinned, |_| Cores::find().map(drop));

        let is_on_node = |trial: &Trial<Setting>| matches!(trial.setting.arena, Some(Layout::OnNode(_)));
        programs.require("the rooms on Node", trials, is_on_node, |_| servers::install_rooms());

        let is_halved =
            |trial: &Trial<Setting>| trial.setting.arena == Some(Layout::Capacity { is_halved: true });
        programs.require("the capacity of half a core", trials, is_halved, |_| capacity::check_priority());

        let has_balancer =
            |trial: &Trial<Setting>| matches!(trial.setting.arena, Some(Layout::Restart | Layout::Crash));
        programs.require("the rolling restart and the crash", trials, has_balancer, |_| haproxy::install());

        let has_database = |trial: &Trial<Setting>| {
            matches!(
                trial.setting.arena,
                Some(Layout::Saved | Layout::Unchanged | Layout::Crash | Layout::IdleDatabase)
            )
        };
        programs.require("all trials with PostgreSQL", trials, has_database, |_| postgres::check_installed());
    }

    fn measure_once(programs: &Programs, trial: &Trial<Setting>, side: Side) -> Result<Reading> {
        if let Some(layout) = trial.setting.arena {
            return arena::measure(programs, trial, layout, side);
        }
        let setup = Setup::new(programs, trial.setting, side)?;
        let server = setup.start(side.name())?;
        let mut load = programs.command(programs.binary("edge"));
        load.args(["load", "--target", &setup.clients.to_string(), "--pid", &server.pid().to_string()]);
        load.args(["--transport", servers::transport(side), "--limit-s", &trial.limit.as_secs().to_string()]);
        if let Some([certificate, _]) = &setup.tls {
            load.arg("--tls").arg(certificate);
        }
        load.args(["game", "--api", &setup.api.to_string(), "--key", KEY]).args(&trial.load);
        let line = run_load(load, trial.limit)?;
        serde_json::from_str(&line).with_context(|| format!("the load printed {line:?}"))
    }
}

/// The same trial with clients over TLS, and this number of runs. The load reaches the matchmaker of Colyseus
/// only without TLS.
fn over_tls((trial, runs): (&Trial<Setting>, usize)) -> Trial<Setting> {
    let name = trial.name.replace("game/", "game/tls/");
    Trial {
        setting: Setting { has_tls: true, ..trial.setting },
        sides: trial.sides.iter().copied().filter(|side| *side != Colyseus).collect(),
        figures: figures(&name, METRICS),
        name,
        runs,
        ..trial.clone()
    }
}
