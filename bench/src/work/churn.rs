//! Churn: rounds of connections that are opened and closed. Memory that remains is a leak.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::engine::{Engine, NoJob};
use crate::kernel::Meters;
use crate::report::{Report, growth_per};

/// Options of the load.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct ChurnPlan {
    /// Connections of a round.
    #[arg(long, default_value_t = 10_000)]
    pub connections: usize,
    /// Rounds.
    #[arg(long, default_value_t = 10)]
    pub rounds: u8,
    /// Time before memory is read.
    #[arg(long, default_value_t = 300)]
    pub settle_ms: u64,
}

/// Runs the load and returns the report. Memory is compared between the end of the first round and that of the last one.
///
/// # Errors
///
/// When a connection cannot be opened, or memory cannot be read.
pub fn run(engine: &mut Engine, meters: &Meters, plan: ChurnPlan) -> Result<Report> {
    let cpu_before = meters.cpu()?;
    let mut opening = Duration::ZERO;
    let mut rss = Vec::new();

    for round in 0..plan.rounds {
        // Ports of closed connections are in TIME_WAIT, so another loopback address is used.
        engine.set_source(2 + round % 200);
        let begin = Instant::now();
        engine.open(plan.connections)?;
        opening += begin.elapsed();
        engine.close_all();
        engine.run_for(&mut NoJob, Duration::from_millis(plan.settle_ms))?;
        rss.push(meters.rss()?);
    }

    let cpu_ns = meters.cpu_since(&cpu_before)?;
    let per_round = u64::try_from(plan.connections)?;
    let mut report =
        Report { connections: Some(plan.connections), failed: engine.failed_count(), ..Report::default() };
    report.set_server_costs(per_round * u64::from(plan.rounds), opening, &cpu_ns);
    if let [first, .., last] = rss[..] {
        let closed = per_round * u64::from(plan.rounds - 1);
        report.bytes_per_closed = Some(growth_per(first, last, closed));
    }
    report.rss_kib_by_round = rss.iter().map(|bytes| bytes / 1024).collect();
    Ok(report)
}
