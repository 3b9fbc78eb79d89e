//! Lease-based locks and elections.
//!
//! To acquire a lock, a client puts an entry under the lock's name, attached to a lease that it keeps
//! renewing. It holds the lock once its entry is the oldest, and until then waits for the preceding entry to
//! be deleted. Clients therefore acquire the lock in request order, and a crashed holder's lock is released
//! after its lease's TTL.
//!
//! **What a lock does not guarantee.** The registry never grants a lock to two clients at once, or to a
//! client whose entry has been deleted. But a holder that was suspended for longer than its TTL briefly acts
//! as if it still held the lock, and no distributed lock can prevent that. Operations that require mutual
//! exclusion, such as writes to a shared disk, must check the fencing [`token`](Held::token). Each holder's
//! token is greater than all previous ones, so the disk can reject any token below the highest it has seen.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::error::RegistryError;
use crate::limits::REMOTE_PAUSE;
use crate::registry::{Registry, RegistryExt as _, all};
use crate::store::{EventKind, KeyRange, LeaseId, StoreError};

/// A named lock or election.
#[derive(Debug, Clone)]
pub struct Lock {
    registry: Arc<dyn Registry>,
    name: String,
    ttl: Duration,
}

/// An acquired lock, released on drop. If the registry is unreachable, the lock is released after the TTL at
/// the latest.
#[derive(Debug)]
pub struct Held {
    registry: Arc<dyn Registry>,
    lease: LeaseId,
    token: u64,
    lease_state: watch::Receiver<LeaseState>,
    _alive: DropGuard,
}

/// State of a lease that is being renewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LeaseState {
    /// The lease lasts at least until this time.
    Until(Instant),
    /// The lease has ended, or may have ended.
    Over,
}

impl LeaseState {
    fn is_over(self) -> bool {
        match self {
            // A process that was suspended may read this before it has tried to renew the lease.
            Self::Until(end) => Instant::now() >= end,
            Self::Over => true,
        }
    }
}

impl Lock {
    /// Creates a handle to the named lock. A holder that stops renewing its lease loses the lock after `ttl`.
    #[must_use]
    pub fn new(registry: impl Registry, name: impl Into<String>, ttl: Duration) -> Self {
        let registry = Arc::new(registry);
        Self { registry, name: name.into(), ttl }
    }

    /// Waits until this client holds the lock.
    ///
    /// # Errors
    ///
    /// [`StoreError::LeaseUnknown`] if the lease expired while waiting, because the client was suspended or
    /// couldn't reach the registry. The client has lost its place in the queue, but can try again. Any other
    /// [`RegistryError`] means that a request was rejected or the entry couldn't be written, and that the
    /// client is no longer waiting.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the queue, after the TTL at the latest.
    pub async fn acquire(&self) -> Result<Held, RegistryError> {
        self.campaign(Bytes::new()).await
    }

    /// Waits until this client is elected. [`holder`](Self::holder) then returns `value`.
    ///
    /// # Errors
    ///
    /// See [`acquire`](Self::acquire).
    ///
    /// # Cancel safety
    ///
    /// See [`acquire`](Self::acquire).
    pub async fn campaign(&self, value: impl Into<Bytes>) -> Result<Held, RegistryError> {
        let asked_at = Instant::now();
        let lease = LeaseId(self.registry.grant_lease(self.ttl).await?);
        let alive = CancellationToken::new();
        let lease_state = watch::Sender::new(LeaseState::Until(asked_at + self.ttl));

        let held = Held {
            registry: self.registry.clone(),
            lease,
            token: 0,
            lease_state: lease_state.subscribe(),
            _alive: alive.clone().drop_guard(),
        };
        tokio::spawn(keep(self.registry.clone(), lease, self.ttl, lease_state, alive));

        let key = format!("{}{lease}", self.prefix());
        let token = self.registry.put(key, value, lease).await?;
        let turn = self.wait_for_turn(token, &held);
        tokio::select! {
            biased;
            () = held.lost() => return Err(StoreError::LeaseUnknown { lease: lease.0 }.into()),
            turn = turn => turn?,
        }
        Ok(Held { token, ..held })
    }

    /// Returns the value published by the current holder, if there is one.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels the request.
    pub async fn holder(&self) -> Result<Option<Bytes>, RegistryError> {
        let (waiting, _) = all(&self.registry, self.range()).await?;
        Ok(waiting.into_iter().min_by_key(|entry| entry.create_revision).map(|entry| entry.value))
    }

    fn prefix(&self) -> String {
        format!("{}/", self.name)
    }

    fn range(&self) -> KeyRange {
        KeyRange::prefix(self.prefix())
    }

    /// Waits until the entry with this token is the oldest one.
    async fn wait_for_turn(&self, token: u64, held: &Held) -> Result<(), RegistryError> {
        loop {
            match self.wait_for_previous(token, held).await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                // The entry stays in the queue as long as its lease is renewed, even while the registry has
                // no leader.
                Err(error) if error.is_retryable() || matches!(error, RegistryError::Compacted(_)) => {
                    sleep(REMOTE_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns whether this client holds the lock. If not, first waits for the preceding entry to be deleted,
    /// so that a release only wakes the next client.
    async fn wait_for_previous(&self, token: u64, held: &Held) -> Result<bool, RegistryError> {
        let (queue, revision) = self.registry.newest(self.range(), token, 2).await?;
        let mut queue = queue.entries.into_iter();
        // No other key was created at this revision.
        if queue.next().is_none_or(|own| own.create_revision != token) {
            return Err(StoreError::LeaseUnknown { lease: held.lease.0 }.into());
        }
        let Some(previous) = queue.next() else {
            // The response may be stale, having sat in this process for longer than the lease lasts.
            let is_over = held.is_lost();
            if is_over {
                sleep(REMOTE_PAUSE).await;
            }
            return Ok(!is_over);
        };
        let mut watch = self.registry.watch(KeyRange::key(previous.key), revision + 1).await?;
        while watch.next().await?.kind != EventKind::Delete {}
        Ok(false)
    }
}

impl Held {
    /// The fencing token, which is greater than that of every previous holder.
    #[must_use]
    pub const fn token(&self) -> u64 {
        self.token
    }

    /// Whether this process knows that it lost the lock by not renewing its lease in time. The lock may be
    /// lost shortly before this returns `true`.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.lease_state.borrow().is_over()
    }

    /// Waits until the lock is lost.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe.
    pub async fn lost(&self) {
        // The sender only closes after sending this value, or when this lock is dropped.
        self.lease_state.clone().wait_for(|lease_state| *lease_state == LeaseState::Over).await.ok();
    }

    /// Releases the lock and waits for the registry to apply the release. Dropping the lock does the same
    /// without waiting.
    ///
    /// # Errors
    ///
    /// [`RegistryError`], including [`StoreError::LeaseUnknown`] if the lock was already lost.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future releases the lock without waiting.
    pub async fn release(self) -> Result<(), RegistryError> {
        self.registry.revoke_lease(self.lease).await
    }
}

/// Renews a lease until the lock is released and then revokes it, or reports that it was lost.
async fn keep(
    registry: Arc<dyn Registry>,
    lease: LeaseId,
    ttl: Duration,
    lease_state: watch::Sender<LeaseState>,
    alive: CancellationToken,
) {
    let mut end = match *lease_state.borrow() {
        LeaseState::Until(end) => end,
        LeaseState::Over => return,
    };
    loop {
        let next = (end - ttl + ttl / 3).max(Instant::now() + ttl / 10);
        if alive.run_until_cancelled(sleep_until(next)).await.is_none() {
            // If this fails, the lease expires after its TTL.
            registry.revoke_lease(lease).await.ok();
            return;
        }

        let asked_at = Instant::now();
        match timeout_at(end, registry.keep_alive(lease)).await {
            // Measure the TTL from before the request, since the leader's timer can't have started earlier.
            Ok(Ok(())) => end = asked_at + ttl,
            Ok(Err(RegistryError::Store(StoreError::LeaseUnknown { .. }) | RegistryError::Stopped)) => break,
            Ok(Err(_)) if Instant::now() < end => {}
            Ok(Err(_)) | Err(_) => break,
        }
        lease_state.send_replace(LeaseState::Until(end));
    }
    lease_state.send_replace(LeaseState::Over);
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;
    use crate::memory::MemoryRegistry;
    use crate::store::KeyValue;

    const TTL: Duration = Duration::from_secs(2);

    /// Waits until the holder and waiters have `count` entries, and returns them.
    async fn queue(registry: &MemoryRegistry, count: usize) -> Vec<KeyValue> {
        loop {
            let (mut entries, _) = all(registry, KeyRange::prefix("lock/")).await.unwrap();
            if entries.len() == count {
                entries.sort_unstable_by_key(|entry| entry.create_revision);
                return entries;
            }
            sleep(Duration::from_millis(1)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_whose_lease_ends_while_it_waits_does_not_get_the_lock() {
        let registry = MemoryRegistry::new();
        let lock = Lock::new(registry.clone(), "lock", TTL);
        let first = lock.acquire().await.unwrap();
        let acquire = |lock: Lock| tokio::spawn(async move { lock.acquire().await });
        let second = acquire(lock.clone());
        queue(&registry, 2).await;
        let third = acquire(lock);
        let lost = queue(&registry, 3).await[1].lease;
        registry.revoke_lease(lost).await.unwrap();
        first.release().await.unwrap();
        let lost = StoreError::LeaseUnknown { lease: lost };
        assert_eq!(second.await.unwrap().map(|held| held.token()), Err(lost.into()));
        assert!(!third.await.unwrap().unwrap().is_lost());
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_for_a_lock_ends_with_the_own_lease() {
        let registry = MemoryRegistry::new();
        let lock = Lock::new(registry.clone(), "lock", TTL);
        let _first = lock.acquire().await.unwrap();
        let second = tokio::spawn(async move { lock.acquire().await });
        registry.revoke_lease(queue(&registry, 2).await[1].lease).await.unwrap();
        let ended = timeout(TTL, second).await.unwrap().unwrap();
        assert!(matches!(ended, Err(RegistryError::Store(StoreError::LeaseUnknown { .. }))), "{ended:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_ends_by_the_clock_before_its_task_notices() {
        let lease_state = LeaseState::Until(Instant::now() + TTL);
        assert!(!lease_state.is_over());
        tokio::time::advance(TTL).await;
        assert!(lease_state.is_over());
    }
}
