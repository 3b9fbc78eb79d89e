//! Many channels, each with one member: they open, they end, and a node that stops hands them over.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::Cost;
use super::gate::{Counted, Gate, LIMIT, ask_all};
use super::others::{Line, Others};
use super::server::ServerPlan;
use crate::channels::NAMESPACE;
use crate::engine::Engine;

/// Subscriptions of a client.
const PER_CLIENT: usize = 100;
/// Channels that one request publishes to.
const PUBLISHES_AT_ONCE: usize = 1_000;
/// Matches on a node that stops. They are newer than its channels.
const MATCHES: usize = 20;
const HISTORY_BYTES: &str = "dunlin_channel_history_bytes";
/// Time in which nodes learn of a new node, and items that are on their way arrive.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// Channels that open on one node.
pub(super) fn open(size: usize) -> Result<Cost> {
    let gate = Gate::start(ServerPlan { channels_max: Some(size), ..ServerPlan::default() })?;
    let mut clients = connect(&gate, size)?;
    let others = Others::start(gate.addr)?;
    let (rss, cpu) = (gate.meter.rss()?, gate.meter.cpu()?);
    subscribe(&mut clients, 0, size)?;
    let cpu = gate.cpu_since(&cpu)?;
    Ok(Cost::new(cpu, size).with_others(others.finish()?).with_bytes(rss, gate.meter.rss()?, size))
}

/// A node with as many channels as it may have, whose clients leave. The allocator keeps freed memory, so it is freed if other channels reuse it.
pub(super) fn end(size: usize) -> Result<Cost> {
    let gate = Gate::start(ServerPlan { channels_max: Some(size), ..ServerPlan::default() })?;
    let mut clients = connect(&gate, size)?;
    subscribe(&mut clients, 0, size)?;
    let rejected = ask_all(&mut clients, 0..1, &subscribe_route(), |_| key(size))?;
    ensure!(rejected == 1, "a channel beyond the limit was opened");
    let (rss, cpu, begin) = (gate.meter.rss()?, gate.meter.cpu()?, Instant::now());
    drop(clients);
    let is_open = |line: &str| line.starts_with("dunlin_rooms{") && !line.ends_with(" 0");
    while gate.get("/metrics")?.lines().any(is_open) {
        ensure!(begin.elapsed() < LIMIT, "channels without members do not end");
        std::thread::sleep(SETTLE_TIME);
    }
    let cpu = gate.cpu_since(&cpu)?;
    let mut clients = connect(&gate, size)?;
    subscribe(&mut clients, size, size)?;
    Ok(Cost::new(cpu, size).with_bytes(rss, gate.meter.rss()?, size))
}

/// A gate with the clients, a node that stops, and a node that takes its channels and matches.
///
/// Each channel has one member and `items` items of 100 bytes. It is lost unless its member gets the next item.
pub(super) fn hand_over(size: usize, items: usize) -> Result<Cost> {
    let voter = Some(free_addr()?);
    let mut gate = Gate::start(ServerPlan { node: voter, voter, ..ServerPlan::default() })?;
    let start_host = || {
        let host = Gate::start(ServerPlan {
            channels_max: Some(size),
            node: Some(free_addr()?),
            voter,
            ..ServerPlan::default()
        })?;
        std::thread::sleep(SETTLE_TIME);
        anyhow::Ok(host)
    };

    let mut first = start_host()?;
    for _ in 0..items {
        publish(&mut first.line, size, || Ok(()))?;
    }
    let history_len = metric(&first, HISTORY_BYTES)?;
    ensure!(history_len >= size * items * 100, "the histories have only {history_len} bytes");
    let mut clients = connect(&gate, size)?;
    subscribe(&mut clients, 0, size)?;
    play(&gate, 1)?;

    let next = start_host()?;
    let others = Others::start(gate.addr)?;
    let taken = first.stop()?;
    let cost = Cost::new(taken, size).with_others(others.finish()?);

    let moved_len = metric(&next, HISTORY_BYTES)?;
    let moved = metric(&next, r#"dunlin_rooms{service="$channel:"#)?;
    let mut received = Counted::default();
    publish(&mut gate.line, size, || clients.turn(&mut received, Duration::ZERO).map(drop))?;
    clients.run_for(&mut received, SETTLE_TIME)?;
    // A plain client that loses one channel is disconnected, and so misses the items of all its others.
    let kept = if moved < size { moved } else { received.items };
    let lost = size.saturating_sub(kept) + play(&gate, 2)?;
    ensure!(lost > 0 || moved_len == history_len, "{moved_len} of {history_len} bytes of history have moved");

    // The gate removes the directory of its voter when it stops.
    drop((clients, next));
    gate.stop()?;
    Ok(Cost { lost: Some(lost), ..cost })
}

/// Publishes an item to each channel, and calls `after_batch` between the requests.
fn publish(line: &mut Line, size: usize, mut after_batch: impl FnMut() -> Result<()>) -> Result<()> {
    for first in (0..size).step_by(PUBLISHES_AT_ONCE) {
        line.ask("Scale.publish", &format!("[{first},{}]", size.min(first + PUBLISHES_AT_ONCE)))?;
        after_batch()?;
    }
    Ok(())
}

/// Makes the move with this number in each match. Returns how many matches have lost their earlier moves.
fn play(gate: &Gate, number: u64) -> Result<usize> {
    let mut lost = 0;
    for key in 0..MATCHES {
        // A session may open only a few rooms.
        let mut line = Line::open(gate.addr)?;
        lost += usize::from(line.ask("Match.play", &format!(r#""{key}""#))? != number);
    }
    Ok(lost)
}

/// Reads the first metric whose line starts with this text.
fn metric(node: &Gate, start: &str) -> Result<usize> {
    let metrics = node.get("/metrics")?;
    let value = metrics.lines().find(|line| line.starts_with(start)).and_then(|line| line.rsplit(' ').next());
    Ok(value.with_context(|| format!("no metric starts with {start}"))?.parse()?)
}

/// Connects enough clients for `size` channels.
fn connect(gate: &Gate, size: usize) -> Result<Engine> {
    ensure!(size.is_multiple_of(PER_CLIENT), "the size is not a multiple of {PER_CLIENT}");
    let mut clients = gate.clients()?;
    clients.open((size / PER_CLIENT).saturating_sub(clients.open_count()))?;
    Ok(clients)
}

/// Opens `size` channels, with keys from `first` on.
fn subscribe(clients: &mut Engine, first: usize, size: usize) -> Result<()> {
    let count = size / PER_CLIENT;
    for round in 0..PER_CLIENT {
        let rejected =
            ask_all(clients, 0..count, &subscribe_route(), |conn| key(first + round * count + conn))?;
        ensure!(rejected == 0, "{rejected} subscriptions were refused after {} channels", round * count);
    }
    Ok(())
}

fn subscribe_route() -> String {
    format!("$channel:{NAMESPACE}.subscribe")
}

fn key(number: usize) -> String {
    format!(r#"{{"key":"{number}"}}"#)
}

fn free_addr() -> Result<SocketAddr> {
    Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?)
}
