//! The claims about a Go backend with clients of dunlin's gate.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;

use super::Claim;
use super::client::Client;
use super::cluster::{CLIENTS, Cluster, NOT_FOUND, ORDERED, Side, bodies};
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
    ("dunlin dies", gate_restarts),
    ("leaves", leaves),
];

/// Time after which no request is sent to a dead node.
const AVOID_TIME: Duration = Duration::from_secs(1);

/// Time after which no request is sent to a paused node.
const FREEZE_TIME: Duration = Duration::from_secs(4);

/// Beginning of the error when no node serves a route at the moment.
const UNAVAILABLE: &str = r#"{"code":503,"#;

fn joins(cluster: &mut Cluster) -> Result<Evidence> {
    cluster.start()?;
    cluster.backend.start(true)?;
    let (_, after) = cluster.wait_echo(Side::Dunlin, "Game.Echo")?;
    Ok(Evidence {
        count: "1/1".to_owned(),
        detail: format!("it responds to a client {after:?} after it has joined"),
    })
}

fn requests(cluster: &mut Cluster) -> Result<Evidence> {
    cluster.requests(Side::Dunlin, "Game")
}

fn keeps_order(cluster: &mut Cluster) -> Result<Evidence> {
    let mut client = cluster.client(Side::Dunlin)?;
    let bodies = bodies(ORDERED);
    for body in &bodies {
        client.notify("Game.Say", body)?;
    }
    cluster.backend.wait_bodies("said", &bodies)?;
    for body in &bodies {
        let push = client.push(TIME).with_context(|| format!("push {body} is missing"))?;
        ensure!(push == *body, "push {push} arrives instead of {body}");
    }
    ensure!(client.push(Duration::from_millis(300)).is_none(), "more pushes arrive than were sent");
    let detail = "notifies of one client to the backend, and as many pushes back, in order".to_owned();
    Ok(Evidence { count: format!("{ORDERED}/{ORDERED}"), detail })
}

/// A client with a name at the backend.
fn named(cluster: &Cluster, name: &str) -> Result<Client> {
    let mut client = cluster.client(Side::Dunlin)?;
    let id = client.request("Game.Name", name)?;
    client.response(id, TIME).context("no response of the backend")?;
    Ok(client)
}

fn closes(cluster: &mut Cluster) -> Result<Evidence> {
    // Skips the sessions of the claims before.
    while cluster.backend.has_more("closed")? {}
    for n in 0..CLIENTS {
        let name = format!("client {n}");
        drop(named(cluster, &name)?);
        cluster.backend.wait("closed", |closed| closed["name"] == *name)?;
    }
    ensure!(!cluster.backend.has_more("closed")?, "a session ended twice, or one without a client");
    let detail = format!(
        "each of {CLIENTS} sessions ends at the backend when its client disconnects, and no other one"
    );
    Ok(Evidence { count: "once".to_owned(), detail })
}

fn kicks(cluster: &mut Cluster) -> Result<Evidence> {
    let (mut client, mut other) = (named(cluster, "kicked")?, named(cluster, "stays")?);
    client.notify("Game.Bye", "!")?;
    ensure!(client.is_closed(TIME), "the client is not disconnected");
    let id = other.request("Game.Echo", "still")?;
    other.response(id, TIME).context("another client was disconnected, too")?;
    let detail = "the client that the backend kicks is disconnected, and no other one".to_owned();
    Ok(Evidence { count: "once".to_owned(), detail })
}

/// Runs `end`, which makes the backend unavailable, while a request waits for its response. Returns the
/// client, and the time until its error.
fn error_after(
    cluster: &mut Cluster,
    end: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<(Client, Duration)> {
    let mut client = named(cluster, "waits")?;
    let id = client.request("Game.Never", "?")?;
    // The backend handles the messages of a client in order: after this push it has the request.
    client.notify("Game.Say", "there?")?;
    client.push(TIME).context("no push of the backend")?;
    let begin = Instant::now();
    end(cluster)?;
    let response = client.response(id, TIME).context("no response to the waiting request")?;
    ensure!(response.starts_with(UNAVAILABLE), "the response to the waiting request is {response}");
    Ok((client, begin.elapsed()))
}

fn freezes(cluster: &mut Cluster) -> Result<Evidence> {
    let (mut client, lost) = error_after(cluster, |cluster| cluster.backend.signal(Signal::STOP))?;
    ensure!(lost < FREEZE_TIME, "the error of a request to a paused node takes {lost:?}");
    let id = client.request("Game.Echo", "?")?;
    let response = client.response(id, AVOID_TIME).context("requests are still sent to the paused node")?;
    ensure!(response.starts_with(UNAVAILABLE), "with a paused backend the response is {response}");
    cluster.backend.signal(Signal::CONT)?;
    let (_, back) = cluster.wait_echo(Side::Dunlin, "Game.Echo")?;
    let detail = format!(
        "until the error of a request to the paused backend; after it continues it responds within {back:?}"
    );
    Ok(Evidence { count: format!("{lost:.1?}"), detail })
}

fn dies(cluster: &mut Cluster) -> Result<Evidence> {
    let (mut client, lost) = error_after(cluster, |cluster| {
        cluster.backend.kill();
        Ok(())
    })?;
    ensure!(lost < AVOID_TIME, "the error of a request to a dead node takes {lost:?}");

    let mut detail = format!("the waiting request fails after {lost:?}");
    if cluster.master == Side::Dunlin {
        let (_, gone) =
            cluster.wait_response(Side::Dunlin, "Game.Echo", |response| response.starts_with(NOT_FOUND))?;
        ensure!(client.is_closed(TIME), "the client of the removed node is not disconnected");
        detail.push_str(&format!(", the node is removed after {gone:?}, which disconnects its client"));
        cluster.backend.start(true)?;
    } else {
        // A Go master accepts no new node while one is dead, which version 0.5.0 never detects.
        cluster.go_master.kill();
        cluster.start_go_master()?;
        cluster.other_backend.start(true)?;
    }

    let (_, back) = cluster.wait_echo(Side::Dunlin, "Game.Echo")?;
    detail.push_str(&format!(", another backend responds {back:?} after it has joined"));

    if cluster.master != Side::Dunlin {
        let id = client.request("Game.Echo", "again")?;
        let response = client.response(id, TIME).context("no response to the client from before")?;
        ensure!(response == "again", "the response to the client from before is {response}");
        detail.push_str(", also to the client of the first one");
    }

    Ok(Evidence { count: format!("{lost:.1?}"), detail })
}

fn gate_restarts(cluster: &mut Cluster) -> Result<Evidence> {
    cluster.dunlin.kill();
    cluster.dunlin.start(true)?;
    let (_, back) = cluster.wait_echo(Side::Dunlin, "Game.Echo")?;
    let detail = format!("after the restart of dunlin's node a client gets a response within {back:?}");
    Ok(Evidence { count: "1/1".to_owned(), detail })
}

fn leaves(cluster: &mut Cluster) -> Result<Evidence> {
    let signals =
        [&mut cluster.backend, &mut cluster.other_backend].map(|backend| backend.signal(Signal::TERM));
    ensure!(signals.iter().any(Result::is_ok), "no backend is running");
    let is_gone = |response: &str| response.starts_with(NOT_FOUND) || response.starts_with(UNAVAILABLE);
    let (_, gone) = cluster.wait_response(Side::Dunlin, "Game.Echo", is_gone)?;
    let detail = format!("no request is sent to a stopped backend after {gone:?}");
    Ok(Evidence { count: "1/1".to_owned(), detail })
}
