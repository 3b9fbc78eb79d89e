//! A node's copy of the log: applies records to it, and decides whether it is current.
//!
//! A caller waits for the nodes in the registry, so a copy stays current for as long as its node holds the
//! lease that it had when it read the log.

use std::sync::{Arc, OnceLock};

use dunlin_net::LogLimit;
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::limits::{BUCKETS, CATCH_UP_POLL, CATCH_UP_TIME};
use super::record::{RECHECK, Revocation, TOKENS};
use super::table::Table;
use super::{LogError, RevocationLog};
use crate::context::{AppContext, Cluster, runtime_unix_ms};
use crate::error::{Error, Result};
use crate::service::BoxFuture;

/// Applies the records that a node has learned of from the log.
pub(crate) type Listener = Box<dyn Fn(Cluster, Vec<Revocation>) -> BoxFuture<'static, ()> + Send + Sync>;

pub(crate) struct RevocationReplica {
    pub(crate) table: Mutex<Table>,
    /// The stores that can keep a log. A single server writes to the first, and all nodes read them all.
    pub(super) stores: Vec<Arc<dyn RevocationLog>>,
    /// Set in a cluster, whose nodes follow only this log.
    pub(crate) registry: OnceLock<Arc<dyn RevocationLog>>,
    /// What this node has written to the registry, and still has to copy to the shared store.
    pub(super) uncopied: Mutex<Table>,
    listener: Option<Listener>,
    pub(super) progress: Mutex<Progress>,
    /// One write per bucket at a time, so that concurrent revocations share the next one.
    pub(super) writing: Vec<tokio::sync::Mutex<()>>,
    pub(super) has_unsaved: Arc<Notify>,
    pub(super) warnings: LogLimit<60>,
    started_ms: u64,
}

#[derive(Default)]
pub(super) struct Progress {
    /// When the last complete read of the log began.
    pub(super) read_at: Option<Instant>,
    /// How many of the stores have been read.
    pub(super) stores_read: usize,
    /// When the node noticed that its copy may be outdated.
    behind_since: Option<Instant>,
}

pub(crate) fn now_us() -> u64 {
    runtime_unix_ms().saturating_mul(1_000)
}

/// Whether a gate needs the record to reject a token, or to make its own rechecks outlast all tokens.
fn concerns_gates(record: &Revocation) -> bool {
    record.subject == RECHECK || record.subject == TOKENS
}

impl RevocationReplica {
    pub(crate) fn new(stores: Vec<Arc<dyn RevocationLog>>, listener: Option<Listener>) -> Self {
        Self {
            table: Mutex::default(),
            stores,
            registry: OnceLock::new(),
            uncopied: Mutex::default(),
            listener,
            progress: Mutex::default(),
            writing: (0..BUCKETS).map(|_| tokio::sync::Mutex::default()).collect(),
            has_unsaved: Arc::default(),
            warnings: LogLimit::default(),
            started_ms: runtime_unix_ms(),
        }
    }

    pub(super) fn log(&self) -> Option<&Arc<dyn RevocationLog>> {
        self.registry.get().or_else(|| self.stores.first())
    }

    /// Returns the store in which a cluster keeps a copy of its log, for a single server that replaces it.
    pub(super) fn copy(&self) -> Option<&Arc<dyn RevocationLog>> {
        let store = self.stores.first()?;
        if self.registry.get().is_some() && store.is_shared() { Some(store) } else { None }
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.log().is_none() || self.progress.lock().read_at.is_some()
    }

    pub(super) fn has_loaded_all(&self) -> bool {
        self.is_loaded() && self.progress.lock().stores_read == self.stores.len()
    }

    /// Makes a node that is behind wait again, because it may be about to return to its cluster.
    #[cfg(feature = "cluster")]
    pub(crate) fn restart_wait(&self) {
        self.progress.lock().behind_since = None;
    }

    /// Whether a record that this node hasn't read may revoke a token with this issue time.
    pub(crate) fn may_lack_record_for(&self, issued_ms: u64) -> bool {
        issued_ms <= self.started_ms && !self.is_loaded()
    }

    /// Makes future revocations outlast a token that a gate has accepted.
    pub(crate) fn handle_token(&self, expires_ms: u64) {
        let mut table = self.table.lock();
        if let Some(record) = table.record_for_token(expires_ms.saturating_mul(1_000), now_us()) {
            table.merge(&record);
            table.set_unsaved(&record);
            self.has_unsaved.notify_one();
        }
    }
}

impl AppContext {
    /// Adds a record to this node's copy. Returns the number of sessions that owe a proof because of it.
    pub(crate) fn apply_revocation(&self, record: &Revocation) -> Result<usize> {
        let mut table = self.revocations.table.lock();
        if !table.has_space_for(record) {
            drop(table);
            return Err(self.reject_revocation("cannot revoke", LogError::Full));
        }
        table.merge(record);
        drop(table);
        Ok(self.enforce(record))
    }

    fn enforce(&self, record: &Revocation) -> usize {
        if record.subject == RECHECK {
            self.apply_recheck(&record.uid, record.span.from_us / 1_000)
        } else {
            0
        }
    }

    /// Applies records from a log. They are never rejected, because the log is bounded itself.
    #[cfg(feature = "cluster")]
    pub(crate) async fn handle_logged(self: &Arc<Self>, records: Vec<Revocation>) {
        self.notify_listener(self.apply_new(records)).await;
    }

    /// Applies the records of a store that isn't this node's log.
    pub(super) async fn handle_stored(self: &Arc<Self>, records: Vec<Revocation>) {
        let replica = &self.revocations;
        let records = self.apply_new(records);

        // The registry may have been lost, and a gate without this store learns of rechecks only from there.
        // Removals are left out: their channels' nodes read the store, which may hold more than the log can.
        if replica.registry.get().is_some() {
            let now_us = now_us();
            for record in &records {
                if concerns_gates(record) && record.span.until_us > now_us {
                    replica.table.lock().set_unsaved(record);
                    replica.has_unsaved.notify_one();
                }
            }
        }
        self.notify_listener(records).await;
    }

    /// Applies the records that add something to this node's copy, and returns those.
    fn apply_new(&self, mut records: Vec<Revocation>) -> Vec<Revocation> {
        records.retain(|record| self.revocations.table.lock().merge(record));
        for record in &records {
            self.enforce(record);
        }
        records
    }

    async fn notify_listener(self: &Arc<Self>, records: Vec<Revocation>) {
        if let Some(listener) = self.revocations.listener.as_ref()
            && !records.is_empty()
        {
            // A channel that is stuck must not keep the whole node behind. Its call stays queued.
            timeout(CATCH_UP_TIME / 2, listener(Cluster::new(Arc::downgrade(self)), records)).await.ok();
        }
    }

    /// Applies the whole log, whose read began at `began`.
    pub(crate) async fn handle_whole_log(self: &Arc<Self>, records: Vec<Revocation>, began: Instant) {
        let replica = &self.revocations;
        if replica.is_loaded() {
            // The log may have been restored from a backup, or a record's sender may have died in an outage.
            let mut logged = Table::default();
            for record in &records {
                logged.merge(record);
            }
            let mut table = replica.table.lock();
            for record in table.all().iter().filter(|record| !logged.covers(record)) {
                table.set_unsaved(record);
                replica.has_unsaved.notify_one();
            }
        } else if replica.registry.get().is_some() {
            // A store that was read first has marked these as missing from the registry.
            for record in records.iter().filter(|record| concerns_gates(record)) {
                replica.table.lock().handle_saved(record.bucket(), vec![record.clone()]);
            }
        }

        for record in &records {
            let is_new = replica.table.lock().merge(record);
            if is_new {
                self.enforce(record);
            }
        }
        // Known records count too. They may have arrived while the node was cut off, and its channels
        // rejected all calls.
        self.notify_listener(records).await;
        replica.progress.lock().read_at = Some(began);
    }

    /// Whether this node may have missed a revocation. While the registry is down, there are none to miss.
    pub(crate) fn is_behind_on_revocations(&self) -> bool {
        let Some(cluster) = self.cluster.get() else { return false };
        let mut progress = self.revocations.progress.lock();
        if progress.read_at.is_some_and(|at| !cluster.may_have_been_absent(at)) {
            progress.behind_since = None;
            return false;
        }

        // The other nodes continue without an isolated one. Its wait begins when it reaches them again.
        if self.rejects_clients() {
            progress.behind_since = None;
            return true;
        }

        let now = Instant::now();
        let since = *progress.behind_since.get_or_insert(now);
        let is_registry_down = now >= since + CATCH_UP_TIME && cluster.may_have_been_absent(now);
        !is_registry_down
    }

    /// See [`Revocations::catch_up`](super::Revocations::catch_up).
    pub(crate) async fn catch_up_on_revocations(&self) -> Result<()> {
        let deadline = Instant::now() + CATCH_UP_TIME;
        while self.is_behind_on_revocations() {
            if Instant::now() > deadline {
                let error = Error::unavailable("the node is catching up on revocations; try again");
                return Err(error.with_details(json!({ "reason": "again" })));
            }
            Box::pin(sleep(CATCH_UP_POLL)).await;
        }
        Ok(())
    }
}
