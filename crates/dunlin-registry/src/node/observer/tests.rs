//! Tests the copy of the leases, and which commands count as slow.

use dunlin_rafthost::machine::Machine;
use dunlin_rafthttp::{ClusterId, MemberId};

use super::*;
use crate::limits::QUICK_REMOVALS_MAX;
use crate::store::{KeyRange, LeaseGrant, Put};

fn command(operation: Operation) -> Command {
    Command { operation: Some(operation), ..Command::default() }
}

#[test]
fn the_copy_of_the_leases_equals_the_store_after_every_command() {
    let mut store = Store::new();
    let observer = StoreObserver::new(&store, &NodeConfig::new(MemberId(1), ClusterId(1), "unused"));
    let grant = |lease| Operation::LeaseGrant(LeaseGrant { lease, ttl_ms: 5_000 });
    let revoke = Operation::LeaseRevoke(LeaseRevoke { lease: 7, if_renewed_at: None });
    for (index, operation) in (1..).zip([grant(7), grant(8), Operation::LeaseKeepAlive(8), revoke]) {
        let outcome = store.apply(index, &command(operation));
        let mut pending = Pending::default();
        observer.handle_outcome(&store, &outcome, &mut pending);
        observer.publish(pending);
        assert!(observer.leases.lock().values().copied().eq(store.leases()));
    }

    observer.handle_installed(&Store::new(), &mut Pending::default());
    assert!(observer.leases.lock().is_empty());
}

#[test]
fn only_a_command_that_deletes_many_keys_is_applied_to_a_copy() {
    let mut store = Store::new();
    let delete = command(Operation::Delete(KeyRange::prefix("many/")));
    for index in 1..=QUICK_REMOVALS_MAX as u64 + 1 {
        assert!(store.copy_for(&delete).is_none());
        let put = Put { key: format!("many/{index}").into(), value: "x".into(), lease: 0 };
        store.apply(index, &command(Operation::Put(put))).unwrap();
    }
    assert_eq!(store.copy_for(&delete).unwrap().count(), store.count());
}
