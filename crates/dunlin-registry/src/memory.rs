//! [`MemoryRegistry`]: an in-memory state machine with no log or group, for tests and single servers.
//!
//! Invariants: changes are immediately visible to every clone; nothing outlives the process.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, ready};
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::error::RegistryError;
use crate::lease_clock::LeaseClock;
use crate::registry::{Consistency, Registry};
use crate::store::{Answered, Command, KeyRange, LeaseRevoke, Operation, RangeAnswer, Revision, Store};
use crate::watch::{StoreSource, Watch, WatchedStore, Watchers};

/// How often leases are checked.
const LEASE_LOOK: Duration = Duration::from_millis(100);

/// An in-process registry. Clones share its contents.
///
/// Leases expire on tokio's clock, driven by a task on the runtime where the registry was created.
#[derive(Debug, Clone)]
pub struct MemoryRegistry(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    store: Mutex<Store>,
    watchers: Arc<Watchers>,
}

impl Default for MemoryRegistry {
    fn default() -> Self {
        Self::new()
    }
}

impl MemoryRegistry {
    /// Creates an empty registry.
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    #[must_use]
    pub fn new() -> Self {
        let inner = Arc::new(Inner { store: Mutex::new(Store::new()), watchers: Watchers::at(0) });
        tokio::spawn(expire(Arc::downgrade(&inner)));
        Self(inner)
    }
}

impl Inner {
    fn execute(&self, operation: Operation) -> Result<Answered, RegistryError> {
        let command = Command { operation: Some(operation), ..Command::default() };
        let mut woken = Vec::new();
        let mut store = self.store.lock();
        let index = store.applied() + 1;
        let before = store.revision();
        let outcome = store.apply(index, &command);
        if store.revision() != before {
            self.watchers.mark(&store, &mut woken);
        }
        drop(store);
        Watchers::wake(woken);
        Ok(outcome?)
    }
}

/// Revokes expired leases until the registry is dropped.
async fn expire(inner: Weak<Inner>) {
    let mut clock = LeaseClock::default();
    let mut looks = interval(LEASE_LOOK);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        looks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        let over = clock.expired(Instant::now().into_std(), inner.store.lock().leases());
        for look in over {
            let revoke = LeaseRevoke { lease: look.lease, if_renewed_at: Some(look.renewed_at) };
            // Fails if the lease was renewed or revoked in the meantime.
            inner.execute(Operation::LeaseRevoke(revoke)).ok();
        }
    }
}

impl Registry for MemoryRegistry {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        Box::pin(ready(self.0.execute(operation)))
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        _consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        let store = self.0.store.lock();
        Box::pin(ready(Ok((store.range(&range, limit), store.revision()))))
    }

    fn newest(
        &self,
        range: KeyRange,
        created_max: Revision,
        limit: u64,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        let store = self.0.store.lock();
        Box::pin(ready(Ok((store.newest(&range, created_max, limit), store.revision()))))
    }

    fn watch(&self, range: KeyRange, from_revision: Revision) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        Box::pin(ready(Ok(StoreSource::watch(self.0.clone(), range, from_revision))))
    }
}

impl WatchedStore for Inner {
    fn with_store<R>(&self, look: impl FnOnce(&Store) -> R) -> R {
        look(&self.store.lock())
    }

    fn watchers(&self) -> &Arc<Watchers> {
        &self.watchers
    }

    async fn caught_up(&self) -> Result<(), RegistryError> {
        Ok(())
    }

    async fn ended(&self) -> RegistryError {
        // The store lives as long as any handle or watch.
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::RegistryExt as _;
    use crate::store::EventKind;

    #[tokio::test(start_paused = true)]
    async fn keys_are_deleted_with_their_lease_and_a_watch_reports_it() {
        let registry = MemoryRegistry::new();
        let lease = registry.grant_lease(Duration::from_secs(2)).await.unwrap();
        let mut watch = registry.watch(KeyRange::all(), 0).await.unwrap();
        registry.put("key", "value", lease).await.unwrap();
        assert_eq!(watch.next().await.unwrap().kind, EventKind::Put);
        let begin = Instant::now();
        tokio::time::sleep(Duration::from_secs(1)).await;
        registry.keep_alive(lease).await.unwrap();
        assert_eq!(watch.next().await.unwrap().kind, EventKind::Delete);
        assert!(begin.elapsed() >= Duration::from_millis(2_900), "{:?}", begin.elapsed());
    }
}
