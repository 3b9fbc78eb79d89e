//! A key-value store on `dunlin-replicated`, with the flags and the `PUT` and `GET` of etcd's raftexample. It
//! runs until its standard input is closed.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use clap::Parser;
use dunlin_bench::serve;
use dunlin_replicated::{Entry, Group, StateMachine};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::runtime::Builder;

const FILL_CONCURRENCY: usize = 2_000;

/// The timeout of the requests before the load, which wait for the group's first leader.
const PATIENCE: Duration = Duration::from_secs(60);

/// Whether writes emit events, which raftexample doesn't.
static HAS_WAITERS: AtomicBool = AtomicBool::new(false);

#[derive(Debug, Parser)]
struct Arguments {
    /// ID of the member: its position in the list, starting from 1.
    #[arg(long)]
    id: u64,
    /// URLs of all members.
    #[arg(long, value_delimiter = ',')]
    cluster: Vec<String>,
    /// Port for clients, on the loopback.
    #[arg(long)]
    port: u16,
    /// Directory of its log.
    #[arg(long, default_value = "data")]
    dir: PathBuf,
    /// Number of keys with 256 bytes each that the store has before it serves clients.
    #[arg(long, default_value_t = 0)]
    fill: usize,
    /// Number of tasks that each wait for the changes of one key of the load.
    #[arg(long, default_value_t = 0)]
    waiters: usize,
}

#[derive(Default, Clone, Serialize, Deserialize)]
struct Keys(HashMap<String, String>);

#[derive(PartialEq, Serialize, Deserialize)]
struct Put {
    key: String,
    value: String,
}

impl StateMachine for Keys {
    type Command = Put;
    type Output = ();

    fn apply(&mut self, Put { key, value }: Put, entry: Entry) {
        if HAS_WAITERS.load(Ordering::Relaxed) {
            entry.emit(&key, ());
        }
        self.0.insert(key, value);
    }
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    HAS_WAITERS.store(arguments.waiters > 0, Ordering::Relaxed);
    Builder::new_multi_thread()
        .worker_threads(serve::workers())
        .enable_all()
        .build()?
        .block_on(run(arguments))
}

async fn run(Arguments { id, cluster, port, dir, fill, waiters }: Arguments) -> Result<()> {
    let (_, url) = (1..).zip(&cluster).find(|(other, _)| *other == id).context("no member has this ID")?;
    let group =
        Group::<Keys>::builder(id, url, dir).founders((1..).zip(&cluster)).plain_text().start().await?;
    if id == 1 {
        let group = group.with_timeout(PATIENCE);
        let put =
            |number| group.propose(Put { key: format!("/filler/key-{number}"), value: "v".repeat(256) });
        stream::iter(0..fill).map(put).buffer_unordered(FILL_CONCURRENCY).try_collect::<()>().await?;
    }
    if fill > 0 {
        group.wait_for(|keys| (keys.0.len() >= fill).then_some(())).await?;
    }

    for number in 0..waiters {
        let key = format!("/client-{}/key-{}", number / 100, number % 100);
        let mut changes = group.with_timeout(PATIENCE).subscribe::<()>(key).await?;
        tokio::spawn(async move { while changes.next().await.is_ok() {} });
    }

    let listener = TcpListener::bind(("127.0.0.1", port)).await?;
    tokio::select! {
        served = accept(listener, &group) => served?,
        ended = tokio::task::spawn_blocking(serve::wait_for_end) => ended?,
    }
    group.stop().await;
    Ok(())
}

async fn accept(listener: TcpListener, group: &Group<Keys>) -> Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let group = group.clone();
        let service = service_fn(move |request| respond(group.clone(), request));
        let server = hyper::server::conn::http1::Builder::new();
        // Clients disconnect after the measurement.
        tokio::spawn(async move { server.serve_connection(TokioIo::new(stream), service).await.ok() });
    }
}

/// An error closes the connection, which the load counts as a lost request.
async fn respond(group: Group<Keys>, request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
    let key = request.uri().path().to_owned();
    if request.method() == Method::GET {
        let value = group.read(|keys| keys.0.get(&key).cloned()).await?;
        return Ok(Response::new(value.context("there is no such key")?.into()));
    }
    let value = String::from_utf8(request.into_body().collect().await?.to_bytes().into())?;
    group.propose(Put { key, value }).await?;
    Ok(Response::builder().status(StatusCode::NO_CONTENT).body(Full::default())?)
}
