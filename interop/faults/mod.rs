//! `cargo xtask faults`: injects faults into real processes, disks and networks while clients send requests,
//! and checks what the clients saw.
//!
//! The target is a group of three members of the registry with 64 clients. No acknowledged write may be lost,
//! what clients saw must be linearizable, and all members must be equal in the end. `interop/processes`
//! injects faults into gates and backends.
//!
//! The simulation (`cargo xtask sim`) tests the state machines with any order of events; here it is the code
//! around them, with real signals, system calls and packets. A case that the machine does not allow is
//! reported as "NOT RUN".
//!
//! - `processes.rs`, `disks.rs`, `network.rs`, `operator_errors.rs`, `locks.rs`: the cases. Start here.
//! - `clients.rs`: the clients with the history of their operations. `checks.rs`: the checks at the end.
//! - `group.rs`: the group. `sandbox.rs`: the namespaces that it runs in.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};

use crate::lab::{Program, build, build_optimized, run_dir};
use crate::table::{Cell, Evidence, Outcome, Row, Table};

pub(crate) mod checks;
pub(crate) mod clients;
mod disks;
pub(crate) mod group;
mod locks;
mod network;
mod operator_errors;
mod processes;
mod sandbox;

use clients::History;
use group::{Group, GroupConfig};

/// Arguments of `faults`.
#[derive(Debug, clap::Args)]
pub(crate) struct FaultsArguments {
    /// Length of each case.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(5..=3600))]
    seconds: u64,
    /// Run only cases whose name contains this.
    #[arg(long, value_name = "CASE")]
    only: Option<String>,
    /// Keep the members' data and logs after a run that passed.
    #[arg(long)]
    keep: bool,
    /// For the process inside the sandbox: the directory of the run, and the programs.
    #[arg(long, hide = true, num_args = 2..=5)]
    sandbox: Vec<PathBuf>,
}

/// The directory and the programs of a run.
#[derive(Debug)]
struct Setup {
    dir: PathBuf,
    member: PathBuf,
    /// Program that checks whether a history is linearizable.
    checker: PathBuf,
    /// Program of voters and of clients of locks.
    voter: PathBuf,
    isolation: Isolation,
}

/// A fault with its preparation.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    /// Description in the table.
    fault: &'static str,
    /// Whether the members are voters of a cluster, which know the owner of their directories.
    uses_voters: bool,
    /// Prepares the machine, or returns why that is impossible.
    prepare: Prepare,
    inject: Inject,
}

/// What faults may affect.
#[derive(Debug)]
enum Isolation {
    /// Mounts, networks and processes of namespaces of their own.
    Sandbox,
    /// Only processes: there are no namespaces, for this reason.
    Unavailable(String),
}

/// A running case.
struct Run<'a> {
    group: Group,
    history: &'a History,
    begin: Instant,
    length: Duration,
}

type Prepare = fn(&Isolation, &mut GroupConfig) -> Result<(), String>;
type Inject = fn(&mut Run<'_>) -> Result<Evidence>;

const fn case(name: &'static str, fault: &'static str, prepare: Prepare, inject: Inject) -> Case {
    Case { name, fault, uses_voters: false, prepare, inject }
}

const fn with_voters(case: Case) -> Case {
    Case { uses_voters: true, ..case }
}

const CASES: [Case; 13] = [
    case("kill", "kill -9 of the leader", no_preparation, processes::kills),
    case("stop", "SIGSTOP of the leader", no_preparation, processes::pauses),
    case("one-way", "packets lost in one direction", network::prepare, network::one_way),
    case("full", "full disk", disks::prepare_full, disks::full),
    case("small", "no room for a snapshot", disks::prepare_small, disks::small),
    case("eio", "fsync fails with EIO", disks::prepare_strace, disks::eio),
    case("hang", "the leader's fsync hangs", disks::prepare_strace, disks::hang),
    case("rolling", "restarts one after another", no_preparation, processes::restarts),
    with_voters(case("lost", "lost directory", no_preparation, operator_errors::lost)),
    with_voters(case("copied", "copied directory", operator_errors::prepare, operator_errors::copied)),
    with_voters(case("exchanged", "two exchanged directories", no_preparation, operator_errors::exchanged)),
    with_voters(case("table", "wrong table of voters", no_preparation, operator_errors::table)),
    with_voters(case("lock", "SIGSTOP of clients with a lock", no_preparation, locks::paused)),
];

fn no_preparation(_: &Isolation, _: &mut GroupConfig) -> Result<(), String> {
    Ok(())
}

/// Runs the cases, in a sandbox if the machine allows one.
///
/// # Errors
///
/// When a check fails, or a program does not build.
pub(crate) fn run(arguments: &FaultsArguments) -> Result<()> {
    if let [dir, programs @ ..] = arguments.sandbox.as_slice() {
        sandbox::initialize()?;
        return run_cases(arguments, dir, programs, Isolation::Sandbox);
    }

    let member = build_optimized(Program::new("raftkv-example", "raftkv"))?;
    let checker = build_optimized(Program::new("dunlin-sim", "dunlin-sim"))?;
    let programs = [member, checker, build(Program::new("interop-nodes", "voter"))?];
    let dir = run_dir("faults");

    match sandbox::probe() {
        Ok(()) => {
            let paths = std::iter::once(&dir).chain(&programs).map(|path| path.display().to_string());
            sandbox::enter(&std::iter::once("--sandbox".to_owned()).chain(paths).collect::<Vec<_>>())?;
        }
        Err(reason) => run_cases(arguments, &dir, &programs, Isolation::Unavailable(reason))?,
    }

    if !arguments.keep {
        fs::remove_dir_all(&dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    }
    Ok(())
}

fn run_cases(
    arguments: &FaultsArguments,
    dir: &Path,
    programs: &[PathBuf],
    isolation: Isolation,
) -> Result<()> {
    let [member, checker, voter] = programs else { anyhow::bail!("programs are missing") };
    let (member, checker, voter) = (member.clone(), checker.clone(), voter.clone());
    let setup = Setup { dir: dir.to_owned(), member, checker, voter, isolation };
    let mut table = Table { heads: ["case", "fault"], rows: Vec::new() };
    for case in &CASES {
        if arguments.only.as_ref().is_none_or(|only| case.name.contains(only.as_str())) {
            writeln!(std::io::stderr(), "{}: {}, {} s", case.name, case.fault, arguments.seconds)?;
            table.rows.push(row(case, &setup, Duration::from_secs(arguments.seconds))?);
        }
    }
    ensure!(!table.rows.is_empty(), "no case has such a name");
    table.print();
    // Cases that the machine does not allow are in the table.
    table.check(true)
}

fn row(case: &Case, setup: &Setup, length: Duration) -> Result<Row> {
    let dir = setup.dir.join(case.name);
    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let mut config = GroupConfig::new(&setup.member, &dir)?;
    if case.uses_voters {
        config.use_voters(&setup.voter);
    }
    if let Err(reason) = (case.prepare)(&setup.isolation, &mut config) {
        return Ok(Row::missing(case.name, case.fault, &reason));
    }
    Ok(Row::new(case.name, case.fault, run_case(case, config, &setup.checker, &dir, length)))
}

/// Injects the fault into a new group with clients, and checks the result.
fn run_case(case: &Case, config: GroupConfig, checker: &Path, dir: &Path, length: Duration) -> Vec<Cell> {
    let history = History::new();

    let result = Group::start(config).and_then(|group| {
        let addrs = group.addrs();
        let mut run = Run { group, history: &history, begin: Instant::now(), length };
        let mut evidence = None;
        history.during(&addrs, || {
            run.sleep_until(0.1);
            evidence = Some((case.inject)(&mut run)?);
            run.sleep_until(1.0);
            Ok(())
        })?;
        let evidence = evidence.ok_or_else(|| anyhow!("the fault was not injected"))?;
        Ok((run.group, evidence))
    });

    match result {
        Ok((group, evidence)) => {
            let checks = checks::check(&group, &history, checker, dir);
            let cells = checks.into_iter().map(|(claim, outcome)| Cell::new(claim, outcome));
            std::iter::once(Cell::new("faults", evidence)).chain(cells).collect()
        }
        Err(error) => {
            let reason = format!("{error:#}; logs of the members: {}", dir.display());
            vec![Cell::new("faults", Outcome::Failed(reason))]
        }
    }
}

impl Run<'_> {
    /// Sleeps until this share of the case's length is over.
    fn sleep_until(&self, share: f64) {
        thread::sleep(self.left_until(share));
    }

    fn left_until(&self, share: f64) -> Duration {
        self.length.mul_f64(share).saturating_sub(self.begin.elapsed())
    }
}
