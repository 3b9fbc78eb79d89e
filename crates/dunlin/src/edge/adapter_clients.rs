//! Counts the clients of protocol adapters. Adapters choose the names, so clients can't add metric labels.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// Each client holds a reference to its protocol's entry, so the count is right however a connection ends.
#[derive(Default)]
pub(crate) struct AdapterClients(Mutex<BTreeMap<&'static str, Arc<()>>>);

impl AdapterClients {
    /// Counts a client until the result is dropped.
    pub(crate) fn add(&self, protocol: &'static str) -> Arc<()> {
        self.0.lock().entry(protocol).or_default().clone()
    }

    pub(crate) fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.0.lock().iter().map(|(name, entry)| (*name, Arc::strong_count(entry) as u64 - 1)).collect()
    }
}
