//! The claims about Go backends with clients of a Go gate, in a cluster whose master is dunlin's node.

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;

use super::Claim;
use super::cluster::{Cluster, NOT_FOUND, Side};
use super::node::TIME;
use crate::table::Evidence;

pub(super) const CLAIMS: [Claim; 5] =
    [("joins", joins), ("requests", requests), ("forwards", forwards), ("dies", dies), ("leaves", leaves)];

/// Number of clients. The gate assigns each to a random backend.
const CLIENTS: usize = 20;

/// Requests of each client.
const CALLS: usize = 100;

fn joins(cluster: &mut Cluster) -> Result<Evidence> {
    cluster.start()?;
    cluster.gate.start(false)?;
    // The gate has joined, so dunlin's node must tell it about the backend.
    cluster.wait_echo(Side::Go, "Room.Echo")?;
    cluster.backend.start(true)?;
    let (_, after) = cluster.wait_echo(Side::Go, "Game.Echo")?;
    let detail = format!("the backend responds to a client of the gate {after:?} after it has joined");
    Ok(Evidence { count: "2/2".to_owned(), detail })
}

fn requests(cluster: &mut Cluster) -> Result<Evidence> {
    let elapsed = cluster.request_many(Side::Go, "Game.Echo", CLIENTS, CALLS)?;
    let total = CLIENTS * CALLS;
    let detail = format!("from one Go node through the other one, in {elapsed:?}");
    Ok(Evidence { count: format!("{total}/{total}"), detail })
}

fn forwards(cluster: &mut Cluster) -> Result<Evidence> {
    let mut client = cluster.client(Side::Go)?;
    client.notify("Game.Forward", "Room.Say")?;
    cluster.dunlin.wait("called", |called| called["body"] == "forwarded")?;
    let push = client.push(TIME).context("the push of dunlin's node is missing")?;
    ensure!(push == "forwarded", "the push is {push}");
    let detail = "the backend calls dunlin's node for the gate's client, which receives a push".to_owned();
    Ok(Evidence { count: "1/1".to_owned(), detail })
}

fn dies(cluster: &mut Cluster) -> Result<Evidence> {
    cluster.backend.kill();
    cluster.wait_response(Side::Dunlin, "Game.Echo", |response| response.starts_with(NOT_FOUND))?;
    cluster.other_backend.start(true)?;
    let (_, after) = cluster.wait_echo(Side::Go, "Game.Echo")?;
    cluster.wait_all_served(CLIENTS, "Game.Echo")?;
    let detail = format!("another backend responds to clients, the first time {after:?} after it has joined");
    Ok(Evidence { count: format!("{CLIENTS}/{CLIENTS}"), detail })
}

fn leaves(cluster: &mut Cluster) -> Result<Evidence> {
    cluster.backend.start(true)?;
    cluster.wait_all_served(CLIENTS, "Game.Echo")?;
    cluster.other_backend.stop(Signal::TERM)?;
    cluster.wait_all_served(CLIENTS, "Game.Echo")?;
    let detail = "the remaining backend responds to all clients after one has stopped".to_owned();
    Ok(Evidence { count: format!("{CLIENTS}/{CLIENTS}"), detail })
}
