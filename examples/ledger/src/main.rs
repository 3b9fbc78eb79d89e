//! A ledger that is replicated with Raft. Its README shows how to run it.
//!
//! Only `state.rs` knows about accounts, so the other files work for any state machine. A request passes
//! through `api.rs` and `node.rs` into Raft, and comes out in `service.rs` once a quorum has confirmed it.

mod api;
mod codec;
mod members;
mod node;
mod peers;
mod request;
mod service;
mod state;
mod storage;
#[cfg(test)]
mod tests;

use std::future::pending;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Parser;
use dunlin_raft::limits::SNAPSHOT_INTERVAL_DEFAULT;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use self::members::{URL_PREFIX, parse_url};
use self::node::{Node, REQUESTS_MAX};

/// Runs one member of a replicated ledger.
#[derive(Parser)]
struct Arguments {
    /// This member's ID. Never reuse one with another directory.
    #[arg(long)]
    id: u64,
    /// The directory for the log and the snapshot.
    #[arg(long)]
    dir: PathBuf,
    /// The URL at which this member listens for the others.
    #[arg(long, value_parser = parse_url)]
    url: String,
    /// The address at which this member listens for clients.
    #[arg(long)]
    api: SocketAddr,
    /// The URLs of a new group's members, whose IDs count from 1. Omit it to join an existing group.
    #[arg(long, value_delimiter = ',', value_parser = parse_url)]
    founders: Vec<String>,
    /// Members with different cluster IDs reject each other.
    #[arg(long, default_value_t = 1)]
    cluster_id: u64,
    /// The number of log entries between snapshots.
    #[arg(long, default_value_t = SNAPSHOT_INTERVAL_DEFAULT)]
    snapshot_entries: NonZeroU64,
}

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    // There is no shutdown procedure, because everything that a member has acknowledged is on disk.
    serve(Arguments::parse(), pending()).await
}

/// Runs a member until it fails or `kill` completes.
async fn serve(arguments: Arguments, kill: impl Future<Output = ()> + Send + 'static) -> Result<()> {
    let peers = listen(arguments.url.trim_start_matches(URL_PREFIX).trim_end_matches('/')).await?;
    let clients = listen(&arguments.api.to_string()).await?;
    let node = Node::open(&arguments)?;
    let transport = node.transport().clone();
    let (queue, requests) = mpsc::channel(REQUESTS_MAX);

    let running = async move {
        tokio::select! {
            biased;
            () = kill => Ok(()),
            result = node.run(requests) => result,
        }
    };
    let thread = tokio::task::spawn_blocking(|| Handle::current().block_on(running));

    // The transport stops when the node does.
    tokio::select! {
        () = transport.serve(peers, pending()) => {}
        result = axum::serve(clients, api::router(queue)) => result?,
    }
    thread.await?
}

async fn listen(addr: &str) -> Result<TcpListener> {
    TcpListener::bind(addr).await.with_context(|| format!("cannot listen on {addr}"))
}
