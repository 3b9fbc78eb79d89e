//! The area `channels`: publishes with history, recovery and memory compared with Centrifugo, and publishes
//! to PostgreSQL also with `pgbench`.
//!
//! `channels/cluster.rs` starts three nodes, or three processes of Centrifugo with Redis.
//! `channels/adapters.rs` has the trials of Server-Sent Events and of Pusher's protocol.

mod adapters;
mod cluster;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::bars::{Bar, Bound, bar};
use super::postgres::{self, Postgres};
use super::programs::{Programs, Server, run_load};
use super::results::Reading;
use super::sides::Side;
use super::trials::{LOST, Metric, P50, P99, RATE, Trial, figures, words};
use super::{Area, centrifugo, nginx};
use crate::lab::free_addrs;

const COST: Metric = ("server_cpu_us_per_op", "us");
const TOTAL: Metric = ("total_ms", "ms");
const IDLE: Metric = ("bytes_per_member", "B");
const MEMORY: Metric = ("bytes_per_channel", "B");

/// Key of the server API of all servers, which listen only on the loopback.
pub(super) const KEY: &str = "dunlin_key_of_the_benchmark";

/// What each client of `pgbench` runs: a publish to a channel of its own, with a body as long as that of the
/// load.
const STATEMENT: &str = r##"SELECT dunlin.publish('bench:' || :client_id, 'onLine', '{"from":"ann","text":"#000000000000000000000000 The quick brown fox jumps over the lazy dog, again"}')"##;

#[derive(Debug)]
pub(crate) struct Channels;

/// Where the history is, and who reads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Store {
    Memory,
    /// In memory, and the subscribers read Server-Sent Events.
    Events,
    /// In memory, and the clients have Pusher's protocol.
    Pusher,
    /// On three nodes: in their memory, or for Centrifugo in Redis.
    Cluster,
    /// With the concurrency and the duration of the load, which `pgbench` repeats.
    Postgres {
        publishers: usize,
        seconds: u64,
    },
}

impl Area for Channels {
    type Setting = Store;
    const NAME: &str = "channels";
    const PEERS: &[Side] = &[Side::Centrifugo, Side::Pgbench, Side::Sockudo];
    const BINARIES: &[&str] = &["edge"];
    const BARS: &[Bar] = &[
        bar(("channels/publish/", ""), COST.0, Bound::Ratio(Side::Centrifugo, 0.5)),
        bar(("channels/3-nodes/", ""), COST.0, Bound::Ratio(Side::Centrifugo, 0.6)),
        bar(("channels/recover/", ""), COST.0, Bound::Ratio(Side::Centrifugo, 0.5)),
        bar(("channels/recover/", ""), TOTAL.0, Bound::Ours(2_000.0)),
        bar(("channels/memory/", ""), MEMORY.0, Bound::Ours(3_000.0)),
        bar(("channels/postgres/", ""), RATE.0, Bound::RatioAtLeast(Side::Pgbench, 0.8)),
        bar(("channels/sse/", ""), COST.0, Bound::Ratio(Side::Centrifugo, 0.5)),
        bar(("channels/pusher/", ""), COST.0, Bound::Ratio(Side::Sockudo, 0.8)),
        bar(("channels/", ""), IDLE.0, Bound::Ours(1_500.0)),
        bar(("channels/", ""), LOST.0, Bound::Ours(0.0)),
    ];

    fn trials(is_quick: bool) -> Vec<Trial<Store>> {
        let (seconds, clients) = if is_quick { (1, 1_000) } else { (2, 10_000) };
        let mut trials = Vec::new();

        for (channels, subscribers) in [(16, 1), (16, 100), (1, clients)] {
            let load = publish(channels, subscribers, seconds) + " --paced";
            trials.push(trial(&format!("publish/{channels}x{subscribers}"), &load, &[COST, RATE, LOST]));
        }

        let load = format!("recover --clients {clients}");
        trials.push(trial(&format!("recover/{clients}"), &load, &[COST, TOTAL, LOST]));
        trials.push(trial(&format!("memory/{clients}"), &format!("channels --clients {clients}"), &[MEMORY]));

        let publishers = 16;
        trials.push(Trial {
            setting: Store::Postgres { publishers, seconds },
            sides: vec![Side::Ours, Side::Centrifugo, Side::Pgbench],
            ..trial(
                &format!("postgres/{publishers}"),
                &publish(publishers, 1, seconds),
                &[RATE, COST, P50, P99, LOST],
            )
        });

        for (channels, subscribers, period_ms) in [(100, 1, 100), (100, 10, 200), (16, 100, 200)] {
            let load = format!("{} --period-ms {period_ms}", publish(channels, subscribers, 2 * seconds));
            let name = format!("3-nodes/{channels}x{subscribers}");
            let metrics = [COST, RATE, P50, P99, LOST];
            trials.push(Trial { setting: Store::Cluster, runs: 5, ..trial(&name, &load, &metrics) });
        }

        trials.extend(adapters::trials(seconds, clients));
        trials
    }

    fn prepare(programs: &Programs, side: Side) -> Result<()> {
        match side {
            Side::Centrifugo => centrifugo::build(programs),
            Side::Sockudo => adapters::build_sockudo(programs),
            _ => Ok(()),
        }
    }

    fn drop_impossible(programs: &mut Programs, trials: &mut Vec<Trial<Store>>) {
        let has_database = |trial: &Trial<Store>| matches!(trial.setting, Store::Postgres { .. });
        programs.require("all trials with PostgreSQL", trials, has_database, |_| postgres::check_installed());
        if programs.has(Side::Centrifugo) {
            let has_redis = |trial: &Trial<Store>| trial.setting == Store::Cluster;
            programs.require("all trials with Redis", trials, has_redis, |_| {
                nginx::install_package("redis-server")
            });
        }
    }

    fn measure_once(programs: &Programs, trial: &Trial<Store>, side: Side) -> Result<Reading> {
        match trial.setting {
            Store::Cluster => return cluster::measure(programs, trial, side),
            Store::Events | Store::Pusher => return adapters::measure(programs, trial, side),
            Store::Memory | Store::Postgres { .. } => {}
        }

        let database = if trial.setting == Store::Memory { None } else { Some(Postgres::start(programs)?) };
        let (url, [api]) = (database.as_ref().map(Postgres::url), free_addrs()?);
        let server = match side {
            Side::Centrifugo => start_centrifugo(programs, api, url)?,
            _ => start_ours(programs, api, url.map(|url| format!("--postgres={url}")))?,
        };

        if let (Side::Pgbench, Some(database), Store::Postgres { publishers, seconds }) =
            (side, &database, trial.setting)
        {
            // The node has only created the schema. The first run warms up.
            drop(server);
            database.rate(programs, STATEMENT, publishers, 1)?;
            let rate = database.rate(programs, STATEMENT, publishers, seconds)?;
            return Ok(serde_json::from_value(json!({ "rate": rate }))?);
        }

        run(programs, trial, side, &[(&server, api)], None)
    }
}

/// Runs the load on these servers, each with the address of its API. The processor time of Redis counts.
fn run(
    programs: &Programs,
    trial: &Trial<Store>,
    side: Side,
    servers: &[(&Server, SocketAddr)],
    redis: Option<&Server>,
) -> Result<Reading> {
    let mut load = programs.command(programs.binary("edge"));
    let transport = match (trial.setting, side) {
        (Store::Pusher, _) => "pusher",
        (Store::Events, Side::Centrifugo) => "centrifugo-events",
        (Store::Events, _) => "events",
        (_, Side::Centrifugo) => "centrifugo",
        _ => "ws",
    };
    load.args(["load", "--transport", transport]);
    load.args(servers.iter().flat_map(|(server, _)| server.load_arguments()));
    load.args(redis.map(|redis| format!("--pid={}", redis.pid())));
    load.args(["--limit-s", &trial.limit.as_secs().to_string()]).args(&trial.load);
    load.args(servers.iter().map(|(_, api)| format!("--api={api}"))).args(["--key", KEY]);
    let line = run_load(load, trial.limit)?;
    serde_json::from_str(&line).with_context(|| format!("the load printed {line:?}"))
}

fn publish(channels: usize, subscribers: usize, seconds: u64) -> String {
    format!("publish --channels {channels} --subscribers {subscribers} --duration-ms {seconds}000")
}

fn trial(name: &str, load: &str, metrics: &[Metric]) -> Trial<Store> {
    let name = format!("channels/{name}");
    Trial {
        setting: Store::Memory,
        sides: vec![Side::Ours, Side::Centrifugo],
        load: words(load),
        figures: figures(&name, metrics),
        name,
        runs: 3,
        limit: Duration::from_secs(60),
    }
}

/// Writes the file with the key of our server API, which has no limit on calls.
pub(super) fn write_keys(programs: &Programs) -> Result<PathBuf> {
    let digest: String = Sha256::digest(KEY).iter().map(|byte| format!("{byte:02x}")).collect();
    let rights = "may = [\"publish\", \"push\"]\ncalls_per_second_max = 10000000";
    programs.write("api-keys.toml", &format!("[bench]\nsha256 = \"{digest}\"\n{rights}\n"))
}

fn start_ours(programs: &Programs, api: SocketAddr, argument: Option<String>) -> Result<Server> {
    let keys = write_keys(programs)?;
    let mut command = programs.command(programs.binary("edge"));
    command.args(["channel-server", "--api", &api.to_string(), "--keys"]).arg(keys);
    command.args(argument);
    programs.start(command, "channel-server")
}

/// Centrifugo has one address for clients and its API. The history is that of our server.
fn centrifugo_config(addr: SocketAddr) -> Value {
    centrifugo::config(addr, json!({ "history_size": 100, "history_ttl": "1h", "force_recovery": true }))
}

fn start_centrifugo(programs: &Programs, addr: SocketAddr, database: Option<String>) -> Result<Server> {
    let mut config = centrifugo_config(addr);
    if let Some(url) = database {
        config["broker"] = json!({ "enabled": true, "type": "postgres", "postgres": { "dsn": url } });
    }
    programs.start_at(centrifugo::command(programs, &config)?, "centrifugo", addr)
}
