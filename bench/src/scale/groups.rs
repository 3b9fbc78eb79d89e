//! Groups: many groups, many groups of one session, and groups with many members.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::Cost;
use super::gate::{Counted, Gate, ask_all};
use super::others::{Line, Others};
use super::server::ServerPlan;
use crate::engine::Engine;

/// Default time for measuring the delays of others. The gate collects metrics of its groups once a second.
const OBSERVED: Duration = Duration::from_secs(3);
/// Number of broadcasts.
const ROUNDS: usize = 20;
/// Number of members that read, beside those that do not.
const READERS: usize = 100;
/// Bytes of a broadcast to those: together they exceed what the send queue and the kernel keep for a client.
const LARGE_LEN: usize = 500_000;

/// Groups, while metrics and the cluster page are read.
pub(super) fn exist(size: usize) -> Result<Cost> {
    let mut gate = Gate::start(ServerPlan::default())?;
    let rss = gate.meter.rss()?;
    let taken = Duration::from_nanos(gate.line.ask("Scale.make", &size.to_string())?);
    let cost = Cost::new(taken, size).with_bytes(rss, gate.meter.rss()?, size);
    let others = Others::start(gate.addr)?;
    let begin = Instant::now();
    while begin.elapsed() < OBSERVED {
        for path in ["/metrics", "/admin/api/state"] {
            gate.get(path)?;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    Ok(cost.with_others(others.finish()?))
}

/// One session in many groups: it leaves each of them, joins them again, and ends.
pub(super) fn of_one_session(size: usize) -> Result<Cost> {
    let gate = Gate::start(ServerPlan::default())?;
    let mut member = Line::open(gate.addr)?;
    let count = size.to_string();
    member.ask("Scale.join", &count)?;
    let taken = Duration::from_nanos(member.ask("Scale.leave", &count)?);
    member.ask("Scale.join", &count)?;
    let others = Others::start(gate.addr)?;
    std::thread::sleep(OBSERVED / 10);
    drop(member);
    std::thread::sleep(OBSERVED / 3);
    Ok(Cost::new(taken, size).with_others(others.finish()?))
}

/// Members of one group.
pub(super) fn broadcast(size: usize) -> Result<Cost> {
    let mut gate = Gate::start(ServerPlan::default())?;
    let mut clients = gate.clients()?;
    let first = clients.open_count();
    clients.open(size)?;
    ask_all(&mut clients, first..first + size, "Scale.enter", |_| String::new())?;
    cast(&mut gate, &mut clients, size, 32)
}

/// A hundred members that read, and many that never do.
pub(super) fn broadcast_beside_slow_readers(size: usize) -> Result<Cost> {
    let mut gate = Gate::start(ServerPlan::default())?;
    let mut clients = gate.clients()?;
    ask_all(&mut clients, 0..READERS, "Scale.enter", |_| String::new())?;
    let slow = (0..size).map(|_| {
        let mut line = Line::open(gate.addr)?;
        line.ask("Scale.enter", "")?;
        Ok(line)
    });
    let slow = slow.collect::<Result<Vec<_>>>()?;
    let cost = cast(&mut gate, &mut clients, READERS, LARGE_LEN)?;
    drop(slow);
    Ok(cost)
}

/// Sends broadcasts of this length, each after all `readers` have received the previous one.
fn cast(gate: &mut Gate, clients: &mut Engine, readers: usize, len: usize) -> Result<Cost> {
    let body = "x".repeat(len.min(60_000));
    let casts = len.div_ceil(body.len());
    let others = Others::start(gate.addr)?;
    let mut received = Counted::default();

    let cpu = gate.meter.cpu()?;
    for round in 1..=ROUNDS {
        for _ in 0..casts {
            gate.line.ask("Scale.cast", &body)?;
        }
        while received.pushes < round * casts * readers {
            ensure!(clients.failed_count() == 0, "a member that reads was lost");
            clients
                .turn(&mut received, Duration::from_millis(100))
                .context("a broadcast is not delivered")?;
        }
    }

    let cpu = gate.cpu_since(&cpu)?;
    Ok(Cost::new(cpu, received.pushes).with_others(others.finish()?))
}
