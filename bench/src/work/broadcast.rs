//! Broadcast: one connection requests messages to a group, and every member counts them.
//!
//! A round ends when every member has all messages, or after a time without a delivery; the missing ones are lost.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::dialect::{Outbox, kind};
use crate::engine::{Engine, Job};
use crate::inbound::Inbound;
use crate::kernel::Meters;
use crate::report::{self, Report};

/// Route of the request that makes its session a member of the group.
const JOIN_ROUTE: &str = "Bench.Join";
/// Route of the request that starts a burst: count (u32) and first sequence number (u64), little-endian.
const BURST_ROUTE: &str = "Bench.Burst";
const JOINS_AT_ONCE: usize = 64;

/// Options of the load.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct BroadcastPlan {
    /// Number of members.
    #[arg(long, default_value_t = 1000)]
    pub members: usize,
    /// Messages of a round, which are sent without a pause.
    #[arg(long, default_value_t = 1)]
    pub burst: u32,
    /// Number of measured rounds, after a first one that is not measured.
    #[arg(long, default_value_t = 10)]
    pub rounds: u64,
    /// Time without a delivery after which a round ends.
    #[arg(long, default_value_t = 1000)]
    pub silence_ms: u64,
}

#[derive(Debug, Clone, Default)]
struct Member {
    /// The next expected sequence number.
    next: u64,
}

/// The state of a broadcast run.
#[derive(Debug)]
struct Progress {
    members: Vec<Member>,
    delivered: u64,
    wrong: u64,
    replies: u64,
    last_delivery: Instant,
}

/// Runs the load and returns the report.
///
/// # Errors
///
/// When a connection cannot be opened, a member cannot join, or processor time cannot be read.
pub fn run(engine: &mut Engine, meters: &Meters, plan: BroadcastPlan) -> Result<Report> {
    let mut progress = Progress {
        members: vec![Member::default(); plan.members],
        delivered: 0,
        wrong: 0,
        replies: 0,
        last_delivery: Instant::now(),
    };

    engine.open(plan.members + 1)?;
    join_all(engine, &mut progress)?;

    // The first round warms up.
    play(engine, &mut progress, plan, 0)?;

    let (delivered_before, cpu_before) = (progress.delivered, meters.cpu()?);
    let mut times_ns = report::times()?;
    let mut elapsed = Duration::ZERO;
    for number in 1..=plan.rounds {
        let took = play(engine, &mut progress, plan, number)?;
        times_ns.saturating_record(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
        elapsed += took;
    }

    let cpu_ns = meters.cpu_since(&cpu_before)?;
    let delivered = progress.delivered - delivered_before;
    let sent = u64::try_from(plan.members)? * u64::from(plan.burst) * plan.rounds;

    let mut report =
        Report { connections: Some(plan.members), failed: engine.failed_count(), ..Report::default() };
    report.set_server_costs(delivered, elapsed, &cpu_ns);
    report.set_times(&times_ns);
    report.lost = Some(sent.saturating_sub(delivered));
    report.wrong = Some(progress.wrong);
    Ok(report)
}

/// Adds all connections but the last one to the group, a few at a time.
fn join_all(engine: &mut Engine, progress: &mut Progress) -> Result<()> {
    let is_raw = engine.dialect.is_raw;
    let mut asked = 0;
    let goal = progress.members.len();
    let mut last_progress = (0, Instant::now());

    while progress.replies < u64::try_from(goal)? {
        while asked < goal && u64::try_from(asked)? < progress.replies + u64::try_from(JOINS_AT_ONCE)? {
            engine.send(asked, |out| {
                if is_raw {
                    out.put_packet(kind::RAW_JOIN, &[], &[]);
                } else {
                    out.put_request(0, JOIN_ROUTE, b"{}");
                }
            });
            asked += 1;
        }

        engine.turn(progress, Duration::from_millis(50))?;
        if progress.replies != last_progress.0 {
            last_progress = (progress.replies, Instant::now());
        }
        ensure!(
            last_progress.1.elapsed() < Duration::from_secs(5),
            "{} of {goal} joins were answered",
            progress.replies
        );
    }
    Ok(())
}

/// Runs a round. Returns the time from the request to the last delivery.
fn play(engine: &mut Engine, progress: &mut Progress, plan: BroadcastPlan, number: u64) -> Result<Duration> {
    let first = number * u64::from(plan.burst);
    let mut request = plan.burst.to_le_bytes().to_vec();
    request.extend_from_slice(&first.to_le_bytes());
    let is_raw = engine.dialect.is_raw;
    let driver = plan.members;
    let goal = progress.delivered + u64::try_from(plan.members)? * u64::from(plan.burst);

    let begin = Instant::now();
    progress.last_delivery = begin;
    engine.send(driver, |out| {
        if is_raw {
            out.put_packet(kind::RAW_BURST, &[], &request);
        } else {
            out.put_request(number, BURST_ROUTE, &request);
        }
    });

    let silence = Duration::from_millis(plan.silence_ms);
    while progress.delivered < goal && progress.last_delivery.elapsed() < silence {
        engine.turn(progress, Duration::from_millis(20))?;
    }
    Ok(progress.last_delivery.duration_since(begin))
}

impl Job for Progress {
    fn packet(&mut self, conn: usize, packet: Inbound<'_>, now: Instant, _out: &mut Outbox<'_>) {
        match packet {
            Inbound::Push(body) => {
                let sequence = body.first_chunk::<8>().map(|bytes| u64::from_le_bytes(*bytes));
                let (Some(member), Some(sequence)) = (self.members.get_mut(conn), sequence) else {
                    self.wrong += 1;
                    return;
                };
                if sequence < member.next {
                    self.wrong += 1;
                    return;
                }
                member.next = sequence + 1;
                self.delivered += 1;
                self.last_delivery = now;
            }
            Inbound::Reply { .. } | Inbound::Steered => self.replies += 1,
            Inbound::Handshake(_) | Inbound::Heartbeat | Inbound::Received => self.wrong += 1,
        }
    }
}
