//! Requests over open connections: each task sends a request, reads the response, and sends the next one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::clients::{Client, Session};
use crate::kernel::Meter;
use crate::report::{self, Report};

/// Body of every response.
pub const BODY: &[u8] = b"hello";

/// Options of the load.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct SteadyPlan {
    /// Number of tasks.
    #[arg(long, default_value_t = 16)]
    pub tasks: usize,
    /// Duration of the measurement.
    #[arg(long, default_value_t = 2000)]
    pub duration_ms: u64,
    /// Duration of the load before the measurement.
    #[arg(long, default_value_t = 500)]
    pub warm_up_ms: u64,
}

const WARM_UP: u8 = 0;
const COUNTED: u8 = 1;
const OVER: u8 = 2;

/// Results of a task during the measurement.
#[derive(Debug, Default)]
struct Seen {
    times: Vec<Duration>,
    lost: u64,
    wrong: u64,
}

/// Runs the load and returns the report.
///
/// # Errors
///
/// When a connection cannot be opened or the kernel's figures cannot be read.
pub async fn run(client: impl Client, meter: Meter, plan: SteadyPlan) -> Result<Report> {
    let phase = Arc::new(AtomicU8::new(WARM_UP));
    let mut tasks = JoinSet::new();
    for _ in 0..plan.tasks {
        tasks.spawn(work(client.session().await?, phase.clone()));
    }

    sleep(Duration::from_millis(plan.warm_up_ms)).await;

    let (cpu_before, begin) = (meter.cpu()?, Instant::now());
    phase.store(COUNTED, Ordering::Release);
    sleep(Duration::from_millis(plan.duration_ms)).await;
    phase.store(OVER, Ordering::Release);
    let (elapsed, cpu_ns) = (begin.elapsed(), meter.cpu()?.since(&cpu_before));

    let mut times_ns = report::times()?;
    let (mut lost, mut wrong) = (0, 0);
    while let Some(seen) = tasks.join_next().await {
        let seen = seen?;
        lost += seen.lost;
        wrong += seen.wrong;
        for time in seen.times {
            times_ns.saturating_record(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
        }
    }

    let mut report = Report { lost: Some(lost), wrong: Some(wrong), ..Report::default() };
    report.set_client_cost(times_ns.len(), elapsed, cpu_ns);
    report.set_times(&times_ns);
    Ok(report)
}

/// Sends requests until the end. Responses count during the measurement, failures always.
async fn work(mut session: impl Session, phase: Arc<AtomicU8>) -> Seen {
    let mut seen = Seen::default();
    loop {
        let sent_at = Instant::now();
        let response = session.get().await;
        let time = sent_at.elapsed();
        let now = phase.load(Ordering::Acquire);
        match response {
            Ok(body) if body == BODY => {
                if now == COUNTED {
                    seen.times.push(time);
                }
            }
            Ok(_) => seen.wrong += 1,
            Err(_) => {
                seen.lost += 1;
                // Avoids a busy loop when every request fails.
                sleep(Duration::from_millis(1)).await;
            }
        }
        if now == OVER {
            return seen;
        }
    }
}
