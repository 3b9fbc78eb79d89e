//! [`Registry`]: the interface of programs to a registry, independent of where its data is.
//!
//! Implementations are [`LocalRegistry`](crate::LocalRegistry) for a member in the same process,
//! [`RemoteRegistry`](crate::grpc::RemoteRegistry) for members that are reached over gRPC, [`LogRegistry`](crate::LogRegistry)
//! for a log in a database, and [`MemoryRegistry`](crate::MemoryRegistry) for a single process.
//!
//! Invariants of every implementation: a command is applied at most once however often it is sent, and as a whole or not at all; a
//! linearizable read sees every write that was acknowledged before it began; a watch delivers every event in order and once, or ends with
//! an error.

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

/// Consistency of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum Consistency {
    /// Sees every write that was acknowledged anywhere before the read began. Needs a round trip to a quorum, which concurrent reads share.
    #[default]
    Linearizable,
    /// Sees the state of the member that responds, which may be outdated. Needs no round trip and no leader.
    Stale,
}

/// A registry: keys with values, leases, transactions and watches. [`RegistryExt`] has the methods that programs usually call.
///
/// Every request has a timeout, which is a setting of the implementation. After a timeout, a command may still be applied, once.
///
/// The module `conformance`, behind the feature of that name, checks what every implementation guarantees. Programs must not rely on what
/// is left open:
///
/// - Each change has a revision that is positive and greater than those before it. The first revision and the increments are unspecified;
///   other users of the same store increase it as well.
/// - A lease lives for its TTL, and possibly a few seconds longer. An ID that the caller chooses for it must be positive and below 2^63.
/// - A transaction that puts the same key twice, or puts and deletes the same key, may be rejected.
pub trait Registry: fmt::Debug + Send + Sync + 'static {
    /// Executes a command. It is applied once, even if it has to be sent several times.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future does not revoke the command, which may be applied.
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>>;

    /// Reads a range of keys, at most `limit` of them (0 for no limit). Also returns the revision at which they were read.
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

    /// Reads the keys of a range that were created up to the revision `created_max`, the newest first. `limit` is 1 to
    /// [`NEWEST_ENTRIES_MAX`](crate::limits::NEWEST_ENTRIES_MAX). The read is linearizable. Locks use this for their queues. The default
    /// implementation reads the whole range.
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

    /// Watches a range of keys from a revision on. The watch has begun when this returns. With revision 0 it begins with the first change
    /// that the responding member has not applied yet, which may have been acknowledged a moment before. To receive no change twice, read
    /// the keys first, and watch from the revision after that of the read.
    ///
    /// A watch from a revision that the registry has not reached fails with [`RegistryError::Compacted`], here or when its first event is
    /// awaited: the registry was restored from an older state, or bootstrapped again.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request.
    fn watch(&self, range: KeyRange, from_revision: Revision) -> BoxFuture<'_, Result<Watch, RegistryError>>;

    /// Cause of the last request that timed out without a response from any member, for example a refused connection; for logs and final
    /// errors. `None` if there was none, and for implementations without connections.
    fn last_failure(&self) -> Option<String> {
        None
    }

    /// Describes why the registry is unavailable, for logs and diagnostics. Defaults to
    /// [`last_failure`](Self::last_failure), but never affects which error a starting node returns.
    fn outage_cause(&self) -> Option<String> {
        self.last_failure()
    }

    /// Waits until the registry has stopped for good, and returns the cause. A node cannot continue then. By default it never returns.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    fn halted(&self) -> BoxFuture<'_, String> {
        Box::pin(std::future::pending())
    }

    /// Client certificates of the connections to the registry, for warnings before they expire. Empty for a registry within the cluster,
    /// whose connections use the certificates of the nodes.
    fn certificates(&self) -> Vec<UsedCertificate> {
        Vec::new()
    }

    /// Whether a node that cannot reach this registry may use it [through another node](crate::relay).
    /// Default: yes.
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
pub(crate) async fn newest_of_all(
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

/// Reads all keys of a range in several requests if necessary. Returns the revision of the first one; the result may contain keys that were
/// created later.
pub(crate) async fn all(
    registry: &(impl Registry + ?Sized),
    mut range: KeyRange,
) -> Result<(Vec<KeyValue>, u64), RegistryError> {
    let (first, revision) = registry.range(range.clone(), 0, Consistency::Linearizable).await?;
    let (mut entries, mut has_more) = (first.entries, first.has_more);
    while has_more && let Some(last) = entries.last() {
        // The smallest key after the last one.
        range.start = [&last.key[..], &[0]].concat().into();
        let (part, _) = registry.range(range.clone(), 0, Consistency::Linearizable).await?;
        has_more = part.has_more && !part.entries.is_empty();
        entries.extend(part.entries);
    }
    Ok((entries, revision))
}

/// Shorthands for the requests to a [`Registry`].
pub trait RegistryExt: Registry {
    /// Puts a key, under a lease unless that is 0. Returns the revision of the put.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future does not revoke the command, which may be applied.
    fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        lease: impl Into<LeaseId>,
    ) -> impl Future<Output = Result<u64, RegistryError>> + Send {
        let put = Put { key: key.into(), value: value.into(), lease: lease.into().0 };
        async move { Ok(self.execute(Operation::Put(put)).await?.revision) }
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
                Some(Answer::Txn(answer)) => Ok(answer),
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
                // Random, because a registry that was bootstrapped again would assign the same IDs as before, and an old client would renew
                // or revoke the lease of another one.
                let lease = fastrand::u64(1..1 << 63);
                match self.execute(Operation::LeaseGrant(LeaseGrant { lease, ttl_ms })).await {
                    Err(RegistryError::Store(StoreError::LeaseExists { .. })) => {}
                    granted => return granted.map(|_| lease),
                }
            }
        }
    }

    /// Renews a lease: it lives for its TTL from now on.
    ///
    /// # Errors
    ///
    /// [`RegistryError`]; [`StoreError::LeaseUnknown`] when the lease has expired before.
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

    /// Revokes a lease, and deletes its keys.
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
            let (answer, _) = self.range(range, 1, consistency).await?;
            Ok(answer.entries.into_iter().next())
        }
    }
}

impl<R: Registry + ?Sized> RegistryExt for R {}
