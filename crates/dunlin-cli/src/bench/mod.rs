//! `dunlin bench`: measures a server under load.
//!
//! `clients.rs` connects the clients, `load.rs` runs their workload, and `ticker.rs` wakes them when requests
//! are due. Pure: `plan.rs`, `schedule.rs`, `counts.rs`, `report.rs` and `chart.rs`.
//!
//! Invariants: memory is bounded by the number of clients and in-flight requests. Every sent request is
//! counted as completed or lost. Targeting another machine requires `--own-target`.

mod args;
mod chart;
mod clients;
mod counts;
mod load;
mod plan;
mod report;
mod schedule;
#[cfg(test)]
mod tests;
mod ticker;

use std::io::{IsTerminal as _, Write, stderr, stdin};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use dunlin_net::masked_url;
use dunlin_node::cli::OutputClosed;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

pub(crate) use self::args::BenchArgs;
use self::args::Kind;
use self::clients::Connection;
use self::counts::Counts;
use self::load::Load;
use self::plan::{Plan, check_target};
use self::report::Report;
use crate::client::{Failure, body};

/// Interval between progress updates.
const PROGRESS_STEP: Duration = Duration::from_millis(200);

/// Cap on the default thread count. More threads would take CPU time from a server on the same machine.
const THREADS_DEFAULT_MAX: usize = 4;

const UNOPTIMIZED: &str = "this is a debug build of dunlin, so it may be slower than the server; for \
                           accurate results, install it without `--debug`";

/// Runs the load, and prints the report.
pub(crate) fn run(args: &BenchArgs, out: &mut impl Write) -> Result<ExitCode> {
    let is_json = args.target.json;
    let plan = match plan(args) {
        Ok(plan) => plan,
        Err(failure) => return failure.report(is_json, &mut stderr()),
    };

    // The quick start installs such a build.
    if cfg!(debug_assertions) && stderr().is_terminal() {
        writeln!(stderr(), "warning: {UNOPTIMIZED}").context(OutputClosed)?;
    }
    clients::make_room(plan.clients)?;

    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let threads = args.threads.map_or(cores.min(THREADS_DEFAULT_MAX), usize::from);
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime =
        builder.worker_threads(threads).enable_all().build().context("cannot start the async runtime")?;

    let (plan, counts) = match runtime.block_on(measure(args, plan, threads))? {
        Ok(measured) => measured,
        Err(failure) => return failure.report(is_json, &mut stderr()),
    };

    let report = Report { url: &masked_url(&args.target.url), plan: &plan, counts: &counts };
    let written = if is_json { writeln!(out, "{}", report.json()) } else { write!(out, "{report}") };
    written.context(OutputClosed)?;
    Ok(if report.is_whole() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn plan(args: &BenchArgs) -> Result<Plan, Failure> {
    let body = body::given(&args.body, args.raw, stdin().lock()).map_err(|error| Failure::body(&error))?;
    let plan = Plan::new(args, body).map_err(Failure::input)?;
    check_target(args).map_err(Failure::input)?;
    Ok(plan)
}

/// Connects the clients and runs the plan. Returns the plan, which is shorter after an interrupt, and the
/// counts. The inner error means that the clients cannot connect.
async fn measure(args: &BenchArgs, plan: Plan, threads: usize) -> Result<Result<(Plan, Counts), Failure>> {
    let progress = progress(plan.clients.into(), "connecting  {bar:30} {pos} of {len} clients");
    let target = match args.target.prepared() {
        Ok(target) => target,
        Err(failure) => return Ok(Err(failure)),
    };

    let members = clients::connect(&target, plan.clients, args.connect_rate, &progress).await?;
    progress.finish_and_clear();
    let members = match members {
        Ok(members) => members,
        Err(failure) => return Ok(Err(failure)),
    };

    let load = Arc::new(Load::new(plan, threads)?);
    let ticker = ticker::start(Arc::downgrade(&load))?;
    let mut running = JoinSet::new();
    for (index, Connection { client, pushes }) in members.into_iter().enumerate() {
        running.spawn(Arc::clone(&load).run(index, Connection { client, pushes }));
    }

    let end = u64::try_from(load.plan.end().as_millis()).unwrap_or(u64::MAX);
    let progress = self::progress(end, "measuring   {bar:20} {wide_msg}");
    let showing = tokio::spawn(show(Arc::clone(&load), progress.clone()));
    let mut interrupts = signal(SignalKind::interrupt()).context("cannot install signal handlers")?;

    loop {
        tokio::select! {
            ended = running.join_next() => match ended {
                Some(ended) => ended.context("a client panicked")?,
                None => break,
            },
            Some(()) = interrupts.recv() => {
                if load.interrupt().is_err() {
                    anyhow::bail!("interrupted while waiting for the last responses");
                }
            }
        }
    }

    showing.abort();
    progress.finish_and_clear();
    let plan = load.plan.until(load.end());
    let counts = load.counts()?;
    // The ticker has only a weak reference, so this ends it even after an interrupt.
    drop(load);
    if ticker.join().is_err() {
        anyhow::bail!("the scheduler thread panicked");
    }
    Ok(Ok((plan, counts)))
}

/// Updates the progress bar.
async fn show(load: Arc<Load>, progress: ProgressBar) {
    while !progress.is_hidden() {
        tokio::time::sleep(PROGRESS_STEP).await;
        let passed = load.begin.elapsed();
        progress.set_position(u64::try_from(passed.as_millis()).unwrap_or(u64::MAX));

        let Ok(counts) = load.counts() else { return };
        let stage = match passed {
            passed if passed < load.plan.warmup => "warm-up",
            passed if passed < load.plan.end() => "so far",
            _ => "waiting for the last responses",
        };
        let lost = counts.lost();
        let Counts { sent, responses, dropped, .. } = counts;
        progress.set_message(match load.plan.kind {
            Kind::Request => format!("{stage}: {sent} sent, {responses} completed, {lost} lost"),
            Kind::Notify => format!("{stage}: {sent} sent"),
            Kind::Idle => format!("{stage}: {dropped} clients dropped"),
        });
    }
}

/// A progress bar on standard error, hidden if that is not a terminal.
fn progress(len: u64, template: &str) -> ProgressBar {
    let bar = ProgressBar::new(len);
    match ProgressStyle::with_template(template) {
        Ok(style) => bar.with_style(style.progress_chars("#> ")),
        Err(_) => bar,
    }
}
