//! Runs a task with an ID on the node that caches its response.
//!
//! Invariant: cached responses never contain channel items, which would otherwise survive erasure.

use bytes::Bytes;
use dunlin::{CallOptions, Error, Result};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::sync::oneshot;

use super::{Answer, ROUTE, Runner, raw};
use crate::answers::Results;
use crate::command::{Command, Task};

/// An idempotent task, as sent to the node that caches its response.
#[derive(Debug, Serialize, Deserialize)]
struct Once {
    /// The name of the request's key. IDs are scoped to a key.
    key: String,
    id: String,
    task: Task,
}

impl Runner {
    pub(super) async fn run_once(&self, key: &str, id: &str, task: Task) -> Answer {
        let options = CallOptions::default().key(format!("{key}/{id}"));
        let once = Once { key: key.to_owned(), id: id.to_owned(), task };
        let answer = async {
            let body = self.cluster.call_raw(ROUTE, encode(&once)?, &options).await.map_err(unread)?;
            serde_json::from_slice(&body).map_err(internal)
        };
        answer.await.unwrap_or_else(|error| Answer::failed(&error))
    }

    /// Handles a task that was routed here by its ID, from this node or another.
    pub(crate) async fn answer_node(&self, body: &[u8]) -> Result<Bytes> {
        let Once { key, id, task } = serde_json::from_slice(body).map_err(internal)?;
        let answer = match task {
            Task::One(Command::History(_)) => self.run_here(&key, task).await,
            task => self.run_and_keep(key, id, task).await?,
        };
        encode(&answer).map(Bytes::from)
    }

    /// A retried batch receives the original results, except that its history reads run again.
    async fn run_and_keep(&self, key: String, id: String, task: Task) -> Result<Answer> {
        let task_digest = digest(&SHA256, &encode(&task)?);
        let reads =
            task.commands().iter().enumerate().filter(|(_, read)| matches!(read, Command::History(_)));
        let reads: Vec<(usize, Command)> = reads.map(|(place, read)| (place, read.clone())).collect();
        let blanks: Vec<_> = reads.iter().map(|(place, _)| (*place, RawValue::NULL.to_owned())).collect();
        let runner = self.clone();
        let name = key.clone();
        let (to_first, mut first) = oneshot::channel();
        let running = async move {
            let answer = runner.run_here(&name, task).await;
            // The caller may have given up.
            to_first.send(answer.clone()).ok();
            answer.with_results(blanks)
        };
        let kept = self.repetitions.once((key.clone(), id), task_digest.as_ref(), running).await;
        if let Ok(answer) = first.try_recv() {
            return Ok(answer);
        }
        let mut pages = Vec::new();
        for (place, read) in reads {
            pages.push((place, self.result_of(&key, read).await));
        }
        Ok(kept.with_results(pages))
    }
}

impl Answer {
    /// Replaces the results at these indices in a batch response. An error response is left unchanged.
    fn with_results(self, others: Vec<(usize, Box<RawValue>)>) -> Self {
        let read = (!others.is_empty()).then(|| serde_json::from_str(self.body.get()));
        let Some(Ok(Results { mut results })) = read else { return self };
        for (place, other) in others {
            if let Some(result) = results.get_mut(place) {
                *result = other;
            }
        }
        Self { body: raw(&Results { results }), ..self }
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

fn internal(error: serde_json::Error) -> Error {
    Error::internal("internal error").with_cause(error)
}
