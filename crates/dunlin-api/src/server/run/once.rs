//! Runs a task with an ID on the node that the ID maps to, so that concurrent retries meet there.
//!
//! Invariant: cached responses never contain channel items, which would otherwise survive erasure.

use bytes::Bytes;
use dunlin::{CallOptions, Error, Result};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::{CommandResponse, ROUTE, Runner, raw};
use crate::server::command::{Command, Task};
use crate::server::idempotency::{Id, call_key, internal};

/// An idempotent task, as sent to the node that runs it.
#[derive(Debug, Serialize, Deserialize)]
struct Once {
    /// The name of the request's key. IDs are scoped to a key.
    key: String,
    id: String,
    task: Task,
}

impl Runner {
    pub(super) async fn run_once(&self, key: &str, id: &str, task: Task) -> CommandResponse {
        let options = CallOptions::default().key(call_key(key, id));
        let once = Once { key: key.to_owned(), id: id.to_owned(), task };
        let response = async {
            let body = self.cluster.call_raw(ROUTE, encode(&once)?, &options).await.map_err(unread)?;
            serde_json::from_slice(&body).map_err(internal)
        };
        response.await.unwrap_or_else(|error| CommandResponse::failed(&error))
    }

    /// Handles a task that was routed here by its ID, from this node or another.
    pub(crate) async fn respond_to_node(&self, body: &[u8]) -> Result<Bytes> {
        let Once { key, id, task } = serde_json::from_slice(body).map_err(internal)?;
        let task_digest = digest(&SHA256, &encode(&task)?);
        let response = match task {
            Task::One(Command::History(_)) => self.run_here(&key, task).await,
            Task::One(_) => {
                let runner = self.clone();
                let name = key.clone();
                let running = async move { runner.run_here(&name, task).await };
                self.response_cache.once(&self.cluster, (key, id), task_digest.as_ref(), running).await
            }
            Task::Batch(commands) => self.run_batch_once((key, id), task_digest.as_ref(), commands).await?,
        };
        encode(&response).map(Bytes::from)
    }

    /// A retried batch receives the original results, except that its history reads run again.
    async fn run_batch_once(
        &self,
        id: Id,
        task_digest: &[u8],
        commands: Vec<Command>,
    ) -> Result<CommandResponse> {
        let reads: Vec<Option<Command>> = commands
            .iter()
            .map(|command| if matches!(command, Command::History(_)) { Some(command.clone()) } else { None })
            .collect();
        let is_read: Vec<bool> = reads.iter().map(Option::is_some).collect();
        let key = id.0.clone();
        let name = key.clone();
        let runner = self.clone();
        let (to_first, mut first) = oneshot::channel();
        let running = async move {
            let responses = runner.run_batch(&name, commands).await;
            // The cache holds the list of the commands' responses, without those of the reads.
            let others = responses.iter().zip(is_read).filter(|(_, is_read)| !is_read);
            let body = raw(&others.map(|(response, _)| response).collect::<Vec<_>>());
            // The caller may have given up.
            to_first.send(responses).ok();
            CommandResponse { status: 200, body }
        };

        let cached = self.response_cache.once(&self.cluster, id, task_digest, running).await;
        if let Ok(responses) = first.try_recv() {
            return Ok(CommandResponse::of_batch(responses));
        }
        if cached.status != 200 {
            return Ok(cached);
        }

        let others: Vec<CommandResponse> = serde_json::from_str(cached.body.get()).map_err(internal)?;
        let mut others = others.into_iter();
        let mut responses = Vec::with_capacity(reads.len());
        for read in reads {
            match read {
                Some(read) => responses.push(self.result_of(&key, read).await),
                None => responses.extend(others.next()),
            }
        }
        Ok(CommandResponse::of_batch(responses))
    }
}

fn encode(value: &impl Serialize) -> Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(internal)
}

/// Explains a [`ROUTE`] failure. The route fails with 500 only if it cannot parse the task, because command
/// errors are embedded in its response.
fn unread(error: Error) -> Error {
    if error.code() != Error::INTERNAL {
        return error;
    }
    Error::unavailable(
        "the node that caches the response for this id cannot parse the command; it may run an older version",
    )
}
