//! The area `registry`: three members of dunlin's registry, and three of etcd, with their logs on the disk.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::Area;
use super::bars::{Bar, Bound, bar};
use super::programs::{Programs, Server, run_load};
use super::results::Reading;
use super::sides::Side;
use super::trials::{LOST, Metric, P50, P99, RATE, Trial, figures, words};
use crate::lab::free_addrs;

pub(super) const COST: Metric = ("server_cpu_us_per_op", "us");

pub(super) const MEMBERS: usize = 3;

#[derive(Debug)]
pub(crate) struct Registry;

impl Area for Registry {
    type Setting = ();
    const NAME: &str = "registry";
    const PEERS: &[Side] = &[Side::Etcd];
    const BINARIES: &[&str] = &["registry-load", "registry-member"];
    const BARS: &[Bar] = &[
        bar(("registry/put/64", ""), RATE.0, Bound::RatioAtLeast(Side::Etcd, 2.0)),
        bar(("registry/put/64", ""), P99.0, Bound::Ratio(Side::Etcd, 0.6)),
        bar(("registry/get-linearizable/", ""), RATE.0, Bound::RatioAtLeast(Side::Etcd, 2.0)),
        bar(("registry/", ""), LOST.0, Bound::Ours(0.0)),
    ];

    fn trials(is_quick: bool) -> Vec<Trial<()>> {
        let mut trials = Vec::new();
        for clients in [1, 16, 64, 256] {
            trials.push(requests(&format!("registry/put/{clients}"), "put", clients, is_quick));
        }
        trials.push(requests("registry/get-linearizable/64", "get", 64, is_quick));
        trials.push(requests("registry/get-stale/64", "get-stale", 64, is_quick));
        let puts = if is_quick { 10 } else { 50 };
        trials.push(trial("registry/watch/1000", &format!("watches --watchers 1000 --puts {puts}")));
        trials
    }

    fn prepare(programs: &Programs, side: Side) -> Result<()> {
        if side == Side::Etcd {
            return programs.build_go("go-etcd", "go.etcd.io/etcd/server/v3");
        }
        Ok(())
    }

    fn measure_once(programs: &Programs, trial: &Trial<()>, side: Side) -> Result<Reading> {
        let dir = programs.empty_dir("registry-members")?;
        let addrs = free_addrs::<{ 2 * MEMBERS }>()?;
        let (peers, clients) = addrs.split_at(MEMBERS);
        let mut members = Vec::new();
        for place in 0..MEMBERS {
            let dir = dir.join(place.to_string());
            members.push(Member { side, place, peers, clients, dir }.start(programs)?);
        }
        measure(programs, trial, if side == Side::Etcd { "etcd" } else { "dunlin" }, &members)
    }
}

/// Runs a trial's load against a group. `kind` selects the clients.
pub(super) fn measure<S>(
    programs: &Programs,
    trial: &Trial<S>,
    kind: &str,
    members: &[Server],
) -> Result<Reading> {
    let urls: Vec<String> = members.iter().map(|member| format!("http://{}", member.addr)).collect();
    let pids: Vec<String> = members.iter().map(|member| member.pid().to_string()).collect();
    let mut load = programs.command(programs.binary("registry-load"));
    load.args(["--side", kind]);
    load.args(["--members", &urls.join(","), "--pids", &pids.join(",")]);
    load.args(["--limit-s", &trial.limit.as_secs().to_string()]).args(&trial.load);
    let line = run_load(load, trial.limit)?;
    serde_json::from_str(&line).with_context(|| format!("the load printed {line:?}"))
}

/// A member of the measured group.
struct Member<'a> {
    side: Side,
    /// Index in `peers` and `clients`.
    place: usize,
    /// Addresses of all members for each other.
    peers: &'a [SocketAddr],
    /// Addresses of all members for clients.
    clients: &'a [SocketAddr],
    dir: PathBuf,
}

impl Member<'_> {
    /// Starts the member. The load waits until the group serves requests.
    fn start(self, programs: &Programs) -> Result<Server> {
        let Self { side, place, peers, clients, dir } = self;
        let (peer, client) = (peers[place], clients[place]);
        let url = |addr: SocketAddr| format!("http://{addr}");
        let name = |place: usize| format!("member-{place}");

        let mut command: Command;
        if side == Side::Etcd {
            let all = peers.iter().enumerate().map(|(place, peer)| format!("{}={}", name(place), url(*peer)));
            let all = all.collect::<Vec<_>>().join(",");
            command = programs.command(&programs.go_binary("go-etcd"));
            command.args(["--name", &name(place), "--log-level", "error", "--data-dir"]).arg(dir);
            command.args(["--listen-peer-urls", &url(peer), "--initial-advertise-peer-urls", &url(peer)]);
            command.args(["--listen-client-urls", &url(client), "--advertise-client-urls", &url(client)]);
            command.args(["--initial-cluster", &all, "--initial-cluster-state", "new"]);
        } else {
            let all: Vec<String> = peers.iter().map(ToString::to_string).collect();
            command = programs.command(programs.binary("registry-member"));
            command.args(["--id", &(place + 1).to_string(), "--peers", &all.join(",")]);
            command.args(["--listen", &client.to_string(), "--dir"]).arg(dir);
        }

        programs.start_without_waiting(command, &name(place), client)
    }
}

pub(super) fn requests<S: Default>(name: &str, kind: &str, clients: usize, is_quick: bool) -> Trial<S> {
    let (duration, warm_up) = if is_quick { (1000, 500) } else { (4000, 1500) };
    let load =
        format!("--duration-ms {duration} --warm-up-ms {warm_up} requests --kind {kind} --clients {clients}");
    trial(name, &load)
}

fn trial<S: Default>(name: &str, load: &str) -> Trial<S> {
    let name = name.to_owned();
    Trial {
        setting: S::default(),
        sides: vec![Side::Ours, Side::Etcd],
        load: words(load),
        figures: figures(&name, &[RATE, P50, P99, COST, LOST]),
        name,
        runs: 5,
        limit: Duration::from_secs(60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_promised_name_is_measured() {
        let names: Vec<String> = Registry::trials(false).into_iter().map(|trial| trial.name).collect();
        let promised =
            ["put/1", "put/16", "put/64", "put/256", "get-linearizable/64", "get-stale/64", "watch/1000"];
        assert_eq!(names, promised.map(|name| format!("registry/{name}")));
    }
}
