//! Uses the room store as the backup when no other node can be one. Read first: `journal.rs`.
//!
//! A *sync* saves this process's new entries, and then reads those of the others. Callers that arrive during
//! one share the next, so the store sees one write at a time, whatever the load.
//!
//! Invariant: each sync writes before it reads. So if two servers overlap in a deployment and claim the same
//! ID, at least one of them sees the other's claim.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dunlin::internal::api_journal::SegmentStore;
use dunlin::{Cluster, RoomStoreError};
use dunlin_files::chain;
use dunlin_net::LogLimit;
use dunlin_wire::parse_json;
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::journal::{Entry, Journal, Replay, SegmentKey};
use super::records::{Id, KEPT_FOR, Outcome, Record};
use super::{BACKUP_TIMEOUT, ResponseCache};

/// How long a command waits for a store that hasn't failed. A suspended database resumes within it.
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);
/// For how long after a failure commands wait only as long as for a node.
const FAILING_TIME: Duration = Duration::from_secs(15);
/// How long a response waits to be saved together with the next claim.
const SAVE_DELAY: Duration = Duration::from_millis(20);
/// Interval between removals of expired segments.
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// The sweeps that list other processes' segments: the first, and one after a deployment has ended.
const LISTING_SWEEPS: [u64; 2] = [0, 5];
/// How long another server may take to run a command and save its response. Calls time out after 10 s.
const RUN_TIME: Duration = Duration::from_secs(20);
/// Segments that are read concurrently.
const READS_MAX: usize = 8;

/// The result of waiting for the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoreStatus {
    /// The records include what the store has, or there is no store.
    Synced,
    /// The store works, but hasn't delivered all of the previous processes' entries yet.
    Loading,
    Failing,
}

#[derive(Debug)]
pub(super) struct StoredBackup {
    state: Mutex<State>,
    /// Held during a sync. The value is the last ticket that a sync has covered.
    syncing: tokio::sync::Mutex<u64>,
    failure_log_limit: LogLimit<60>,
}

#[derive(Debug)]
struct State {
    journal: Journal,
    /// Numbers the requests for a sync.
    last_ticket: u64,
    /// The known segments of all writers. The value says whether another read would find nothing new.
    segments: BTreeMap<SegmentKey, bool>,
    has_read: bool,
    /// When the last sync failed, or the running one became overdue.
    failed_at: Option<Instant>,
    sweep_count: u64,
}

impl Default for StoredBackup {
    fn default() -> Self {
        let journal = Journal::new(fastrand::u64(..));
        let state = State {
            journal,
            last_ticket: 0,
            segments: BTreeMap::new(),
            has_read: false,
            failed_at: None,
            sweep_count: 0,
        };
        Self {
            state: Mutex::new(state),
            syncing: tokio::sync::Mutex::default(),
            failure_log_limit: LogLimit::default(),
        }
    }
}

impl StoredBackup {
    /// The name of this process in the claims that others read from the store.
    pub(super) fn writer(&self) -> u64 {
        self.state.lock().journal.writer()
    }

    /// Returns a ticket, which any sync covers that begins from now on.
    fn request_sync(&self, entries: impl IntoIterator<Item = Entry>) -> u64 {
        let mut state = self.state.lock();
        for entry in entries {
            state.journal.append(&entry);
        }
        state.last_ticket += 1;
        state.last_ticket
    }

    /// Saves the entries that are pending now. Later ones could keep it from ever returning.
    async fn write(&self, store: &SegmentStore) -> Result<(), RoomStoreError> {
        let mut left_count = self.state.lock().journal.pending_count();
        loop {
            let save = {
                let mut state = self.state.lock();
                let pending_count = state.journal.pending_count();
                let Some(save) = state.journal.next_save(SegmentStore::now_ms()) else { return Ok(()) };
                left_count = left_count.saturating_sub(pending_count - state.journal.pending_count());
                state.segments.insert(save.key, true);
                save
            };

            store.save(&save.key.to_string(), save.number, save.value).await?;
            let has_more = self.state.lock().journal.handle_saved();
            if !has_more || left_count == 0 {
                return Ok(());
            }
        }
    }

    /// Lists the other writers' segments that may have new entries, each with whether it is complete.
    async fn list_unread(&self, store: &SegmentStore) -> Result<Vec<(SegmentKey, bool)>, RoomStoreError> {
        let listed = store.keys_after(&SegmentKey::before_unexpired(SegmentStore::now_ms())).await?;
        let mut keys: Vec<_> = listed.iter().filter_map(|key| SegmentKey::parse(key)).collect();
        keys.sort_unstable();

        let mut state = self.state.lock();
        let mut unread = Vec::new();
        for (index, key) in keys.iter().enumerate() {
            if key.writer == state.journal.writer() {
                continue;
            }
            let is_read = *state.segments.entry(*key).or_default();
            let has_successor = keys.get(index + 1).is_some_and(|next| next.writer == key.writer);
            if !is_read {
                unread.push((*key, has_successor));
            }
        }
        Ok(unread)
    }

    /// Removes the expired segments. An idle process that has made its listings doesn't call the store.
    async fn sweep(&self, store: &SegmentStore) -> Result<(), RoomStoreError> {
        let sweep_count = self.state.lock().sweep_count;
        let listed = if LISTING_SWEEPS.contains(&sweep_count) { store.keys().await? } else { Vec::new() };

        let now_ms = SegmentStore::now_ms();
        let expired: Vec<SegmentKey> = {
            let mut state = self.state.lock();
            state.sweep_count += 1;
            for key in listed.iter().filter_map(|key| SegmentKey::parse(key)) {
                state.segments.entry(key).or_default();
            }
            state.segments.keys().copied().filter(|key| key.has_expired(now_ms)).collect()
        };

        for key in expired {
            store.remove(&key.to_string()).await?;
            self.state.lock().segments.remove(&key);
        }
        Ok(())
    }

    fn log_failure(&self, error: &RoomStoreError) {
        if self.failure_log_limit.admit().is_some() {
            tracing::warn!(error = chain(error), "cannot use the server API's recent commands in the store");
        }
    }
}

impl ResponseCache {
    /// Saves a claim, and reads what other processes have saved.
    pub(super) async fn claim_in_store(self: &Arc<Self>, cluster: &Cluster, claim: &Record) -> StoreStatus {
        if SegmentStore::of(cluster).is_none() {
            return StoreStatus::Synced;
        }
        let ticket = self.stored.request_sync([Entry::of(SegmentStore::now_ms(), claim)]);
        self.sync_in_time(cluster, ticket).await
    }

    /// Reads what previous processes have saved, unless that is done.
    pub(crate) async fn load_from_store(self: &Arc<Self>, cluster: &Cluster) -> StoreStatus {
        if self.stored.state.lock().has_read || SegmentStore::of(cluster).is_none() {
            return StoreStatus::Synced;
        }
        self.sync_in_time(cluster, self.stored.request_sync([])).await
    }

    /// Saves records in the background. If a crash comes first, a saved claim still prevents a second run.
    pub(super) fn keep_in_store(self: &Arc<Self>, cluster: &Cluster, records: &[Record]) {
        self.save_soon(cluster, records.iter().map(|record| Entry::of(SegmentStore::now_ms(), record)));
    }

    /// Withdraws a claim in the background.
    pub(super) fn release_in_store(self: &Arc<Self>, cluster: &Cluster, id: &Id) {
        self.save_soon(cluster, [Entry::release(SegmentStore::now_ms(), id.clone())]);
    }

    fn save_soon(self: &Arc<Self>, cluster: &Cluster, entries: impl IntoIterator<Item = Entry>) {
        if SegmentStore::of(cluster).is_none() {
            return;
        }

        let ticket = self.stored.request_sync(entries);
        let cache = self.clone();
        let cluster = cluster.clone();
        tokio::spawn(async move {
            sleep(SAVE_DELAY).await;
            cache.sync(&cluster, ticket).await;
        });
    }

    /// Saves these records and all pending entries. Returns whether the store has them.
    pub(super) async fn leave_in_store(&self, cluster: &Cluster, records: &[Record]) -> bool {
        let Some(store) = SegmentStore::of(cluster) else { return false };
        let now_ms = SegmentStore::now_ms();
        self.stored.request_sync(records.iter().map(|record| Entry::of(now_ms, record)));
        if self.stored.state.lock().journal.is_saved() {
            return true;
        }

        let _syncing = self.stored.syncing.lock().await;
        self.stored.write(&store).await.inspect_err(|error| self.stored.log_failure(error)).is_ok()
    }

    /// Saves what an outage has held back, and removes expired responses from the store.
    pub(crate) async fn sweep(&self, cluster: &Cluster) {
        self.leave_in_store(cluster, &[]).await;
        if let Some(store) = SegmentStore::of(cluster)
            && let Err(error) = self.stored.sweep(&store).await
        {
            self.stored.log_failure(&error);
        }
    }

    /// Returns the other server that may still be running a command. A store that isn't shared has none.
    pub(super) fn writer_running(&self, cluster: &Cluster, id: &Id) -> Option<u64> {
        let Record { outcome: Outcome::Claimed { node }, ttl, .. } = self.report(id).record? else {
            return None;
        };
        let is_recent = KEPT_FOR.saturating_sub(ttl) < RUN_TIME && SegmentStore::of(cluster)?.is_shared();
        let is_writer = || self.stored.state.lock().segments.keys().any(|key| key.writer == node);
        if is_recent && is_writer() { Some(node) } else { None }
    }

    /// The sync continues after the timeout, so that a slow store still receives the entries.
    async fn sync_in_time(self: &Arc<Self>, cluster: &Cluster, ticket: u64) -> StoreStatus {
        let cache = self.clone();
        let cluster = cluster.clone();
        let syncing = tokio::spawn(async move { cache.sync(&cluster, ticket).await });

        let was_failing = self.stored.state.lock().failed_at.is_some_and(|at| at.elapsed() < FAILING_TIME);
        let has_ended =
            timeout(if was_failing { BACKUP_TIMEOUT } else { SYNC_TIMEOUT }, syncing).await.is_ok();

        let mut state = self.stored.state.lock();
        if has_ended {
            return if state.failed_at.is_none() { StoreStatus::Synced } else { StoreStatus::Failing };
        }
        // The short timeout proves nothing, and would keep a store that has recovered marked as failing.
        if was_failing {
            return StoreStatus::Failing;
        }
        if !state.has_read && state.failed_at.is_none() {
            return StoreStatus::Loading;
        }

        state.failed_at = Some(Instant::now());
        StoreStatus::Failing
    }

    async fn sync(&self, cluster: &Cluster, ticket: u64) {
        let mut covered = self.stored.syncing.lock().await;
        if *covered >= ticket {
            return;
        }
        let Some(store) = SegmentStore::of(cluster) else { return };
        *covered = self.stored.state.lock().last_ticket;

        // A full disk must not hide the previous process's commands.
        let written = self.stored.write(&store).await;
        let result = written.and(self.read(&store).await);
        if let Err(error) = &result {
            self.stored.log_failure(error);
        }
        self.stored.state.lock().failed_at = result.err().map(|_| Instant::now());
    }

    /// Adds the other writers' new entries to the records.
    async fn read(&self, store: &SegmentStore) -> Result<(), RoomStoreError> {
        if self.stored.state.lock().has_read && !store.is_shared() {
            return Ok(());
        }

        for segments in self.stored.list_unread(store).await?.chunks(READS_MAX) {
            let keys: Vec<String> = segments.iter().map(|(key, _)| key.to_string()).collect();
            let loads: Vec<_> = keys.iter().map(|key| store.load(key)).collect();
            for (&(key, is_complete), value) in segments.iter().zip(try_join_all(loads).await?) {
                if let Some(value) = value {
                    self.replay(key, &value);
                }
                self.stored.state.lock().segments.insert(key, is_complete);
            }
        }

        self.stored.state.lock().has_read = true;
        Ok(())
    }

    /// Skips a damaged segment, which would otherwise hide all later ones.
    fn replay(&self, key: SegmentKey, value: &[u8]) {
        // The parser's error could quote a response, so it isn't logged.
        let Ok(entries) = parse_json::<Vec<Entry>>(value) else {
            let cause = format!("the record {key} is damaged, so a retry may run twice");
            return self.stored.log_failure(&RoomStoreError::failed(cause));
        };

        let now_ms = SegmentStore::now_ms();
        for replay in entries.into_iter().filter_map(|entry| entry.replay(now_ms, key.writer)) {
            match replay {
                Replay::Store(record) => self.store(record),
                Replay::Release { id, node } => self.state.lock().records.release(&id, node),
            }
        }
    }
}
