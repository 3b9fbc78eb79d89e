//! The area `replicated`: a key-value store on `dunlin-replicated`, and etcd's raftexample, with three
//! members each and their logs on the disk.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::Area;
use super::bars::{Bar, Bound, bar};
use super::programs::Programs;
use super::registry::{COST, MEMBERS, measure, requests};
use super::results::Reading;
use super::sides::Side;
use super::trials::{LOST, Metric, P99, RATE, Trial, figures, words};
use crate::lab::free_addrs;

/// Names a build of raftexample that responds to a `PUT` only after its commit. The original doesn't wait.
const PEER_VARIABLE: &str = "DUNLIN_RAFTEXAMPLE";

/// The slowest write, which includes any pause for a snapshot.
const LONGEST: Metric = ("max_us", "us");

#[derive(Debug)]
pub(crate) struct Replicated;

fn raftexample() -> Result<PathBuf> {
    let program = PathBuf::from(
        std::env::var_os(PEER_VARIABLE).with_context(|| format!("{PEER_VARIABLE} is not set"))?,
    );
    ensure!(program.is_file(), "{PEER_VARIABLE} names no file");
    Ok(program.canonicalize()?)
}

impl Area for Replicated {
    /// Further arguments of dunlin's members.
    type Setting = &'static str;
    const NAME: &str = "replicated";
    const PEERS: &[Side] = &[Side::Raftexample];
    const BINARIES: &[&str] = &["registry-load", "replicated-member"];
    const BARS: &[Bar] = &[
        bar(("replicated/put/64", ""), COST.0, Bound::Ratio(Side::Raftexample, 0.26)),
        bar(("replicated/", ""), LOST.0, Bound::Ours(0.0)),
    ];

    fn trials(is_quick: bool) -> Vec<Trial<Self::Setting>> {
        let put = |clients| Trial {
            sides: vec![Side::Ours, Side::Raftexample],
            ..requests(&format!("replicated/put/{clients}"), "put", clients, is_quick)
        };

        // The load's own keys take about 1 MB. It runs long enough to include a snapshot of the large state.
        let sized = |(megabytes, setting)| {
            let name = format!("replicated/state/{megabytes}-mb");
            let duration = if is_quick { 1_000 } else { 60_000 };
            Trial {
                setting,
                sides: vec![Side::Ours],
                load: words(&format!(
                    "--duration-ms {duration} --warm-up-ms 1500 requests --kind put --clients 32"
                )),
                figures: figures(&name, &[RATE, P99, LONGEST, COST, LOST]),
                name,
                runs: 3,
                limit: Duration::from_secs(120),
            }
        };
        let awaited = |(count, setting)| Trial {
            setting,
            sides: vec![Side::Ours],
            ..requests(&format!("replicated/waiters/{count}"), "put", 64, is_quick)
        };

        let mut trials = Vec::from([1, 64].map(put));
        trials.extend([(1, ""), (100, "--fill 360000")].map(sized));
        trials.extend([(1, "--waiters 1"), (10_000, "--waiters 10000")].map(awaited));
        trials
    }

    fn prepare(_programs: &Programs, side: Side) -> Result<()> {
        if side == Side::Raftexample { raftexample().map(drop) } else { Ok(()) }
    }

    fn measure_once(programs: &Programs, trial: &Trial<Self::Setting>, side: Side) -> Result<Reading> {
        let addrs = free_addrs::<{ 2 * MEMBERS }>()?;
        let (peers, clients) = addrs.split_at(MEMBERS);
        let cluster: Vec<String> = peers.iter().map(|addr| format!("http://{addr}")).collect();

        let mut members = Vec::new();
        for (id, client) in (1..).zip(clients) {
            let mut command = match side {
                Side::Raftexample => programs.tied_command(&raftexample()?),
                _ => programs.command(programs.binary("replicated-member")),
            };

            let name = format!("member-{id}");
            command.current_dir(programs.empty_dir(&format!("replicated-{name}"))?);
            command.args([
                "--id",
                &id.to_string(),
                "--cluster",
                &cluster.join(","),
                "--port",
                &client.port().to_string(),
            ]);
            if side == Side::Ours {
                command.args(words(trial.setting));
            }

            members.push(programs.start_without_waiting(command, &name, *client)?);
        }
        measure(programs, trial, "http", &members)
    }
}
