//! `cargo xtask interop mixed`: Raft groups of etcd's and dunlin's members, with clients that write through
//! all of them.
//!
//! etcd's members are `interop/go-member`: its Raft core, transport and log. dunlin's are the example
//! `raftkv`. For each version of etcd one group goes through all claims, one after another, up to the first
//! that fails.
//!
//! - `mixed/claims.rs`: what must hold while all members run. Start here.
//! - `mixed/crashes.rs`: members are killed and paused.
//! - `mixed/membership.rs`: members join and leave.
//! - `mixed/group.rs`, `mixed/writes.rs`: the group, and the clients with their record of what was
//!   acknowledged.

use std::fs;
use std::path::Path;

use anyhow::{Result, anyhow, ensure};

use super::etcd::{Etcd, FOLDERS};
use crate::lab::{Program, build, run_dir};
use crate::table::{Cell, Evidence, Row, Table};

mod claims;
mod crashes;
mod group;
mod membership;
mod writes;

use group::Group;

/// Arguments of `interop mixed`.
#[derive(Debug, clap::Args)]
pub(crate) struct MixedArgs {
    /// Succeed without the versions of etcd that cannot be built here (no Go, no module proxy).
    #[arg(long)]
    allow_missing: bool,
    /// Run only groups with versions of etcd that begin with this, such as `3.5`.
    #[arg(long, value_name = "VERSION")]
    only: Option<String>,
    /// Number of writes that a group acknowledges in total.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000)]
    writes: usize,
    /// Keep the members' data and logs after a run that passed.
    #[arg(long)]
    keep: bool,
}

type Claim = fn(&mut Group) -> Result<Evidence>;

/// The claims in their order.
const CLAIMS: [(&str, Claim); 9] = [
    ("forms", claims::forms),
    ("leads", claims::leads),
    ("reads", claims::reads),
    ("kills", crashes::kills),
    ("pauses", crashes::pauses),
    ("joins", membership::joins),
    ("removed", membership::removes),
    ("writes", claims::writes),
    ("warnings", claims::warnings),
];

/// Runs a group for each version of etcd.
///
/// # Errors
///
/// When a claim fails, a version of etcd is missing, or dunlin's member does not build.
pub(crate) fn run(args: &MixedArgs) -> Result<()> {
    let dunlin = build(Program::new("raftkv-example", "raftkv"))?;
    let etcds: Vec<Etcd> =
        FOLDERS.iter().map(|folder| Etcd::build("go-member", folder)).collect::<Result<_>>()?;
    let is_selected = |etcd: &&Etcd| args.only.as_ref().is_none_or(|only| etcd.version.starts_with(only));
    let dir = run_dir("interop-mixed");
    // One after another: a second group would delay the elections that are measured.
    let rows: Vec<Row> =
        etcds.iter().filter(is_selected).map(|etcd| row(etcd, &dunlin, &dir, args.writes)).collect();
    ensure!(!rows.is_empty(), "no version of etcd begins with the value of --only");
    let table = Table { heads: ["two members", "and one"], rows };
    table.print();
    table.check(args.allow_missing)?;
    if !args.keep && dir.exists() {
        fs::remove_dir_all(&dir)?;
    }
    Ok(())
}

fn row(etcd: &Etcd, dunlin: &Path, dir: &Path, writes: usize) -> Row {
    let name = etcd.name();
    let program = match &etcd.program {
        Ok(program) => program,
        Err(reason) => return Row::missing(&name, "dunlin", reason),
    };
    let dir = dir.join(&etcd.version);
    let cells = match Group::new(program, dunlin, &dir, writes) {
        Ok(group) => check_all(group, &dir),
        Err(error) => vec![Cell::new("forms", Err(error))],
    };
    Row::new(&name, "dunlin", cells)
}

/// Checks the claims up to the first that fails.
fn check_all(mut group: Group, dir: &Path) -> Vec<Cell> {
    let mut cells = Vec::new();
    for (claim, check) in CLAIMS {
        let result = check(&mut group)
            .map_err(|error| anyhow!("{error:#}; logs of the members: {}", dir.join("ID/log").display()));
        let is_failed = result.is_err();
        cells.push(Cell::new(claim, result));
        if is_failed {
            break;
        }
    }
    cells
}
