//! Channels for other protocols: Server-Sent Events compared with Centrifugo's `uni_sse`, and Pusher's
//! protocol with Sockudo.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;

use super::{COST, IDLE, KEY, Store, centrifugo_config, publish, run, start_ours, trial};
use crate::bench::programs::{Programs, Server};
use crate::bench::results::Reading;
use crate::bench::sides::Side;
use crate::bench::trials::{LOST, RATE, Trial};
use crate::bench::{centrifugo, nginx};
use crate::lab::{self, free_addrs};

/// Timeout for building Sockudo.
const BUILD_TIME: Duration = Duration::from_secs(60 * 60);

pub(super) fn trials(seconds: u64, clients: usize) -> Vec<Trial<Store>> {
    let mut trials = Vec::new();
    for (protocol, setting, peer) in
        [("sse", Store::Events, Side::Centrifugo), ("pusher", Store::Pusher, Side::Sockudo)]
    {
        let of = |name: String, load: String, metrics: &[_]| Trial {
            setting,
            sides: vec![Side::Ours, peer],
            ..trial(&format!("{protocol}/{name}"), &load, metrics)
        };
        for (channels, subscribers) in [(16, 1), (16, 100), (1, clients)] {
            let load = publish(channels, subscribers, seconds) + " --paced";
            trials.push(of(format!("{channels}x{subscribers}"), load, &[COST, RATE, LOST]));
        }
        trials.push(of(format!("idle/{clients}"), format!("subscribers --clients {clients}"), &[IDLE]));
    }
    trials
}

/// Measures once, with a new process.
pub(super) fn measure(programs: &Programs, trial: &Trial<Store>, side: Side) -> Result<Reading> {
    let [api] = free_addrs()?;
    let server = match side {
        Side::Centrifugo => {
            let mut config = centrifugo_config(api);
            config["uni_sse"]["enabled"] = true.into();
            programs.start_at(centrifugo::command(programs, &config)?, "centrifugo", api)?
        }
        Side::Sockudo => start_sockudo(programs, api)?,
        _ => start_ours(programs, api, Some(format!("--entrances={KEY}")))?,
    };
    // Pusher's API is on the clients' port.
    let api = if trial.setting == Store::Pusher { server.addr } else { api };
    run(programs, trial, side, &[(&server, api)], None)
}

fn sockudo(programs: &Programs) -> PathBuf {
    programs.peer_dir("sockudo").join("bin/sockudo")
}

/// Builds Sockudo from its crate, with only what one node needs for Pusher's protocol.
pub(super) fn build_sockudo(programs: &Programs) -> Result<()> {
    if sockudo(programs).exists() {
        return Ok(());
    }
    nginx::install_program("protoc", "protobuf-compiler libprotobuf-dev")?;
    let mut cargo = lab::cargo()?;
    cargo.args(
        "install sockudo@5.2.0 --locked --no-track --no-default-features --features local --root".split(' '),
    );
    cargo.arg(programs.peer_dir("sockudo"));
    lab::output(cargo, BUILD_TIME).map(drop)
}

/// Starts Sockudo without limits on rates and without a log of requests, as ours has none.
fn start_sockudo(programs: &Programs, addr: SocketAddr) -> Result<Server> {
    let [metrics] = free_addrs()?;
    let mut command = programs.tied_command(&sockudo(programs));
    for (prefix, addr) in [("", addr), ("METRICS_", metrics)] {
        command
            .env(format!("{prefix}HOST"), addr.ip().to_string())
            .env(format!("{prefix}PORT"), addr.port().to_string());
    }
    command.envs([("RATE_LIMITER_ENABLED", "false"), ("RUST_LOG", "warn")]);
    let app = [
        ("ID", "bench"),
        ("KEY", "bench"),
        ("SECRET", KEY),
        ("ENABLED", "true"),
        ("MAX_CONNECTIONS", "100000"),
    ];
    command.envs(app.map(|(name, value)| (format!("SOCKUDO_DEFAULT_APP_{name}"), value)));
    programs.start_at(command, "sockudo", addr)
}
