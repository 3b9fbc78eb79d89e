//! [`Announced`]: a node's own record, kept in the registry under a lease.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin_files::chain;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::question::respond;
use super::removal::log_cause;
use super::table::key_of;
use super::{NUMBERS, NodeRecord, NodeReport, NodeState, NodeTable, PROTOCOL, RECORDS, features};
use crate::error::RegistryError;
use crate::limits::NODE_NUMBERS_MAX;
use crate::registry::{Consistency, Registry, RegistryExt as _, all};
use crate::store::{
    Answer, Compare, Compared, KeyRange, LeaseId, Operation, Put, Relation, StoreError, Txn, TxnStep,
};

/// Why a node cannot be announced.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AnnounceError {
    /// The registry did not accept the record.
    #[error("cannot write the node's record to the registry")]
    Registry(#[from] RegistryError),
    /// The cluster has reached its maximum number of nodes.
    #[error("the cluster has reached its limit of {NODE_NUMBERS_MAX} nodes")]
    TooManyNodes,
}

/// A node's record in the registry, kept alive until this is dropped. The record then expires with its lease.
#[derive(Debug)]
pub struct Announced {
    announcer: Arc<Announcer>,
    current: watch::Receiver<NodeRecord>,
    _alive: DropGuard,
}

/// Writes the report of an [`Announced`] node. It does not keep the record alive.
#[derive(Debug, Clone)]
pub struct Reporter(Arc<Announcer>);

#[derive(Debug)]
struct Announcer {
    registry: Arc<dyn Registry>,
    ttl: Duration,
    /// The record. The lock is held while it is written to the registry, so that the last change wins.
    announced: Mutex<NodeRecord>,
    /// The report, written along with the record. Only modified while `announced` is locked.
    report: watch::Sender<NodeReport>,
    /// The latest lease. Only modified while `announced` is locked, but renewals must not wait for that lock.
    lease: watch::Sender<LeaseId>,
    sender: watch::Sender<NodeRecord>,
    /// The revision at which the record was last written.
    revision: AtomicU64,
    /// See [`Announced::renewals`].
    renewals: watch::Sender<Instant>,
    /// See [`Announced::absences`].
    absences: watch::Sender<Option<Instant>>,
    /// Triggers an early renewal, which checks that the record still exists.
    asked: Notify,
}

impl Announced {
    /// Announces a node under a lease with the given `ttl`, and keeps renewing it. If the lease expires
    /// because the registry was unreachable, the node is announced again as soon as possible. A node with the
    /// [`RESPONDS`](super::features::RESPONDS) feature also responds to [questions](super::Question).
    ///
    /// # Errors
    ///
    /// [`AnnounceError`] if the first attempt fails.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future may leave a record until its lease expires.
    pub async fn announce(
        registry: impl Registry,
        record: NodeRecord,
        ttl: Duration,
    ) -> Result<Self, AnnounceError> {
        let record = NodeRecord { protocol: PROTOCOL, ..record };
        let (sender, current) = watch::channel(record.clone());
        let registry: Arc<dyn Registry> = Arc::new(registry);
        let announcer = Arc::new(Announcer {
            registry,
            ttl,
            announced: Mutex::new(record),
            report: watch::Sender::default(),
            lease: watch::Sender::default(),
            sender,
            revision: AtomicU64::new(0),
            renewals: watch::Sender::new(Instant::now()),
            absences: watch::Sender::default(),
            asked: Notify::new(),
        });
        announcer.while_renewing(announcer.announce()).await?;

        let alive = CancellationToken::new();
        let ended = alive.clone().cancelled_owned();
        let keeper = announcer.clone();
        let id = current.borrow().node_id();
        let responds = current.borrow().can(features::RESPONDS);
        // Check for shutdown first, since a renewal that found the lease revoked would announce the node
        // again.
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = ended => {}
                () = keeper.keep() => {}
                () = respond(&keeper.registry, id, || keeper.asked.notify_one()), if responds => {}
            }
        });
        Ok(Self { announcer, current, _alive: alive.drop_guard() })
    }

    /// The record as it was last announced. Its number may change when the node is announced again.
    #[must_use]
    pub fn record(&self) -> NodeRecord {
        self.current.borrow().clone()
    }

    /// Subscribes to the record, which updates whenever it changes or is announced again.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<NodeRecord> {
        self.current.clone()
    }

    /// Subscribes to renewals. Each value is the time the renewal was sent, so the record won't expire until
    /// at least one TTL later.
    ///
    /// If the record expires and the node is announced again, only the following renewal counts. By then, the
    /// other nodes know that the record was gone.
    #[must_use]
    pub fn renewals(&self) -> watch::Receiver<Instant> {
        self.announcer.renewals.subscribe()
    }

    /// When the record was last missing from the registry, or `None` if it never was.
    #[must_use]
    pub fn absences(&self) -> watch::Receiver<Option<Instant>> {
        self.announcer.absences.subscribe()
    }

    /// A handle for the node's report.
    #[must_use]
    pub fn reporter(&self) -> Reporter {
        Reporter(self.announcer.clone())
    }

    /// Updates the record locally and in the registry. If the registry is unreachable, the change is written
    /// later.
    ///
    /// # Errors
    ///
    /// [`RegistryError`] when the change is not in the registry yet.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future while it waits for another change discards this one. After that, the change is
    /// kept and written later.
    pub async fn change(&self, change: impl FnOnce(&mut NodeRecord)) -> Result<(), RegistryError> {
        let mut announced = self.announcer.announced.lock().await;
        change(&mut announced);
        self.announcer.put(&announced, self.announcer.lease()).await
    }

    /// Deletes the record, so that other nodes need not wait for its lease to expire.
    ///
    /// # Errors
    ///
    /// [`RegistryError`]. The record then expires with its lease.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the record until its lease expires.
    pub async fn withdraw(self) -> Result<(), RegistryError> {
        let Self { announcer, _alive, .. } = self;
        drop(_alive);
        let _announced = announcer.announced.lock().await;
        announcer.registry.revoke_lease(announcer.lease()).await
    }
}

impl Reporter {
    /// The state of the node as it was last announced.
    #[must_use]
    pub fn state(&self) -> NodeState {
        self.0.sender.borrow().state()
    }

    /// Renews the lease early, which restores the record if it is missing.
    pub fn renew(&self) {
        self.0.asked.notify_one();
    }

    /// Replaces the report. If `has_joined` is set, a joining node also moves to `Up` in the same step.
    ///
    /// # Errors
    ///
    /// [`RegistryError`] if the report isn't in the registry yet. The caller must retry.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future is equivalent to an error.
    pub async fn report(&self, report: NodeReport, has_joined: bool) -> Result<(), RegistryError> {
        let mut announced = self.0.announced.lock().await;
        self.0.report.send_replace(report);
        if has_joined && announced.state() == NodeState::Joining {
            announced.set_state(NodeState::Up);
        }
        self.0.put(&announced, self.0.lease()).await
    }
}

impl Announcer {
    fn lease(&self) -> LeaseId {
        *self.lease.borrow()
    }

    /// Runs `work`, renewing the lease every third of the TTL. On a slow registry, a few sequential requests
    /// can outlast the TTL.
    async fn while_renewing<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            if let Ok(output) = timeout(self.ttl / 3, &mut work).await {
                return output;
            }
            let registry = self.registry.clone();
            let lease = self.lease();
            let ttl = self.ttl;
            if lease != LeaseId::default() {
                // Ignore the result, since the next regular renewal detects an expired lease.
                tokio::spawn(async move { timeout(ttl, registry.keep_alive(lease)).await.ok() });
            }
        }
    }

    async fn announce(&self) -> Result<(), AnnounceError> {
        let mut announced = self.announced.lock().await;
        loop {
            let lease = LeaseId(self.registry.grant_lease(self.ttl).await?);
            self.lease.send_replace(lease);
            let announcing = async {
                announced.number = self.take_number(lease, announced.number).await?;
                self.put(&announced, lease).await?;
                Ok(())
            };
            match announcing.await {
                // The process was suspended, or the registry unreachable, for longer than the TTL.
                Err(AnnounceError::Registry(RegistryError::Store(StoreError::LeaseUnknown { .. }))) => {}
                result => return result,
            }
        }
    }

    async fn put(&self, record: &NodeRecord, lease: LeaseId) -> Result<(), RegistryError> {
        let value = self.report.borrow().after(record);
        let put = Put { key: key_of(record.id).into(), value: value.into(), lease: lease.0 };
        let written = self.registry.execute(Operation::Put(put)).await?;
        let is_first = self.revision.swap(written.revision, Ordering::Relaxed) == 0;
        // Another node can remove the record and leave its lease, so any write may be the one that restores
        // it.
        if !is_first && written.answer == Some(Answer::Put(false)) {
            self.absences.send_replace(Some(Instant::now()));
            tokio::spawn(timeout(self.ttl, log_cause(self.registry.clone(), record.node_id())));
        }
        self.sender.send_replace(record.clone());
        Ok(())
    }

    /// Reserves a free number, preferring the previous one.
    async fn take_number(&self, lease: LeaseId, before: u32) -> Result<u32, AnnounceError> {
        loop {
            let (response, _) =
                self.registry.range(KeyRange::prefix(NUMBERS), 0, Consistency::Linearizable).await?;
            let is_taken = |number: &u32| {
                let key = number_key(*number);
                response.entries.iter().any(|entry| entry.key == key.as_bytes())
            };
            let mut numbers = std::iter::once(before).chain(0..NODE_NUMBERS_MAX);
            let free = numbers.find(|number| !is_taken(number)).ok_or(AnnounceError::TooManyNodes)?;

            let key = number_key(free);
            let absent = Compare {
                key: key.clone().into(),
                relation: Relation::Equal.into(),
                compared: Some(Compared::CreateRevision(0)),
            };
            let take = TxnStep::Put(Put { key: key.into(), value: Vec::new().into(), lease: lease.0 });
            let txn = Txn { compares: vec![absent], then: vec![take.into()], otherwise: Vec::new() };
            // Another node may have reserved it in the meantime.
            if self.registry.txn(txn).await?.has_held {
                return Ok(free);
            }
        }
    }

    async fn keep(&self) {
        let mut pause = self.ttl / 3;
        loop {
            timeout(pause, self.asked.notified()).await.ok();
            pause = self.ttl / 3;
            if let Err(error) = self.while_renewing(self.keep_once()).await {
                let node = self.sender.borrow().name.clone();
                let error = chain(&error);
                tracing::warn!(node, error, "cannot renew the node's record in the registry; retrying");
                pause = self.ttl / 10;
            }
        }
    }

    async fn keep_once(&self) -> Result<(), AnnounceError> {
        // `announce` replaces the lease under this lock, so the record and the lease belong together.
        let locked = self.announced.lock().await;
        let announced = locked.clone();
        let lease = self.lease();
        drop(locked);

        let sent = Instant::now();
        let is_there = match self.registry.keep_alive(lease).await {
            // Retry a change that couldn't be written earlier.
            Ok(()) if *self.sender.borrow() != announced => {
                self.put(&announced, lease).await?;
                true
            }
            // A restored registry may have the lease, but a missing or outdated record.
            Ok(()) => match self.registry.get(key_of(announced.id), Consistency::Linearizable).await? {
                Some(entry) if entry.mod_revision < self.revision.load(Ordering::Relaxed) => {
                    self.put(&*self.announced.lock().await, lease).await?;
                    true
                }
                entry => entry.is_some(),
            },
            Err(RegistryError::Store(StoreError::LeaseUnknown { .. })) => false,
            Err(error) => return Err(error.into()),
        };

        if is_there {
            self.renewals.send_replace(sent);
            return Ok(());
        }

        tracing::warn!(
            node = announced.name,
            "the node's record is no longer in the registry; registering again"
        );
        self.absences.send_replace(Some(Instant::now()));
        // A lease that has outlived the record still reserves this node's number. Usually it is gone.
        self.registry.revoke_lease(lease).await.ok();
        let announced = self.announce().await;
        self.absences.send_replace(Some(Instant::now()));
        announced
    }
}

/// Removes the records left by a node's previous processes, meaning those with its name and matching URLs but
/// a different ID. Call this when the process starts listening, so other nodes don't have to wait for a lease
/// to expire after a crash.
///
/// # Errors
///
/// [`RegistryError`].
///
/// # Cancel safety
///
/// Dropping the future may leave some of the records until their leases expire.
pub async fn remove_previous(registry: &impl Registry, node: &NodeRecord) -> Result<(), RegistryError> {
    let (entries, _) = all(registry, KeyRange::prefix(RECORDS)).await?;
    let table = NodeTable::of(&entries);

    // One shared address proves nothing, because container bridges use the same addresses on every machine.
    let has_same_place = |urls: &[String]| {
        !urls.is_empty() && !node.urls.is_empty() && urls.iter().zip(&node.urls).all(|(url, own)| url == own)
    };
    let is_previous =
        |other: &&NodeRecord| other.id != node.id && other.name == node.name && has_same_place(&other.urls);

    for previous in table.iter().filter(is_previous) {
        let key = Bytes::from(key_of(previous.id));
        let lease = entries.iter().find(|entry| entry.key == key).map_or(0, |entry| entry.lease);
        tracing::info!(
            node = node.name,
            id = previous.id,
            "removing the record that this node's previous process left behind"
        );

        // This may be the only node, so no other one would notice the crash.
        if previous.state() == NodeState::Up {
            metrics::counter!("dunlin_node_crashes_total").increment(1);
        }
        // The number is released with the same lease.
        match registry.revoke_lease(lease).await {
            Ok(()) => {}
            Err(RegistryError::Store(StoreError::LeaseUnknown { .. })) => {
                registry.delete(KeyRange::key(key)).await?;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

pub(super) fn number_key(number: u32) -> String {
    format!("{NUMBERS}{number:04}")
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::future::{BoxFuture, join_all};
    use tokio::time::sleep;

    use super::*;
    use crate::memory::MemoryRegistry;
    use crate::store::{Answered, RangeAnswer};
    use crate::watch::Watch;

    /// A registry that delays each request and counts the leases it grants.
    #[derive(Debug, Clone)]
    struct Slow(MemoryRegistry, Arc<AtomicUsize>, Duration);

    impl Registry for Slow {
        fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
            self.1.fetch_add(usize::from(matches!(operation, Operation::LeaseGrant(_))), Ordering::Relaxed);
            Box::pin(async move {
                sleep(self.2).await;
                self.0.execute(operation).await
            })
        }

        fn range(
            &self,
            range: KeyRange,
            limit: u64,
            consistency: Consistency,
        ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
            Box::pin(async move {
                sleep(self.2).await;
                self.0.range(range, limit, consistency).await
            })
        }

        fn watch(&self, range: KeyRange, from_revision: u64) -> BoxFuture<'_, Result<Watch, RegistryError>> {
            self.0.watch(range, from_revision)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn no_lease_expires_while_nodes_compete_for_numbers() {
        let registry = Slow(MemoryRegistry::new(), Arc::default(), Duration::from_millis(400));
        let announce = |id| {
            let record = NodeRecord { id, ..NodeRecord::default() };
            Announced::announce(registry.clone(), record, Duration::from_secs(5))
        };
        let announced = join_all((1..=10).map(announce)).await;
        sleep(Duration::from_secs(10)).await;
        let mut numbers: Vec<u32> =
            announced.iter().map(|node| node.as_ref().unwrap().record().number).collect();
        numbers.sort_unstable();
        assert_eq!((numbers, registry.1.load(Ordering::Relaxed)), ((0..10).collect(), 10));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_joins_and_keeps_its_first_lease_when_each_request_takes_a_third_of_the_ttl() {
        let ttl = Duration::from_secs(5);
        let registry = Slow(MemoryRegistry::new(), Arc::default(), Duration::from_millis(1_700));
        let joining = Announced::announce(registry.clone(), NodeRecord::default(), ttl);
        let announced = timeout(3 * ttl, joining).await.unwrap().unwrap();
        sleep(10 * ttl).await;
        assert_eq!(registry.1.load(Ordering::Relaxed), 1);
        assert!(announced.renewals().borrow().elapsed() < 3 * ttl);
    }
}
