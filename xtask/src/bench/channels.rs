//! The area `channels`: publishes with history, recovery and memory compared with Centrifugo, and publishes to PostgreSQL also with `pgbench`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::bars::{Bar, Bound, bar};
use super::postgres::{self, Postgres};
use super::programs::{Programs, Server, run_load};
use super::results::Reading;
use super::sides::Side;
use super::trials::{LOST, Metric, P50, P99, RATE, Trial, figures, words};
use super::{Area, centrifugo};
use crate::lab::free_addrs;

const COST: Metric = ("server_cpu_us_per_op", "us");
const TOTAL: Metric = ("total_ms", "ms");
const MEMORY: Metric = ("bytes_per_channel", "B");

/// Key of the server API of all servers, which listen only on the loopback.
pub(super) const KEY: &str = "dunlin_key_of_the_benchmark";

/// What each client of `pgbench` runs: a publish to a channel of its own, with a body as long as that of the load.
const STATEMENT: &str = r##"SELECT dunlin.publish('bench:' || :client_id, 'onLine', '{"from":"ann","text":"#000000000000000000000000 The quick brown fox jumps over the lazy dog, again"}')"##;

#[derive(Debug)]
pub(crate) struct Channels;

/// Where the history is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Store {
    Memory,
    /// With the concurrency and the duration of the load, which `pgbench` repeats.
    Postgres {
        publishers: usize,
        seconds: u64,
    },
}

impl Area for Channels {
    type Setting = Store;
    const NAME: &str = "channels";
    const PEERS: &[Side] = &[Side::Centrifugo, Side::Pgbench];
    const BINARIES: &[&str] = &["edge"];
    const BARS: &[Bar] = &[
        bar(("channels/publish/", ""), COST.0, Bound::Ratio(Side::Centrifugo, 0.5)),
        bar(("channels/recover/", ""), COST.0, Bound::Ratio(Side::Centrifugo, 0.5)),
        bar(("channels/recover/", ""), TOTAL.0, Bound::Ours(2_000.0)),
        bar(("channels/memory/", ""), MEMORY.0, Bound::Ours(3_000.0)),
        bar(("channels/postgres/", ""), RATE.0, Bound::RatioAtLeast(Side::Pgbench, 0.8)),
        bar(("channels/", ""), LOST.0, Bound::Ours(0.0)),
    ];

    fn trials(is_quick: bool) -> Vec<Trial<Store>> {
        let (seconds, clients) = if is_quick { (1, 1_000) } else { (2, 10_000) };
        let publish = |channels: usize, subscribers: usize| {
            format!("publish --channels {channels} --subscribers {subscribers} --duration-ms {seconds}000")
        };
        let mut trials = Vec::new();
        for (channels, subscribers) in [(16, 1), (16, 100), (1, clients)] {
            let load = publish(channels, subscribers) + " --paced";
            trials.push(trial(&format!("publish/{channels}x{subscribers}"), &load, &[COST, RATE, LOST]));
        }
        let load = format!("recover --clients {clients}");
        trials.push(trial(&format!("recover/{clients}"), &load, &[COST, TOTAL, LOST]));
        trials.push(trial(&format!("memory/{clients}"), &format!("channels --clients {clients}"), &[MEMORY]));
        let publishers = 16;
        trials.push(Trial {
            setting: Store::Postgres { publishers, seconds },
            sides: vec![Side::Ours, Side::Centrifugo, Side::Pgbench],
            ..trial(&format!("postgres/{publishers}"), &publish(publishers, 1), &[RATE, COST, P50, P99, LOST])
        });
        trials
    }

    fn prepare(programs: &Programs, side: Side) -> Result<()> {
        if side == Side::Centrifugo {
            return centrifugo::build(programs);
        }
        Ok(())
    }

    fn drop_impossible(programs: &mut Programs, trials: &mut Vec<Trial<Store>>) {
        if trials.iter().any(|trial| trial.setting != Store::Memory)
            && let Err(error) = postgres::bin_dir()
        {
            programs.missing.push(("all trials with PostgreSQL", format!("{error:#}")));
            trials.retain(|trial| trial.setting == Store::Memory);
        }
    }

    fn measure_once(programs: &Programs, trial: &Trial<Store>, side: Side) -> Result<Reading> {
        let database = (trial.setting != Store::Memory).then(|| Postgres::start(programs)).transpose()?;
        let (url, [api]) = (database.as_ref().map(Postgres::url), free_addrs()?);
        let (server, transport) = match side {
            Side::Centrifugo => (start_centrifugo(programs, api, url)?, "centrifugo"),
            _ => (start_ours(programs, api, url)?, "ws"),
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
        let mut load = programs.command(programs.binary("edge"));
        load.args(["load", "--transport", transport, "--target", &server.addr.to_string()]);
        load.args(["--pid", &server.pid().to_string()]);
        load.args(["--limit-s", &trial.limit.as_secs().to_string()]).args(&trial.load);
        load.args(["--api", &api.to_string(), "--key", KEY]);
        let line = run_load(load, trial.limit)?;
        serde_json::from_str(&line).with_context(|| format!("the load printed {line:?}"))
    }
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
    let digest = Sha256::digest(KEY);
    let rights = "may = [\"publish\", \"push\"]\ncalls_per_second_max = 10000000";
    programs.write("api-keys.toml", &format!("[bench]\nsha256 = \"{digest:x}\"\n{rights}\n"))
}

fn start_ours(programs: &Programs, api: SocketAddr, database: Option<String>) -> Result<Server> {
    let keys = write_keys(programs)?;
    let mut command = programs.command(programs.binary("edge"));
    command.args(["channel-server", "--api", &api.to_string(), "--keys"]).arg(keys);
    command.args(database.map(|url| format!("--postgres={url}")));
    programs.start(command, "channel-server")
}

/// Starts Centrifugo with one address for clients and its API. The history is that of our server.
fn start_centrifugo(programs: &Programs, addr: SocketAddr, database: Option<String>) -> Result<Server> {
    let namespace = json!({ "history_size": 100, "history_ttl": "1h", "force_recovery": true });
    let mut config = centrifugo::config(addr, namespace);
    if let Some(url) = database {
        config["broker"] = json!({ "enabled": true, "type": "postgres", "postgres": { "dsn": url } });
    }
    programs.start_at(centrifugo::command(programs, &config)?, "centrifugo", addr)
}
