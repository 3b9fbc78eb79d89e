//! The round-trip time of heartbeats during a constant rate of appends.

use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::appends::{Log, Shape};
use super::sender::{Sender, SenderPlan};
use crate::report::{self, Report};

/// Time between two heartbeats, each with a burst of appends.
const PERIOD: Duration = Duration::from_millis(5);

/// Timeout for the last responses.
const PATIENCE: Duration = Duration::from_secs(2);

/// Options of the load.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct HeartbeatsPlan {
    #[command(flatten)]
    shape: Shape,
    /// Appends per second.
    #[arg(long)]
    rate: u64,
    /// Number of measured heartbeats.
    #[arg(long, default_value_t = 500)]
    heartbeats: u64,
}

/// Runs the load and returns the report.
///
/// # Errors
///
/// When the receiver does not respond.
pub async fn run(plan: &SenderPlan, heartbeats: HeartbeatsPlan) -> Result<Report> {
    let mut sender = Sender::start(plan).await?;
    let mut log = Log::new(heartbeats.shape);
    let origin = Instant::now();
    let burst = heartbeats.rate * u64::try_from(PERIOD.as_millis())? / 1000;

    let mut ticks = interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut times_ns = report::times()?;
    let (mut sent, mut responses) = (0, 0);

    while responses < heartbeats.heartbeats {
        tokio::select! {
            _ = ticks.tick(), if sent < heartbeats.heartbeats => {
                sender.transport.send((0..burst).map(|_| log.next()));
                let now_ns = u64::try_from(origin.elapsed().as_nanos())?;
                sender.heartbeat(Bytes::copy_from_slice(&now_ns.to_be_bytes()));
                sent += 1;
            }
            echo = timeout(PATIENCE, sender.echo()) => {
                let Ok(Some(echo)) = echo else { break };
                // Responses to the first heartbeats, which only established the streams, are empty.
                let Ok(sent_ns) = <[u8; 8]>::try_from(&echo[..]) else { continue };
                let now_ns = u64::try_from(origin.elapsed().as_nanos())?;
                times_ns.saturating_record(now_ns.saturating_sub(u64::from_be_bytes(sent_ns)));
                responses += 1;
            }
        }
    }

    let counted = sender.finish(log.appends).await?;
    let mut report = Report { ops: Some(responses), ..Report::default() };
    report.set_times(&times_ns);
    report.lost = Some(sent - responses + log.appends - counted.appends);
    report.wrong = Some(counted.wrong);
    Ok(report)
}
