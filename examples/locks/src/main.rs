//! A replicated lock service with leases and fencing tokens. `docs/replicated-state.md` shows how to run it.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use axum::extract::{Path, State};
use axum::routing::{get, post, put};
use axum::{Json, Router, http::StatusCode};
use clap::Parser;
use dunlin_replicated::{Entry, Error, Group, StateMachine};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

/// The token and the expiry time of each lock.
#[derive(Default, Clone, Serialize, Deserialize)]
struct Locks(BTreeMap<String, (u64, SystemTime)>);

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Command {
    Acquire { name: String, seconds: u32 },
    Release { name: String, token: u64 },
}

impl StateMachine for Locks {
    type Command = Command;
    /// The lock's token, or `None` if the command was rejected.
    type Output = Option<u64>;

    fn apply(&mut self, command: Command, entry: Entry) -> Option<u64> {
        match command {
            Command::Acquire { name, seconds } => {
                if self.0.get(&name).is_some_and(|(_, expiry)| *expiry > entry.time) {
                    return None;
                }
                self.0.insert(name, (entry.index, entry.time + Duration::from_secs(seconds.into())));
                Some(entry.index)
            }
            Command::Release { name, token } if self.0.get(&name)?.0 == token => {
                Some(self.0.remove(&name)?.0)
            }
            Command::Release { .. } => None,
        }
    }
}

fn routes(group: Group<Locks>) -> Router {
    type App = State<Group<Locks>>;
    let command = async |group: App, Json(command)| reply(group.propose(command).await);
    let lock =
        async |group: App, Path(name): Path<String>| reply(group.read(|all| all.0.get(&name).copied()).await);
    let add = async |group: App, Path(id), url: String| reply(group.add_member(id, &url).await);
    let remove = async |group: App, Path(id)| reply(group.remove_member(id).await);
    let replace = async |group: App, Path(id)| reply(group.replace_member(id).await);
    Router::new()
        .route("/locks", post(command))
        .route("/locks/{name}", get(lock))
        .route("/status", get(async |group: App| Json(group.status().borrow().clone())))
        .route("/members/{id}", put(add).delete(remove))
        .route("/members/{id}/replace", post(replace))
        .with_state(group)
}

fn reply<T>(result: Result<T, Error>) -> Result<Json<T>, (StatusCode, String)> {
    result.map(Json).map_err(|error| match error {
        Error::Rejected(_) => (StatusCode::CONFLICT, format!("{error}\n")),
        _ if error.had_no_effect() => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
        _ => (StatusCode::GATEWAY_TIMEOUT, format!("{error}\n")),
    })
}

/// A member of a replicated lock service. It keeps its data in `locks-ID`.
#[derive(Parser)]
struct Arguments {
    /// ID of this member.
    id: u64,
    /// URL at which the other members reach this one.
    url: String,
    /// Address of the HTTP API, which has no authentication.
    api: String,
    /// URLs of the members that the group begins with, whose IDs count from 1.
    founders: Vec<String>,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let Arguments { id, url, api, founders } = Arguments::parse();
    let listener = tokio::net::TcpListener::bind(&api).await?;
    let group = Group::builder(id, &url, format!("locks-{id}"))
        .founders((1..).zip(founders))
        .plain_text()
        .replace_command(|id| format!("curl -X POST OTHER_MEMBER/members/{id}/replace"))
        .start()
        .await?;

    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        served = axum::serve(listener, routes(group.clone())) => served?,
        error = group.stopped() => return Err(error.into()),
        _ = terminate.recv() => group.stop().await,
    }
    Ok(())
}
