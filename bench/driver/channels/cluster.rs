//! Channels on three equal nodes, and on three processes of Centrifugo with Redis as their engine.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;
use serde_json::json;

use super::{Store, centrifugo_config, run, write_keys};
use crate::bench::programs::{Programs, Server};
use crate::bench::results::Reading;
use crate::bench::sides::Side;
use crate::bench::trials::Trial;
use crate::bench::{centrifugo, nodes};
use crate::lab::free_addrs;

/// Measures once, with new processes.
pub(super) fn measure(programs: &Programs, trial: &Trial<Store>, side: Side) -> Result<Reading> {
    let apis = free_addrs::<3>()?;
    if side == Side::Centrifugo {
        let redis = start_redis(programs)?;
        let start = |(number, api)| start_centrifugo(programs, number, api, redis.addr);
        let servers = (1..).zip(apis).map(start).collect::<Result<Vec<_>>>()?;
        return run(programs, trial, side, &servers.iter().zip(apis).collect::<Vec<_>>(), Some(&redis));
    }

    let keys = write_keys(programs)?;
    let settings = |api| {
        vec![
            format!("api.listen={api}"),
            format!("api.keys_file={}", keys.display()),
            // Centrifugo logs no publish either.
            "log.level=info,dunlin::audit=off".to_owned(),
            "channels.bench.allow=anyone".to_owned(),
            "channels.bench.history=100".to_owned(),
        ]
    };

    let nodes = nodes::start_cluster(programs, apis.map(settings).into())?;
    run(programs, trial, side, &nodes.iter().map(|node| &node.server).zip(apis).collect::<Vec<_>>(), None)
}

/// Starts Redis without snapshots, because the history of our nodes is only in memory, too.
fn start_redis(programs: &Programs) -> Result<Server> {
    let [addr] = free_addrs()?;
    let mut command = programs.tied_command(Path::new("redis-server"));
    command.args(["--bind", &addr.ip().to_string(), "--port", &addr.port().to_string(), "--save", ""]);
    programs.start_at(command, "redis", addr)
}

fn start_centrifugo(programs: &Programs, number: u8, addr: SocketAddr, redis: SocketAddr) -> Result<Server> {
    let mut config = centrifugo_config(addr);
    config["engine"] = json!({ "type": "redis", "redis": { "address": redis } });
    programs.start_at(centrifugo::command(programs, &config)?, &format!("centrifugo-{number}"), addr)
}
