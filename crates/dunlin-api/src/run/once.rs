//! Runs a task with an id on the node that keeps its answer.
//!
//! Invariant: no kept answer has items of a channel, which would outlast their erasure.

use bytes::Bytes;
use dunlin::{CallOptions, Error, Result};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::sync::oneshot;

use super::{Answer, ROUTE, Runner, raw};
use crate::answers::Results;
use crate::command::{Command, Task};

/// A task that runs once, on its way to the node that keeps its answer.
#[derive(Debug, Serialize, Deserialize)]
struct Once {
    /// Name of the key of the request. Ids of different keys are independent.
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

    /// Handles a task that another node, or this one, has sent here because of its id.
    pub(crate) async fn answer_node(&self, body: &[u8]) -> Result<Bytes> {
        let Once { key, id, task } = serde_json::from_slice(body).map_err(internal)?;
        let answer = match task {
            Task::One(Command::History(_)) => self.run_here(&key, task).await,
            task => self.run_and_keep(key, id, task).await?,
        };
        encode(&answer).map(Bytes::from)
    }

    /// A repetition of a batch gets the first results, except that it reads its histories again.
    async fn run_and_keep(&self, key: String, id: String, task: Task) -> Result<Answer> {
        let task_digest = digest(&SHA256, &encode(&task)?);
        let reads =
            task.commands().iter().enumerate().filter(|(_, read)| matches!(read, Command::History(_)));
        let reads: Vec<(usize, Command)> = reads.map(|(place, read)| (place, read.clone())).collect();
        let blanks: Vec<_> = reads.iter().map(|(place, _)| (*place, RawValue::NULL.to_owned())).collect();
        let (runner, name, (to_first, mut first)) = (self.clone(), key.clone(), oneshot::channel());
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
    /// The answer to a batch with other results at these places. An error stays as it is.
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

/// Explains the failure of [`ROUTE`]. It answers with 500 only if it cannot read a task, because errors of
/// commands are part of its answer.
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
