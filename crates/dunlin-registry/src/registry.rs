//! [`Registry`]: the application's interface to a registry, wherever its data is stored.
//!
//! The implementations are [`LocalRegistry`](crate::LocalRegistry) for an in-process member,
//! [`RemoteRegistry`](crate::grpc::RemoteRegistry) for members reached over gRPC,
//! [`LogRegistry`](crate::LogRegistry) for a log in a database, and [`MemoryRegistry`](crate::MemoryRegistry)
//! for a single process.
//!
//! Invariants for every implementation: a command is applied atomically and at most once, no matter how often
//! it is sent; a linearizable read sees every write acknowledged before it began; a watch delivers every
//! event exactly once and in order, or ends with an error.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_files::UsedCertificate;
use futures_util::future::BoxFuture;

use crate::error::RegistryError;
use crate::limits::NEWEST_ENTRIES_MAX;
use crate::store::{
    Answer, Answered, KeyRange, KeyValue, LeaseGrant, LeaseId, LeaseRevoke, Operation, Put, RangeAnswer,
    Revision, StoreError, Txn, TxnAnswer,
};
use crate::watch::Watch;

/// The consistency level of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum Consistency {
    /// Sees every write that was acknowledged anywhere before the read began. Needs a round trip to a quorum,
    /// which concurrent reads share.
    #[default]
    Linearizable,
    /// Sees the responding member's local state, which may be out of date. Needs no round trip and no leader.
    Stale,
}

/// A key-value store with leases, transactions and watches. Applications usually call the methods of
/// [`RegistryExt`].
///
/// Every request has a timeout, configured on the implementation. A command that times out may still be
/// applied, but only once.
///
/// The `conformance` module, behind the feature of the same name, checks what every implementation
/// guarantees. Don't rely on what is left unspecified:
///
/// - Each change has a revision that is positive and greater than those before it. The first revision and the
///   increments are unspecified; other users of the same store increase it as well.
/// - A lease lives for its TTL, and possibly a few seconds longer. A caller-chosen lease ID must be positive
///   and below 2^63.
/// - A transaction that puts the same key twice, or puts and deletes the same key, may be rejected.
pub trait Registry: fmt::Debug + Send + Sync + 'static {
    /// Executes a command. It is applied only once, even if it has to be retried.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the command, which may still be applied.
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>>;

    /// Reads up to `limit` keys in a range (0 for no limit). Also returns the revision at which they were
    /// read.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request.
    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>>;

    /// Reads the keys in a range that were created at or before revision `created_max`, newest first. `limit`
    /// ranges from 1 to [`NEWEST_ENTRIES_MAX`](crate::limits::NEWEST_ENTRIES_MAX). The read is linearizable.
    /// Locks use this for their queues. The default implementation reads the whole range.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request.
    fn newest(
        &self,
        range: KeyRange,
        created_max: Revision,
        limit: u64,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(newest_of_all(self, range, created_max, limit))
    }

    /// Watches a range of keys starting at `from_revision`. The watch is active when this returns. Revision 0
    /// starts at the first change that the responding member hasn't applied yet, which may already have been
    /// acknowledged. To avoid seeing a change twice, read the keys first and then watch from the read's
    /// revision plus one.
    ///
    /// Watching from a revision that the registry hasn't reached fails with [`RegistryError::Compacted`],
    /// either here or when you await the first event. It means that the registry was restored from an older
    /// state or bootstrapped again.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request.
    fn watch(&self, range: KeyRange, from_revision: Revision) -> BoxFuture<'_, Result<Watch, RegistryError>>;

    /// The cause, such as a refused connection, of the last timeout in which no member responded. Intended
    /// for logs and fatal errors. `None` if there has been no such timeout, or if the implementation has no
    /// connections.
    fn last_failure(&self) -> Option<String> {
        None
    }

    /// Describes why the registry is unavailable, for logs and diagnostics. Defaults to
    /// [`last_failure`](Self::last_failure), but never affects which error a starting node returns.
    fn outage_cause(&self) -> Option<String> {
        self.last_failure()
    }

    /// Returns a number that changes with each renewal of a lease, if the implementation can tell without a
    /// request. `None` by default.
    fn last_renewal(&self, _lease: LeaseId) -> Option<u64> {
        None
    }

    /// Waits until the registry has stopped permanently, which is fatal for a node, and returns the cause.
    /// The default implementation never returns.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    fn halted(&self) -> BoxFuture<'_, String> {
        Box::pin(std::future::pending())
    }

    /// The client certificates used to connect to the registry, for expiry warnings. Empty for an in-cluster
    /// registry, whose connections use the node certificates.
    fn certificates(&self) -> Vec<UsedCertificate> {
        Vec::new()
    }

    /// Whether a node that can't reach this registry may use it [through another node](crate::relay).
    /// Defaults to `true`.
    fn allows_relay(&self) -> bool {
        true
    }
}

impl<R: Registry + ?Sized> Registry for Arc<R> {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        (**self).execute(operation)
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        (**self).range(range, limit, consistency)
    }

    fn newest(
        &self,
        range: KeyRange,
        created_max: Revision,
        limit: u64,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        (**self).newest(range, created_max, limit)
    }

    fn watch(&self, range: KeyRange, from_revision: Revision) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        (**self).watch(range, from_revision)
    }

    fn last_failure(&self) -> Option<String> {
        (**self).last_failure()
    }

    fn outage_cause(&self) -> Option<String> {
        (**self).outage_cause()
    }

    fn last_renewal(&self, lease: LeaseId) -> Option<u64> {
        (**self).last_renewal(lease)
    }

    fn halted(&self) -> BoxFuture<'_, String> {
        (**self).halted()
    }

    fn certificates(&self) -> Vec<UsedCertificate> {
        (**self).certificates()
    }

    fn allows_relay(&self) -> bool {
        (**self).allows_relay()
    }
}

/// Implements [`Registry::newest`] by reading the whole range.
async fn newest_of_all(
    registry: &(impl Registry + ?Sized),
    range: KeyRange,
    created_max: Revision,
    limit: u64,
) -> Result<(RangeAnswer, u64), RegistryError> {
    let (mut entries, revision) = all(registry, range).await?;
    entries.retain(|entry| entry.create_revision <= created_max);
    entries.sort_unstable_by_key(|entry| std::cmp::Reverse(entry.create_revision));
    let limit = usize::try_from(limit).unwrap_or(NEWEST_ENTRIES_MAX).min(NEWEST_ENTRIES_MAX);
    let has_more = entries.len() > limit;
    entries.truncate(limit);
    Ok((RangeAnswer { entries, has_more }, revision))
}

/// Reads all keys in a range, paginating if necessary. Returns the first page's revision, so the result may
/// include keys created after it.
pub(crate) async fn all(
    registry: &(impl Registry + ?Sized),
    mut range: KeyRange,
) -> Result<(Vec<KeyValue>, u64), RegistryError> {
    let (first, revision) = registry.range(range.clone(), 0, Consistency::Linearizable).await?;
    let mut entries = first.entries;
    let mut has_more = first.has_more;
    while has_more && let Some(last) = entries.last() {
        // The smallest key after the last one.
        range.start = [&last.key[..], &[0]].concat().into();
        let (part, _) = registry.range(range.clone(), 0, Consistency::Linearizable).await?;
        has_more = part.has_more && !part.entries.is_empty();
        entries.extend(part.entries);
    }
    Ok((entries, revision))
}

/// Convenience methods for a [`Registry`].
pub trait RegistryExt: Registry {
    /// Puts a key, attached to `lease` unless it is 0. Returns the put's revision.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future doesn't cancel the command, which may still be applied.
    fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        lease: impl Into<LeaseId>,
    ) -> impl Future<Output = Result<u64, RegistryError>> + Send {
        let put = Put { key: key.into(), value: value.into(), lease: lease.into().0 };
        async move { Ok(self.execute(Operation::Put(put)).await?.revision) }
    }

    /// Reads all keys in a range, in as many pages as it takes. Returns them with the first page's revision, so
    /// they may include keys that were created after it.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    fn read_all(
        &self,
        range: KeyRange,
    ) -> impl Future<Output = Result<(Vec<KeyValue>, u64), RegistryError>> + Send {
        all(self, range)
    }

    /// Deletes a range of keys. Returns the number of deleted keys.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`put`](Self::put).
    fn delete(&self, range: KeyRange) -> impl Future<Output = Result<u64, RegistryError>> + Send {
        async move {
            match self.execute(Operation::Delete(range)).await?.answer {
                Some(Answer::Deleted(count)) => Ok(count),
                _ => Ok(0),
            }
        }
    }

    /// Executes a transaction.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`put`](Self::put).
    fn txn(&self, txn: Txn) -> impl Future<Output = Result<TxnAnswer, RegistryError>> + Send {
        async move {
            match self.execute(Operation::Txn(txn)).await?.answer {
                Some(Answer::Txn(response)) => Ok(response),
                _ => Ok(TxnAnswer::default()),
            }
        }
    }

    /// Grants a lease with this TTL. Returns its ID.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`put`](Self::put). An unused lease expires after its TTL.
    fn grant_lease(&self, ttl: Duration) -> impl Future<Output = Result<u64, RegistryError>> + Send {
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        async move {
            loop {
                // Use a random ID. A re-bootstrapped registry would assign the same IDs again, and an old
                // client would then renew or revoke another client's lease.
                let lease = fastrand::u64(1..1 << 63);
                match self.execute(Operation::LeaseGrant(LeaseGrant { lease, ttl_ms })).await {
                    Err(RegistryError::Store(StoreError::LeaseExists { .. })) => {}
                    granted => return granted.map(|_| lease),
                }
            }
        }
    }

    /// Renews a lease, resetting its TTL.
    ///
    /// # Errors
    ///
    /// [`RegistryError`], including [`StoreError::LeaseUnknown`] if the lease has already expired.
    ///
    /// # Cancel safety
    ///
    /// See [`put`](Self::put).
    fn keep_alive(
        &self,
        lease: impl Into<LeaseId>,
    ) -> impl Future<Output = Result<(), RegistryError>> + Send {
        let renewal = Operation::LeaseKeepAlive(lease.into().0);
        async move { self.execute(renewal).await.map(drop) }
    }

    /// Revokes a lease and deletes its keys.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// See [`put`](Self::put).
    fn revoke_lease(
        &self,
        lease: impl Into<LeaseId>,
    ) -> impl Future<Output = Result<(), RegistryError>> + Send {
        let revoke = LeaseRevoke { lease: lease.into().0, if_renewed_at: None };
        async move { self.execute(Operation::LeaseRevoke(revoke)).await.map(drop) }
    }

    /// Reads one key; `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request.
    fn get(
        &self,
        key: impl Into<Bytes>,
        consistency: Consistency,
    ) -> impl Future<Output = Result<Option<KeyValue>, RegistryError>> + Send {
        let range = KeyRange::key(key);
        async move {
            let (response, _) = self.range(range, 1, consistency).await?;
            Ok(response.entries.into_iter().next())
        }
    }
}

impl<R: Registry + ?Sized> RegistryExt for R {}
