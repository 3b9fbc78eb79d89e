//! Connects a run's clients at a limited rate.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use dunlin_client::{Client, Pushes};
use indicatif::ProgressBar;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::client::Failure;
use crate::target::Prepared;

/// Maximum number of concurrent connection attempts. Any more would measure the listener's backlog.
const CONNECTING_MAX: usize = 200;

/// Read buffer size per client. It is small, since load tests use many clients and short bodies.
const READ_LEN: usize = 2048;

/// Maximum queued pushes per client. Dropped pushes are still counted.
const PUSH_QUEUE: usize = 64;

/// Maximum queued calls per client. Additional callers wait.
const COMMAND_QUEUE: usize = 64;

/// File descriptors that the process needs besides those of its clients.
const DESCRIPTORS_BESIDE: u64 = 64;

/// A connected client with its pushes.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) client: Client,
    pub(super) pushes: Pushes,
}

/// Connects all clients. The inner error comes from the first client that fails to connect.
pub(super) async fn connect(
    target: &Prepared,
    count: u32,
    rate: u32,
    progress: &ProgressBar,
) -> Result<Result<Vec<Connection>, Failure>> {
    let permits = Arc::new(Semaphore::new(CONNECTING_MAX));
    let begin = Instant::now();
    let mut connecting = JoinSet::new();
    let mut members = Vec::new();

    for n in 0..count {
        let at = begin + Duration::from_secs_f64(f64::from(n) / f64::from(rate));
        tokio::time::sleep_until(at).await;
        let permit = Arc::clone(&permits).acquire_owned().await.context("the semaphore is closed")?;

        let mut builder = target
            .builder()
            .without_reconnect()
            .without_resume()
            .read_buffer(READ_LEN)
            .push_queue(PUSH_QUEUE)
            .command_queue(COMMAND_QUEUE);
        connecting.spawn(async move {
            let pushes = builder.subscribe_all();
            let client = builder.connect().await;
            drop(permit);
            client.map(|client| Connection { client, pushes })
        });

        while let Some(connected) = connecting.try_join_next() {
            match connected.context("a connecting client panicked")? {
                Ok(member) => members.push(member),
                Err(error) => return Ok(Err(Failure::connect(&error))),
            }
        }
        progress.set_position(members.len().try_into().unwrap_or(u64::MAX));
    }

    while let Some(connected) = connecting.join_next().await {
        match connected.context("a connecting client panicked")? {
            Ok(member) => members.push(member),
            Err(error) => return Ok(Err(Failure::connect(&error))),
        }
        progress.set_position(members.len().try_into().unwrap_or(u64::MAX));
    }
    Ok(Ok(members))
}

/// Raises the file descriptor limit as far as the system allows, and fails if it is still too low.
pub(super) fn make_room(clients: u32) -> Result<()> {
    let needed = u64::from(clients) + DESCRIPTORS_BESIDE;
    let limit = rlimit::increase_nofile_limit(u64::MAX).context("cannot raise the open file limit")?;
    if limit < needed {
        bail!(
            "{clients} clients need {needed} open files, but the hard limit is {limit}; raise it with `ulimit -Hn`"
        );
    }
    Ok(())
}
