//! Many requests at the same time, by a client with a limited number of connections.
//!
//! Each response contains the number of accepted connections, so one more request at the end returns the total.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use tokio::task::JoinSet;

use super::clients::{Client, Session};
use crate::kernel::Meter;
use crate::report::{self, Report};

/// Options of the load.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct WavePlan {
    /// Number of requests that are sent at the same time.
    #[arg(long, default_value_t = 2000)]
    pub requests: usize,
}

/// Runs the load and returns the report.
///
/// # Errors
///
/// When a response contains no number of connections, or processor time cannot be read.
pub async fn run(client: impl Client, meter: Meter, plan: WavePlan) -> Result<Report> {
    let mut last = client.session().await?;
    let (cpu_before, begin) = (meter.cpu()?, Instant::now());
    let mut tasks = JoinSet::new();
    for _ in 0..plan.requests {
        tasks.spawn(work(client.session().await?));
    }

    let mut times_ns = report::times()?;
    let (mut lost, mut wrong) = (0, 0);
    while let Some(response) = tasks.join_next().await {
        match response? {
            Ok((body, time)) => {
                wrong += u64::from(count(&body).is_none());
                times_ns.saturating_record(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
            }
            Err(_) => lost += 1,
        }
    }

    let (elapsed, cpu_ns) = (begin.elapsed(), meter.cpu()?.since(&cpu_before));
    let connections = count(&last.get().await?).context("the server did not count its connections")?;

    let mut report = Report { connections: Some(connections), ..Report::default() };
    report.set_client_cost(times_ns.len(), elapsed, cpu_ns);
    report.set_times(&times_ns);
    report.total_ms = Some(elapsed.as_secs_f64() * 1000.0);
    report.lost = Some(lost);
    report.wrong = Some(wrong);
    Ok(report)
}

async fn work(mut session: impl Session) -> Result<(Bytes, Duration)> {
    let sent_at = Instant::now();
    Ok((session.get().await?, sent_at.elapsed()))
}

fn count(body: &[u8]) -> Option<usize> {
    std::str::from_utf8(body).ok()?.parse().ok()
}
