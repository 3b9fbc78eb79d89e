//! The seeds of `seeds.txt`, and tests of the simulation itself. `cargo xtask sim --stack` runs other seeds.

use std::collections::BTreeSet;
use std::ops::Range;
use std::process::Command;

use dunlin_sim_stack::{Bug, Job, Report, Totals, run_in_worker};

const PROGRAM: &str = env!("CARGO_BIN_EXE_dunlin-sim-stack");

fn run(job: Job) -> Report {
    let report = run_in_worker(PROGRAM.as_ref(), job);
    report.map_err(|error| format!("{error}; replay: {}", replay_command(job))).expect("a report")
}

fn replay_command(job: Job) -> String {
    job.replay_command(PROGRAM.as_ref())
}

fn listed_jobs() -> Vec<Job> {
    let lines = include_str!("../seeds.txt").lines();
    let seeds =
        lines.filter_map(|line| line.split('#').next()).map(str::trim).filter(|seed| !seed.is_empty());
    seeds.map(|seed| Job::new(seed.parse().expect("a line begins with a seed"))).collect()
}

/// A run in which nothing happens is clean too, so this also checks what the runs have exercised.
#[test]
fn the_listed_seeds_are_clean_and_cover_each_kind_of_event() {
    let (mut totals, mut failures) = (Totals::default(), Vec::new());
    let (mut trouble_count, mut replaced_with_log) = (0, BTreeSet::new());
    for job in listed_jobs() {
        let report = run(job);
        if let Some(error) = report.error {
            failures.push(format!("seed {}: {error}\n  replay: {}", job.seed, replay_command(job)));
        }
        if job.replaces_nodes() && report.totals.resumes > 0 {
            replaced_with_log.insert(job.has_log());
        }
        trouble_count += u64::from(job.has_trouble());
        totals += report.totals;
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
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
        totals.plain_trips,
        totals.plain_losses,
        totals.matches.confirmations,
        totals.matches.deadlines,
        totals.matches.wakes,
        totals.matches.last_states,
    ];
    assert!(!counts.contains(&0), "a kind of event has never occurred: {totals:?}");
    assert!(totals.probes > 1_000, "{trouble_count} runs with a trouble have too few probes: {totals:?}");
    assert_eq!(replaced_with_log.len(), 2, "sessions must outlive all nodes with each kind of registry");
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
#[ignore = "needs minutes: runs alone"]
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
