//! `cargo xtask interop upgrade`: voters of the previous release are replaced one by one by those of this
//! tree, and back, while clients write and read.
//!
//! The voters are the example `raftkv` of both versions. The group begins with data that the first release
//! has stored, which `upgrade/stored.rs` unpacks and checks.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use rustix::process::Signal;

use crate::faults::checks::check;
use crate::faults::clients::History;
use crate::faults::group::{Group, GroupConfig};
use crate::lab::{Program, build, run_dir};
use crate::table::{Cell, Evidence, Outcome, Row, Table};

mod stored;

use stored::Stored;

/// Arguments of `interop upgrade`.
#[derive(Debug, clap::Args)]
pub(crate) struct UpgradeArgs {
    /// The previous release's `raftkv`, which `.ci/run upgrade` builds.
    #[arg(long, value_name = "PROGRAM")]
    from: PathBuf,
    /// Keep the voters' data and logs after a run that passed.
    #[arg(long)]
    keep: bool,
}

/// Entries between two snapshots, and entries that are kept before one.
const SNAPSHOT_ENTRIES: u64 = 300;
const SNAPSHOT_TAIL: u64 = 100;

/// Writes without the voter that is replaced. They are more than the log of the others keeps, so the voter
/// needs a snapshot of them.
const WRITES_AWAY: usize = 700;

/// Time in which a voter must end after SIGINT.
const END_TIME: Duration = Duration::from_secs(10);

/// Runs the upgrade and the way back.
///
/// # Errors
///
/// When a claim fails, or a program does not build.
pub(crate) fn run(args: &UpgradeArgs) -> Result<()> {
    let dir = run_dir("interop-upgrade");
    let new = build(Program::new("raftkv-example", "raftkv"))?;
    let checker = build(Program::new("dunlin-sim", "dunlin-sim"))?;
    let cells = check_all([&args.from, &new], &checker, &dir);

    let table = Table { heads: ["from", "to"], rows: vec![Row::new("previous release", "this tree", cells)] };
    table.print();
    table.check(false)?;
    if !args.keep && dir.exists() {
        fs::remove_dir_all(&dir)?;
    }
    Ok(())
}

/// The claims up to the first that fails, and then those about all operations of the clients.
fn check_all([old, new]: [&Path; 2], checker: &Path, dir: &Path) -> Vec<Cell> {
    let (history, mut cells) = (History::new(), Vec::new());

    let result = Stored::unpack(dir).and_then(|stored| {
        let mut group = Group::start(config(old, &stored, dir)?)?;
        cells.push(Cell::new("stored", stored.check(group.members())?));
        let addrs = group.addrs();
        history.during(&addrs, || {
            for (claim, program) in [("upgrade", new), ("return", old)] {
                cells.push(Cell::new(claim, replace_all(&mut group, &history, program)?));
                stored.check(group.members())?;
            }
            Ok(())
        })?;
        Ok(group)
    });

    match result {
        Ok(group) => {
            let claims = check(&group, &history, checker, dir);
            cells.extend(claims.into_iter().map(|(claim, outcome)| Cell::new(claim, outcome)));
        }
        Err(error) => {
            let reason = format!("{error:#}; logs of the voters: {}", dir.display());
            cells.push(Cell::new("runs", Outcome::Failed(reason)));
        }
    }
    cells
}

fn config(program: &Path, stored: &Stored, dir: &Path) -> Result<GroupConfig> {
    let mut config = GroupConfig::new(program, dir)?;
    for member in &mut config.0 {
        member.cluster.clone_from(&stored.urls);
        member.snapshot_entries = SNAPSHOT_ENTRIES;
        member.snapshot_tail = SNAPSHOT_TAIL;
    }
    Ok(config)
}

/// Replaces the voters one by one. While both versions are in the group, one voter of each leads by the vote
/// of the other.
fn replace_all(group: &mut Group, history: &History, program: &Path) -> Result<Evidence> {
    let (begin, mut elections) = (Instant::now(), 0);
    for id in group.ids() {
        replace(group, history, id, program).with_context(|| format!("voter {id} is replaced"))?;
        let other = group.members().iter().find(|member| member.config.program != program);
        let Some(other) = other.map(|member| member.config.id) else { continue };
        for (leader, voter) in [(id, other), (other, id)] {
            elect(group, leader, voter)
                .with_context(|| format!("voter {leader} is elected by voter {voter}"))?;
            elections += 1;
        }
    }
    let seconds = begin.elapsed().as_secs();
    let detail = format!("{elections} leaders elected by a voter of the other version; {seconds} s");
    Ok(Evidence::new(format!("{} voters", group.members().len()), detail))
}

/// Stops a voter, and starts this program with its directory.
fn replace(group: &mut Group, history: &History, id: u64, program: &Path) -> Result<()> {
    let member = group.member_mut(id)?;
    member.signal(Signal::INT)?;
    ensure!(member.wait_end(END_TIME)?, "it ended with an error");
    program.clone_into(&mut member.config.program);
    history.wait_more(WRITES_AWAY)?;
    group.member_mut(id)?.start()?;
    group.wait_serving(id)
}

/// Makes a voter the leader by the vote of another one, without the third.
fn elect(group: &mut Group, leader: u64, voter: u64) -> Result<()> {
    let third = group.ids().into_iter().find(|id| ![leader, voter].contains(id));
    let third = third.ok_or_else(|| anyhow!("there is no third voter"))?;
    // A write that only the other two have: the voter cannot be elected without it.
    group.member_mut(voter)?.kill();
    group.wait_serving(leader)?;
    let (term, _) = group.wait_leader_after(0)?;
    for id in [third, leader] {
        group.member_mut(id)?.kill();
    }
    for id in [leader, voter] {
        group.member_mut(id)?.start()?;
    }
    let (_, elected) = group.wait_leader_after(term)?;
    ensure!(elected == leader, "voter {elected} was elected without an acknowledged write");
    group.wait_serving(voter)?;
    group.member_mut(third)?.start()?;
    group.wait_serving(third)
}
