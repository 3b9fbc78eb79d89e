//! Finds how many players of `arena.rs` a server holds. An operation is an input with its patch.
//!
//! The search adds rooms until the p99 from an input to its patch exceeds the tick by `MARGIN`, or until
//! the server rejects a room because it is full. `capacity/players.rs` has the clients, `capacity/view.rs`
//! decodes their patches, and `capacity/bare.rs` is the baseline server.

pub mod bare;
mod players;
mod view;

use std::io::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use self::players::Players;
use super::{GamePlan, TICK};
use crate::engine::Engine;
use crate::kernel::{Meter, Meters};
use crate::report::{Capacity, Report, float};

const ROOM_SIZE: usize = 10;
const MARGIN: Duration = Duration::from_millis(10);
/// The search ends after this many slow measurements of one load, because a shared host can stall any one.
const ATTEMPTS: usize = 3;
/// A slow measurement says little about the server if the load generator was late too. The search ends after
/// this many of those.
const LOAD_ATTEMPTS: usize = 6;
/// The load generator is the limit if it uses more of its core, or sends inputs half of [`MARGIN`] late.
const LOAD_SHARE_MAX: f64 = 0.95;

/// Options of the load.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(super) struct CapacityPlan {
    /// Number of rooms at the start.
    #[arg(long)]
    rooms: usize,
    /// The search ends at this number of rooms.
    #[arg(long, default_value_t = 1_500)]
    rooms_max: usize,
    /// Measure only the first number of rooms, and report it whatever its latency.
    #[arg(long)]
    fixed: bool,
    /// Spin between inputs, so that they arrive one by one. A poll's timeout sends a millisecond's at once.
    #[arg(long)]
    spins: bool,
    /// The share of a core that the server can use.
    #[arg(long, default_value_t = 1.0)]
    core_share: f64,
}

/// Runs the search, and reports the largest load that the server held.
pub(super) fn run(
    engine: &mut Engine,
    meters: &Meters,
    game: &GamePlan,
    plan: CapacityPlan,
) -> Result<Report> {
    let mut players = Players::new(engine.dialect.transport, plan.spins)?;
    let mut rooms = plan.rooms;
    let mut held = Default::default();
    let mut failures = 0;
    let mut load_failures = 0;

    while rooms <= plan.rooms_max && failures < ATTEMPTS && load_failures < LOAD_ATTEMPTS {
        if !players.grow(engine, &game.api, rooms)? {
            ensure!(rooms > plan.rooms, "the server is full before it has {rooms} rooms");
            writeln!(std::io::stderr(), "the server is full, and rejects new rooms")?;
            break;
        }

        let (report, step) = measure(engine, meters, game, &mut players)?;
        ensure!(engine.failed_count() == 0, "the server disconnected some of {} players", step.players);
        writeln!(std::io::stderr(), "{step:.2?}, p99_us {:.0?}", report.p99_us)?;

        if plan.fixed {
            held = (report, step);
            load_failures = LOAD_ATTEMPTS * step.load_limited;
            break;
        }

        if report.p99_us.is_some_and(|p99_us| p99_us <= micros(TICK + MARGIN)) {
            rooms = next_rooms(rooms, step.server_share / plan.core_share);
            held = (report, step);
            failures = 0;
            load_failures = 0;
        } else {
            failures += 1 - step.load_limited;
            load_failures += step.load_limited;
        }
    }

    let (lost, wrong) = players.finish(engine, game.patience())?;
    let (report, step): (Report, Capacity) = held;
    let load_limited = usize::from(rooms > plan.rooms_max || load_failures == LOAD_ATTEMPTS);
    let capacity = Some(Capacity { load_limited, ..step });
    Ok(Report { capacity, lost: Some(lost), wrong: Some(wrong), ..report })
}

/// Takes large steps while the server is mostly idle, and steps of 6% near its limit.
fn next_rooms(rooms: usize, busy_share: f64) -> usize {
    (rooms as f64 * (0.5 / busy_share).clamp(1.06, 1.5)).ceil() as usize
}

fn measure(
    engine: &mut Engine,
    meters: &Meters,
    game: &GamePlan,
    players: &mut Players,
) -> Result<(Report, Capacity)> {
    let meters = meters.with_descendants()?;
    let (own, mut pace) = (Meter::new(std::process::id()), players.pace());

    players.play(engine, &mut pace, game.warm_up())?;
    players.delays_ns.reset();
    players.lags_ns.reset();

    let (server_cpu, own_cpu, begin) = (meters.cpu()?, own.cpu()?, Instant::now());
    players.play(engine, &mut pace, game.duration())?;
    let (ops, elapsed) = (players.delays_ns.len(), begin.elapsed());
    players.record_overdue(TICK + MARGIN);
    let (server_ns, own_ns) = (meters.cpu_since(&server_cpu)?.iter().sum(), own.cpu()?.since(&own_cpu));

    let mut report = Report::default();
    report.set_both_costs(ops, elapsed, [own_ns, server_ns]);
    report.set_times(&players.delays_ns);

    // The result says nothing about the server if the load generator was too busy to keep its pace.
    let [server_share, load_share] = [server_ns, own_ns].map(|ns| float(ns) / 1e3 / micros(elapsed));
    let load_lag_us = float(players.lags_ns.value_at_quantile(0.99)) / 1e3;
    let is_saturated = load_share > LOAD_SHARE_MAX && !players.spins;
    let load_limited = usize::from(is_saturated || load_lag_us > micros(MARGIN / 2));

    let step = Capacity {
        players: players.count(),
        server_share,
        server_bytes: meters.rss()?,
        load_share,
        load_lag_us,
        load_limited,
    };
    Ok((report, step))
}

fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}

/// Spins during every other millisecond, forever. With real-time priority, that leaves half of the core to a
/// server, however many threads it has. A cgroup's quota would stall the server until a scheduler tick.
pub fn occupy_half_core() -> ! {
    const HALF: Duration = Duration::from_millis(1);
    loop {
        let begin = Instant::now();
        std::thread::sleep(HALF);
        let end = Instant::now() + begin.elapsed().min(2 * HALF);
        while Instant::now() < end {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_always_grows_and_slows_down_near_the_limit() {
        assert_eq!([0.0, 0.4, 0.5, 1.1].map(|share| next_rooms(100, share)), [150, 125, 106, 106]);
        assert_eq!(next_rooms(1, 1.0), 2);
    }
}
