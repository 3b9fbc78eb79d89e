//! Many sessions: they open, their connections are closed at once, and their clients connect again.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::Cost;
use super::gate::{Gate, ask_all};
use super::others::Others;
use super::server::ServerPlan;

/// Open sessions.
pub(super) fn sessions(size: usize) -> Result<Cost> {
    let gate = Gate::start(ServerPlan::default())?;
    let mut clients = gate.clients()?;
    let others = Others::start(gate.addr)?;
    let (rss, cpu) = (gate.meter.rss()?, gate.meter.cpu()?);
    clients.open(size)?;
    let cpu = gate.cpu_since(&cpu)?;
    let waited = others.finish()?;
    Ok(Cost::new(cpu, size).with_bytes(rss, gate.meter.rss()?, size).with_others(waited))
}

/// Sessions whose connections are closed at once, each with the user id that `uid` returns.
pub(super) fn cut(size: usize, uid: impl Fn(usize) -> String) -> Result<Cost> {
    let mut gate = Gate::start(ServerPlan::default())?;
    let mut clients = gate.clients()?;
    let first = clients.open_count();
    clients.open(size)?;
    ask_all(&mut clients, first..first + size, "Scale.bind", uid)?;
    let others = Others::start(gate.addr)?;
    let cpu = gate.meter.cpu()?;
    clients.close_all();
    // The sessions of the other clients and of the controlling client remain.
    gate.wait_for("Scale.open", |open| open <= Others::COUNT + 1)?;
    let cpu = gate.cpu_since(&cpu)?;
    Ok(Cost::new(cpu, size).with_others(others.finish()?))
}

/// Clients whose connections are closed at once, and that connect again.
pub(super) fn come_back(size: usize) -> Result<Cost> {
    let gate = Gate::start(ServerPlan::default())?;
    let mut clients = gate.clients()?;
    clients.open(size)?;
    // Ports of closed connections are in TIME_WAIT, so another loopback address is used.
    clients.set_source(2);
    let others = Others::start(gate.addr)?;
    std::thread::sleep(Duration::from_millis(100));
    let begin = Instant::now();
    clients.close_all();
    clients.open(size)?;
    let taken = begin.elapsed();
    Ok(Cost::new(taken, size).with_others(others.finish()?))
}

/// Sessions whose connections are closed at once, and that their clients could resume.
pub(super) fn detached(size: usize) -> Result<Cost> {
    let mut gate = Gate::start(ServerPlan::default())?;
    let mut clients = gate.clients()?;
    clients.resumes = true;
    let others = Others::start(gate.addr)?;
    let rss = gate.meter.rss()?;
    clients.open(size)?;
    let cpu = gate.meter.cpu()?;
    clients.close_all();
    gate.wait_for("Scale.detached", |detached| detached >= size as u64)?;
    let cpu = gate.cpu_since(&cpu)?;
    let waited = others.finish()?;
    Ok(Cost::new(cpu, size).with_bytes(rss, gate.meter.rss()?, size).with_others(waited))
}
