//! `cargo xtask interop raft`: messages between a member of dunlin's and one of etcd's, in both directions.
//!
//! The members are programs that execute commands and report events, as JSON lines: `raft_peer` in
//! `interop/nodes`, and `interop/go-etcd` around etcd's rafthttp. They have the same commands, so every claim
//! is written once and checked in both directions. A proxy in front of each member records which requests
//! carried the messages, and with which status.
//!
//! - `raft/claims.rs`: both members work and are configured correctly. Start here.
//! - `raft/outages.rs`: one member is silent, killed or removed.
//! - `raft/rejections.rs`: the members do not fit together.
//! - `raft/pair.rs`, `raft/member.rs`, `raft/proxy.rs`, `raft/messages.rs`: what the claims are built on.

use std::fs;
use std::path::Path;
use std::thread;

use anyhow::{Result, ensure};

use super::etcd::{Etcd, FOLDERS};
use crate::lab::{Program, build, run_dir};
use crate::table::{Cell, Evidence, Outcome, Row, Table};

mod claims;
mod member;
mod messages;
mod outages;
mod pair;
mod proxy;
mod rejections;

use pair::{Direction, Setup};

/// Arguments of `interop raft`.
#[derive(Debug, clap::Args)]
pub(crate) struct RaftArgs {
    /// Succeed without the versions of etcd that cannot be built here (no Go, no module proxy).
    #[arg(long)]
    allow_missing: bool,
    /// Check only claims whose name contains this.
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
}

type Claim = fn(&Setup) -> Result<Evidence>;

/// The claims, in the order of the table.
const CLAIMS: [(&str, Claim); 13] = [
    ("streams", claims::streams),
    ("pipeline", claims::pipeline),
    ("order", claims::order),
    ("snapshot", claims::snapshot),
    ("cut snapshot", claims::cut_snapshot),
    ("silence", outages::silence),
    ("probing", outages::probing),
    ("sender dies", outages::sender_dies),
    ("receiver dies", outages::receiver_dies),
    ("farewell", outages::farewell),
    ("removed", rejections::removed),
    ("cluster", rejections::cluster),
    ("version", rejections::version),
];

/// Checks the claims for each version of etcd and each direction, all at the same time.
///
/// # Errors
///
/// When a claim fails, a version of etcd is missing, or dunlin's member does not build.
pub(crate) fn run(args: &RaftArgs) -> Result<()> {
    let dunlin = build(Program::new("interop-nodes", "raft_peer"))?;
    let etcds: Vec<Etcd> =
        FOLDERS.iter().map(|folder| Etcd::build("go-etcd", folder)).collect::<Result<_>>()?;
    let dir = run_dir("interop-raft");

    let is_selected = |name: &str| args.only.as_ref().is_none_or(|only| name.contains(only.as_str()));
    ensure!(CLAIMS.iter().any(|(claim, _)| is_selected(claim)), "no claim has such a name");

    let rows = thread::scope(|scope| {
        let mut runs = Vec::new();
        for etcd in &etcds {
            for direction in [Direction::ToEtcd, Direction::ToDunlin] {
                let (dunlin, dir) = (&dunlin, &dir);
                let run = scope.spawn(move || row(etcd, direction, dunlin, dir, &is_selected));
                runs.push((etcd, direction, run));
            }
        }

        let rows = runs.into_iter().map(|(etcd, direction, run)| {
            run.join().unwrap_or_else(|_| {
                let failure = Cell::new("runs", Outcome::Failed("a check panicked".to_owned()));
                Row::new(&etcd.name(), direction.as_str(), vec![failure])
            })
        });
        rows.collect::<Vec<_>>()
    });

    let table = Table { heads: ["peer", "direction"], rows };
    table.print();
    table.check(args.allow_missing)?;

    if dir.exists() {
        fs::remove_dir_all(&dir)?;
    }
    Ok(())
}

fn row(
    etcd: &Etcd,
    direction: Direction,
    dunlin: &Path,
    dir: &Path,
    is_selected: &(dyn Fn(&str) -> bool + Sync),
) -> Row {
    let name = etcd.name();
    let program = match &etcd.program {
        Ok(program) => program,
        Err(reason) => return Row::missing(&name, direction.as_str(), reason),
    };
    let mut cells = Vec::new();
    for (claim, check) in CLAIMS.into_iter().filter(|(claim, _)| is_selected(claim)) {
        let dir = dir.join(&etcd.version).join(direction.as_str()).join(claim);
        let (dunlin, etcd_version) = (dunlin.to_owned(), etcd.version.clone());
        let setup = Setup { direction, dunlin, etcd: program.clone(), etcd_version, dir };
        cells.push(Cell::new(claim, check(&setup)));
    }
    Row::new(&name, direction.as_str(), cells)
}
