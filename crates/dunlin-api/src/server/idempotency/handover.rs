//! Moves records to the nodes that inherit their IDs when a node joins or stops.
//!
//! A backup covers one change of an ID's node, but a deployment makes several within a record's lifetime.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use dunlin::internal::reach::RESPONSE_TIMEOUT;
use dunlin::{CallOptions, Cluster};
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use super::records::Record;
use super::{Message, ROUTE, ResponseCache, encode, heirs_of, own_node, send};

/// How long a stopping node may take to send its records to the others, and then to its store.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);
/// How many nodes receive each record: the next to run its ID, and that node's backup.
const HEIR_COUNT: usize = 2;

impl ResponseCache {
    /// Asks the other nodes for the records that this one has inherited. Only the first call does that.
    pub(super) async fn fetch_share(&self, cluster: &Cluster) {
        let fetch = async {
            let body = encode(&Message::Fetch { node: own_node(cluster) });
            let options = CallOptions::default().timeout(RESPONSE_TIMEOUT);
            // If a node doesn't respond, the backups of its IDs have the same records.
            cluster.call_others_raw(ROUTE, body, &options).await.ok();
        };
        self.fetched.get_or_init(|| fetch).await;
    }

    /// Sends a new node the records that it has inherited.
    pub(super) async fn send_share(&self, cluster: &Cluster, node: u64) {
        let batches = self.state.lock().records.batches(Instant::now());
        for batch in batches {
            let Some(share) = shares(cluster, &batch).remove(&node) else { continue };
            if send(cluster, node, &Message::Store(share)).await.is_none() {
                return;
            }
        }
    }

    /// Sends a stopping node's records to their heirs, and leaves the rest in the store.
    pub(crate) async fn hand_over(&self, cluster: &Cluster) {
        let mut batches = {
            let mut state = self.state.lock();
            state.is_leaving = true;
            VecDeque::from(state.records.batches(Instant::now()))
        };

        let sending = async {
            for _ in 0..batches.len() {
                if send_batch(cluster, &batches[0]).await {
                    batches.pop_front();
                } else {
                    batches.rotate_left(1);
                }
            }
        };
        timeout(HANDOVER_TIMEOUT, sending).await.ok();

        // A single server has appended all of its records already.
        let is_in_cluster = cluster.node_id().is_some();
        let saving = async {
            // Pending releases have no record.
            self.leave_in_store(cluster, &[]).await;
            while let Some(batch) = batches.front()
                && self.leave_in_store(cluster, if is_in_cluster { batch } else { &[] }).await
            {
                batches.pop_front();
            }
        };
        timeout(HANDOVER_TIMEOUT, saving).await.ok();

        if !batches.is_empty() {
            tracing::warn!(
                count = batches.iter().map(Vec::len).sum::<usize>(),
                "no other node or store has taken over these cached server API responses, so a retry may run \
                 twice"
            );
        }
    }
}

/// Sends records to their heirs. Returns whether each record has reached at least one.
async fn send_batch(cluster: &Cluster, batch: &[Record]) -> bool {
    let shares = shares(cluster, batch);
    let node_count = shares.len();
    let calls = shares
        .into_iter()
        .map(|(node, share)| async move { send(cluster, node, &Message::Store(share)).await });

    let failed_count = join_all(calls).await.iter().filter(|response| response.is_none()).count();
    failed_count < node_count.min(HEIR_COUNT)
}

/// Groups records by the nodes that inherit them.
fn shares(cluster: &Cluster, records: &[Record]) -> HashMap<u64, Vec<Record>> {
    let mut shares: HashMap<u64, Vec<Record>> = HashMap::new();
    for record in records {
        for node in heirs_of(cluster, &record.id).into_iter().take(HEIR_COUNT) {
            shares.entry(node).or_default().push(record.clone());
        }
    }
    shares
}
