//! `cargo xtask interop registry`: a cluster of etcd's servers as the registry.
//!
//! First the conformance claims of `dunlin-registry` are checked with three servers, of which one is killed
//! and returns; the program `conform` of `dunlin-etcd` is the client. Then nodes use such a cluster as their
//! registry, by their settings alone.
//!
//! - `registry/servers.rs`: the servers. `registry/conformance.rs`: the example. `registry/nodes.rs`: the
//!   nodes.

use std::fs;
use std::path::Path;

use anyhow::Result;

use crate::lab::{Program, build, run_dir};
use crate::table::{Cell, Outcome, Row, Table};

mod conformance;
mod nodes;
mod servers;

use conformance::{ClaimResult, Conformance};
use servers::{Cluster, Server};

/// Arguments of `interop registry`.
#[derive(Debug, clap::Args)]
pub(crate) struct RegistryArgs {
    /// Succeed without a server of etcd's (none in the path, no Go, no module proxy).
    #[arg(long)]
    allow_missing: bool,
}

/// What happens to the cluster before a round.
type Event = fn(&mut Cluster) -> Result<()>;

/// The rounds. Clients send their requests to the first member as long as it responds.
const ROUNDS: [(&str, Event); 4] = [
    ("three members", |_| Ok(())),
    ("first killed", |cluster| cluster.kill(0)),
    ("another killed", |cluster| {
        cluster.start(0)?;
        cluster.wait_listening(0)?;
        cluster.kill(1)
    }),
    ("all back", |cluster| {
        cluster.start(1)?;
        cluster.wait_listening(1)
    }),
];

/// Runs the rounds and the nodes.
///
/// # Errors
///
/// When a claim fails, etcd is missing, or a program does not build.
pub(crate) fn run(args: &RegistryArgs) -> Result<()> {
    let client = build(Program::new("interop-nodes", "conform"))?;
    let programs = nodes::Programs {
        node: build(Program::new("chat-example", "chat-example"))?,
        dunlin: build(Program::new("dunlin-cli", "dunlin"))?,
    };
    let dir = run_dir("interop-registry");

    let rows = match Server::find() {
        Ok(server) => {
            let mut rows = run_rounds(&server, &client, &dir.join("conformance"));
            rows.extend(nodes::rows(&server, &programs, &dir));
            rows
        }
        Err(error) => vec![Row::missing("etcd", ROUNDS[0].0, &format!("{error:#}"))],
    };

    let table = Table { heads: ["server", "cluster"], rows };
    table.print();
    table.check(args.allow_missing)?;

    if dir.exists() {
        fs::remove_dir_all(&dir)?;
    }
    Ok(())
}

/// A row for each round, up to the first that cannot be completed.
fn run_rounds(server: &Server, client: &Path, dir: &Path) -> Vec<Row> {
    let row = |round: &str, cells| Row::new(&server.name(), round, cells);
    let failed = |error: anyhow::Error| vec![Cell::new("runs", Outcome::Failed(format!("{error:#}")))];
    let mut rows = Vec::new();

    let started = Cluster::start_all(server, dir, None).and_then(|cluster| {
        let conformance = Conformance::start(client, &cluster.urls(), dir)?;
        Ok((cluster, conformance))
    });
    let (mut cluster, mut conformance) = match started {
        Ok(started) => started,
        Err(error) => return vec![row(ROUNDS[0].0, failed(error))],
    };

    for (round, event) in ROUNDS {
        match event(&mut cluster).and_then(|()| conformance.check()) {
            Ok(results) => rows.push(row(round, cells(results))),
            Err(error) => {
                rows.push(row(round, failed(error)));
                break;
            }
        }
    }
    rows
}

/// A cell for each family of claims, in the order of their first appearance.
fn cells(results: Vec<ClaimResult>) -> Vec<Cell> {
    let mut families: Vec<(String, Vec<ClaimResult>)> = Vec::new();
    for result in results {
        match families.iter_mut().find(|(family, _)| *family == result.family) {
            Some((_, members)) => members.push(result),
            None => families.push((result.family.clone(), vec![result])),
        }
    }
    families.into_iter().map(|(family, results)| Cell::new(&family, outcome(&results))).collect()
}

fn outcome(results: &[ClaimResult]) -> Outcome {
    let failures =
        results.iter().filter_map(|result| Some(format!("{}: {}", result.claim, result.failure.as_ref()?)));
    let failures = failures.collect::<Vec<_>>().join("; ");
    if failures.is_empty() { Outcome::Passed } else { Outcome::Failed(failures) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_family_passes_when_all_of_its_claims_do() {
        let result = |family: &str, claim: &str, failure: Option<&str>| ClaimResult {
            family: family.to_owned(),
            claim: claim.to_owned(),
            failure: failure.map(ToOwned::to_owned),
        };
        let cells = cells(vec![
            result("keys", "one", None),
            result("txns", "two", None),
            result("keys", "three", None),
            result("txns", "four", Some("no value")),
        ]);
        let table = Table { heads: ["a", "b"], rows: vec![Row::new("c", "d", cells)] };
        let expected = "a  b  keys  txns\nc  d  ok    FAIL\n\nFAIL: c, d, txns: four: no value";
        assert_eq!(table.render(), expected);
    }
}
