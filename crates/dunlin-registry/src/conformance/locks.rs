//! Claims about locks, which are built from leases, puts and watches.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::place::Place;
use super::violation::{Done, SOON, Violation, holds, rejected, same, soon, within};
use crate::lock::Lock;
use crate::registry::{Consistency, Registry, RegistryExt as _};
use crate::store::{KeyRange, KeyValue, StoreError};

/// Must outlast any pause on a busy machine, because a client whose lease expires doesn't acquire the lock.
const TTL: Duration = Duration::from_secs(15);

fn lock(place: &Place, registry: &Arc<dyn Registry>) -> Lock {
    let name = String::from_utf8_lossy(&place.key("lock")).into_owned();
    Lock::new(registry.clone(), name, TTL)
}

pub(super) async fn exclusion(place: &Place) -> Result<(), Violation> {
    let inside = AtomicBool::new(false);
    let tokens = Mutex::new(Vec::new());
    let holders = (0..8).map(async |n| {
        let registry = if n % 2 == 0 { &place.one } else { &place.other };
        // The last client waits for all the others, which can exceed the single-event timeout on a busy
        // machine.
        let lock = lock(place, registry);
        let held = within(SOON * 8, "a lock", lock.acquire()).await?.done("taking a lock")?;
        holds("no other client holds the lock", !inside.swap(true, Ordering::SeqCst))?;
        tokens.lock().await.push(held.token());
        sleep(Duration::from_millis(5)).await;
        inside.store(false, Ordering::SeqCst);
        held.release().await.done("giving up a lock")
    });

    try_join_all(holders).await?;
    let tokens = tokens.into_inner();
    same("the number of holders", tokens.len(), 8)?;
    holds("tokens grow", tokens.is_sorted_by(|before, after| before < after))
}

/// Waits until the lock has `count` holders and waiters. Returns their entries in request order.
async fn waiting(place: &Place, count: usize) -> Result<Vec<KeyValue>, Violation> {
    let looking = async {
        loop {
            let range = KeyRange::prefix(place.key("lock/"));
            let (response, _) =
                place.one.range(range, 0, Consistency::Linearizable).await.done("a read of who waits")?;
            let mut entries = response.entries;
            if entries.len() == count {
                entries.sort_unstable_by_key(|entry| entry.create_revision);
                return Ok(entries);
            }
            sleep(Duration::from_millis(10)).await;
        }
    };
    soon("a client that waits for the lock", looking).await?
}

pub(super) async fn passed_over(place: &Place) -> Result<(), Violation> {
    let first = lock(place, &place.one).acquire().await.done("taking a lock")?;
    let second_lock = lock(place, &place.other);
    let third_lock = lock(place, &place.one);

    let second = tokio::spawn(async move { second_lock.acquire().await });
    waiting(place, 2).await?;
    let third = tokio::spawn(async move { third_lock.acquire().await });
    waiting(place, 3).await?;

    second.abort();
    waiting(place, 2).await?;
    holds("a held lock is not given to another client", !third.is_finished())?;

    let token = first.token();
    drop(first);
    let Ok(third) = soon("acquiring a lock that others have released", third).await? else {
        return Err(Violation::DoesNotHold { what: "the client that waits for the lock is still running" });
    };
    let third = third.done("taking a lock")?;
    holds("the next token is greater", third.token() > token)?;
    third.release().await.done("giving up a lock")
}

pub(super) async fn lost_place(place: &Place) -> Result<(), Violation> {
    let first = lock(place, &place.one).acquire().await.done("taking a lock")?;
    let second_lock = lock(place, &place.other);
    let third_lock = lock(place, &place.one);

    let second = tokio::spawn(async move { second_lock.acquire().await });
    let waits = waiting(place, 2).await?;
    let third = tokio::spawn(async move { third_lock.acquire().await });
    waiting(place, 3).await?;

    let lease = waits.last().map_or(0, |entry| entry.lease);
    place.one.revoke_lease(lease).await.done("the end of a lease")?;
    first.release().await.done("giving up a lock")?;
    let Ok(second) = soon("the end of a wait without a lease", second).await? else {
        return Err(Violation::DoesNotHold { what: "a client whose lease ended stops waiting for the lock" });
    };
    rejected("a lock without a lease", second.map(|held| held.token()), StoreError::LeaseUnknown { lease })?;

    let Ok(third) = soon("acquiring a lock that others have released", third).await? else {
        return Err(Violation::DoesNotHold { what: "the client that waits for the lock is still running" });
    };
    third.done("taking a lock")?.release().await.done("giving up a lock")
}
