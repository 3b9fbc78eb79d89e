//! What a member does beside applying commands to its store: it wakes watches, expires leases, and updates
//! metrics.
//!
//! It keeps a copy of the leases, so that a slow command doesn't delay their expiry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use dunlin_rafthost::consensus::Role;
use dunlin_rafthost::machine::Observer;
use dunlin_rafthost::node::{NodeConfig, State};
use parking_lot::Mutex;
use prost::Message as _;

use crate::lease_clock::LeaseClock;
use crate::store::{Answer, Answered, Command, LeaseId, LeaseRevoke, LeaseStatus, Operation, Outcome, Store};
use crate::watch::{Signal, Watchers};

#[cfg(test)]
mod tests;

/// The observer of a member's store.
#[derive(Debug)]
pub struct StoreObserver {
    pub(crate) watchers: Arc<Watchers>,
    leases: Mutex<BTreeMap<LeaseId, LeaseStatus>>,
    clock: Mutex<LeaseClock>,
}

/// Effects of commands that haven't been published yet.
#[derive(Debug, Default)]
pub struct Pending {
    /// Signals for the watches that have new events.
    woken: Vec<Arc<Signal>>,
    /// New states of leases; `None` for one that has ended.
    leases: Vec<(LeaseId, Option<LeaseStatus>)>,
}

fn leases_of(store: &Store) -> BTreeMap<LeaseId, LeaseStatus> {
    store.leases().map(|lease| (lease.id(), lease)).collect()
}

impl Observer<Store> for StoreObserver {
    type Pending = Pending;

    fn new(store: &Store, config: &NodeConfig) -> Self {
        Self {
            watchers: Watchers::at(store.revision()),
            leases: Mutex::new(leases_of(store)),
            clock: Mutex::new(LeaseClock::with_interval(config.tick)),
        }
    }

    fn handle_outcome(&self, store: &Store, outcome: &Outcome, pending: &mut Pending) {
        if store.revision() != self.watchers.marked() {
            self.watchers.mark(store, &mut pending.woken);
        }
        if let Ok(Answered { answer: Some(Answer::Lease(lease)), .. }) = outcome {
            pending.leases.push((LeaseId(*lease), store.lease(*lease)));
        }
    }

    fn handle_installed(&self, store: &Store, pending: &mut Pending) {
        self.watchers.mark_all(store.revision(), &mut pending.woken);
        *self.leases.lock() = leases_of(store);
    }

    fn publish(&self, pending: Pending) {
        Watchers::wake(pending.woken);
        for (id, lease) in pending.leases {
            match lease {
                Some(lease) => self.leases.lock().insert(id, lease),
                None => self.leases.lock().remove(&id),
            };
        }
    }

    /// Revokes the expired leases. The store rejects duplicate revocations, and a lost one is retried on a
    /// later tick.
    fn poll_commands(&self) -> Vec<Bytes> {
        let expired = self.clock.lock().expired(Instant::now(), self.leases.lock().values().copied());
        let revoke = |lease: LeaseStatus| {
            let revoke = LeaseRevoke { lease: lease.lease, if_renewed_at: Some(lease.renewed_at) };
            let command = Command { operation: Some(Operation::LeaseRevoke(revoke)), ..Command::default() };
            command.encode_to_vec().into()
        };
        expired.into_iter().map(revoke).collect()
    }

    fn handle_election(&self) {
        self.clock.lock().forget();
    }

    fn handle_state(&self, state: &State) {
        metrics::gauge!("dunlin_registry_is_leader").set(f64::from(u8::from(state.role == Role::Leader)));
        metrics::gauge!("dunlin_registry_has_leader").set(f64::from(u8::from(state.leader != 0)));
        metrics::gauge!("dunlin_registry_committed_index").set(state.committed as f64);
        metrics::gauge!("dunlin_registry_applied_index").set(state.applied as f64);
    }

    fn handle_sync(&self, took: Duration) {
        metrics::histogram!("dunlin_registry_sync_seconds").record(took.as_secs_f64());
    }
}
