//! Makes commands with an ID idempotent: a retry receives the first response, even from another node.
//!
//! Before a node runs such a command, it *claims* the ID on all other nodes, which report what they know of
//! it. Afterward, it sends them the response. Read next: `records.rs`, then `reports.rs`.
//!
//! Invariants: among nodes that reach each other, at most one command per ID runs at a time; it runs to
//! completion even if its caller gives up; a command whose node died while running it doesn't run again.

mod records;
mod reports;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin::internal::reach::RESPONSE_TIMEOUT;
use dunlin::{CallOptions, Cluster, Error, NodeAnswer, Result};
use dunlin_net::LogLimit;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

pub(crate) use self::records::Id;
use self::records::{Outcome, Record, Records};
use self::reports::{Report, Verdict};
use crate::server::run::CommandResponse;

/// The internal route on which nodes send each other a [`Message`].
pub(crate) const ROUTE: &str = "$api.cache";

/// How long a stopping node may take to send its records to the others.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Serialize, Deserialize)]
enum Message {
    /// The node is about to run this command. The response is a [`Report`].
    Claim {
        id: Id,
        node: u64,
    },
    /// The node hasn't run it, or has asked its caller to retry.
    Release {
        id: Id,
        node: u64,
    },
    Store(Vec<Record>),
}

/// This node's copy of the response cache.
#[derive(Debug, Default)]
pub(crate) struct ResponseCache {
    state: Mutex<CacheState>,
    eviction_log_limit: LogLimit<60>,
}

#[derive(Debug, Default)]
struct CacheState {
    records: Records,
    running: HashMap<Id, Running>,
}

/// A command that this node is claiming or running.
#[derive(Debug)]
struct Running {
    digest: Box<[u8]>,
    response: watch::Receiver<Option<CommandResponse>>,
}

impl ResponseCache {
    /// Runs a command, unless one with this ID is running or has already run.
    pub(crate) async fn once(
        self: &Arc<Self>,
        cluster: &Cluster,
        id: Id,
        digest: &[u8],
        command: impl Future<Output = CommandResponse> + Send + 'static,
    ) -> CommandResponse {
        let (sender, mut receiver) = watch::channel(None);
        let is_first = {
            let mut state = self.state.lock();
            if let Some(Record { outcome: Outcome::Done { digest: first, response }, .. }) =
                state.records.get(Instant::now(), &id)
            {
                return if *first == *digest { response } else { id_conflict() };
            }

            match state.running.get(&id) {
                Some(running) if *running.digest != *digest => return id_conflict(),
                Some(running) => {
                    receiver = running.response.clone();
                    false
                }
                None => {
                    let running = Running { digest: digest.into(), response: receiver.clone() };
                    state.running.insert(id.clone(), running);
                    true
                }
            }
        };

        if is_first {
            let node = cluster.node_id().map_or(0, |node| node.0);
            let attempt =
                Attempt { cache: self.clone(), cluster: cluster.clone(), node, id, digest: digest.into() };
            tokio::spawn(attempt.run(command, sender));
        }

        let response = receiver.wait_for(Option::is_some).await.ok().and_then(|response| (*response).clone());
        response.unwrap_or_else(|| CommandResponse::failed(&Error::internal("internal error")))
    }

    /// Handles another node's [`Message`].
    pub(crate) fn respond_to_node(&self, body: &[u8]) -> Result<Bytes> {
        match serde_json::from_slice(body).map_err(internal)? {
            Message::Claim { id, node } => {
                let report = self.report(&id);
                self.store(Record::new(id, Outcome::Claimed { node }));
                return serde_json::to_vec(&report).map(Bytes::from).map_err(internal);
            }
            Message::Release { id, node } => self.state.lock().records.release(&id, node),
            Message::Store(records) => {
                for record in records {
                    self.store(record);
                }
            }
        }
        Ok(Bytes::new())
    }

    /// Sends all records to the other nodes, because those that joined recently lack the older ones.
    pub(crate) async fn hand_over(&self, cluster: &Cluster) {
        let batches = self.state.lock().records.batches(Instant::now());
        let mut unconfirmed_count: usize = batches.iter().map(Vec::len).sum();

        let sending = async {
            for batch in batches {
                let count = batch.len();
                let responses = broadcast(cluster, &Message::Store(batch)).await;
                if responses.iter().any(|response| response.answer.is_ok()) {
                    unconfirmed_count -= count;
                }
            }
        };
        timeout(HANDOVER_TIMEOUT, sending).await.ok();

        if unconfirmed_count > 0 {
            tracing::warn!(
                count = unconfirmed_count,
                "no other node has taken over these cached server API responses, so a retry may run twice"
            );
        }
    }

    fn report(&self, id: &Id) -> Report {
        let state = self.state.lock();
        Report { is_running: state.running.contains_key(id), record: state.records.get(Instant::now(), id) }
    }

    fn store(&self, record: Record) {
        let evicted_count = self.state.lock().records.store(Instant::now(), record);
        if evicted_count > 0 && self.eviction_log_limit.admit().is_some() {
            tracing::warn!("the server API's response cache is full, so a late retry may run twice");
        }
    }
}

/// One attempt to run a command. Dropping it removes the command from `running`, even after a panic.
struct Attempt {
    cache: Arc<ResponseCache>,
    cluster: Cluster,
    node: u64,
    id: Id,
    digest: Box<[u8]>,
}

impl Attempt {
    async fn run(
        self,
        command: impl Future<Output = CommandResponse>,
        sender: watch::Sender<Option<CommandResponse>>,
    ) {
        let response = match self.claim().await {
            Verdict::Run => {
                let response = command.await;
                if !matches!(u32::from(response.status), Error::UNAVAILABLE | Error::OVERLOADED) {
                    return self.finish(response, sender).await;
                }
                response
            }
            Verdict::Done { digest, response } if digest == self.digest => response,
            Verdict::Done { .. } => id_conflict(),
            Verdict::Running => CommandResponse::failed(&Error::unavailable(
                "another node may still be running a command with this id",
            )),
            Verdict::Unknown => CommandResponse::failed(
                &Error::conflict(
                    "a node failed while running a command with this id, which may have taken effect",
                )
                .with_details(serde_json::json!({ "reason": "outcome_unknown" })),
            ),
        };

        // Release first, so that the caller's retry doesn't find this claim.
        broadcast(&self.cluster, &Message::Release { id: self.id.clone(), node: self.node }).await;
        drop(self);
        sender.send_replace(Some(response));
    }

    /// Two nodes that claim an ID at once are both in `running` by now, so at least one sees the other.
    async fn claim(&self) -> Verdict {
        let responses =
            broadcast(&self.cluster, &Message::Claim { id: self.id.clone(), node: self.node }).await;

        let own = Report { is_running: false, ..self.cache.report(&self.id) };
        let mut nodes = vec![(self.node, Some(own))];
        for response in responses {
            let report = response.answer.ok().and_then(|body| serde_json::from_slice(&body).ok());
            nodes.push((response.node, report));
        }
        reports::decide(&nodes)
    }

    /// Caches the response on all nodes. The caller doesn't wait for the others, which have the claim.
    async fn finish(self, response: CommandResponse, sender: watch::Sender<Option<CommandResponse>>) {
        let outcome = Outcome::Done { digest: self.digest.clone(), response: response.clone() };
        let record = Record::new(self.id.clone(), outcome);
        self.cache.store(record.clone());

        sender.send_replace(Some(response));
        broadcast(&self.cluster, &Message::Store(vec![record])).await;
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.cache.state.lock().running.remove(&self.id);
    }
}

/// Returns the result from each other node with the API. There is none if this node has stopped.
async fn broadcast(cluster: &Cluster, message: &Message) -> Vec<NodeAnswer<Bytes>> {
    let body = serde_json::to_vec(message).expect("messages have no map keys");
    let options = CallOptions::default().timeout(RESPONSE_TIMEOUT);
    cluster.call_others_raw(ROUTE, body, &options).await.unwrap_or_default()
}

fn id_conflict() -> CommandResponse {
    CommandResponse::failed(&Error::conflict("this id was already used for a different command"))
}

pub(super) fn internal(error: serde_json::Error) -> Error {
    Error::internal("internal error").with_cause(error)
}
