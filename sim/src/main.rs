//! The simulation on the command line: several seeds, one seed with its trace, or the catalogue of bugs. `cargo xtask sim` runs it, and
//! `cargo xtask faults` uses it to check the histories of clients of real members.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::Context as _;
use clap::Parser;
use dunlin_sim::{Bug, CheckedHistory, Keep, Report, check_registers, find, run};

/// Seeds within which a planted bug has to be found. A timeout would depend on the machine.
const BUG_SEEDS_MAX: u64 = 2_000;

/// Simulate groups of registry members.
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of seeds to run.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Run only this seed, and print its trace.
    #[arg(long, conflicts_with_all = ["seeds", "from"])]
    seed: Option<u64>,
    /// Plant this bug of the catalogue.
    #[arg(long, value_parser = bug_named)]
    bug: Option<Bug>,
    /// Search for each bug of the catalogue.
    #[arg(long)]
    catalogue: bool,
    /// Run no simulation, but check the history in this file for linearizability.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seeds", "from", "seed", "bug", "catalogue"])]
    check: Option<PathBuf>,
}

fn bug_named(name: &str) -> Result<Bug, String> {
    let names = || Bug::ALL.iter().map(|bug| bug.name()).collect::<Vec<_>>().join(", ");
    Bug::named(name).ok_or_else(|| format!("unknown bug; known are {}", names()))
}

fn main() -> ExitCode {
    // A panic is reported with its run.
    std::panic::set_hook(Box::new(|_| {}));
    let arguments = Arguments::parse();
    let is_well = match arguments {
        Arguments { check: Some(file), .. } => check(&file),
        Arguments { catalogue: true, from, .. } => run_catalogue(from),
        Arguments { seed: Some(seed), bug, .. } => replay(seed, bug),
        Arguments { from, seeds, bug, .. } => run_seeds(from..from.saturating_add(seeds), bug),
    };
    if is_well { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

#[expect(clippy::print_stdout, reason = "it is the output of this program")]
fn run_seeds(seeds: std::ops::Range<u64>, bug: Option<Bug>) -> bool {
    let begin = Instant::now();
    let mut count = 0_u64;
    let mut steps = 0;
    let mut messages = 0;
    let mut committed = 0;
    let mut calls = 0;

    for seed in seeds {
        let report = run(seed, bug, Keep::Nothing);
        if report.wrong.is_some() {
            print_wrong(&run(seed, bug, Keep::Last), bug);
            return false;
        }
        count += 1;
        steps += report.steps;
        messages += report.messages;
        committed += report.committed;
        calls += report.calls;
    }

    let took = begin.elapsed().as_secs_f64();
    println!(
        "{count} seeds in {took:.1} s, no error: {:.1} seeds/s, {:.0} steps/s; {steps} steps, {messages} messages, {committed} \
         entries committed, {calls} operations of clients checked",
        count as f64 / took,
        steps as f64 / took,
    );
    true
}

#[expect(clippy::print_stdout, reason = "it is the output of this program")]
fn replay(seed: u64, bug: Option<Bug>) -> bool {
    let report = run(seed, bug, Keep::All);
    report.events.iter().for_each(|event| println!("{event}"));
    println!(
        "seed {seed}: trace {:016x}, {} steps, {} operations of clients",
        report.trace, report.steps, report.calls
    );
    if let Some((checker, text)) = &report.wrong {
        println!("error: {checker}: {text}");
    }
    report.wrong.is_none()
}

#[expect(clippy::print_stdout, reason = "it is the output of this program")]
fn print_wrong(report: &Report, bug: Option<Bug>) {
    println!("the last events:");
    report.events.iter().for_each(|event| println!("{event}"));
    if let Some((checker, text)) = &report.wrong {
        println!("seed {}: error: {checker}: {text}", report.seed);
    }
    let bug = bug.map_or_else(String::new, |bug| format!(" --bug {}", bug.name()));
    println!("complete trace: cargo xtask sim --seed {}{bug}", report.seed);
}

#[expect(clippy::print_stdout, reason = "it is the output of this program")]
fn check(file: &Path) -> bool {
    let read = || std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()));
    match read().and_then(|text| check_registers(&text)) {
        Ok(CheckedHistory { keys, calls, open, open_done, .. }) => {
            println!(
                "{calls} operations on {keys} keys linearizable; {open} puts without a response, {open_done} of them done"
            );
            true
        }
        Err(error) => {
            println!("{error:#}");
            false
        }
    }
}

#[expect(clippy::print_stdout, reason = "it is the output of this program")]
fn run_catalogue(from: u64) -> bool {
    println!("| bug | seeds | seconds | checker | report |\n|---|---|---|---|---|");
    let mut missed = 0;
    for bug in Bug::ALL {
        let found = find(*bug, from, BUG_SEEDS_MAX);
        let (checker, text) = found.by.map_or_else(
            || {
                missed += 1;
                ("NOT FOUND".to_owned(), String::new())
            },
            |(seed, checker, text)| (checker, format!("seed {seed}: {text}")),
        );
        let seconds = found.took.as_secs_f64();
        println!("| {} | {} | {seconds:.2} | {checker} | {text} |", bug.name(), found.seeds);
    }
    println!("{} bugs, {missed} not found", Bug::ALL.len());
    missed == 0
}
