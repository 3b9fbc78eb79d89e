//! The simulation of the whole stack on the command line. `cargo xtask sim --stack` runs it.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "it is the output of this program")]

use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;
use std::{env, io, iter, thread};

use clap::{Parser, ValueEnum as _};
use dunlin_sim_stack::{Bug, CellJob, Job, Report, Sabotage, Totals, check_repeatable, run_in_worker, work};

/// Simulate clusters with sessions, logins, rooms and channels.
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of seeds to run.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Run only this seed, and print its trace. RUST_LOG selects the logs of the nodes.
    #[arg(long, conflicts_with_all = ["seeds", "from"])]
    seed: Option<u64>,
    /// Skip the seeds without a slow or half-broken part.
    #[arg(long, conflicts_with = "seed")]
    troubles: bool,
    /// Skip the seeds that do not replace all nodes.
    #[arg(long, conflicts_with_all = ["seed", "troubles", "catalogue"])]
    replacements: bool,
    /// Plant this bug of the catalogue.
    #[arg(long)]
    bug: Option<Bug>,
    /// Search for each bug of the catalogue.
    #[arg(long, conflicts_with_all = ["seeds", "seed", "bug", "errors", "threads", "troubles"])]
    catalogue: bool,
    /// Run the grid's cells whose names contain one of these texts, or all. For a single cell, also print the
    /// histories of the clients that failed, or the trace of a failed `outage/` cell.
    #[arg(long, num_args = 0.., value_name = "TEXT", conflicts_with_all = ["seeds", "seed", "bug", "catalogue"])]
    grid: Option<Vec<String>>,
    /// Plant this bug in the grid.
    #[arg(long, requires = "grid")]
    sabotage: Option<Sabotage>,
    /// Stop after this many seeds with an error.
    #[arg(long, default_value_t = 1)]
    errors: u64,
    /// Number of seeds that run at the same time; by default one for each core.
    #[arg(long)]
    threads: Option<usize>,
    /// Run the job on the standard input in this process.
    #[arg(long, hide = true, exclusive = true)]
    worker: bool,
}

fn main() -> ExitCode {
    match execute(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether all is well.
fn execute(arguments: &Arguments) -> io::Result<bool> {
    if arguments.worker {
        return work().map(|()| true);
    }
    if let Err(error) = check_repeatable() {
        eprintln!("warning: seeds do not repeat here: cannot turn off address randomization: {error}");
    }
    let program = env::current_exe()?;
    if let Some(texts) = &arguments.grid {
        return Ok(run_grid(&program, texts, arguments));
    }
    match arguments.seed {
        Some(seed) => replay(&program, Job::new(seed).with_bug(arguments.bug).traced()),
        None if arguments.catalogue => run_catalogue(&program, arguments.from),
        None => Ok(run_seeds(&program, arguments)),
    }
}

fn replay(program: &Path, job: Job) -> io::Result<bool> {
    let report = run_in_worker(program, job)?;
    report.trace.iter().try_for_each(|line| writeln!(io::stdout(), "{line}"))?;
    println!("seed {}: {}", job.seed, report.error.as_deref().unwrap_or("no error"));
    println!("ranked matches: {}", report.totals.matches);
    Ok(report.error.is_none())
}

fn run_catalogue(program: &Path, from: u64) -> io::Result<bool> {
    println!("| bug | seed | report |\n|---|---|---|");
    let bugs = Bug::value_variants();
    let mut found = 0;
    for bug in bugs {
        match bug.find(program, from)? {
            Some((seed, error)) => {
                found += 1;
                println!("| {bug} | {seed} | {error:.120} |");
            }
            None => println!("| {bug} | | NOT FOUND |"),
        }
    }
    println!("{found} of {} bugs found", bugs.len());
    Ok(found == bugs.len())
}

fn run_seeds(program: &Path, arguments: &Arguments) -> bool {
    let begin = Instant::now();
    let next = AtomicU64::new(0);
    let errors = AtomicU64::new(0);
    let work = || {
        let mut count = 0_u64;
        let mut totals = Totals::default();
        while errors.load(Ordering::Relaxed) < arguments.errors {
            let index = next.fetch_add(1, Ordering::Relaxed);
            if index >= arguments.seeds {
                break;
            }
            let seed = arguments.from.wrapping_add(index);
            let job = Job::new(seed).with_bug(arguments.bug);
            if (arguments.troubles && !job.has_trouble()) || (arguments.replacements && !job.replaces_nodes())
            {
                continue;
            }

            count += 1;
            let result = run_in_worker(program, job);
            if let Ok(report) = &result {
                totals += report.totals;
            }
            let error = match result {
                Ok(Report { error: None, .. }) => continue,
                Ok(Report { error: Some(error), trace, .. }) => format!("{error}\n  {}", save(seed, &trace)),
                Err(error) => error.to_string(),
            };
            println!("seed {seed}: {error}\n  replay: {}", job.replay_command(program));
            errors.fetch_add(1, Ordering::Relaxed);
        }
        (count, totals)
    };

    let mut count = 0;
    let mut totals = Totals::default();
    for done in on_threads(arguments, &work) {
        count += done.0;
        totals += done.1;
    }

    let errors = errors.into_inner();
    let Totals { answers: responses, pushes, resumes, notices, saves, values, items, resets, .. } = totals;
    let Totals { appends, sent_items, logouts, probes, visits, events, .. } = totals;
    println!(
        "{count} seeds in {:.1} s, {errors} with an error; {responses} answers, {pushes} pushes, {resumes} resumes, {notices} notices of a \
         loss, {saves} saves, {values} synchronized values, {items} items ({sent_items} of clients), \
         {appends} stored items, {events} events of readers, {resets} resets, {logouts} logouts, {visits} visits and {probes} probes checked",
        begin.elapsed().as_secs_f64()
    );
    println!("ranked matches: {}", totals.matches);
    println!("nano clients: {} trips and {} losses", totals.plain_trips, totals.plain_losses);
    errors == 0
}

fn run_grid(program: &Path, texts: &[String], arguments: &Arguments) -> bool {
    let mut names = CellJob::names();
    names.retain(|name| texts.is_empty() || texts.iter().any(|text| name.contains(text)));
    let begin = Instant::now();
    let next = AtomicUsize::new(0);

    let fails = |name: &&String| {
        let result = CellJob { name: (*name).clone(), sabotage: arguments.sabotage }.run(program);
        let violations = match result {
            Ok(violations) => violations,
            Err(error) => {
                println!("{name}: {error}");
                return true;
            }
        };
        for violation in &violations {
            print!(
                "{name}: {}\n{}",
                violation.summary,
                if names.len() == 1 { &violation.history } else { "" }
            );
        }
        !violations.is_empty()
    };

    let work = || iter::from_fn(|| names.get(next.fetch_add(1, Ordering::Relaxed))).filter(fails).count();
    let failed: usize = on_threads(arguments, &work).into_iter().sum();
    println!("{} cells in {:.1} s, {failed} with an error", names.len(), begin.elapsed().as_secs_f64());
    failed == 0 && !names.is_empty()
}

/// Runs `work` on each of the requested threads, and returns their results.
fn on_threads<T: Send>(arguments: &Arguments, work: &(impl Fn() -> T + Sync)) -> Vec<T> {
    let cores = || thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        let threads: Vec<_> =
            (0..arguments.threads.unwrap_or_else(cores)).map(|_| scope.spawn(work)).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("the simulation itself does not panic"))
            .collect()
    })
}

/// Writes a trace to a file, and returns a sentence that names it.
fn save(seed: u64, trace: &[String]) -> String {
    let path = env::temp_dir().join(format!("dunlin-sim-stack-{seed}.txt"));
    match std::fs::write(&path, trace.join("\n") + "\n") {
        Ok(()) => format!("the trace is in {}", path.display()),
        Err(error) => format!("cannot write the trace to {}: {error}", path.display()),
    }
}
