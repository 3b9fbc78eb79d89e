//! Makes commands with an ID idempotent: a retry receives the first response, even from another node.
//!
//! The node that an ID maps to runs its command. The ID's *backup* is the node that it would map to next. The
//! runner *claims* the ID there first, and sends it the response afterward. So a command involves two nodes,
//! whatever the cluster's size. A node that is alone uses its store as the backup. Read next: `records.rs`,
//! `reports.rs`, `handover.rs`, then `journal.rs` and `stored.rs`.
//!
//! Invariants: while a runner reaches its backup, at most one command per ID runs at a time, and a command
//! whose node died doesn't run again; a command runs to completion even if its caller gives up.

mod handover;
mod journal;
mod records;
mod reports;
mod stored;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin::internal::reach::RESPONSE_TIMEOUT;
use dunlin::{CallOptions, Cluster, Error, NodeId, Result};
use dunlin_net::LogLimit;
use dunlin_wire::parse_json;
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{OnceCell, watch};
use tokio::time::{Instant, timeout};

pub(crate) use self::records::Id;
use self::records::{Outcome, Record, Records};
use self::reports::{Report, Verdict};
pub(crate) use self::stored::SWEEP_INTERVAL;
use self::stored::{StoreStatus, StoredBackup};
use crate::server::run::CommandResponse;

/// The internal route on which nodes send each other a [`Message`].
pub(crate) const ROUTE: &str = "$api.cache";
/// The service of [`ROUTE`].
const SERVICE: &str = "$api";

/// How long a command waits for its backup. A slower one still receives the message, unless it has failed.
const BACKUP_TIMEOUT: Duration = Duration::from_millis(100);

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
    /// The node is new, and asks for its share of the records.
    Fetch {
        node: u64,
    },
}

/// This node's part of the response cache.
#[derive(Debug, Default)]
pub(crate) struct ResponseCache {
    state: Mutex<CacheState>,
    /// Set once this node has fetched its share of the records from before it joined.
    fetched: OnceCell<()>,
    stored: StoredBackup,
    eviction_log_limit: LogLimit<60>,
    backup_log_limit: LogLimit<60>,
    store_log_limit: LogLimit<60>,
}

#[derive(Debug, Default)]
struct CacheState {
    records: Records,
    running: HashMap<Id, Running>,
    /// Whether the node has begun to hand over its records, so that later ones would end with it.
    is_leaving: bool,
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
            let node = own_node(cluster);
            let backup = backup_of(cluster, &id);
            let digest = digest.into();
            let attempt = Attempt { cache: self.clone(), cluster: cluster.clone(), node, backup, id, digest };
            tokio::spawn(attempt.run(command, sender));
        }

        let response = receiver.wait_for(Option::is_some).await.ok().and_then(|response| (*response).clone());
        response.unwrap_or_else(|| CommandResponse::failed(&Error::internal("internal error")))
    }

    /// Handles another node's [`Message`].
    pub(crate) async fn respond_to_node(self: &Arc<Self>, cluster: &Cluster, body: &[u8]) -> Result<Bytes> {
        let message: Message = parse_json(body).map_err(internal)?;
        match message {
            Message::Claim { id, node } => {
                let report = self.report(&id);
                self.store(Record::new(id, Outcome::Claimed { node }));
                return serde_json::to_vec(&report).map(Bytes::from).map_err(internal);
            }
            Message::Release { id, node } => self.state.lock().records.release(&id, node),
            Message::Store(records) => self.inherit(cluster, records)?,
            Message::Fetch { node } => self.send_share(cluster, node).await,
        }
        Ok(Bytes::new())
    }

    /// Takes another node's records. Fails if they could end with this node, so that the sender saves them.
    fn inherit(self: &Arc<Self>, cluster: &Cluster, records: Vec<Record>) -> Result<()> {
        // The sender is stopping, and leaves this node alone.
        if records.first().is_some_and(|record| backup_of(cluster, &record.id).is_none()) {
            self.keep_in_store(cluster, &records);
        }
        for record in records {
            self.store(record);
        }

        if self.state.lock().is_leaving {
            return Err(Error::unavailable("the node is stopping"));
        }
        Ok(())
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
    /// The ID's backup when the attempt began.
    backup: Option<u64>,
    id: Id,
    digest: Box<[u8]>,
}

impl Attempt {
    async fn run(
        self,
        command: impl Future<Output = CommandResponse>,
        sender: watch::Sender<Option<CommandResponse>>,
    ) {
        self.cache.fetch_share(&self.cluster).await;
        let is_loading = self.ask_store().await == StoreStatus::Loading;

        let response = match self.claim().await {
            Verdict::Run | Verdict::Unknown if is_loading => CommandResponse::failed(&Error::unavailable(
                "the server is still reading the IDs of recent commands",
            )),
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
        timeout(BACKUP_TIMEOUT, self.release()).await.ok();
        drop(self);
        sender.send_replace(Some(response));
    }

    /// Adds the store's records to this node's, and claims the ID there if it has no other backup.
    async fn ask_store(&self) -> StoreStatus {
        let status = if self.backup.is_some() {
            self.cache.load_from_store(&self.cluster).await
        } else {
            let claim = Record::new(self.id.clone(), Outcome::Claimed { node: self.node });
            self.cache.claim_in_store(&self.cluster, &claim).await
        };

        if status == StoreStatus::Failing && self.cache.store_log_limit.admit().is_some() {
            tracing::warn!("the store that backs up a command's ID is failing, so a retry may run twice");
        }
        status
    }

    /// A previous runner of the ID is usually its backup now, so the backup's report covers a moved ID too.
    async fn claim(&self) -> Verdict {
        let mut nodes = Vec::new();
        if let Some(backup) = self.backup {
            let claim = Message::Claim { id: self.id.clone(), node: self.node };
            let body = timeout(BACKUP_TIMEOUT, send(&self.cluster, backup, &claim)).await.ok().flatten();
            if body.is_none() && self.cache.backup_log_limit.admit().is_some() {
                tracing::warn!("the node that backs up a command's ID is silent, so a retry may run twice");
            }
            nodes.push((backup, body.and_then(|body| parse_json(&body).ok())));
        }

        nodes.push((self.node, Some(Report { is_running: false, ..self.cache.report(&self.id) })));
        let others = self.cluster.other_nodes_with(SERVICE);
        nodes.extend(others.into_iter().filter(|node| Some(*node) != self.backup).map(|node| (node, None)));
        nodes.extend(self.cache.writer_running(&self.cluster, &self.id).map(|writer| (writer, None)));
        reports::decide(&nodes)
    }

    /// Withdraws the claim from wherever it may have gone since.
    async fn release(&self) {
        // A stopping backup hands the claim to this node.
        self.cache.state.lock().records.release(&self.id, self.node);
        if self.is_backed_by_store() {
            self.cache.release_in_store(&self.cluster, &self.id);
        }

        // A node that has joined since has read the claim from the store.
        let node = if self.backup.is_some() { self.node } else { self.cache.stored.writer() };
        self.send_to_backups(&Message::Release { id: self.id.clone(), node }).await;
    }

    /// Whether this node was alone when the attempt began, or is now.
    fn is_backed_by_store(&self) -> bool {
        self.backup.is_none() || backup_of(&self.cluster, &self.id).is_none()
    }

    /// Caches the response. The caller doesn't wait for the backup, which has the claim.
    async fn finish(self, response: CommandResponse, sender: watch::Sender<Option<CommandResponse>>) {
        let outcome = Outcome::Done { digest: self.digest.clone(), response: response.clone() };
        let record = Record::new(self.id.clone(), outcome);
        self.cache.store(record.clone());
        if self.is_backed_by_store() {
            self.cache.keep_in_store(&self.cluster, std::slice::from_ref(&record));
        }

        sender.send_replace(Some(response));
        self.send_to_backups(&Message::Store(vec![record])).await;
    }

    /// Sends a message to the node with the claim, and to one that has become the backup since.
    async fn send_to_backups(&self, message: &Message) {
        let successor = backup_of(&self.cluster, &self.id).filter(|node| Some(*node) != self.backup);
        let nodes: Vec<u64> = self.backup.into_iter().chain(successor).collect();
        join_all(nodes.into_iter().map(|node| send(&self.cluster, node, message))).await;
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.cache.state.lock().running.remove(&self.id);
    }
}

/// The call key that maps an ID to a node.
pub(crate) fn call_key(key_name: &str, id: &str) -> String {
    format!("{key_name}/{id}")
}

/// The other nodes, in the order in which they would inherit an ID.
fn heirs_of(cluster: &Cluster, id: &Id) -> Vec<u64> {
    cluster.other_nodes_for_key(SERVICE, call_key(&id.0, &id.1).as_bytes())
}

fn backup_of(cluster: &Cluster, id: &Id) -> Option<u64> {
    heirs_of(cluster, id).first().copied()
}

fn own_node(cluster: &Cluster) -> u64 {
    cluster.node_id().map_or(0, |node| node.0)
}

/// Returns the node's response, or `None` if the call fails.
async fn send(cluster: &Cluster, node: u64, message: &Message) -> Option<Bytes> {
    let options = CallOptions::default().timeout(RESPONSE_TIMEOUT);
    cluster.call_node_raw(NodeId(node), ROUTE, encode(message), &options).await.ok()
}

fn encode(message: &Message) -> Vec<u8> {
    serde_json::to_vec(message).expect("messages have no map keys")
}

fn id_conflict() -> CommandResponse {
    CommandResponse::failed(&Error::conflict("this id was already used for a different command"))
}

pub(super) fn internal(error: serde_json::Error) -> Error {
    Error::internal("internal error").with_cause(error)
}
