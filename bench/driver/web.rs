//! The area `web`: a web app that is mounted on the client port, beside the same app behind nginx. The apps
//! and the load are in `bench/web`.
//!
//! The CPU time is that of all processes: dunlin and its Node process, or nginx and the app's.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use super::bars::{Bar, Bound, bar};
use super::programs::{Programs, Server, run_load};
use super::results::Reading;
use super::sides::Side::{self, Nginx, Ours, Plain};
use super::trials::{Metric, P50, P99, RATE, Trial, figures, words};
use super::{Area, nginx, nodes};
use crate::lab::{free_addrs, install_npm, root};

const COST: Metric = ("server_cpu_us_per_op", "us");
const START_TIME: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(crate) struct Web;

/// Options of a trial.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setting {
    /// The app in `bench/web/apps.mjs`.
    framework: &'static str,
    /// Whether a room ticks meanwhile, and its delays are the trial's latencies.
    has_ticks: bool,
}

impl Area for Web {
    type Setting = Setting;
    const NAME: &str = "web";
    const PEERS: &[Side] = &[Nginx, Plain];
    const BINARIES: &[&str] = &["edge"];
    const BARS: &[Bar] = &[
        bar(("web/route/", ""), COST.0, Bound::Ratio(Nginx, 1.3)),
        // These allow for the noise of timers that round to a millisecond.
        bar(("web/ticks", ""), P50.0, Bound::Excess(Plain, 500.0)),
        bar(("web/ticks", ""), P99.0, Bound::Excess(Plain, 2_000.0)),
    ];

    fn trials(is_quick: bool) -> Vec<Trial<Setting>> {
        // The last of two equal options counts.
        let shorter = if is_quick { "--warm-up-ms 500 --duration-ms 1500" } else { "" };
        let row = |name: &str, framework, peer, load: &str| Trial {
            name: format!("web/{name}"),
            setting: Setting { framework, has_ticks: peer == Plain },
            sides: vec![Ours, peer],
            load: words(&format!("{load} {shorter}")),
            figures: figures(&format!("web/{name}"), &[COST, RATE, P50, P99]),
            runs: 5,
            limit: Duration::from_secs(60),
        };

        vec![
            row("route/express/get", "express", Nginx, ""),
            row("route/express/get/1000-per-s", "express", Nginx, "--rate 1000"),
            row("route/express/post", "express", Nginx, "--route post"),
            row("route/express/256-kib", "express", Nginx, "--route file"),
            row("route/hono/get", "hono", Nginx, ""),
            row("ticks", "express", Plain, "--rate 2000 --duration-ms 10000"),
        ]
    }

    fn prepare(_: &Programs, side: Side) -> Result<()> {
        if side == Ours { install_npm(&root()?.join("bench/web")) } else { nginx::install() }
    }

    fn describe(_: &Programs, peer: Side) -> Result<Option<String>> {
        let process = if peer == Plain { "the rooms' Node process" } else { "its own Node process" };
        Ok(Some(format!("the app in {process}, behind nginx on a Unix socket")))
    }

    fn measure_once(programs: &Programs, trial: &Trial<Setting>, side: Side) -> Result<Reading> {
        let setting = trial.setting;
        let socket = programs.empty_dir("web")?.join("app.sock");
        let mut load = programs.command("node".as_ref());
        load.arg("bench/web/load.mjs").args(&trial.load);

        let mut alone = None;
        let mut node = None;
        if side == Nginx {
            let mut command = programs.command("setpriv".as_ref());
            command.args(["--pdeathsig=KILL", "node", "bench/web/alone.mjs"]).envs(setting.variables());
            command.env("WEB_SOCKET", &socket);

            let process = alone.insert(programs.spawn(command, "web-app")?);
            process.next_line(START_TIME)?.ok_or_else(|| process.error("does not listen"))?;
            load.arg(format!("--pid={}", process.pid()));
        } else {
            let socket = if side == Plain { Some(&*socket) } else { None };
            let server = node.insert(start_node(programs, setting, socket)?);
            load.args(server.load_arguments());
            if setting.has_ticks {
                load.arg(format!("--ticks={}", server.addr));
            }
        }

        // Its address replaces the node's as the target.
        let proxy = if side == Ours { None } else { Some(nginx::start_web_proxy(programs, &socket)?) };
        load.args(proxy.iter().flat_map(Server::load_arguments));
        let report = run_load(load, trial.limit)?;
        serde_json::from_str(&report).with_context(|| format!("the load printed {report:?}"))
    }
}

impl Setting {
    fn variables(self) -> [(&'static str, &'static str); 2] {
        [("NODE_ENV", "production"), ("WEB_APP", self.framework)]
    }
}

/// Starts dunlin with the app mounted, or else listening on `socket`.
fn start_node(programs: &Programs, setting: Setting, socket: Option<&Path>) -> Result<Server> {
    let [clients, admin] = free_addrs()?;
    let settings = [format!("clients.listen={clients}"), format!("admin.listen={admin}")];

    let mut command = nodes::serve(programs, "script-server", &settings);
    command.args(["--rooms-on", "node", "--entry", "bench/web/rooms.ts"]).envs(setting.variables());
    if let Some(socket) = socket {
        command.env("WEB_SOCKET", socket);
    }
    programs.start_at(command, "web-node", clients)
}
