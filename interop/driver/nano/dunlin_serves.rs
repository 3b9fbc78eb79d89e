//! The claims about dunlin as the backend with clients of a Go gate.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;

use super::Claim;
use super::client::Client;
use super::cluster::{CLIENTS, Cluster, ORDERED, Side, bodies};
use super::node::TIME;
use crate::table::Evidence;

pub(super) const CLAIMS: [Claim; 9] = [
    ("joins", joins),
    ("requests", requests),
    ("order", keeps_order),
    ("closes", closes),
    ("kicks", kicks),
    ("freezes", freezes),
    ("dies", dies),
    ("dunlin dies", dunlin_restarts),
    ("leaves", leaves),
];

/// Pushes to one client at the same time. A Go gate drops pushes beyond 16.
const WINDOW: usize = 8;

/// Time in which the sessions of a lost gate must end.
const END_TIME: Duration = Duration::from_secs(5);

fn joins(cluster: &mut Cluster) -> Result<Evidence> {
    cluster.start()?;
    cluster.gate.start(false)?;
    let (_, after) = cluster.wait_echo(Side::Go, "Room.Echo")?;
    Ok(Evidence {
        count: "1/1".to_owned(),
        detail: format!("a client of the gate gets a response {after:?} after its start"),
    })
}

fn requests(cluster: &mut Cluster) -> Result<Evidence> {
    cluster.requests(Side::Go, "Room")
}

fn keeps_order(cluster: &mut Cluster) -> Result<Evidence> {
    let mut client = cluster.client(Side::Go)?;
    let bodies = bodies(ORDERED);

    for body in &bodies {
        client.notify("Room.Note", body)?;
    }
    cluster.dunlin.wait_bodies("called", &bodies)?;

    let (mut sent, mut received) = (0, 0);
    while received < ORDERED {
        while sent < ORDERED && sent - received < WINDOW {
            client.notify("Room.Say", &bodies[sent])?;
            sent += 1;
        }
        let push = client.push(TIME).with_context(|| format!("push {received} is missing"))?;
        ensure!(push == bodies[received], "push {push} arrives instead of {received}");
        received += 1;
    }

    cluster.dunlin.wait_bodies("called", &bodies)?;
    let detail = "notifies of one client to dunlin, and as many pushes back, in order".to_owned();
    Ok(Evidence { count: format!("{ORDERED}/{ORDERED}"), detail })
}

/// Connects a client. Returns it with the id of its session at dunlin's node.
fn connect(cluster: &mut Cluster, body: &str) -> Result<(Client, String)> {
    let mut client = cluster.client(Side::Go)?;
    client.notify("Room.Note", body)?;
    let called = cluster.dunlin.wait("called", |called| called["body"] == *body)?;
    Ok((client, called["session"].as_str().context("no session in the event")?.to_owned()))
}

fn closes(cluster: &mut Cluster) -> Result<Evidence> {
    // Skips the sessions of the claims before.
    while cluster.dunlin.has_more("closed")? {}
    // More sessions than a gate has connections to this node: some end over a connection that they have not
    // used before.
    let clients =
        (0..CLIENTS).map(|n| connect(cluster, &format!("close {n}"))).collect::<Result<Vec<_>>>()?;
    for (client, session) in clients {
        drop(client);
        let closed = cluster.dunlin.wait("closed", |_| true)?;
        ensure!(closed["session"] == *session, "session {} ended instead of {session}", closed["session"]);
    }
    ensure!(!cluster.dunlin.has_more("closed")?, "a session ended twice, or one without a client");
    let detail =
        format!("each of {CLIENTS} sessions ends at dunlin when its client disconnects, and no other one");
    Ok(Evidence { count: "once".to_owned(), detail })
}

fn kicks(cluster: &mut Cluster) -> Result<Evidence> {
    let ((mut client, session), (mut other, _)) = (connect(cluster, "kick")?, connect(cluster, "stay")?);
    client.notify("Room.Bye", "!")?;
    ensure!(client.is_closed(TIME), "the client is not disconnected");
    cluster.dunlin.wait("closed", |closed| closed["session"] == *session)?;
    let id = other.request("Room.Echo", "still")?;
    other.response(id, TIME).context("another client was disconnected, too")?;
    let detail = "the gate disconnects the kicked client, and no other one".to_owned();
    Ok(Evidence { count: "once".to_owned(), detail })
}

/// Runs `end`, which makes the gate of a session unavailable. Returns the time until the session ends.
fn session_end_after(
    cluster: &mut Cluster,
    end: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<Duration> {
    while cluster.dunlin.has_more("closed")? {}
    let (_client, session) = connect(cluster, "lost")?;
    let begin = Instant::now();
    end(cluster)?;
    let closed = cluster.dunlin.wait("closed", |closed| closed["session"] == *session)?;
    let elapsed = begin.elapsed();
    ensure!(closed["reason"] == "GateLost", "the session ended with the reason {}", closed["reason"]);
    ensure!(elapsed < END_TIME, "the session ended after {elapsed:?}");
    let again = cluster.dunlin.wait_within(END_TIME / 5, "closed", |closed| closed["session"] == *session)?;
    ensure!(again.is_none(), "the session ended twice");
    Ok(elapsed)
}

fn freezes(cluster: &mut Cluster) -> Result<Evidence> {
    let ended = session_end_after(cluster, |cluster| cluster.gate.signal(Signal::STOP))?;
    cluster.gate.signal(Signal::CONT)?;
    let (_, back) = cluster.wait_echo(Side::Go, "Room.Echo")?;
    let detail = format!(
        "until the sessions of a paused gate end, once; after it continues a client gets a response within {back:?}"
    );
    Ok(Evidence { count: format!("{ended:.1?}"), detail })
}

fn dies(cluster: &mut Cluster) -> Result<Evidence> {
    let ended = session_end_after(cluster, |cluster| {
        cluster.gate.kill();
        Ok(())
    })?;
    if cluster.master == Side::Go {
        // A Go master accepts no new node while one is dead, and version 0.5.0 never accepts the same address
        // again.
        cluster.go_master.kill();
        cluster.start_go_master()?;
    }
    cluster.gate.start(false)?;
    let (_, back) = cluster.wait_echo(Side::Go, "Room.Echo")?;
    let detail = format!(
        "until the sessions of a killed gate end, once; after its restart a client gets a response within {back:?}"
    );
    Ok(Evidence { count: format!("{ended:.1?}"), detail })
}

fn dunlin_restarts(cluster: &mut Cluster) -> Result<Evidence> {
    cluster.dunlin.kill();
    cluster.dunlin.start(true)?;
    let (_, back) = cluster.wait_echo(Side::Go, "Room.Echo")?;
    let detail = format!("after the restart of dunlin's node a client gets a response within {back:?}");
    Ok(Evidence { count: "1/1".to_owned(), detail })
}

fn leaves(cluster: &mut Cluster) -> Result<Evidence> {
    let begin = Instant::now();
    cluster.dunlin.stop(Signal::INT)?;
    let stopped = begin.elapsed();
    cluster.dunlin.start(true)?;
    let (_, back) = cluster.wait_echo(Side::Go, "Room.Echo")?;
    let detail = format!(
        "dunlin's node stops within {stopped:?}; after its restart a client gets a response within {back:?}"
    );
    Ok(Evidence { count: "1/1".to_owned(), detail })
}
