//! A replicated job queue on disk, whose workers wait without polling. `docs/replicated-state.md` shows how
//! to run it.

mod queue;

use std::path::PathBuf;

use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::routing::{get, post, put};
use axum::{Json, Router, http::StatusCode};
use clap::Parser;
use dunlin_replicated::{Error, Group, OnDisk};
use tokio::signal::unix::{SignalKind, signal};

use self::queue::{Command, Job, Queue};

type Jobs = Group<OnDisk<Queue>>;

/// Waits until the worker has a job.
async fn reserve(group: &Jobs, worker: String) -> Result<Job, Error> {
    let mut assigned = group.subscribe::<Job>(&worker).await?;
    loop {
        if let Some(job) = group.propose(Command::Reserve { worker: worker.clone() }).await? {
            return Ok(job);
        }
        match assigned.next().await {
            Ok(event) => return Ok(event.value),
            Err(Error::EventsMissed) => {}
            Err(error) => return Err(error),
        }
    }
}

fn routes(group: Jobs, backup_file: PathBuf) -> Router {
    let id_of = |job: Option<Job>| Json(job.map(|job| job.id));
    let add_job = async move |group: State<Jobs>, body: Bytes| {
        group.propose(Command::Put { body: body.into() }).await.map(id_of).map_err(failure)
    };
    let take = async |group: State<Jobs>, Path(worker)| {
        let job = reserve(&group, worker).await.map_err(failure)?;
        Ok::<_, (StatusCode, String)>(([("job", job.id)], job.body))
    };
    let finish = async move |group: State<Jobs>, Path(worker)| {
        group.propose(Command::Finish { worker }).await.map(id_of).map_err(failure)
    };
    let backup =
        |group: State<Jobs>| async move { group.backup(backup_file).await.map(Json).map_err(failure) };
    let add =
        async |group: State<Jobs>, Path(id), url: String| group.add_member(id, &url).await.map_err(failure);

    Router::new()
        .route("/jobs", post(add_job))
        .route("/workers/{name}", post(take).delete(finish))
        .route("/backup", post(backup))
        .route("/status", get(async |group: State<Jobs>| Json(group.status().borrow().clone())))
        .route("/members/{id}", put(add))
        .with_state(group)
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` passes it that way")]
fn failure(error: Error) -> (StatusCode, String) {
    let status = match error {
        Error::Rejected(_) => StatusCode::CONFLICT,
        _ if error.had_no_effect() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::GATEWAY_TIMEOUT,
    };
    (status, format!("{error}\n"))
}

/// A member of a replicated job queue. It keeps its data in `jobs-ID`, and its backup in `jobs-ID.backup`.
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
    /// Write this member's directory from a backup, and exit.
    #[arg(long)]
    restore: Option<PathBuf>,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let Arguments { id, url, api, founders, restore } = Arguments::parse();
    let builder = Jobs::builder(id, &url, format!("jobs-{id}")).founders((1..).zip(founders)).plain_text();
    if let Some(file) = restore {
        return Ok(builder.restore_backup(file)?);
    }

    let listener = tokio::net::TcpListener::bind(&api).await?;
    let group = builder.start().await?;
    let routes = routes(group.clone(), format!("jobs-{id}.backup").into());

    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        served = axum::serve(listener, routes) => served?,
        error = group.stopped() => return Err(error.into()),
        _ = terminate.recv() => group.stop().await,
    }
    Ok(())
}
