//! The quick part of the simulation. `cargo xtask sim --stack --seeds 5000` runs more.

use std::collections::BTreeSet;
use std::ops::Range;
use std::process::Command;

use dunlin_sim_stack::{Bug, Job, Report, Totals, run_in_worker};

const PROGRAM: &str = env!("CARGO_BIN_EXE_dunlin-sim-stack");

fn run(job: Job) -> Report {
    run_in_worker(PROGRAM.as_ref(), job).expect("a report")
}

fn run_clean(jobs: impl Iterator<Item = Job>) -> Totals {
    let mut totals = Totals::default();
    for job in jobs {
        let report = run(job);
        assert_eq!(report.error, None, "seed {}:\n{}", job.seed, report.trace.join("\n"));
        totals += report.totals;
    }
    totals
}

fn assert_clean(seeds: Range<u64>) {
    let totals = run_clean(seeds.map(Job::new));
    let counts = [
        totals.answers,
        totals.pushes,
        totals.resumes,
        totals.notices,
        totals.saves,
        totals.values,
        totals.secrets,
        totals.items,
        totals.sent_items,
        totals.appends,
        totals.logouts,
        totals.events,
    ];
    assert!(!counts.contains(&0), "a kind of event has never occurred: {totals:?}");
}

#[test]
fn all_promises_hold_for_the_first_seeds() {
    assert_clean(0..10);
}

#[test]
#[ignore = "slow: runs in CI"]
fn all_promises_hold_for_further_seeds() {
    assert_clean(10..20);
}

#[test]
#[ignore = "slow: runs in CI"]
fn a_slow_or_half_broken_part_harms_only_its_own_work() {
    let totals = run_clean((20..).map(Job::new).filter(|job| job.has_trouble()).take(6));
    assert!(totals.probes > 1_000, "{totals:?}");
}

#[test]
#[ignore = "slow: runs in CI"]
fn no_client_notices_that_all_nodes_are_replaced_with_either_registry() {
    for has_log in [false, true] {
        let jobs = (20..).map(Job::new).filter(|job| job.replaces_nodes() && job.has_log() == has_log);
        assert!(run_clean(jobs.take(2)).resumes > 0);
    }
}

/// Compares each run of a series with the replay of its seed by a command with another environment.
fn assert_repeated(seeds: Range<u64>) {
    let mut traces = BTreeSet::new();
    for seed in seeds {
        let trace = run(Job::new(seed).traced()).trace.join("\n");
        let mut replay = Command::new(PROGRAM);
        replay.arg(format!("--seed={seed}")).env("PADDING", "x".repeat(5_000));
        let replay = String::from_utf8(replay.output().expect("a replay").stdout).expect("a text");
        let (replay, _result) = replay.rsplit_once("\nseed ").expect("a trace and a result");
        let difference = trace.lines().zip(replay.lines()).find(|(first, second)| first != second);
        assert!(trace == replay, "seed {seed} does not repeat: {difference:#?}");
        assert!(trace.lines().count() > 100 && traces.insert(trace), "seed {seed} has no run of its own");
    }
}

#[test]
#[cfg_attr(not(seeds_repeat), ignore = "seeds do not repeat on this system")]
fn a_seed_gives_the_same_trace_twice() {
    assert_repeated(100..103);
}

#[test]
#[ignore = "slow: runs in CI"]
fn a_hundred_seeds_give_the_same_trace_twice() {
    assert_repeated(0..100);
}

/// `cargo xtask sim --stack --catalogue` searches for all.
#[test]
fn frequent_bugs_are_found() {
    for bug in [Bug::BroadcastSkipped, Bug::IdIgnored] {
        assert!(bug.find(PROGRAM.as_ref(), 0).unwrap().is_some(), "{bug} is not found");
    }
}
