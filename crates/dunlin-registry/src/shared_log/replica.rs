//! [`Replica`]: a node's store and its watches. Replaced whenever an image is loaded.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::limits::LOG_STORE_LEN_MAX;
use crate::store::{Command, Outcome, Store};
use crate::watch::Watchers;

#[derive(Debug)]
pub(super) struct Replica {
    pub(super) store: Mutex<Store>,
    pub(super) watchers: Arc<Watchers>,
    /// Canceled when this store can no longer be updated from the log.
    pub(super) outdated: CancellationToken,
}

impl Replica {
    pub(super) fn new(mut store: Store) -> Arc<Self> {
        store.limit_len(LOG_STORE_LEN_MAX);
        let watchers = Watchers::at(store.revision());
        Arc::new(Self { store: Mutex::new(store), watchers, outdated: CancellationToken::new() })
    }

    pub(super) fn apply(&self, number: u64, command: &Command) -> Outcome {
        let mut woken = Vec::new();
        let mut store = self.store.lock();
        let before = store.revision();
        let outcome = store.apply(number, command);
        if store.revision() != before {
            self.watchers.mark(&store, &mut woken);
        }
        drop(store);
        Watchers::wake(woken);
        outcome
    }
}
