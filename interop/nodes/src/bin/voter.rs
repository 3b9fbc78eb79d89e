//! A voter that serves the registry's keys over HTTP, or a client of a lock, for `cargo xtask faults`.
//!
//! Both run until they are killed.

use std::fs::File;
use std::future::pending;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Parser;
use dunlin::{App, ClusterConfig, VoterConfig};
use dunlin_registry::grpc::RemoteRegistry;
use dunlin_registry::{Lock, http};
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

/// Time after which a silent holder loses the lock.
const LOCK_TTL: Duration = Duration::from_secs(2);

/// How long a client holds the lock.
const HOLD_TIME: Duration = Duration::from_millis(500);

/// Interval between the lines that a holder writes.
const WORK_PAUSE: Duration = Duration::from_millis(10);

/// Time until the next attempt after the registry rejected one.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Parser)]
enum Role {
    /// Run a voter.
    Serve {
        #[arg(long)]
        id: u64,
        /// Address for other nodes.
        #[arg(long)]
        listen: String,
        /// URLs of all voters, in the order of their IDs from 1 on.
        #[arg(long, value_delimiter = ',')]
        voters: Vec<String>,
        #[arg(long)]
        dir: PathBuf,
        /// Address at which the keys are served.
        #[arg(long)]
        kv: SocketAddr,
    },
    /// Acquire and release a lock repeatedly.
    Lock {
        /// URLs of the voters.
        #[arg(long, value_delimiter = ',')]
        voters: Vec<String>,
        /// The file that all holders append to.
        #[arg(long)]
        work: PathBuf,
    },
}

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    match Role::parse() {
        Role::Serve { id, listen, voters, dir, kv } => {
            let config = ClusterConfig::new(format!("voter-{id}"), listen)
                .voters((1..).zip(voters.iter().map(String::as_str)))
                .voter(VoterConfig::new(id, dir));
            let node = App::new().cluster(config).start().await.context("cannot start the node")?;
            let listener = TcpListener::bind(kv).await.with_context(|| format!("cannot listen on {kv}"))?;
            http::serve(node.voter().context("the node is not a voter")?, listener, pending()).await;
            Ok(())
        }
        Role::Lock { voters, work } => take_turns(&voters, &work).await,
    }
}

/// Appends the fencing token to the file while it holds the lock. Tokens grow from holder to holder, so the
/// file shows whether a previous holder kept working.
async fn take_turns(voters: &[String], path: &Path) -> Result<()> {
    let lock = Lock::new(RemoteRegistry::new(voters.iter().map(String::as_str))?, "lock", LOCK_TTL);
    let work = File::options().create(true).append(true).open(path);
    let mut work = work.with_context(|| format!("cannot open {}", path.display()))?;
    let me = std::process::id();

    loop {
        let held = match lock.acquire().await {
            Ok(held) => held,
            Err(error) => {
                tracing::info!(%error, "the lock was not acquired");
                sleep(RETRY_PAUSE).await;
                continue;
            }
        };

        let token = held.token();
        writeln!(work, "{token} {me} takes")?;
        let until = Instant::now() + HOLD_TIME;
        while !held.is_lost() && Instant::now() < until {
            writeln!(work, "{token} {me} works")?;
            sleep(WORK_PAUSE).await;
        }

        if let Err(error) = held.release().await {
            tracing::info!(%error, token, "the lock was lost before its release");
        }
    }
}
