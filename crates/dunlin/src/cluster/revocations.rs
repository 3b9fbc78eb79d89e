//! Keeps a cluster's revocation log in its registry, with one key per bucket, and follows it.
//!
//! The sender of a recheck also calls every node. That tells it which gates have applied the recheck, and
//! reaches them while the registry is down. A node that misses the call learns of it from the log.

use std::sync::{Arc, Weak};
use std::time::Duration;

use dunlin_cluster_proto::frame;
use dunlin_files::chain;
use dunlin_ids::NodeId;
use dunlin_registry::store::{
    Compare, Compared, EventKind, KeyRange, KeyValue, Put, Relation, Txn, TxnOperation, TxnStep,
};
use dunlin_registry::{Consistency, Registry, RegistryExt as _};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout_at};

use super::mesh::gate_link::GateLink;
use super::mesh::{Mesh, is_gate, own};
use super::subsystem::{Link, Subsystem};
use crate::error::{Error, Result};
use crate::service::{BoxFuture, Reply};
use crate::session::Rechecked;
use crate::session::revocations::{Bucket, LogError, Revocation, RevocationLog, now_us};

const PREFIX: &str = "revocations/";
/// Takes a record as JSON, and returns the number of sessions that owe a proof.
const ROUTE: &str = "$revocations.apply";
/// How long a recheck waits for a node.
const CALL_TIME: Duration = Duration::from_secs(1);
/// Delay before retrying a failed read or watch.
const PAUSE: Duration = Duration::from_millis(250);
/// How often an isolated node checks whether it is back.
const ISOLATION_POLL: Duration = Duration::from_millis(20);

pub(super) struct SharedRevocations {
    pub(super) mesh: Arc<Mesh>,
}

impl SharedRevocations {
    /// Applies a recheck on all other nodes. A backend needs it too, so that its next stamp is greater even
    /// if its clock is behind.
    pub(super) async fn spread(&self, record: &Revocation) -> Rechecked {
        let began = Instant::now();
        let nodes = self.mesh.nodes();
        let others: Vec<_> =
            nodes.iter().filter(|node| node.node_id() != self.mesh.id() && !node.is_bridged()).collect();
        let counts = join_all(others.iter().map(|node| self.send(node.node_id(), record))).await;

        let mut result = Rechecked::default();
        for (node, count) in others.into_iter().zip(counts) {
            match count {
                Some(count) => result.count = result.count.saturating_add(count),
                None if is_gate(node) => result.missing.push(node.name.clone()),
                None => {}
            }
        }
        if result.missing.is_empty() && self.mesh.may_have_been_absent(began) {
            // This node's list of gates may be outdated.
            result.missing.push(self.mesh.record.name.clone());
        }
        result
    }

    async fn send(&self, node: NodeId, record: &Revocation) -> Option<usize> {
        let deadline = Instant::now() + CALL_TIME;
        let peer = timeout_at(deadline, self.mesh.links.connect(node)).await.ok()??;
        let body = serde_json::to_vec(record).expect("a record has only texts and numbers");
        serde_json::from_slice(own::ask(&peer, ROUTE, body, deadline).await?.body()).ok()
    }

    fn receive(&self, body: &[u8]) -> Result<Reply> {
        let record: Revocation = serde_json::from_slice(body)
            .map_err(|error| Error::bad_request("malformed revocation").with_cause(error))?;
        let app = self.mesh.app.upgrade().ok_or_else(|| Error::unavailable("the node has stopped"))?;
        Ok(Reply::text(app.apply_revocation(&record)?.to_string()))
    }

    async fn keep_following(self: Arc<Self>) {
        let registry = self.mesh.links.relayed_registry();
        loop {
            let began = Instant::now();
            // A read or a watch from before an absence may hang, and proves nothing.
            tokio::select! {
                biased;
                () = self.wait_for_return(began) => {}
                Err(error) = self.follow(&registry, began) => {
                    tracing::debug!(error = chain(&error), "lost the watch on the revocation log");
                    sleep(PAUSE).await;
                }
            }
        }
    }

    /// Waits until this node holds a lease again, after an absence at any time since `since`.
    async fn wait_for_return(&self, since: Instant) {
        let mut lease = self.mesh.links.lease();
        loop {
            // This starts the time for catching up as soon as the lease ends, and not with the next client.
            if let Some(app) = self.mesh.app.upgrade() {
                app.is_behind_on_revocations();
            }

            let until = Instant::from_std(lease.borrow_and_update().until());
            let changed = if self.mesh.may_have_been_absent(Instant::now()) {
                lease.changed().await
            } else if self.mesh.may_have_been_absent(since) {
                return;
            } else {
                timeout_at(until, lease.changed()).await.unwrap_or(Ok(()))
            };
            if changed.is_err() {
                return std::future::pending().await;
            }
        }
    }

    async fn follow(
        &self,
        registry: &Arc<dyn Registry>,
        began: Instant,
    ) -> Result<std::convert::Infallible, LogError> {
        let app = || self.mesh.app.upgrade().ok_or_else(|| LogError::failed("the node has stopped"));
        // The channels of an isolated node reject all calls, so they couldn't apply the records.
        while app()?.rejects_clients() {
            sleep(ISOLATION_POLL).await;
        }

        let (entries, revision) = registry.read_all(range()).await.map_err(LogError::failed)?;
        let records = records_in(&entries);
        if let Err(error) = &records {
            app()?.warn_of_log("cannot read the revocations in the registry; retrying", error);
        }
        app()?.handle_whole_log(records?, began).await;

        let mut watch = registry.watch(range(), revision + 1).await.map_err(LogError::failed)?;
        loop {
            let first = watch.next().await.map_err(LogError::failed)?;
            let events = std::iter::once(first).chain(watch.take_ready());
            let puts = events.filter(|event| event.kind == EventKind::Put);
            let entries: Vec<_> = puts.map(|event| event.entry).collect();
            app()?.handle_logged(records_in(&entries)?).await;
        }
    }
}

impl Subsystem for Arc<SharedRevocations> {
    fn begin(&self) {
        if let Some(app) = self.mesh.app.upgrade() {
            app.revocations.registry.get_or_init(|| Arc::new(InRegistry(Arc::downgrade(&self.mesh))));
        }
        self.mesh.links.spawn(self.clone().keep_following());
    }

    fn handle_link(&self, _: Link, is_up: bool) {
        if is_up && let Some(app) = self.mesh.app.upgrade() {
            app.revocations.restart_wait();
        }
    }

    fn respond_at_once(&self, _: &Arc<GateLink>, call: &frame::Call) -> Option<Result<Reply>> {
        if call.route == ROUTE && call.is_from_server() { Some(self.receive(&call.body)) } else { None }
    }
}

struct InRegistry(Weak<Mesh>);

impl InRegistry {
    fn registry(&self) -> Result<Arc<dyn Registry>, LogError> {
        let mesh = self.0.upgrade().ok_or_else(|| LogError::failed("the node has stopped"))?;
        Ok(mesh.links.relayed_registry())
    }
}

impl RevocationLog for InRegistry {
    fn read(&self) -> BoxFuture<'_, Result<Vec<Revocation>, LogError>> {
        Box::pin(async { records_in(&self.registry()?.read_all(range()).await.map_err(LogError::failed)?.0) })
    }

    fn write<'a>(&'a self, records: &'a [Revocation]) -> BoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            let Some(first) = records.first() else { return Ok(()) };
            let key = format!("{PREFIX}{}", first.bucket());
            let registry = self.registry()?;

            // A lost race means that another node has made progress. The caller has a timeout.
            loop {
                let entry =
                    registry.get(key.clone(), Consistency::Linearizable).await.map_err(LogError::failed)?;
                let stored = entry.as_ref().map(bucket_in).transpose()?.unwrap_or_default();
                let Some(bucket) = stored.merged(records, now_us())? else { return Ok(()) };

                let txn = replacement(&key, entry.map_or(0, |entry| entry.mod_revision), &bucket);
                if registry.txn(txn).await.map_err(LogError::failed)?.has_held {
                    return Ok(());
                }
            }
        })
    }
}

/// Replaces a bucket, unless it has changed since `revision`.
fn replacement(key: &str, revision: u64, bucket: &Bucket) -> Txn {
    let key = bytes::Bytes::from(key.to_owned());
    let compared = Some(Compared::ModRevision(revision));
    let compare = Compare { key: key.clone(), relation: Relation::Equal.into(), compared };
    let step = match bucket.encode() {
        Some(value) => TxnStep::Put(Put { key, value: value.into(), lease: 0 }),
        None => TxnStep::Delete(KeyRange::key(key)),
    };
    Txn { compares: vec![compare], then: vec![TxnOperation { step: Some(step) }], otherwise: Vec::new() }
}

fn range() -> KeyRange {
    KeyRange::prefix(PREFIX)
}

fn bucket_in(entry: &KeyValue) -> Result<Bucket, LogError> {
    Bucket::decode(&String::from_utf8_lossy(&entry.key), &entry.value)
}

fn records_in(entries: &[KeyValue]) -> Result<Vec<Revocation>, LogError> {
    let buckets: Vec<Bucket> = entries.iter().map(bucket_in).collect::<Result<_, _>>()?;
    Ok(buckets.into_iter().flat_map(Bucket::into_records).collect())
}
