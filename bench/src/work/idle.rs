//! Idle: the memory of connections without traffic, first after the handshake, then after an echo of 16 KiB.
//!
//! Some hundred connections are opened first and stay open: memory that a server allocates once is then in the baseline, and measured connections cannot
//! use memory that others have freed.

use std::ops::Range;
use std::time::Duration;

use anyhow::Result;

use super::tour::tour;
use crate::dialect::{BODY_LEN, echo_body};
use crate::engine::Engine;
use crate::kernel::Meters;
use crate::report::{Report, growth_per};
use crate::work::echo::ROUTE;

const BIG_LEN: usize = 16 * 1024;
/// Connections before the baseline that echo 16 KiB: enough to allocate the shared buffers of a server, but so few that their own buffers, once freed, are
/// not used by the measured connections.
const BIG_WARM_UP: usize = 8;

/// Options of the load.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct IdlePlan {
    /// Connections.
    #[arg(long, default_value_t = 1000)]
    pub connections: usize,
    /// Number of connections before the baseline, which stay open.
    #[arg(long, default_value_t = 200)]
    pub warm_up: usize,
    /// Time before memory is read.
    #[arg(long, default_value_t = 1000)]
    pub settle_ms: u64,
}

/// Runs the load and returns the report.
///
/// # Errors
///
/// When a connection cannot be opened, a response is missing, or memory cannot be read.
pub fn run(engine: &mut Engine, meters: &Meters, plan: IdlePlan) -> Result<Report> {
    let settle = Duration::from_millis(plan.settle_ms);
    let (warm_up, all) = (plan.warm_up, plan.warm_up + plan.connections);

    engine.open(warm_up)?;
    let mut wrong = echo(engine, 0..warm_up, BODY_LEN)?;
    wrong += echo(engine, 0..warm_up.min(BIG_WARM_UP), BIG_LEN)?;
    rest(engine, settle)?;
    let base = meters.rss()?;

    engine.open(plan.connections)?;
    rest(engine, settle)?;
    let fresh = meters.rss()?;

    wrong += echo(engine, warm_up..all, BIG_LEN)?;
    rest(engine, settle)?;
    let after = meters.rss()?;

    let count = u64::try_from(plan.connections)?;
    Ok(Report {
        connections: Some(engine.open_count() - warm_up),
        failed: engine.failed_count(),
        wrong: Some(wrong),
        bytes_per_conn_fresh: Some(growth_per(base, fresh, count)),
        bytes_per_conn_after16k: Some(growth_per(base, after, count)),
        ..Report::default()
    })
}

fn rest(engine: &mut Engine, settle: Duration) -> Result<()> {
    engine.run_for(&mut crate::engine::NoJob, settle)
}

/// Sends an echo over every connection of the range, and counts wrong responses.
fn echo(engine: &mut Engine, range: Range<usize>, body_len: usize) -> Result<u64> {
    tour(engine, range, ROUTE, |conn| {
        let mut body = echo_body(conn, 0).to_vec();
        body.resize(body_len, b'x');
        body
    })
}
