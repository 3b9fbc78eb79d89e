//! Members: the memory of clients that are in one group each, while they are idle or get pushes at a steady rate.
//!
//! As in `idle.rs`, the first clients are part of the baseline. Connection 0 is in no group, and requests the pushes.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::tour::tour;
use crate::dialect::Outbox;
use crate::engine::{Engine, Job};
use crate::inbound::Inbound;
use crate::kernel::Meters;
use crate::report::{Report, float, growth_per};

/// Route of the request that adds its session to the group whose number is the body.
const ENTER_ROUTE: &str = "Bench.Enter";
/// Route of the request that sends a push to each group whose number is below the body.
const TICK_ROUTE: &str = "Bench.Tick";
/// Time between two pushes to a playing client.
const TICK: Duration = Duration::from_millis(50);
/// Ticks between two readings of the memory.
const TICKS_PER_READING: u32 = 4;

/// Options of the load.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct MembersPlan {
    /// Number of measured clients.
    #[arg(long, default_value_t = 1000)]
    pub connections: usize,
    /// Number of clients before the baseline, which stay connected.
    #[arg(long, default_value_t = 200)]
    pub warm_up: usize,
    /// Members of each group.
    #[arg(long, default_value_t = usize::MAX)]
    pub group_size: usize,
    /// Each group gets 20 pushes a second.
    #[arg(long)]
    pub playing: bool,
    /// Time in which the highest memory is taken.
    #[arg(long, default_value_t = 1000)]
    pub duration_ms: u32,
}

/// Counts of one measurement.
#[derive(Debug, Default)]
struct Phase {
    sent: u64,
    delivered: u64,
    wrong: u64,
    elapsed: Duration,
    memory_max: u64,
}

/// Runs the load and returns the report. Its rate is the pushes that each client got in a second.
///
/// # Errors
///
/// When a connection cannot be opened or is lost, a response is missing, or memory cannot be read.
pub fn run(engine: &mut Engine, meters: &Meters, plan: MembersPlan) -> Result<Report> {
    engine.open(1)?;
    let base = add_and_measure(engine, meters, plan, plan.warm_up)?;
    let all = add_and_measure(engine, meters, plan, plan.connections)?;
    ensure!(engine.failed_count() == 0, "{} connections were lost", engine.failed_count());
    let members = u64::try_from(plan.warm_up + plan.connections)?;
    Ok(Report {
        connections: Some(plan.connections),
        wrong: Some(base.wrong + all.wrong),
        lost: Some(all.sent.saturating_sub(all.delivered)),
        rate: Some(float(all.delivered) / float(members) / all.elapsed.as_secs_f64()),
        bytes_per_member: Some(growth_per(base.memory_max, all.memory_max, u64::try_from(plan.connections)?)),
        ..Report::default()
    })
}

/// Adds `count` members, and then reads the memory for the duration of the plan.
fn add_and_measure(engine: &mut Engine, meters: &Meters, plan: MembersPlan, count: usize) -> Result<Phase> {
    let first = engine.open_count();
    engine.open(count)?;
    let group_of = |conn: usize| (conn - 1) / plan.group_size;
    let wrong = tour(engine, first..first + count, ENTER_ROUTE, |conn| group_of(conn).to_string().into())?;

    let members = first + count - 1;
    let groups = members.div_ceil(plan.group_size).to_string();
    let (mut phase, begin) = (Phase { wrong, ..Phase::default() }, Instant::now());

    for tick in 0..plan.duration_ms.div_ceil(u32::try_from(TICK.as_millis())?) {
        if plan.playing {
            engine.send(0, |out| out.put_request(tick.into(), TICK_ROUTE, groups.as_bytes()));
            phase.sent += u64::try_from(members)?;
        }
        engine.run_for(&mut phase, (TICK * (tick + 1)).saturating_sub(begin.elapsed()))?;
        // A slow server lowers the rate, so that its queues are not measured.
        while phase.delivered < phase.sent && engine.failed_count() == 0 {
            engine.turn(&mut phase, TICK)?;
        }
        if tick % TICKS_PER_READING == 0 {
            phase.memory_max = phase.memory_max.max(meters.anonymous()?);
        }
    }

    phase.elapsed = begin.elapsed();
    Ok(phase)
}

impl Job for Phase {
    fn packet(&mut self, _conn: usize, packet: Inbound<'_>, _now: Instant, _out: &mut Outbox<'_>) {
        self.delivered += u64::from(matches!(packet, Inbound::Push(_)));
    }
}
